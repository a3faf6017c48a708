//! The trait [`MetadataQuorum`]: how a broker reads and changes the cluster's metadata. The crate `tidegate-controller`
//! implements it with Raft.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidegate_types::NodeId;
use tokio::sync::watch;
use uuid::Uuid;

use super::command::{Command, CommandResult};
use super::image::{MetadataImage, VersionedImage};
use crate::error::Error;

/// The cluster's metadata: replicated, and changed by commands.
pub trait MetadataQuorum: Send + Sync + fmt::Debug {
    /// Carries out a command, on whichever node leads the quorum. Returns the result once [`MetadataQuorum::watch`]
    /// shows the change on this node. Dropping the future does not cancel the command.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>>;

    /// A read barrier: waits until this node has applied every change that completed before the call, and returns the
    /// index of the last one. It writes nothing.
    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>>;

    /// Returns a receiver that has this node's current metadata and is notified of each change.
    fn watch(&self) -> watch::Receiver<VersionedImage>;

    /// The metadata that this node had stored when it started.
    fn image_at_start(&self) -> Arc<MetadataImage>;

    /// The members of the quorum.
    fn membership(&self) -> QuorumMembership;

    /// The state of the quorum.
    fn metrics(&self) -> QuorumMetrics;
}

/// Why a request to the metadata quorum failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuorumError {
    /// No leader of the quorum was reached, or the request needs the leader and this node is not the leader. Nothing
    /// was changed.
    #[error(
        "the request did not reach the leader of the metadata quorum, so nothing was changed; {} is known to be the \
         leader",
        .leader.map_or_else(|| "no node".to_owned(), |leader| format!("node {leader}"))
    )]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The request timed out. A proposed command may still be applied.
    #[error("no majority of the voters responded in time, or the quorum's leader or members were changing")]
    Timeout,
    /// The node is stopping, or its metadata store has failed. A proposed command may have been carried out.
    #[error("the metadata store has stopped: {0}")]
    Stopped(String),
    /// The quorum could not be started.
    #[error("the metadata cannot be opened: {0}")]
    Start(String),
}

impl From<QuorumError> for Error {
    fn from(error: QuorumError) -> Self {
        match error {
            QuorumError::NotLeader { .. } => Self::NoController,
            QuorumError::Timeout | QuorumError::Stopped(_) | QuorumError::Start(_) => Self::Quorum(error.to_string()),
        }
    }
}

/// The members of the quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumMembership {
    /// The nodes that vote, by id.
    pub voters: Vec<NodeId>,
    /// The nodes that receive the metadata without voting, by id.
    pub learners: Vec<NodeId>,
    /// The target set of voters during a change of the quorum's membership. During such a change, `voters` contains
    /// both the old and the new voters.
    pub next_voters: Option<Vec<NodeId>>,
    /// The old voters, while the voters are being changed.
    pub previous_voters: Option<Vec<NodeId>>,
    /// The voters and the learners.
    pub members: BTreeMap<NodeId, QuorumMember>,
}

/// A voter or a learner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMember {
    /// The address for other nodes; `None` if the node accepts no peers.
    pub peer_address: Option<String>,
    /// The id of the node's metadata store.
    pub store_id: Uuid,
    /// The last log entry that the member is known to have. Only the leader knows this.
    pub matched_index: Option<u64>,
}

/// This node's Raft role in the metadata quorum, such as leader or follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumRole {
    /// The node receives the metadata and does not vote.
    Learner,
    /// The node is a voter that follows the leader.
    Follower,
    /// The node has called an election.
    Candidate,
    /// The node leads the quorum: it is the controller.
    Leader,
    /// The node has left the quorum, because it stops or because its store has failed.
    Stopped,
}

impl QuorumRole {
    /// The role's name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

/// The state of the quorum, as this node sees it. Indexes are those of the metadata log; `None` means that there is no
/// such entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumMetrics {
    /// This node's Raft role, such as leader or follower.
    pub role: QuorumRole,
    /// The active controller: a leader that this node has heard from recently, or this node itself if a majority is
    /// responding to it.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub term: u64,
    /// The index of the last entry in the metadata log.
    pub last_log_index: Option<u64>,
    /// The index of the last metadata log entry that was applied.
    pub applied_index: Option<u64>,
    /// The index of the last metadata log entry that the newest snapshot contains.
    pub snapshot_index: Option<u64>,
    /// The index of the last entry that was removed from the start of the metadata log.
    pub purged_index: Option<u64>,
    /// The error that has stopped the quorum on this node, if there was one. Only a restart of the node helps.
    pub failure: Option<String>,
}

/// How far each quorum member has replicated the metadata log. Nodes send this structure to each other, so its fields
/// must never be renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumProgress {
    /// The leader of the quorum.
    pub leader: NodeId,
    /// The Raft term.
    pub term: u64,
    /// The index of the last metadata log entry that the leader has applied.
    pub applied_index: Option<u64>,
    /// The voters and the learners, by id.
    pub members: Vec<MemberProgress>,
}

/// A [`QuorumMember`] as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberProgress {
    pub node_id: NodeId,
    pub is_voter: bool,
    /// The address for other nodes; `None` if the node accepts no peers.
    pub peer_address: Option<String>,
    /// The id of the node's metadata store.
    pub store_id: Uuid,
    /// The last log entry that the member is known to have.
    pub matched_index: Option<u64>,
}

impl QuorumProgress {
    /// Builds the progress report from the leader's metrics and membership.
    pub fn new(leader: NodeId, metrics: &QuorumMetrics, membership: QuorumMembership) -> Self {
        let members = membership.members.into_iter().map(|(node_id, member)| MemberProgress {
            node_id,
            is_voter: membership.voters.contains(&node_id),
            peer_address: member.peer_address,
            store_id: member.store_id,
            matched_index: if node_id == leader { metrics.last_log_index } else { member.matched_index },
        });
        Self { leader, term: metrics.term, applied_index: metrics.applied_index, members: members.collect() }
    }
}
