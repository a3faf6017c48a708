//! Tracks one log's open and aborted transactions and its last stable offset. The state is derived entirely from the
//! log's batches, and this module does no I/O. A *plain* record is one that is not part of a transaction.
//!
//! ```text
//!   plain │ A │ B │ abort A │ plain │ commit B │ C │ plain │ commit C
//!                                   ^          ^           ^
//!                          records end    last stable    high watermark
//! ```
//!
//! The *stable ends* are the last stable offset and the end of the visible records below it. They depend only on the
//! batches below the high watermark. The writer runs ahead of the high watermark, so it remembers each change of the
//! stable ends until the checkpointed high watermark has passed that change.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;
use tidegate_types::{BatchHeader, Offset, Outcome, ProducerEpoch, Timestamp};

mod aborted;
mod encoding;

pub use aborted::AbortedTransaction;
pub(crate) use aborted::{AbortedBatches, AbortedList, INDEX_SUFFIX};

/// The maximum number of pending updates to the last stable offset. An update is pending until the high watermark
/// passes the transaction marker that caused it.
///
/// Beyond this limit, the oldest update takes effect early. That is safe, because a transaction's outcome is final
/// before any marker is written.
const CHANGES_MAX: usize = 1 << 18;

/// A transaction that has batches in a log, but no commit or abort marker yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The producer id and epoch of the transaction's last batch.
    pub producer: ProducerEpoch,
    /// The offset of the transaction's first record.
    pub first_offset: Offset,
    /// The offset after the transaction's last record.
    pub records_end: Offset,
    /// The largest timestamp in the transaction's last batch.
    pub max_timestamp: Timestamp,
}

/// Where a log ends for readers of committed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StableEnds {
    /// The last stable offset: the first offset of the oldest transaction whose commit or abort marker is not yet below
    /// the high watermark, or the high watermark if there is no such transaction.
    pub last_stable: Offset,
    /// The offset after the last record that read-committed readers can see: the last non-transactional or committed
    /// record below `last_stable`. It may be too high where records have been deleted.
    pub records_end: Offset,
}

impl StableEnds {
    /// The value that imposes no limit on read-committed readers, so that they can read up to the high watermark.
    const UNLIMITED: Self = Self { last_stable: Offset::MAX, records_end: Offset::MAX };
}

/// A change in how far read-committed readers can read. It takes effect once the high watermark reaches `from`.
#[derive(Debug, Clone, Copy)]
struct Change {
    from: Offset,
    limits: StableEnds,
}

#[derive(Debug, Clone)]
struct Open {
    transaction: OpenTransaction,
    /// The offset after the last non-transactional or committed record before this transaction's first record. The
    /// value can still rise while older transactions are open, because they may commit.
    records_before: Offset,
    /// The offsets at which this transaction's records ended when other transactions started. If this transaction
    /// commits while one of those is still open, read-committed readers see only the records that this transaction
    /// wrote before the open one started, and the matching offset says where those records end.
    earlier_ends: Vec<Offset>,
}

/// The length and CRC of the leading entries of a `.txnindex`, which has no checksum of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TxnIndexChecksum {
    pub(crate) bytes: u64,
    pub(crate) crc: u32,
}

/// The transaction state, shared with readers. Only the log's writer changes it, and the lock is never held during I/O.
pub(crate) type SharedTransactions = Arc<RwLock<Transactions>>;

/// A log's transaction state after all batches below `end`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Transactions {
    end: Offset,
    /// The offset after the last non-transactional or committed record.
    records_end: Offset,
    /// The open transactions, keyed by first offset.
    open: BTreeMap<Offset, Open>,
    /// The first offset of each producer's open transaction, by producer id, for lookups in `open`.
    first_offsets: HashMap<i64, Offset>,
    /// The offset since which at least one transaction has been open without interruption.
    busy_from: Offset,
    /// The recent changes in how far read-committed readers can read, oldest first. Empty until the log's first
    /// transaction.
    changes: VecDeque<Change>,
    pub(crate) aborted: AbortedList,
    /// The checksums of the `.txnindex` files that hold `aborted`, keyed by segment base offset.
    pub(crate) indexes: BTreeMap<Offset, TxnIndexChecksum>,
    /// How many times the transaction state has been replaced, as after a truncation. Readers retry if this changes
    /// during a read, because the same offsets may now hold different batches.
    pub(crate) generation: u64,
}

