//! Parses JSON records: `{"records":[{"key":…,"value":…}, …]}`, or one record on each line of a stream.
//!
//! They are read in one pass. Fields are borrowed from the body, and `value` keeps the exact bytes.

use std::borrow::Cow;

use tidegate_cluster::{NewRecord, RecordError, RecordField, RecordRule, Timing};
use tidegate_types::record::Header;
use tidegate_types::{Encoding, Offset, PartitionIndex};

use super::json_scanner::{ScanError, Scanner};
use super::read_error::{ReadError, UnknownFields};

/// The valid field names of a JSON record in a produce request.
pub(crate) const FIELDS: &[&str] = &[
    "key",
    "key_base64",
    "value",
    "text",
    "base64",
    "tombstone",
    "headers",
    "timestamp",
    "partition",
    "delay_ms",
    "deliver_at",
    "ttl_ms",
    "priority",
    "expected_key_end",
];
const HEADER_FIELDS: &[&str] = &["name", "value", "base64"];
const ENVELOPE_FIELDS: &[&str] = &["records"];

/// The maximum number of headers that are parsed for one record. The configured limit on headers is checked only after
/// parsing, so this fixed limit is needed to bound memory use: parsed headers take more space than their JSON text.
const HEADERS_READ_MAX: usize = 10_000;
const STRING_EXPECTED: &str = "a string is expected here";
const MILLIS_EXPECTED: &str = "a whole number of milliseconds is expected here";
const OFFSET_EXPECTED: &str = "an offset from 0 to 2^53 - 1 is expected here";
pub(super) const FIELD_REPEATED: &str = "the field appears twice";

/// A record header as parsed from JSON.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct JsonHeader<'a> {
    pub(crate) name: Option<Cow<'a, str>>,
    pub(crate) value: Option<Cow<'a, str>>,
    pub(crate) base64: Option<Vec<u8>>,
}

/// The fields of a record, before validation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct JsonRecord<'a> {
    pub(crate) key: Option<Cow<'a, str>>,
    pub(crate) key_base64: Option<Vec<u8>>,
    /// The exact bytes of a JSON value.
    pub(crate) value: Option<&'a str>,
    pub(crate) text: Option<Cow<'a, str>>,
    pub(crate) base64: Option<Vec<u8>>,
    pub(crate) tombstone: Option<bool>,
    pub(crate) headers: Option<Vec<JsonHeader<'a>>>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) partition: Option<u32>,
    pub(crate) timing: Timing,
    pub(crate) expected_key_end: Option<Offset>,
}

/// Reads a field into `slot`. A repeated field is an error, because JSON parsers disagree on which of the values to
/// use.
fn once<T>(slot: &mut Option<T>, at: usize, read: impl FnOnce() -> Result<T, ScanError>) -> Result<(), ScanError> {
    if slot.is_some() {
        return Err(ScanError::Malformed { at, reason: FIELD_REPEATED });
    }
    *slot = Some(read()?);
    Ok(())
}

impl<'a> JsonRecord<'a> {
    /// Reads a text that consists of one record.
    pub(crate) fn read_whole(scanner: &mut Scanner<'a>, unknown: &mut UnknownFields) -> Result<Self, ReadError> {
        let record = Self::read(scanner, unknown)?;
        scanner.end().map_err(|error| ReadError::new(error, ""))?;
        Ok(record)
    }

    /// Reads one record.
    pub(crate) fn read(scanner: &mut Scanner<'a>, unknown: &mut UnknownFields) -> Result<Self, ReadError> {
        let mut record = Self::default();
        scanner.open_object().map_err(|error| ReadError::new(error, ""))?;
        let mut first = true;
        while let Some(name) = scanner.next_field(first).map_err(|error| ReadError::new(error, ""))? {
            first = false;
            record.read_field(&name, scanner, unknown)?;
        }
        // Some generated Java clients always send `value`, as `null` if it is unset. So if another value field is
        // present, `null` counts as absent.
        if record.text.is_some() || record.base64.is_some() || record.tombstone == Some(true) {
            record.value = record.value.filter(|json| *json != "null");
        }
        Ok(record)
    }

