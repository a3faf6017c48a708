//! Record types and their JSON encoding. Values are preserved byte for byte.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use tidegate_types::Encoding;
use tidegate_types::record::schedule;

/// A record's value. The variant determines how the value is represented in the JSON API.
#[derive(Debug, Clone)]
pub enum Value {
    /// JSON, with its exact bytes.
    Json(Box<RawValue>),
    /// UTF-8 text.
    Text(String),
    /// Any bytes.
    Bytes(Bytes),
    /// No value: the key is deleted.
    Tombstone,
}

impl Value {
    /// Returns the bytes; `None` for a tombstone.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Json(json) => Some(json.get().as_bytes()),
            Self::Text(text) => Some(text.as_bytes()),
            Self::Bytes(bytes) => Some(bytes),
            Self::Tombstone => None,
        }
    }

    fn from_stored(encoding: Encoding, bytes: &[u8]) -> Self {
        let text = || std::str::from_utf8(bytes).ok().map(str::to_owned);
        let value = match encoding {
            Encoding::Json => match text().map(RawValue::from_string) {
                Some(Ok(json)) => Some(Self::Json(json)),
                Some(Err(_)) | None => text().map(Self::Text),
            },
            Encoding::Text | Encoding::Unknown => text().map(Self::Text),
            Encoding::Bytes => None,
        };
        value.unwrap_or_else(|| Self::Bytes(Bytes::copy_from_slice(bytes)))
    }

    fn serialize_into<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
        match self {
            Self::Json(json) => map.serialize_entry("value", json),
            Self::Text(text) => map.serialize_entry("text", text),
            Self::Bytes(bytes) => map.serialize_entry("base64", &BASE64.encode(bytes)),
            Self::Tombstone => map.serialize_entry("tombstone", &true),
        }
    }
}

impl PartialEq for Value {
    /// Two values are equal if they are the same variant and have the same bytes.
    fn eq(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other) && self.as_bytes() == other.as_bytes()
    }
}

/// One header. Names need not be unique, and the order is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    pub name: String,
    /// The value, if there is one.
    pub value: Option<Bytes>,
}

impl Serialize for Header {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("name", &self.name)?;
        if let Some(value) = &self.value {
            serialize_bytes(&mut map, value, "value", "base64")?;
        }
        map.end()
    }
}

/// Serializes bytes as text if they are valid UTF-8, and otherwise as base64 under a different field name.
pub(crate) fn serialize_bytes<M: SerializeMap>(
    map: &mut M,
    bytes: &[u8],
    text: &'static str,
    base64: &'static str,
) -> Result<(), M::Error> {
    match std::str::from_utf8(bytes) {
        Ok(utf8) => map.serialize_entry(text, utf8),
        Err(_) => map.serialize_entry(base64, &BASE64.encode(bytes)),
    }
}

/// A record to write.
#[derive(Debug, Clone, PartialEq)]
pub struct NewRecord {
    /// The key, if there is one. It may be empty.
    pub key: Option<Bytes>,
    pub value: Value,
    /// The headers, in order.
    pub headers: Vec<Header>,
    /// The record's timestamp in milliseconds since 1970; `None` means the server's time.
    pub timestamp: Option<i64>,
    /// The partition to write to. If `None`, the partition is chosen from the key.
    pub partition: Option<u32>,
}

impl NewRecord {
    /// Returns a record with a value and nothing else.
    pub const fn new(value: Value) -> Self {
        Self { key: None, value, headers: Vec::new(), timestamp: None, partition: None }
    }

    /// Returns a record with a text as its value.
    pub fn text(text: impl Into<String>) -> Self {
        Self::new(Value::Text(text.into()))
    }

    /// Returns a record with bytes as its value.
    pub fn bytes(bytes: impl Into<Bytes>) -> Self {
        Self::new(Value::Bytes(bytes.into()))
    }

    /// Returns a record with `value` as JSON.
    ///
    /// # Errors
    /// [`crate::Error::Input`] if `value` cannot be written as JSON.
    pub fn json(value: &impl Serialize) -> Result<Self, crate::Error> {
        let json = serde_json::value::to_raw_value(value).map_err(|error| crate::Error::Input(error.to_string()))?;
        Ok(Self::new(Value::Json(json)))
    }

