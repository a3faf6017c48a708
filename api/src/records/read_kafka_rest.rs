//! Parses records in the Kafka REST proxy's format: `{"records":[{"key":…,"value":…}, …]}`.
//!
//! The content type says whether keys and values are JSON or base64. The fields follow Confluent's proxy, plus
//! `timestamp` and `headers` from Strimzi's bridge. As in both, `null` counts as absent.

use std::borrow::Cow;

use tidegate_cluster::NewRecord;
use tidegate_types::record::Header;
use tidegate_types::{Encoding, PartitionIndex};

use super::json_scanner::{ScanError, Scanner};
use super::read_error::{ReadError, UnknownFields};
use super::read_json::{FIELD_REPEATED, read_envelope, read_headers};

/// The top-level fields of a Kafka REST proxy request. The schema fields are accepted but ignored, as the proxy does
/// for JSON and binary records.
const ENVELOPE_FIELDS: &[&str] = &["records", "key_schema", "key_schema_id", "value_schema", "value_schema_id"];
const FIELDS: &[&str] = &["key", "value", "partition", "timestamp", "headers"];
const HEADER_FIELDS: &[&str] = &["key", "value"];

const FORM_NEEDED: &str = "only the content type can tell whether this value is JSON or base64: \
    send application/vnd.kafka.json.v2+json or application/vnd.kafka.binary.v2+json";

/// How keys and values are encoded in the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EmbeddedForm {
    /// Keys and values are arbitrary JSON.
    Json,
    /// Keys and values are base64 strings.
    Binary,
    /// The content type does not say whether keys and values are JSON or base64. Objects, arrays, numbers and booleans
    /// are accepted because they can only be JSON; other values are rejected.
    Unstated,
}

/// The fields of a record, before validation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct KafkaRestRecord<'a> {
    key: Option<Cow<'a, [u8]>>,
    value: Option<Cow<'a, [u8]>>,
    encoding: Encoding,
    partition: Option<u32>,
    timestamp: Option<i64>,
    headers: Vec<(Cow<'a, str>, Option<Vec<u8>>)>,
}

impl<'a> KafkaRestRecord<'a> {
    fn read(form: EmbeddedForm, scanner: &mut Scanner<'a>, unknown: &mut UnknownFields) -> Result<Self, ReadError> {
        let mut record = Self::default();
        scanner.peek();
        let start = scanner.at();
        read_object(scanner, unknown, FIELDS, |name, scanner, unknown| {
            match name {
                "key" => record.key = Some(read_key(form, scanner).map_err(plain)?),
                "value" => (record.encoding, record.value) = read_value(form, scanner).map_err(plain)?,
                "partition" => {
                    record.partition = Some(scanner.unsigned("a partition's number is expected here").map_err(plain)?)
                }
                "timestamp" => {
                    record.timestamp =
                        Some(scanner.integer("a whole number of milliseconds is expected here").map_err(plain)?);
                }
                _ => record.headers = read_headers(scanner, unknown, read_header)?,
            }
            Ok(())
        })?;
        let is_ambiguous = record.value.as_deref().is_none_or(|json| json.starts_with(b"\""));
        if form == EmbeddedForm::Unstated && is_ambiguous {
            return Err(ReadError::new(ScanError::Malformed { at: start, reason: FORM_NEEDED }, "/value"));
        }
        Ok(record)
    }

    /// The record headers to pass to [`KafkaRestRecord::as_new`].
    pub(crate) fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(name, value)| Header { name, value: value.as_deref() }).collect()
    }

    /// The record to be produced. Without a value it is a tombstone.
    pub(crate) fn as_new<'r>(&'r self, headers: &'r [Header<'r>]) -> NewRecord<'r> {
        let key = self.key.as_deref();
        let value = self.value.as_deref();
        let partition = self.partition.map(PartitionIndex::new);
        NewRecord { partition, key, encoding: self.encoding, value, headers, timestamp: self.timestamp }
    }
}

fn plain(error: ScanError) -> ReadError {
    ReadError::new(error, "")
}

