//! Parses a record's JSON value for a filter expression. Building the fields takes most of the time, so only the fields
//! that the expression uses are built. The other fields are still validated in the same way.

use std::collections::HashMap;

use cel::Value;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::cost::{Cost, ELEMENT_BYTES};

/// The overhead, in bytes, that each JSON object counts against a filter's memory limit. It is the size of the smallest
/// hash table.
const OBJECT_BYTES: usize = 4 * ELEMENT_BYTES;

/// Parses a record's JSON value for a filter. If `fields` is given, only those fields of an object are kept. Returns
/// `None` if the bytes are not JSON, or if the parsed value would exceed the filter's memory limit.
pub(super) fn read(bytes: &[u8], fields: Option<&[String]>, cost: &Cost) -> Option<Value> {
    let mut reader = serde_json::Deserializer::from_str(std::str::from_utf8(bytes).ok()?);
    let value = Reader { wanted: fields.map_or(Wanted::All, Wanted::Fields), cost }.deserialize(&mut reader).ok()?;
    reader.end().ok().map(|()| value)
}

/// Which parts of a JSON value the parser builds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted<'a> {
    All,
    /// If the JSON value is an object, only the listed fields are built. Any other value is built in full.
    Fields(&'a [String]),
    /// The parser checks the JSON syntax, but returns a placeholder instead of building the value.
    Nothing,
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    wanted: Wanted<'a>,
    cost: &'a Cost,
}

impl Reader<'_> {
    fn pay<E: Error>(self, bytes: usize) -> Result<(), E> {
        if self.cost.add_bytes(bytes) { Ok(()) } else { Err(E::custom("too expensive")) }
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<Value, E> {
        Ok(Value::Bool(flag))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }

    /// Whole numbers become `int`, like the literals of an expression. With `uint`, `value.n + 1` would be an error.
    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        Ok(i64::try_from(number).map_or(Value::UInt(number), Value::Int))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Float(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        Ok(if self.wanted == Wanted::Nothing { Value::Null } else { text.into() })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        if self.wanted == Wanted::Nothing {
            while list.next_element_seed(self)?.is_some() {}
            return Ok(Value::Null);
        }

        let mut items = Vec::new();
        while let Some(item) = list.next_element_seed(Self { wanted: Wanted::All, ..self })? {
            self.pay(ELEMENT_BYTES)?;
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut fields = HashMap::new();
        while let Some(wanted) = object.next_key_seed(Name(self.wanted))? {
            match wanted {
                Some(name) => {
                    self.pay(if fields.is_empty() { OBJECT_BYTES } else { 2 * ELEMENT_BYTES })?;
                    fields.insert(name, object.next_value_seed(Self { wanted: Wanted::All, ..self })?);
                }
                None => drop(object.next_value_seed(Self { wanted: Wanted::Nothing, ..self })?),
            }
        }
        Ok(if self.wanted == Wanted::Nothing { Value::Null } else { fields.into() })
    }
}

/// Reads the name of a field; `None` if the field is not wanted.
struct Name<'a>(Wanted<'a>);

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = Option<String>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        let is_wanted = match self.0 {
            Wanted::All => true,
            Wanted::Fields(fields) => fields.iter().any(|field| field == name),
            Wanted::Nothing => false,
        };
        Ok(is_wanted.then(|| name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Validity must not depend on which fields are built. Otherwise adding a condition could make more records match.
    #[test]
    fn other_fields_decide_alike_whether_a_value_is_json() {
        let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
        let cases = [(r#""\ud83d""#, false), ("1e999", false), (&nested(127), false), (&nested(126), true)];
        for (other, is_json) in cases {
            let text = format!(r#"{{"a":1,"other":{other}}}"#);
            let results = [None, Some(&["a".to_owned()][..])]
                .map(|fields| read(text.as_bytes(), fields, &Cost::default()).is_some());
            assert_eq!(results, [is_json; 2], "{text}");
        }
    }

    /// A field name that `serde_json::Value` treats specially is parsed like any other name.
    #[test]
    fn no_name_is_special() {
        let name = "$serde_json::private::RawValue";
        let inner = Value::from(HashMap::from([(name, Value::from("1"))]));
        let expected = Value::from(HashMap::from([("a", inner)]));

        let text = format!(r#"{{"a":{{"{name}":"1"}}}}"#);
        for fields in [None, Some(&["a".to_owned()][..])] {
            assert_eq!(read(text.as_bytes(), fields, &Cost::default()).as_ref(), Some(&expected));
        }
    }
}
