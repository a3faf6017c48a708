//! The JSON scanner's string handling: finds the end of a string, and decodes escapes and base64.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{ScanError, Scanner};

impl<'a> Scanner<'a> {
    /// Reads a string. It is borrowed unless it has escapes. Returns an error with `reason` for another value.
    pub(crate) fn string(&mut self, reason: &'static str) -> Result<Cow<'a, str>, ScanError> {
        self.expect(b'"', reason)?;
        let start = self.at;
        let end = plain_end(self.text.as_bytes(), start);
        self.at = end;
        match self.text.as_bytes().get(end) {
            Some(b'"') => {
                self.at = end + 1;
                Ok(Cow::Borrowed(&self.text[start..end]))
            }
            Some(b'\\') => self.escaped_string(start).map(Cow::Owned),
            Some(_) => self.wrong("unescaped control character in a string"),
            None => self.wrong("unterminated string"),
        }
    }

    /// Reads the rest of a string that began at `start`. The scanner must be at the string's first escape.
    fn escaped_string(&mut self, start: usize) -> Result<String, ScanError> {
        let mut out = self.text[start..self.at].to_owned();
        loop {
            match self.text.as_bytes().get(self.at) {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(out);
                }
                Some(b'\\') => out.push(self.escape()?),
                Some(_) => return self.wrong("unescaped control character in a string"),
                None => return self.wrong("unterminated string"),
            }
            let run = self.at;
            self.at = plain_end(self.text.as_bytes(), run);
            out.push_str(&self.text[run..self.at]);
        }
    }

    /// Reads an escape.
    fn escape(&mut self) -> Result<char, ScanError> {
        let kind = self.text.as_bytes().get(self.at + 1).copied();
        let plain = match kind {
            Some(b'"') => '"',
            Some(b'\\') => '\\',
            Some(b'/') => '/',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode_escape(),
            _ => return self.wrong("invalid escape sequence in a string"),
        };
        self.at += 2;
        Ok(plain)
    }

    /// Reads a `\u` escape with its four hex digits, or two such escapes if they form a surrogate pair.
    fn unicode_escape(&mut self) -> Result<char, ScanError> {
        let unit = self.hex_escape()?;
        if let Some(c) = char::from_u32(unit) {
            return Ok(c);
        }
        // A JSON value may have lone surrogates, because its text is kept. Keys and texts are UTF-8, which has none.
        let lone = "a lone surrogate is not allowed in a string that is stored as UTF-8";
        if !(0xd800..0xdc00).contains(&unit) || !self.text[self.at..].starts_with("\\u") {
            return self.wrong(lone);
        }
        let low = self.hex_escape()?;
        if !(0xdc00..0xe000).contains(&low) {
            return self.wrong(lone);
        }
        char::from_u32(0x1_0000 + ((unit - 0xd800) << 10) + (low - 0xdc00)).map_or_else(|| self.wrong(lone), Ok)
    }

    /// Reads the number of a `\uXXXX`.
    fn hex_escape(&mut self) -> Result<u32, ScanError> {
        let digits = self.text.as_bytes().get(self.at + 2..self.at + 6).unwrap_or_default();
        if digits.len() != 4 || !digits.iter().all(u8::is_ascii_hexdigit) {
            return self.wrong("four hexadecimal digits are expected in an escape");
        }
        self.at += 6;
        Ok(digits.iter().fold(0, |n, digit| n << 4 | char::from(*digit).to_digit(16).unwrap_or(0)))
    }

    /// Reads a string of base64 and returns its bytes.
    pub(crate) fn base64(&mut self) -> Result<Vec<u8>, ScanError> {
        let text = self.string("a string of base64 is expected here")?;
        STANDARD.decode(text.as_bytes()).or_else(|_| self.wrong("the string is not base64"))
    }

    /// Skips a string. Its escapes must be valid, but lone surrogates are allowed.
    #[inline(always)]
    pub(super) fn skip_string(&mut self) -> Result<(), ScanError> {
        let bytes = self.text.as_bytes();
        self.at += 1;
        loop {
            self.at = plain_end(bytes, self.at);
            match (bytes.get(self.at), bytes.get(self.at + 1)) {
                (Some(b'"'), _) => {
                    self.at += 1;
                    return Ok(());
                }
                (Some(b'\\'), Some(b'u')) => {
                    self.hex_escape()?;
                }
                (Some(b'\\'), Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't')) => self.at += 2,
                (Some(b'\\'), _) => return self.wrong("invalid escape sequence in a string"),
                (Some(_), _) => return self.wrong("unescaped control character in a string"),
                (None, _) => return self.wrong("unterminated string"),
            }
        }
    }
}

/// Whether a byte is a quote, a backslash or a control character.
const fn is_special(byte: u8) -> bool {
    byte < 0x20 || byte == b'"' || byte == b'\\'
}

/// The index of the first quote, backslash or control character in `word`.
///
/// This uses "has less" from Sean Anderson's Bit Twiddling Hacks, which has false positives only after the first match.
fn first_special(word: [u8; 8]) -> Option<usize> {
    let all = |byte| u64::from_le_bytes([byte; 8]);
    let word = u64::from_le_bytes(word);
    let controls = word.wrapping_sub(all(0x20));
    let quotes = (word ^ all(b'"')).wrapping_sub(all(1));
    let backslashes = (word ^ all(b'\\')).wrapping_sub(all(1));
    let found = (controls | quotes | backslashes) & !word & all(0x80);
    (found != 0).then(|| found.trailing_zeros() as usize / 8)
}

/// The position of the first quote, backslash or control character from `start` on, or the end of `bytes`.
#[inline(always)]
pub(crate) fn plain_end(bytes: &[u8], start: usize) -> usize {
    let rest = bytes.get(start..).unwrap_or_default();
    // Most strings are short.
    let short = rest.first_chunk::<32>().and_then(|head| special_in_words(head));
    start + short.unwrap_or_else(|| plain_length(rest))
}

/// Finds the first quote, backslash or control character, 8 bytes at a time. If the length of `bytes` is not a multiple
/// of 8, the bytes left over at the end are not searched.
#[inline(always)]
fn special_in_words(bytes: &[u8]) -> Option<usize> {
    for (index, word) in bytes.as_chunks().0.iter().enumerate() {
        if let Some(at) = first_special(*word) {
            return Some(index * 8 + at);
        }
    }
    None
}

/// The number of bytes before the first quote, backslash or control character.
#[inline(never)]
fn plain_length(bytes: &[u8]) -> usize {
    // A block is tested without a branch, which compiles to vector instructions.
    let is_plain = |block: &&[u8; 64]| !block.iter().fold(false, |any, byte| any | is_special(*byte));
    let skipped = bytes.as_chunks().0.iter().take_while(is_plain).count() * 64;
    if let Some(at) = special_in_words(&bytes[skipped..]) {
        return skipped + at;
    }

    let (words, tail) = bytes.as_chunks::<8>();
    words.len() * 8 + tail.iter().take_while(|byte| !is_special(**byte)).count()
}
