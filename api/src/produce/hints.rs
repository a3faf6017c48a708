//! Adds hints for common beginner mistakes to the `detail` of an error response.
//!
//! Each table row covers one mistake. [`PATHS`] covers wrong methods, paths and content types. [`BODIES`] covers bodies
//! that should be `{"records":[…]}`. [`LINES`] covers lines that should be a record, and [`VALUES`] covers text that
//! should be a JSON value.

use axum::http::Method;
use tidegate_types::ErrorCode;

use crate::error::ApiError;
use crate::records::json_scanner::line_and_column;
use crate::records::read_json::FIELDS;

use ErrorCode::{
    MethodNotAllowed as NoMethod, RouteNotFound as NoPath, TopicNotFound as NoTopic, UnsupportedMediaType as WrongType,
};

/// The longest URL path for which an error message gets a usage hint. The length is limited because hints quote the
/// path.
const PATH_BYTES_MAX: usize = 300;
/// The wildcard that matches any HTTP method in the table of hints.
const ANY: &str = "*";

const OTHER_CONTENT: &str = "one record per line (application/x-ndjson) goes to \
    POST /v1/topics/{topic}/records/stream, \
    plain events and lines to POST /v1/topics/{topic}/values, any other content to POST /v1/topics/{topic}/raw";

