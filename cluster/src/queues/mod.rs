//! The state of a queue. Records stay in their topics; a queue knows only which of them are still open.
//!
//! ```text
//! unread ─scan─> timed ─due─> waiting ─its key is free─> ready ─receive─> leased ─ack─> (no state)
//!                  ^─────────────── a failure: nack, or the lease has run out ───┤
//!                            reject, or the last failure ─> dying ─dead letter written─> (no state)
//! ```
//!
//! A [`Queue`] has no clock and does no I/O. Each decision changes its state by [`Events`] alone, and a replay of these
//! events gives the same state. `docs/decisions/queues.md` has the reasons.
//!
//! | file | subject |
//! |---|---|
//! | `host/` | the queues of one coordinator: calls, waiting workers, and the log |
//! | `chunks` | the records that a node has read for its queues |
//! | `inspect` | what an operator sees |
//! | `scan`, `receive`, `settle` | the decisions: what enters, what a worker gets, and what its answer does |
//! | `queue` | what they share: time, rules, limits, and the events of a step |
//! | `checkpoint`, `state`, `event` | the state as events; applying an event; the stored format |
//! | `lanes`, `backlog`, `timers` | which record is next; waiting records in a few bytes each; delayed ones |
//! | `terms`, `limits` | addresses, stages and counts; what a node allows |

mod backlog;
mod checkpoint;
mod chunks;
mod event;
pub(crate) mod host;
mod inspect;
mod lanes;
mod limits;
mod queue;
mod receive;
mod scan;
mod settle;
mod state;
mod terms;

pub(crate) use self::chunks::{Chunk, Chunks};
pub use self::event::{Events, InvalidEvent};
pub use self::host::calls::{PushAttempt, PushStatus, ShareMember, SharedTopic, Stall, StallCause};
pub use self::inspect::{OpenRecord, RecordState};
pub use self::limits::QueueLimits;
pub(crate) use self::queue::shortened;
pub use self::queue::{Limit, Now, Queue};
pub use self::receive::{Delivery, Grant, Receive};
pub use self::scan::{DeadLetterChoice, Refusal, Scan, ScannedRecord};
pub use self::settle::{DeadLetter, Outcome, Receipt, Verdict};
pub use self::state::State;
pub use self::terms::{Address, Counts, DeadReason, End, Loss, Priority, SourceId, SourceIndex, Totals};
pub use crate::metadata::queue::{
    Backoff, OnExpiry, Order, Push, PushFormat, QueueDefinition, QueueRules, QueueSettings, SigningKey,
};

#[cfg(test)]
mod tests;
mod timers;