    fn read_field(
        &mut self,
        name: &str,
        scanner: &mut Scanner<'a>,
        unknown: &mut UnknownFields,
    ) -> Result<(), ReadError> {
        let at = scanner.at();
        let read = match name {
            "key" => once(&mut self.key, at, || {
                scanner.string("a string is expected here; omit the field if the record has no key")
            }),
            "key_base64" => once(&mut self.key_base64, at, || scanner.base64()),
            "value" => once(&mut self.value, at, || scanner.value()),
            "text" => once(&mut self.text, at, || scanner.string(STRING_EXPECTED)),
            "base64" => once(&mut self.base64, at, || scanner.base64()),
            "tombstone" => once(&mut self.tombstone, at, || scanner.boolean("true or false is expected here")),
            "timestamp" => once(&mut self.timestamp, at, || scanner.integer(MILLIS_EXPECTED)),
            "delay_ms" => once(&mut self.timing.delay_ms, at, || scanner.integer(MILLIS_EXPECTED)),
            "deliver_at" => once(&mut self.timing.deliver_at, at, || scanner.integer(MILLIS_EXPECTED)),
            "ttl_ms" => once(&mut self.timing.ttl_ms, at, || scanner.integer(MILLIS_EXPECTED)),
            "priority" => {
                once(&mut self.timing.priority, at, || scanner.integer("a number from 0 to 9 is expected here"))
            }
            "partition" => once(&mut self.partition, at, || scanner.unsigned("a partition's number is expected here")),
            "expected_key_end" => once(&mut self.expected_key_end, at, || {
                Offset::from_i64(scanner.integer(OFFSET_EXPECTED)?)
                    .ok_or(ScanError::Malformed { at, reason: OFFSET_EXPECTED })
            }),
            "headers" if self.headers.is_some() => Err(ScanError::Malformed { at, reason: FIELD_REPEATED }),
            "headers" => {
                let before = unknown.count();
                self.headers = Some(
                    read_headers(scanner, unknown, read_header)
                        .map_err(|error| error.within(format_args!("/headers")))?,
                );
                unknown.within(before, format_args!("/headers"));
                Ok(())
            }
            name => return unknown.skip(scanner, name, FIELDS),
        };
        read.map_err(|error| ReadError::new(error, &format!("/{name}")))
    }

    /// The record headers to pass to [`JsonRecord::as_new`].
    pub(crate) fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().flatten().map(JsonHeader::as_header).collect()
    }

    /// Validates the parsed fields and returns the record to produce.
    ///
    /// # Errors
    /// Fields that exclude each other are both there, or there is no value.
    pub(crate) fn as_new<'r>(&'r self, headers: &'r [Header<'r>]) -> Result<NewRecord<'r>, RecordError> {
        let has_two_values = |header: &JsonHeader<'_>| header.value.is_some() && header.base64.is_some();
        if let Some(index) = self.headers.iter().flatten().position(has_two_values) {
            let detail = "a header can have at most one of the fields value and base64";
            return Err(RecordError::new(RecordField::Header(index), RecordRule::AtMostOneOf, detail));
        }
        let key = match (&self.key, &self.key_base64) {
            (Some(_), Some(_)) => {
                let detail = "a record can have at most one of key and key_base64";
                return Err(RecordError::new(RecordField::Key, RecordRule::AtMostOneOf, detail));
            }
            (Some(key), None) => Some(key.as_bytes()),
            (None, key) => key.as_deref(),
        };
        let (encoding, value) = match (self.value, &self.text, &self.base64, self.tombstone.unwrap_or(false)) {
            (Some(json), None, None, false) => (Encoding::Json, Some(json.as_bytes())),
            (None, Some(text), None, false) => (Encoding::Text, Some(text.as_bytes())),
            (None, None, Some(bytes), false) => (Encoding::Bytes, Some(bytes.as_slice())),
            (None, None, None, true) => (Encoding::Unknown, None),
            _ => {
                let detail = "a record must have exactly one of value, text, base64 and tombstone: true";
                return Err(RecordError::new(RecordField::Record, RecordRule::ExactlyOneOf, detail));
            }
        };
        let partition = self.partition.map(PartitionIndex::new);
        Ok(NewRecord { partition, key, encoding, value, headers, timestamp: self.timestamp })
    }
}

