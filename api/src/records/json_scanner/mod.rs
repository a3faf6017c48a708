//! Reads JSON in one pass, without building values.
//!
//! Each byte is checked. A value that is skipped is therefore valid JSON of bounded depth, and can be embedded in a
//! response as it is.
//!
//! The scanner exists for its speed, which depends on inlining. Measure each change with `api/fuzz/compare/run.py`.

mod strings;

use std::borrow::Cow;

pub(super) use self::strings::plain_end;

/// Why a text is not the expected JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanError {
    /// The text is not JSON, or a value has another type than expected.
    Malformed {
        /// Byte position in the text.
        at: usize,
        /// A description of the syntax error, which never quotes the input.
        reason: &'static str,
    },
    /// A value is nested deeper than allowed.
    TooDeep {
        /// Byte position in the text.
        at: usize,
    },
}

impl ScanError {
    /// Describes the error, for use within a longer message.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Malformed { reason, .. } => reason,
            Self::TooDeep { .. } => "the value is nested too deeply",
        }
    }
}

/// Line and column of a byte position, both counted from 1. Columns count bytes.
pub(crate) fn line_and_column(text: &str, at: usize) -> (usize, usize) {
    let before = &text.as_bytes()[..at.min(text.len())];
    let line = 1 + memchr::memchr_iter(b'\n', before).count();
    let column = 1 + before.len() - memchr::memrchr(b'\n', before).map_or(0, |newline| newline + 1);
    (line, column)
}

/// Checks that `text` is one JSON value that is nested at most `depth_max` levels deep.
pub(crate) fn check(text: &str, depth_max: usize) -> Result<(), ScanError> {
    let mut scanner = Scanner::new(text, depth_max);
    scanner.value()?;
    scanner.end()
}

/// Reads one JSON text from front to back.
#[derive(Debug)]
pub(crate) struct Scanner<'a> {
    text: &'a str,
    at: usize,
    depth_max: usize,
    /// The stack of unclosed `{` and `[` brackets in the value that is being skipped.
    open: Vec<u8>,
}

impl<'a> Scanner<'a> {
    /// Begins at the start of `text`. Skipped values may be nested `depth_max` levels deep.
    pub(crate) fn new(text: &'a str, depth_max: usize) -> Self {
        Self { text, at: 0, depth_max, open: Vec::new() }
    }

