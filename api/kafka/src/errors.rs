//! Maps gateway errors to Kafka error codes. Each transient error maps to a code that clients retry. If a request type
//! needs a special code for an error, the handler of that request does the mapping.

use std::fmt::Display;

use kafka_protocol::ResponseError as Kafka;
use kafka_protocol::protocol::StrBytes;
use tidegate_cluster::{Error, MemberError};
use tidegate_model::security::{AccessError, ResourceType};
use tidegate_types::ErrorCode as Own;

/// Maximum size of an error message. A message can quote a long name from the request, but must fit into a protocol
/// string.
const MESSAGE_BYTES_MAX: usize = 1_000;

/// Returns Kafka's error code for a failed operation on a topic, a partition or the cluster.
pub fn code(error: &Error) -> i16 {
    translate(error).code()
}

/// Returns Kafka's error code for a failed coordinator request. An error in the partition that stores the coordinator's
/// state maps to a code that makes the client rediscover the coordinator.
pub fn coordinator_code(error: &Error) -> i16 {
    let translated = match translate(error) {
        Kafka::NotLeaderOrFollower | Kafka::KafkaStorageError => Kafka::NotCoordinator,
        Kafka::RequestTimedOut | Kafka::NotEnoughReplicas => Kafka::CoordinatorNotAvailable,
        other => other,
    };
    translated.code()
}

/// Counts a partition's error code in the metrics for `api`. Success is not counted.
pub(crate) fn count_for_partition(api: &'static str, code: i16) {
    if let Some(error) = Kafka::try_from_code(code) {
        metrics::counter!("tidegate_kafka_partition_errors_total", "api" => api, "error" => format!("{error:?}"))
            .increment(1);
    }
}

pub fn message(error: &impl Display) -> Option<StrBytes> {
    let mut message = error.to_string();
    message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
    Some(StrBytes::from_string(message))
}

pub fn text(value: impl Display) -> StrBytes {
    StrBytes::from_string(value.to_string())
}

fn translate(error: &Error) -> Kafka {
    if let Error::Access(AccessError::Forbidden { permission: Some((_, resource)), .. }) = error {
        return match resource {
            ResourceType::Topic => Kafka::TopicAuthorizationFailed,
            ResourceType::Group => Kafka::GroupAuthorizationFailed,
            ResourceType::Cluster => Kafka::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => Kafka::TransactionalIdAuthorizationFailed,
        };
    }

    if let Error::Member(error) = error {
        return of_member(error);
    }

    match error.code() {
        // The credential is no longer valid. The next request closes the connection, and the client logs in again.
        Own::Unauthenticated => Kafka::RequestTimedOut,
        Own::Forbidden => Kafka::ClusterAuthorizationFailed,
        Own::TopicNotFound | Own::PartitionNotFound => Kafka::UnknownTopicOrPartition,
        Own::TopicAlreadyExists | Own::TopicDiffers => Kafka::TopicAlreadyExists,
        Own::UserNotFound | Own::TokenNotFound => Kafka::ResourceNotFound,
        Own::NodeNotFound => Kafka::BrokerNotAvailable,
        Own::ReassignmentNotFound => Kafka::NoReassignmentInProgress,
        Own::ReassignmentInProgress => Kafka::ReassignmentInProgress,
        Own::ValidationFailed | Own::ClusterChangeRefused => Kafka::InvalidRequest,
        Own::UnknownConfig => Kafka::InvalidConfig,
        Own::TooManyPartitions => Kafka::PolicyViolation,

        Own::BodyTooLarge | Own::RecordTooLarge => Kafka::MessageTooLarge,
        Own::RecordRejected => Kafka::InvalidRecord,
        Own::CorruptBatch => Kafka::CorruptMessage,
        Own::OffsetOutOfRange => Kafka::OffsetOutOfRange,
        Own::SequenceGap => Kafka::OutOfOrderSequenceNumber,
        Own::ProducerFenced => Kafka::InvalidProducerEpoch,
        Own::UnknownProducerId => Kafka::UnknownProducerId,
        Own::TransactionNotFound => Kafka::InvalidProducerIdMapping,
        Own::TransactionAborted | Own::TransactionCommitted => Kafka::InvalidTxnState,
        Own::TransactionConflict => Kafka::ConcurrentTransactions,

        Own::GroupNotFound | Own::QueueNotFound | Own::NameInUse => Kafka::GroupIdNotFound,
        Own::GroupNotEmpty => Kafka::NonEmptyGroup,

        Own::NotLeader | Own::LeaderUnavailable | Own::TopicRestoring => Kafka::NotLeaderOrFollower,
        Own::Starting | Own::Draining | Own::NodeLeaseExpired => Kafka::NotLeaderOrFollower,
        Own::IndexBuilding => Kafka::NotLeaderOrFollower,
        Own::NotEnoughReplicas => Kafka::NotEnoughReplicas,
        Own::StorageFailed | Own::CorruptLog | Own::StorageFull | Own::TooManyOpenFiles => Kafka::KafkaStorageError,
        Own::WriteTimeout | Own::MetadataUnavailable | Own::Overloaded | Own::QuotaExceeded => Kafka::RequestTimedOut,
        _ => Kafka::UnknownServerError,
    }
}

fn of_member(error: &MemberError) -> Kafka {
    match error {
        MemberError::Unknown(_) | MemberError::Unnamed => Kafka::UnknownMemberId,
        MemberError::Fenced { .. } => Kafka::FencedMemberEpoch,
        MemberError::InconsistentAssignor { .. } | MemberError::InconsistentProtocol => {
            Kafka::InconsistentGroupProtocol
        }
        MemberError::InstanceInUse { .. } => Kafka::UnreleasedInstanceId,
        MemberError::AssignedByClients => Kafka::GroupIdNotFound,
        MemberError::InstanceFenced => Kafka::FencedInstanceId,
        MemberError::IllegalGeneration => Kafka::IllegalGeneration,
        MemberError::StaleEpoch => Kafka::StaleMemberEpoch,
        MemberError::Rebalancing => Kafka::RebalanceInProgress,
        MemberError::GroupFull => Kafka::GroupMaxSizeReached,
        MemberError::InvalidSessionTimeout => Kafka::InvalidSessionTimeout,
    }
}

#[cfg(test)]
mod tests {
    use tidegate_model::security::CredentialFault;

    use super::*;

    /// A token can expire while a `Produce` request is waiting. A cluster authorization error would be fatal to an
    /// idempotent producer.
    #[test]
    fn an_ended_credential_is_no_final_error() {
        let expired = Error::Access(CredentialFault::Expired.into());
        assert!(translate(&expired).is_retriable());
    }
}
