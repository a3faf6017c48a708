//! Converts records to and from single-line JSON objects in the API's format. `consume -o ndjson` writes these objects,
//! and `produce --input ndjson` reads them.
//!
//! Reading a written object returns the same record. A JSON value with line breaks is written with spaces instead, and
//! its exact bytes are added as `value_base64`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use serde::ser::{SerializeMap, SerializeSeq};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use tidegate_client::{Header, NewRecord, Record, Value};
use tidegate_types::Offset;

use crate::terminal::screen::{cut, visible};

/// Writes a record as a JSON object on one line.
pub fn to_line(record: &Record) -> Result<String, String> {
    serde_json::to_string(&Object(record)).map_err(|error| error.to_string())
}

/// Writes headers as a JSON array on one line.
pub(crate) fn headers_to_json(headers: &[Header]) -> Result<String, String> {
    serde_json::to_string(&Headers(headers)).map_err(|error| error.to_string())
}

/// Replaces line breaks in JSON with spaces. This does not change any value, because valid JSON has literal line breaks
/// only between tokens, never inside a string.
pub(crate) fn one_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

struct Object<'r>(&'r Record);

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let record = self.0;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("partition", &record.partition)?;
        map.serialize_entry("offset", &record.offset)?;
        map.serialize_entry("timestamp", &record.timestamp)?;
        if let Some(key) = &record.key {
            serialize_bytes(&mut map, key, "key", "key_base64")?;
        }
        match &record.value {
            Value::Json(json) if json.get().contains(['\n', '\r']) => {
                let line =
                    RawValue::from_string(one_line(json.get())).map_err(<S::Error as serde::ser::Error>::custom)?;
                map.serialize_entry("value", &line)?;
                map.serialize_entry("value_base64", &BASE64.encode(json.get()))?;
            }
            Value::Json(json) => map.serialize_entry("value", json)?,
            Value::Text(text) => map.serialize_entry("text", text)?,
            Value::Bytes(bytes) => map.serialize_entry("base64", &BASE64.encode(bytes))?,
            Value::Tombstone => map.serialize_entry("tombstone", &true)?,
        }
        if !record.headers.is_empty() {
            map.serialize_entry("headers", &Headers(&record.headers))?;
        }
        map.end()
    }
}

struct Headers<'r>(&'r [Header]);

impl Serialize for Headers<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.0.len()))?;
        for header in self.0 {
            list.serialize_element(header)?;
        }
        list.end()
    }
}

