//! Returns one record's value as a response body, with headers that stop a browser from executing it. A CloudEvent's
//! attributes become headers, as in the binary mode of the CloudEvents HTTP binding.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use tidegate_cluster::expression::TooExpensive;
use tidegate_cluster::{Limit, Permit};
use tidegate_types::record::Record;
use tidegate_types::{Encoding, Offset, PartitionIndex, StoredBatch, StoredBatches};

use super::cloud_events::is_structured;
use super::decompress::{DecompressError, decompress};
use super::event_headers;
use super::json_scanner::check;
use crate::error::ApiError;
use crate::filter::{Filter, FilterCounts};

const KEY: HeaderName = HeaderName::from_static("record-key");
const KEY_BASE64: HeaderName = HeaderName::from_static("record-key-base64");
const KEY_OMITTED: HeaderName = HeaderName::from_static("record-key-omitted");
const TIMESTAMP: HeaderName = HeaderName::from_static("record-timestamp");
const TOMBSTONE: HeaderName = HeaderName::from_static("record-tombstone");
/// This response header is set if a CloudEvent's attributes were left out because they cannot be sent as HTTP headers.
const EVENT_OMITTED: HeaderName = HeaderName::from_static("record-event-omitted");

/// The `Content-Security-Policy` of a body that a producer has chosen.
pub(crate) const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'");

/// The longest key that is sent in a header. Kafka clients can write longer keys, but HTTP clients would reject the
/// response.
const KEY_BYTES_MAX: usize = 64 << 10;

/// The media types that a browser may display inline, because they cannot run scripts.
const SHOWN: &[&str] = &[
    "application/json",
    "text/plain",
    "image/png",
    "image/jpeg",
    "image/gif",
    "image/webp",
    "image/avif",
    "image/bmp",
];

/// The headers of a response with the record's value, or with `Record-Tombstone` if it has none.
pub(crate) fn headers(found: &FoundRecord) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(TIMESTAMP, found.timestamp.into());
    if let Some(key) = &found.key {
        put_key(&mut headers, key);
    }
    match &found.event {
        Some(attributes) => headers.extend(attributes.iter().cloned()),
        None => drop(headers.insert(EVENT_OMITTED, HeaderValue::from_static("true"))),
    }
    if found.value.is_none() {
        headers.insert(TOMBSTONE, HeaderValue::from_static("true"));
        return headers;
    }
    let content_type = content_type(found);
    if !content_type.as_ref().is_some_and(is_shown) {
        headers.insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    }
    if let Some(content_type) = content_type {
        headers.insert(CONTENT_TYPE, content_type);
    }
    headers.insert(CONTENT_SECURITY_POLICY, SANDBOX);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers
}

/// Writes a visible-ASCII key unchanged. Other keys are written as base64, including keys with leading or trailing
/// white space, which HTTP would strip.
fn put_key(headers: &mut HeaderMap, key: &[u8]) {
    if key.len() > KEY_BYTES_MAX {
        headers.insert(KEY_OMITTED, HeaderValue::from_static("true"));
        return;
    }

    let is_plain = key.iter().all(|byte| (0x20..0x7f).contains(byte)) && key.trim_ascii().len() == key.len();
    let plain = if is_plain { HeaderValue::from_bytes(key).ok() } else { None };
    match plain {
        Some(value) => headers.insert(KEY, value),
        None => HeaderValue::from_str(&STANDARD.encode(key)).ok().and_then(|value| headers.insert(KEY_BASE64, value)),
    };
}

/// The `Content-Type` with which to return a record's value. This is the record's `content-type` header if it is valid,
/// or else the default for the value's encoding. A CloudEvent gets no default, because clients would mistake the
/// default for an attribute of the event.
fn content_type(found: &FoundRecord) -> Option<HeaderValue> {
    let stated = found.content_type.as_deref().filter(|stated| is_media_type(stated));
    if let Some(stated) = stated.and_then(|stated| HeaderValue::from_bytes(stated).ok()) {
        return Some(stated);
    }
    let is_event = found.event.as_ref().is_none_or(|attributes| !attributes.is_empty());
    let of_encoding = match found.encoding {
        Encoding::Json => "application/json",
        Encoding::Text => "text/plain; charset=utf-8",
        Encoding::Bytes | Encoding::Unknown => "application/octet-stream",
    };
    (!is_event).then_some(HeaderValue::from_static(of_encoding))
}

