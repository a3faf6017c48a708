//! Parses CloudEvents in requests. They are stored as the CloudEvents Kafka binding specifies, so that Kafka clients
//! can read them.
//!
//! | mode | request | record |
//! |---|---|---|
//! | binary | attributes as `ce-` headers, data as the body | attributes as `ce_` headers, data as the value |
//! | structured | `application/cloudevents+json`, or another format | the body as the value |
//! | batched | `application/cloudevents-batch+json` | one structured-mode record for each event |
//!
//! Sources: the HTTP binding, the Kafka binding and the JSON format of CloudEvents 1.0.2.

use std::borrow::Cow;

use axum::http::HeaderMap;
use serde_json::json;
use tidegate_types::ErrorCode;

use super::json_scanner::{ScanError, Scanner, line_and_column};
use crate::error::ApiError;

/// The prefix of CloudEvent attributes in the headers of requests and responses.
pub(crate) const HTTP_PREFIX: &str = "ce-";
/// The media type of one event as JSON.
pub(crate) const EVENT_JSON: &str = "application/cloudevents+json";
const BATCH_JSON: &str = "application/cloudevents-batch+json";
/// The common prefix of all CloudEvents media types.
const EVENT: &str = "application/cloudevents";

/// The attributes that every CloudEvent must have.
pub(crate) const REQUIRED: [&str; 4] = ["specversion", "id", "source", "type"];
/// The attribute of the CloudEvents partitioning extension, which becomes the record's key.
pub(crate) const PARTITION_KEY: &str = "partitionkey";
/// The versions of the CloudEvents specification whose attributes this node knows.
const VERSIONS: [&str; 2] = ["1.0", "0.3"];

/// The content mode, which says how events are encoded in an HTTP request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentMode {
    /// One event: attributes in headers, data in the body.
    Binary,
    /// The body is one event as JSON.
    Json,
    /// The body is one event in a format that the node does not read.
    OtherFormat,
    /// The body is a JSON array of events.
    Batched,
}

impl ContentMode {
    /// The CloudEvents content mode of a request whose media type is `essence`; `None` if it contains no event.
    ///
    /// # Errors
    /// 415 `unsupported-media-type` for batches in other formats than JSON.
    pub(crate) fn of(essence: Option<&str>, headers: &HeaderMap) -> Result<Option<Self>, ApiError> {
        match essence {
            Some(EVENT_JSON) => return Ok(Some(Self::Json)),
            Some(BATCH_JSON) => return Ok(Some(Self::Batched)),
            _ => {}
        }
        match essence.and_then(|essence| essence.strip_prefix(EVENT)) {
            Some(format) if format.starts_with("-batch") => {
                let detail = format!(
                    "only batches in JSON ({BATCH_JSON}) can be split into records; send other events one by one"
                );
                Err(ApiError::new(ErrorCode::UnsupportedMediaType, detail).with("supported", vec![BATCH_JSON]))
            }
            Some(format) if format.is_empty() || format.starts_with('+') => Ok(Some(Self::OtherFormat)),
            _ => Ok(headers.keys().any(|name| name.as_str().starts_with(HTTP_PREFIX)).then_some(Self::Binary)),
        }
    }
}

/// Whether a record with this content type contains a whole CloudEvent as its value.
pub(crate) fn is_structured(content_type: &[u8]) -> bool {
    content_type.get(..EVENT.len()).is_some_and(|start| start.eq_ignore_ascii_case(EVENT.as_bytes()))
}

/// Validates a required CloudEvent attribute. The error says what is wrong with it.
pub(crate) fn check_required(attribute: &str, value: Option<&str>) -> Result<(), &'static str> {
    match value {
        None | Some("") => Err("this CloudEvent attribute is required and must not be empty"),
        Some(version) if attribute == "specversion" && !VERSIONS.contains(&version) => {
            Err("specversion must be 1.0 or 0.3")
        }
        Some(_) => Ok(()),
    }
}

