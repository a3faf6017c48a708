//! What a follower writes: the leader's batches, at the leader's offsets and with its epochs.
//!
//! A follower first finds out where its log and the leader's part. It asks the leader for the end of its own last epoch
//! ([`PartitionLog::last_epoch`], [`PartitionLog::epoch_end`]), passes the answer to
//! [`PartitionLog::truncate_to_epoch_end`], and repeats this until no epoch is left to ask for. Then it appends what
//! the leader sends ([`PartitionLog::append_replicated`]) and trims its log to the leader's log start. If the leader's
//! log starts behind the follower's end, the follower begins there ([`PartitionLog::begin_at`]).
//!
//! Compaction removes batches from the leader's log, so offsets may be missing between two batches. An empty batch
//! fills each such gap. Therefore the active segment never has gaps, and a gap there is damage: no CRC covers offsets.

use std::collections::HashSet;
use std::ops::Range;

use tidegate_types::{BatchHeader, LeaderEpoch, Offset, SequencedBatch, Timestamp};

use super::PartitionLog;
use crate::Error;
use crate::transactions::{end_of, missing_offsets};

/// The most gaps that a follower remembers.
const PASSED_GAPS_MAX: usize = 1024;

impl PartitionLog {
    /// The last leader epoch of this log.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// Where the records of `epoch` end: at the first offset of the next epoch, or at the log's end. If the log has no
    /// such epoch, the answer is for the largest smaller one, which is returned as well. `None` if `epoch` is larger
    /// than all epochs of the log.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_of(epoch, self.log_end)
    }

    /// Checks the list of epochs against the batches on both sides of `offset`. The list has no checksum, and it
    /// decides which records a replica keeps.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if they differ; [`Error::Io`].
    pub fn verify_epochs_at(&self, offset: Offset) -> Result<(), Error> {
        self.reader().verify_epochs_at(offset, self.log_end)
    }

    /// The offset from which [`PartitionLog::truncate_to_epoch_end`] removes the records for this answer of the leader.
    pub fn truncation_point(&self, (epoch, leader_end): (LeaderEpoch, Offset)) -> Offset {
        self.epoch_end(epoch).map_or(self.log_end, |(_, own_end)| own_end.min(leader_end))
    }

    /// Truncates a follower's log by the leader's answer to [`PartitionLog::epoch_end`]. Returns the next epoch to ask
    /// the leader for; `None` if both logs are the same up to this log's end.
    ///
    /// # Errors
    /// As [`PartitionLog::truncate_to`].
    pub fn truncate_to_epoch_end(
        &mut self,
        (epoch, leader_end): (LeaderEpoch, Offset),
    ) -> Result<Option<LeaderEpoch>, Error> {
        // Another leader may have compacted less.
        self.passed_gaps.clear();
        let Some((own_epoch, _)) = self.epoch_end(epoch) else { return Ok(None) };
        self.truncate_to(self.truncation_point((epoch, leader_end)))?;
        // Not always `own_epoch`: the truncation may have removed all its records.
        Ok(if own_epoch == epoch { None } else { self.last_epoch() })
    }

    /// Appends batches from the leader at their own offsets. Offsets must rise, and epochs must not fall. The first
    /// batch may begin before [`PartitionLog::log_end`] if it also holds that offset: it then replaces the end of this
    /// log. This happens if the leader's log starts within a batch. No epoch tells whether records before the leader's
    /// log start are the same.
    ///
    /// If they have gaps, the caller uses [`PartitionLog::go_back_for_gap`] first.
    ///
    /// The batches may take several writes. After an error [`PartitionLog::log_end`] says how many of them were
    /// written.
    ///
    /// # Errors
    /// [`Error::OutOfSequence`] if the batches do not fit this log. None of them was written, but the end of the log
    /// may have been removed. The follower has to fetch again from [`PartitionLog::log_end`]. Otherwise as
    /// [`PartitionLog::append`].
    pub fn append_replicated(&mut self, batches: &[SequencedBatch]) -> Result<(), Error> {
        self.check_poison()?;
        if let Some(first) = batches.first().map(|batch| &batch.header)
            && first.first_offset() < self.log_end
            && first.last_offset() >= self.log_end
        {
            self.truncate_to(first.first_offset())?;
            if self.log_end < first.first_offset() {
                // The leader may have records in between.
                let reason = format!(
                    "the log was truncated to offset {}, before the batch at {}",
                    self.log_end,
                    first.first_offset()
                );
                return Err(Error::OutOfSequence { reason });
            }
        }
        let batches = self.without_gaps(batches)?;
        if let Some(gap) = self.gap_in_transaction(&batches) {
            let reason = format!("offset {} is missing, and may have ended an open transaction", gap.start);
            return Err(Error::OutOfSequence { reason });
        }
        let mut rest = batches.as_slice();
        while let Some(first) = rest.first() {
            let (write, later) = rest.split_at(self.one_write(rest));
            self.begin_epoch(LeaderEpoch::new(first.header.leader_epoch))?;
            self.append(write)?;
            rest = later;
        }
        Ok(())
    }

    /// As [`PartitionLog::append_replicated`], for batches that the leader got `age_ms` ago. Retention counts from
    /// then.
    ///
    /// # Errors
    /// As [`PartitionLog::append_replicated`].
    pub fn append_aged(&mut self, batches: &[SequencedBatch], age_ms: u64) -> Result<(), Error> {
        let now = self.now.wall;
        self.now.wall = Timestamp::from_millis(now.millis().saturating_sub_unsigned(age_ms).max(0));
        let appended = self.append_replicated(batches);
        self.now.wall = now;
        appended
    }

    /// Truncates the log if the leader's next batches have a gap behind an open transaction, whose marker compaction
    /// may have removed. Returns whether it has done so. The follower then fetches again, and gets the transaction as
    /// compaction has left it.
    ///
    /// # Errors
    /// As [`PartitionLog::append_replicated`].
    pub fn go_back_for_gap(&mut self, batches: &[SequencedBatch]) -> Result<bool, Error> {
        // A cut at the transaction's own start could open an older one again.
        let busy_from = self.shared.transactions.read().busy_from();
        let Some((gap, busy_from)) = self.gap_in_transaction(batches).zip(busy_from) else { return Ok(false) };
        self.truncate_to(busy_from.max(self.log_start()).min(self.log_end.saturating_sub(1)))?;

        self.passed_gaps.insert(0, gap);
        self.passed_gaps.truncate(PASSED_GAPS_MAX);
        Ok(true)
    }

    /// The first gap in `batches` that may have had the marker of a transaction which is open in this log.
    ///
    /// Compaction removes a marker only after the transactional batches before it. So a gap has no marker of a batch
    /// that the same leader has sent with the gap, or later. Therefore no gap makes a follower go back twice.
    fn gap_in_transaction(&self, batches: &[SequencedBatch]) -> Option<Range<Offset>> {
        let transactions = self.shared.transactions.read();
        let mut ended = HashSet::new();
        let mut next = self.log_end;
        for SequencedBatch { header, .. } in batches {
            if ended.len() == transactions.all_open().len() {
                break;
            }

            let gap = missing_offsets(next, header);
            let covers = |passed: &Range<Offset>| passed.start <= gap.start && gap.end <= passed.end;
            if !gap.is_empty() && !self.passed_gaps.iter().any(covers) {
                return Some(gap);
            }
            if header.is_marker() && transactions.open(header.producer_id).is_some() {
                ended.insert(header.producer_id);
            }
            next = end_of(header);
        }
        None
    }

    /// Checks the order of the batches and puts an empty batch into each gap.
    fn without_gaps(&self, batches: &[SequencedBatch]) -> Result<Vec<SequencedBatch>, Error> {
        let mut end = self.log_end;
        let mut epoch = self.epochs.latest().unwrap_or(LeaderEpoch::ZERO);
        let mut all = Vec::with_capacity(batches.len());
        for batch in batches {
            let header = &batch.header;
            let first = header.first_offset();
            let after = header.last_offset().checked_add(1);
            let Some(after) = after.filter(|_| first >= end && header.leader_epoch >= epoch.get()) else {
                let reason = format!(
                    "a batch has offsets {first} to {} and epoch {}, but offset {end} and epoch {epoch} come next",
                    header.last_offset(),
                    header.leader_epoch,
                    epoch = epoch.get()
                );
                return Err(Error::OutOfSequence { reason });
            };
            epoch = LeaderEpoch::new(header.leader_epoch);
            if first > end {
                all.push(empty_batch(end, first.saturating_sub(1), epoch, None)?);
            }
            // Compaction keeps the timestamp of a batch that it has emptied. In a segment without gaps it would pass
            // for a record's.
            let is_empty = header.record_count == 0;
            all.push(if is_empty {
                empty_batch(first, header.last_offset(), epoch, Some(header))?
            } else {
                batch.clone()
            });
            end = after;
        }
        Ok(all)
    }

    /// How many of the first batches can be written together: they have one epoch and fit one segment. At least one.
    fn one_write(&self, batches: &[SequencedBatch]) -> usize {
        let first = &batches[0].header;
        let mut bytes = 0;
        let fits = |batch: &&SequencedBatch| {
            bytes += batch.len() as u64;
            let offsets = batch.header.last_offset().since(first.first_offset());
            batch.header.leader_epoch == first.leader_epoch
                && bytes <= self.config.segment_bytes
                && offsets < u64::from(i32::MAX.unsigned_abs())
        };
        batches.iter().take_while(fits).count().max(1)
    }
}

/// A batch without records for the offsets from `first` to `last`, with the producer of the batch that it replaces.
fn empty_batch(
    first: Offset,
    last: Offset,
    epoch: LeaderEpoch,
    replaced: Option<&BatchHeader>,
) -> Result<SequencedBatch, Error> {
    SequencedBatch::without_records(first, last, epoch, replaced).ok_or_else(|| Error::OutOfSequence {
        reason: format!("offsets {first} to {last} are missing, more than a segment can have"),
    })
}
