//! Reads a record's value for an expression. Most of the time goes into building the fields, so it builds only those
//! that the expression names.

use std::collections::HashMap;

use cel::Value;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, Visitor};

/// The value, or only the `fields` of an object. `None` if the bytes are no JSON.
pub(super) fn read(bytes: &[u8], fields: Option<&[String]>) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok()?;
    let Some(fields) = fields.filter(|_| text.trim_ascii_start().starts_with('{')) else {
        return serde_json::from_str(text).ok().map(from_json);
    };
    let mut reader = serde_json::Deserializer::from_str(text);
    let object = reader.deserialize_map(Object(fields)).ok()?;
    reader.end().ok().map(|()| object)
}

/// Reads these fields of an object.
struct Object<'a>(&'a [String]);

impl<'de> Visitor<'de> for Object<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut fields = HashMap::new();
        while let Some(wanted) = object.next_key_seed(Name(self.0))? {
            match wanted {
                Some(name) => drop(fields.insert(name, from_json(object.next_value()?))),
                None => drop(object.next_value::<IgnoredAny>()?),
            }
        }
        Ok(fields.into())
    }
}

/// Finds the name of a field among these.
struct Name<'a>(&'a [String]);

impl<'de, 'a> DeserializeSeed<'de> for Name<'a> {
    type Value = Option<&'a str>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl<'a> Visitor<'_> for Name<'a> {
    type Value = Option<&'a str>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().map(String::as_str).find(|wanted| *wanted == name))
    }
}

/// Whole numbers become `int`, like the literals of an expression. `cel::to_value` makes the positive ones `uint`, and
/// then `value.n + 1` is an error.
fn from_json(json: serde_json::Value) -> Value {
    use serde_json::Value as Json;
    match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(flag),
        Json::Number(n) => n
            .as_i64()
            .map(Value::Int)
            .or(n.as_u64().map(Value::UInt))
            .or(n.as_f64().map(Value::Float))
            .unwrap_or(Value::Null),
        Json::String(text) => text.into(),
        Json::Array(items) => items.into_iter().map(from_json).collect::<Vec<_>>().into(),
        Json::Object(fields) => {
            fields.into_iter().map(|(name, value)| (name, from_json(value))).collect::<HashMap<_, _>>().into()
        }
    }
}
