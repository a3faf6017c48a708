//! The basic types of a queue's state. Types that derive `Serialize` are stored; see [`event`](super::event) before
//! changing them.

use std::num::NonZeroU64;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, PartitionIndex, Timestamp, TopicId};

/// The expiry time of a record that never expires.
pub(super) const NEVER: Timestamp = Timestamp::from_millis(i64::MAX);

/// A partition that a queue reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SourceId {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// Whether the partition contains the queue's dead letters, which are read only when an operator asks for their
    /// redelivery.
    pub has_dead_letters: bool,
}

/// The index of a source (a partition) within its queue. Indexes are never reused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SourceIndex(pub u32);

impl SourceIndex {
    pub(super) fn place(self) -> usize {
        let Self(index) = self;
        index as usize
    }
}

/// A record's location: its partition and offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address {
    pub source: SourceIndex,
    pub offset: Offset,
}

/// A record's delivery priority, from 0 to 9. The highest is delivered first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Priority(u8);

impl Priority {
    /// The priority of a record that does not specify one.
    pub const DEFAULT: Self = Self(4);
    /// The highest level. A queue that is not ordered by priority gives all records this level.
    pub const HIGHEST: Self = Self(9);

    /// Creates a priority; `None` if `level` is above 9.
    pub fn new(level: u8) -> Option<Self> {
        Some(Self(level)).filter(|priority| *priority <= Self::HIGHEST)
    }
}

/// Identifies a FIFO: a list of records that are delivered from the front.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum FifoId {
    /// The FIFO of one record key, identified by the hash of the topic and the key. Only one worker at a time can lease
    /// records from it, which keeps them in order.
    Key(NonZeroU64),
    /// A list of records with the same partition and priority, which need no ordering by key. Delayed and retried
    /// records have a separate list, with `is_due` set, which is delivered first.
    Unordered { source: SourceIndex, priority: Priority, is_due: bool },
}

impl FifoId {
    pub(super) fn is_key(self) -> bool {
        matches!(self, Self::Key(_))
    }

    pub(super) fn priority(self) -> Priority {
        match self {
            Self::Key(_) => Priority::HIGHEST,
            Self::Unordered { priority, .. } => priority,
        }
    }

    /// The FIFO to which a record from this FIFO returns for a retry.
    pub(super) fn for_retries(self) -> Self {
        match self {
            Self::Key(_) => self,
            Self::Unordered { source, priority, .. } => Self::Unordered { source, priority, is_due: true },
        }
    }
}

/// A delayed record that has never been delivered. Timers sort by their fields in declaration order, and replay depends
/// on that order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Timer {
    pub(super) due: Timestamp,
    // The record's partition. It is not combined with the offset in an `Address`, because padding would add 8 bytes.
    pub(super) source: SourceIndex,
    pub(super) offset: Offset,
    pub(super) expires: Timestamp,
    pub(super) key: Option<NonZeroU64>,
    pub(super) priority: Priority,
}

impl Timer {
    pub(super) fn address(&self) -> Address {
        Address { source: self.source, offset: self.offset }
    }

    pub(super) fn fifo(&self) -> FifoId {
        self.key.map_or(FifoId::Unordered { source: self.source, priority: self.priority, is_due: true }, FifoId::Key)
    }
}

/// The delivery state of a record that is leased to a worker, awaiting a retry, or being dead-lettered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InFlight {
    /// A number that increases with each new in-flight record. It orders the records in a FIFO, and tells two in-flight
    /// records apart if a seek makes the queue read the same offset again.
    pub(super) serial: u64,
    pub(super) fifo: FifoId,
    pub(super) expires: Timestamp,
    pub(super) stage: Stage,
    /// The number of the record's last lease.
    pub(super) lease: Option<u64>,
    pub(super) failures: u32,
    /// How many of the record's failed deliveries were caused by an expired lease.
    pub(super) timeouts: u32,
    /// The number of unsuccessful deliveries that did not count as failures.
    pub(super) postponements: u32,
    /// When the last unsuccessful delivery ended.
    pub(super) tried_at: Option<Timestamp>,
    /// The last error that a worker reported.
    pub(super) error: Option<Box<str>>,
}

impl InFlight {
    pub(super) fn new(serial: u64, fifo: FifoId, expires: Timestamp) -> Self {
        Self {
            serial,
            fifo: fifo.for_retries(),
            expires,
            stage: Stage::Ready,
            lease: None,
            failures: 0,
            timeouts: 0,
            postponements: 0,
            tried_at: None,
            error: None,
        }
    }

    pub(super) fn attempt(&self) -> Attempt {
        if self.tried_at.is_some() { Attempt::Retry } else { Attempt::First }
    }

