//! The trait [`MetadataQuorum`]: how a broker reads and changes the cluster's metadata. [`RaftQuorum`] implements it.
//!
//! | file | subject |
//! |---|---|
//! | `raft_quorum`, `raft_config`, `status` | the implementation, its configuration, its state and errors |
//! | `raft` | openraft's types, and their stored form |
//! | `log_store`, `state_machine` | openraft's storage, with `storage::kv` |
//! | `network` | openraft's calls to other nodes, with [`crate::peer`] |
//! | `elections`, `pre_votes`, `pulses`, `contacts`, `unelected` | when a leader is elected, and when it steps down |
//! | `stamps` | recognising an older copy of a voter's store |
//! | [`sole_voter`] | recovery after the majority is lost |

mod contacts;
mod elections;
mod log_store;
mod network;
mod pre_votes;
mod pulses;
mod raft;
mod raft_config;
mod raft_quorum;
pub mod sole_voter;
mod stamps;
mod state_machine;
mod status;
mod unelected;

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::command::{Command, CommandResult};
use super::image::{MetadataImage, VersionedImage};

pub use self::raft_config::{Bootstrap, RaftConfig, RaftSnapshotPolicy, RaftTimeouts};
pub use self::raft_quorum::RaftQuorum;
pub(crate) use self::stamps::{Stamp, StampPace};
pub use self::status::{
    MemberProgress, QuorumError, QuorumMember, QuorumMembership, QuorumMetrics, QuorumProgress, QuorumRole,
};

/// The cluster's metadata: replicated, and changed by commands.
pub trait MetadataQuorum: Send + Sync + fmt::Debug {
    /// Carries out a command, on whichever node leads the quorum. Returns its result once [`MetadataQuorum::watch`]
    /// shows it on this node. Dropping the future does not cancel the command.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>>;

    /// Waits until this node shows all changes that were answered before the call. Returns the index of the last one.
    /// It writes nothing.
    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>>;

    /// The metadata on this node, now and after each change.
    fn watch(&self) -> watch::Receiver<VersionedImage>;

    /// The metadata that this node had stored when it started.
    fn image_at_start(&self) -> Arc<MetadataImage>;

    /// The members of the quorum.
    fn membership(&self) -> QuorumMembership;

    /// The state of the quorum.
    fn metrics(&self) -> QuorumMetrics;
}
