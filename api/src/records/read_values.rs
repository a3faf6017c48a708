//! Splits a complete body of plain events into records. The body is a sequence of JSON values, or lines of text.

use super::event_fields::{Event, EventFields};
use super::json_scanner::{ScanError, Scanner};
use super::read_error::ReadError;
use tidegate_cluster::RecordError;

/// Precedes each value in a JSON text sequence (RFC 7464).
const RECORD_SEPARATOR: u8 = 0x1e;

/// Splits a request body into records, one for each JSON value or line of text.
#[derive(Debug)]
pub(crate) enum Values<'a> {
    Json(JsonValues<'a>),
    /// A text body: the unread lines, and the byte position at which they start.
    Text(&'a [u8], usize),
}

/// A parser for a request body that is a sequence of JSON values.
#[derive(Debug)]
pub(crate) struct JsonValues<'a> {
    fields: &'a EventFields,
    scanner: Scanner<'a>,
    /// Whether each element of a top-level array is a separate record.
    splits_arrays: bool,
    /// `Some` while inside a top-level array; `Some(true)` before its first element.
    array: Option<bool>,
    /// The byte position just after the most recently parsed value.
    end: usize,
}

/// A position in the body, with the record found there or the reason that its key or timestamp is invalid.
pub(crate) type ReadEvent<'a> = (usize, Result<Event<'a>, RecordError>);

impl<'a> Values<'a> {
    pub(crate) fn of_json(text: &'a str, fields: &'a EventFields, splits_arrays: bool, depth_max: usize) -> Self {
        Self::Json(JsonValues { fields, scanner: Scanner::new(text, depth_max), splits_arrays, array: None, end: 0 })
    }

    pub(crate) fn of_text(body: &'a [u8]) -> Self {
        Self::Text(body, 0)
    }

    /// The next record; `None` after the last.
    pub(crate) fn next(&mut self) -> Result<Option<ReadEvent<'a>>, ReadError> {
        match self {
            Self::Json(values) => values.next().map_err(|error| ReadError::new(error, "")),
            Self::Text([], _) => Ok(None),
            Self::Text(rest, at) => {
                let start = *at;
                let end = memchr::memchr(b'\n', rest).unwrap_or(rest.len());
                let line = &rest[..end];
                *rest = rest.get(end + 1..).unwrap_or_default();
                *at += end + 1;
                Ok(Some((start, Ok(Event::of_text(line)))))
            }
        }
    }
}

impl<'a> JsonValues<'a> {
    fn next(&mut self) -> Result<Option<ReadEvent<'a>>, ScanError> {
        while !self.find_value()? {
            if self.scanner.peek().is_none() {
                return Ok(None);
            }
        }
        self.scanner.peek();
        let start = self.scanner.at();
        let event = self.fields.read(&mut self.scanner)?;
        self.end = self.scanner.at();
        Ok(Some((start, event)))
    }

    /// Moves to the next JSON value that becomes a record, and returns true if the scanner is now at such a value.
    /// Returns false at the end of the body, and after consuming the `[` or `]` of a top-level array that is split into
    /// records.
    fn find_value(&mut self) -> Result<bool, ScanError> {
        if let Some(is_first) = self.array {
            let has_next = self.scanner.next_element(is_first)?;
            self.array = has_next.then_some(false);
            self.end = self.scanner.at();
            return Ok(has_next);
        }
        while self.scanner.skip(RECORD_SEPARATOR) {}
        match self.scanner.peek() {
            None => Ok(false),
            Some(b'[') if self.splits_arrays => {
                self.array = Some(true);
                self.scanner.open_array().map(|()| false)
            }
            Some(b'{' | b'[') => Ok(true),
            // Otherwise `1true` would be two values.
            Some(_) if self.end > 0 && self.end == self.scanner.at() => {
                self.scanner.wrong("unexpected data after the end of the JSON value")
            }
            Some(_) => Ok(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str, splits_arrays: bool) -> Result<Vec<(usize, String)>, ReadError> {
        let fields = EventFields::default();
        let mut values = Values::of_json(text, &fields, splits_arrays, 9);
        let mut all = Vec::new();
        while let Some((start, event)) = values.next()? {
            all.push((start, String::from_utf8(event.unwrap().value.to_vec()).unwrap()));
        }
        Ok(all)
    }

    /// Consecutive JSON values may be separated in any unambiguous way. Only top-level arrays are split into records.
    #[test]
    fn values_follow_each_other() {
        let found = |text, splits_arrays| {
            values(text, splits_arrays).unwrap().into_iter().map(|(_, value)| value).collect::<Vec<_>>()
        };
        for (text, expected) in [
            ("", &[][..]),
            (" \r\n", &[]),
            ("[]", &[]),
            (r#"{"a": [1]}"#, &[r#"{"a": [1]}"#]),
            ("[1, [2] ,{}]", &["1", "[2]", "{}"]),
            ("{}{}\n\n{}", &["{}", "{}", "{}"]),
            ("[1][2]\n3 \"4\"", &["1", "2", "3", "\"4\""]),
            ("\u{1e}{}\n\u{1e}7\n", &["{}", "7"]),
        ] {
            assert_eq!(found(text, true), expected, "{text:?}");
        }
        assert_eq!(found("[1,2]\n[3]\n", false), ["[1,2]", "[3]"]);
        assert_eq!(values("[1,\n {}]", true).unwrap()[1].0, 5);
        for wrong in ["{},{}", "[1,]", "[1", "1true", "{}1", "[1]2", "NaN", "{", "]"] {
            assert!(values(wrong, true).is_err(), "{wrong}");
        }
    }

    /// Each line of a text is a record, an empty one too. The last line needs no line feed.
    #[test]
    fn texts_are_cut_into_lines() {
        let mut lines = Values::of_text(b"one\r\n\n\xff");
        let mut found = Vec::new();
        while let Some((start, event)) = lines.next().unwrap() {
            found.push((start, event.unwrap().value.to_vec()));
        }
        assert_eq!(found, [(0, b"one".to_vec()), (5, Vec::new()), (6, vec![0xff])]);
    }
}
