//! The JSON types for the settings and statistics of queues.

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::push::read_secret;
use tidegate_cluster::{Gateway, PeekedRecord, Principal, QueueChange, QueueDescription, QueueStart, QueueStats};
use tidegate_model::queues::{End, OnExpiry, Order, QueueDefinition, QueueSettings};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::TopicName;
use utoipa::ToSchema;

use super::push_json::{PushRequest, QueuePush, QueuePushStatus};
use super::topic_name::read_topic;

/// How many bytes of a key are shown when a queue is described.
const KEY_BYTES_SHOWN: usize = 256;

/// The settings of a queue. A new queue requires `topics`. In an update, omitted fields keep their values.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"topics": ["flights"], "order": "key"}))]
pub(super) struct QueueSettingsRequest {
    /// The topics that the queue reads. If a topic is removed from the list, the queue skips any records from that
    /// topic that still await delivery or acknowledgement.
    #[schema(nullable = false, min_items = 1, max_items = 100)]
    topics: Option<Vec<String>>,
    /// Where the queue starts reading newly added topics: `earliest` or `latest`.
    #[schema(value_type = Option<String>, nullable = false, default = "earliest", pattern = "^(earliest|latest)$")]
    from: Option<StartName>,
    /// An alternative to `from`: start at the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    from_timestamp: Option<i64>,
    /// Deliver only records for which this CEL expression is true, such as `value.total > 100`. A change applies to
    /// the records that the queue has not read yet. An empty string removes the filter.
    #[schema(nullable = false, max_length = 2000)]
    filter: Option<String>,
    /// The delivery order: `none`, `key` (records with the same key are delivered in order) or `priority` (highest
    /// priority first). Cannot be changed later.
    #[schema(value_type = Option<String>, nullable = false, default = "none", pattern = "^(none|key|priority)$")]
    order: Option<Order>,
    /// How long a worker has to process a record before its lease expires, in ms.
    #[schema(nullable = false, minimum = 100, maximum = 43_200_000, default = 30_000)]
    lease_ms: Option<u32>,
    /// The number of failed deliveries after which a record is dead-lettered. With -1, it is retried indefinitely.
    #[schema(nullable = false, minimum = -1, default = 10)]
    max_deliveries: Option<i32>,
    #[schema(value_type = BackoffRequest, required = false)]
    backoff: Option<BackoffRequest>,
    /// What happens to expired records: `count` only counts them, and `dead_letter` dead-letters them.
    #[schema(value_type = Option<String>, nullable = false, default = "count", pattern = "^(count|dead_letter)$")]
    on_expiry: Option<OnExpiry>,
    /// The dead-letter topic, which is created if it does not exist. The default is `<queue>.dlq`. An empty string
    /// means no topic: records that fail permanently are then counted, but not copied anywhere.
    #[schema(nullable = false)]
    dead_letter_topic: Option<String>,
    /// Whether the queue is paused. A paused queue neither reads nor delivers records. Existing leases keep running,
    /// and workers can still acknowledge their records.
    #[schema(nullable = false, default = false)]
    paused: Option<bool>,
    #[schema(value_type = PushRequest, required = false)]
    push: Option<PushRequest>,
    /// An existing secret with which to sign pushes, instead of a generated one: `whsec_` followed by 24 to 64 bytes in
    /// base64. A secret that it replaces also signs for another 24 hours. It is never returned.
    #[schema(nullable = false, max_length = 100)]
    signing_secret: Option<String>,
    /// The user whose permissions the queue uses to write dead letters and to send records to its webhook, such as
    /// `User:shop`. Naming a user other than the caller requires `alter` on the cluster. This field is ignored when a
    /// create request checks whether an existing queue has the same settings.
    #[schema(nullable = false)]
    runs_as: Option<String>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum StartName {
    Earliest,
    Latest,
}

/// How long a record waits before it is retried after a failure. Random jitter adds up to 20%. For a queue that is
/// created with `push`, the defaults are `first_ms` 5000, `factor` 4 and `max_ms` 86400000.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"first_ms": 1000, "factor": 2, "max_ms": 900_000}))]
struct BackoffRequest {
    /// The delay after the first failure, in ms.
    #[schema(value_type = Option<u64>, nullable = false, minimum = 0, maximum = 2_592_000_000_i64, default = 1_000)]
    first_ms: Option<u32>,
    /// Each further failure multiplies the delay by this factor.
    #[schema(nullable = false, minimum = 1, maximum = 100, default = 2)]
    factor: Option<f64>,
    /// The maximum delay, in ms.
    #[schema(value_type = Option<u64>, nullable = false, minimum = 0, maximum = 2_592_000_000_i64, default = 900_000)]
    max_ms: Option<u32>,
}

fn read_user(text: &str) -> Result<Principal, ApiError> {
    let user =
        text.strip_prefix("User:").and_then(|_| Principal::parse(text)).filter(|user| *user != Principal::ANY_USER);
    user.ok_or_else(|| ApiError::invalid("/runs_as", "principal", "`runs_as` must be a user, such as User:shop"))
}

/// Returns the position from which a queue starts reading, or `None` if the request has none. `pointer` is the
/// timestamp's JSON pointer.
///
/// # Errors
/// 422 `validation-failed`.
pub(super) fn read_start(
    name: Option<StartName>,
    timestamp: Option<i64>,
    pointer: &str,
) -> Result<Option<QueueStart>, ApiError> {
    match (name, timestamp) {
        (Some(_), Some(_)) => Err(ApiError::invalid(
            pointer,
            "at-most-one-of",
            "specify only one start position: earliest, latest or a timestamp",
        )),
        (Some(StartName::Earliest), None) => Ok(Some(QueueStart::Earliest)),
        (Some(StartName::Latest), None) => Ok(Some(QueueStart::Latest)),
        (None, timestamp) => Ok(timestamp.map(QueueStart::Timestamp)),
    }
}

impl QueueSettingsRequest {
    /// Validates the requested settings and converts them to a change of the queue.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(super) fn into_change(self) -> Result<QueueChange, ApiError> {
        let topics = self.topics.map(|names| names.iter().map(|name| read_topic("/topics", name)).collect());
        let dead_letter_topic = match self.dead_letter_topic.as_deref() {
            Some("") => Some(None),
            name => name.map(|name| read_topic("/dead_letter_topic", name)).transpose()?.map(Some),
        };
        let max_deliveries = match self.max_deliveries {
            Some(-1) => Some(None),
            Some(..=0) => {
                return Err(ApiError::invalid(
                    "/max_deliveries",
                    "out-of-range",
                    "`max_deliveries` must be at least 1, or -1 for no limit",
                ));
            }
            most => most.map(|most| Some(most.cast_unsigned())),
        };
        let invalid_secret = || {
            let detail = "the secret must be whsec_ followed by 24 to 64 bytes in base64";
            ApiError::invalid("/signing_secret", "invalid-secret", detail)
        };
        let signing_key = self.signing_secret.map(|text| read_secret(&text).ok_or_else(invalid_secret)).transpose()?;

