//! Converts errors from the cluster layer into problem responses (RFC 9457).

use axum::http::HeaderValue;
use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use serde_json::{Value, json};
use tidegate_cluster::{CommitError, KeyError, MemberError, StreamError, TransactionError};
use tidegate_model::error::{Difference, RangeReason};
use tidegate_model::security::{AccessError, CredentialFault};
use tidegate_types::suggest::nearest;
use tidegate_types::{BatchError, Offset, cluster_config, topic_config};

use super::ApiError;
use crate::headers::{PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ, PRODUCER_RECEIVED_SEQ};

impl From<tidegate_cluster::Error> for ApiError {
    fn from(error: tidegate_cluster::Error) -> Self {
        use tidegate_cluster::Error;
        let problem = Self::new(error.code(), error.to_string());
        match error {
            Error::TopicNotFound(topic) => Self::topic_not_found(&topic),
            Error::TopicExists(topic) | Error::TopicRestoring(topic) => problem.with("topic", topic.as_str()),
            Error::PartitionNotFound { topic, partition, partitions } => problem
                .with("topic", topic.as_str())
                .with("partition", partition.get())
                .with("partition_count", partitions),
            Error::TopicDiffers { topic, differences } => {
                problem.with("topic", topic.as_str()).with("differences", differences_json(&differences))
            }
            Error::QueueDiffers { differences, .. } => problem.with("differences", differences_json(&differences)),
            Error::Queue(_) => problem,
            Error::Invalid(violations) => Self::violations(&violations),
            Error::UnknownConfig(name) => {
                let known = topic_config::DEFINITIONS.iter().map(|d| d.name);
                problem.with_some("did_you_mean", nearest(&name, known)).with("config", name)
            }
            Error::UnknownClusterConfig(name) => {
                let known = cluster_config::DEFINITIONS.iter().map(|d| d.name);
                problem.with_some("did_you_mean", nearest(&name, known)).with("config", name)
            }
            // A number that is too large for an offset is left out.
            Error::OffsetOutOfRange { requested, earliest, latest, reason } => problem
                .with_some("requested_offset", Offset::new(requested).map(Offset::get))
                .with("earliest_offset", earliest.get())
                .with("latest_offset", latest.get())
                .with("reason", reason_name(reason)),
            Error::Access(error) => access_extras(problem, error),
            Error::Batch(error) => batch_extras(problem, &error),
            Error::Overloaded { .. }
            | Error::LeaderUnavailable
            | Error::Draining
            | Error::WriteTimeout
            | Error::WriteOutcomeUnknown => problem,
            Error::NodeNotFound(node) => problem.with_some("node_id", u32::try_from(node.get()).ok()),
            Error::NotEnoughReplicas { .. }
            | Error::NoController
            | Error::NodeLeaseExpired
            | Error::ClusterChangeRefused(_) => problem,
            Error::ReassignmentNotFound | Error::ReassignmentInProgress(_) | Error::PartitionsAdded => problem,
            Error::Quorum(_) | Error::TooManyPartitions { .. } | Error::Cursor(_) => problem,
            Error::Transaction(error) => transaction_extras(problem, error),
            Error::Key(error) => key_extras(problem, error),
            Error::Stream(error) => stream_extras(problem, error),
            Error::Commit(error) => commit_extras(problem, &error),
            Error::Member(error) => member_extras(problem, &error),
            Error::IdempotencyKeyReused | Error::UnknownProducerId(_) | Error::NotWritten => problem,
            Error::SequenceGap { expected, received } => problem
                .with("expected_seq", expected)
                .with("received_seq", received)
                .header(PRODUCER_EXPECTED_SEQ, HeaderValue::from(expected))
                .header(PRODUCER_RECEIVED_SEQ, HeaderValue::from(received)),
            Error::ProducerFenced { current } => {
                problem.with("current_epoch", current).header(PRODUCER_EPOCH, HeaderValue::from(current))
            }
            Error::OffsetMismatch { expected, end } => {
                problem.with("expected_offset", expected.get()).with("log_end_offset", end.get())
            }
            Error::NotLeader { leader } => problem.with("leader", leader.get()),
            // File paths and OS error messages go only to the log, where operators find them by request id.
            Error::Storage(_) | Error::OnLeader { .. } | Error::Internal(_) => {
                Self::fault(problem.code(), problem.detail())
            }
        }
    }
}

impl From<CredentialFault> for ApiError {
    fn from(fault: CredentialFault) -> Self {
        tidegate_cluster::Error::from(fault).into()
    }
}

fn access_extras(problem: ApiError, error: AccessError) -> ApiError {
    match error {
        AccessError::Unauthenticated(fault) => {
            // RFC 6750, section 3.
            let challenge = match fault {
                CredentialFault::Missing => r#"Bearer realm="tidegate""#,
                _ => r#"Bearer realm="tidegate", error="invalid_token""#,
            };
            problem.with("reason", fault.as_str()).header(WWW_AUTHENTICATE, HeaderValue::from_static(challenge))
        }
        AccessError::Forbidden { permission, name, .. } => problem
            .with_some("operation", permission.map(|(operation, _)| operation.as_str()))
            .with_some("resource_type", permission.map(|(_, resource_type)| resource_type.as_str()))
            .with_some("resource", name),
        AccessError::QuotaExceeded { quota, retry_after } => {
            metrics::counter!("tidegate_access_refusals_total", "code" => problem.code().as_str()).increment(1);
            let ms = u32::try_from(retry_after.as_millis()).unwrap_or(u32::MAX).saturating_add(1);
            problem
                .with("quota", quota.as_str())
                .with("retry_after_ms", ms)
                .header(RETRY_AFTER, HeaderValue::from(ms.div_ceil(1_000)))
        }
        AccessError::UserNotFound | AccessError::TokenNotFound => problem,
    }
}

