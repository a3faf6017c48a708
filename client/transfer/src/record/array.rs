//! Splits a JSON array, or a sequence of JSON values, into elements as it is read. Only one element is in memory at a
//! time.

use std::io::BufRead;

use super::split::{InputError, fill, too_long};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Begin,
    /// After the opening bracket, the parser expects the first element or the closing bracket.
    FirstOrEnd,
    Element,
    /// After the end of the array, only white space may follow.
    Nothing,
}

/// Whether the current byte of a JSON element is inside or outside a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum LexerState {
    #[default]
    Words,
    Text,
    Escape,
}

/// Tracks strings and bracket depth, to find where a JSON element ends.
#[derive(Debug, Default)]
struct Nesting {
    within: LexerState,
    depth: usize,
}

impl Nesting {
    fn see(&mut self, byte: u8) {
        self.within = match (self.within, byte) {
            (LexerState::Escape, _) => LexerState::Text,
            (LexerState::Text, b'\\') => LexerState::Escape,
            (LexerState::Text, b'"') => LexerState::Words,
            (LexerState::Text, _) => LexerState::Text,
            (LexerState::Words, b'"') => LexerState::Text,
            (LexerState::Words, byte) => {
                self.depth = match byte {
                    b'[' | b'{' => self.depth + 1,
                    b']' | b'}' => self.depth.saturating_sub(1),
                    _ => self.depth,
                };
                LexerState::Words
            }
        };
    }

    fn is_outside(&self) -> bool {
        self.within == LexerState::Words && self.depth == 0
    }
}

#[derive(Debug)]
pub(crate) struct Elements<R> {
    input: R,
    /// Whether the input is a sequence of JSON values rather than a single array. If a value in the sequence is an
    /// array, each of its elements is returned separately.
    is_many: bool,
    element_bytes_max: usize,
    expected: Expected,
    line: u64,
}

impl<R: BufRead> Elements<R> {
    /// Splits the array in `input` into elements of at most `element_bytes_max` bytes.
    pub(crate) const fn new(input: R, element_bytes_max: usize) -> Self {
        Self { input, is_many: false, element_bytes_max, expected: Expected::Begin, line: 1 }
    }

    /// Creates a splitter for a sequence of JSON values. Each element of a top-level array counts as a separate value.
    pub(crate) fn of_values(input: R, element_bytes_max: usize) -> Self {
        Self { is_many: true, ..Self::new(input, element_bytes_max) }
    }

    /// Reads the next element into `element`, which is emptied first. Returns the line at which the element begins, or
    /// `None` after the last element. The caller checks that the element is valid JSON.
    pub(crate) fn next(&mut self, element: &mut Vec<u8>) -> Result<Option<u64>, InputError> {
        element.clear();
        loop {
            let Some(byte) = self.skip_space()? else {
                return match self.expected {
                    Expected::Nothing => Ok(None),
                    Expected::Begin if self.is_many => Ok(None),
                    Expected::Begin => {
                        Err(self.refuse("the input is empty; a JSON array is expected, such as [{\"value\":1}]"))
                    }
                    Expected::FirstOrEnd | Expected::Element => {
                        Err(self.refuse("the JSON input ends in the middle of the array"))
                    }
                };
            };
            match (self.expected, byte) {
                (Expected::Begin, b'[') => {
                    self.take();
                    self.expected = Expected::FirstOrEnd;
                }
                (Expected::Begin, _) if self.is_many => {
                    let line = self.line;
                    self.element(element, true)?;
                    return Ok(Some(line));
                }
                (Expected::Begin, _) => {
                    return Err(
                        self.refuse("a JSON array is expected, which begins with '['; for one record on each line use --input ndjson")
                    );
                }
                (Expected::FirstOrEnd, b']') => {
                    self.take();
                    self.expected = self.after_array();
                }
                (Expected::FirstOrEnd | Expected::Element, b',' | b']') => {
                    return Err(self.refuse("an element is missing here in the JSON array"));
                }
                (Expected::FirstOrEnd | Expected::Element, _) => {
                    let line = self.line;
                    self.element(element, false)?;
                    return Ok(Some(line));
                }
                (Expected::Nothing, _) => return Err(self.refuse("unexpected text after the end of the array")),
            }
        }
    }

    /// Returns the next byte after white space without consuming it.
    fn skip_space(&mut self) -> Result<Option<u8>, InputError> {
        loop {
            let Some(byte) = fill(&mut self.input, self.line)?.first().copied() else { return Ok(None) };
            if !matches!(byte, b' ' | b'\t' | b'\r' | b'\n') {
                return Ok(Some(byte));
            }
            self.line += u64::from(byte == b'\n');
            self.take();
        }
    }

    fn take(&mut self) {
        self.input.consume(1);
    }

    const fn after_array(&self) -> Expected {
        if self.is_many { Expected::Begin } else { Expected::Nothing }
    }

