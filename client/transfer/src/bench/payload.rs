//! Builds a pool of request bodies with distinct values, and computes their hashes, before the benchmark starts.
//!
//! Each value is `{"t":"<16 hex digits>","d":"<filler>"}`. The field `t` holds the scheduled send time when end-to-end
//! latency is measured, and the value's sequence number otherwise.

use bytes::Bytes;
use serde_json::value::RawValue;
use tidegate_client::{NewRecord, Value, batch};
use tidegate_types::Codec;
use twox_hash::XxHash3_64;

use crate::failure::Failure;

/// The total size of the request bodies that are built before the benchmark, unless a single body is larger.
const POOL_BYTES: usize = 16 << 20;
const POOL_BODIES: usize = 64;
/// The fixed prefix of every generated record value. The send time follows it.
const HEAD: &str = r#"{"t":""#;
const SEND_TIME_DIGITS: usize = 16;
/// The size of the smallest value: a JSON object with a send time and no filler.
pub const VALUE_BYTES_MIN: usize = 31;

/// The body of a produce request, and the hashes of the record values in it.
#[derive(Debug, Clone)]
pub struct Body {
    pub bytes: Bytes,
    /// The hash of each record value, in the order of the records in the request.
    pub hashes: Vec<u64>,
}

/// The format and size of request bodies.
#[derive(Debug, Clone)]
pub struct Shape {
    form: ValueShape,
    codec: Codec,
    records: usize,
    /// Padding text. Each value uses a different slice of it.
    filler: String,
    filler_bytes: usize,
    /// The timestamp given to every record when the request body is a binary record batch, in milliseconds since 1970.
    timestamp: i64,
}

pub fn hash(value: &[u8]) -> u64 {
    XxHash3_64::oneshot(value)
}