/// Whether `stated` is `type/subtype` in visible ASCII, with or without parameters.
pub(crate) fn is_media_type(stated: &[u8]) -> bool {
    let essence = stated.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    let mut halves = essence.split(|byte| *byte == b'/');
    let token =
        |half: Option<&[u8]>| half.is_some_and(|half| !half.is_empty() && half.iter().all(|byte| is_token(*byte)));
    let is_pair = token(halves.next()) && token(halves.next()) && halves.next().is_none();
    is_pair && stated.len() <= 256 && stated.iter().all(|byte| (0x20..0x7f).contains(byte))
}

fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

fn is_shown(content_type: &HeaderValue) -> bool {
    let essence = content_type.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
    SHOWN.iter().any(|shown| essence.eq_ignore_ascii_case(shown))
}

/// A record that was looked up by offset, with the fields needed to return its value as an HTTP body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FoundRecord {
    pub(crate) offset: Offset,
    /// The record's timestamp, in ms since 1970-01-01 UTC.
    timestamp: i64,
    encoding: Encoding,
    key: Option<Vec<u8>>,
    /// The record's value; `None` for a tombstone.
    pub(crate) value: Option<Bytes>,
    /// The value of the first header `content-type`.
    content_type: Option<Vec<u8>>,
    /// The response headers for a binary-mode CloudEvent; empty for other records. `None` if the event's attributes
    /// cannot be sent as HTTP headers.
    event: Option<Vec<(HeaderName, HeaderValue)>>,
}

impl FoundRecord {
    /// If the value was stored without an encoding, gives it the topic's `value.encoding`, provided that this is JSON
    /// or text. A value that should be JSON but is only valid UTF-8 is treated as text. A value that is not valid UTF-8
    /// stays without an encoding.
    pub(crate) fn assuming(self, of_topic: Encoding, json_depth: usize) -> Self {
        let text = || std::str::from_utf8(self.value.as_deref()?).ok();
        let encoding = match (self.encoding, of_topic) {
            (Encoding::Unknown, Encoding::Json) if text().is_some_and(|text| check(text, json_depth).is_ok()) => {
                Encoding::Json
            }
            (Encoding::Unknown, Encoding::Json | Encoding::Text) if text().is_some() => Encoding::Text,
            (own, _) => own,
        };
        Self { encoding, ..self }
    }
}

impl From<&Record<'_>> for FoundRecord {
    fn from(record: &Record<'_>) -> Self {
        let content_type = record.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-type"));
        let content_type = content_type.and_then(|header| header.value);
        // If a structured event also has attribute headers, some readers mistake it for the data of another event.
        let is_structured = content_type.is_some_and(is_structured);
        Self {
            offset: record.offset,
            timestamp: record.timestamp.millis(),
            encoding: record.encoding,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(Bytes::copy_from_slice),
            content_type: content_type.map(<[u8]>::to_vec),
            event: if is_structured { Some(Vec::new()) } else { event_headers::of_record(record.headers.iter()) },
        }
    }
}

/// Finds the record at `offset`; `None` if there is none. The returned permit reserves memory for its key and value.
///
/// # Errors
/// 500 `corrupt-log` if the record's batch or an earlier one cannot be read; 503 `overloaded` if there is no memory to
/// decompress the batch.
pub(crate) fn find(
    batches: &Bytes,
    partition: PartitionIndex,
    offset: Offset,
    filter: Option<&Filter>,
    admission: &Limit,
) -> Result<Option<(FoundRecord, Permit)>, ApiError> {
    for batch in StoredBatches::new(batches.clone()) {
        let batch = batch.map_err(|error| DecompressError::from(error).into_problem(partition, offset))?;
        if batch.header.first_offset() > offset {
            return Ok(None);
        }
        if batch.header.last_offset() >= offset {
            let is_wanted = |record: &Record<'_>| {
                if record.offset != offset {
                    return Ok(false);
                }
                filter.map_or(Ok(true), |it| it.matches(partition, record, &mut FilterCounts::default()))
            };
            return find_in(&batch, is_wanted, admission)
                .map_err(|error| error.into_problem(partition, batch.header.first_offset()));
        }
    }
    Ok(None)
}

