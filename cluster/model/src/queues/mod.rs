//! The state of a queue. Records stay in their topics; a queue knows only which of them are still unfinished.
//!
//! A *source* is a partition that the queue reads. An *open* record has been scanned but not finished. An *in-flight*
//! record is leased, awaiting a retry, or being dead-lettered.
//!
//! ```text
//! unread ─scan─> delayed ─due─> blocked ─its key is free─> ready ─receive─> leased ─ack─> (no state)
//!                   ^──────────────── a failure: nack, or the lease has run out ───┤
//!                              reject, or the last failure ─> dead_lettering ─dead letter written─> (no state)
//! ```
//!
//! A [`Queue`] has no clock and does no I/O. Each decision changes its state by [`Events`] alone, and a replay of these
//! events gives the same state. `docs/decisions/queues.md` has the reasons.
//!
//! | file | subject |
//! |---|---|
//! | `inspect`, `jobs`, `snapshot` | what an operator sees; changes to single records; the state in a backup |
//! | `scan`, `receive`, `settle` | adding records, leasing them to workers, and applying acknowledgements |
//! | `queue` | the time, rules, limits and unwritten events that these operations share |
//! | `checkpoint`, `state`, `event` | the state as events; applying an event; the stored format |
//! | `fifos`, `backlog`, `timers` | which record is next; compact storage of undelivered records; delayed records |
//! | `terms`, `limits` | addresses, stages and counts; the limits on each queue |

mod backlog;
mod checkpoint;
pub mod event;
mod fifos;
pub mod inspect;
pub mod jobs;
pub mod limits;
pub mod queue;
pub mod receive;
pub mod scan;
pub mod settle;
pub mod snapshot;
pub mod state;
pub mod terms;
#[cfg(test)]
mod tests;
mod timers;

pub use self::event::{Events, InvalidEvent};
pub use self::inspect::{OpenRecord, RecordState, SORTED_RECORDS_MAX};
pub use self::jobs::{BackoffEnd, JobAction, JobState};
pub use self::limits::QueueLimits;
pub use self::queue::{Limit, Now, Queue, shortened};
pub use self::receive::{Delivery, Grant, Receive};
pub use self::scan::{DeadLetterChoice, Refusal, Scan, ScannedRecord};
pub use self::settle::{AckType, DeadLetter, Outcome, Receipt};
pub use self::state::State;
pub use self::terms::{Address, Attempt, Counts, DeadReason, End, Loss, Priority, SourceId, SourceIndex, Totals};
pub use crate::metadata::queue::{
    Backoff, OnExpiry, Order, Push, PushFormat, PushHeaders, QueueDefinition, QueueRules, QueueSettings, SigningKey,
};
