//! The HTTP status of each error code.

use axum::http::StatusCode;
use tidegate_types::{ErrorCode, ErrorCode as E};

/// The HTTP status of an error code.
///
/// 503 is used only if nothing was changed, because many clients and proxies automatically retry a request after a 503.
/// 504 means that something may have been changed. 504 is also used if the metadata quorum did not respond, because the
/// quorum may still apply the change.
#[rustfmt::skip] // A table.
pub const fn status_of(code: ErrorCode) -> StatusCode {
    match code {
        E::MalformedBody | E::MalformedHeader | E::MalformedParameter | E::ProducerHeadersNeedPartition
        | E::InvalidCursor | E::InvalidReceipt | E::InvalidFrame | E::UnknownField | E::UnknownParameter
        => StatusCode::BAD_REQUEST,
        E::Unauthenticated => StatusCode::UNAUTHORIZED,
        E::Forbidden | E::OriginNotAllowed | E::HostNotAllowed | E::StaleProducerEpoch => StatusCode::FORBIDDEN,
        E::RouteNotFound | E::TopicNotFound | E::PartitionNotFound | E::RecordNotFound | E::NodeNotFound
        | E::ReassignmentNotFound | E::GroupNotFound | E::QueueNotFound | E::UserNotFound | E::TokenNotFound
        | E::TransactionNotFound | E::UnknownMember | E::KeyNotFound | E::StreamNotFound => StatusCode::NOT_FOUND,
        E::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        E::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
        E::TopicAlreadyExists | E::TopicDiffers | E::QueueDiffers | E::NameInUse | E::LeaseOver | E::LeaseLost
        | E::OutOfOrder | E::SequenceGap | E::ProducerFenced | E::OffsetMismatch | E::FencedMemberEpoch
        | E::GroupNotEmpty | E::ReassignmentInProgress | E::ClusterChangeRefused | E::OffsetChanged
        | E::TransactionAborted | E::TransactionCommitted | E::TransactionConflict | E::InstanceIdInUse
        | E::PartitionNotAssigned | E::InconsistentAssignor | E::SnapshotInterrupted | E::TooManyPartitions
        | E::KeyChanged | E::NoKeyIndex | E::StreamConflict | E::StreamClosed => StatusCode::CONFLICT,
        E::StreamOffsetGone => StatusCode::GONE,
        E::BodyTooLarge | E::RecordTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        E::UriTooLong => StatusCode::URI_TOO_LONG,
        E::HeadersTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        E::UnsupportedMediaType | E::UnsupportedContentEncoding => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        E::OffsetOutOfRange => StatusCode::RANGE_NOT_SATISFIABLE,
        E::TooManyInFlight | E::QuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        E::NotLeader => StatusCode::MISDIRECTED_REQUEST,
        E::RecordRejected | E::ValidationFailed | E::CorruptBatch | E::FilterTooExpensive | E::UnknownConfig
        | E::UnknownProducerId | E::IdempotencyKeyReused => StatusCode::UNPROCESSABLE_ENTITY,
        E::Internal | E::CorruptLog => StatusCode::INTERNAL_SERVER_ERROR,
        E::Starting | E::Draining | E::NodeLeaseExpired | E::TopicRestoring | E::Overloaded | E::IssuerUnavailable
        | E::LeaderUnavailable | E::NotEnoughReplicas | E::StorageFailed | E::StorageFull | E::TooManyOpenFiles
        | E::IndexBuilding => StatusCode::SERVICE_UNAVAILABLE,
        E::MetadataUnavailable | E::WriteTimeout | E::PartialWrite => StatusCode::GATEWAY_TIMEOUT,
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::SideEffects;

    use super::*;
    use crate::error::ApiError;

    /// 4xx and 503 mean that nothing was changed. 4xx also means that repeating the same request is useless, except for
    /// 408, 421, 429 and the conflict with an open transaction.
    #[test]
    fn statuses_agree_with_codes() {
        for code in ErrorCode::ALL {
            let status = status_of(*code);
            assert!(status.is_client_error() || status.is_server_error(), "{code}");
            if status.is_client_error() {
                assert_eq!(code.side_effects(), SideEffects::None, "{code}");
                let is_exception =
                    matches!(code, ErrorCode::RequestTimeout | ErrorCode::NotLeader | ErrorCode::TransactionConflict)
                        || status == StatusCode::TOO_MANY_REQUESTS;
                assert_eq!(code.is_retryable(), is_exception, "{code}");
            }
            if status == StatusCode::GATEWAY_TIMEOUT {
                assert_eq!(code.side_effects(), SideEffects::Possible, "{code}");
            }
            if status == StatusCode::SERVICE_UNAVAILABLE {
                assert_eq!(code.side_effects(), SideEffects::None, "{code}");
                assert_eq!(ApiError::new(*code, "").after_effects().status(), StatusCode::GATEWAY_TIMEOUT, "{code}");
            }
        }
    }

    /// The statuses of published codes do not change.
    #[test]
    fn published_statuses_stay() {
        let statuses: Vec<(u16, &str)> =
            ErrorCode::ALL.iter().map(|code| (status_of(*code).as_u16(), code.as_str())).collect();
        for expected in [
            (400, "malformed-body"),
            (400, "unknown-parameter"),
            (403, "origin-not-allowed"),
            (404, "topic-not-found"),
            (409, "topic-differs"),
            (413, "record-too-large"),
            (415, "unsupported-content-encoding"),
            (416, "offset-out-of-range"),
            (421, "not-leader"),
            (422, "corrupt-batch"),
            (422, "validation-failed"),
            (503, "storage-failed"),
            (503, "storage-full"),
            (504, "partial-write"),
            (504, "write-timeout"),
        ] {
            assert!(statuses.contains(&expected), "{expected:?}");
        }
    }
}
