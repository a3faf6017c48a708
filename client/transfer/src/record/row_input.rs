//! Wraps the CSV reader's input to limit the size of a row and detect unclosed quotes.

use std::io::{self, BufRead, Read};

use super::split::{InputError, too_long};

/// Limits the bytes of one row. Without a limit, an unclosed quote would read the rest of the input into memory.
#[derive(Debug)]
pub(super) struct RowInput<R> {
    input: R,
    left: usize,
    row_bytes_max: usize,
    /// Whether lines end with CR LF; known after the first line.
    has_crlf: Option<bool>,
    quotes: Quotes,
}

impl<R> RowInput<R> {
    pub(super) const fn new(input: R, delimiter: u8, row_bytes_max: usize) -> Self {
        Self { input, left: row_bytes_max, row_bytes_max, has_crlf: None, quotes: Quotes::new(delimiter) }
    }

    /// Resets the byte limit for the next row.
    pub(super) const fn begin_row(&mut self) {
        self.left = self.row_bytes_max;
    }

    /// Whether lines end with CR LF.
    pub(super) fn has_crlf(&self) -> bool {
        self.has_crlf == Some(true)
    }

    /// The error if the input ends within quotes.
    pub(super) fn unclosed(&self) -> Option<InputError> {
        let Quotes { is_cut, opened, .. } = self.quotes;
        is_cut.then(|| InputError::new(opened, "the quote that begins here is not closed"))
    }
}

impl<R: BufRead> Read for RowInput<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::Error::other(format!("{}; is a quote not closed?", too_long(self.row_bytes_max))));
        }
        let room = out.len().min(self.left);
        let taken = self.input.read(&mut out[..room])?;
        self.left -= taken;
        self.quotes.see(&out[..taken]);
        // The CSV reader would accept the end of the input as the end of the field.
        if taken == 0 && room > 0 {
            self.quotes.end();
            if self.quotes.is_cut {
                return Err(io::Error::other("a quote is not closed at the end of the CSV input"));
            }
        }
        if self.has_crlf.is_none() {
            self.has_crlf = memchr::memchr(b'\n', &out[..taken]).map(|at| at > 0 && out[at - 1] == b'\r');
        }
        Ok(taken)
    }
}

/// Tracks quotes by the CSV reader's rules, because that reader does not report an unclosed quote at the end of input.
#[derive(Debug)]
struct Quotes {
    delimiter: u8,
    within: LexerState,
    /// The line of the next byte.
    line: u64,
    /// The line of the last opening quote.
    opened: u64,
    /// Whether the input ended within quotes.
    is_cut: bool,
}

/// Where the current byte of a CSV row is, relative to fields and quotes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LexerState {
    /// At the start of a field.
    Begin,
    Plain,
    Quoted,
    /// Just after a quote inside a quoted CSV field. That quote closes the field unless a second quote follows.
    Quote,
}

impl Quotes {
    const fn new(delimiter: u8) -> Self {
        Self { delimiter, within: LexerState::Begin, line: 1, opened: 1, is_cut: false }
    }

    fn see(&mut self, mut bytes: &[u8]) {
        while let Some((byte, rest)) = bytes.split_first() {
            let ends_field = *byte == self.delimiter || matches!(byte, b'\r' | b'\n');
            self.within = match (self.within, *byte) {
                (LexerState::Quoted, b'"') => LexerState::Quote,
                (LexerState::Quoted, _) => LexerState::Quoted,
                (LexerState::Quote, b'"') => LexerState::Quoted,
                (LexerState::Begin, b'"') => {
                    self.opened = self.line;
                    LexerState::Quoted
                }
                (LexerState::Begin | LexerState::Plain | LexerState::Quote, _) if ends_field => LexerState::Begin,
                (LexerState::Begin | LexerState::Plain | LexerState::Quote, _) => LexerState::Plain,
            };
            self.line += u64::from(*byte == b'\n');
            bytes = rest;
        }
    }

    /// Handles the end of the input, noting whether a quoted field was still open.
    fn end(&mut self) {
        self.is_cut = self.within == LexerState::Quoted;
    }
}
