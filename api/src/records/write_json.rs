//! Writes one record as a JSON object. A value keeps the representation in which it was produced (JSON, text or
//! base64), and its exact bytes can always be recovered.

use serde::Deserialize;
use tidegate_cluster::{Error, Permit};
use tidegate_types::record::{Headers, Record};
use tidegate_types::{Encoding, PartitionIndex, TopicName, TopicPartition};
use utoipa::ToSchema;

use super::json_scanner::check;
use super::json_text::{put_base64, put_integer, put_string};

/// How values are represented in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ValueShape {
    /// Each value is returned in the form in which it was produced. For values from Kafka clients, the topic's
    /// `value.encoding` determines the form.
    #[default]
    Auto,
    /// In the field `value` if the record's value is valid JSON, otherwise in `text` or `base64`.
    Json,
    /// In the field `text` if the record's value is valid UTF-8, otherwise in `base64`.
    Text,
    /// Always `base64`.
    Base64,
}

/// The options for representing record values in a JSON response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ValueFormat {
    pub shape: ValueShape,
    /// The maximum nesting depth of a value that is embedded as JSON. Deeper values are written as text.
    pub json_depth: usize,
}

/// The fixed parts of a record's JSON take less than this, in bytes.
const FIELD_NAMES_BYTES: usize = 256;
const OMITTED_KEY_BYTES_MAX: usize = 256;

/// Serializes one partition's records as JSON, reserving memory from the node's limit before the output grows.
#[derive(Debug)]
pub(crate) struct RecordWriter {
    format: ValueFormat,
    /// The topic's `value.encoding`: the encoding (such as JSON or text) to assume for values that were stored without
    /// one.
    encoding: Encoding,
    /// The JSON text that every record of this partition starts with, up to the value of `offset`.
    prefix: Vec<u8>,
    /// The output doubles its capacity up to this many bytes. Beyond that it grows by what a record needs.
    doubling_max: usize,
    /// The memory reservation for the output buffer.
    permit: Permit,
}

impl RecordWriter {
    /// Creates a writer. `permit` is the memory already reserved for the output buffer.
    pub(crate) fn new(format: ValueFormat, doubling_max: usize, permit: Permit) -> Self {
        Self { format, encoding: Encoding::Unknown, prefix: Vec::new(), doubling_max, permit }
    }

    /// Sets the partition of the following records. If `topic` is given, each record includes it. `encoding` applies to
    /// values that were stored without one.
    pub(crate) fn begin_partition(&mut self, topic: Option<&TopicName>, partition: PartitionIndex, encoding: Encoding) {
        self.encoding = encoding;
        let prefix = &mut self.prefix;
        prefix.clear();
        prefix.push(b'{');
        if let Some(topic) = topic {
            prefix.extend_from_slice(b"\"topic\":");
            put_string(prefix, topic.as_str());
            prefix.push(b',');
        }
        prefix.extend_from_slice(b"\"partition\":");
        put_integer(prefix, partition.get());
        prefix.extend_from_slice(b",\"offset\":");
    }

    /// Appends a record to `out`.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if the node has no memory left; `out` is then as before.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>, record: &Record<'_>) -> Result<(), Error> {
        self.reserve(out, record)?;
        let before = out.len();
        self.put_record(out, record);
        // Escaped text can be longer than what was reserved.
        let counted = self.permit.grow(out.capacity().saturating_sub(self.permit.amount()));
        if counted.is_err() {
            out.truncate(before);
        }
        counted
    }

    /// Appends a stub for an oversized record of size `bytes`: no value, no headers, and the key only if it is short.
    pub(crate) fn write_omitted(&self, out: &mut Vec<u8>, record: &Record<'_>, at: &TopicPartition, bytes: usize) {
        self.put_start(out, &Record { key: record.key.filter(|key| key.len() <= OMITTED_KEY_BYTES_MAX), ..*record });
        let href = format!("/v1/topics/{}/partitions/{}/records/{}", at.topic, at.partition, record.offset);
        out.extend_from_slice(format!(r#","omitted":{{"bytes":{bytes},"href":"{href}"}}}}"#).as_bytes());
    }

    /// The permit for the output's memory.
    pub(crate) fn into_permit(self) -> Permit {
        self.permit
    }

    /// Grows `out` and its memory reservation to fit at least the record's key, value, headers and JSON field names.
    fn reserve(&mut self, out: &mut Vec<u8>, record: &Record<'_>) -> Result<(), Error> {
        let bytes =
            record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len) + record.headers.encoded_len();
        let needed = out.len() + FIELD_NAMES_BYTES + bytes;
        let capacity = out.capacity();
        if needed > capacity {
            let grown = needed.max(capacity.saturating_mul(2).min(self.doubling_max));
            self.permit.grow(grown.saturating_sub(self.permit.amount()))?;
            out.reserve_exact(grown - out.len());
        }
        Ok(())
    }

    fn put_start(&self, out: &mut Vec<u8>, record: &Record<'_>) {
        out.extend_from_slice(&self.prefix);
        put_integer(out, record.offset.get());
        out.extend_from_slice(b",\"timestamp\":");
        put_integer(out, record.timestamp.millis());
        if let Some(key) = record.key {
            put_text_or_base64(out, b",\"key\":", b",\"key_base64\":", key);
        }
    }

    fn put_record(&self, out: &mut Vec<u8>, record: &Record<'_>) {
        self.put_start(out, record);
        put_value(out, record.value, record.encoding.or(self.encoding), self.format);
        if !record.headers.is_empty() {
            out.extend_from_slice(b",\"headers\":");
            put_header_list(out, record.headers);
        }
        out.push(b'}');
    }
}