/// Parses a key. A JSON string is stored without its quotes, so that it maps to the same partition as on other routes.
fn read_key<'a>(form: EmbeddedForm, scanner: &mut Scanner<'a>) -> Result<Cow<'a, [u8]>, ScanError> {
    if form == EmbeddedForm::Binary {
        return scanner.base64().map(Cow::Owned);
    }
    if scanner.peek() != Some(b'"') {
        return scanner.value().map(|json| Cow::Borrowed(json.as_bytes()));
    }
    Ok(match scanner.string("a key is expected here")? {
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    })
}

/// A record value's encoding and bytes. The bytes are `None` for a tombstone.
type EncodedValue<'a> = (Encoding, Option<Cow<'a, [u8]>>);

/// Parses a value. A binary value is decoded from base64 and stored without a note of its format, like a value from a
/// Kafka client.
fn read_value<'a>(form: EmbeddedForm, scanner: &mut Scanner<'a>) -> Result<EncodedValue<'a>, ScanError> {
    match form {
        EmbeddedForm::Binary => Ok((Encoding::Unknown, Some(Cow::Owned(scanner.base64()?)))),
        EmbeddedForm::Json | EmbeddedForm::Unstated => {
            Ok((Encoding::Json, Some(Cow::Borrowed(scanner.value()?.as_bytes()))))
        }
    }
}

/// Parses a header, whose value is always base64.
fn read_header<'a>(
    scanner: &mut Scanner<'a>,
    unknown: &mut UnknownFields,
) -> Result<(Cow<'a, str>, Option<Vec<u8>>), ReadError> {
    let mut key = None;
    let mut value = None;
    read_object(scanner, unknown, HEADER_FIELDS, |name, scanner, _| {
        match name {
            "key" => key = Some(scanner.string("a string is expected here").map_err(plain)?),
            _ => value = Some(scanner.base64().map_err(plain)?),
        }
        Ok(())
    })?;
    let key = key.ok_or_else(|| ReadError::Missing { pointer: "/key".to_owned() })?;
    Ok((key, value))
}

/// Reads an object. `read` reads the value of each field that is not `null`.
fn read_object<'a>(
    scanner: &mut Scanner<'a>,
    unknown: &mut UnknownFields,
    known: &'static [&'static str],
    mut read: impl FnMut(&str, &mut Scanner<'a>, &mut UnknownFields) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let mut seen = 0_u32;
    scanner.open_object().map_err(plain)?;
    let mut first = true;
    while let Some(name) = scanner.next_field(first).map_err(plain)? {
        first = false;
        let Some(place) = known.iter().position(|known| *known == name) else {
            unknown.skip(scanner, &name, known)?;
            continue;
        };
        if seen & (1 << place) != 0 {
            return Err(ReadError::new(
                ScanError::Malformed { at: scanner.at(), reason: FIELD_REPEATED },
                &format!("/{name}"),
            ));
        }
        seen |= 1 << place;
        let before = unknown.count();
        let is_null = scanner.peek() == Some(b'n');
        let read = if is_null { scanner.value().map(|_| ()).map_err(plain) } else { read(&name, scanner, unknown) };
        read.map_err(|error| error.within(format_args!("/{name}")))?;
        unknown.within(before, format_args!("/{name}"));
    }
    Ok(())
}

