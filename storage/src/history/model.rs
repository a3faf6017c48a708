//! The model that the crash tests compare a log with: which records were appended, which must survive a crash, and
//! which were deleted.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_types::ProducerSequence;

use super::{Check, ensure};

/// A record that the crash test has appended. Each record has a unique value, so that no two can be confused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Appended {
    pub(super) timestamp: i64,
    pub(super) key: Option<u8>,
    pub(super) value: Option<String>,
    pub(super) epoch: i32,
    /// The last offset of the batch that contains this record.
    pub(super) batch_end: u64,
    /// The batch's producer id, epoch and sequence. Set only on the first record of a batch.
    pub(super) producer: Option<ProducerSequence>,
    /// The record's arrival time, on a clock that never jumps.
    pub(super) arrival: i64,
    /// Whether this element stands for an offset gap rather than a record. The log must not return a record at this
    /// offset.
    pub(super) is_gap: bool,
}

impl Appended {
    /// An offset without a record.
    pub(super) fn gap(batch_end: u64, producer: Option<ProducerSequence>) -> Self {
        Self { timestamp: 0, key: None, value: None, epoch: 0, batch_end, producer, arrival: i64::MIN, is_gap: true }
    }
}

/// A record that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReadRecord {
    pub(super) offset: u64,
    pub(super) timestamp: i64,
    pub(super) key: Option<u8>,
    pub(super) value: Option<String>,
    pub(super) epoch: i32,
}

/// Bounds on what one compaction run may have removed. The test uses them to decide whether a record may be missing.
#[derive(Debug, Clone, Copy)]
pub(super) struct Compaction {
    /// No record from this offset on was compacted.
    pub(super) end: u64,
    pub(super) at: i64,
    /// The end of `delete.retention.ms` for the tombstones that this compaction run is the first to process. They must
    /// be kept until this time.
    pub(super) horizon: i64,
}

/// A truncation that the test has requested, kept so that the resulting log can be checked.
#[derive(Debug, Clone)]
pub(super) struct ExpectedTruncation {
    pub(super) to: u64,
    /// Whether all records were to be removed (`begin_at`).
    pub(super) is_all: bool,
    /// The offsets that were readable before the truncation.
    pub(super) readable: BTreeSet<u64>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    /// The appended records, indexed by offset. Records at or above `end` may or may not be in the log.
    pub(super) appended: Vec<Appended>,
    /// All appends below this offset have succeeded. A killed process loses none of them.
    pub(super) end: u64,
    /// All records below this offset are synced. No crash loses them.
    pub(super) synced_end: u64,
    pub(super) start: u64,
    /// The target offsets of trims whose outcome is unknown. After a restart, the log may start at any of them.
    pub(super) possible_starts: Vec<u64>,
    /// A truncation whose outcome is unknown. After a restart, the log may or may not be truncated.
    pub(super) possible_truncation: Option<ExpectedTruncation>,
    /// The batches with a producer id that the last truncation removed. Each is given as its producer id, epoch and
    /// sequence, and its number of records.
    pub(super) truncated: Vec<(ProducerSequence, u32)>,
    pub(super) compactions: Vec<Compaction>,
    /// Whether a sync may have failed. Unsynced records may then be gone even from the page cache.
    pub(super) has_failed_sync: bool,
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).unwrap()
}

impl Model {
    /// Updates which records the test expects after a crash. If only the process was killed, all written records must
    /// survive. After a power cut or a failed sync, only synced records must.
    pub(super) fn crash(&mut self, is_kill: bool) {
        if !is_kill || self.has_failed_sync {
            self.end = self.synced_end;
        }
        self.has_failed_sync = false;
    }

    /// Checks that the recovered log is in one of the possible states, and makes that state the expected one.
    pub(super) fn recovered(&mut self, start: u64, end: u64) -> Check {
        let Some(truncation) = self.possible_truncation.take() else { return self.opened(start, end) };
        let mut before = self.clone();
        let mut after = self.clone();
        match (before.opened(start, end), after.truncate(&truncation, start, end)) {
            (before, Ok(())) => {
                if before.is_ok() {
                    // Both states are the same but for the producers.
                    after.truncated.clear();
                }
                *self = after;
                Ok(())
            }
            (Ok(()), Err(_)) => {
                *self = before;
                Ok(())
            }
            (Err(before), Err(after)) => {
                Err(format!("neither the log before the truncation ({before}) nor the log after it ({after})"))
            }
        }
    }

