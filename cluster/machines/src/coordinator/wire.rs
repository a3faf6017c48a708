//! Reads and writes the fields of coordinator records in Kafka's binary encoding. Record values use Kafka's *flexible*
//! format: lengths are varints, and unknown tagged fields are skipped.

use tidegate_types::TopicId;
use uuid::Uuid;

/// Why a record could not be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("cannot decode a coordinator record: the record is truncated")]
    Truncated,
    #[error("cannot decode a coordinator record: a string is not UTF-8")]
    NotUtf8,
    #[error("cannot decode a coordinator record: a number or name is out of range")]
    OutOfRange,
    #[error("cannot decode a coordinator record: version {0} is unknown")]
    Version(i16),
}

/// Appends fields to a buffer.
#[derive(Debug, Default)]
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    /// Starts encoding a record's key or value by writing the two-byte number `first`. For a key, `first` is the record
    /// type; for a value, it is the format version.
    pub(crate) fn new(first: i16) -> Self {
        Self(first.to_be_bytes().to_vec())
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }

    pub(crate) fn i8(&mut self, value: i8) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn i16(&mut self, value: i16) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn i32(&mut self, value: i32) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn i64(&mut self, value: i64) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    pub(crate) fn topic_id(&mut self, id: TopicId) {
        self.0.extend_from_slice(id.get().as_bytes());
    }

    /// Writes a string with a two-byte length prefix, as used in keys. Names are far shorter than the limit of 32 KiB.
    pub(crate) fn string(&mut self, text: &str) {
        let length = i16::try_from(text.len()).unwrap_or(i16::MAX);
        self.0.extend_from_slice(&length.to_be_bytes());
        self.0.extend_from_slice(&text.as_bytes()[..usize::from(length.unsigned_abs())]);
    }

    pub(crate) fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None => self.i16(-1),
        }
    }

    /// Writes a four-byte length, as used in non-flexible structures.
    pub(crate) fn count(&mut self, length: usize) {
        self.i32(i32::try_from(length).unwrap_or(i32::MAX));
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn compact_bytes(&mut self, bytes: &[u8]) {
        self.array(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn compact_string(&mut self, text: Option<&str>) {
        self.unsigned(text.map_or(0, |text| text.len() + 1));
        self.0.extend_from_slice(text.unwrap_or_default().as_bytes());
    }

    /// Writes the length of an array. The caller writes the elements next.
    pub(crate) fn array(&mut self, length: usize) {
        self.unsigned(length + 1);
    }

    pub(crate) fn null_array(&mut self) {
        self.unsigned(0);
    }

    /// Writes the tagged fields that end a structure. They must be in ascending order of their tags.
    pub(crate) fn tags(&mut self, fields: &[(usize, Vec<u8>)]) {
        self.unsigned(fields.len());
        for (tag, field) in fields {
            self.unsigned(*tag);
            self.unsigned(field.len());
            self.0.extend_from_slice(field);
        }
    }

    /// Writes an unsigned varint: seven bits per byte, least significant first.
    fn unsigned(&mut self, mut value: usize) {
        loop {
            let low = u8::try_from(value & 0x7f).unwrap_or_default();
            value >>= 7;
            if value == 0 {
                return self.0.push(low);
            }
            self.0.push(low | 0x80);
        }
    }
}

/// Reads fields from the front of a buffer.
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], WireError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(WireError::Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(WireError::Truncated)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(crate) fn i8(&mut self) -> Result<i8, WireError> {
        self.fixed().map(i8::from_be_bytes)
    }

    pub fn i16(&mut self) -> Result<i16, WireError> {
        self.fixed().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32, WireError> {
        self.fixed().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, WireError> {
        self.fixed().map(i64::from_be_bytes)
    }

    pub fn topic_id(&mut self) -> Result<TopicId, WireError> {
        self.fixed().map(|bytes| TopicId::new(Uuid::from_bytes(bytes)))
    }

    pub fn string(&mut self) -> Result<&'a str, WireError> {
        self.nullable_string()?.ok_or(WireError::OutOfRange)
    }

    pub(crate) fn nullable_string(&mut self) -> Result<Option<&'a str>, WireError> {
        let Ok(length) = usize::try_from(self.i16()?) else { return Ok(None) };
        std::str::from_utf8(self.take(length)?).map(Some).map_err(|_| WireError::NotUtf8)
    }

    /// Reads a byte string. Null is returned as an empty slice.
    pub fn bytes(&mut self) -> Result<&'a [u8], WireError> {
        let length = usize::try_from(self.i32()?).unwrap_or(0);
        self.take(length)
    }

    pub(crate) fn compact_bytes(&mut self) -> Result<&'a [u8], WireError> {
        let length = self.array()?;
        self.take(length)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn compact_string(&mut self) -> Result<Option<&'a str>, WireError> {
        match self.unsigned()?.checked_sub(1) {
            None => Ok(None),
            Some(length) => std::str::from_utf8(self.take(length)?).map(Some).map_err(|_| WireError::NotUtf8),
        }
    }

    /// Reads the length of an array. Every element takes at least one byte, so a length beyond the remaining input is
    /// rejected before any memory is allocated.
    pub(crate) fn array(&mut self) -> Result<usize, WireError> {
        let length = self.unsigned()?.saturating_sub(1);
        if length > self.0.len() { Err(WireError::Truncated) } else { Ok(length) }
    }

    /// Calls `field` with each tagged field.
    pub(crate) fn tags(
        &mut self,
        mut field: impl FnMut(usize, Reader<'a>) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        for _ in 0..self.unsigned()? {
            let tag = self.unsigned()?;
            let length = self.unsigned()?;
            field(tag, Reader(self.take(length)?))?;
        }
        Ok(())
    }

    fn unsigned(&mut self) -> Result<usize, WireError> {
        let mut value = 0_u32;
        for shift in (0..32).step_by(7) {
            let [byte] = self.fixed()?;
            value |= u32::from(byte & 0x7f).checked_shl(shift).ok_or(WireError::OutOfRange)?;
            if byte < 0x80 {
                return usize::try_from(value).map_err(|_| WireError::OutOfRange);
            }
        }
        Err(WireError::OutOfRange)
    }
}