/// Reads `{"records":[…]}` to its end and passes each record to `push`.
///
/// # Errors
/// The first error of `push`, or a [`ReadError`] whose JSON pointer starts at the root of the document.
pub(crate) fn read_kafka_rest_records<'a, E: From<ReadError>>(
    text: &'a str,
    form: EmbeddedForm,
    depth_max: usize,
    unknown: &mut UnknownFields,
    push: impl FnMut(&KafkaRestRecord<'a>) -> Result<(), E>,
) -> Result<(), E> {
    let read = |scanner: &mut Scanner<'a>, unknown: &mut UnknownFields| KafkaRestRecord::read(form, scanner, unknown);
    read_envelope(text, depth_max, ENVELOPE_FIELDS, unknown, read, push)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Handling;

    type Fields = (Option<String>, Option<String>, Encoding);

    /// Key, value and encoding of the only record; or the pointer of the error.
    fn read(form: EmbeddedForm, record: &str) -> Result<Fields, String> {
        let text = format!(r#"{{"records":[{record}]}}"#);
        let mut found = None;
        let result = read_kafka_rest_records(&text, form, 8, &mut UnknownFields::default(), |record| {
            let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
            let new = record.as_new(&[]);
            found = Some((text(new.key), text(new.value), new.encoding));
            Ok::<_, ReadError>(())
        });
        match result {
            Ok(()) => Ok(found.unwrap()),
            Err(
                ReadError::Malformed { pointer, .. }
                | ReadError::TooDeep { pointer }
                | ReadError::Missing { pointer }
                | ReadError::UnknownField { pointer, .. },
            ) => Err(pointer),
        }
    }

    /// Values keep their exact bytes, string keys are stored without quotes, and `null` means no key or no value.
    #[test]
    fn the_form_decides_how_a_record_is_read() {
        use EmbeddedForm::{Binary, Json, Unstated};
        let fields = |key: Option<&str>, value: Option<&str>, encoding| {
            Ok((key.map(str::to_owned), value.map(str::to_owned), encoding))
        };
        let json = Encoding::Json;
        let unknown = Encoding::Unknown;
        for (form, record, expected) in [
            (Json, r#"{"key":"a\u0062","value": {"x" : 1.10} }"#, fields(Some("ab"), Some(r#"{"x" : 1.10}"#), json)),
            (Json, r#"{"key":{"id": 7},"value":"S2Fma2E="}"#, fields(Some(r#"{"id": 7}"#), Some("\"S2Fma2E=\""), json)),
            (Json, r#"{"key":35,"value":null}"#, fields(Some("35"), None, unknown)),
            (
                Json,
                r#"{"key":null,"value":0,"partition":null,"timestamp":null,"headers":null}"#,
                fields(None, Some("0"), json),
            ),
            (Json, r#"{"key":""}"#, fields(Some(""), None, unknown)),
            (Binary, r#"{"key":"a2V5","value":"S2Fma2E="}"#, fields(Some("key"), Some("Kafka"), unknown)),
            (Binary, r#"{"key":"a2V5","value":null}"#, fields(Some("key"), None, unknown)),
            (Binary, r#"{"value":""}"#, fields(None, Some(""), unknown)),
            (Binary, r#"{"value":{"x":1}}"#, Err("/records/0/value".to_owned())),
            (Unstated, r#"{"key":"k","value":{"x":1}}"#, fields(Some("k"), Some(r#"{"x":1}"#), json)),
            (Unstated, r#"{"value":"S2Fma2E="}"#, Err("/records/0/value".to_owned())),
            (Unstated, r#"{"key":"a2V5","value":null}"#, Err("/records/0/value".to_owned())),
            (Json, r#"{"value":1,"value":2}"#, Err("/records/0/value".to_owned())),
            (Json, r#"{"value":nil}"#, Err("/records/0/value".to_owned())),
            (Json, r#"{"value":1,"partition":-1}"#, Err("/records/0/partition".to_owned())),
            (Json, r#"{"vlaue":1}"#, Err("/records/0/vlaue".to_owned())),
            (
                Json,
                r#"{"value":1,"headers":[{"key":"a"},{"value":"AA=="}]}"#,
                Err("/records/0/headers/1/key".to_owned()),
            ),
            (
                Json,
                r#"{"value":1,"headers":[{"key":"a","value":"text"},{"key":"a","value":"not base64"}]}"#,
                Err("/records/0/headers/1/value".to_owned()),
            ),
        ] {
            assert_eq!(read(form, record), expected, "{form:?} {record}");
        }
    }

    /// Schemas are ignored, as in the proxy. Unknown fields are listed if the client prefers that.
    #[test]
    fn other_fields_are_skipped() {
        let text = r#"{"key_schema_id":null,"value_schema":"{}","records":[{"value":1,"headers":[{"key":"a","value":"AAE=","x":1}],"y":2}],"z":3}"#;
        let mut unknown = UnknownFields::new(Handling::Lenient);
        let mut headers = Vec::new();
        let read = read_kafka_rest_records(text, EmbeddedForm::Json, 8, &mut unknown, |record| {
            headers.extend(
                record.headers().iter().map(|header| (header.name.to_owned(), header.value.map(<[u8]>::to_vec))),
            );
            Ok::<_, ReadError>(())
        });
        assert_eq!((read, headers), (Ok(()), vec![("a".to_owned(), Some(vec![0, 1]))]));
        assert_eq!(unknown.into_ignored().0, ["/records/0/headers/0/x", "/records/0/y", "/z"]);
    }
}