    fn opened(&mut self, start: u64, end: u64) -> Check {
        ensure!(end >= self.end, "all records below {} must remain, but the log ends at {end}", self.end);
        ensure!(
            end <= self.appended.len() as u64,
            "no record was ever written from {} on, but the log ends at {end}",
            self.appended.len()
        );
        let batch_end = end.checked_sub(1).map(|last| self.appended[index(last)].batch_end + 1);
        ensure!(batch_end.is_none_or(|batch_end| batch_end == end), "the log ends at {end}, within a batch");
        ensure!(
            start == self.start || self.possible_starts.contains(&start),
            "the log starts at {start}, not at {} nor at any of {:?}",
            self.start,
            self.possible_starts
        );
        self.appended.truncate(index(end));
        self.end = end;
        self.synced_end = end;
        self.start = start;
        self.possible_starts.clear();
        Ok(())
    }

    /// Checks that the log's offset range, `start` to `end`, is a valid result of `truncation`, and updates the
    /// expected state.
    pub(super) fn truncate(&mut self, truncation: &ExpectedTruncation, start: u64, end: u64) -> Check {
        let ExpectedTruncation { to, is_all, readable } = truncation;
        let batch_end = |offset: &u64| self.appended[index(*offset)].batch_end + 1;
        let kept_end = readable.iter().map(batch_end).filter(|end| end <= to && !is_all).max();
        match kept_end {
            _ if *is_all => {
                ensure!((start, end) == (*to, *to), "a log that was to begin at {to} is from {start} to {end}")
            }
            Some(kept) => ensure!(
                start == self.start && (kept..=*to).contains(&end),
                "a log from {} was truncated to {to}, keeps records up to {kept}, and is from {start} to {end}",
                self.start
            ),
            None => ensure!(
                end <= *to && (start == end || start == self.start),
                "a log was truncated to {to}, keeps no record, and is from {start} to {end}"
            ),
        }
        let removed = (0..).zip(&self.appended).skip(if *is_all { 0 } else { index(end) });
        let sequenced = removed.filter_map(|(offset, first)| Some((first.producer?, first.batch_end + 1 - offset)));
        self.truncated = sequenced.map(|(producer, records)| (producer, u32::try_from(records).unwrap())).collect();
        self.appended.truncate(index(end));
        // `begin_at` may cut through a batch.
        self.appended
            .iter_mut()
            .rev()
            .take_while(|last| last.batch_end >= end)
            .for_each(|last| last.batch_end = end - 1);
        for offset in self.appended.len() as u64..end {
            self.appended.push(Appended::gap(offset, None));
        }
        // Compaction may have removed a record in favour of a later one that is now truncated. It stays removed.
        for (offset, appended) in (0..).zip(&mut self.appended).skip(index(start)) {
            if !readable.contains(&offset) {
                *appended = Appended::gap(appended.batch_end, appended.producer);
            }
        }
        self.compactions.iter_mut().for_each(|compaction| compaction.end = compaction.end.min(end));
        self.start = start;
        self.end = end;
        self.synced_end = end;
        self.possible_starts.clear();
        Ok(())
    }

    /// Adds records to the expected state before they are appended. Until the append succeeds, the log may or may not
    /// have them.
    pub(super) fn begin_append(&mut self, records: Vec<Appended>) {
        assert_eq!(self.appended.len() as u64, self.end, "a poisoned log takes no records");
        self.appended.extend(records);
        self.truncated.clear();
    }

    /// The latest arrival time among the records below offset `start`.
    pub(super) fn youngest(&self, start: u64) -> Option<i64> {
        let from = index(self.start);
        let to = index(start);
        self.appended[from..to.max(from)]
            .iter()
            .filter(|appended| !appended.is_gap)
            .map(|appended| appended.arrival)
            .max()
    }

