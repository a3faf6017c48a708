//! Reads the states of streams and of their producers from the last records of their keys.

use tidegate_model::error::{Error, KeyError};
use tidegate_model::streams::StreamState;
use tidegate_storage::keys::KeyIndex;
use tidegate_storage::{ReadMode, ReadResult};
use tidegate_types::batch::Records;
use tidegate_types::record::stream::stream_of_producer;
use tidegate_types::{Codec, Key, Offset, StoredBatch};

/// With [`ReadMode::Cached`], a disk thread takes over once this many bytes have been read.
const INLINE_BYTES_MAX: usize = 512 << 10;

/// Reads the records at the ends of keys. Neighbouring records often share a batch, which is then read once.
pub(super) struct LastRecords<'i> {
    index: &'i KeyIndex,
    mode: ReadMode,
    read_bytes: usize,
    /// The batch that was read last, with the offset after it.
    batch: Option<(Records, Offset)>,
}

impl<'i> LastRecords<'i> {
    pub(super) fn new(index: &'i KeyIndex, mode: ReadMode) -> Self {
        Self { index, mode, read_bytes: 0, batch: None }
    }

    /// Reads the state of a key that ends at `key_end`. Calls must be in ascending order of `key_end`. Returns `None`
    /// if that needs a disk thread.
    pub(super) fn state(&mut self, key: &Key, key_end: Offset) -> Option<Result<Option<StreamState>, Error>> {
        if key_end == Offset::ZERO {
            return Some(Ok(None));
        }
        let offset = key_end.saturating_sub(1);
        if self.batch.as_ref().is_none_or(|(_, end)| offset >= *end) {
            match self.read(offset) {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
        Some(self.find(key, offset))
    }

    /// Reads the batch that holds `offset`, or the next one. Returns false if that needs a disk thread.
    fn read(&mut self, offset: Offset) -> Result<bool, Error> {
        self.batch = None;
        let (bytes, next_offset) = match self.index.log().read(offset, offset.next(), 1, self.mode)? {
            ReadResult::Batches { bytes, next_offset } if !bytes.is_empty() => (bytes, next_offset),
            ReadResult::Batches { .. } | ReadResult::Trimmed => return Ok(true),
            ReadResult::WouldBlock => return Ok(false),
        };

        self.read_bytes += bytes.len();
        let batch = StoredBatch::parse(&bytes)?;
        let is_slow = self.read_bytes > INLINE_BYTES_MAX || batch.header.codec() != Codec::None;
        if is_slow && self.mode == ReadMode::Cached {
            return Ok(false);
        }
        self.index.log().verify(&bytes)?;
        self.batch = Some((batch.records()?, next_offset));
        Ok(true)
    }

    fn find(&self, key: &Key, offset: Offset) -> Result<Option<StreamState>, Error> {
        let stream = stream_of_producer(key.as_bytes());
        let mut records = self.batch.iter().flat_map(|(records, _)| records.iter());
        let found = records.find(|record| record.as_ref().map_or(true, |record| record.offset == offset));
        match found.transpose()? {
            Some(record) if record.key == Some(stream.unwrap_or(key.as_bytes())) => {
                let missing = || Error::Internal(format!("the stream's record at offset {offset} has no valid state"));
                StreamState::of(&record).map(Some).ok_or_else(missing)
            }
            // Compaction has removed the records of a deleted stream, and the index has not been merged since.
            None if stream.is_some() => Ok(None),
            _ => {
                self.index.discard("it lists a record that the log does not have");
                Err(KeyError::Building.into())
            }
        }
    }
}