        let backoff = self.backoff.unwrap_or_default();
        Ok(QueueChange {
            topics: topics.transpose()?,
            from: read_start(self.from, self.from_timestamp, "/from_timestamp")?.unwrap_or_default(),
            filter: self.filter,
            order: self.order,
            lease_ms: self.lease_ms,
            max_deliveries,
            backoff_first_ms: backoff.first_ms,
            backoff_factor: backoff.factor,
            backoff_max_ms: backoff.max_ms,
            on_expiry: self.on_expiry,
            is_paused: self.paused,
            dead_letter_topic,
            keeps_headers: self.push.as_ref().is_some_and(PushRequest::keeps_headers),
            push: self.push.map(PushRequest::into_push).transpose()?.map(Some),
            signing_key,
            runs_as: self.runs_as.as_deref().map(read_user).transpose()?,
        })
    }
}

/// A queue's settings and statistics. The settings have the same meaning as in the request that creates a queue.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "mail", "topics": ["orders"], "order": "none", "lease_ms": 30000, "max_deliveries": 10,
    "backoff": {"first_ms": 1000, "factor": 2.0, "max_ms": 900_000}, "on_expiry": "count", "dead_letter_topic": "mail.dlq",
    "paused": false, "created_at": 1_763_709_600_000_i64
}))]
pub(super) struct QueueDetail {
    /// The queue's name.
    pub(super) name: String,
    /// The topics that the queue reads. Topics that the caller may not describe are omitted.
    topics: Vec<String>,
    /// The CEL expression that selects the queue's records.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<String>,
    /// The delivery order: `none`, `key` (records with the same key are delivered in order) or `priority` (highest
    /// priority first).
    #[schema(value_type = String)]
    order: Order,
    /// How long a worker has to process a record before its lease expires, in ms.
    lease_ms: u32,
    /// The number of failed deliveries after which a record is dead-lettered; -1 for no limit.
    max_deliveries: i32,
    backoff: QueueBackoff,
    /// What happens to expired records: `count` only counts them, and `dead_letter` dead-letters them.
    #[schema(value_type = String)]
    on_expiry: OnExpiry,
    /// The topic to which the queue copies records that fail permanently. Empty if the queue only counts those records.
    dead_letter_topic: String,
    /// Whether delivery is paused.
    paused: bool,
    #[schema(value_type = QueuePush, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<QueuePush>,
    /// The secret that signs the queue's webhook requests. It is returned only by the request that generated it.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) signing_secret: Option<String>,
    /// When the queue was created, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    created_at: i64,
    /// The user whose permissions the queue uses to write dead letters and to send records to its webhook. Absent if
    /// authentication is disabled, or if the caller lacks `describe_configs` on the queue.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    runs_as: Option<String>,
    /// True if the queue has stopped sending webhook requests and writing dead letters, because the credential with
    /// which they were configured is no longer valid.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    credential_ended: bool,
    #[schema(value_type = QueueStatus, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<QueueStatus>,
}