/// Serializes bytes as a text field if they are UTF-8, and otherwise as a base64 field such as `key_base64`.
fn serialize_bytes<M: SerializeMap>(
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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wire {
    partition: Option<u32>,
    /// The offset that `consume` printed for the record. It is accepted in the input, but ignored.
    #[serde(rename = "offset")]
    _offset: Option<u64>,
    timestamp: Option<i64>,
    key: Option<String>,
    key_base64: Option<String>,
    /// The record's value as JSON. A JSON `null` counts as a value, not as a missing field.
    #[serde(default, deserialize_with = "present")]
    value: Option<Box<RawValue>>,
    value_base64: Option<String>,
    text: Option<String>,
    base64: Option<String>,
    tombstone: Option<bool>,
    #[serde(default)]
    headers: Vec<WireHeader>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WireHeader {
    name: String,
    value: Option<String>,
    base64: Option<String>,
}

fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(deserializer).map(Some)
}

/// Parses a record object. Its offset is ignored.
pub(crate) fn from_json(json: &str) -> Result<NewRecord, String> {
    // For numbers and strings, serde_json's own error would be less clear.
    if !json.trim_start().starts_with('{') {
        return Err(format!(
            "a record object is expected, such as {{\"key\":\"k\",\"value\":1}}, not '{}'",
            cut(&visible(json.as_bytes()), 40)
        ));
    }
    let wire: Wire = serde_json::from_str(json).map_err(|error| reason(&error))?;
    let value = match (wire.value, wire.value_base64, wire.text, wire.base64, wire.tombstone.unwrap_or(false)) {
        (Some(json), None, None, None, false) => Value::Json(json),
        (_, Some(exact), None, None, false) => Value::Json(json_of(decode("value_base64", &exact)?)?),
        (None, None, Some(text), None, false) => Value::Text(text),
        (None, None, None, Some(base64), false) => Value::Bytes(decode("base64", &base64)?),
        (None, None, None, None, true) => Value::Tombstone,
        _ => return Err("a record must have exactly one of value, text, base64 and tombstone".to_owned()),
    };
    let timestamp = wire.timestamp.map(checked_timestamp).transpose()?;
    let key = either(wire.key, wire.key_base64, "key")?;
    let headers = wire.headers.into_iter().map(header).collect::<Result<_, _>>()?;
    Ok(NewRecord { key, value, headers, timestamp, partition: wire.partition })
}

/// Parses a JSON array of headers.
pub(crate) fn headers_from_json(json: &str) -> Result<Vec<Header>, String> {
    let wire: Vec<WireHeader> = serde_json::from_str(json).map_err(|error| reason(&error))?;
    wire.into_iter().map(header).collect()
}

/// Parses one JSON text and keeps its exact bytes, without white space around it.
pub(crate) fn json_of(bytes: impl Into<Vec<u8>>) -> Result<Box<RawValue>, String> {
    let text = String::from_utf8(bytes.into()).map_err(|_| "a JSON value must be UTF-8".to_owned())?;
    RawValue::from_string(text).map_err(|error| reason(&error))
}

/// Checks that a timestamp is between 0 and 2^53 - 1 milliseconds since 1970.
pub(crate) fn checked_timestamp(millis: i64) -> Result<i64, String> {
    let range = 0..=Offset::MAX.to_i64();
    if range.contains(&millis) {
        Ok(millis)
    } else {
        Err(format!("the timestamp {millis} is out of range: it is milliseconds since 1970, up to 2^53 - 1"))
    }
}

/// Formats a JSON error with its column. The caller adds the input line number.
pub fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match text.rsplit_once(" at line ") {
        Some((reason, _)) if error.line() > 1 => {
            format!("{reason} (its line {}, column {})", error.line(), error.column())
        }
        Some((reason, _)) => format!("{reason} (column {})", error.column()),
        None => text,
    }
}

fn decode(name: &str, base64: &str) -> Result<Bytes, String> {
    BASE64.decode(base64).map(Bytes::from).map_err(|error| format!("{name} is not base64: {error}"))
}

fn either(text: Option<String>, base64: Option<String>, name: &str) -> Result<Option<Bytes>, String> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(format!("the {name} is given twice, as text and as base64")),
        (Some(text), None) => Ok(Some(text.into())),
        (None, Some(base64)) => decode(name, &base64).map(Some),
        (None, None) => Ok(None),
    }
}

fn header(wire: WireHeader) -> Result<Header, String> {
    let value = either(wire.value, wire.base64, "header's value")?;
    Ok(Header { name: wire.name, value })
}

