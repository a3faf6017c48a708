//! Turns bare JSON values into records. JSON pointers (RFC 6901) select the fields of a value that become the record's
//! key and timestamp.
//!
//! The fields are found in the same pass that parses the value.

use std::borrow::Cow;

use axum::http::HeaderMap;
use tidegate_cluster::{NewRecord, RecordError, RecordField, RecordRule};
use tidegate_types::record::Header;
use tidegate_types::{Encoding, json_pointer, parse_event_time};

use super::json_scanner::{ScanError, Scanner};
use super::kept_headers::KeptHeaders;
use crate::error::ApiError;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pointer {
    text: String,
    steps: Vec<String>,
}

impl Pointer {
    /// Parses the JSON pointer in the query parameter `name`.
    fn read(name: &str, text: String) -> Result<Self, ApiError> {
        let Some(steps) = text.strip_prefix('/') else {
            let example = if text.is_empty() { "id" } else { &text };
            let detail = format!(
                "a JSON pointer must start with a slash, such as /{}",
                example.chars().take(100).collect::<String>()
            );
            return Err(ApiError::malformed_parameter(name, detail));
        };
        let is_escaped = |step: &str| step.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
        if !steps.split('/').all(is_escaped) {
            return Err(ApiError::malformed_parameter(name, "in a JSON pointer, ~0 stands for ~ and ~1 for /"));
        }
        let steps = steps.split('/').map(json_pointer::unescape).collect();
        Ok(Self { text, steps })
    }
}

/// The options that turn a plain value from a request body into a record: JSON pointers to the key and timestamp inside
/// the value, and the headers to add.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EventFields {
    key: Option<Pointer>,
    timestamp: Option<Pointer>,
    headers: Vec<(String, Vec<u8>)>,
}

/// The JSON paths from the value being scanned to the key field and to the timestamp field. A path is `None` if its
/// field is not inside this value.
type Steps<'p> = [Option<&'p [String]>; 2];
/// The raw JSON of the key field and of the timestamp field, where they were found in a value.
type Found<'a> = [Option<&'a str>; 2];

impl EventFields {
    /// Reads the parameters `key` and `timestamp`.
    ///
    /// # Errors
    /// 400 `malformed-parameter` if one is not a JSON pointer.
    pub(crate) fn new(key: Option<String>, timestamp: Option<String>) -> Result<Self, ApiError> {
        let read = |name, text: Option<String>| text.map(|text| Pointer::read(name, text)).transpose();
        Ok(Self { key: read("key", key)?, timestamp: read("timestamp", timestamp)?, headers: Vec::new() })
    }

    /// Adds the HTTP headers named in `keep_headers` as headers of every record.
    pub(crate) fn keeping(self, kept: &KeptHeaders, headers: &HeaderMap) -> Self {
        let owned = |header: Header<'_>| (header.name.to_owned(), header.value.unwrap_or_default().to_vec());
        Self { headers: kept.of(headers).map(owned).collect(), ..self }
    }

