//! Why the coordinator of a group refuses a call. These errors cross to other nodes.

use serde::{Deserialize, Serialize};
use tidegate_types::{Assignor, ErrorCode, GroupId, MemberId, Offset, TopicName, TopicPartition};

/// Why a member's request was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberError {
    /// The group has no such member: it left, or it was silent for too long.
    #[error("the group has no member '{0}'")]
    Unknown(MemberId),
    /// The member's epoch is another one: another client has joined with the same name, or the request is old.
    #[error("the member is at epoch {current}, not at {presented}")]
    Fenced {
        /// The epoch of the member.
        current: i32,
        /// The epoch of the request.
        presented: i32,
    },
    /// The members of a group have the same assignor.
    #[error("the group uses the assignor '{}'", .current.name())]
    InconsistentAssignor {
        /// The assignor of the group.
        current: Assignor,
    },
    /// An active member has the same instance id.
    #[error("the instance id belongs to the member '{member}', which has not left")]
    InstanceInUse {
        /// The member.
        member: MemberId,
    },
    /// The members are Kafka clients whose assignments the coordinator cannot make. Only Kafka's clients get the
    /// errors below.
    #[error("the members of the group are Kafka clients that assign by their own rules")]
    AssignedByClients,
    /// The request has no valid member id.
    #[error("the request names no member of the group")]
    Unnamed,
    /// A later member has the instance id.
    #[error("another member has taken over the instance id")]
    InstanceFenced,
    /// The request has another generation than the member.
    #[error("the member is in another generation")]
    IllegalGeneration,
    /// A request for offsets has another epoch than the member.
    #[error("the member is at another epoch")]
    StaleEpoch,
    /// The member has to join again.
    #[error("the group is rebalancing")]
    Rebalancing,
    /// The member shares no protocol with the others.
    #[error("the members of the group have another protocol")]
    InconsistentProtocol,
    /// A record of the group would be too large.
    #[error("the group has no room for this metadata")]
    GroupFull,
    /// The session timeout is out of range.
    #[error("a session timeout is between 1 second and 30 minutes")]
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
    #[error("the group has members ({members}), and only they can change its offsets")]
    GroupNotEmpty {
        /// Their number.
        members: usize,
    },
    /// Members of the group read the topic, so its offsets cannot be deleted.
    #[error("members of the group read the topic '{0}'")]
    TopicInUse(TopicName),
    /// The committed offset is another one than expected.
    #[error("{partition} is at offset {}, not as expected", .current.map_or_else(|| "none".to_owned(), |offset| offset.to_string()))]
    OffsetChanged {
        /// The partition.
        partition: TopicPartition,
        /// The committed offset.
        current: Option<Offset>,
    },
    /// The member that commits does not have the partition.
    #[error("the member does not have {partition}")]
    NotAssigned {
        /// The partition.
        partition: TopicPartition,
    },
    /// The request is not one of the member that it names.
    #[error(transparent)]
    Member(#[from] MemberError),
}
