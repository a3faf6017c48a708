//! Decodes text input: skips a byte order mark, and converts UTF-16, which some Windows programs write, to UTF-8.

use std::io::{BufRead, BufReader, Chain, Error, ErrorKind, Read};

use super::split::{InputError, fill};

const UTF_8: &[u8] = b"\xef\xbb\xbf";
const UTF_16_LE: &[u8] = b"\xff\xfe";
const UTF_16_BE: &[u8] = b"\xfe\xff";

/// Input without its byte order mark.
#[derive(Debug)]
pub(super) enum Text<R> {
    /// Input that is not UTF-16, and is passed through unchanged.
    Plain(Chain<&'static [u8], R>),
    /// UTF-16, converted to UTF-8.
    Converted(BufReader<Utf16<R>>),
}

/// Reads the byte order mark, if there is one.
pub(super) fn text_of<R: BufRead>(mut input: R) -> Result<Text<R>, InputError> {
    let first = fill(&mut input, 1)?.first().copied();
    let mark =
        [UTF_8, UTF_16_LE, UTF_16_BE].into_iter().find(|mark| mark.first().copied() == first).unwrap_or_default();
    let mut seen = 0;
    // Reads one byte at a time, because a buffer can end within the mark.
    while seen < mark.len() && fill(&mut input, 1)?.first() == mark.get(seen) {
        input.consume(1);
        seen += 1;
    }
    Ok(match mark {
        _ if seen < mark.len() => Text::Plain(mark[..seen].chain(input)),
        UTF_16_LE | UTF_16_BE => Text::Converted(BufReader::new(Utf16::new(input, mark == UTF_16_BE))),
        _ => Text::Plain((&[][..]).chain(input)),
    })
}

/// Converts UTF-16 to UTF-8 while it is read.
#[derive(Debug)]
pub(super) struct Utf16<R> {
    input: R,
    is_big_endian: bool,
    /// The bytes of an incomplete character.
    incomplete: Vec<u8>,
    text: Vec<u8>,
    /// The number of converted bytes in `text` that the caller has already read.
    taken: usize,
}

impl<R: BufRead> Utf16<R> {
    const fn new(input: R, is_big_endian: bool) -> Self {
        Self { input, is_big_endian, incomplete: Vec::new(), text: Vec::new(), taken: 0 }
    }

    /// Reads more UTF-16 input and converts it to UTF-8 in `text`. Returns `false` at the end of the input.
    fn convert(&mut self) -> std::io::Result<bool> {
        let invalid = || Error::new(ErrorKind::InvalidData, "the text begins as UTF-16, but is not valid UTF-16");
        let buffer = self.input.fill_buf()?;
        let length = buffer.len();
        if length == 0 {
            return if self.incomplete.is_empty() { Ok(false) } else { Err(invalid()) };
        }
        self.incomplete.extend_from_slice(buffer);
        self.input.consume(length);
        let unit = |pair: &[u8]| {
            if self.is_big_endian {
                u16::from_be_bytes([pair[0], pair[1]])
            } else {
                u16::from_le_bytes([pair[0], pair[1]])
            }
        };
        let mut units: Vec<u16> = self.incomplete.chunks_exact(2).map(unit).collect();
        // Hold back a trailing high surrogate, because the rest of the pair may arrive in the next read.
        units.pop_if(|last| (0xd800..0xdc00).contains(last));
        self.text.clear();
        self.taken = 0;
        for character in char::decode_utf16(units.iter().copied()) {
            let character = character.map_err(|_| invalid())?;
            self.text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        self.incomplete.drain(..units.len() * 2);
        Ok(true)
    }
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        while self.taken == self.text.len() {
            if !self.convert()? {
                return Ok(0);
            }
        }
        let taken = (&self.text[self.taken..]).read(out)?;
        self.taken += taken;
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &[u8], buffer: usize) -> std::io::Result<Vec<u8>> {
        let mut text = Vec::new();
        match text_of(BufReader::with_capacity(buffer, input)).unwrap() {
            Text::Plain(mut plain) => plain.read_to_end(&mut text)?,
            Text::Converted(mut converted) => converted.read_to_end(&mut text)?,
        };
        Ok(text)
    }

    /// A complete byte order mark is skipped, wherever a buffer ends.
    #[test]
    fn byte_order_marks() {
        for (input, wanted) in [
            (&b"\xef\xbb\xbfa"[..], &b"a"[..]),
            (b"\xef\xbb\xbf\xef\xbb\xbf", UTF_8),
            (b"\xef\xbba", b"\xef\xbba"),
            (b"\xef", b"\xef"),
            (b"\xff\xffa", b"\xff\xffa"),
            (b"\xfe", b"\xfe"),
            (b"", b""),
            (b"a\xef\xbb\xbf", b"a\xef\xbb\xbf"),
        ] {
            for buffer in [1, 2, 100] {
                assert_eq!(read(input, buffer).unwrap(), wanted);
            }
        }
    }

    /// UTF-16 becomes UTF-8, wherever a buffer ends. Half a character is an error.
    #[test]
    fn utf_16() {
        let text = "{\"a\":\"é€😀\"}\r\n";
        let little: Vec<u8> = std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_be_bytes).collect();
        for buffer in [1, 2, 3, 100] {
            assert_eq!(read(&little, buffer).unwrap(), text.as_bytes());
            assert_eq!(read(&big, buffer).unwrap(), text.as_bytes());
            for cut in [b"\xff\xfea\0b".as_slice(), b"\xff\xfe\x3d\xd8", b"\xff\xfe\x00\xdca\0"] {
                assert!(read(cut, buffer).unwrap_err().to_string().contains("not valid UTF-16"), "{cut:?}");
            }
        }
    }
}
