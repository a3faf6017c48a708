//! Compares the JSON scanner with `serde_json`. The fuzzer and the scanner's tests both run this check.

use serde_json::value::RawValue;
use serde_json::{Map, Value, from_str};

use super::{ScanError, Scanner, check, line_and_column};

/// The deepest nesting of a [`Value`] that `serde_json` reads.
const DEPTH_MAX: usize = 127;

/// Panics unless the scanner and `serde_json` both accept `text` with the same result, or both refuse it.
pub(super) fn compare(text: &str) {
    let raw = from_str::<&RawValue>(text).ok().map(RawValue::get);
    assert_eq!(whole(text, usize::MAX, Scanner::value), raw, "the text of {text:?}");
    assert_eq!(whole(text, 0, |scanner| scanner.boolean("")), from_str(text).ok(), "{text:?} as a boolean");

    // For `serde_json`, `-0` is not a whole number.
    let number = if raw == Some("-0") { "0" } else { text };
    assert_eq!(whole(text, 0, |scanner| scanner.integer("")), from_str(number).ok(), "{text:?} as an i64");
    assert_eq!(whole(text, 0, |scanner| scanner.unsigned("")), from_str(number).ok(), "{text:?} as a u32");

    // `serde_json` reserves some names of fields.
    if !text.contains("$serde_json") {
        assert_eq!(whole(text, DEPTH_MAX, tree), from_str(text).ok(), "{text:?} as a tree");
    }

    // Skipping and reading count the same levels.
    if whole(text, DEPTH_MAX, tree).is_some() {
        assert_eq!(check(text, 2).is_ok(), whole(text, 2, tree).is_some(), "the depth of {text:?}");
    }
}

/// The result of `read`, if it accepts all of `text`.
fn whole<'a, T>(text: &'a str, depth_max: usize, read: fn(&mut Scanner<'a>) -> Result<T, ScanError>) -> Option<T> {
    let mut scanner = Scanner::new(text, depth_max);
    match read(&mut scanner).and_then(|value| scanner.end().map(|()| value)) {
        Ok(value) => Some(value),
        Err(ScanError::Malformed { at, .. } | ScanError::TooDeep { at }) => {
            assert!(text.is_char_boundary(at), "an error at byte {at} of {text:?}");
            line_and_column(text, at);
            None
        }
    }
}

/// Builds a [`Value`] with the scanner, reading each object field and array element separately, as the code that parses
/// JSON records does.
fn tree(scanner: &mut Scanner<'_>) -> Result<Value, ScanError> {
    match scanner.peek() {
        Some(b'"') => scanner.string("").map(Value::from),
        Some(b'[') => scanner.inside(|scanner| {
            let mut elements = Vec::new();
            scanner.open_array()?;
            while scanner.next_element(elements.is_empty())? {
                elements.push(tree(scanner)?);
            }
            Ok(elements.into())
        }),
        Some(b'{') => scanner.inside(|scanner| {
            let mut fields = Map::new();
            scanner.open_object()?;
            while let Some(name) = scanner.next_field(fields.is_empty())? {
                fields.insert(name.into_owned(), tree(scanner)?);
            }
            Ok(fields.into())
        }),
        _ => from_str(scanner.value()?).or_else(|_| scanner.wrong("the number is too large")),
    }
}