impl JsonHeader<'_> {
    fn as_header(&self) -> Header<'_> {
        let value = self.value.as_ref().map(|value| value.as_bytes()).or(self.base64.as_deref());
        Header { name: self.name.as_deref().unwrap_or_default(), value }
    }
}

/// Reads the headers of a record, each with `read`.
pub(super) fn read_headers<'a, H>(
    scanner: &mut Scanner<'a>,
    unknown: &mut UnknownFields,
    read: impl Fn(&mut Scanner<'a>, &mut UnknownFields) -> Result<H, ReadError>,
) -> Result<Vec<H>, ReadError> {
    let mut headers = Vec::new();
    scanner.open_array().map_err(|error| ReadError::new(error, ""))?;
    while scanner.next_element(headers.is_empty()).map_err(|error| ReadError::new(error, ""))? {
        let index = headers.len();
        if index >= HEADERS_READ_MAX {
            return Err(ReadError::new(ScanError::Malformed { at: scanner.at(), reason: "far too many headers" }, ""));
        }
        let before = unknown.count();
        headers.push(read(scanner, unknown).map_err(|error| error.within(format_args!("/{index}")))?);
        unknown.within(before, format_args!("/{index}"));
    }
    Ok(headers)
}

fn read_header<'a>(scanner: &mut Scanner<'a>, unknown: &mut UnknownFields) -> Result<JsonHeader<'a>, ReadError> {
    let mut header = JsonHeader::default();
    scanner.open_object().map_err(|error| ReadError::new(error, ""))?;
    let mut first = true;
    while let Some(name) = scanner.next_field(first).map_err(|error| ReadError::new(error, ""))? {
        first = false;
        let at = scanner.at();
        let read = match name.as_ref() {
            "name" => once(&mut header.name, at, || scanner.string(STRING_EXPECTED)),
            "value" => once(&mut header.value, at, || scanner.string(STRING_EXPECTED)),
            "base64" => once(&mut header.base64, at, || scanner.base64()),
            name => {
                unknown.skip(scanner, name, HEADER_FIELDS)?;
                continue;
            }
        };
        read.map_err(|error| ReadError::new(error, &format!("/{name}")))?;
    }
    if header.name.is_none() {
        return Err(ReadError::Missing { pointer: "/name".to_owned() });
    }
    Ok(header)
}

/// Reads `{"records":[…]}` to its end and passes each record to `push`.
///
/// # Errors
/// The first error of `push`, or a [`ReadError`] whose JSON pointer starts at the root of the document.
pub(crate) fn read_records<'a, E: From<ReadError>>(
    text: &'a str,
    depth_max: usize,
    unknown: &mut UnknownFields,
    push: impl FnMut(&JsonRecord<'a>) -> Result<(), E>,
) -> Result<(), E> {
    read_envelope(text, depth_max, ENVELOPE_FIELDS, unknown, JsonRecord::read, push)
}

/// Parses the `records` array on its own, from text that is already known to be a single JSON value.
///
/// # Errors
/// As [`read_records`].
pub(crate) fn read_record_list<'a, E: From<ReadError>>(
    text: &'a str,
    depth_max: usize,
    unknown: &mut UnknownFields,
    mut push: impl FnMut(&JsonRecord<'a>) -> Result<(), E>,
) -> Result<(), E> {
    read_list(&mut Scanner::new(text, depth_max), unknown, &JsonRecord::read, &mut push)
}