    /// Sets the key.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the timestamp, in milliseconds since 1970.
    #[must_use]
    pub const fn timestamp(mut self, millis: i64) -> Self {
        self.timestamp = Some(millis);
        self
    }

    /// Appends a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header { name: name.into(), value: Some(value.into()) });
        self
    }

    /// Sets the time before which no queue delivers the record, in milliseconds since 1970.
    #[must_use]
    pub fn deliver_at(self, millis: i64) -> Self {
        self.header(schedule::DELIVER_AT, millis.to_string())
    }

    /// Sets the record's expiry time, in milliseconds since 1970. Queues do not deliver the record from then on.
    #[must_use]
    pub fn expires_at(self, millis: i64) -> Self {
        self.header(schedule::EXPIRES_AT, millis.to_string())
    }

    /// Sets the priority, for queues with the order `priority`. 9 is delivered first and 0 last. The default is 4.
    #[must_use]
    pub fn priority(self, level: u8) -> Self {
        self.header(schedule::PRIORITY, level.to_string())
    }
}

impl Serialize for NewRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if let Some(key) = &self.key {
            serialize_bytes(&mut map, key, "key", "key_base64")?;
        }
        self.value.serialize_into(&mut map)?;
        if !self.headers.is_empty() {
            map.serialize_entry("headers", &self.headers)?;
        }
        if let Some(timestamp) = self.timestamp {
            map.serialize_entry("timestamp", &timestamp)?;
        }
        if let Some(partition) = self.partition {
            map.serialize_entry("partition", &partition)?;
        }
        map.end()
    }
}

/// A record to write, with an optional condition on its key.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct ConditionalRecord {
    #[serde(flatten)]
    pub(crate) record: NewRecord,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expected_key_end: Option<u64>,
}

impl ConditionalRecord {
    /// Gives all `records` the key. Only the first record gets the condition, because the server writes either all
    /// records of a conditional request or none.
    pub(crate) fn of_key(
        key: &Bytes,
        mut expected_key_end: Option<u64>,
        records: impl IntoIterator<Item = NewRecord>,
    ) -> Vec<Self> {
        let with_key =
            |record: NewRecord| Self { record: record.key(key.clone()), expected_key_end: expected_key_end.take() };
        records.into_iter().map(with_key).collect()
    }
}

/// A stored record.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    pub partition: u32,
    /// The offset in the partition.
    pub offset: u64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// The key, if there is one.
    pub key: Option<Bytes>,
    pub value: Value,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

impl Record {
    /// Copies a record out of a binary batch. The value's declared encoding is only a hint: invalid JSON is returned as
    /// text, and invalid text as bytes.
    pub fn from_stored(partition: u32, record: &tidegate_types::Record<'_>) -> Self {
        let header = |h: tidegate_types::record::Header<'_>| Header {
            name: h.name.to_owned(),
            value: h.value.map(Bytes::copy_from_slice),
        };
        Self {
            partition,
            offset: record.offset.get(),
            timestamp: record.timestamp.millis(),
            key: record.key.map(Bytes::copy_from_slice),
            value: record.value.map_or(Value::Tombstone, |value| Value::from_stored(record.encoding, value)),
            headers: record.headers.iter().map(header).collect(),
        }
    }
}

/// A record in the JSON format of the HTTP API. Unknown fields are ignored, because newer servers may add some.
#[derive(Deserialize)]
pub(crate) struct WireRecord {
    pub(crate) topic: Option<String>,
    partition: u32,
    offset: u64,
    timestamp: i64,
    key: Option<String>,
    key_base64: Option<String>,
    /// The record's value if it is JSON. A JSON `null` is kept as a value, rather than read as `None`.
    #[serde(default, deserialize_with = "present")]
    value: Option<Box<RawValue>>,
    text: Option<String>,
    base64: Option<String>,
    #[serde(default)]
    tombstone: bool,
    #[serde(default)]
    headers: Vec<WireHeader>,
}

#[derive(Deserialize)]
struct WireHeader {
    name: String,
    value: Option<String>,
    base64: Option<String>,
}

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}