/// The names and unparsed values of a JSON object's fields, in their original order.
#[derive(Debug)]
pub(crate) struct Fields<'j>(pub Vec<(String, &'j RawValue)>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> serde::de::Visitor<'de> for Visitor {
            type Value = Fields<'de>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    fields.push(field);
                }
                Ok(Fields(fields))
            }
        }
        deserializer.deserialize_map(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> Value {
        Value::Json(RawValue::from_string(text.to_owned()).unwrap())
    }

    fn header(name: &str, value: Option<&'static [u8]>) -> Header {
        Header { name: name.to_owned(), value: value.map(Bytes::from_static) }
    }

    fn odd_records() -> Vec<Record> {
        let headers = [header("a", Some(b"1")), header("a", Some(b"\xff")), header("", None), header("a", Some(b""))];
        let values = [
            json("null"),
            json("1234567890123456789012345"),
            json("{\r\n \"a\" :\t[1.10,\n2], \"b\":\"\\u0000 \\ud800\" }"),
            Value::Text(String::new()),
            Value::Text("a\nb\0\u{2028}{}".to_owned()),
            Value::Bytes(Bytes::from_static(b"\xff\0")),
            Value::Bytes(Bytes::from_static(b"utf-8 all the same")),
            Value::Tombstone,
        ];
        let keys = [None, Some(&b""[..]), Some(b"k\0\n"), Some(b"\xfe")];
        let number = |index: usize| u64::try_from(index).unwrap();
        let record = |(index, value): (usize, Value)| Record {
            partition: 3,
            offset: number(index),
            timestamp: 1_763_709_600_000,
            key: keys[index % keys.len()].map(Bytes::from_static),
            value,
            headers: headers[..index % (headers.len() + 1)].to_vec(),
        };
        values.into_iter().enumerate().map(record).collect()
    }

    /// A record is the same after writing and reading, and takes one line.
    #[test]
    fn round_trip() {
        for record in odd_records() {
            let line = to_line(&record).unwrap();
            assert!(!line.contains(['\n', '\r']), "{line}");
            let back = from_json(&line).unwrap();
            let Record { partition, timestamp, key, value, headers, .. } = record;
            let wanted = NewRecord { key, value, headers, timestamp: Some(timestamp), partition: Some(partition) };
            assert_eq!(back, wanted, "{line}");
            // Without `value_base64` the object is also valid for the API.
            if !line.contains("value_base64") {
                assert_eq!(serde_json::from_str::<Record>(&line).unwrap().value, wanted.value);
            }
        }
    }

    /// The fields are those of the API.
    #[test]
    fn fields() {
        let mut record = odd_records().remove(2);
        assert_eq!(
            to_line(&record).unwrap(),
            concat!(
                r#"{"partition":3,"offset":2,"timestamp":1763709600000,"key":"k\u0000\n","value":{   "a" :"#,
                "\t",
                r#"[1.10, 2], "b":"\u0000 \ud800" },"value_base64":"ew0KICJhIiA6CVsxLjEwLAoyXSwgImIiOiJcdTAwMDAgXHVkODAwIiB9","headers":[{"name":"a","value":"1"},{"name":"a","base64":"/w=="}]}"#
            )
        );
        record.value = json("{}");
        record.headers.clear();
        assert_eq!(
            to_line(&record).unwrap(),
            r#"{"partition":3,"offset":2,"timestamp":1763709600000,"key":"k\u0000\n","value":{}}"#
        );
    }

    /// Contradictory, missing and unknown fields are errors.
    #[test]
    fn invalid_objects() {
        for (text, help) in [
            ("{}", "exactly one of"),
            (r#"{"value":1,"text":"a"}"#, "exactly one of"),
            (r#"{"value":null,"tombstone":true}"#, "exactly one of"),
            (r#"{"value_base64":"ew=="}"#, "EOF"),
            (r#"{"base64":"?"}"#, "base64 is not base64"),
            (r#"{"text":"a","key":"a","key_base64":"YQ=="}"#, "key is given twice"),
            (r#"{"text":"a","kye":"a"}"#, "unknown field `kye`"),
            (r#"{"text":"a","timestamp":-1}"#, "timestamp -1"),
            (r#"{"text":"a","timestamp":9007199254740992}"#, "2^53"),
            (r#"{"text":"a","headers":[{"name":"n","value":"a","base64":""}]}"#, "header's value is given twice"),
            (r#"{"text":"a"} x"#, "column 14"),
            (r#"{"text":"a""#, "column 11"),
            ("17", "record object"),
        ] {
            let error = from_json(text).unwrap_err();
            assert!(error.contains(help), "{text}: {error}");
        }
    }
}
