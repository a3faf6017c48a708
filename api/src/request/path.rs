//! Parses path parameters. An invalid value cannot name an existing resource, so it returns 404 rather than 400.

use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::request::Parts;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidegate_cluster::{Error, Gateway, GroupCursor, InvalidCursor, JobHandle, Topic};
use tidegate_model::security::TokenId;
use tidegate_types::limits::PRODUCER_NAME_BYTES_MAX;
use tidegate_types::{ErrorCode, GroupId, MemberId, NodeId, PartitionIndex, TopicName, TransactionId, TransactionalId};
use utoipa::IntoParams;

use crate::error::ApiError;

/// The URL path parameter `{topic}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct TopicPath {
    /// The topic's name.
    #[param(value_type = String, example = "flights")]
    pub topic: TopicName,
}

/// The URL path parameters `{topic}` and `{partition}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct PartitionPath {
    /// The topic's name.
    #[param(value_type = String, example = "flights")]
    pub topic: TopicName,
    /// The partition, counted from 0.
    #[param(value_type = u32, example = 0)]
    pub partition: PartitionIndex,
}

/// The URL path parameters `{topic}`, `{partition}` and `{offset}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct RecordPath {
    /// The topic's name.
    #[param(value_type = String, example = "flights")]
    pub topic: TopicName,
    /// The partition, counted from 0.
    #[param(value_type = u32, example = 0)]
    pub partition: PartitionIndex,
    /// The record's offset.
    #[param(maximum = 9007199254740991_i64, example = 17)]
    pub offset: u64,
}

/// The URL path parameter `{node_id}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct NodePath {
    /// The node's id.
    #[param(value_type = u32, example = 1)]
    pub node_id: NodeId,
}

/// The URL path parameter `{reassignment_id}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct ReassignmentPath {
    /// The reassignment's id.
    #[param(maximum = 9007199254740991_i64, example = 17)]
    pub reassignment_id: u64,
}

/// The URL path parameter `{group}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct GroupPath {
    /// The group's name.
    #[param(value_type = String, min_length = 1, max_length = 255, example = "billing")]
    pub group: GroupId,
}

/// The URL path parameters `{group}` and `{member}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct GroupMemberPath {
    /// The group's name.
    #[param(value_type = String, min_length = 1, max_length = 255, example = "billing")]
    pub group: GroupId,
    /// The member's name, which the client chooses.
    #[param(value_type = String, min_length = 1, max_length = 255, example = "reader-1")]
    pub member: MemberId,
}

/// The URL path parameter `{queue}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct QueuePath {
    /// The queue's name. ACLs treat it as a group name.
    #[param(value_type = String, min_length = 1, max_length = 255, example = "mail")]
    pub queue: GroupId,
}

impl<S: Send + Sync> FromRequestParts<S> for QueuePath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        Ok(Self { queue: read_queue_name(param(&path_params(parts, state).await?, "queue"))? })
    }
}

/// The URL path parameter `{job}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct JobPath {
    /// The job's `id`, or its position in the form `topic-partition@offset`.
    #[param(value_type = String, min_length = 1, max_length = 300, example = "orders-0@17")]
    pub job: JobHandle,
}

impl<S: Send + Sync> FromRequestParts<S> for JobPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let job = param(&path_params(parts, state).await?, "job").parse();
        Ok(Self { job: job.map_err(|detail: &str| ApiError::new(ErrorCode::RecordNotFound, detail))? })
    }
}

/// Validates a queue's name.
///
/// # Errors
/// 422 `validation-failed`.
pub(crate) fn read_queue_name(text: &str) -> Result<GroupId, ApiError> {
    GroupId::new(text).map_err(|error| ApiError::invalid("/queue", "queue-name", error.to_string()))
}

/// The URL path parameters of a request that acknowledges one queue record.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct AckPath {
    /// The receipt that came with the queue record, which identifies this delivery.
    #[param(example = "AQAFAGJp3JbXq1xk")]
    pub(crate) receipt: String,
    /// The acknowledgement type: `ack`, `nack`, `reject`, `extend` or `release`, as in `settleRecords`.
    #[param(pattern = "^(ack|nack|reject|extend|release)$", example = "ack")]
    pub(crate) ack_type: String,
}

impl<S: Send + Sync> FromRequestParts<S> for AckPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        Ok(Self { receipt: param(&params, "receipt").to_owned(), ack_type: param(&params, "ack_type").to_owned() })
    }
}

/// The producer name in the URL path.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct ProducerPath {
    /// The producer's name: 1 to 128 visible ASCII characters.
    #[param(min_length = 1, max_length = 128, pattern = "^[!-~]+$", example = "meter-7")]
    pub name: String,
}

