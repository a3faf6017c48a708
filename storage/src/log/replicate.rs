//! The follower's write path: appends the leader's batches with their original offsets and leader epochs.
//!
//! A follower first finds where its log diverges from the leader's. It asks the leader for the end offset of the
//! follower's last epoch ([`PartitionLog::last_epoch`], [`PartitionLog::epoch_end`]), passes the response to
//! [`PartitionLog::truncate_to_epoch_end`], and repeats this until no epoch is left to ask for. It then appends what
//! the leader sends ([`PartitionLog::append_replicated`]) and deletes its records below the leader's log start offset.
//! If the leader's log starts after the follower's ends, the follower starts over at that offset
//! ([`PartitionLog::begin_at`]).
//!
//! Compaction removes batches from the leader's log, which leaves offset gaps. The follower fills each gap with a batch
//! without records, so its active segment never has gaps. A gap in the active segment therefore reveals a damaged
//! offset. A CRC check would not find that damage, because no CRC covers offsets.

use std::collections::HashSet;
use std::ops::Range;

use tidegate_types::{BatchHeader, LeaderEpoch, Offset, SequencedBatch, Timestamp};

use super::PartitionLog;
use crate::Error;
use crate::transactions::{end_of, missing_offsets};

/// The maximum number of offset gaps that a follower remembers. A gap in the leader's compacted log can make the
/// follower truncate and fetch again. The follower remembers the gap so as not to truncate twice for it.
const PASSED_GAPS_MAX: usize = 1024;

impl PartitionLog {
    /// The last leader epoch of this log.
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// Returns `epoch` and its end offset: the first offset of the next epoch, or the log end offset. If the log does
    /// not have `epoch`, returns the closest earlier epoch instead. Returns `None` if `epoch` is later than all of the
    /// log's epochs.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_of(epoch, self.log_end)
    }

    /// Checks the leader epoch list against the batches on both sides of `offset`. The check is needed because the list
    /// decides which records a replica keeps, but has no checksum.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if they differ; [`Error::Io`].
    pub fn verify_epochs_at(&self, offset: Offset) -> Result<(), Error> {
        self.reader().verify_epochs_at(offset, self.log_end)
    }

    /// The offset to which [`PartitionLog::truncate_to_epoch_end`] would truncate, given this response from the leader.
    pub fn truncation_point(&self, (epoch, leader_end): (LeaderEpoch, Offset)) -> Offset {
        self.epoch_end(epoch).map_or(self.log_end, |(_, own_end)| own_end.min(leader_end))
    }

    /// Truncates a follower's log according to the leader's [`PartitionLog::epoch_end`] result. Returns the next epoch
    /// to ask the leader for, or `None` if both logs now match up to this log's end.
    ///
    /// # Errors
    /// Same as [`PartitionLog::truncate_to`].
    pub fn truncate_to_epoch_end(
        &mut self,
        (epoch, leader_end): (LeaderEpoch, Offset),
    ) -> Result<Option<LeaderEpoch>, Error> {
        // The remembered gaps do not apply to a new leader, which may have compacted less.
        self.passed_gaps.clear();
        let Some((own_epoch, _)) = self.epoch_end(epoch) else { return Ok(None) };
        self.truncate_to(self.truncation_point((epoch, leader_end)))?;
        // Not always `own_epoch`: the truncation may have removed all its records.
        Ok(if own_epoch == epoch { None } else { self.last_epoch() })
    }

    /// Appends the leader's batches to a follower's log, at their original offsets. Offsets must increase, and leader
    /// epochs must not decrease. If the batches have offset gaps, call [`PartitionLog::go_back_for_gap`] first.
    ///
    /// The first batch may straddle this log's end offset, which happens when the leader's log starts within a batch.
    /// That batch then replaces the records that it overlaps.
    ///
    /// # Errors
    /// [`Error::OutOfSequence`] if the batches do not continue this log. None of them was written, but the log may have
    /// been truncated, so fetch again from [`PartitionLog::log_end`].
    ///
    /// Other errors are those of [`PartitionLog::append`]. Some batches may then have been written already.
    pub fn append_replicated(&mut self, batches: &[SequencedBatch]) -> Result<(), Error> {
        self.check_poison()?;
        if let Some(first) = batches.first().map(|batch| &batch.header)
            && first.first_offset() < self.log_end
            && first.last_offset() >= self.log_end
        {
            self.truncate_to(first.first_offset())?;
            if self.log_end < first.first_offset() {
                // The leader may have records between the new log end and this batch.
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

    /// Like [`PartitionLog::append_replicated`], for batches that the leader received `age_ms` ago. Retention measures
    /// their age from that time.
    ///
    /// # Errors
    /// Same as [`PartitionLog::append_replicated`].
    pub fn append_aged(&mut self, batches: &[SequencedBatch], age_ms: u64) -> Result<(), Error> {
        let now = self.now.wall;
        self.now.wall = Timestamp::from_millis(now.millis().saturating_sub_unsigned(age_ms).max(0));
        let appended = self.append_replicated(batches);
        self.now.wall = now;
        appended
    }

    /// Truncates this follower's log if the leader's next batches have an offset gap while the follower has an open
    /// transaction.
    ///
    /// The leader's compaction may have removed that transaction's marker in the gap. Returns whether the log was
    /// truncated. If so, the follower fetches again and receives the transaction in its compacted form.
    ///
    /// # Errors
    /// Same as [`PartitionLog::append_replicated`].
    pub fn go_back_for_gap(&mut self, batches: &[SequencedBatch]) -> Result<bool, Error> {
        // Truncating at this transaction's first offset could remove an older transaction's marker and reopen it.
        let busy_from = self.shared.transactions.read().busy_from();
        let Some((gap, busy_from)) = self.gap_in_transaction(batches).zip(busy_from) else { return Ok(false) };
        self.truncate_to(busy_from.max(self.log_start()).min(self.log_end.saturating_sub(1)))?;

        self.passed_gaps.insert(0, gap);
        self.passed_gaps.truncate(PASSED_GAPS_MAX);
        Ok(true)
    }

    /// Finds the first offset gap in the leader's `batches` at which this follower has an open transaction. The
    /// leader's compaction may have removed that transaction's commit or abort marker there.
    ///
    /// A gap is skipped if the follower has already truncated and fetched again because of it.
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

    /// Checks that the leader's batches are in order, and puts a batch without records into each offset gap left by
    /// compaction.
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
            // Compaction keeps the timestamp of a batch that it has emptied. In a segment without gaps, that timestamp
            // would be mistaken for a record's.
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

    /// Counts the leading batches that can be written together, because they share a leader epoch and fit into one
    /// segment. Returns at least 1.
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

/// Builds a batch that has no records but covers the offsets from `first` to `last`, so that a follower's log has no
/// offset gap. If the new batch replaces one of the leader's batches, it keeps the replaced batch's producer id, epoch
/// and sequence.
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