/// Returns the send time in a value, if there is one.
pub(crate) fn send_time_of(value: &[u8]) -> Option<u64> {
    let digits = value.strip_prefix(HEAD.as_bytes())?.get(..SEND_TIME_DIGITS)?;
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

impl Shape {
    /// Returns the request body settings that `flags` select. `timestamp` is the current time.
    pub fn new(flags: BodyFlags, timestamp: i64) -> Self {
        let filler_bytes = flags.record_bytes.saturating_sub(VALUE_BYTES_MIN);
        Self {
            form: flags.form,
            codec: flags.codec,
            records: flags.records_per_request as usize,
            filler: filler(filler_bytes + (64 << 10), flags.compressible),
            filler_bytes,
            timestamp,
        }
    }

    /// Switches the request format to binary record batches, which is the fastest way to fill a topic.
    pub fn with_batches(mut self) -> Self {
        self.form = ValueShape::Batches;
        self
    }

    /// Changes the number of records in a body.
    pub fn with_records(mut self, records: usize) -> Self {
        self.records = records;
        self
    }

    pub const fn form(&self) -> ValueShape {
        self.form
    }

    /// The number of records in a body.
    pub const fn records(&self) -> usize {
        self.records
    }

    /// Generates a record value that contains `send_time`. `index` selects the padding text, so that values differ.
    fn value(&self, send_time: u64, index: usize) -> String {
        let free = self.filler.len() - self.filler_bytes;
        // A prime step, so that neighbouring values differ.
        let start = index.wrapping_mul(7919) % (free + 1);
        format!("{HEAD}{send_time:016x}\",\"d\":\"{}\"}}", &self.filler[start..start + self.filler_bytes])
    }

    /// Builds a produce request body. `send_time` maps a record's index to the send time to embed in its value.
    ///
    /// # Errors
    /// If the records cannot be encoded as a batch.
    pub fn body(&self, first_index: usize, send_time: impl Fn(usize) -> u64) -> Result<Body, Failure> {
        let values: Vec<String> = (0..self.records).map(|n| self.value(send_time(n), first_index + n)).collect();
        let hashes = values.iter().map(|value| hash(value.as_bytes())).collect();
        let bytes = match self.form {
            ValueShape::Json => {
                let records: Vec<_> = values.iter().map(|value| format!(r#"{{"value":{value}}}"#)).collect();
                format!(r#"{{"records":[{}]}}"#, records.join(",")).into()
            }
            ValueShape::Ndjson => {
                values.iter().map(|value| format!("{{\"value\":{value}}}\n")).collect::<String>().into()
            }
            ValueShape::Raw => values.concat().into(),
            ValueShape::Batches => self.encode_batch(values)?,
        };
        Ok(Body { bytes, hashes })
    }

    fn encode_batch(&self, values: Vec<String>) -> Result<Bytes, Failure> {
        let record = |value| {
            let value = RawValue::from_string(value).map_err(|error| Failure::Local(error.to_string()))?;
            Ok(NewRecord::new(Value::Json(value)).timestamp(self.timestamp))
        };
        let records = values.into_iter().map(record).collect::<Result<Vec<_>, Failure>>()?;
        Ok(batch::encode(&records, self.codec)?)
    }

    /// Builds the request bodies that the benchmark's producers send round-robin.
    ///
    /// # Errors
    /// The same as [`Shape::body`].
    pub fn pool(&self) -> Result<Vec<Body>, Failure> {
        let body_bytes = (self.filler_bytes + VALUE_BYTES_MIN) * self.records;
        let count = (POOL_BYTES / body_bytes.max(1)).clamp(1, POOL_BODIES);
        (0..count).map(|n| self.body(n * self.records, |index| (n * self.records + index) as u64)).collect()
    }
}

/// Generates padding for record values, without characters that JSON escapes. Unless `compressible` is set, each byte
/// has 6 random bits, so compression saves at most a quarter.
fn filler(bytes: usize, compressible: bool) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+-";
    if compressible {
        return "tidegate ".chars().cycle().take(bytes).collect();
    }
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        char::from(LETTERS[usize::try_from(state >> 58).unwrap_or_default()])
    };
    (0..bytes).map(|_| next()).collect()
}

/// The format in which records are sent or fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ValueShape {
    /// A JSON object with records
    Json,
    /// One JSON record on each line
    Ndjson,
    /// The body is the value of one record
    Raw,
    /// Record batches as they are stored
    Batches,
}

/// The `bench` flags that determine the request bodies.
#[derive(Debug, Clone, Copy)]
pub struct BodyFlags {
    pub form: ValueShape,
    pub codec: Codec,
    pub record_bytes: usize,
    pub records_per_request: u32,
    pub compressible: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(form: ValueShape, records: usize, record_bytes: usize) -> Shape {
        let filler_bytes = record_bytes - VALUE_BYTES_MIN;
        Shape {
            form,
            codec: Codec::None,
            records,
            filler: filler(filler_bytes + 100, false),
            filler_bytes,
            timestamp: 1,
        }
    }

    /// A value has the requested size, is valid JSON, differs from its neighbours and contains its send time.
    #[test]
    fn values() {
        for bytes in [VALUE_BYTES_MIN, 100, 1024] {
            let shape = shape(ValueShape::Json, 2, bytes);
            let value = shape.value(0xbeef, 3);
            assert_eq!((value.len(), send_time_of(value.as_bytes())), (bytes, Some(0xbeef)));
            serde_json::from_str::<serde_json::Value>(&value).unwrap();
        }
        let shape = shape(ValueShape::Json, 2, 100);
        assert_ne!(shape.value(0, 1), shape.value(0, 2));
        assert_eq!((send_time_of(b"{}"), send_time_of(br#"{"t":"xyz"#)), (None, None));
    }

    /// The hashes of a body are those of its values.
    #[test]
    fn hashes() {
        let body = shape(ValueShape::Json, 3, 64).body(0, |n| n as u64).unwrap();
        let json: serde_json::Value = serde_json::from_slice(&body.bytes).unwrap();
        let hashes: Vec<_> =
            json["records"].as_array().unwrap().iter().map(|r| hash(r["value"].to_string().as_bytes())).collect();
        // serde_json sorts the fields, which keeps their number.
        assert_eq!(hashes.len(), body.hashes.len());
        let text = String::from_utf8(body.bytes.to_vec()).unwrap();
        let values = text.split(r#"{"value":"#).skip(1).map(|rest| rest.split_once('}').unwrap().0.to_owned() + "}");
        assert_eq!(values.map(|value| hash(value.as_bytes())).collect::<Vec<_>>(), body.hashes);
    }

    /// The pool's size is limited, and its bodies differ.
    #[test]
    fn pool() {
        let pool = shape(ValueShape::Raw, 1, 1024).pool().unwrap();
        assert_eq!(pool.len(), POOL_BODIES);
        assert!(pool.iter().skip(1).all(|body| body.hashes != pool[0].hashes));
        assert_eq!(shape(ValueShape::Json, 20, 1 << 20).pool().unwrap().len(), 1);
    }
}