    /// The record headers to pass to [`Event::as_new`].
    pub(crate) fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(name, value)| Header { name, value: Some(value) }).collect()
    }

    /// Whether neither a key pointer nor a timestamp pointer is set.
    pub(crate) fn is_empty(&self) -> bool {
        self.key.is_none() && self.timestamp.is_none()
    }

    /// Returns the JSON pointers to the key and the timestamp. They are compared to check that a retry with the same
    /// `Idempotency-Key` is the same request. Record headers are not compared, because they change when a webhook is
    /// redelivered.
    pub(crate) fn content(&self) -> [&[u8]; 2] {
        [&self.key, &self.timestamp].map(|pointer| pointer.as_ref().map_or(&b""[..], |pointer| pointer.text.as_bytes()))
    }

    /// Parses one JSON value into a record. The outer error means that the JSON cannot be parsed. The inner error means
    /// that the field selected as the record's key or timestamp is not valid for that purpose.
    pub(crate) fn read<'a>(&self, scanner: &mut Scanner<'a>) -> Result<Result<Event<'a>, RecordError>, ScanError> {
        let mut found = Found::default();
        let steps = [&self.key, &self.timestamp].map(|pointer| pointer.as_ref().map(|pointer| &pointer.steps[..]));
        let value = scan(scanner, steps, &mut found)?;
        Ok(self.event(value, found))
    }

    fn event<'a>(&self, value: &'a str, [key, timestamp]: Found<'a>) -> Result<Event<'a>, RecordError> {
        let error = |field, rule, pointer: &Option<Pointer>, reason: &dyn std::fmt::Display| {
            let pointer: String = pointer.iter().flat_map(|pointer| pointer.text.chars()).take(100).collect();
            RecordError::new(field, rule, format!("{pointer}: {reason}"))
        };
        let key = key.map(plain).transpose();
        let key = key.map_err(|reason| error(RecordField::Key, RecordRule::InvalidKey, &self.key, &reason))?.flatten();
        let timestamp = timestamp.map(plain).transpose();
        let wrong_time = |reason: &dyn std::fmt::Display| {
            error(RecordField::Timestamp, RecordRule::InvalidTimestamp, &self.timestamp, reason)
        };
        let timestamp = match timestamp.map_err(|reason| wrong_time(&reason))?.flatten().filter(|time| !time.is_empty())
        {
            Some(time) => Some(parse_event_time(&time).map_err(|reason| wrong_time(&reason))?.millis()),
            None => None,
        };
        Ok(Event { encoding: Encoding::Json, value: value.as_bytes(), key, timestamp })
    }
}

/// The text of a string, or the JSON of another scalar; `None` for null.
fn plain(json: &str) -> Result<Option<Cow<'_, str>>, &'static str> {
    match json.as_bytes().first() {
        Some(b'"') => Scanner::new(json, 0).string("").map(Some).map_err(|error| error.reason()),
        Some(b'{' | b'[') => Err("a string or a number is expected here, not a JSON object or array"),
        _ => Ok(Some(Cow::Borrowed(json)).filter(|json| json != "null")),
    }
}

/// Scans a JSON value and returns its text. The key and timestamp fields, at the paths in `steps`, go into `found`.
fn scan<'a>(scanner: &mut Scanner<'a>, steps: Steps<'_>, found: &mut Found<'a>) -> Result<&'a str, ScanError> {
    let first = scanner.peek();
    let start = scanner.at();
    let is_around = steps.iter().flatten().any(|steps| !steps.is_empty());
    match first {
        Some(b'{') if is_around => scanner.inside(|scanner| scan_object(scanner, steps, found))?,
        Some(b'[') if is_around => scanner.inside(|scanner| scan_array(scanner, steps, found))?,
        _ => _ = scanner.value()?,
    }
    let text = scanner.since(start);
    for (steps, found) in steps.iter().zip(found) {
        if steps.is_some_and(<[String]>::is_empty) {
            *found = Some(text);
        }
    }
    Ok(text)
}

fn scan_object<'a>(scanner: &mut Scanner<'a>, steps: Steps<'_>, found: &mut Found<'a>) -> Result<(), ScanError> {
    scanner.open_object()?;
    let mut first = true;
    while let Some(name) = scanner.next_field(first)? {
        first = false;
        scan_part(scanner, steps, found, |step| step == name)?;
    }
    Ok(())
}

fn scan_array<'a>(scanner: &mut Scanner<'a>, steps: Steps<'_>, found: &mut Found<'a>) -> Result<(), ScanError> {
    scanner.open_array()?;
    let mut index = 0_usize;
    while scanner.next_element(index == 0)? {
        // `parse` accepts `+1` and `01`, which are not valid array indexes.
        scan_part(scanner, steps, found, |step| {
            step.parse() == Ok(index) && (step == "0" || !step.starts_with(['0', '+']))
        })?;
        index += 1;
    }
    Ok(())
}

/// Scans one member of a JSON object or array for the key and timestamp fields. `is_next` tests whether a segment of a
/// JSON pointer names this member.
fn scan_part<'a>(
    scanner: &mut Scanner<'a>,
    steps: Steps<'_>,
    found: &mut Found<'a>,
    is_next: impl Fn(&str) -> bool,
) -> Result<(), ScanError> {
    let inner = steps.map(|steps| steps?.split_first().filter(|(step, _)| is_next(step)).map(|(_, rest)| rest));
    for (_, found) in inner.iter().zip(found.iter_mut()).filter(|(steps, _)| steps.is_some()) {
        // If a field appears twice, the last one wins, as in most parsers.
        *found = None;
    }
    scan(scanner, inner, found).map(|_| ())
}

