//! The names, offsets and record headers of the streams in a topic with `key.index=streams`.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Record;
use super::key::Key;
use crate::offset::Offset;

/// On the last record of each write: the stream's state after that write, as JSON.
pub const STATE_HEADER: &str = "tg-stream";
/// On a record that is not a message: `create`, `close` or `renew`.
pub const EVENT_HEADER: &str = "tg-event";
/// On the last record of an idempotent producer's write: the producer's id.
pub const PRODUCER_HEADER: &str = "tg-producer";

/// The maximum length of a producer's id, in bytes. With a stream's name and a separator, it fits into a [`Key`].
pub const PRODUCER_ID_BYTES_MAX: usize = Key::BYTES_MAX - StreamName::BYTES_MAX - 1;
/// No name contains this byte, and no byte sorts before it, so a stream's producers directly follow it in the index.
const SEPARATOR: u8 = 0;

/// The name of a stream, which is the key of its records. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamName(Key);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a stream's name must be 1 to {} bytes of UTF-8 without control characters", StreamName::BYTES_MAX)]
pub struct InvalidStreamName;

impl StreamName {
    pub const BYTES_MAX: usize = 768;

    /// Validates a name.
    ///
    /// # Errors
    /// [`InvalidStreamName`].
    pub fn new(bytes: &[u8]) -> Result<Self, InvalidStreamName> {
        let is_text = std::str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control));
        let key = Key::new(bytes).ok().filter(|_| is_text && bytes.len() <= Self::BYTES_MAX);
        key.map(Self).ok_or(InvalidStreamName)
    }

    pub fn key(&self) -> &Key {
        &self.0
    }
}

/// The key under which the key index lists a producer's last write to a stream. No record has this key. Returns `None`
/// if the id is too long.
pub fn producer_key(name: &[u8], producer_id: &[u8]) -> Option<Key> {
    Key::new(&[name, &[SEPARATOR], producer_id].concat()).ok()
}

/// The stream's name in a [`producer_key`]; `None` for any other key.
pub fn stream_of_producer(key: &[u8]) -> Option<&[u8]> {
    key.iter().position(|byte| *byte == SEPARATOR).map(|end| &key[..end])
}

/// The value of a record's first header with this name.
pub fn header_value<'r>(record: &Record<'r>, name: &str) -> Option<&'r [u8]> {
    record.headers.iter().find(|header| header.name == name)?.value
}

/// A position in a stream, as clients see it: 32 hexadecimal digits that sort in the order of the positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamOffset {
    /// The log offset after the record that the position follows.
    pub next: Offset,
    /// Identifies that record, so that the position is not accepted for another stream or another history of the log.
    pub checksum: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be -1, now, or a Stream-Next-Offset that this server has sent")]
pub struct InvalidStreamOffset;

impl fmt::Display for StreamOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from(self.next.get()) << 64 | u128::from(self.checksum))
    }
}

impl FromStr for StreamOffset {
    type Err = InvalidStreamOffset;

    fn from_str(text: &str) -> Result<Self, InvalidStreamOffset> {
        if text.len() != 32 || !text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(InvalidStreamOffset);
        }
        let number = |digits| u64::from_str_radix(digits, 16).map_err(|_| InvalidStreamOffset);
        let next = Offset::new(number(&text[..16])?).ok_or(InvalidStreamOffset)?;
        Ok(Self { next, checksum: number(&text[16..])? })
    }
}

impl Serialize for StreamOffset {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for StreamOffset {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_have_one_spelling() {
        let offset = StreamOffset { next: Offset::new(26).unwrap(), checksum: 0xf };
        let text = "000000000000001a000000000000000f";
        assert_eq!((offset.to_string().as_str(), text.parse()), (text, Ok(offset)));
        for wrong in ["", &text[1..], &text.to_uppercase(), &text.replacen('0', "+", 1), &text.replacen('0', "f", 1)] {
            assert_eq!(wrong.parse::<StreamOffset>(), Err(InvalidStreamOffset), "{wrong}");
        }
    }

    /// No name can be mistaken for a producer's key, and the longest name still has room for the longest id.
    #[test]
    fn producers_have_keys_of_their_own() {
        let name = [b'n'; StreamName::BYTES_MAX];
        let key = producer_key(&name, &[b'p'; PRODUCER_ID_BYTES_MAX]).unwrap();
        assert_eq!(stream_of_producer(key.as_bytes()), Some(&name[..]));
        assert!(StreamName::new(&name).is_ok());
        assert!(StreamName::new(producer_key(b"a", b"p").unwrap().as_bytes()).is_err());
    }
}
