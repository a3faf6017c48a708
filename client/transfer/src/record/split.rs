//! Splits input at delimiters into pieces (lines or fields), counts lines and limits the size of each piece.

use std::io::{BufRead, Chain, Cursor, ErrorKind, Read};
use std::ops::ControlFlow;

/// An error in the input, with its line, counted from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputError {
    /// The line at which the error begins.
    pub line: u64,
    pub reason: String,
}

impl InputError {
    pub fn new(line: u64, reason: impl Into<String>) -> Self {
        Self { line, reason: reason.into() }
    }
}

/// What ended a line or field that was read from the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Terminator {
    /// The line or field ended at the expected delimiter.
    Delimiter,
    /// The line or field ended at the alternative delimiter that the caller passed as `other`.
    Other,
    /// The end of the input.
    InputEnd,
}

#[derive(Debug)]
pub struct Splitter<R> {
    input: R,
    /// The maximum number of bytes between two delimiters.
    piece_bytes_max: usize,
    /// The number of line feeds read from the input so far.
    line_feeds: u64,
}

impl<R: BufRead> Splitter<R> {
    pub const fn new(input: R, piece_bytes_max: usize) -> Self {
        Self { input, piece_bytes_max, line_feeds: 0 }
    }

    /// The input line at which the next read begins, counted from 1.
    pub const fn line(&self) -> u64 {
        self.line_feeds + 1
    }

    /// Clears the buffer `piece`, and reads input into it up to, but not including, the first `delimiter` or `other`.
    pub(crate) fn piece(
        &mut self,
        delimiter: &[u8],
        other: Option<&[u8]>,
        piece: &mut Vec<u8>,
    ) -> Result<Terminator, InputError> {
        let line = self.line();
        piece.clear();
        let (Some(last), other_last) = (delimiter.last().copied(), other.and_then(<[u8]>::last).copied()) else {
            return self.rest(piece).map(|()| Terminator::InputEnd);
        };
        loop {
            let buffer = fill(&mut self.input, line)?;
            if buffer.is_empty() {
                self.count(line, piece);
                return Ok(Terminator::InputEnd);
            }
            let found = memchr::memchr2(last, other_last.unwrap_or(last), buffer);
            let taken = found.map_or(buffer.len(), |at| at + 1);
            // Copies no more than the limit, even if the buffer has more.
            let room = self.piece_bytes_max.saturating_add(delimiter.len()).saturating_sub(piece.len());
            let is_whole = taken <= room;
            piece.extend_from_slice(&buffer[..taken.min(room)]);
            self.input.consume(taken.min(room));
            let ended = match other {
                _ if found.is_none() || !is_whole => None,
                _ if piece.ends_with(delimiter) => Some((Terminator::Delimiter, delimiter.len())),
                Some(other) if piece.ends_with(other) => Some((Terminator::Other, other.len())),
                _ => None,
            };
            if let Some((ended, length)) = ended {
                self.count(line, piece);
                piece.truncate(piece.len() - length);
                return Ok(ended);
            }
            if piece.len() > self.piece_bytes_max {
                return Err(self.too_long(line));
            }
        }
    }

    /// Reads the rest of the input.
    fn rest(&mut self, piece: &mut Vec<u8>) -> Result<(), InputError> {
        let line = self.line();
        loop {
            let buffer = fill(&mut self.input, line)?;
            if buffer.is_empty() {
                self.count(line, piece);
                return Ok(());
            }
            if buffer.len() > self.piece_bytes_max - piece.len() {
                return Err(self.too_long(line));
            }
            let taken = buffer.len();
            piece.extend_from_slice(buffer);
            self.input.consume(taken);
        }
    }

    fn count(&mut self, line_before: u64, piece: &[u8]) {
        let feeds = memchr::memchr_iter(b'\n', piece).count();
        self.line_feeds = line_before - 1 + u64::try_from(feeds).unwrap_or(u64::MAX);
    }

    fn too_long(&self, line: u64) -> InputError {
        InputError::new(line, too_long(self.piece_bytes_max))
    }
}

/// Returns the error message for an input record that is longer than `bytes_max`.
pub(crate) fn too_long(bytes_max: usize) -> String {
    format!(
        "the record is longer than {bytes_max} bytes, the most that a record of this topic may have (its config \
         max.message.bytes)"
    )
}

/// Returns the input's buffered bytes, blocking until there are some. Returns an empty slice at the end of the input.
pub fn fill(input: &mut impl BufRead, line: u64) -> Result<&[u8], InputError> {
    // The borrow checker does not allow to return the first result from within the loop.
    loop {
        match input.fill_buf() {
            Ok(_) => break,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(InputError::new(line, format!("the input cannot be read: {error}"))),
        }
    }
    input.fill_buf().map_err(|error| InputError::new(line, format!("the input cannot be read: {error}")))
}

/// Removes the CR before the line feed that ended `piece`.
pub(crate) fn without_carriage_return(piece: &mut Vec<u8>) {
    if piece.last() == Some(&b'\r') {
        piece.pop();
    }
}

