//! Builds a record from a raw request: the body is the value, and HTTP headers supply the other fields.
//!
//! | header | meaning |
//! |---|---|
//! | `Record-Key`, `Record-Key-Base64` | the key, at most one of them |
//! | `Record-Timestamp` | milliseconds since 1970-01-01 UTC |
//! | `Record-Partition` | the partition, as the parameter `partition` |
//! | `Record-Header-<name>` | a header of the record; names arrive in lower case |
//! | `Content-Type` | decides the value's encoding. It is a header of the record if it says more than the encoding |
//! | `ce-<name>` | an attribute of a CloudEvent |

use std::borrow::Cow;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tidegate_cluster::NewRecord;
use tidegate_types::record::{Header, Record};
use tidegate_types::{Encoding, ErrorCode, PartitionIndex};

use super::cloud_events::{ContentMode, EVENT_JSON, PARTITION_KEY, read_event};
use super::event_headers;
use super::json_scanner::check;
use super::kept_headers::KeptHeaders;
use crate::error::ApiError;
use crate::request::is_json;

const KEY: HeaderName = HeaderName::from_static("record-key");
const KEY_BASE64: HeaderName = HeaderName::from_static("record-key-base64");
const TIMESTAMP: HeaderName = HeaderName::from_static("record-timestamp");
const PARTITION: HeaderName = HeaderName::from_static("record-partition");
const HEADER_PREFIX: &str = "record-header-";
/// The common prefix of the `Record-` headers.
const PREFIX: &str = "record-";

/// The record fields, such as key and timestamp, that a raw produce request gives in its HTTP headers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RawRecord<'a> {
    key: Option<Cow<'a, [u8]>>,
    timestamp: Option<i64>,
    /// The partition, if the request names one.
    pub(crate) partition: Option<PartitionIndex>,
    /// The CloudEvents content mode; `None` if the request is not a CloudEvent.
    mode: Option<ContentMode>,
    content_type: Option<ContentType<'a>>,
    headers: Vec<Header<'a>>,
    /// How many leading entries of `headers` are HTTP headers that were copied because of the `keep_headers` parameter.
    kept: usize,
    /// The attributes of a binary-mode CloudEvent, as record headers.
    attributes: Vec<(String, String)>,
}

/// A record's value, with the other fields that come from the body.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RawValue<'a> {
    encoding: Encoding,
    value: &'a [u8],
    /// The record key from the `partitionkey` attribute, if the body is a CloudEvent in JSON.
    key: Option<Cow<'a, str>>,
}

impl<'a> RawValue<'a> {
    /// Creates the record value for one event in a batch of CloudEvents.
    pub(crate) fn of_event(event: &'a str, key: Option<Cow<'a, str>>) -> Self {
        Self { encoding: Encoding::Json, value: event.as_bytes(), key }
    }
}

impl<'a> RawRecord<'a> {
    /// Parses a record's fields from the HTTP request headers. `partition` comes from the query string.
    ///
    /// # Errors
    /// 400 `malformed-header`; 415 `unsupported-media-type` for batches of events that cannot be split.
    pub(crate) fn read(headers: &'a HeaderMap, partition: Option<u32>, kept: &KeptHeaders) -> Result<Self, ApiError> {
        // Each header lookup hashes a name, so first scan once to see whether any lookup is needed.
        let is_described = headers.keys().any(|name| name.as_str().starts_with(PREFIX));
        let stated = |name: HeaderName| if is_described { only(headers, &name) } else { Ok(None) };
        let of_header = stated(PARTITION)?.map(|text| number::<u32>(&PARTITION, text)).transpose()?;
        if let (Some(of_query), Some(of_header)) = (partition, of_header)
            && of_query != of_header
        {
            return Err(ApiError::malformed_header(PARTITION.as_str(), "conflicts with the parameter 'partition'"));
        }
        let content_type = ContentType::read(headers)?;
        let mode = ContentMode::of(content_type.as_ref().map(|stated| &*stated.essence), headers)?;
        Ok(Self {
            key: key(stated(KEY)?, stated(KEY_BASE64)?)?,
            timestamp: stated(TIMESTAMP)?.map(|text| number::<i64>(&TIMESTAMP, text)).transpose()?,
            partition: partition.or(of_header).map(PartitionIndex::new),
            mode,
            content_type,
            headers: if is_described || !kept.is_empty() { record_headers(headers, kept)? } else { Vec::new() },
            kept: if kept.is_empty() { 0 } else { kept.of(headers).count() },
            attributes: if mode == Some(ContentMode::Binary) {
                event_headers::of_request(headers)?
            } else {
                Vec::new()
            },
        })
    }

    /// Whether the request contains CloudEvents.
    pub(crate) fn is_event(&self) -> bool {
        self.mode.is_some()
    }

    /// Whether the body is a batch of CloudEvents.
    pub(crate) fn is_batch(&self) -> bool {
        self.mode == Some(ContentMode::Batched)
    }