/// How long a record waits before it is retried after a failure.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"first_ms": 1000, "factor": 2.0, "max_ms": 900_000}))]
struct QueueBackoff {
    /// The delay after the first failure, in ms.
    #[schema(maximum = 2_592_000_000_i64)]
    first_ms: u64,
    /// Each further failure multiplies the delay by this factor.
    factor: f64,
    /// The maximum delay, in ms.
    #[schema(maximum = 2_592_000_000_i64)]
    max_ms: u64,
}

/// A queue's statistics. The response to a change of the queue omits them. A list of queues omits them for each queue
/// whose coordinator did not respond.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "unread": 0, "ready": 12, "blocked": 40, "delayed": 2, "leased": 8, "dead_lettering": 0, "dead": 1,
    "totals": {"acknowledged": 5120, "dead": 1, "expired": 0, "compacted": 0, "lost": 0, "skipped": 0, "cancelled": 0},
    "oldest_ready_seconds": 1.5, "waiting_workers": 0, "share_consumers": 0, "stalls": []
}))]
struct QueueStatus {
    /// The number of offsets that the queue has not read yet, including records that its filter will skip.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    unread: u64,
    /// The number of records that a worker can receive now. If the queue delivers in key order, at most one record per
    /// key is counted.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    ready: usize,
    /// The number of records that are blocked by an earlier record with the same key.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    blocked: usize,
    /// The number of records that are waiting for their scheduled delivery time, or for a retry after a failure.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    delayed: usize,
    /// The number of records that are leased to workers.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    leased: usize,
    /// The number of records that are being copied to the dead-letter topic.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    dead_lettering: usize,
    /// The number of dead letters that have been neither redriven (sent back for delivery) nor discarded.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    dead: u64,
    totals: QueueTotals,
    /// The age in seconds of the next record that a worker would receive, measured from its timestamp or its scheduled
    /// delivery time. Absent if no record is ready for delivery.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_ready_seconds: Option<f64>,
    /// The number of receive requests that are waiting for a record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    waiting_workers: usize,
    /// The number of Kafka share consumers that read this queue.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    share_consumers: usize,
    /// The problems that currently keep the queue from reading, pushing or dead-lettering records. They never cause
    /// records to be dropped.
    stalls: Vec<QueueStall>,
    /// The record keys with the largest backlogs. Returned only by `getQueue`, and empty unless the caller may receive
    /// records.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    longest_keys: Option<Vec<QueueKey>>,
    #[schema(value_type = QueuePushStatus, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<QueuePushStatus>,
}

/// The number of records that the queue has finished since it was created, by outcome.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"acknowledged": 5120, "dead": 1, "expired": 0, "compacted": 0, "lost": 0, "skipped": 0, "cancelled": 0}))]
struct QueueTotals {
    /// Records that a worker acknowledged.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    acknowledged: u64,
    /// Records that were dead-lettered.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    dead: u64,
    /// Records that expired.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    expired: u64,
    /// Records that compaction removed before they were delivered.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    compacted: u64,
    /// Records that were deleted from their topic before the queue had finished processing them. The queue reports each
    /// lost offset range with a record in its dead-letter topic.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lost: u64,
    /// Records that were still awaiting delivery or acknowledgement when a seek moved the queue.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    skipped: u64,
    /// Records that were cancelled.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    cancelled: u64,
}

/// A problem that keeps a queue from reading, pushing or dead-lettering records.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"cause": "dead-letters", "detail": "dead letters cannot be written: there is no topic 'mail.dlq'"}))]
struct QueueStall {
    /// Why the queue has stalled: `limit` (it has reached a limit), `state` (its stored state cannot be read), `scan`
    /// (a partition cannot be read), `dead-letters` (dead letters cannot be written) or `push` (records cannot be
    /// pushed to the endpoint).
    #[schema(value_type = String)]
    cause: &'static str,
    /// A human-readable explanation.
    detail: String,
}

