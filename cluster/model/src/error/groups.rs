//! The errors of a group coordinator. They are sent between nodes.

use serde::{Deserialize, Serialize};
use tidegate_types::{Assignor, ErrorCode, GroupId, MemberId, Offset, TopicName, TopicPartition};

/// Why a member's request was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberError {
    /// The group has no such member: it has left, or its session has timed out.
    #[error("the group has no member '{0}'; the member may have left or timed out, and must join again")]
    Unknown(MemberId),
    /// The request has the wrong member epoch: another client has joined with the same member id, or the request is
    /// stale.
    #[error(
        "the request has member epoch {presented}, but the member is at epoch {current}: either the request is stale, \
         or another client has joined with the same member id"
    )]
    Fenced {
        /// The current member epoch.
        current: i32,
        /// The member epoch that the request carried.
        presented: i32,
    },
    /// The member asked for a different assignor than the group uses.
    #[error("the group uses the assignor '{}'; join with the same assignor", .current.name())]
    InconsistentAssignor {
        /// The assignor of the group.
        current: Assignor,
    },
    /// An active member has the same instance id.
    #[error(
        "the instance id belongs to the active member '{member}'; wait until that member leaves the group, or use \
         another instance id"
    )]
    InstanceInUse { member: MemberId },
    /// The member cannot join, because the group's Kafka clients use a client-side assignor that the coordinator cannot
    /// replace.
    #[error(
        "cannot join the group: its members are Kafka clients with a client-side assignor that the server does not \
         support; use another group"
    )]
    AssignedByClients,
    /// The request has no valid member id.
    #[error("the request has no valid member id")]
    Unnamed,
    /// A newer member has taken over the instance id.
    #[error("another member has taken over the instance id; give each consumer its own instance id")]
    InstanceFenced,
    /// The request's generation differs from the member's.
    #[error("the request's generation is not the member's current generation; rejoin the group")]
    IllegalGeneration,
    /// The member epoch in an offset commit or fetch differs from the member's current epoch.
    #[error("the request has a stale member epoch; retry with the current epoch")]
    StaleEpoch,
    /// The member has to join again.
    #[error("the group is rebalancing; rejoin the group")]
    Rebalancing,
    /// The member shares no protocol with the others.
    #[error(
        "the member's protocol type or assignors are incompatible with the rest of the group; use the group's protocol \
         type and an assignor that all members support"
    )]
    InconsistentProtocol,
    /// The group's state would no longer fit into a log record.
    #[error("the member's metadata or assignment would exceed the group's size limit")]
    GroupFull,
    /// The session timeout is out of range.
    #[error("the session timeout must be between 1 second and 30 minutes")]
    InvalidSessionTimeout,
}

impl MemberError {
    pub(super) fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(_) | Self::Unnamed | Self::InstanceFenced => ErrorCode::UnknownMember,
            Self::Fenced { .. } | Self::IllegalGeneration | Self::StaleEpoch | Self::Rebalancing => {
                ErrorCode::FencedMemberEpoch
            }
            Self::InconsistentAssignor { .. } | Self::AssignedByClients | Self::InconsistentProtocol => {
                ErrorCode::InconsistentAssignor
            }
            Self::InstanceInUse { .. } => ErrorCode::InstanceIdInUse,
            Self::GroupFull | Self::InvalidSessionTimeout => ErrorCode::ValidationFailed,
        }
    }
}

/// Why offsets were not committed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommitError {
    /// The group does not exist.
    #[error("there is no group '{0}'")]
    GroupNotFound(GroupId),
    /// The group has members, so only they can commit.
    #[error("the group has members ({members}), and only they can change its offsets; stop the members first")]
    GroupNotEmpty { members: usize },
    /// Members of the group read the topic, so its offsets cannot be deleted.
    #[error(
        "members of the group read the topic '{0}'; stop or unsubscribe them before deleting the group's offsets for \
         that topic"
    )]
    TopicInUse(TopicName),
    /// The committed offset differs from the expected offset.
    #[error(
        "the conditional commit failed: the committed offset of {partition} is {}, which is not the expected offset",
        .current.map_or_else(|| "none".to_owned(), |offset| offset.to_string())
    )]
    OffsetChanged {
        partition: TopicPartition,
        /// The committed offset.
        current: Option<Offset>,
    },
    /// The partition is not assigned to the member that commits.
    #[error("partition {partition} is not assigned to this member")]
    NotAssigned { partition: TopicPartition },
    /// The member in the request failed validation.
    #[error(transparent)]
    Member(#[from] MemberError),
}
