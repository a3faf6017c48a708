//! The terms of a queue. Those with `Serialize` are stored: see [`event`](super::event).

use std::num::NonZeroU64;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, PartitionIndex, Timestamp, TopicId};

/// The expiry of a record that has none.
pub(super) const NEVER: Timestamp = Timestamp::from_millis(i64::MAX);

/// A partition that a queue reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SourceId {
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionIndex,
    /// Whether it has the queue's dead letters, which are read only after a redrive.
    pub has_dead_letters: bool,
}

/// The place of a source among those of its queue. It is never used again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SourceIndex(pub u32);

impl SourceIndex {
    pub(super) fn place(self) -> usize {
        let Self(index) = self;
        index as usize
    }
}

/// Where a record is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Address {
    /// Its partition.
    pub source: SourceIndex,
    /// Its offset.
    pub offset: Offset,
}

/// A level from 0 to 9. The highest goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Priority(u8);

impl Priority {
    /// The level of a record that names none.
    pub const DEFAULT: Self = Self(4);
    /// The highest level. A queue with another order treats all records as this.
    pub const HIGHEST: Self = Self(9);

    /// `None` above 9.
    pub fn new(level: u8) -> Option<Self> {
        Some(Self(level)).filter(|priority| *priority <= Self::HIGHEST)
    }
}

/// A line of records that are delivered from its front.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum FifoId {
    /// The records whose topic and key have this hash. One worker at a time gets its first records.
    Key(NonZeroU64),
    /// Records without an order. Those that were delayed or have failed are due, and go before the others.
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

    /// The lane to which a record of this one returns.
    pub(super) fn for_retries(self) -> Self {
        match self {
            Self::Key(_) => self,
            Self::Unordered { source, priority, .. } => Self::Unordered { source, priority, is_due: true },
        }
    }
}

/// A delayed record that no worker has had. Timers are ordered by their fields, and a replay depends on that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Timer {
    pub(super) due: Timestamp,
    // An `Address` would be padded, and take 8 bytes more.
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

/// A record that has left the backlog of its lane.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InFlight {
    /// Rises with each record that is tried. It orders a lane, and tells two lives of one address apart.
    pub(super) serial: u64,
    pub(super) fifo: FifoId,
    pub(super) expires: Timestamp,
    pub(super) stage: Stage,
    /// The number of its last lease.
    pub(super) lease: Option<u64>,
    pub(super) failures: u32,
    /// The failures that were leases which have run out.
    pub(super) timeouts: u32,
    /// What a worker has said last.
    pub(super) error: Option<Box<str>>,
}

impl InFlight {
    pub(super) fn new(serial: u64, fifo: FifoId, expires: Timestamp) -> Self {
        let fifo = fifo.for_retries();
        Self { serial, fifo, expires, stage: Stage::Ready, lease: None, failures: 0, timeouts: 0, error: None }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// It is delivered when it is first in its lane.
    Ready,
    Leased {
        length_ms: u32,
    },
    /// It waits for its backoff.
    Delayed {
        due: Timestamp,
    },
    /// It waits for its dead letter.
    DeadLettering {
        reason: DeadReason,
    },
}

/// Why a record becomes a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeadReason {
    /// It has failed `max_deliveries` times.
    Failures,
    /// A worker has rejected it.
    Rejected,
    /// It has expired.
    Expired,
    /// Its due time, expiry or priority cannot be read, or its delay is longer than its topic allows.
    InvalidHeader,
    /// The filter takes too long for it.
    FilterTooExpensive,
}

impl DeadReason {
    /// The name in dead letters.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Failures => "failures",
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::InvalidHeader => "invalid-header",
            Self::FilterTooExpensive => "filter-too-expensive",
        }
    }
}

/// What the records of one receive share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) holder: Box<str>,
    pub(super) request: Option<u128>,
}

/// What a queue has done with a range of offsets. Dead letters have no mark until they are redriven or discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Mark {
    Unread,
    /// Each record is open, or needs no more work.
    Read,
}

/// How a record has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// A worker has done it.
    Acknowledged,
    /// Its dead letter is written.
    Dead,
    /// It has expired.
    Expired,
    /// Compaction has removed it.
    Compacted,
    /// Its log has deleted it.
    Lost,
    /// A seek has passed it, or will read it again.
    Skipped,
}

impl End {
    /// All ends.
    pub const ALL: [Self; 6] =
        [Self::Acknowledged, Self::Dead, Self::Expired, Self::Compacted, Self::Lost, Self::Skipped];

    /// The name in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Acknowledged => "acknowledged",
            Self::Dead => "dead",
            Self::Expired => "expired",
            Self::Compacted => "compacted",
            Self::Lost => "lost",
            Self::Skipped => "skipped",
        }
    }
}

/// The number of records with each end.
pub type Totals = std::collections::BTreeMap<End, u64>;

/// Lost records of a source that no dead letter has reported yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// All of them are in this range.
    pub offsets: Range<Offset>,
    /// Their places among all lost records of the source, which identify the report. Each unread offset is one.
    pub numbers: Range<u64>,
}

/// The open records of a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Those that a worker can get now: one for each free key.
    pub ready: usize,
    /// Those behind another record of their key.
    pub blocked: usize,
    /// Those that wait for their due time or their backoff.
    pub delayed: usize,
    /// Those that workers have.
    pub leased: usize,
    /// Those that wait for their dead letter.
    pub dead_lettering: usize,
}

impl Counts {
    /// Their sum.
    pub fn open(&self) -> usize {
        self.ready + self.blocked + self.delayed + self.leased + self.dead_lettering
    }
}
