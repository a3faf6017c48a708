//! The events that change a queue's state, and their encoding: a version, followed by the events in the
//! [postcard](https://postcard.jamesmunns.com/wire-format) format.
//!
//! Postcard identifies fields and variants by position, not by name, so the only permitted change to a stored type is
//! to append variants. The effect of an event must never change either, including the order of timers and the FIFOs
//! that they join. The logic that decides which events to emit can change without a new version.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, Timestamp, TopicId};

use super::backlog::Backlog;
use super::terms::{Address, End, FifoId, InFlight, Lease, Loss, Mark, SourceId, SourceIndex, Stage, Timer};
use crate::metadata::queue::Backoff;

const VERSION: u8 = 1;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Event {
    /// Adds a partition for the queue to read. It gets the next free index.
    SourceAdded(SourceId),
    Marked {
        source: SourceIndex,
        offsets: Range<Offset>,
        mark: Option<Mark>,
    },
    /// Records the leader epoch in which the queue has read a partition, so that a later log truncation can be
    /// detected.
    ReadIn {
        source: SourceIndex,
        epoch: LeaderEpoch,
    },
    Queued {
        fifo: FifoId,
        records: Backlog,
    },
    Delayed(Timer),
    /// Makes up to `most` delayed records available for delivery, earliest first. Only records that are due at the time
    /// `at` are included.
    Due {
        at: Timestamp,
        most: usize,
    },
    /// Moves the first `count` undelivered records of one delivery list (FIFO) into the in-flight state, in which each
    /// record's leases and failures are tracked.
    Taken {
        fifo: FifoId,
        count: usize,
    },
    /// Removes a FIFO's first `count` undelivered records from the queue.
    Dropped {
        fifo: FifoId,
        count: usize,
    },
    /// Removes the undelivered records, including delayed ones, in an offset range of one partition.
    Removed {
        source: SourceIndex,
        offsets: Range<Offset>,
    },
    Added {
        address: Address,
        in_flight: InFlight,
    },
    Granted {
        number: u64,
        lease: Lease,
    },
    Leased {
        number: u64,
        length_ms: u32,
        records: Vec<Address>,
    },
    Moved {
        address: Address,
        stage: Stage,
    },
    Failed {
        address: Address,
        at: Timestamp,
        is_timeout: bool,
        error: Option<Box<str>>,
    },
    Finished {
        address: Address,
        end: End,
    },
    /// Adds to the statistics of finished records. Used when records leave the queue in bulk, without a `Finished`
    /// event for each.
    Counted {
        end: End,
        count: u64,
    },
    Unreported {
        source: SourceIndex,
        loss: Loss,
    },
    /// Sets the counters from which the queue takes the ids of new leases and in-flight records. A checkpoint includes
    /// this event so that no id is reused.
    Numbered {
        next_lease: u64,
        next_serial: u64,
    },
    /// Locks a leased record for a producer's transaction, whose commit acknowledges the record. `None` unlocks it.
    Locked {
        address: Address,
        producer_id: Option<i64>,
    },
    /// Records an unsuccessful delivery that does not count as a failure.
    Postponed {
        address: Address,
        at: Timestamp,
        error: Option<Box<str>>,
    },
    /// Applies new rules to the records that are waiting for a retry.
    RetryRulesChanged(RetryRules),
    /// Moves all records that are waiting for a retry to another stage.
    BackoffsEnded(Stage),
    /// Records a partition's log start offset.
    Trimmed {
        source: SourceIndex,
        start: Offset,
    },
    /// Records the partition count by which the keys were distributed over the part of a topic that the queue is
    /// reading. `None` stands for the topic's original count.
    Partitioned {
        topic: TopicId,
        partitions: Option<u32>,
    },
    /// Records since when the push endpoint has accepted no record; `None` if it is working.
    PushesFailing(Option<Timestamp>),
}

/// The settings that determine whether and when a failed record is delivered again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RetryRules {
    pub(super) backoff: Backoff,
    pub(super) max_deliveries: Option<u32>,
}

/// A list of changes to a queue's state that is stored atomically.
#[derive(Debug, Clone, Default)]
pub struct Events(pub(super) Vec<Event>);

/// Why stored events cannot be applied. The state is unusable after such an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEvent {
    /// A newer release wrote the events.
    #[error("cannot load the queue's state: its stored events have the unknown version {0}")]
    Version(u8),
    /// The bytes cannot be decoded.
    #[error("cannot load the queue's state: its stored events are damaged")]
    Damaged,
    /// The events are inconsistent with earlier events.
    #[error("a stored event is inconsistent with the queue's state: {0}")]
    Unfit(&'static str),
}

impl Events {
    /// Whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        let Self(events) = self;
        events.is_empty()
    }

    /// Encodes the events for the coordinator's log.
    pub fn encode(&self) -> Vec<u8> {
        let Self(events) = self;
        postcard::to_extend(events, vec![VERSION]).expect("each list of an event knows its length")
    }

    /// Decodes stored events.
    ///
    /// # Errors
    /// [`InvalidEvent::Version`], [`InvalidEvent::Damaged`].
    pub fn decode(bytes: &[u8]) -> Result<Self, InvalidEvent> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => match postcard::take_from_bytes(rest) {
                Ok((events, [])) => Ok(Self(events)),
                _ => Err(InvalidEvent::Damaged),
            },
            Some((version, _)) => Err(InvalidEvent::Version(*version)),
            None => Err(InvalidEvent::Damaged),
        }
    }
}