    /// Removes the last append's records from the expected state, because the log rejected the append and wrote
    /// nothing.
    pub(super) fn refused(&mut self) {
        self.appended.truncate(index(self.end));
    }

    pub(super) fn finish_append(&mut self) {
        self.end = self.appended.len() as u64;
    }

    /// The records of all successful appends. The log must have each of them, unless the record has since been deleted
    /// or removed by compaction.
    fn written(&self) -> &[Appended] {
        &self.appended[..index(self.end)]
    }

    /// Whether a record is the one that was appended at its offset.
    pub(super) fn check_record(&self, read: &ReadRecord) -> Check {
        let appended = usize::try_from(read.offset).ok().and_then(|at| self.written().get(at));
        let is_same = appended.is_some_and(|appended| {
            !appended.is_gap
                && (appended.timestamp, appended.key, &appended.value, appended.epoch)
                    == (read.timestamp, read.key, &read.value, read.epoch)
        });
        ensure!(is_same, "read {read:?}, but {appended:?} was written at this offset");
        Ok(())
    }

    /// Returns the producer sequence, first offset and last offset of the last batch of each producer and idempotency
    /// key.
    pub(super) fn last_batches(&self) -> BTreeMap<i64, (ProducerSequence, u64, u64)> {
        let batches =
            (0..).zip(self.written()).filter_map(|(offset, first)| Some((first.producer?, offset, first.batch_end)));
        batches.map(|batch| (batch.0.id, batch)).collect()
    }

    /// The leader epoch of the record at an offset.
    pub(super) fn epoch_at(&self, offset: u64) -> Option<i32> {
        self.written().get(usize::try_from(offset).ok()?).map(|appended| appended.epoch)
    }

    /// No record from this offset on was compacted.
    fn compacted_below(&self) -> u64 {
        self.compactions.iter().map(|compaction| compaction.end).max().unwrap_or(0)
    }

    /// Whether compaction was allowed to remove the tombstone at `offset`. Removal takes two compaction runs: the first
    /// run that covers the tombstone starts its `delete.retention.ms` period, and a run after the end of that period
    /// may remove the tombstone.
    fn horizon_has_passed(&self, offset: u64) -> bool {
        let mut horizon = i64::MAX;
        self.compactions.iter().filter(|compaction| compaction.end > offset).any(|compaction| {
            let has_passed = compaction.at > horizon;
            horizon = horizon.min(compaction.horizon);
            has_passed
        })
    }

    /// Checks all records that were read from the log's start to its end.
    pub(super) fn check_all(&self, read: &[ReadRecord]) -> Check {
        for record in read {
            self.check_record(record)?;
        }
        ensure!(read.is_sorted_by(|a, b| a.offset < b.offset), "offsets do not rise");
        ensure!(read.first().is_none_or(|first| first.offset >= self.start), "a deleted record can be read");
        let compacted_below = self.compacted_below();
        // The last record of each key that compaction can have seen.
        let mut last: BTreeMap<u8, u64> = BTreeMap::new();
        for (offset, appended) in (0..compacted_below).zip(self.written()) {
            last.extend(appended.key.map(|key| (key, offset)));
        }
        let can_be_read = |offset: u64| read.binary_search_by_key(&offset, |record| record.offset).is_ok();
        for (offset, appended) in
            (0..).zip(self.written()).skip(index(self.start)).filter(|(_, appended)| !appended.is_gap)
        {
            let latest = appended.key.and_then(|key| last.get(&key).copied()).filter(|_| offset < compacted_below);
            if can_be_read(offset) {
                let came_back = latest.is_some_and(|latest| latest > offset && !can_be_read(latest));
                ensure!(!came_back, "{appended:?} at {offset} came back: the tombstone at {latest:?} is gone");
                continue;
            }
            ensure!(offset < compacted_below, "{appended:?} at {offset} is missing");
            if latest == Some(offset) {
                ensure!(
                    appended.value.is_none() && self.horizon_has_passed(offset),
                    "the last record of its key is missing: {appended:?} at {offset}"
                );
            }
        }
        Ok(())
    }
}
