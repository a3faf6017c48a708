//! The changes of a queue's state, and their bytes: a version, then the events in the format of
//! [postcard](https://postcard.jamesmunns.com/wire-format).
//!
//! That format stores the places of fields and variants, not their names. So a stored type only ever gets new variants,
//! at its end. The effect of an event never changes either, and with it the order of timers and the lanes that they
//! join. The decisions that make events can change without a new version.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset, Timestamp};

use super::backlog::Backlog;
use super::terms::{Address, End, FifoId, InFlight, Lease, Loss, Mark, SourceId, SourceIndex, Stage, Timer};

const VERSION: u8 = 0;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Event {
    /// The source gets the next index.
    SourceAdded(SourceId),
    Marked {
        source: SourceIndex,
        offsets: Range<Offset>,
        mark: Option<Mark>,
    },
    /// The marks of the source describe its log in this leader epoch.
    ReadIn {
        source: SourceIndex,
        epoch: LeaderEpoch,
    },
    Queued {
        fifo: FifoId,
        records: Backlog,
    },
    Delayed(Timer),
    /// The first timers that are due at a time join their lanes.
    Due {
        at: Timestamp,
        most: usize,
    },
    /// The first records of a backlog become tried ones, with the next serials.
    Taken {
        fifo: FifoId,
        count: usize,
    },
    /// The first records of a backlog leave the queue.
    Dropped {
        fifo: FifoId,
        count: usize,
    },
    /// Records leave all backlogs and timers.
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
        is_timeout: bool,
        error: Option<Box<str>>,
    },
    Finished {
        address: Address,
        end: End,
    },
    /// Records without a `Finished` have ended.
    Counted {
        end: End,
        count: u64,
    },
    Unreported {
        source: SourceIndex,
        loss: Loss,
    },
    /// A checkpoint's numbers for the next lease and the next tried record.
    Numbered {
        next_lease: u64,
        next_serial: u64,
    },
    /// The transaction of a producer acknowledges a leased record if it commits. `None` ends that.
    Locked {
        address: Address,
        producer_id: Option<i64>,
    },
}

/// Changes that are stored together or not at all.
#[derive(Debug, Clone, Default)]
pub struct Events(pub(super) Vec<Event>);

/// Why stored events cannot be applied. The state is of no use afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEvent {
    /// A later program has written them.
    #[error("the events of a queue have the unknown version {0}")]
    Version(u8),
    /// The bytes are no events.
    #[error("the events of a queue are damaged")]
    Damaged,
    /// They do not follow the earlier events.
    #[error("an event does not fit the state of its queue: {0}")]
    Unfit(&'static str),
}

impl Events {
    /// Whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        let Self(events) = self;
        events.is_empty()
    }

    /// The bytes to store.
    pub fn encode(&self) -> Vec<u8> {
        let Self(events) = self;
        postcard::to_extend(events, vec![VERSION]).expect("each list of an event knows its length")
    }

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
