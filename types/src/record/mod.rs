//! A record with its key, value, headers and value encoding, as read from a batch.

pub mod key;
pub mod schedule;
pub mod set;
pub mod stream;

use crate::offset::Offset;
use crate::time::Timestamp;
use crate::varint;

/// Whether a record's value was produced as JSON, text or bytes. Readers get it back in the same form.
///
/// The encoding is in the low two bits of the record's attributes, which Kafka does not use and its decoders ignore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(u8)]
pub enum Encoding {
    /// The producer did not specify an encoding, as is the case with Kafka's clients.
    #[default]
    Unknown = 0,
    /// A JSON text.
    Json = 1,
    /// A UTF-8 text.
    Text = 2,
    /// Any bytes.
    Bytes = 3,
}

impl Encoding {
    /// The mask for the bits of a record's attributes that store its value encoding.
    pub const MASK: u8 = 0b11;

    /// Reads the value encoding from the low two bits of a record's attributes.
    pub const fn from_attributes(attributes: u8) -> Self {
        match attributes & Self::MASK {
            1 => Self::Json,
            2 => Self::Text,
            3 => Self::Bytes,
            _ => Self::Unknown,
        }
    }

    /// Reads a value of the topic config `value.encoding`.
    pub fn from_config(value: &str) -> Self {
        match value {
            "json" => Self::Json,
            "text" => Self::Text,
            "bytes" => Self::Bytes,
            _ => Self::Unknown,
        }
    }

    /// The value of the topic config `value.encoding` that means this encoding.
    pub const fn as_config(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Json => "json",
            Self::Text => "text",
            Self::Bytes => "bytes",
        }
    }

    /// This encoding, or the topic's encoding if this one is unknown.
    #[must_use]
    pub const fn or(self, of_topic: Self) -> Self {
        if matches!(self, Self::Unknown) { of_topic } else { self }
    }

    /// The attributes of a record with this encoding.
    pub const fn attributes(self) -> u8 {
        self as u8
    }
}

/// A record, borrowed from its decompressed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    pub offset: Offset,
    /// When the record was created or, with `LogAppendTime`, written.
    pub timestamp: Timestamp,
    /// Whether the value was produced as JSON, text or bytes.
    pub encoding: Encoding,
    /// The record's key; `None` for a null key, which is different from an empty key.
    pub key: Option<&'a [u8]>,
    /// The record's value; `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in order. Names may repeat.
    pub headers: Headers<'a>,
}

/// A copy of a record, which does not keep its batch in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnedRecord {
    offset: Offset,
    timestamp: Timestamp,
    encoding: Encoding,
    key: Option<Box<[u8]>>,
    value: Option<Box<[u8]>>,
    header_count: usize,
    headers: Box<[u8]>,
}

impl From<&Record<'_>> for OwnedRecord {
    fn from(&Record { offset, timestamp, encoding, key, value, headers }: &Record<'_>) -> Self {
        let key = key.map(Box::from);
        let value = value.map(Box::from);
        Self { offset, timestamp, encoding, key, value, header_count: headers.count, headers: headers.bytes.into() }
    }
}

impl OwnedRecord {
    /// Borrows the record.
    pub fn get(&self) -> Record<'_> {
        let Self { offset, timestamp, encoding, .. } = *self;
        let headers = Headers { count: self.header_count, bytes: &self.headers };
        Record { offset, timestamp, encoding, key: self.key.as_deref(), value: self.value.as_deref(), headers }
    }
}

impl Record<'_> {
    /// The total size of the record's key, value and encoded headers, in bytes.
    pub fn content_bytes(&self) -> usize {
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len) + self.headers.encoded_len()
    }
}

/// The headers of a record. They were checked, so iterating cannot fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Headers<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> Headers<'a> {
    /// Parses `count` record headers at the start of `buf`, and advances `buf` past them.
    pub(crate) fn take(buf: &mut &'a [u8], count: usize) -> Result<Self, &'static str> {
        let start = *buf;
        for _ in 0..count {
            let name = take_bytes(buf).ok_or("a header's name is cut short")?.ok_or("a header has no name")?;
            std::str::from_utf8(name).map_err(|_| "a header's name is not UTF-8")?;
            take_bytes(buf).ok_or("a header's value is cut short")?;
        }
        Ok(Self { count, bytes: &start[..start.len() - buf.len()] })
    }

    /// The number of headers.
    pub const fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no headers.
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Encoded size in bytes.
    pub const fn encoded_len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) const fn encoded(&self) -> &'a [u8] {
        self.bytes
    }

    /// The headers, in order.
    pub fn iter(&self) -> impl Iterator<Item = Header<'a>> + use<'a> {
        let mut buf = self.bytes;
        (0..self.count).map_while(move |_| {
            let name = std::str::from_utf8(take_bytes(&mut buf)??).ok()?;
            Some(Header { name, value: take_bytes(&mut buf)? })
        })
    }
}

/// A record header: a name and an optional value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// The name, which may be empty or repeated.
    pub name: &'a str,
    /// The value; `None` if there is none, as Kafka allows.
    pub value: Option<&'a [u8]>,
}

/// Reads length-prefixed bytes. The outer `None` means malformed input; the inner `None` means a null value (length
/// −1).
pub(crate) fn take_bytes<'a>(buf: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = varint::take_i32(buf)?;
    if length == -1 {
        return Some(None);
    }
    let (bytes, rest) = buf.split_at_checked(usize::try_from(length).ok()?)?;
    *buf = rest;
    Some(Some(bytes))
}

/// Appends a length and the bytes; for `None` the length −1.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => varint::put(out, -1),
        Some(bytes) => {
            varint::put(out, bytes.len().cast_signed() as i64);
            out.extend_from_slice(bytes);
        }
    }
}
