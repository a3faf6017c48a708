//! The HTTP status of each error code.

use axum::http::StatusCode;
use tidegate_types::ErrorCode;

/// The HTTP status of an error code.
///
/// 503 means that nothing was changed, because many clients and proxies repeat such requests automatically. 504 means
/// that something may have been changed. That includes a metadata quorum that did not answer: it may still apply the
/// change.
pub const fn status_of(code: ErrorCode) -> StatusCode {
    match code {
        ErrorCode::MalformedBody
        | ErrorCode::MalformedHeader
        | ErrorCode::MalformedParameter
        | ErrorCode::ProducerHeadersNeedPartition
        | ErrorCode::InvalidCursor
        | ErrorCode::InvalidFrame
        | ErrorCode::UnknownField
        | ErrorCode::UnknownParameter => StatusCode::BAD_REQUEST,
        ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorCode::Forbidden | ErrorCode::OriginNotAllowed | ErrorCode::HostNotAllowed => StatusCode::FORBIDDEN,
        ErrorCode::RouteNotFound
        | ErrorCode::TopicNotFound
        | ErrorCode::PartitionNotFound
        | ErrorCode::RecordNotFound
        | ErrorCode::NodeNotFound
        | ErrorCode::ReassignmentNotFound
        | ErrorCode::GroupNotFound
        | ErrorCode::UserNotFound
        | ErrorCode::TokenNotFound
        | ErrorCode::UnknownMember => StatusCode::NOT_FOUND,
        ErrorCode::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        ErrorCode::RequestTimeout => StatusCode::REQUEST_TIMEOUT,
        ErrorCode::TopicAlreadyExists
        | ErrorCode::TopicDiffers
        | ErrorCode::SequenceGap
        | ErrorCode::ProducerFenced
        | ErrorCode::OffsetMismatch
        | ErrorCode::FencedMemberEpoch
        | ErrorCode::GroupNotEmpty
        | ErrorCode::ReassignmentInProgress
        | ErrorCode::ClusterChangeRefused
        | ErrorCode::OffsetChanged
        | ErrorCode::InstanceIdInUse
        | ErrorCode::PartitionNotAssigned
        | ErrorCode::InconsistentAssignor => StatusCode::CONFLICT,
        ErrorCode::BodyTooLarge | ErrorCode::RecordTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::UriTooLong => StatusCode::URI_TOO_LONG,
        ErrorCode::HeadTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        ErrorCode::UnsupportedMediaType | ErrorCode::UnsupportedContentEncoding => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        ErrorCode::OffsetOutOfRange => StatusCode::RANGE_NOT_SATISFIABLE,
        ErrorCode::TooManyInFlight | ErrorCode::QuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        ErrorCode::NotLeader => StatusCode::MISDIRECTED_REQUEST,
        ErrorCode::RecordRejected
        | ErrorCode::ValidationFailed
        | ErrorCode::CorruptBatch
        | ErrorCode::FilterTooExpensive
        | ErrorCode::UnknownConfig
        | ErrorCode::UnknownProducerId
        | ErrorCode::IdempotencyKeyReused => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorCode::Internal | ErrorCode::CorruptLog => StatusCode::INTERNAL_SERVER_ERROR,
        ErrorCode::Starting
        | ErrorCode::Draining
        | ErrorCode::NodeUnconfirmed
        | ErrorCode::TopicRestoring
        | ErrorCode::Overloaded
        | ErrorCode::IssuerUnavailable
        | ErrorCode::LeaderUnavailable
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::StorageFailed
        | ErrorCode::StorageFull
        | ErrorCode::TooManyOpenFiles => StatusCode::SERVICE_UNAVAILABLE,
        ErrorCode::MetadataUnavailable | ErrorCode::WriteTimeout | ErrorCode::PartialWrite => {
            StatusCode::GATEWAY_TIMEOUT
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::SideEffects;

    use super::*;
    use crate::error::ApiError;

    /// 4xx and 503 mean that nothing was changed. 4xx also means that repeating the same request is useless, except for
    /// 408, 421 and 429.
    #[test]
    fn statuses_agree_with_codes() {
        for code in ErrorCode::ALL {
            let status = status_of(*code);
            assert!(status.is_client_error() || status.is_server_error(), "{code}");
            if status.is_client_error() {
                assert_eq!(code.side_effects(), SideEffects::None, "{code}");
                let is_exception = matches!(code, ErrorCode::RequestTimeout | ErrorCode::NotLeader)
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
