//! The body of a Kafka response, made of in-memory bytes and of file ranges that hold stored batches.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::protocol::Encodable;
use tidegate_cluster::{FileRange, FileRanges};

use super::produce;
use super::request::WireError;

/// Maximum size of one file range in a response body. The size is limited because each range is loaded into the page
/// cache as a whole.
const FILE_PART_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub enum Part {
    Bytes(Bytes),
    File(FileRange),
}

impl Part {
    fn len(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(range) => range.bytes(),
        }
    }
}

#[derive(Debug, Default)]
pub struct Body {
    parts: Vec<Part>,
    /// The in-memory tail of the body, which follows `parts`.
    end: BytesMut,
}

impl Body {
    pub fn of(response: &impl Encodable, version: i16) -> Result<Self, WireError> {
        let mut end = BytesMut::with_capacity(256);
        response.encode(&mut end, version).map_err(|error| WireError::Encoding(error.to_string()))?;
        Ok(Self { end, ..Self::default() })
    }

    /// As [`Body::of`], for a `Produce` response of any version.
    pub(crate) fn of_produce(response: &ProduceResponse, version: i16) -> Result<Self, WireError> {
        let mut end = BytesMut::with_capacity(256);
        produce::encode(response, version, &mut end).map_err(|error| WireError::Encoding(error.to_string()))?;
        Ok(Self { end, ..Self::default() })
    }

    /// Returns the buffer in which to append bytes to the body.
    pub fn bytes(&mut self) -> &mut BytesMut {
        &mut self.end
    }

    pub(crate) fn push_files(&mut self, files: &FileRanges) {
        self.close_end();
        self.parts.extend(files.pieces(FILE_PART_BYTES).map(Part::File));
    }

    pub(crate) fn len(&self) -> u64 {
        self.parts.iter().map(Part::len).sum::<u64>() + self.end.len() as u64
    }

    /// The number of the body's bytes that are in files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.parts.iter().filter(|part| matches!(part, Part::File(_))).map(Part::len).sum()
    }

    /// Overwrites the body's leading `i32`, to fill in the throttle time after the response was encoded.
    pub(crate) fn set_first_field(&mut self, value: i32) {
        self.close_end();
        if let Some(Part::Bytes(first)) = self.parts.first_mut() {
            *first = first.slice(size_of::<i32>()..);
            self.parts.insert(0, Part::Bytes(Bytes::copy_from_slice(&value.to_be_bytes())));
        }
    }

    pub(crate) fn into_parts(mut self) -> Vec<Part> {
        self.close_end();
        self.parts
    }

    fn close_end(&mut self) {
        if !self.end.is_empty() {
            self.parts.push(Part::Bytes(self.end.split().freeze()));
        }
    }
}
