//! Parses, fetches and prints records for commands such as `produce`, `consume`, `tail` and `find`.
//!
//! | module | subject |
//! |---|---|
//! | [`position`] | `--from` and `--until` |
//! | [`template`] | `-f '%k\t%v\n'` |
//! | [`object`] | records as JSON objects on one line |
//! | [`print`](mod@print) | output formats: template, JSON, YAML, table |
//! | `unicode` | byte order marks and UTF-16 |
//! | [`split`], [`scan`], [`array`](mod@array), `values` | input: lines, template, JSON array, JSON values |
//! | [`row`], `row_input` | input: CSV |
//! | `pointer` | fields of JSON values |
//! | [`input`] | parsing input, and applying flags to its records |
//! | [`feed`] | the thread that reads input |
//! | [`progress`] | the progress bar |
//! | [`delivery_report`] | counting the results of sent records |
//! | [`span`], [`read`] | ranges of partitions, and reading them |
//! | [`show`] | writing records to standard output |

pub(crate) mod array;
pub mod delivery_report;
pub mod feed;
pub mod input;
pub mod object;
mod pointer;
pub mod position;
pub mod print;
pub mod progress;
pub mod read;
pub mod row;
mod row_input;
pub mod scan;
pub mod show;
pub mod span;
pub mod split;
pub mod template;
mod unicode;
mod values;

use bytes::Bytes;
use serde_json::value::RawValue;
use tidegate_client::Value;

/// Returns text if the bytes are UTF-8, otherwise bytes.
fn text_or_bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => Value::Text(text.to_owned()),
        Err(_) => Value::Bytes(Bytes::copy_from_slice(bytes)),
    }
}

/// Converts raw input to a record value, without changing its bytes. The value is marked as JSON if it is an object or
/// an array, and otherwise as text or binary.
///
/// Numbers, strings, `true`, `false` and `null` stay text, because `007` or `null` on a line is rarely meant as JSON.
pub fn plain_value(bytes: &[u8]) -> Value {
    // A `RawValue` does not keep white space around it, so lines with such space stay text.
    let is_framed = matches!((bytes.first(), bytes.last()), (Some(b'{'), Some(b'}')) | (Some(b'['), Some(b']')));
    match is_framed.then(|| serde_json::from_slice::<&RawValue>(bytes)) {
        Some(Ok(json)) => Value::Json(json.to_owned()),
        _ => text_or_bytes(bytes),
    }
}

/// Parses a number of records.
///
/// # Errors
/// A message with an example of valid input, if `text` is not a non-negative integer.
pub fn parse_records(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "expected a number of records, such as 100".to_owned())
}

/// Parses a number of records, at least 1.
///
/// # Errors
/// The same as [`parse_records`].
pub fn parse_some_records(text: &str) -> Result<u64, String> {
    parse_records(text)
        .ok()
        .filter(|records| *records > 0)
        .ok_or_else(|| "expected a number of records, at least 1".to_owned())
}

/// Parses a partition number from the command line.
///
/// # Errors
/// A message with an example of valid input, if `text` is not a valid partition number.
pub fn parse_partition(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "expected a partition's number, such as 0".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Objects and arrays are marked as JSON. Every value keeps its bytes.
    #[test]
    fn plain_values() {
        for (bytes, is_json) in [
            (&b"{\"a\": 1.10,\"a\":2}"[..], true),
            (b"[1, {}]", true),
            (b"{\n}", true),
            (b"{\"a\":1} ", false),
            (b" []", false),
            (b"{\"a\":1", false),
            (b"{\"a\":1}{}", false),
            (b"[INFO] [main]", false),
            (b"{", false),
            (b"7", false),
            (b"null", false),
            (b"\"a\"", false),
            (b"", false),
            (b"{\"a\":\"\xff\"}", false),
        ] {
            let value = plain_value(bytes);
            assert_eq!((value.as_bytes(), matches!(value, Value::Json(_))), (Some(bytes), is_json), "{value:?}");
        }
    }
}