    /// Reads one JSON value into `element`. Inside an array, also consumes the comma or bracket after the value.
    /// Outside an array (`is_alone`), the value ends at its closing character or at white space.
    fn element(&mut self, element: &mut Vec<u8>, is_alone: bool) -> Result<(), InputError> {
        let line = self.line;
        let mut nesting = Nesting::default();
        loop {
            let buffer = fill(&mut self.input, self.line)?;
            if buffer.is_empty() {
                let is_whole = is_alone && nesting.is_outside();
                return if is_whole {
                    Ok(())
                } else {
                    Err(InputError::new(line, "the JSON input ends in the middle of this element"))
                };
            }
            // The end of the element, and the byte that ends it.
            let mut end = None;
            for (at, byte) in buffer.iter().enumerate() {
                let is_end =
                    if is_alone { matches!(byte, b' ' | b'\t' | b'\r' | b'\n') } else { matches!(byte, b',' | b']') };
                // A JSON string cannot contain a line feed, so this line was truncated. The next line is unaffected.
                let is_cut = is_alone && *byte == b'\n' && nesting.within != LexerState::Words;
                if is_cut || is_end && nesting.is_outside() {
                    end = Some((at, *byte));
                    break;
                }
                self.line += u64::from(*byte == b'\n');
                nesting.see(*byte);
                if is_alone && nesting.is_outside() && matches!(byte, b'"' | b'}' | b']') {
                    end = Some((at + 1, *byte));
                    break;
                }
            }
            let length = end.map_or(buffer.len(), |(at, _)| at);
            if length > self.element_bytes_max - element.len() {
                return Err(InputError::new(line, too_long(self.element_bytes_max)));
            }
            element.extend_from_slice(&buffer[..length]);
            self.input.consume(length + usize::from(end.is_some() && !is_alone));
            if let Some((_, byte)) = end {
                if !is_alone {
                    self.expected = if byte == b']' { self.after_array() } else { Expected::Element };
                }
                element.truncate(element.trim_ascii_end().len());
                return Ok(());
            }
        }
    }

    fn refuse(&self, reason: &str) -> InputError {
        InputError::new(self.line, reason)
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use proptest::prelude::*;

    use super::*;

    fn elements(input: &str, buffer: usize, bytes_max: usize) -> Result<Vec<(u64, String)>, InputError> {
        let mut array = Elements::new(BufReader::with_capacity(buffer, input.as_bytes()), bytes_max);
        let mut all = Vec::new();
        let mut element = Vec::new();
        while let Some(line) = array.next(&mut element)? {
            all.push((line, String::from_utf8(element.clone()).unwrap()));
        }
        Ok(all)
    }

    /// Elements keep their exact bytes and have their lines.
    #[test]
    fn split_arrays() {
        let input = "\n[ {\"a\":\"],\\\"{\"} ,\n 1, \"]\", [[],[{}]]\n\n, null ]\n ";
        for buffer in [1, 2, 7, 1000] {
            let wanted = [(2, r#"{"a":"],\"{"}"#), (3, "1"), (3, r#""]""#), (3, "[[],[{}]]"), (5, "null")];
            assert_eq!(elements(input, buffer, 100).unwrap(), wanted.map(|(line, text)| (line, text.to_owned())));
        }
        assert_eq!(elements(" [ ] ", 1, 100), Ok(Vec::new()));
    }

    /// The error for an invalid array has its line. A long element does not fill the memory.
    #[test]
    fn invalid_arrays() {
        for (input, line, help) in [
            ("", 1, "empty"),
            ("{\"a\":1}", 1, "--input ndjson"),
            ("[1,\n", 2, "middle of the array"),
            ("[", 1, "middle of the array"),
            ("[\n{\"a\":", 2, "middle of this element"),
            ("[1,,2]", 1, "missing"),
            ("[,1]", 1, "missing"),
            ("[1,]", 1, "missing"),
            ("[1]\n[2]", 2, "after the end"),
            ("[1,\n\"aaaaaaaaaaaaaaaaaaaaaaa\"]", 2, "longer than 20"),
        ] {
            let error = elements(input, 3, 20).unwrap_err();
            assert!(error.line == line && error.reason.contains(help), "{input}: {error:?}");
        }
    }

    proptest! {
        /// The elements are those that a JSON parser finds. Other text does not cause a panic.
        #[test]
        fn same_as_a_parser(texts in prop::collection::vec(any::<String>(), 0..5), buffer in 1_usize..9, noise in r#"[\[\]{},"\\ a1]{0,20}"#) {
            let values: Vec<_> =
                texts.iter().map(|text| serde_json::json!({text.as_str(): [text, 1.5, null]})).collect();
            let input = serde_json::to_string_pretty(&values).unwrap();
            let found = elements(&input, buffer, 10_000).unwrap();
            let found: Vec<serde_json::Value> =
                found.iter().map(|(_, text)| serde_json::from_str(text).unwrap()).collect();
            prop_assert_eq!(found, values);
            if serde_json::from_str::<Vec<serde_json::Value>>(&noise).is_ok() {
                prop_assert!(elements(&noise, buffer, 100).is_ok());
            }
        }
    }
}