/// A record key with a backlog in the queue, and the delivery state of the first record in that backlog.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "key": "u1", "records": 40, "state": "delayed", "failures": 3, "error": "busy"}))]
struct QueueKey {
    /// The topic.
    topic: String,
    /// The record key as text, truncated if it is long. Bytes that are not UTF-8 are replaced.
    key: String,
    /// The number of unfinished records with this key.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: usize,
    /// The delivery state of the first record in this key's backlog.
    #[schema(value_type = String)]
    state: tidegate_model::queues::RecordState,
    /// How many times the key's first record has failed.
    failures: u32,
    /// The last error that a worker reported for the key's first record.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl QueueDetail {
    /// Describes a queue. Topics that `caller` may not see are left out. Without permission to describe the queue's
    /// configs, the push URL's path and the user that the queue runs as are hidden too.
    pub(super) fn new(caller: &Gateway, queue: &QueueDefinition, stats: Option<QueueStats>) -> Self {
        let QueueSettings { topics, filter, lease_ms, dead_letter_topic, rules, push } = queue.settings.clone();
        let sees_configs = caller.may(Operation::DescribeConfigs, Resource::group(queue.name.as_str()));
        let backoff = rules.backoff;
        Self {
            name: queue.name.to_string(),
            topics: topics.iter().filter(|topic| caller.sees_topic(topic.as_str())).map(TopicName::to_string).collect(),
            filter,
            order: rules.order,
            lease_ms,
            max_deliveries: rules.max_deliveries.map_or(-1, u32::cast_signed),
            backoff: QueueBackoff {
                first_ms: backoff.first_ms.into(),
                factor: backoff.factor,
                max_ms: backoff.max_ms.into(),
            },
            on_expiry: rules.on_expiry,
            dead_letter_topic: dead_letter_topic.map(String::from).unwrap_or_default(),
            paused: rules.is_paused,
            push: push.map(|push| QueuePush::new(push, sees_configs)),
            signing_secret: None,
            created_at: queue.created_at.millis(),
            runs_as: queue.runs_as.as_ref().filter(|_| sees_configs).map(|it| it.credential.principal.to_string()),
            credential_ended: caller.has_credential_ended(queue),
            status: stats.map(QueueStatus::from),
        }
    }

    pub(super) fn described(caller: &Gateway, description: QueueDescription) -> Self {
        let QueueDescription { queue, stats, longest_keys, push, pushes_failing_since, .. } = description;
        let push = push.map(|status| QueuePushStatus::new(status, pushes_failing_since));
        let longest_keys =
            Some(longest_keys.into_iter().map(|(first, records)| QueueKey::of(first, records)).collect());
        Self { status: Some(QueueStatus { longest_keys, push, ..stats.into() }), ..Self::new(caller, &queue, None) }
    }
}

impl From<QueueStats> for QueueStatus {
    fn from(stats: QueueStats) -> Self {
        let QueueStats { counts, unread, dead, totals, oldest_ready, waiting_workers, members, stalls } = stats;
        let total = |end| totals.get(&end).copied().unwrap_or(0);
        Self {
            unread,
            ready: counts.ready,
            blocked: counts.blocked,
            delayed: counts.delayed,
            leased: counts.leased,
            dead_lettering: counts.dead_lettering,
            dead,
            totals: QueueTotals {
                acknowledged: total(End::Acknowledged),
                dead: total(End::Dead),
                expired: total(End::Expired),
                compacted: total(End::Compacted),
                lost: total(End::Lost),
                skipped: total(End::Skipped),
                cancelled: total(End::Cancelled),
            },
            oldest_ready_seconds: oldest_ready.map(|age| age.as_secs_f64()),
            waiting_workers,
            share_consumers: members,
            stalls: stalls.into_iter().map(|it| QueueStall { cause: it.cause.as_str(), detail: it.detail }).collect(),
            longest_keys: None,
            push: None,
        }
    }
}

impl QueueKey {
    fn of(PeekedRecord { open, record }: PeekedRecord, records: usize) -> Self {
        let key = record.record.get().key.unwrap_or_default();
        Self {
            topic: record.partition.topic.to_string(),
            key: String::from_utf8_lossy(&key[..key.len().min(KEY_BYTES_SHOWN)]).into_owned(),
            records,
            state: open.state,
            failures: open.failures,
            error: open.error.map(String::from),
        }
    }
}