fn put_value(out: &mut Vec<u8>, value: Option<&[u8]>, encoding: Encoding, format: ValueFormat) {
    let Some(value) = value else {
        out.extend_from_slice(b",\"tombstone\":true");
        return;
    };
    let as_json = match (format.shape, encoding) {
        (ValueShape::Auto, Encoding::Json) | (ValueShape::Json, _) => true,
        (ValueShape::Auto, Encoding::Unknown | Encoding::Text) | (ValueShape::Text, _) => false,
        (ValueShape::Auto, Encoding::Bytes) | (ValueShape::Base64, _) => {
            out.extend_from_slice(b",\"base64\":");
            put_base64(out, value);
            return;
        }
    };
    // A stored value may be wrongly marked as JSON, so validate it before embedding it in the response.
    if as_json && std::str::from_utf8(value).is_ok_and(|text| check(text, format.json_depth).is_ok()) {
        out.extend_from_slice(b",\"value\":");
        out.extend_from_slice(value);
        return;
    }
    put_text_or_base64(out, b",\"text\":", b",\"base64\":", value);
}

fn put_text_or_base64(out: &mut Vec<u8>, text_name: &[u8], base64_name: &[u8], bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        out.extend_from_slice(text_name);
        put_string(out, text);
    } else {
        out.extend_from_slice(base64_name);
        put_base64(out, bytes);
    }
}