/// Hints to append to error messages, as (error code, method, path pattern, hint). The first matching row is used.
/// `{name}` matches one path segment and is replaced in the hint, `**` matches any rest, and `{path}` in a hint is the
/// whole path.
const PATHS: &[(ErrorCode, &str, &str, &str)] = &[
    (
        NoMethod,
        "GET",
        "/v1/topics/{topic}/records",
        "records are read by partition: GET /v1/topics/{topic}/partitions/0/records?offset=0",
    ),
    (
        NoMethod,
        "DELETE",
        "/v1/topics/{topic}/records",
        "POST /v1/topics/{topic}/partitions/0/trim deletes records up to an offset",
    ),
    (
        NoMethod,
        "GET",
        "/v1/topics/{topic}/records/stream",
        "GET /v1/topics/{topic}/partitions/0/records?offset=0&max_wait_ms=30000 reads, and waits for new records",
    ),
    (
        NoMethod,
        "GET",
        "/v1/topics/{topic}/raw",
        "GET /v1/topics/{topic}/partitions/0/records/0 reads one value as it is",
    ),
    (
        NoMethod,
        "GET",
        "/v1/topics/{topic}/values",
        "records are read by partition: GET /v1/topics/{topic}/partitions/0/records?offset=0",
    ),
    (
        NoMethod,
        "POST",
        "/v1/topics/{topic}",
        "POST /v1/topics/{topic}/records writes records, PUT /v1/topics/{topic} creates the topic",
    ),
    (NoMethod, "PUT", "/v1/topics", "PUT /v1/topics/{name} creates a topic"),
    (NoMethod, "DELETE", "/v1/topics", "DELETE /v1/topics/{name} deletes a topic"),
    (
        NoMethod,
        "DELETE",
        "/v1/topics/{topic}/partitions/{partition}/records",
        "POST /v1/topics/{topic}/partitions/{partition}/trim deletes records up to an offset",
    ),
    (NoMethod, "GET", "/topics/{topic}", "GET /v1/topics/{topic} describes it"),
    (
        NoMethod,
        "GET",
        "/topics/{topic}/partitions/{partition}",
        "GET /v1/topics/{topic}/partitions/{partition}/records?offset=0 reads it",
    ),
    (NoPath, "GET", "/v1/topics/{topic}/partitions", "GET /v1/topics/{topic} describes them"),
    (
        NoPath,
        "GET",
        "/v1/topics/{topic}/partitions/{partition}",
        "GET /v1/topics/{topic}/partitions/{partition}/records?offset=0 reads it, GET /v1/topics/{topic}/partitions/{partition}/offsets returns its offset range",
    ),
    (
        NoPath,
        "POST",
        "/v1/topics/{topic}/partitions/{partition}",
        "POST /v1/topics/{topic}/partitions/{partition}/records writes records to it",
    ),
    (
        NoPath,
        ANY,
        "/v1/topics/{topic}/offsets",
        "GET /v1/topics/{topic}/partitions/0/offsets returns a partition's offsets",
    ),
    (NoPath, ANY, "/v1/topics/{topic}/config", "GET /v1/topics/{topic} shows it, PATCH /v1/topics/{topic} changes it"),
    (NoPath, ANY, "/v1/topics/{topic}/keys/**", "a key is one path segment, so write each slash in it as %2F"),
    (NoPath, "GET", "/v1/topics/{topic}/{other}", "GET /v1/topics/{topic}/partitions/0/records?offset=0 reads records"),
    (NoPath, "POST", "/v1/topics/{topic}/{other}", "POST /v1/topics/{topic}/records writes records"),
    (NoPath, ANY, "/v1/topic/**", "the paths of topics begin with /v1/topics"),
    (NoPath, ANY, "/v1/consumers/**", "PUT /v1/groups/{group}/members/{member} joins a consumer group"),
    (
        NoPath,
        ANY,
        "/v1/groups/**",
        "PUT /v1/groups/{group}/members/{member} joins a group, GET /v1/groups/{group} describes it",
    ),
    (NoPath, ANY, "/consumers/**", "PUT /v1/groups/{group}/members/{member} joins a consumer group"),
    (NoPath, ANY, "/v3/**", "only the Kafka REST proxy's version 2 produce API is supported: POST /topics/{name}"),
    (NoPath, ANY, "/topics/**", "use /v1{path}"),
    (NoPath, ANY, "/cluster/**", "use /v1{path}"),
    (NoPath, ANY, "/nodes/**", "use /v1{path}"),
    (NoPath, ANY, "/health/**", "use GET /livez to check liveness, or GET /readyz to check readiness"),
    (NoPath, ANY, "/healthz", "use GET /livez to check liveness, or GET /readyz to check readiness"),
    (NoPath, ANY, "/**", "GET /openapi.json lists all paths, and /docs/ describes them"),
    (NoTopic, "POST", "/v1/topics/{topic}/records/**", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "POST", "/v1/topics/{topic}/raw", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "POST", "/v1/topics/{topic}/values", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "POST", "/v1/topics/{topic}/partitions/{partition}/records", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "POST", "/v1/topics/{topic}/partitions/{partition}/batches", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "POST", "/topics/{topic}", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "POST", "/topics/{topic}/partitions/{partition}", "PUT /v1/topics/{topic} creates it"),
    (NoTopic, "GET", "/topics/**", "PUT /v1/topics/{name} creates a topic"),
    (
        WrongType,
        "POST",
        "/v1/topics/{topic}/records/stream",
        r#"{"records":[…]} goes to POST /v1/topics/{topic}/records; here each line is one record"#,
    ),
    (
        WrongType,
        "POST",
        "/v1/topics/{topic}/partitions/{partition}/batches",
        "JSON goes to POST /v1/topics/{topic}/partitions/{partition}/records",
    ),
    (WrongType, "POST", "/v1/topics/{topic}/values", "POST /v1/topics/{topic}/raw stores any content as one value"),
    (WrongType, "POST", "/v1/topics/{topic}/records", OTHER_CONTENT),
    (WrongType, "POST", "/v1/topics/{topic}/partitions/{partition}/records", OTHER_CONTENT),
];

/// What a body appears to be, judging by how it starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Nothing,
    /// An object that starts with `{"records":`.
    Envelope,
    /// One record without `{"records":[…]}` around it.
    Record,
    /// Several objects, one after the other.
    Objects,
    List,
    /// An object whose quotes a shell has removed.
    Unquoted,
    /// The first line of a multi-line JSON object.
    Opened,
    /// Any other object.
    Object,
    /// Neither a JSON object nor a list.
    Text,
}