/// Reads an object with the list `records` to its end. `read` reads a record, which is then passed to `push`. The
/// values of the other fields in `known` are skipped.
///
/// # Errors
/// As [`read_records`].
pub(super) fn read_envelope<'a, R, E: From<ReadError>>(
    text: &'a str,
    depth_max: usize,
    known: &'static [&'static str],
    unknown: &mut UnknownFields,
    read: impl Fn(&mut Scanner<'a>, &mut UnknownFields) -> Result<R, ReadError>,
    mut push: impl FnMut(&R) -> Result<(), E>,
) -> Result<(), E> {
    let mut scanner = Scanner::new(text, depth_max);
    let top = |error| E::from(ReadError::new(error, ""));
    scanner.open_object().map_err(top)?;
    let mut has_records = false;
    let mut first = true;
    while let Some(name) = scanner.next_field(first).map_err(top)? {
        first = false;
        if name != "records" {
            if known.contains(&name.as_ref()) {
                scanner.value().map_err(|error| ReadError::new(error, &format!("/{name}")))?;
            } else {
                unknown.skip(&mut scanner, &name, known)?;
            }
            continue;
        }
        if has_records {
            let error = ScanError::Malformed { at: scanner.at(), reason: FIELD_REPEATED };
            return Err(ReadError::new(error, "/records").into());
        }
        has_records = true;
        read_list(&mut scanner, unknown, &read, &mut push)?;
    }
    if !has_records {
        return Err(ReadError::Missing { pointer: "/records".to_owned() }.into());
    }
    scanner.end().map_err(top)
}

