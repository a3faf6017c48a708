//! The transactions of one log. All of this follows from the log's batches, and nothing here does I/O.
//!
//! ```text
//!   plain │ A │ B │ abort A │ plain │ commit B │ C │ plain │ commit C
//!                                   ^          ^           ^
//!                          records end    last stable    high watermark
//! ```
//!
//! The stable ends for a high watermark depend only on the batches below it. The writer is ahead of the high watermark,
//! so it keeps each change of these ends until the saved high watermark has passed it.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;
use tidegate_types::{BatchHeader, Offset, Outcome, ProducerEpoch, Timestamp};

mod aborted;
mod encoding;

pub use aborted::AbortedTransaction;
pub(crate) use aborted::{AbortedBatches, AbortedList, INDEX_SUFFIX};

/// The most changes that are kept. Beyond it, the oldest marker counts as acknowledged. Its outcome is final, because
/// the coordinator saves the decision first.
const CHANGES_MAX: usize = 1 << 18;

/// A transaction that has batches in a log, and no marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The producer of its last batch.
    pub producer: ProducerEpoch,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset after its last record.
    pub records_end: Offset,
    /// The largest timestamp of its last batch.
    pub max_timestamp: Timestamp,
}

/// Where a log ends for readers of committed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StableEnds {
    /// The first offset of the oldest transaction without a marker below the high watermark; without such a
    /// transaction, the high watermark.
    pub last_stable: Offset,
    /// The offset after the last plain or committed record below `last_stable`. Deleted offsets may count as records.
    pub records_end: Offset,
}

impl StableEnds {
    /// Both ends follow the high watermark.
    const UNLIMITED: Self = Self { last_stable: Offset::MAX, records_end: Offset::MAX };
}

/// The limits of the stable ends for high watermarks from `from` on.
#[derive(Debug, Clone, Copy)]
struct Change {
    from: Offset,
    limits: StableEnds,
}

#[derive(Debug, Clone)]
struct Open {
    transaction: OpenTransaction,
    /// The end of the plain and committed records before it. Records before an older open transaction may count only
    /// for that one.
    records_before: Offset,
    /// The ends of its earlier batches after which another transaction has begun.
    earlier_ends: Vec<Offset>,
}

/// Describes the first entries of a `.txnindex`, which has no checksum of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TxnIndexChecksum {
    pub(crate) bytes: u64,
    pub(crate) crc: u32,
}

/// Only the log's writer changes the transactions. Nobody holds the lock during I/O.
pub(crate) type SharedTransactions = Arc<RwLock<Transactions>>;

/// The state after the batches below `end`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Transactions {
    end: Offset,
    /// The offset after the last plain or committed record.
    records_end: Offset,
    /// By first offset.
    open: BTreeMap<Offset, Open>,
    /// The keys of `open`, by producer id.
    first_offsets: HashMap<i64, Offset>,
    /// Since this offset, there has always been an open transaction.
    busy_from: Offset,
    /// Empty until the first transaction.
    changes: VecDeque<Change>,
    pub(crate) aborted: AbortedList,
    /// The indexes that hold `aborted`, by the base offsets of their segments.
    pub(crate) indexes: BTreeMap<Offset, TxnIndexChecksum>,
    /// How often the state was replaced. Offsets may have got other batches then.
    pub(crate) generation: u64,
}

impl Transactions {
    /// The state after plain records up to `end`.
    pub(crate) fn starting_at(end: Offset) -> Self {
        Self { end, records_end: end, ..Self::default() }
    }

    /// The state of a log without transactions whose last offsets have no records.
    pub(crate) fn ending_with(empty: Range<Offset>) -> Self {
        Self { end: empty.end, records_end: empty.start, ..Self::default() }
    }

    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn records_end(&self) -> Offset {
        self.records_end
    }