    /// The current position in bytes.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// The text from the position `start` up to the current one.
    pub(crate) fn since(&self, start: usize) -> &'a str {
        &self.text[start..self.at]
    }

    /// Skips the byte `separator`, which is not part of the JSON, if it comes next. Returns whether it was skipped.
    pub(crate) fn skip(&mut self, separator: u8) -> bool {
        let is_next = self.peek() == Some(separator);
        self.at += usize::from(is_next);
        is_next
    }

    /// Runs `read` inside an object or array, with the depth limit reduced by one.
    pub(crate) fn inside<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, ScanError>) -> Result<T, ScanError> {
        if self.depth_max == 0 {
            return Err(ScanError::TooDeep { at: self.at });
        }
        self.depth_max -= 1;
        let read = read(self);
        self.depth_max += 1;
        read
    }

    /// Skips white space and returns the next byte without skipping it.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while let Some(byte) = bytes.get(self.at) {
            if *byte > b' ' || !matches!(byte, b' ' | b'\n' | b'\t' | b'\r') {
                return Some(*byte);
            }
            self.at += 1;
        }
        None
    }

    /// Returns an error at the current position.
    pub(crate) fn wrong<T>(&self, reason: &'static str) -> Result<T, ScanError> {
        Err(ScanError::Malformed { at: self.at, reason })
    }

    /// Skips `byte`. Returns an error with `reason` if another byte is next.
    #[inline(always)]
    fn expect(&mut self, byte: u8, reason: &'static str) -> Result<(), ScanError> {
        if self.peek() != Some(byte) {
            return self.wrong(reason);
        }
        self.at += 1;
        Ok(())
    }

    /// Checks that only white space is left.
    pub(crate) fn end(&mut self) -> Result<(), ScanError> {
        if self.peek().is_some() { self.wrong("unexpected data after the end of the JSON value") } else { Ok(()) }
    }

    /// Skips the `{` of an object. [`Scanner::next_field`] returns its fields.
    pub(crate) fn open_object(&mut self) -> Result<(), ScanError> {
        self.expect(b'{', "an object is expected here")
    }

    /// Returns the name of the next field and skips its colon; `None` after the last field. `first` is true for the
    /// first call only.
    pub(crate) fn next_field(&mut self, first: bool) -> Result<Option<Cow<'a, str>>, ScanError> {
        match self.peek() {
            Some(b'}') => {
                self.at += 1;
                return Ok(None);
            }
            Some(b',') if !first => self.at += 1,
            Some(b'"') if first => {}
            _ => return self.wrong("a field or the end of the object is expected here"),
        }
        let name = self.string("a field's name is expected here")?;
        self.expect(b':', "a colon is expected here")?;
        Ok(Some(name))
    }

    /// Skips the `[` of an array. Each element follows a call of [`Scanner::next_element`].
    pub(crate) fn open_array(&mut self) -> Result<(), ScanError> {
        self.expect(b'[', "an array is expected here")
    }

    /// Whether the array has another element. Skips the comma before that element, or else the closing `]`. `first` is
    /// true for the first call only.
    pub(crate) fn next_element(&mut self, first: bool) -> Result<bool, ScanError> {
        match self.peek() {
            Some(b']') if first => {
                self.at += 1;
                Ok(false)
            }
            Some(_) if first => Ok(true),
            Some(b',') => {
                self.at += 1;
                Ok(true)
            }
            Some(b']') => {
                self.at += 1;
                Ok(false)
            }
            _ => self.wrong("an element or the end of the array is expected here"),
        }
    }

    /// Reads a whole number of 64 bits. Returns an error with `reason` for another value.
    pub(crate) fn integer(&mut self, reason: &'static str) -> Result<i64, ScanError> {
        if !matches!(self.peek(), Some(b'-' | b'0'..=b'9')) {
            return self.wrong(reason);
        }
        let start = self.at;
        self.skip_number()?;
        let number = &self.text[start..self.at];
        if let Ok(number) = number.parse() {
            return Ok(number);
        }
        self.at = start;
        let is_whole = number.bytes().all(|b| b == b'-' || b.is_ascii_digit());
        self.wrong(if is_whole { "the number does not fit 64 bits" } else { reason })
    }

    /// Reads an unsigned 32-bit integer. Returns an error with `reason` for another value.
    pub(crate) fn unsigned(&mut self, reason: &'static str) -> Result<u32, ScanError> {
        self.peek();
        let start = self.at;
        let number = self.integer(reason)?;
        u32::try_from(number).or_else(|_| {
            self.at = start;
            self.wrong("the number does not fit 32 bits, or is negative")
        })
    }

    /// Reads `true` or `false`. Returns an error with `reason` for another value.
    pub(crate) fn boolean(&mut self, reason: &'static str) -> Result<bool, ScanError> {
        match self.peek() {
            Some(b't') => self.skip_literal("true").map(|()| true),
            Some(b'f') => self.skip_literal("false").map(|()| false),
            _ => self.wrong(reason),
        }
    }

    /// Skips any value and returns its exact text, without the white space around it.
    pub(crate) fn value(&mut self) -> Result<&'a str, ScanError> {
        self.peek();
        let start = self.at;
        self.open.clear();
        loop {
            let is_whole = self.begin_value()?;
            if is_whole && !self.after_value()? {
                return Ok(&self.text[start..self.at]);
            }
        }
    }

    /// Starts skipping a JSON value. Returns true if the whole value was skipped, as for a scalar, `[]` or `{}`.
    /// Returns false after entering a non-empty array or object.
    fn begin_value(&mut self) -> Result<bool, ScanError> {
        match self.peek() {
            Some(b'"') => self.skip_string().map(|()| true),
            Some(b'{') => {
                self.push(b'{')?;
                if self.peek() == Some(b'}') {
                    return Ok(self.pop());
                }
                self.skip_name().map(|()| false)
            }
            Some(b'[') => {
                self.push(b'[')?;
                if self.peek() == Some(b']') {
                    return Ok(self.pop());
                }
                Ok(false)
            }
            Some(b'-' | b'0'..=b'9') => self.skip_number().map(|()| true),
            Some(b't') => self.skip_literal("true").map(|()| true),
            Some(b'f') => self.skip_literal("false").map(|()| true),
            Some(b'n') => self.skip_literal("null").map(|()| true),
            Some(_) => self.wrong("a JSON value is expected here"),
            None => self.wrong("the JSON ends too early"),
        }
    }

    /// Skips closing brackets up to the next comma. Returns false if all containers are closed.
    fn after_value(&mut self) -> Result<bool, ScanError> {
        while let Some(container) = self.open.last().copied() {
            match (self.peek(), container) {
                (Some(b','), b'{') => {
                    self.at += 1;
                    self.skip_name()?;
                    return Ok(true);
                }
                (Some(b','), _) => {
                    self.at += 1;
                    return Ok(true);
                }
                (Some(b'}'), b'{') | (Some(b']'), b'[') => {
                    self.pop();
                }
                (Some(_), _) => return self.wrong("a comma or the end of the container is expected here"),
                (None, _) => return self.wrong("the JSON ends too early"),
            }
        }
        Ok(false)
    }

    fn push(&mut self, container: u8) -> Result<(), ScanError> {
        if self.open.len() >= self.depth_max {
            return Err(ScanError::TooDeep { at: self.at });
        }
        self.open.push(container);
        self.at += 1;
        Ok(())
    }

    /// Consumes a closing bracket. Always returns true, which tells the caller that a complete value was read.
    fn pop(&mut self) -> bool {
        self.open.pop();
        self.at += 1;
        true
    }

    #[inline(always)]
    fn skip_name(&mut self) -> Result<(), ScanError> {
        if self.peek() != Some(b'"') {
            return self.wrong("a field's name is expected here");
        }
        self.skip_string()?;
        self.expect(b':', "a colon is expected here")
    }

    /// Skips a number of any size.
    fn skip_number(&mut self) -> Result<(), ScanError> {
        let bytes = self.text.as_bytes();
        if bytes.get(self.at) == Some(&b'-') {
            self.at += 1;
        }
        if bytes.get(self.at) == Some(&b'0') {
            self.at += 1;
            if matches!(bytes.get(self.at), Some(b'0'..=b'9')) {
                return self.wrong("a number has a leading zero");
            }
        } else {
            self.skip_digits()?;
        }
        if bytes.get(self.at) == Some(&b'.') {
            self.at += 1;
            self.skip_digits()?;
        }
        if matches!(bytes.get(self.at), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(bytes.get(self.at), Some(b'+' | b'-')) {
                self.at += 1;
            }
            self.skip_digits()?;
        }
        Ok(())
    }

    /// Skips one or more digits.
    fn skip_digits(&mut self) -> Result<(), ScanError> {
        let digits = self.text.as_bytes()[self.at..].iter().take_while(|b| b.is_ascii_digit()).count();
        self.at += digits;
        if digits == 0 { self.wrong("a digit is expected in a number") } else { Ok(()) }
    }

    #[inline(always)]
    fn skip_literal(&mut self, literal: &'static str) -> Result<(), ScanError> {
        if !self.text.as_bytes()[self.at..].starts_with(literal.as_bytes()) {
            return self.wrong("a JSON value is expected here");
        }
        self.at += literal.len();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
