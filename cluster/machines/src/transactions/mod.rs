//! The transaction coordinator (`docs/decisions/transactions.md`).
//!
//! A *step* is the part of a transaction that one request writes. A *long* transaction spans several requests. In
//! identifiers, a *name* is a transactional id.
//!
//! ```text
//!   begin, steps          commit or abort                 all markers are acknowledged
//!   ───────────> Open ─────────────────────> Ending ──────────────────────────────────> Ended
//!   no record             `Prepare…`: the decision        `Complete…`, with the next write
//! ```
//!
//! A transaction that is not in the log is presumed aborted. Open transactions are logged only for Kafka clients.
//!
//! | file | subject |
//! |---|---|
//! | [`calls`] | the calls and their replies |
//! | [`state`], [`log_record`] | a producer with its last transaction; its record |
//! | [`producers`], [`outcomes`] | all producers with their limits; ended transactions, for retries |
//! | [`keys`] | the idempotency keys of committed requests, which can outlive their results |
//! | [`decisions`] | the coordinator's logic, without I/O |
//! | [`machine`] | the state machine trait of a coordinator |
//! | [`fences`] | which fenced nodes may still serve readers |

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