impl Transactions {
    /// The state of a log that has only non-transactional records, up to `end`.
    pub(crate) fn starting_at(end: Offset) -> Self {
        Self { end, records_end: end, ..Self::default() }
    }

    /// Creates the transaction state of a log that has no transactions. `empty` is the range of offsets at the end of
    /// the log that hold no records: it starts after the last record, and ends at the log end offset.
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

    /// The offset below which every transaction is known to be committed or aborted.
    pub(crate) fn decided_end(&self) -> Offset {
        self.open.keys().next().copied().unwrap_or(self.end)
    }

    /// The offset since which at least one transaction has been open without interruption; `None` if none is open now.
    pub(crate) fn busy_from(&self) -> Option<Offset> {
        (!self.open.is_empty()).then_some(self.busy_from)
    }

    /// Returns how far read-committed readers can read at `high_watermark`: the last stable offset, and the offset
    /// after the last record that they can see.
    ///
    /// If [`Transactions::acknowledge`] has already been called with a value above `high_watermark`, transactions whose
    /// marker lies between `high_watermark` and that value also count as finished.
    pub(crate) fn stable_ends(&self, high_watermark: Offset) -> StableEnds {
        let later = self.changes.partition_point(|change| change.from <= high_watermark);
        let limits = self.changes.get(later.saturating_sub(1)).map_or(self.idle_limits(), |change| change.limits);
        StableEnds {
            last_stable: limits.last_stable.min(high_watermark),
            records_end: limits.records_end.min(high_watermark),
        }
    }

    /// Returns how far read-committed readers can read while no transaction is open. The last stable offset imposes no
    /// limit then. If the log ends with offsets that readers never see, such as transaction markers, `records_end`
    /// points to where those begin.
    fn idle_limits(&self) -> StableEnds {
        let records_end = if self.records_end < self.end { self.records_end } else { Offset::MAX };
        StableEnds { records_end, ..StableEnds::UNLIMITED }
    }

    /// Notes that the high watermark has reached `high_watermark`, and drops the earlier values of the last stable
    /// offset that are no longer needed.
    pub(crate) fn acknowledge(&mut self, high_watermark: Offset) {
        while self.changes.get(1).is_some_and(|next| next.from <= high_watermark) {
            self.changes.pop_front();
        }
        if self.changes.capacity() > 4 * self.changes.len().max(256) {
            self.changes.shrink_to_fit();
        }
    }

    /// Updates the state for the next batch. For a transaction marker, `outcome` says whether it commits or aborts.
    pub(crate) fn note(&mut self, header: &BatchHeader, outcome: Option<Outcome>) {
        let first = header.first_offset();
        let end = end_of(header);
        if first > self.end {
            // Treat the gap as an empty batch, because a follower fills it with one and must reach the same state.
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

    /// Records that a non-transactional or committed batch ends at `end`.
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

/// The offset after a batch. Saturates instead of overflowing, because the header may be damaged.
pub(crate) fn end_of(header: &BatchHeader) -> Offset {
    header.last_offset().checked_add(1).unwrap_or(Offset::MAX)
}

/// Returns the offsets whose records compaction may have removed: those from `next`, the offset after the previous
/// batch, up to the start of the batch with `header`. If that batch has no records, its own offsets are included.
pub(crate) fn missing_offsets(next: Offset, header: &BatchHeader) -> Range<Offset> {
    next..if header.record_count == 0 { end_of(header) } else { header.first_offset() }
}
