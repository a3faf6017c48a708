//! JSON values that are records by themselves. JSON pointers (RFC 6901) name the parts of a value that are the record's
//! key and timestamp.
//!
//! A value is read in one pass, in which its parts are found.

use std::borrow::Cow;

use axum::http::HeaderMap;
use tidegate_cluster::{NewRecord, RecordError, RecordField, RecordRule};
use tidegate_types::record::Header;
use tidegate_types::{Encoding, json_pointer, parse_event_time};

use super::json_scanner::{ScanError, Scanner};
use super::kept_headers::KeptHeaders;
use crate::error::ApiError;

/// A JSON pointer.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Pointer {
    text: String,
    steps: Vec<String>,
}

impl Pointer {
    /// Reads the query parameter `name`.
    fn read(name: &str, text: String) -> Result<Self, ApiError> {
        let Some(steps) = text.strip_prefix('/') else {
            let example = if text.is_empty() { "id" } else { &text };
            let detail = format!(
                "a JSON pointer begins with a slash, such as /{}",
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

/// What records have besides their values: the parts of each value that are its key and timestamp, and the same headers
/// for all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EventFields {
    key: Option<Pointer>,
    timestamp: Option<Pointer>,
    headers: Vec<(String, Vec<u8>)>,
}

/// The steps from the current value to the key and to the timestamp; `None` if they are elsewhere.
type Steps<'p> = [Option<&'p [String]>; 2];
/// The JSON texts of key and timestamp.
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

    /// Adds the headers of a request that are stored with each record.
    pub(crate) fn keeping(self, kept: &KeptHeaders, headers: &HeaderMap) -> Self {
        let owned = |header: Header<'_>| (header.name.to_owned(), header.value.unwrap_or_default().to_vec());
        Self { headers: kept.of(headers).map(owned).collect(), ..self }
    }

    /// The headers, as [`Event::as_new`] needs them.
    pub(crate) fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(name, value)| Header { name, value: Some(value) }).collect()
    }

    /// Whether no part of a value is named.
    pub(crate) fn is_empty(&self) -> bool {
        self.key.is_none() && self.timestamp.is_none()
    }

    /// The pointers, which a retry under the same `Idempotency-Key` must repeat. The headers may change, as those of a
    /// webhook do.
    pub(crate) fn content(&self) -> [&[u8]; 2] {
        [&self.key, &self.timestamp].map(|pointer| pointer.as_ref().map_or(&b""[..], |pointer| pointer.text.as_bytes()))
    }

    /// Reads one value, up to its end. The inner error is about a part that cannot be the key or the timestamp.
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
        Some(b'{' | b'[') => Err("a text or a number is expected here"),
        _ => Ok(Some(Cow::Borrowed(json)).filter(|json| json != "null")),
    }
}

/// Skips a value and returns its text. `steps` lead from the value to the parts that are `found`.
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
        // `parse` accepts `+1` and `01`, but they are no indexes.
        scan_part(scanner, steps, found, |step| {
            step.parse() == Ok(index) && (step == "0" || !step.starts_with(['0', '+']))
        })?;
        index += 1;
    }
    Ok(())
}

/// Skips a part of a container. `is_next` tells whether a step leads to it.
fn scan_part<'a>(
    scanner: &mut Scanner<'a>,
    steps: Steps<'_>,
    found: &mut Found<'a>,
    is_next: impl Fn(&str) -> bool,
) -> Result<(), ScanError> {
    let inner = steps.map(|steps| steps?.split_first().filter(|(step, _)| is_next(step)).map(|(_, rest)| rest));
    for (_, found) in inner.iter().zip(found.iter_mut()).filter(|(steps, _)| steps.is_some()) {
        // If a field stands twice, the last one counts, as in most programs.
        *found = None;
    }
    scan(scanner, inner, found).map(|_| ())
}

/// A value that is a record by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event<'a> {
    encoding: Encoding,
    /// The exact bytes.
    pub(crate) value: &'a [u8],
    key: Option<Cow<'a, str>>,
    timestamp: Option<i64>,
}

impl<'a> Event<'a> {
    /// The record whose value is a line of text. A line that is not UTF-8 is stored as bytes: one odd line must not end
    /// a log that is followed for days.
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

    /// Pointers lead into objects and arrays. Strings give their text, other scalars their JSON. Null and absent parts
    /// are no key.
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

    /// A timestamp may be written in any usual way. An absent, null or empty one is the time of arrival.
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