fn read_list<'a, R, E: From<ReadError>>(
    scanner: &mut Scanner<'a>,
    unknown: &mut UnknownFields,
    read: &impl Fn(&mut Scanner<'a>, &mut UnknownFields) -> Result<R, ReadError>,
    push: &mut impl FnMut(&R) -> Result<(), E>,
) -> Result<(), E> {
    let records = |error| E::from(ReadError::new(error, "/records"));
    scanner.open_array().map_err(records)?;
    let mut index = 0;
    while scanner.next_element(index == 0).map_err(records)? {
        let before = unknown.count();
        let record = read(scanner, unknown).map_err(|error| error.within(format_args!("/records/{index}")))?;
        unknown.within(before, format_args!("/records/{index}"));
        push(&record)?;
        index += 1;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Handling;

    fn read(text: &str, unknown: &mut UnknownFields) -> Result<usize, ReadError> {
        let mut count = 0;
        read_records(text, 128, unknown, |_| {
            count += 1;
            Ok::<(), ReadError>(())
        })?;
        Ok(count)
    }

    /// Every field is read, `value` as its exact bytes. `null` is a value.
    #[test]
    fn fields_are_read() {
        let text = r#"{"partition":3,"value": {"a":1e400, "a":-0} ,"key":"k\n","headers":[{"name":"n","value":""},{"base64":"AA==","name":""},{"name":"x"}],"timestamp":0}"#;
        let record = JsonRecord::read(&mut Scanner::new(text, 128), &mut UnknownFields::default()).unwrap();
        assert_eq!(record.value, Some(r#"{"a":1e400, "a":-0}"#));
        assert_eq!((record.key.as_deref(), record.partition, record.timestamp), (Some("k\n"), Some(3), Some(0)));
        let headers = record.headers.unwrap();
        assert_eq!(headers[0].value.as_deref(), Some(""));
        assert_eq!((headers[1].name.as_deref(), headers[1].base64.as_deref()), (Some(""), Some(&[0][..])));
        assert_eq!((headers[2].value.as_deref(), headers[2].base64.as_deref()), (None, None));
        let null = JsonRecord::read(&mut Scanner::new(r#"{"value":null}"#, 1), &mut UnknownFields::default()).unwrap();
        assert_eq!(null, JsonRecord { value: Some("null"), ..JsonRecord::default() });
        for (shape, value) in [
            (r#""text":"""#, None),
            (r#""base64":"""#, None),
            (r#""tombstone":true"#, None),
            (r#""tombstone":false"#, Some("null")),
        ] {
            let text = format!("{{\"value\":null,{shape}}}");
            let record = JsonRecord::read(&mut Scanner::new(&text, 1), &mut UnknownFields::default()).unwrap();
            assert_eq!(record.value, value, "{shape}");
        }
        let empty = JsonRecord::read(&mut Scanner::new("{}", 1), &mut UnknownFields::default()).unwrap();
        assert_eq!(empty, JsonRecord::default());
    }

    /// Errors have the JSON pointer of their field.
    #[test]
    fn errors_have_pointers() {
        for (text, pointer) in [
            ("", ""),
            ("[]", ""),
            ("{", ""),
            (r#"{"records":[]} x"#, ""),
            (r#"{"records":[],"records":[]}"#, "/records"),
            (r#"{"records":{}}"#, "/records"),
            (r#"{"records":[{}"#, "/records"),
            (r#"{"records":[{},1]}"#, "/records/1"),
            (r#"{"records":[{"key":1}]}"#, "/records/0/key"),
            (r#"{"records":[{"key":null}]}"#, "/records/0/key"),
            (r#"{"records":[{"key":"a","key":"b"}]}"#, "/records/0/key"),
            (r#"{"records":[{"value":1,"value":1}]}"#, "/records/0/value"),
            (r#"{"records":[{"value":}]}"#, "/records/0/value"),
            (r#"{"records":[{"base64":"AAE"}]}"#, "/records/0/base64"),
            (r#"{"records":[{"key_base64":"A-_="}]}"#, "/records/0/key_base64"),
            (r#"{"records":[{"tombstone":1}]}"#, "/records/0/tombstone"),
            (r#"{"records":[{"timestamp":1.5}]}"#, "/records/0/timestamp"),
            (r#"{"records":[{"partition":"0"}]}"#, "/records/0/partition"),
            (r#"{"records":[{"partition":-1}]}"#, "/records/0/partition"),
            (r#"{"records":[{"expected_key_end":-1}]}"#, "/records/0/expected_key_end"),
            (r#"{"records":[{"expected_key_end":9007199254740992}]}"#, "/records/0/expected_key_end"),
            (r#"{"records":[{"headers":{}}]}"#, "/records/0/headers"),
            (r#"{"records":[{"headers":[],"headers":[]}]}"#, "/records/0/headers"),
            (r#"{"records":[{},{"headers":[{"name":"x"},{"name":7}]}]}"#, "/records/1/headers/1/name"),
        ] {
            let error = read(text, &mut UnknownFields::default()).unwrap_err();
            assert!(matches!(&error, ReadError::Malformed { pointer: p, .. } if p == pointer), "{text}: {error:?}");
        }
        for (text, pointer) in
            [("{}", "/records"), (r#"{"records":[{"headers":[{"value":"x"}]}]}"#, "/records/0/headers/0/name")]
        {
            let error = read(text, &mut UnknownFields::default()).unwrap_err();
            assert_eq!(error, ReadError::Missing { pointer: pointer.to_owned() });
        }
        let deep = format!(r#"{{"records":[{{"value":{}1{}}}]}}"#, "[".repeat(129), "]".repeat(129));
        let error = read(&deep, &mut UnknownFields::default()).unwrap_err();
        assert_eq!(error, ReadError::TooDeep { pointer: "/records/0/value".into() });
    }

    /// An unknown field is an error that lists the known fields, or is skipped and listed if the client prefers that.
    #[test]
    fn unknown_fields_are_errors_or_listed() {
        let text = r#"{"record":[1],"records":[{"vaule":{"a":[]}},{"headers":[{"name":"a","vaule":1}]}]}"#;
        let error = read(text, &mut UnknownFields::default()).unwrap_err();
        assert!(
            matches!(error, ReadError::UnknownField { pointer, known: ENVELOPE_FIELDS, .. } if pointer == "/record")
        );
        let mut lenient = UnknownFields::new(Handling::Lenient);
        assert_eq!(read(text, &mut lenient), Ok(2));
        assert_eq!(lenient.into_ignored().0, ["/record", "/records/0/vaule", "/records/1/headers/0/vaule"]);
    }
}