    /// The fields that a retry under the same `Idempotency-Key` must repeat.
    pub(crate) fn fields<'p>(&'p self, body: &'p [u8]) -> Vec<Cow<'p, [u8]>> {
        let number =
            |number: Option<i64>| Cow::Owned(number.map(|number| number.to_string()).unwrap_or_default().into_bytes());
        let key = self.key.as_deref();
        let has_key = if key.is_some() { &b"key"[..] } else { b"" };
        let mut fields = vec![
            Cow::Borrowed(body),
            Cow::Borrowed(has_key),
            Cow::Borrowed(key.unwrap_or_default()),
            number(self.timestamp),
            number(self.partition.map(|partition| partition.get().into())),
            Cow::Borrowed(self.content_type.as_ref().map_or(&b""[..], |stated| stated.text.as_bytes())),
        ];
        // Sort by name, because some clients reorder headers; equal names keep their order. Headers from `keep_headers`
        // are excluded, because a redelivered webhook has a new time and signature.
        let mut headers: Vec<_> =
            self.headers.iter().skip(self.kept).copied().chain(self.attribute_headers()).collect();
        headers.sort_by_key(|header| header.name);
        let bytes = |header: Header<'p>| [header.name.as_bytes(), header.value.unwrap_or_default()].map(Cow::Borrowed);
        fields.extend(headers.into_iter().flat_map(bytes));
        fields
    }

    /// Returns the whole body as the value of a single record.
    ///
    /// # Errors
    /// 422 `record-rejected` if the content type is JSON and the body is not, and for an invalid event.
    pub(crate) fn value<'b>(&self, body: &'b [u8], json_depth: usize) -> Result<RawValue<'b>, ApiError> {
        let (encoding, key) = match self.mode {
            Some(ContentMode::Json) => {
                let text = check_json(body, json_depth).map_err(not_json)?;
                (Encoding::Json, read_event(text, json_depth, "")?)
            }
            Some(ContentMode::OtherFormat) => (Encoding::Bytes, None),
            // SDKs send string data unquoted even if its type is JSON, and send an empty body if there is no data.
            Some(ContentMode::Binary) => {
                (self.encoding(body, json_depth).unwrap_or_else(|_| encoding_of_text(body)), None)
            }
            Some(ContentMode::Batched) | None => (self.encoding(body, json_depth).map_err(not_json)?, None),
        };
        Ok(RawValue { encoding, value: body, key })
    }

    /// Derives the value's encoding from the content type. Fails if the type is JSON and the body is not.
    fn encoding(&self, body: &[u8], json_depth: usize) -> Result<Encoding, &'static str> {
        match &self.content_type {
            // In structured mode, data without a type is JSON. Some SDKs assume the same in binary mode.
            None if self.mode == Some(ContentMode::Binary) => check_json(body, json_depth).map(|_| Encoding::Json),
            None => Ok(Encoding::Bytes),
            Some(stated) if is_json(&stated.essence) => check_json(body, json_depth).map(|_| Encoding::Json),
            Some(stated) if stated.essence.starts_with("text/") => Ok(encoding_of_text(body)),
            Some(_) => Ok(Encoding::Bytes),
        }
    }

    /// The record headers for `value`, with `content-type` first.
    pub(crate) fn headers(&self, value: &RawValue<'_>) -> Vec<Header<'_>> {
        let content_type = match &self.content_type {
            Some(_) if self.is_batch() => Some(EVENT_JSON),
            Some(stated) if self.mode.is_some() => Some(stated.text),
            Some(stated)
                if stated.says_more(value.encoding)
                    && !self.headers.iter().any(|header| header.name == CONTENT_TYPE.as_str()) =>
            {
                Some(stated.text)
            }
            _ => None,
        };
        let content_type =
            content_type.map(|text| Header { name: CONTENT_TYPE.as_str(), value: Some(text.as_bytes()) });
        content_type.into_iter().chain(self.attribute_headers()).chain(self.headers.iter().copied()).collect()
    }

    fn attribute_headers(&self) -> impl Iterator<Item = Header<'_>> {
        self.attributes.iter().map(|(name, value)| Header { name, value: Some(value.as_bytes()) })
    }

    /// The record to produce. If the request gives no key, a CloudEvent's `partitionkey` is used.
    pub(crate) fn as_new<'p>(&'p self, value: &'p RawValue<'_>, headers: &'p [Header<'p>]) -> NewRecord<'p> {
        let of_attribute = || event_headers::find(&self.attributes, PARTITION_KEY).filter(|key| !key.is_empty());
        let of_event = || value.key.as_deref().or_else(of_attribute).map(str::as_bytes);
        let partition = self.partition;
        let key = self.key.as_deref().or_else(of_event);
        let timestamp = self.timestamp;
        NewRecord { partition, key, encoding: value.encoding, value: Some(value.value), headers, timestamp }
    }
}

/// The text of a header that may occur once.
fn only<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, ApiError> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(ApiError::malformed_header(name.as_str(), "must not appear more than once"));
    }
    ascii(name.as_str(), value).map(Some)
}