/// Calls `each` for every line from `from_line` on, without its line ending, until `each` fails or asks to stop.
pub(crate) fn each_line(
    input: impl BufRead,
    line_bytes_max: usize,
    from_line: u64,
    mut each: impl FnMut(u64, &[u8]) -> Result<ControlFlow<()>, InputError>,
) -> Result<(), InputError> {
    let mut splitter = Splitter::new(input, line_bytes_max);
    let mut piece = Vec::new();
    loop {
        let line = splitter.line();
        let ended = splitter.piece(b"\n", None, &mut piece)?;
        // The last line may lack a line feed, but a final line feed does not start another line.
        if ended == Terminator::InputEnd && piece.is_empty() {
            return Ok(());
        }
        if ended == Terminator::Delimiter {
            without_carriage_return(&mut piece);
        }
        if line >= from_line && each(line, &piece)?.is_break() {
            return Ok(());
        }
    }
}

/// A reader that replays the bytes already consumed, and then continues with the rest of the input.
type Rewound<R> = Chain<Cursor<Vec<u8>>, R>;

/// Peeks at the input up to and including the first non-blank line, truncated to `bytes_max`. Returns those bytes and a
/// reader for the whole input.
pub(crate) fn first_line<R: BufRead>(mut input: R, bytes_max: usize) -> Result<(Vec<u8>, Rewound<R>), InputError> {
    let mut line = Vec::new();
    while line.len() <= bytes_max && (!line.ends_with(b"\n") || line.trim_ascii().is_empty()) {
        let buffer = fill(&mut input, 1)?;
        if buffer.is_empty() {
            break;
        }
        let taken = memchr::memchr(b'\n', buffer).map_or(buffer.len(), |at| at + 1);
        line.extend_from_slice(&buffer[..taken]);
        input.consume(taken);
    }
    Ok((line.clone(), Cursor::new(line).chain(input)))
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use proptest::prelude::*;

    use super::*;

    fn pieces(
        input: &[u8],
        buffer: usize,
        delimiter: &[u8],
        bytes_max: usize,
    ) -> Result<Vec<(u64, Vec<u8>, Terminator)>, InputError> {
        let mut splitter = Splitter::new(BufReader::with_capacity(buffer, input), bytes_max);
        let mut pieces = Vec::new();
        let mut piece = Vec::new();
        loop {
            let line = splitter.line();
            let ended = splitter.piece(delimiter, None, &mut piece)?;
            if ended == Terminator::InputEnd && piece.is_empty() {
                return Ok(pieces);
            }
            pieces.push((line, piece.clone(), ended));
        }
    }

    /// A piece can have exactly the limit. The error has its line.
    #[test]
    fn exact_limit() {
        for buffer in [1, 2, 3, 100] {
            assert!(pieces(b"123\n1234\n123", buffer, b"\n", 4).is_ok());
            let error = pieces(b"123\n12345\n123", buffer, b"\n", 4).unwrap_err();
            assert_eq!(error.line, 2, "{error:?}");
            assert_eq!(pieces(b"123\n12345", buffer, b"\n", 4).unwrap_err().line, 2);
        }
        assert!(
            Splitter::new(&b"12345"[..], 4).piece(b"", None, &mut Vec::new()).is_err(),
            "the whole input is a piece, too"
        );
    }

    /// A line without an end does not fill the memory.
    #[test]
    fn endless_line() {
        let mut piece = Vec::new();
        let endless = BufReader::new(std::io::repeat(b'x'));
        assert!(Splitter::new(endless, 1 << 16).piece(b"\n", None, &mut piece).is_err());
        assert!(piece.capacity() <= 1 << 18, "{}", piece.capacity());
    }

    /// The first of two delimiters ends the piece. A piece is numbered by the line on which it starts.
    #[test]
    fn first_delimiter() {
        let mut splitter = Splitter::new(&b"a\nb::c\nd"[..], 100);
        let mut piece = Vec::new();
        assert_eq!(
            (splitter.piece(b"::", Some(b"\n"), &mut piece).unwrap(), piece.as_slice()),
            (Terminator::Other, &b"a"[..])
        );
        assert_eq!(
            (splitter.line(), splitter.piece(b"::", Some(b"\n"), &mut piece).unwrap(), piece.as_slice()),
            (2, Terminator::Delimiter, &b"b"[..])
        );
        assert_eq!(
            (splitter.line(), splitter.piece(b"::", None, &mut piece).unwrap(), piece.as_slice()),
            (2, Terminator::InputEnd, &b"c\nd"[..])
        );
        assert_eq!(splitter.line(), 3);
    }

    /// A read error is not the end of the input.
    #[test]
    fn read_errors() {
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
                Err(std::io::Error::other("the cable is out"))
            }
        }
        let error = Splitter::new(BufReader::new((&b"a\nb"[..]).chain(Broken)), 100)
            .piece(b"!", None, &mut Vec::new())
            .unwrap_err();
        assert!(error.reason.contains("the cable is out"), "{error:?}");
    }

    proptest! {
        /// Pieces and delimiters together are the input.
        #[test]
        fn no_bytes_are_lost(input in "[a\n:é]{0,60}", buffer in 1_usize..20, delimiter in prop::sample::select(vec!["\n", "::", "a:a", "é\n"])) {
            let pieces = pieces(input.as_bytes(), buffer, delimiter.as_bytes(), 1000).unwrap();
            let mut whole = Vec::new();
            for (line, piece, ended) in &pieces {
                prop_assert_eq!(usize::try_from(*line).unwrap(), memchr::memchr_iter(b'\n', &whole).count() + 1);
                prop_assert!(memchr::memmem::find(piece, delimiter.as_bytes()).is_none());
                whole.extend_from_slice(piece);
                if *ended == Terminator::Delimiter {
                    whole.extend_from_slice(delimiter.as_bytes());
                }
            }
            prop_assert_eq!(whole, input.as_bytes());
        }
    }
}