pub(crate) fn from_either<E: serde::de::Error>(
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, E> {
    match (text, base64) {
        (Some(text), None) => Ok(Some(text.into())),
        (None, Some(base64)) => Ok(Some(BASE64.decode(base64).map_err(E::custom)?.into())),
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(E::custom("both text and base64 are given for a record's key or header")),
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_wire(WireRecord::deserialize(deserializer)?)
    }
}

impl Record {
    pub(crate) fn from_wire<E: serde::de::Error>(wire: WireRecord) -> Result<Self, E> {
        let value = match (wire.value, wire.text, wire.base64, wire.tombstone) {
            (Some(json), None, None, false) => Value::Json(json),
            (None, Some(text), None, false) => Value::Text(text),
            (None, None, Some(base64), false) => Value::Bytes(BASE64.decode(base64).map_err(E::custom)?.into()),
            (None, None, None, true) => Value::Tombstone,
            _ => return Err(E::custom("a record needs exactly one of value, text, base64 and tombstone")),
        };
        let header = |h: WireHeader| Ok(Header { name: h.name, value: from_either(h.value, h.base64)? });
        Ok(Self {
            partition: wire.partition,
            offset: wire.offset,
            timestamp: wire.timestamp,
            key: from_either(wire.key, wire.key_base64)?,
            value,
            headers: wire.headers.into_iter().map(header).collect::<Result<_, E>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(json: &str) -> Value {
        Value::Json(RawValue::from_string(json.to_owned()).unwrap())
    }

    /// A JSON value is written and read with its exact bytes: large numbers, `null`, spaces, surrogates, deep nesting.
    #[test]
    fn json_values_keep_their_bytes() {
        let deep = format!("{}1{}", "[".repeat(5_000), "]".repeat(5_000));
        for json in
            ["null", "1e400", "-0", "1234567890123456789012345", "{ \"a\" : 1 , \"a\":2}", "\"\\ud800\\u0000\"", &deep]
        {
            let sent = serde_json::to_string(&NewRecord::new(raw(json)).key("k")).unwrap();
            assert_eq!(sent, format!(r#"{{"key":"k","value":{json}}}"#));
            let stored = format!(r#"{{"partition":0,"offset":7,"timestamp":1,"key":"k","value":{json}}}"#);
            let record: Record = serde_json::from_str(&stored).unwrap();
            assert_eq!(record.value, raw(json));
        }
    }

    /// No key, an empty key, a binary key, and headers with and without a value stay different.
    #[test]
    fn keys_and_headers() {
        let mut record = NewRecord::bytes(vec![0xff]).key(vec![0xfe]).header("a", "1").header("a", vec![0x80]);
        record.headers.push(Header { name: "none".to_owned(), value: None });
        let sent = serde_json::to_string(&record).unwrap();
        assert_eq!(
            sent,
            r#"{"key_base64":"/g==","base64":"/w==","headers":[{"name":"a","value":"1"},{"name":"a","base64":"gA=="},{"name":"none"}]}"#
        );
        let stored = sent.replacen('{', r#"{"partition":0,"offset":0,"timestamp":0,"#, 1);
        let back: Record = serde_json::from_str(&stored).unwrap();
        assert_eq!((back.key, back.value, back.headers), (record.key, record.value, record.headers));
        let empty = serde_json::to_string(&NewRecord::new(Value::Tombstone).key("")).unwrap();
        assert_eq!(empty, r#"{"key":"","tombstone":true}"#);
    }

    /// A record needs exactly one value and at most one key.
    #[test]
    fn invalid_records() {
        for fields in [
            "",
            r#","text":"a","value":1"#,
            r#","tombstone":true,"value":null"#,
            r#","base64":"?""#,
            r#","text":"a","key":"a","key_base64":"YQ==""#,
        ] {
            let stored = format!(r#"{{"partition":0,"offset":0,"timestamp":0{fields}}}"#);
            assert!(serde_json::from_str::<Record>(&stored).is_err(), "{stored}");
        }
    }

    /// A wrong encoding does not lose a value.
    #[test]
    fn wrong_encodings() {
        assert!(matches!(Value::from_stored(Encoding::Json, b"{"), Value::Text(_)));
        assert!(matches!(Value::from_stored(Encoding::Json, b"\xff"), Value::Bytes(_)));
        assert!(matches!(Value::from_stored(Encoding::Text, b"\xff"), Value::Bytes(_)));
    }
}
