//! The queues of one partition of `__queue_state`, as the state machine of a coordinator.
//!
//! The machine handles offsets only. Tasks of the gateway read the topics and write the dead letters, and bring their
//! results as calls.
//!
//! | answer | synced on all in-sync replicas by then | a crash before it leaves |
//! |---|---|---|
//! | receive | the scan of its records, and its lease | no lease, or one that a repeated request gets |
//! | ack, nack, extend, release | its event | the lease, which runs its full length again |
//! | reject | that the record is dying | the same |
//!
//! | file | subject |
//! |---|---|
//! | `machine` | the queues of the partition, and their transactions |
//! | `hosted` | one queue: its calls, and who waits for it |
//! | `sources`, `members` | the partitions that it reads; Kafka's share consumers |
//! | `query_limiter` | the limit for calls that visit all records |
//! | `log` | the records of the partition, their replay, and checkpoints |
//! | [`calls`] | the calls and their replies |

pub mod calls;
mod hosted;
mod log;
mod machine;
mod members;
mod query_limiter;
mod snapshots;
mod sources;

pub use self::machine::{QUEUES_TOPIC, QueueCoordinator, Trim};

#[cfg(test)]
mod tests;
