//! Detects damage in a replica's log, both during normal reads and in a background scan that covers unread data.
//!
//! A damaged replica raises a fault. The node then resigns the partition's leadership and re-replicates the log
//! (`replica_manager/repair.rs`).

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_types::Offset;

use super::Partition;
use crate::faults::FaultKind;
use crate::limits::Limit;
use crate::stored::{Batches, ReadRange, find, read};

/// The batches that a log read returned, and the offset at which to continue.
#[derive(Debug)]
pub(crate) struct Found<T> {
    pub(crate) batches: T,
    /// The offset after the batches.
    pub(crate) next: Offset,
    /// Whether this node has checked the batches' CRCs.
    pub(crate) is_verified: bool,
}

impl Partition {
    /// Reads batches like [`read()`]. If the partition has other replicas, batches that are read into memory are also
    /// checked for damage.
    ///
    /// # Errors
    /// As [`read()`]. If [`Error::is_damage`] is true for the error, the records have to be read from another replica.
    /// [`Error::LeaderUnavailable`] if the log no longer contains the requested range. That can happen because a repair
    /// or a truncation shortens the log before the partition's offsets are updated.
    pub(crate) async fn read<T: Batches>(
        &self,
        range: ReadRange,
        in_flight: &Limit,
    ) -> Result<Option<Found<T>>, Error> {
        let found = read::<T>(&self.reader, range, in_flight).await;
        let has_others = !self.offsets().is_sole_replica();
        let found = if has_others { self.verified(found)? } else { found? };
        if range.from < range.to && found.as_ref().is_some_and(|(_, next)| *next <= range.from) {
            return Err(Error::LeaderUnavailable);
        }

        Ok(found.map(|(batches, next)| Found {
            is_verified: has_others && batches.in_memory().is_some(),
            batches,
            next,
        }))
    }

    /// Reads and verifies up to `max_bytes` of the batches between the offsets `from` and `end`. Returns `None` if
    /// `from` has been deleted.
    ///
    /// # Errors
    /// A disk error.
    pub(crate) async fn verify(
        &self,
        from: Offset,
        end: Offset,
        max_bytes: usize,
    ) -> Result<Option<(Bytes, Offset)>, Error> {
        self.verified(find(&self.reader, ReadRange::uncommitted(from, end, max_bytes)).await)
    }

    fn verified<T: Batches>(&self, found: Result<Option<(T, Offset)>, Error>) -> Result<Option<(T, Offset)>, Error> {
        let verified = found.and_then(|found| {
            if let Some(batches) = found.as_ref().and_then(|(batches, _)| batches.in_memory()) {
                self.reader.verify(batches)?;
            }
            Ok(found)
        });
        verified.inspect_err(|error| self.note_damage(error))
    }

    /// Marks the replica as damaged if `error` indicates damage. Errors from a closed partition are ignored, because
    /// its files may have been removed on purpose.
    pub(crate) fn note_damage(&self, error: &Error) {
        if self.is_open() && error.is_damage() && self.reporter.raise(FaultKind::ReplicaDamaged, error.to_string()) {
            tracing::error!(partition = %self.id, %error, "the replica is damaged");
        }
    }
}