/// Hints to add to the error message when a produce request's body is not `{"records":[…]}`.
const BODIES: &[(Shape, &str)] = &[
    (Shape::Nothing, r#"the body is empty, and should be {"records":[…]}"#),
    (Shape::Record, r#"wrap it: {"records":[…]}"#),
    (Shape::List, r#"wrap it: {"records":[…]}; plain events go as they are to POST /v1/topics/{topic}/values"#),
    (
        Shape::Objects,
        r#"wrap them: {"records":[…]}; or send one record per line to POST /v1/topics/{topic}/records/stream, plain events to POST /v1/topics/{topic}/values"#,
    ),
    (Shape::Unquoted, "the shell removed the quotes: put single quotes around the body"),
    (Shape::Object, r#"wrap it: {"records":[{"value":…}]}; or send it as it is to POST /v1/topics/{topic}/values"#),
    (Shape::Text, r#"wrap it: {"records":[{"text":"…"}]}; or send it as it is to POST /v1/topics/{topic}/raw"#),
];

/// Hints to add to the error message when a line of a streamed produce request is not a JSON record.
const LINES: &[(Shape, &str)] = &[
    (Shape::Envelope, r#"each line is one record; {"records":[…]} goes to POST /v1/topics/{topic}/records"#),
    (Shape::List, "each line is one record, without a list around them"),
    (Shape::Objects, "put each record on its own line; curl keeps line breaks with --data-binary, not with -d"),
    (Shape::Unquoted, "the shell removed the quotes: put single quotes around the body"),
    (Shape::Opened, "each record must be on one line"),
    (Shape::Object, r#"wrap it: {"value":…}; or send the lines as they are to POST /v1/topics/{topic}/values"#),
    (Shape::Text, LINES_OF_TEXT),
];

const LINES_OF_TEXT: &str =
    "lines of text are sent with the header Content-Type: text/plain, and without key and timestamp";

/// Hints to add to the error message when a line of a streamed produce request is not a JSON value.
const VALUES: &[(Shape, &str)] = &[
    (Shape::Objects, "put each value on its own line; curl keeps line breaks with --data-binary, not with -d"),
    (Shape::Unquoted, "the shell removed the quotes: put single quotes around the body"),
    (Shape::Opened, "each value must be on one line, unless the body is sent with Content-Type: application/json"),
    (Shape::List, LINES_OF_TEXT),
    (Shape::Text, LINES_OF_TEXT),
];

impl Shape {
    fn of(text: &str) -> Self {
        let text = text.trim();
        let Some(object) = text.strip_prefix('{').map(str::trim_start) else {
            return match text.bytes().next() {
                None => Self::Nothing,
                Some(b'[') => Self::List,
                Some(_) => Self::Text,
            };
        };
        let first_field = object.strip_prefix('"').and_then(|rest| rest.split('"').next());
        let is_followed = || text.split('}').skip(1).any(|rest| rest.trim_start().starts_with('{'));
        match first_field {
            Some("records") => Self::Envelope,
            _ if text.ends_with(['{', ',', '[', ':']) => Self::Opened,
            None if object.starts_with(|first: char| first.is_alphabetic()) => Self::Unquoted,
            Some(_) if is_followed() => Self::Objects,
            Some(field) if FIELDS.contains(&field) => Self::Record,
            Some(_) | None => Self::Object,
        }
    }

    fn hint(self, hints: &'static [(Self, &str)]) -> Option<&'static str> {
        hints.iter().find(|(shape, _)| *shape == self).map(|(_, hint)| *hint)
    }
}

/// Adds a hint that depends on the method and path of the request.
pub(crate) fn on_path(error: ApiError, method: &Method, path: &str) -> ApiError {
    // An invalid topic name gets no hint.
    if path.len() > PATH_BYTES_MAX || (error.code() == NoTopic && !error.extras().contains_key("topic")) {
        return error;
    }
    match path_hint(error.code(), method.as_str(), path) {
        Some(hint) => error.adding(&hint),
        None => error,
    }
}

fn path_hint(code: ErrorCode, method: &str, path: &str) -> Option<String> {
    if code == NoPath
        && let Some(shorter) = path.strip_suffix('/').filter(|shorter| !shorter.is_empty())
    {
        return Some(format!("leave out the slash at the end: {shorter}"));
    }
    let rows = PATHS.iter().filter(|(of, by, ..)| *of == code && (*by == method || *by == ANY));
    let (names, hint) = rows.filter_map(|(_, _, pattern, hint)| Some((names(pattern, path)?, hint))).next()?;
    let hint = names.iter().fold((*hint).to_owned(), |hint, (name, segment)| hint.replace(name, segment));
    Some(hint.replace("{path}", path))
}

/// Matches `path` against `pattern`, and returns each `{name}` with its segment; `None` if the path does not match.
fn names<'n, 'p>(pattern: &'n str, path: &'p str) -> Option<Vec<(&'n str, &'p str)>> {
    let mut wanted = pattern.split('/');
    let mut given = path.split('/');
    let mut names = Vec::new();
    loop {
        match (wanted.next(), given.next()) {
            (None, None) | (Some("**"), _) => return Some(names),
            (Some(name), Some(segment)) if name.starts_with('{') && !segment.is_empty() => names.push((name, segment)),
            (Some(name), Some(segment)) if name == segment => {}
            _ => return None,
        }
    }
}

/// Adds a hint to an error about a body that should be `{"records":[…]}`.
pub(crate) fn on_body(error: ApiError, text: &str, topic: &str) -> ApiError {
    let shape = match Shape::of(text) {
        // The envelope is there, but an unknown field precedes `records`.
        Shape::Object if text.contains("\"records\"") => Shape::Envelope,
        shape => shape,
    };
    on_shape(error, shape.hint(BODIES), topic)
}

/// Adds the line and column of byte `at` in `text` to an error. If `text` is one line of a stream, [`on_line`] adds the
/// line number.
pub(crate) fn placed(problem: ApiError, text: &str, at: usize, is_one_line: bool) -> ApiError {
    let (line, column) = line_and_column(text, at);
    let problem = problem.with("column", column);
    if is_one_line {
        return problem;
    }
    problem.rephrased(|detail| format!("line {line}, column {column}: {detail}")).with("line", line)
}

/// Adds the line number and a hint to an error about a line of a stream.
pub(crate) fn on_line(error: ApiError, line: u64, text: &[u8], topic: &str) -> ApiError {
    on_numbered(error, line, text, topic, LINES)
}

/// Adds the line number and a hint to an error about a line that should be a JSON value.
pub(crate) fn on_value_line(error: ApiError, line: u64, text: &[u8]) -> ApiError {
    on_numbered(error, line, text, "", VALUES)
}

/// Adds a hint to an error about a body of JSON values.
pub(crate) fn on_values(error: ApiError, text: &str) -> ApiError {
    let shape = Some(Shape::of(text)).filter(|shape| matches!(shape, Shape::Unquoted | Shape::List | Shape::Text));
    on_shape(error, shape.and_then(|shape| shape.hint(VALUES)), "")
}

fn on_numbered(error: ApiError, line: u64, text: &[u8], topic: &str, hints: &'static [(Shape, &str)]) -> ApiError {
    let position = match error.extras().get("column") {
        Some(column) => format!("line {line}, column {column}"),
        None => format!("line {line}"),
    };
    let error = error.rephrased(|detail| format!("{position}: {detail}"));
    let is_unreadable = matches!(error.code(), ErrorCode::MalformedBody | ErrorCode::UnknownField);
    let shape = std::str::from_utf8(text).ok().filter(|_| is_unreadable).map(Shape::of);
    on_shape(error, shape.and_then(|shape| shape.hint(hints)), topic)
}

fn on_shape(error: ApiError, hint: Option<&str>, topic: &str) -> ApiError {
    match hint {
        // `did_you_mean` is a better hint.
        Some(hint) if !error.extras().contains_key("did_you_mean") => error.adding(&hint.replace("{topic}", topic)),
        _ => error,
    }
}

impl ApiError {
    /// Appends `clause`, such as a hint, to the error message.
    #[must_use]
    pub(crate) fn adding(self, clause: &str) -> Self {
        self.rephrased(|detail| format!("{detail}; {clause}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is found for its request, and every request that a hint recommends has a route.
    #[test]
    fn hints_recommend_existing_routes() {
        let document = serde_json::to_value(crate::operation_list::committed_document()).unwrap();
        let paths = document["paths"].as_object().unwrap();
        let exists = |method: &str, path: &str| {
            paths
                .iter()
                .any(|(known, calls)| names(known, path).is_some() && calls.get(method.to_lowercase()).is_some())
        };
        for (code, method, pattern, hint) in PATHS {
            let path = pattern
                .replace("{topic}", "orders")
                .replace("{partition}", "2")
                .replace("{other}", "messages")
                .replace("/**", "/x");
            let found = path_hint(*code, if *method == ANY { "GET" } else { method }, &path).unwrap();
            let filled = hint.replace("{topic}", "orders").replace("{partition}", "2").replace("{path}", &path);
            assert_eq!(found, filled, "{method} {path} finds another row");
            let words: Vec<_> = found.split(' ').collect();
            for call in words.windows(2).filter(|call| ["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&call[0])) {
                let target = call[1].split('?').next().unwrap().trim_end_matches([',', ';']);
                assert!(exists(call[0], target), "{found}: there is no {call:?}");
            }
        }
        assert_eq!(path_hint(NoPath, "GET", "/v1/topics/").unwrap(), "leave out the slash at the end: /v1/topics");
    }

    /// A malformed body is classified by how it starts, and each class has a hint.
    #[test]
    fn shapes_are_found() {
        for (text, shape) in [
            (" \n", Shape::Nothing),
            (r#"{ "records": 1}"#, Shape::Envelope),
            (r#"{"value":{"a":1},"key":"k"}"#, Shape::Record),
            ("{\"value\":1}\r\n{\"value\":2}\n", Shape::Objects),
            (r#"{"value":1}{"value":2}"#, Shape::Objects),
            (r#"[{"value":1}]"#, Shape::List),
            ("{records:[{value:1}]}", Shape::Unquoted),
            ("{", Shape::Opened),
            (r#"{"temperature":21}"#, Shape::Object),
            ("{}", Shape::Object),
            ("21 degrees", Shape::Text),
        ] {
            assert_eq!(Shape::of(text), shape, "{text}");
            assert!(shape.hint(BODIES).or(shape.hint(LINES)).is_some(), "{shape:?} has no hint");
        }
    }

    /// A problem in a stream contains the line, and the column if there is one.
    #[test]
    fn problems_contain_their_line() {
        let error = ApiError::malformed_body("an object is expected here").with("column", 4);
        let problem = on_line(error, 3, b"21 degrees", "t");
        assert!(
            problem.detail().starts_with("line 3, column 4: an object is expected here; lines of text"),
            "{}",
            problem.detail()
        );
        let problem = on_line(ApiError::new(ErrorCode::RecordRejected, "a key is needed"), 7, b"{}", "t");
        assert_eq!(problem.detail(), "line 7: a key is needed");
        let problem = on_body(ApiError::malformed_body("no such field"), r#"{"topic":"t","records":[]}"#, "t");
        assert_eq!(problem.detail(), "no such field");
    }
}
