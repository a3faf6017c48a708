//! Encodes the error of a forwarded request, so that the forwarding node can return it to the client.

use serde::{Deserialize, Serialize};
use tidegate_model::error::{
    CommitError, Error, KeyError, MemberError, QueueError, RangeReason, StreamError, TransactionError,
};
use tidegate_types::{ErrorCode, Offset};

/// An error on the wire. Errors whose fields are visible to clients have their own variants, and all others are
/// identified by their error code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RemoteError {
    /// The receiving node is not serving as the partition's leader. The request had no effect, so it can be retried.
    NotLeading,
    /// The forwarded request may or may not have taken effect.
    OutcomeUnknown,
    Overloaded,
    KeyReused,
    PartitionsAdded,
    OutOfRange {
        requested: u64,
        earliest: Offset,
        latest: Offset,
    },
    SequenceGap {
        expected: i32,
        received: i32,
    },
    ProducerFenced {
        current: i64,
    },
    OffsetMismatch {
        expected: Offset,
        end: Offset,
    },
    NotEnoughReplicas {
        in_sync: usize,
        needed: usize,
    },
    Member(MemberError),
    Commit(CommitError),
    Transaction(TransactionError),
    Key(KeyError),
    Stream(StreamError),
    Queue(QueueError),
    Other {
        code: String,
        detail: String,
    },
}

impl From<Error> for RemoteError {
    fn from(error: Error) -> Self {
        match error {
            // Whether a topic exists is decided by the caller's metadata.
            Error::TopicNotFound(_) | Error::PartitionNotFound { .. } => Self::NotLeading,
            Error::NotLeader { .. } | Error::LeaderUnavailable | Error::Draining | Error::NodeLeaseExpired => {
                Self::NotLeading
            }
            Error::WriteTimeout | Error::WriteOutcomeUnknown => Self::OutcomeUnknown,
            Error::Overloaded { .. } => Self::Overloaded,
            Error::IdempotencyKeyReused => Self::KeyReused,
            Error::PartitionsAdded => Self::PartitionsAdded,
            Error::OffsetOutOfRange { requested, earliest, latest, .. } => {
                Self::OutOfRange { requested, earliest, latest }
            }
            Error::SequenceGap { expected, received } => Self::SequenceGap { expected, received },
            Error::ProducerFenced { current } => Self::ProducerFenced { current },
            Error::OffsetMismatch { expected, end } => Self::OffsetMismatch { expected, end },
            Error::NotEnoughReplicas { in_sync, needed } => Self::NotEnoughReplicas { in_sync, needed },
            Error::Member(error) => Self::Member(error),
            Error::Commit(error) => Self::Commit(error),
            Error::Transaction(error) => Self::Transaction(error),
            Error::Key(error) => Self::Key(error),
            Error::Stream(error) => Self::Stream(error),
            Error::Queue(error) => Self::Queue(error),
            other => Self::Other { code: other.code().as_str().to_owned(), detail: other.to_string() },
        }
    }
}

impl From<RemoteError> for Error {
    fn from(error: RemoteError) -> Self {
        match error {
            RemoteError::NotLeading => Self::LeaderUnavailable,
            RemoteError::OutcomeUnknown => Self::WriteTimeout,
            RemoteError::Overloaded => Self::Overloaded { what: "requests on the partition's leader" },
            RemoteError::KeyReused => Self::IdempotencyKeyReused,
            RemoteError::PartitionsAdded => Self::PartitionsAdded,
            RemoteError::OutOfRange { requested, earliest, latest } => {
                let reason = if requested < earliest.get() { RangeReason::Trimmed } else { RangeReason::Future };
                Self::OffsetOutOfRange { requested, earliest, latest, reason }
            }
            RemoteError::SequenceGap { expected, received } => Self::SequenceGap { expected, received },
            RemoteError::ProducerFenced { current } => Self::ProducerFenced { current },
            RemoteError::OffsetMismatch { expected, end } => Self::OffsetMismatch { expected, end },
            RemoteError::NotEnoughReplicas { in_sync, needed } => Self::NotEnoughReplicas { in_sync, needed },
            RemoteError::Member(error) => Self::Member(error),
            RemoteError::Commit(error) => Self::Commit(error),
            RemoteError::Transaction(error) => Self::Transaction(error),
            RemoteError::Key(error) => Self::Key(error),
            RemoteError::Stream(error) => Self::Stream(error),
            RemoteError::Queue(error) => Self::Queue(error),
            RemoteError::Other { code, detail } => {
                let code = ErrorCode::ALL.iter().copied().find(|known| known.as_str() == code);
                Self::OnLeader { code: code.unwrap_or(ErrorCode::Internal), detail }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{MemberId, NodeId};

    use super::*;

    fn crossed(error: Error) -> Error {
        serde_json::from_str::<RemoteError>(&serde_json::to_string(&RemoteError::from(error)).unwrap()).unwrap().into()
    }

    /// A client gets the same error from any node. The exception is an error that says the leader is gone or stopping:
    /// the client must not take it to mean the forwarding node.
    #[test]
    fn errors_keep_their_meaning() {
        let earliest = Offset::new(3).unwrap();
        let latest = Offset::new(9).unwrap();
        for error in [
            Error::IdempotencyKeyReused,
            Error::OffsetOutOfRange { requested: 12, earliest, latest, reason: RangeReason::Future },
            Error::SequenceGap { expected: 1, received: 5 },
            Error::ProducerFenced { current: 2 },
            Error::OffsetMismatch { expected: earliest, end: latest },
            Error::NotEnoughReplicas { in_sync: 1, needed: 2 },
            Error::Commit(CommitError::Member(MemberError::Unknown(MemberId::new("m").unwrap()))),
            Error::WriteTimeout,
        ] {
            assert_eq!(format!("{:?}", crossed(error.clone())), format!("{error:?}"));
        }
        for error in
            [Error::NotLeader { leader: NodeId::new(2) }, Error::Draining, Error::TopicNotFound("t".to_owned())]
        {
            assert!(matches!(crossed(error), Error::LeaderUnavailable));
        }
        assert_eq!(crossed(Error::UnknownProducerId(7)).code(), ErrorCode::UnknownProducerId);
    }
}