impl<S: Send + Sync> FromRequestParts<S> for ProducerPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        let name = param(&params, "name");
        if !is_producer_name(name.as_bytes()) {
            return Err(ApiError::invalid(
                "/name",
                "producer-name",
                "a producer's name must be 1 to 128 visible ASCII characters",
            ));
        }
        Ok(Self { name: name.to_owned() })
    }
}

/// The URL path parameter `{user}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct UserPath {
    /// The user's name.
    #[param(min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9._@-]+$", example = "alice")]
    pub user: String,
}

impl<S: Send + Sync> FromRequestParts<S> for UserPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        Ok(Self { user: param(&path_params(parts, state).await?, "user").to_owned() })
    }
}

/// The URL path parameter `{token_id}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct TokenPath {
    /// The public id of the token or API key, not its secret.
    #[param(value_type = String, example = "3fa91c0d5e7b2a64")]
    pub token_id: TokenId,
}

impl<S: Send + Sync> FromRequestParts<S> for TokenPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let id = TokenId::parse(param(&path_params(parts, state).await?, "token_id"));
        Ok(Self {
            token_id: id
                .ok_or_else(|| ApiError::new(ErrorCode::TokenNotFound, "a token id must be 16 hexadecimal digits"))?,
        })
    }
}

/// The URL path parameter `{transaction_id}`.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct TransactionPath {
    /// The transaction's id.
    #[param(value_type = String, example = "10c7f3a95e21b04d0007019aa4f05c3a")]
    pub transaction_id: TransactionId,
}

impl<S: Send + Sync> FromRequestParts<S> for TransactionPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        Ok(Self { transaction_id: read_transaction_id(param(&path_params(parts, state).await?, "transaction_id"))? })
    }
}

/// Parses the id of a transaction.
///
/// # Errors
/// 404 `transaction-not-found`.
pub(crate) fn read_transaction_id(text: &str) -> Result<TransactionId, ApiError> {
    TransactionId::from_str(text).map_err(|error| ApiError::new(ErrorCode::TransactionNotFound, error.to_string()))
}

/// The URL path parameter `{step}`, which numbers the write requests of a transaction.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct StepPath {
    /// The number of this write request (step) within the transaction, counted from 0.
    #[param(example = 0)]
    pub(crate) step: u32,
}

impl<S: Send + Sync> FromRequestParts<S> for StepPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let step = number(param(&path_params(parts, state).await?, "step"));
        Ok(Self { step: step.ok_or_else(|| ApiError::new(ErrorCode::RouteNotFound, "a step must be a number >= 0"))? })
    }
}

/// The URL path parameter `{transactional_id}`.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct TransactionalIdPath {
    /// The transactional id, which the client chooses.
    #[param(value_type = String, min_length = 1, max_length = 255, example = "billing-1")]
    pub(crate) transactional_id: TransactionalId,
}

impl<S: Send + Sync> FromRequestParts<S> for TransactionalIdPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        Ok(Self { transactional_id: read_transactional_id(param(&params, "transactional_id"))? })
    }
}

/// Validates a transactional id.
///
/// # Errors
/// 422 `validation-failed`.
pub(crate) fn read_transactional_id(text: &str) -> Result<TransactionalId, ApiError> {
    TransactionalId::new(text)
        .map_err(|error| ApiError::invalid("/transactional_id", "invalid-name", error.to_string()))
}

fn group(params: &RawPathParams) -> Result<GroupId, ApiError> {
    GroupId::new(param(params, "group")).map_err(|error| ApiError::invalid("/group", "group-name", error.to_string()))
}

impl<S: Send + Sync> FromRequestParts<S> for GroupPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        Ok(Self { group: group(&path_params(parts, state).await?)? })
    }
}

impl GroupMemberPath {
    /// Encodes this group member's positions as the opaque cursor string that clients receive.
    pub(crate) fn write_cursor(&self, cursor: &GroupCursor) -> String {
        URL_SAFE_NO_PAD.encode(cursor.encode(&self.group, &self.member))
    }