/// Checks a CloudEvent, whose text is valid JSON, and returns its partition key. `pointer` is its place in the body.
///
/// # Errors
/// 422 `record-rejected` with the attribute that is wrong.
pub(crate) fn read_event<'a>(text: &'a str, depth_max: usize, pointer: &str) -> Result<Option<Cow<'a, str>>, ApiError> {
    let refused = |error: ScanError| invalid(pointer, error.reason());
    let mut attributes: [Option<Cow<'a, str>>; REQUIRED.len()] = Default::default();
    let mut partition_key = None;
    let mut is_first = true;
    let mut scanner = Scanner::new(text, depth_max);
    scanner.open_object().map_err(refused)?;
    while let Some(name) = scanner.next_field(std::mem::take(&mut is_first)).map_err(refused)? {
        let value = scanner.value().map_err(refused)?;
        let place = REQUIRED.iter().position(|required| *required == name).map(|place| &mut attributes[place]);
        let Some(place) = place.or_else(|| (name == PARTITION_KEY).then_some(&mut partition_key)) else { continue };
        // `null` is the same as no attribute.
        let string = || Scanner::new(value, 1).string("this attribute must be a string").map(Some);
        *place = if value == "null" {
            None
        } else {
            string().map_err(|error| invalid(&format!("{pointer}/{name}"), error.reason()))?
        };
    }
    for (attribute, value) in REQUIRED.iter().zip(&attributes) {
        check_required(attribute, value.as_deref())
            .map_err(|reason| invalid(&format!("{pointer}/{attribute}"), reason))?;
    }
    Ok(partition_key.filter(|key| !key.is_empty()))
}

/// A parser for a JSON array of CloudEvents.
#[derive(Debug)]
pub(crate) struct Batch<'a> {
    text: &'a str,
    scanner: Scanner<'a>,
    depth_max: usize,
    /// The number of events that have been read.
    count: usize,
}

/// The exact text of an event, and its partition key.
pub(crate) type KeyedEvent<'a> = (&'a str, Option<Cow<'a, str>>);

impl<'a> Batch<'a> {
    /// Starts parsing a JSON array of CloudEvents.
    ///
    /// # Errors
    /// 400 `malformed-body` if it is not a JSON array.
    pub(crate) fn new(text: &'a str, depth_max: usize) -> Result<Self, ApiError> {
        let mut scanner = Scanner::new(text, depth_max);
        scanner.open_array().map_err(|error| malformed(text, error))?;
        Ok(Self { text, scanner, depth_max, count: 0 })
    }

    /// The next event; `None` after the last one.
    ///
    /// # Errors
    /// 400 `malformed-body` if the batch is not JSON, 422 `record-rejected` for an element that is no event.
    pub(crate) fn next_event(&mut self) -> Result<Option<KeyedEvent<'a>>, ApiError> {
        let text = self.text;
        if !self.scanner.next_element(self.count == 0).map_err(|error| malformed(text, error))? {
            return self.scanner.end().map(|()| None).map_err(|error| malformed(text, error));
        }
        let event = self.scanner.value().map_err(|error| malformed(text, error))?;
        let key = read_event(event, self.depth_max, &format!("/{}", self.count))?;
        self.count += 1;
        Ok(Some((event, key)))
    }
}

fn malformed(text: &str, error: ScanError) -> ApiError {
    let (ScanError::Malformed { at, .. } | ScanError::TooDeep { at }) = error;
    let (line, column) = line_and_column(text, at);
    ApiError::malformed_body(format!("line {line}, column {column}: {}", error.reason()))
        .with("line", line)
        .with("column", column)
}

