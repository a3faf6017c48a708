//! The coordinator of transactions (`docs/decisions/transactions.md`).
//!
//! ```text
//!   begin, steps          commit or abort                 all markers are acknowledged
//!   ───────────> Open ─────────────────────> Ending ──────────────────────────────────> Ended
//!   no record             `Prepare…`: the decision        `Complete…`, with the next write
//! ```
//!
//! A transaction without a record is aborted. Only Kafka's clients record an open one.
//!
//! | file | subject |
//! |---|---|
//! | [`calls`] | the calls and their replies |
//! | [`state`], [`log_record`] | a producer with its last transaction; its record |
//! | [`producers`], [`outcomes`] | all producers with their limits; ended transactions, for repeated requests |
//! | [`keys`] | the keys of committed requests, which outlast their results |
//! | [`decisions`] | the pure rules |
//! | [`machine`] | the rules as the state machine of a coordinator |
//! | [`fences`] | which replaced nodes may still answer readers |

mod calls;
mod decisions;
mod fences;
mod keys;
mod log_record;
mod machine;
mod outcomes;
mod producers;
mod state;

pub use self::calls::{
    Access, Begin, Call, Ended, GuardsRevoked, KafkaCall, OpenInPartition, OwnerUsage, PlannedBatch, PlannedOffsets,
    Reply, RequestKey, Write, WrittenStep,
};
pub use self::calls::{
    ClientConnection, NameDescription, NamedProducer, TransactionDescription, TransactionPartition, TransactionState,
};
pub use self::decisions::PendingMarkers;
pub use self::fences::Fences;
pub use self::keys::WINDOW;
pub use self::machine::{TRANSACTIONS_TOPIC, TransactionCoordinator};
pub use self::state::PARTITIONS_MAX;

#[cfg(test)]
mod tests;