    /// Decodes a cursor string from a client into this group member's positions.
    ///
    /// # Errors
    /// 400 `invalid-cursor`.
    pub fn read_cursor(&self, text: &str) -> Result<GroupCursor, ApiError> {
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| InvalidCursor);
        Ok(bytes.and_then(|bytes| GroupCursor::decode(&bytes, &self.group, &self.member)).map_err(Error::from)?)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for GroupMemberPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        let member = MemberId::new(param(&params, "member"));
        let member = member.map_err(|error| ApiError::invalid("/member", "member-name", error.to_string()))?;
        Ok(Self { group: group(&params)?, member })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for TopicPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        Ok(Self { topic: topic(&params)? })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for PartitionPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        Ok(Self { topic: topic(&params)?, partition: partition(&params)? })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for RecordPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        let topic = topic(&params)?;
        let partition = partition(&params)?;
        let offset = number(param(&params, "offset"))
            .ok_or_else(|| ApiError::new(ErrorCode::RecordNotFound, "an offset must be an integer >= 0"))?;
        Ok(Self { topic, partition, offset })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for ReassignmentPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        Ok(Self { reassignment_id: number(param(&params, "reassignment_id")).ok_or(Error::ReassignmentNotFound)? })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for NodePath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let params = path_params(parts, state).await?;
        let id = number(param(&params, "node_id"))
            .ok_or_else(|| ApiError::new(ErrorCode::NodeNotFound, "a node id must be a number"))?;
        Ok(Self { node_id: NodeId::new(id) })
    }
}

/// The decoded parameters of the path.
async fn path_params<S: Send + Sync>(parts: &mut Parts, state: &S) -> Result<RawPathParams, ApiError> {
    RawPathParams::from_request_parts(parts, state)
        .await
        .map_err(|rejection| ApiError::new(not_found(&rejection.body_text()), "the path does not decode to UTF-8"))
}

/// Chooses the not-found error code for a path parameter that is not UTF-8. It inspects axum's error text, because
/// nothing else says which parameter it was.
fn not_found(rejection: &str) -> ErrorCode {
    match rejection.split('`').nth(1) {
        Some("topic") => ErrorCode::TopicNotFound,
        Some("partition") => ErrorCode::PartitionNotFound,
        Some("offset" | "job") => ErrorCode::RecordNotFound,
        Some("node_id") => ErrorCode::NodeNotFound,
        _ => ErrorCode::RouteNotFound,
    }
}

fn param<'a>(params: &'a RawPathParams, name: &str) -> &'a str {
    params.iter().find(|(key, _)| *key == name).map_or("", |(_, value)| value)
}

fn topic(params: &RawPathParams) -> Result<TopicName, ApiError> {
    read_topic_name(param(params, "topic"))
}

pub(crate) fn read_topic_name(name: &str) -> Result<TopicName, ApiError> {
    TopicName::new(name)
        .map_err(|why| ApiError::new(ErrorCode::TopicNotFound, format!("no topic can have that name: {why}")))
}

fn partition(params: &RawPathParams) -> Result<PartitionIndex, ApiError> {
    number(param(params, "partition")).map(PartitionIndex::new).ok_or_else(|| {
        ApiError::new(ErrorCode::PartitionNotFound, "a partition must be an integer >= 0")
            .with("topic", param(params, "topic"))
    })
}

/// Reads a number without sign and leading zeros, so that each resource has exactly one path.
pub(crate) fn number<N: FromStr>(text: &str) -> Option<N> {
    let is_plain = text.bytes().all(|b| b.is_ascii_digit()) && (text.len() == 1 || !text.starts_with('0'));
    text.parse().ok().filter(|_| is_plain)
}

/// Looks up a topic, and checks that it has the given partition.
pub fn partition_of(gateway: &Gateway, topic: &str, partition: PartitionIndex) -> Result<Arc<Topic>, ApiError> {
    let topic = gateway.topic(topic)?;
    require_partition(&topic, partition)?;
    Ok(topic)
}

/// Checks that the topic has this partition.
///
/// # Errors
/// 404 `partition-not-found`.
pub(crate) fn require_partition(topic: &Topic, partition: PartitionIndex) -> Result<(), ApiError> {
    if topic.partition(partition).is_none() {
        let partitions = topic.partition_count();
        return Err(Error::PartitionNotFound { topic: topic.name.clone(), partition, partitions }.into());
    }
    Ok(())
}

/// Whether this is a valid name for a producer.
pub fn is_producer_name(name: &[u8]) -> bool {
    (1..=PRODUCER_NAME_BYTES_MAX).contains(&name.len()) && name.iter().all(u8::is_ascii_graphic)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers in paths are rejected if they have a sign or leading zeros.
    #[test]
    fn numbers_have_one_form() {
        assert_eq!((number::<u32>("0"), number::<u32>("4294967295")), (Some(0), Some(u32::MAX)));
        for wrong in ["", "+1", "-1", "01", "1.0", "4294967296", "x", " 1"] {
            assert_eq!(number::<u32>(wrong), None, "{wrong}");
        }
    }
}