fn transaction_extras(problem: ApiError, error: TransactionError) -> ApiError {
    match error {
        TransactionError::Aborted(reason) => problem.with("reason", reason.as_str()),
        TransactionError::OutOfTurn { expected, received } => {
            problem.with("expected_seq", expected).with_some("received_seq", i32::try_from(received).ok())
        }
        TransactionError::ConditionFailed { expected, records_end } => {
            problem.with("expected_offset", expected.get()).with("records_end", records_end.get())
        }
        TransactionError::NotFound
        | TransactionError::NotOpen
        | TransactionError::OldConnection
        | TransactionError::Committed
        | TransactionError::Conflict => problem,
    }
}

fn key_extras(problem: ApiError, error: KeyError) -> ApiError {
    match error {
        KeyError::NoIndex | KeyError::Building => problem,
        KeyError::Misplaced { partition, offset } => {
            problem.with("partition", partition.get()).with("offset", offset.get())
        }
        KeyError::Changed { index, expected, key_end } => {
            problem.with("index", index).with("expected_key_end", expected.get()).with("key_end", key_end.get())
        }
    }
}

fn stream_extras(problem: ApiError, error: StreamError) -> ApiError {
    match error {
        StreamError::Fenced { current } => {
            problem.with("current_epoch", current).header(PRODUCER_EPOCH, current.into())
        }
        StreamError::Gap { expected, received } => problem
            .with("expected_seq", expected)
            .with("received_seq", received)
            .header(PRODUCER_EXPECTED_SEQ, expected.into())
            .header(PRODUCER_RECEIVED_SEQ, received.into()),
        _ => problem,
    }
}

fn commit_extras(problem: ApiError, error: &CommitError) -> ApiError {
    match error {
        CommitError::GroupNotEmpty { members } => problem.with("members", *members),
        CommitError::TopicInUse(topic) => problem.with("topic", topic.as_str()),
        CommitError::OffsetChanged { current, .. } => problem.with_some("next_offset", current.map(Offset::get)),
        CommitError::NotAssigned { partition } => {
            problem.with("topic", partition.topic.as_str()).with("partition", partition.partition.get())
        }
        CommitError::GroupNotFound(_) => problem,
        CommitError::Member(error) => member_extras(problem, error),
    }
}

fn member_extras(problem: ApiError, error: &MemberError) -> ApiError {
    match error {
        MemberError::Fenced { current, .. } => problem.with("current_epoch", *current),
        MemberError::InconsistentAssignor { current } => problem.with("assignor", current.name()),
        MemberError::InstanceInUse { member } => problem.with("member_id", member.as_str()),
        _ => problem,
    }
}

fn differences_json(differences: &[Difference]) -> Vec<Value> {
    differences.iter().map(|d| json!({"pointer": d.pointer, "wanted": d.wanted, "actual": d.actual})).collect()
}

fn reason_name(reason: RangeReason) -> &'static str {
    match reason {
        RangeReason::Trimmed => "trimmed",
        RangeReason::Future => "future",
    }
}

fn batch_extras(problem: ApiError, error: &BatchError) -> ApiError {
    let refused = |(index, reason): &(usize, &str)| json!({"index": index, "code": "rule-broken", "detail": reason});
    match error {
        BatchError::TooLarge { actual, limit } => problem.with("actual", *actual).with("limit", *limit),
        BatchError::Record { index, reason } => problem.with("errors", vec![refused(&(*index, *reason))]),
        BatchError::Refused(records) => problem.with("errors", records.iter().map(refused).collect::<Vec<_>>()),
        BatchError::Rule(reason) => problem.with("errors", vec![json!({"code": "rule-broken", "detail": reason})]),
        BatchError::Truncated { .. }
        | BatchError::Magic(_)
        | BatchError::Length(_)
        | BatchError::Crc { .. }
        | BatchError::Header(_)
        | BatchError::Compression(_) => problem,
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::Error;
    use tidegate_types::ErrorCode;

    use super::*;

    /// All refused records of a stored batch are listed with their index.
    #[test]
    fn refused_records_are_listed() {
        let problem = ApiError::from(Error::Batch(BatchError::Refused(vec![(1, "no"), (4, "never")])));
        let error = |index, detail| json!({"index": index, "code": "rule-broken", "detail": detail});
        assert_eq!(
            (problem.code(), &problem.extras()["errors"]),
            (ErrorCode::RecordRejected, &json!([error(1, "no"), error(4, "never")]))
        );
    }

    /// Clients see neither file paths nor error messages from the operating system.
    #[test]
    fn internal_details_stay_in_the_log() {
        let problem = ApiError::from(Error::Internal("/secret/path".into()));
        assert!(!String::from_utf8(problem.to_json("", "")).unwrap().contains("secret"));
    }
}
