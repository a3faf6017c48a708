//! Reads a sequence of JSON values. Each element of a top-level array counts as a separate value.
//!
//! Values can share a line or span several lines. Only one value is in memory at a time, even for a long array.

use std::io::BufRead;
use std::ops::ControlFlow;

use serde::de::IgnoredAny;

use super::array::Elements;
use super::object::reason;
use super::split::InputError;

/// Calls `each` with the line number and the bytes of every JSON value that begins at `from_line` or later. This
/// function only finds where the values begin and end, so `each` must check that they are valid JSON.
pub(super) fn each_value(
    input: impl BufRead,
    value_bytes_max: usize,
    from_line: u64,
    mut each: impl FnMut(u64, &[u8]) -> Result<ControlFlow<()>, InputError>,
) -> Result<(), InputError> {
    let mut values = Elements::of_values(input, value_bytes_max);
    let mut value = Vec::new();
    while let Some(line) = values.next(&mut value).map_err(|error| cause(&value, error))? {
        if line >= from_line && each(line, &value)?.is_break() {
            break;
        }
    }
    Ok(())
}

/// Chooses the most helpful error for a JSON value whose end was not found. If the part already read (`beginning`) has
/// a syntax error, returns that error, because it is the likely cause. Otherwise returns `error`.
fn cause(beginning: &[u8], error: InputError) -> InputError {
    match serde_json::from_slice::<IgnoredAny>(beginning) {
        Err(mistake) if !mistake.is_eof() => InputError::new(error.line, reason(&mistake)),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::{ColumnMapping, from_json};
    use super::*;

    fn values(input: &str, from_line: u64) -> Result<Vec<(u64, String)>, InputError> {
        let mut all = Vec::new();
        each_value(input.as_bytes(), 30, from_line, |line, value| {
            from_json(value, &ColumnMapping::default()).map_err(|reason| InputError::new(line, reason))?;
            all.push((line, String::from_utf8(value.to_vec()).unwrap()));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(all)
    }

    /// Values can be on separate lines, in an array, or span lines. Their bytes are preserved.
    #[test]
    fn forms() {
        for (input, wanted) in [
            ("", &[][..]),
            ("\n \n", &[]),
            ("7", &[(1, "7")]),
            ("{\"a\" :1}\n\n null\r\n", &[(1, "{\"a\" :1}"), (3, "null")]),
            ("{}{}\n{} [1,[2]]\n", &[(1, "{}"), (1, "{}"), (2, "{}"), (2, "1"), (2, "[2]")]),
            ("[1, \"]\",\n{\"a\":[]}]\n", &[(1, "1"), (1, "\"]\""), (2, "{\"a\":[]}")]),
            ("[1]\n[]\n[2]", &[(1, "1"), (3, "2")]),
            ("{}\n{\n\"a\":1\n}\n", &[(1, "{}"), (2, "{\n\"a\":1\n}")]),
            (
                "0\n[10000000,20000000,30000000,40000000]",
                &[(1, "0"), (2, "10000000"), (2, "20000000"), (2, "30000000"), (2, "40000000")],
            ),
            (
                "\n{\n\"a\":1\n}\n{\n} 1 \"x y\"true\n",
                &[(2, "{\n\"a\":1\n}"), (5, "{\n}"), (6, "1"), (6, "\"x y\""), (6, "true")],
            ),
            (
                "{\"a\":1}{\"a\":2}{\"a\":3}{\"a\":4}{\"a\":5}",
                &[(1, "{\"a\":1}"), (1, "{\"a\":2}"), (1, "{\"a\":3}"), (1, "{\"a\":4}"), (1, "{\"a\":5}")],
            ),
        ] {
            let wanted: Vec<_> = wanted.iter().map(|(line, text)| (*line, (*text).to_owned())).collect();
            assert_eq!(values(input, 1), Ok(wanted.clone()), "{input}");
            let later: Vec<_> = wanted.into_iter().filter(|(line, _)| *line >= 2).collect();
            assert_eq!(values(input, 2), Ok(later), "{input}");
        }
    }

    /// An error reports its line number. After a truncated JSON value, reading can start at the next line.
    #[test]
    fn errors() {
        for (input, line, help) in [
            ("{}\n{\"a\":\n{}\n", 2, "ends in the middle"),
            ("{}\n{\"a\":\n{}\n{}\n{}\n", 2, "expected `,` or `}`"),
            ("{}\n{\"a\":\"x\n{}\n", 2, "EOF while parsing a string"),
            ("{}\nhello\n", 2, "expected value"),
            ("{\n\"a\":", 1, "ends in the middle"),
            ("[1,\n", 2, "middle of the array"),
            ("{}\n\"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\"\n", 2, "longer than 30"),
        ] {
            let error = values(input, 1).unwrap_err();
            assert!(error.line == line && error.reason.contains(help), "{input}: {error:?}");
        }
        assert_eq!(values("{}\n{\"a\":\"x\n{}\n", 3), Ok(vec![(3, "{}".to_owned())]));
    }
}
