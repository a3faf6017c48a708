//! The queue coordinator: the state machine for the queues stored in one partition of `__queue_state`.
//!
//! The machine handles offsets only. Background tasks in the gateway read the topics (the *scanner*) and write the dead
//! letters, and report their results as calls.
//!
//! | request | synced on all in-sync replicas before the response | state after a crash before the response |
//! |---|---|---|
//! | receive | the scan of its records, and its lease | no lease, or a lease that a retry receives |
//! | ack, nack, extend, release | its event | the lease, which runs its full length again |
//! | reject | that the record is being dead-lettered | the same |
//! | cancel, retry or resend a job | its event | the job, changed or unchanged |
//!
//! | file | subject |
//! |---|---|
//! | `machine` | the queues of the partition, and their transactions |
//! | `hosted` | one queue: its calls, and its waiting workers and tasks |
//! | `jobs` | the calls that change single records or dead letters |
//! | `sources`, `members` | the partitions that a queue reads; Kafka's share consumers |
//! | `query_limiter` | the limit for calls that visit all records |
//! | `log` | the records of the partition, their replay, and checkpoints |
//! | [`calls`] | the calls and their replies |

pub mod calls;
mod hosted;
mod jobs;
mod log;
mod machine;
mod members;
mod query_limiter;
mod snapshots;
mod sources;

pub use self::machine::{QUEUES_TOPIC, QueueCoordinator, Trim};

#[cfg(test)]
mod tests;