/// Appends the headers as a JSON array.
pub(crate) fn put_header_list(out: &mut Vec<u8>, headers: Headers<'_>) {
    out.push(b'[');
    for (index, header) in headers.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        out.extend_from_slice(b"{\"name\":");
        put_string(out, header.name);
        if let Some(value) = header.value {
            put_text_or_base64(out, b",\"value\":", b",\"base64\":", value);
        }
        out.push(b'}');
    }
    out.push(b']');
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use proptest::prelude::*;
    use serde_json::Value;
    use serde_json::value::RawValue;
    use tidegate_cluster::Limit;
    use tidegate_types::StoredBatch;
    use tidegate_types::record::Header;

    use super::super::fixtures::{TestRecord, batch};
    use tidegate_cluster::LimitKind;

    use super::*;

    /// Each record as the writer returns it.
    fn written(records: &[TestRecord<'_>], shape: ValueShape) -> Vec<Vec<u8>> {
        let permit = Limit::new(LimitKind::Requests, usize::MAX).admit(0).unwrap();
        let mut writer = RecordWriter::new(ValueFormat { shape, json_depth: 128 }, 1 << 20, permit);
        writer.begin_partition(None, PartitionIndex::new(3), Encoding::Unknown);
        let stored = StoredBatch::parse(&batch(0, records).into()).unwrap().records().unwrap();
        let write = |record: Result<Record<'_>, _>| {
            let mut out = Vec::new();
            writer.write(&mut out, &record.unwrap()).unwrap();
            out
        };
        stored.into_iter().map(write).collect()
    }

    /// A value is returned as JSON, text or base64, as produced or as requested, but as JSON only if it is valid JSON.
    #[test]
    fn values_keep_their_shape() {
        let deep = "[".repeat(129) + &"]".repeat(129);
        let cases: &[(Encoding, &[u8], [&str; 4])] = &[
            // auto, json, text, base64
            (Encoding::Json, b"{\"a\":1e400, \"a\":-0}", ["value", "value", "text", "base64"]),
            (Encoding::Json, b"not json", ["text", "text", "text", "base64"]),
            (Encoding::Json, b"\"\xff\"", ["base64", "base64", "base64", "base64"]),
            (Encoding::Json, b"", ["text", "text", "text", "base64"]),
            (Encoding::Json, deep.as_bytes(), ["text", "text", "text", "base64"]),
            (Encoding::Text, b"1", ["text", "value", "text", "base64"]),
            (Encoding::Text, b"\xff", ["base64", "base64", "base64", "base64"]),
            (Encoding::Bytes, b"1", ["base64", "value", "text", "base64"]),
            (Encoding::Bytes, b"", ["base64", "text", "text", "base64"]),
            (Encoding::Unknown, b"1", ["text", "value", "text", "base64"]),
            (Encoding::Unknown, b"\0\xfe", ["base64", "base64", "base64", "base64"]),
        ];
        for (encoding, value, expected) in cases {
            let shapes = [ValueShape::Auto, ValueShape::Json, ValueShape::Text, ValueShape::Base64];
            for (shape, name) in shapes.into_iter().zip(expected) {
                let json = written(&[(*encoding, None, Some(value), &[])], shape).remove(0);
                let record: BTreeMap<String, &RawValue> = serde_json::from_slice(&json).unwrap();
                let got = record.get(*name).unwrap_or_else(|| panic!("{encoding:?} {shape:?}: {record:?}"));
                assert_eq!(record.len(), 4, "nothing but partition, offset, timestamp and the value");
                match *name {
                    "value" => assert_eq!(got.get().as_bytes(), *value),
                    "text" => assert_eq!(serde_json::from_str::<String>(got.get()).unwrap().as_bytes(), *value),
                    _ => {
                        assert_eq!(STANDARD.decode(serde_json::from_str::<String>(got.get()).unwrap()).unwrap(), *value)
                    }
                }
            }
        }
    }

    /// Keys and headers keep their bytes and their order: absent, empty, null, repeated, or not UTF-8.
    #[test]
    fn keys_and_headers_are_kept() {
        let headers = [
            Header { name: "b", value: Some(b"1") },
            Header { name: "a", value: Some(b"") },
            Header { name: "b", value: None },
            Header { name: "", value: Some(b"\xff") },
        ];
        let records = [
            (Encoding::Text, None, Some(&b"x"[..]), &[][..]),
            (Encoding::Text, Some(&b""[..]), None, &[]),
            (Encoding::Text, Some(b"\xff"), Some(b"x"), &headers),
        ];
        let json: Vec<Value> =
            written(&records, ValueShape::Auto).iter().map(|json| serde_json::from_slice(json).unwrap()).collect();
        let expected = serde_json::json!([
            {"partition": 3, "offset": 0, "timestamp": 7, "text": "x"},
            {"partition": 3, "offset": 1, "timestamp": 7, "key": "", "tombstone": true},
            {"partition": 3, "offset": 2, "timestamp": 7, "key_base64": "/w==", "text": "x", "headers": [
                {"name": "b", "value": "1"}, {"name": "a", "value": ""}, {"name": "b"}, {"name": "", "base64": "/w=="}
            ]},
        ]);
        assert_eq!(Value::from(json), expected);
    }

    proptest! {
        /// Any value, whatever its stored encoding, is written as valid JSON from which its bytes can be recovered.
        #[test]
        fn any_bytes_can_be_read_back(
            records in proptest::collection::vec((0_u8..4, any::<Option<Vec<u8>>>(), any::<Option<Vec<u8>>>()), 1..8)
        ) {
            let stored: Vec<TestRecord<'_>> = records
                .iter()
                .map(|(mark, key, value)| (Encoding::from_attributes(*mark), key.as_deref(), value.as_deref(), &[][..]))
                .collect();
            for (json, (_, key, value)) in written(&stored, ValueShape::Auto).iter().zip(&records) {
                let record: Value = serde_json::from_slice(json).unwrap();
                let bytes = |text: &str, base64: &str| match (&record[text], &record[base64]) {
                    (Value::String(text), _) => Some(text.clone().into_bytes()),
                    (_, Value::String(text)) => Some(STANDARD.decode(text).unwrap()),
                    _ => None,
                };
                prop_assert_eq!(&bytes("key", "key_base64"), key);
                if record.get("value").is_none() {
                    prop_assert_eq!(&bytes("text", "base64"), value);
                }
                prop_assert_eq!(record.get("tombstone").is_some(), value.is_none());
            }
        }
    }
}