/// A record whose value is one JSON value or text line from the request body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event<'a> {
    encoding: Encoding,
    /// The record's value, exactly as it appears in the request.
    pub(crate) value: &'a [u8],
    key: Option<Cow<'a, str>>,
    timestamp: Option<i64>,
}

impl<'a> Event<'a> {
    /// Makes a record from a line of text. A line that is not UTF-8 is stored as bytes, because one odd line must not
    /// end a log stream that runs for days.
    pub(crate) fn of_text(line: &'a [u8]) -> Self {
        let value = line.strip_suffix(b"\r").unwrap_or(line);
        let encoding = if std::str::from_utf8(value).is_ok() { Encoding::Text } else { Encoding::Bytes };
        Self { encoding, value, key: None, timestamp: None }
    }

    /// The record to be produced.
    pub(crate) fn as_new<'r>(&'r self, headers: &'r [Header<'r>]) -> NewRecord<'r> {
        let key = self.key.as_ref().map(|key| key.as_bytes());
        NewRecord {
            partition: None,
            key,
            encoding: self.encoding,
            value: Some(self.value),
            headers,
            timestamp: self.timestamp,
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    fn fields(key: &str, timestamp: &str) -> EventFields {
        let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        EventFields::new(some(key), some(timestamp)).unwrap()
    }

    /// JSON pointers select a key inside objects and arrays. A string is used unquoted, another scalar as its JSON, and
    /// a null or missing field means no key.
    #[test]
    fn pointers_find_parts() {
        let json = r#"{"a":{"b":"x\ny","b~/c":[10,{"":1.50}]},"n":null,"t":true,"twice":{"k":1},"twice":{}}"#;
        for (pointer, key) in [
            ("/a/b", Some("x\ny")),
            ("/a/b~0~1c/0", Some("10")),
            ("/a/b~0~1c/1/", Some("1.50")),
            ("/a/b~0~1c/00", None),
            ("/a/b~0~1c/+0", None),
            ("/a/b~0~1c/2", None),
            ("/a/b/c", None),
            ("/t", Some("true")),
            ("/n", None),
            ("/none", None),
            ("/twice/k", None),
        ] {
            let event = fields(pointer, "").read(&mut Scanner::new(json, 4)).unwrap().unwrap();
            assert_eq!((event.key.as_deref(), event.value), (key, json.as_bytes()), "{pointer}");
        }
        assert_eq!(
            fields("/a", "").read(&mut Scanner::new(json, 4)).unwrap().unwrap_err().rule,
            RecordRule::InvalidKey
        );
        assert!(matches!(fields("/a/x", "").read(&mut Scanner::new(json, 3)), Err(ScanError::TooDeep { .. })));
        for wrong in ["", "id", "/~", "/a~2"] {
            let error = EventFields::new(Some(wrong.to_owned()), None).unwrap_err();
            assert_eq!(error.code(), ErrorCode::MalformedParameter, "{wrong}");
        }
    }

    /// A timestamp may have any of the usual formats. If it is absent, null or empty, the time of arrival is used.
    #[test]
    fn timestamps_are_found() {
        let at = |json: &str| fields("/k", "/t").read(&mut Scanner::new(json, 9)).unwrap().map(|event| event.timestamp);
        assert_eq!(at(r#"{"t":1766473200.123456}"#), Ok(Some(1_766_473_200_123)));
        assert_eq!(at(r#"{"t":"2025-12-23T07:00:00Z","k":1}"#), Ok(Some(1_766_473_200_000)));
        for absent in ["{}", r#"{"t":null}"#, r#"{"t":""}"#, "7"] {
            assert_eq!(at(absent), Ok(None), "{absent}");
        }
        for wrong in [r#"{"t":true}"#, r#"{"t":[1]}"#, r#"{"t":"2025-12-23 07:00:00"}"#] {
            let error = at(wrong).unwrap_err();
            assert!(
                error.rule == RecordRule::InvalidTimestamp && error.detail.starts_with("/t: "),
                "{wrong}: {error:?}"
            );
        }
    }
}
