//! The leader epochs and the arrival times of a log, for its readers, and the check of batches against the epochs.

use bytes::Bytes;
use tidegate_types::batch::StoredBatches;
use tidegate_types::{BatchError, LeaderEpoch, Offset, StoredBatch, Timestamp};

use super::LogReader;
use crate::Error;
use crate::segment_list::holding;

impl LogReader {
    /// The leader epochs of the log in their order, each with its first offset.
    pub fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.shared.epochs.load().entries().to_vec()
    }

    /// The first offset of the epochs after `epoch`; `None` if no later leader has written yet.
    pub fn first_offset_after(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.shared.epochs.load().entries().iter().find(|(known, _)| *known > epoch).map(|(_, first)| *first)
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
    /// [`Error::Corrupt`]. Its position is the segment's start, and its reason has the offset.
    pub fn verify(&self, batches: &Bytes) -> Result<(), Error> {
        let epochs = self.shared.epochs.load();
        let mut offset = self.log_start();
        let check = |batch: Result<StoredBatch, BatchError>| {
            let batch = batch.map_err(|error| error.to_string())?;
            offset = batch.header.first_offset();
            batch.verify().map_err(|error| error.to_string())?;
            match epochs.at(offset).filter(|epoch| epoch.get() != batch.header.leader_epoch) {
                Some(epoch) => Err(format!("it has leader epoch {}, but the log's list of epochs says {epoch}", batch.header.leader_epoch)),
                None => Ok(()),
            }
        };

        StoredBatches::new(batches.clone()).try_for_each(check).map_err(|reason| {
            let segments = self.segments();
            let path = segments.get(holding(&segments, offset)).map(|segment| segment.path.clone()).unwrap_or_default();
            Error::Corrupt { path, position: 0, reason: format!("the batch at offset {offset}: {reason}") }
        })
    }
}