/// The value of a header. It must be visible ASCII, because servers disagree on the meaning of other bytes.
fn ascii<'a>(name: &str, value: &'a HeaderValue) -> Result<&'a str, ApiError> {
    value
        .to_str()
        .map_err(|_| ApiError::malformed_header(name, "must be visible ASCII; use base64 or the JSON envelope"))
}

fn number<N: std::str::FromStr>(name: &HeaderName, text: &str) -> Result<N, ApiError> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = if digits { text.parse().ok() } else { None };
    number.ok_or_else(|| ApiError::malformed_header(name.as_str(), "a whole number is expected"))
}

fn key<'a>(plain: Option<&'a str>, base64: Option<&str>) -> Result<Option<Cow<'a, [u8]>>, ApiError> {
    match (plain, base64) {
        (Some(_), Some(_)) => {
            Err(ApiError::malformed_header(KEY_BASE64.as_str(), "cannot be combined with record-key"))
        }
        (Some(key), None) => Ok(Some(Cow::Borrowed(key.as_bytes()))),
        (None, Some(key)) => {
            let key = STANDARD
                .decode(key)
                .map_err(|_| ApiError::malformed_header(KEY_BASE64.as_str(), "it is not base64"))?;
            Ok(Some(Cow::Owned(key)))
        }
        (None, None) => Ok(None),
    }
}

/// Collects the record headers that the client sets with `Record-Header-<name>` or selects with `keep_headers`.
fn record_headers<'a>(headers: &'a HeaderMap, kept: &KeptHeaders) -> Result<Vec<Header<'a>>, ApiError> {
    let mut found: Vec<_> = kept.of(headers).collect();
    for (name, value) in headers {
        let Some(record_name) = name.as_str().strip_prefix(HEADER_PREFIX) else { continue };
        if record_name.is_empty() {
            return Err(ApiError::malformed_header(name.as_str(), "the record header's name is missing"));
        }
        found.push(Header { name: record_name, value: Some(ascii(name.as_str(), value)?.as_bytes()) });
    }
    Ok(found)
}

/// The content type of a request.
#[derive(Debug, PartialEq, Eq)]
struct ContentType<'a> {
    /// The `Content-Type` header exactly as it was sent.
    text: &'a str,
    /// The media type in lower case, without parameters such as `charset`.
    essence: Cow<'a, str>,
}

impl<'a> ContentType<'a> {
    /// Parses `Content-Type`. Returns `None` if the header is absent, or has the default value that curl adds.
    fn read(headers: &'a HeaderMap) -> Result<Option<Self>, ApiError> {
        let Some(text) = only(headers, &CONTENT_TYPE)? else {
            return Ok(None);
        };
        let essence = text[..memchr::memchr(b';', text.as_bytes()).unwrap_or(text.len())].trim_ascii();
        let has_capitals = essence.bytes().any(|byte| byte.is_ascii_uppercase());
        let essence = if has_capitals { Cow::Owned(essence.to_ascii_lowercase()) } else { Cow::Borrowed(essence) };
        let says_nothing = essence.is_empty() || essence == "application/x-www-form-urlencoded";
        Ok((!says_nothing).then_some(Self { text, essence }))
    }

    /// Whether the content type is more specific than the default type for `encoding`.
    fn says_more(&self, encoding: Encoding) -> bool {
        let implied = match encoding {
            Encoding::Json => "application/json",
            Encoding::Text => "text/plain",
            Encoding::Bytes | Encoding::Unknown => "application/octet-stream",
        };
        if self.text == implied {
            return false;
        }
        let parameters = self.text.split_once(';').map_or("", |(_, parameters)| parameters.trim());
        let is_utf8 =
            ["", "charset=utf-8", "charset=\"utf-8\""].iter().any(|utf8| parameters.eq_ignore_ascii_case(utf8));
        self.essence != implied || !is_utf8
    }
}

fn encoding_of_text(body: &[u8]) -> Encoding {
    if std::str::from_utf8(body).is_ok() { Encoding::Text } else { Encoding::Bytes }
}

/// Checks that a record's value is valid JSON if its stored encoding says so. The error describes the defect.
pub(crate) fn check_stored_value(record: &Record<'_>, depth_max: usize) -> Result<(), &'static str> {
    match (record.encoding, record.value) {
        (Encoding::Json, Some(value)) => check_json(value, depth_max).map(|_| ()),
        _ => Ok(()),
    }
}

/// Checks that `body` is one JSON text, and returns it. The error says what is wrong.
fn check_json(body: &[u8], depth_max: usize) -> Result<&str, &'static str> {
    let text = std::str::from_utf8(body).map_err(|_| "a JSON value must be valid UTF-8")?;
    check(text, depth_max).map_err(|error| error.reason()).map(|()| text)
}

fn not_json(reason: &'static str) -> ApiError {
    let detail = format!("the content type is JSON, but the body is not valid JSON: {reason}");
    let error = json!({"pointer": "", "code": "not-json", "detail": detail});
    ApiError::new(ErrorCode::RecordRejected, detail).with("errors", vec![error])
}

#[cfg(test)]
mod tests;