    /// The record's position in its FIFO. Records with the same key keep their order. Other records take turns, so that
    /// one that is postponed again and again does not stay in front.
    pub(super) fn position(&self) -> Position {
        let has_turns = !self.fifo.is_key() && self.attempt() == Attempt::Retry;
        Position { round: if has_turns { self.postponements.saturating_add(1) } else { 0 }, serial: self.serial }
    }
}

/// The position of an in-flight record in its FIFO.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) round: u32,
    pub(super) serial: u64,
}

impl Position {
    pub(super) const FRONT: Self = Self { round: 0, serial: 0 };
    /// The position of the first retry in a FIFO that is not ordered by key.
    pub(super) const RETRIES: Self = Self { round: 1, serial: 0 };
    pub(super) const BACK: Self = Self { round: u32::MAX, serial: u64::MAX };
}

/// Whether a record has had an unsuccessful delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attempt {
    /// The record has never been delivered, or was released.
    First,
    /// The record has failed or was postponed.
    Retry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// The record can be delivered as soon as it reaches the front of its delivery list (FIFO).
    Ready,
    Leased {
        length_ms: u32,
    },
    /// The record is waiting for its backoff to end.
    Delayed {
        due: Timestamp,
        /// Whether the delay is the queue's backoff, as opposed to one that a worker chose.
        is_backoff: bool,
    },
    /// The record is waiting to be copied to the dead-letter topic.
    DeadLettering {
        reason: DeadReason,
    },
}

/// Why a record becomes a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeadReason {
    /// Delivery failed `max_deliveries` times.
    Failures,
    /// A worker rejected the record.
    Rejected,
    /// The record expired.
    Expired,
    /// The record's due time, expiry or priority cannot be parsed, or its delay is longer than its topic allows.
    InvalidHeader,
    /// Evaluating the queue's filter on the record was too expensive.
    FilterTooExpensive,
    /// An operator dead-lettered the record while it was waiting for a retry.
    Operator,
}

impl DeadReason {
    /// The reason's name, as written in dead-letter records.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Failures => "failures",
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::InvalidHeader => "invalid-header",
            Self::FilterTooExpensive => "filter-too-expensive",
            Self::Operator => "operator",
        }
    }
}

/// The data shared by all records that one receive request has leased.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) holder: Box<str>,
    pub(super) request: Option<u128>,
}

/// Whether a queue has read a range of offsets or has yet to read it.
///
/// Dead letters start with no mark. They become `Unread` if an operator asks for their redelivery, and `Read` if the
/// operator discards them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Mark {
    Unread,
    /// The range need not be read again, because each record in it is either tracked by the queue or finished.
    Read,
}

/// Why a record left the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// A worker acknowledged the record.
    Acknowledged,
    /// The record was dead-lettered.
    Dead,
    /// The record expired.
    Expired,
    /// Compaction removed the record.
    Compacted,
    /// The record was deleted from its log.
    Lost,
    /// The queue stopped tracking the record because of a seek. The seek either moved past the record, or moved back so
    /// that the record will be read again.
    Skipped,
    /// An operator or an application cancelled the record.
    Cancelled,
}

impl End {
    pub const ALL: [Self; 7] =
        [Self::Acknowledged, Self::Dead, Self::Expired, Self::Compacted, Self::Lost, Self::Skipped, Self::Cancelled];

    /// The label for this outcome in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Acknowledged => "acknowledged",
            Self::Dead => "dead",
            Self::Expired => "expired",
            Self::Compacted => "compacted",
            Self::Lost => "lost",
            Self::Skipped => "skipped",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The number of finished records, by how they finished.
pub type Totals = std::collections::BTreeMap<End, u64>;

/// Records that were deleted from a partition before the queue finished them, and whose loss has not been reported in
/// the dead-letter topic yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// A range that contains all the lost records.
    pub offsets: Range<Offset>,
    /// Identifies the loss report by a running count of the partition's lost records: if 5 were reported earlier and 3
    /// more are lost, this is `5..8`. Each lost offset that the queue had not read counts as one record.
    pub numbers: Range<u64>,
}

/// The number of a queue's unfinished records in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Records that a worker can receive now. If the queue orders by key, only the first record of each key counts.
    pub ready: usize,
    /// Records waiting for an earlier record with the same key.
    pub blocked: usize,
    /// Records waiting for their due time or backoff.
    pub delayed: usize,
    /// Records leased to workers.
    pub leased: usize,
    /// Records waiting to be copied to the dead-letter topic.
    pub dead_lettering: usize,
}

impl Counts {
    /// The total number of unfinished records.
    pub fn open(&self) -> usize {
        self.ready + self.blocked + self.delayed + self.leased + self.dead_lettering
    }
}
