//! Gives readers access to a log's leader epochs and arrival times, and checks batches against the leader epochs.

use bytes::Bytes;
use tidegate_types::batch::StoredBatches;
use tidegate_types::{BatchError, BatchHeader, LeaderEpoch, Offset, StoredBatch, Timestamp};

use super::LogReader;
use super::window::{ReadMode, ReadResult};
use crate::Error;
use crate::files::leader_epochs::FILE as EPOCHS_FILE;
use crate::segment::list::holding;

impl LogReader {
    /// The leader epochs of the log in their order, each with its first offset.
    pub fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.shared.epochs.load().entries().to_vec()
    }

    /// The leader epoch in which `offset` was written; `None` if the offset precedes the first epoch.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.shared.epochs.load().at(offset)
    }

    /// The time of the last append to the segment that has `offset`, if it is known.
    pub fn last_arrival(&self, offset: Offset) -> Option<Timestamp> {
        let segments = self.shared.segments.load();
        let arrivals = segments.get(holding(&segments, offset))?.arrivals.get();
        arrivals.is_known().then(|| Timestamp::from_millis(arrivals.last))
    }

    /// Checks batches that were read from this log: their CRCs, and their leader epochs, which no CRC covers.
    ///
    /// # Errors
    /// [`Error::Corrupt`]. The error's `position` is the start of the segment file, not the position of the damaged
    /// batch. Its `reason` names the offset.
    pub fn verify(&self, batches: &Bytes) -> Result<(), Error> {
        self.check_each(batches, |batch| {
            batch.verify().map_err(|error| error.to_string())?;
            self.check_epoch(&batch.header)
        })
    }

    /// Checks the list of leader epochs against the batches on both sides of `offset`. Waits for the disk.
    ///
    /// # Errors
    /// Same as [`LogReader::verify`] and [`LogReader::read`].
    pub(crate) fn verify_epochs_at(&self, offset: Offset, log_end: Offset) -> Result<(), Error> {
        for start in [offset.saturating_sub(1), offset].into_iter().filter(|start| *start < log_end) {
            if let ReadResult::Batches { bytes, .. } = self.read(start, log_end, 1, ReadMode::Blocking)? {
                self.check_each(&bytes, |batch| self.check_epoch(&batch.header))?;
            }
        }
        Ok(())
    }

    /// Checks that a batch's leader epoch is the one that the log's epoch list gives for its first offset. Later
    /// offsets are not checked, because an empty placeholder batch can span several epochs.
    fn check_epoch(&self, header: &BatchHeader) -> Result<(), String> {
        let epochs = self.shared.epochs.load();
        let last = if header.record_count > 0 { header.last_offset() } else { header.first_offset() };

        let mut listed = [header.first_offset(), last].into_iter().filter_map(|offset| epochs.at(offset));
        match listed.find(|epoch| epoch.get() != header.leader_epoch) {
            Some(epoch) => {
                Err(format!("the batch has leader epoch {}, but {EPOCHS_FILE} says {epoch}", header.leader_epoch))
            }
            None => Ok(()),
        }
    }

    fn check_each(&self, batches: &Bytes, check: impl Fn(&StoredBatch) -> Result<(), String>) -> Result<(), Error> {
        let mut offset = self.log_start();
        let check = |batch: Result<StoredBatch, BatchError>| {
            let batch = batch.map_err(|error| error.to_string())?;
            offset = batch.header.first_offset();
            check(&batch)
        };

        StoredBatches::new(batches.clone()).try_for_each(check).map_err(|reason| {
            let segments = self.segments();
            let path = segments.get(holding(&segments, offset)).map(|segment| segment.path.clone()).unwrap_or_default();
            Error::Corrupt { path, position: 0, reason: format!("the batch at offset {offset}: {reason}") }
        })
    }
}