/// Finds the first record at or after `start`, as [`find`] does for an exact offset.
///
/// # Errors
/// As [`find`].
pub(crate) fn find_from(
    batches: &Bytes,
    partition: PartitionIndex,
    start: Offset,
    admission: &Limit,
) -> Result<Option<(FoundRecord, Permit)>, ApiError> {
    for batch in StoredBatches::new(batches.clone()) {
        let found = batch
            .map_err(DecompressError::from)
            .and_then(|batch| find_in(&batch, |record| Ok(record.offset >= start), admission))
            .map_err(|error| error.into_problem(partition, start))?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn find_in(
    batch: &StoredBatch,
    is_wanted: impl Fn(&Record<'_>) -> Result<bool, TooExpensive>,
    admission: &Limit,
) -> Result<Option<(FoundRecord, Permit)>, DecompressError> {
    let (records, _decompressed) = decompress(batch, admission)?;
    if batch.header.is_control() {
        return Ok(None);
    }
    for record in &records {
        let record = record?;
        if is_wanted(&record)? {
            let bytes = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
            let permit = admission.admit(bytes)?;
            return Ok(Some((FoundRecord::from(&record), permit)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;
    use tidegate_types::record::Header;

    use super::super::fixtures::{batch, compressed, control, ones, with_gap};
    use tidegate_cluster::LimitKind;

    use super::*;

    const PARTITION: PartitionIndex = PartitionIndex::new(3);

    fn find(batches: &Bytes, offset: u64) -> Result<Option<FoundRecord>, ApiError> {
        let found = super::find(
            batches,
            PARTITION,
            Offset::new(offset).unwrap(),
            None,
            &Limit::new(LimitKind::Requests, usize::MAX),
        )?;
        Ok(found.map(|(found, _)| found))
    }

    fn found(encoding: Encoding, content_type: Option<&[u8]>, key: Option<&[u8]>) -> FoundRecord {
        FoundRecord {
            offset: Offset::ZERO,
            timestamp: 7,
            encoding,
            key: key.map(<[u8]>::to_vec),
            value: Some(Bytes::from_static(b"x")),
            content_type: content_type.map(<[u8]>::to_vec),
            event: Some(Vec::new()),
        }
    }

    /// A value is served with its stored content type, or its encoding's default. Types that could run scripts are
    /// served as downloads.
    #[test]
    fn media_types_are_kept_and_scripts_do_not_run() {
        for (encoding, stated, expected, is_saved) in [
            (Encoding::Json, None, "application/json", false),
            (Encoding::Text, None, "text/plain; charset=utf-8", false),
            (Encoding::Bytes, None, "application/octet-stream", true),
            (Encoding::Unknown, None, "application/octet-stream", true),
            (Encoding::Bytes, Some(&b"image/png"[..]), "image/png", false),
            (Encoding::Bytes, Some(b"image/svg+xml"), "image/svg+xml", true),
            (Encoding::Text, Some(b"text/html; charset=utf-8"), "text/html; charset=utf-8", true),
            (Encoding::Text, Some(b"TEXT/PLAIN"), "TEXT/PLAIN", false),
            (Encoding::Text, Some(b"nonsense"), "text/plain; charset=utf-8", false),
            (Encoding::Text, Some(b"a/b/c"), "text/plain; charset=utf-8", false),
            (Encoding::Text, Some(b"a/b\r\nx: y"), "text/plain; charset=utf-8", false),
            (Encoding::Json, Some(b""), "application/json", false),
        ] {
            let headers = headers(&found(encoding, stated, None));
            assert_eq!(headers[CONTENT_TYPE], expected);
            assert_eq!(headers.contains_key(CONTENT_DISPOSITION), is_saved, "{expected}");
            assert_eq!(headers[CONTENT_SECURITY_POLICY], "sandbox; default-src 'none'");
            assert_eq!(headers[X_CONTENT_TYPE_OPTIONS], "nosniff");
        }
    }

    /// A binary-mode CloudEvent is returned with attribute headers, and with a content type only if its data has one. A
    /// structured-mode event has only a content type.
    #[test]
    fn events_have_their_attributes() {
        let answer = |content_type: &[u8], id: &[u8]| {
            let list =
                [Header { name: "ce_id", value: Some(id) }, Header { name: "content-type", value: Some(content_type) }];
            let log = Bytes::from(batch(0, &[(Encoding::Bytes, None, Some(b"x"), &list)]));
            let headers = headers(&find(&log, 0).unwrap().unwrap());
            [HeaderName::from_static("ce-id"), CONTENT_TYPE, EVENT_OMITTED]
                .map(|name| headers.get(name).map(|value| value.to_str().unwrap().to_owned()))
        };
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(answer(b"text/xml", b"1"), [some("1"), some("text/xml"), None]);
        assert_eq!(answer(b"", b"1"), [some("1"), None, None]);
        assert_eq!(answer(b"Application/CloudEvents+json", b"1"), [None, some("Application/CloudEvents+json"), None]);
        assert_eq!(answer(b"text/xml", b"\xff"), [None, some("text/xml"), some("true")]);
    }

    /// Any key can be read back from the headers, and a tombstone is marked.
    #[test]
    fn keys_are_headers() {
        for (key, name, value) in [
            (&b"u1 x"[..], KEY, "u1 x"),
            (b"", KEY, ""),
            (b" u1", KEY_BASE64, "IHUx"),
            ("é".as_bytes(), KEY_BASE64, "w6k="),
            (b"a\nb", KEY_BASE64, "YQpi"),
        ] {
            assert_eq!(headers(&found(Encoding::Bytes, None, Some(key)))[&name], value);
        }
        let tombstone = headers(&FoundRecord { value: None, ..found(Encoding::Unknown, None, None) });
        assert_eq!((tombstone.len(), &tombstone[TOMBSTONE]), (2, &HeaderValue::from_static("true")));
    }

    /// A record is found only at its own offset. Nothing is found in gaps left by compaction or in control batches.
    #[test]
    fn records_are_found_by_offset() {
        let header = [Header { name: "Content-Type", value: Some(b"image/png") }];
        let mut log =
            batch(5, &[(Encoding::Bytes, Some(b"k"), Some(b"v"), &header), (Encoding::Bytes, None, None, &[])]);
        log.extend(ones(9, 1));
        log.extend(control(10));
        log.extend(with_gap(11));
        let log = Bytes::from(log);
        let first = find(&log, 5).unwrap().unwrap();
        assert_eq!((first.value.as_deref(), first.key.as_deref()), (Some(&b"v"[..]), Some(&b"k"[..])));
        assert_eq!((first.content_type.as_deref(), first.timestamp), (Some(&b"image/png"[..]), 7));
        assert_eq!(find(&log, 6).unwrap().unwrap().value, None);
        let found: Vec<u64> = (4..15).filter(|offset| find(&log, *offset).unwrap().is_some()).collect();
        assert_eq!(found, [5, 6, 9, 11, 13]);
    }

    /// A damaged batch is reported, and a batch that does not fit in memory is rejected before it is decompressed.
    #[test]
    fn damaged_and_large_batches_are_refused() {
        let mut damaged = ones(11, 3);
        *damaged.last_mut().unwrap() ^= 1;
        assert_eq!(find(&damaged.into(), 12).unwrap_err().code(), ErrorCode::CorruptLog);

        let log = Bytes::from(compressed(&[(Encoding::Text, None, Some(&vec![b'x'; 500_000]), &[])]));
        for (room, is_enough) in [(400_000, false), (600_000, false), (2_000_000, true)] {
            let admission = Limit::new(LimitKind::Requests, room);
            match super::find(&log, PARTITION, Offset::ZERO, None, &admission) {
                Ok(found) => assert!(is_enough && admission.used() == 500_000 && found.is_some()),
                Err(error) => assert!(!is_enough && error.code() == ErrorCode::Overloaded, "{room}: {error:?}"),
            }
            assert_eq!(admission.used(), 0);
        }
    }
}
