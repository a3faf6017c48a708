//! Manages this node's replicas: opens and closes them as the metadata requires, and maintains them in the background.
//!
//! | file | subject |
//! |---|---|
//! | [`registry`] | finding an open partition |
//! | `assignments` | giving the open partitions their roles when the metadata changes |
//! | `reconcile` | opening, closing and removing their logs |
//! | `startup` | opening all partitions when the node starts, closing them when it stops |
//! | `checkpoints` | saving recovery points and high watermarks |
//! | `journal` | syncing the segments whose records are in the journal |
//! | [`roles`], `replication`, `session` | which node leads each partition, and the requests of followers |
//! | `retention`, `compaction` | removing old records |
//! | `key_indexes` | opening, flushing and merging the key indexes |
//! | `reports`, `repair` | the ends of logs without a leader; damaged replicas |
//! | `health`, `lag`, `stalls` | faults, free disk space, the lag of followers and stalls, for operators |
//! | `capacity` | the limits on the number of partitions and on their open files |

mod assignments;
mod capacity;
mod checkpoints;
mod compaction;
mod health;
mod journal;
mod key_indexes;
mod lag;
mod reconcile;
pub(crate) mod registry;
mod removal;
mod repair;
mod replication;
mod reports;
mod retention;
pub mod roles;
mod session;
pub(crate) mod stalls;
mod startup;

pub(crate) use self::capacity::{PlannedPartitions, ReplicaCounts};
pub(crate) use self::key_indexes::IndexedReplica;
pub(crate) use self::registry::{Holds, PartitionRegistry};
pub use self::roles::RoleChanges;