    /// Whether the log has had a transaction.
    pub(crate) fn is_used(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The open transactions, oldest first.
    pub(crate) fn all_open(&self) -> impl ExactSizeIterator<Item = OpenTransaction> {
        self.open.values().map(|open| open.transaction)
    }

    pub(crate) fn open(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.open.get(self.first_offsets.get(&producer_id)?).map(|open| open.transaction)
    }

    /// The outcomes of all batches below this offset are known.
    pub(crate) fn decided_end(&self) -> Offset {
        self.open.keys().next().copied().unwrap_or(self.end)
    }

    /// The last offset at which no transaction was open; `None` if none is open now.
    pub(crate) fn busy_from(&self) -> Option<Offset> {
        (!self.open.is_empty()).then_some(self.busy_from)
    }

    /// Markers below the offset of [`Transactions::acknowledge`] count for any high watermark.
    pub(crate) fn stable_ends(&self, high_watermark: Offset) -> StableEnds {
        let later = self.changes.partition_point(|change| change.from <= high_watermark);
        let limits = self.changes.get(later.saturating_sub(1)).map_or(self.idle_limits(), |change| change.limits);
        StableEnds {
            last_stable: limits.last_stable.min(high_watermark),
            records_end: limits.records_end.min(high_watermark),
        }
    }

    /// The limits while no transaction is open.
    fn idle_limits(&self) -> StableEnds {
        let records_end = if self.records_end < self.end { self.records_end } else { Offset::MAX };
        StableEnds { records_end, ..StableEnds::UNLIMITED }
    }

    /// Forgets what only lower high watermarks need.
    pub(crate) fn acknowledge(&mut self, high_watermark: Offset) {
        while self.changes.get(1).is_some_and(|next| next.from <= high_watermark) {
            self.changes.pop_front();
        }
        if self.changes.capacity() > 4 * self.changes.len().max(256) {
            self.changes.shrink_to_fit();
        }
    }

    /// Notes the next batch. `outcome` is what it says if it is a marker.
    pub(crate) fn note(&mut self, header: &BatchHeader, outcome: Option<Outcome>) {
        let first = header.first_offset();
        let end = end_of(header);
        if first > self.end {
            // A follower fills this gap with an empty batch, and must get the same ends.
            self.note_plain(self.end..first);
        }
        if !header.is_transactional() {
            // Compaction and restores leave empty batches, also in the place of markers.
            if header.record_count != 0 {
                self.records_end = end;
            }
            return self.note_plain(first..end);
        }

        if !self.is_used() {
            self.changes.push_back(Change { from: Offset::ZERO, limits: self.idle_limits() });
        }
        self.end = end;
        match outcome {
            Some(outcome) => self.note_marker(header, outcome),
            None if header.is_control() => {}
            None => self.note_records(header),
        }

        let limits = match self.open.first_key_value() {
            Some((first, oldest)) => StableEnds { last_stable: *first, records_end: oldest.records_before },
            None => self.idle_limits(),
        };
        self.change_after(first, limits);
    }

    fn note_plain(&mut self, offsets: Range<Offset>) {
        self.end = offsets.end;
        if self.open.is_empty() {
            self.change_after(offsets.start, self.idle_limits());
        }
    }

    fn note_records(&mut self, header: &BatchHeader) {
        let first_offset = *self.first_offsets.entry(header.producer_id).or_insert(header.first_offset());
        let transaction = OpenTransaction {
            producer: ProducerEpoch { id: header.producer_id, epoch: header.producer_epoch },
            first_offset,
            records_end: self.end,
            max_timestamp: Timestamp::from_millis(header.max_timestamp),
        };
        let youngest = self.open.keys().next_back().copied();
        if youngest.is_none() {
            self.busy_from = first_offset;
        }

        let begun = Open { transaction, records_before: self.records_end, earlier_ends: Vec::new() };
        let open = self.open.entry(first_offset).or_insert(begun);
        if youngest >= Some(open.transaction.records_end) {
            open.earlier_ends.push(open.transaction.records_end);
        }
        open.transaction = transaction;
    }

    fn note_marker(&mut self, header: &BatchHeader, outcome: Outcome) {
        let producer_id = header.producer_id;
        let Some(ended) = self.first_offsets.remove(&producer_id).and_then(|first| self.open.remove(&first)) else {
            return;
        };
        let OpenTransaction { first_offset, records_end, .. } = ended.transaction;
        self.count_records(ended.records_before);

        if outcome == Outcome::Commit {
            ended.earlier_ends.into_iter().chain([records_end]).for_each(|end| self.count_records(end));
        } else {
            let marker_offset = header.first_offset();
            let last_stable = self.decided_end();
            self.aborted.push(AbortedTransaction { producer_id, first_offset, marker_offset, last_stable });
        }
    }

    /// Notes that a plain or committed batch ends at `end`.
    fn count_records(&mut self, end: Offset) {
        self.records_end = self.records_end.max(end);
        if let Some((_, next)) = self.open.range_mut(end..).next() {
            next.records_before = next.records_before.max(end);
        }
    }

    fn change_after(&mut self, offset: Offset, limits: StableEnds) {
        if self.changes.back().is_some_and(|last| last.limits != limits) {
            if self.changes.len() >= CHANGES_MAX {
                self.changes.pop_front();
            }
            self.changes.push_back(Change { from: offset.checked_add(1).unwrap_or(Offset::MAX), limits });
        }
    }
}

/// The offset after a batch whose header may be damaged.
pub(crate) fn end_of(header: &BatchHeader) -> Offset {
    header.last_offset().checked_add(1).unwrap_or(Offset::MAX)
}

/// The offsets from `next` to the end of a batch whose batches compaction may have removed.
pub(crate) fn missing_offsets(next: Offset, header: &BatchHeader) -> Range<Offset> {
    next..if header.record_count == 0 { end_of(header) } else { header.first_offset() }
}