fn invalid(pointer: &str, reason: &str) -> ApiError {
    let place = if pointer.is_empty() { String::new() } else { format!(" at {pointer}") };
    let detail = format!("the body is not a valid CloudEvent{place}: {reason}");
    let error = json!({"pointer": pointer, "code": "invalid-event", "detail": reason});
    ApiError::new(ErrorCode::RecordRejected, detail).with("errors", vec![error])
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    /// A CloudEvents media type determines the content mode. With any other type, the `ce-` headers do.
    #[test]
    fn modes_are_recognised() {
        let with = |name| HeaderMap::from_iter([(HeaderName::from_static(name), HeaderValue::from_static("1"))]);
        for (essence, header, expected) in [
            (Some(EVENT_JSON), "ce-id", Some(ContentMode::Json)),
            (Some(BATCH_JSON), "ce-id", Some(ContentMode::Batched)),
            (Some("application/cloudevents+protobuf"), "ce-id", Some(ContentMode::OtherFormat)),
            (Some("application/cloudevents"), "x", Some(ContentMode::OtherFormat)),
            (Some("application/json"), "ce-foo", Some(ContentMode::Binary)),
            (None, "ce-id", Some(ContentMode::Binary)),
            (Some("application/cloudeventsx"), "x", None),
            (Some("application/json"), "cell", None),
        ] {
            assert_eq!(ContentMode::of(essence, &with(header)).unwrap(), expected, "{essence:?}");
        }
        let error = ContentMode::of(Some("application/cloudevents-batch+protobuf"), &HeaderMap::new()).unwrap_err();
        assert_eq!(error.code(), ErrorCode::UnsupportedMediaType);
    }

    /// An event has its required attributes as strings. The error points to the first that is missing or wrong.
    #[test]
    fn events_are_checked() {
        let event = |fields: &str| format!(r#"{{"specversion":"1.0","id":"1","source":"/s","type":"t"{fields}}}"#);
        for (fields, key) in [
            ("", None),
            (r#","partitionkey":"a\u0062""#, Some("ab")),
            (r#","partitionkey":null,"data":{"id":null}"#, None),
            (r#","partitionkey":"""#, None),
            (r#","specversion":"0.3""#, None),
        ] {
            assert_eq!(read_event(&event(fields), 9, "").unwrap().as_deref(), key, "{fields}");
        }
        for (text, pointer) in [
            (event(r#","id":"""#), "/3/id"),
            (event(r#","id":5"#), "/3/id"),
            (event(r#","type":null"#), "/3/type"),
            (event(r#","source":"\ud800""#), "/3/source"),
            (event(r#","partitionkey":[]"#), "/3/partitionkey"),
            (event(r#","specversion":"2.0""#), "/3/specversion"),
            ("{}".to_owned(), "/3/specversion"),
            ("[]".to_owned(), "/3"),
        ] {
            let error = read_event(&text, 9, "/3").unwrap_err();
            assert_eq!(
                (error.code(), &error.extras()["errors"][0]["pointer"]),
                (ErrorCode::RecordRejected, &json!(pointer)),
                "{text}"
            );
        }
    }

    /// Each event of a batch keeps its exact text.
    #[test]
    fn batches_are_split() {
        let one = r#"{ "specversion":"1.0","id":"1","source":"/s","type":"t", "data":1.10 }"#;
        let read = |text: &str| {
            let mut events = Vec::new();
            let mut batch = Batch::new(text, 9).map_err(|error| error.code())?;
            while let Some((event, _)) = batch.next_event().map_err(|error| error.code())? {
                events.push(event.to_owned());
            }
            Ok(events)
        };
        assert_eq!(read(&format!("[{one} ,\n{one}]\n")), Ok(vec![one.to_owned(); 2]));
        assert_eq!(read("[]"), Ok(Vec::new()));
        for text in
            [one, "", "[", &format!("[{one}"), &format!("[{one},]"), &format!("[{one}]]"), &format!("[{one}{one}]")]
        {
            assert_eq!(read(text), Err(ErrorCode::MalformedBody), "{text}");
        }
        assert_eq!(read(&format!("[{one},{{}}]")), Err(ErrorCode::RecordRejected));
    }
}
