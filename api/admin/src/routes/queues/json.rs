//! The settings and the figures of queues as JSON.

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::push::origin_of;
use tidegate_cluster::PushAttempt;
use tidegate_cluster::{Gateway, PeekedRecord, Principal, QueueChange, QueueDescription, QueueStart, QueueStats};
use tidegate_model::queues::{End, OnExpiry, Order, Push, PushFormat, QueueDefinition, QueueSettings};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{Timestamp, TopicName};
use utoipa::ToSchema;

/// The start of a key that a description shows.
const KEY_BYTES_SHOWN: usize = 256;

/// The settings of a queue. A new queue needs `topics`. In a change, each field that is left out stays as it is.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topics": ["flights"], "order": "key"}))]
pub(super) struct QueueSettingsRequest {
    /// The topics that it reads. The open records of a topic that is taken out are skipped.
    #[schema(nullable = false, min_items = 1, max_items = 100)]
    topics: Option<Vec<String>>,
    /// Where it begins in the topics that are added: `earliest` or `latest`.
    #[schema(value_type = Option<String>, nullable = false, default = "earliest", pattern = "^(earliest|latest)$")]
    from: Option<StartName>,
    /// In place of `from`: at the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    from_timestamp: Option<i64>,
    /// Only records for which this CEL expression is true, such as `value.total > 100`. It cannot be changed.
    #[schema(nullable = false, max_length = 2000)]
    filter: Option<String>,
    /// `none`; `key`: the records of a key one after the other; `priority`: the highest first. It cannot be changed.
    #[schema(value_type = Option<String>, nullable = false, default = "none", pattern = "^(none|key|priority)$")]
    order: Option<Order>,
    /// The time that a worker has for a record, in ms.
    #[schema(nullable = false, minimum = 100, maximum = 43_200_000, default = 30_000)]
    lease_ms: Option<u32>,
    /// After so many failures, a record becomes a dead letter. With -1 it is tried for ever.
    #[schema(nullable = false, minimum = -1, default = 10)]
    max_deliveries: Option<i32>,
    #[schema(value_type = BackoffRequest, required = false)]
    backoff: Option<BackoffRequest>,
    /// What becomes of expired records: `count`, or `dead_letter`.
    #[schema(value_type = Option<String>, nullable = false, default = "count", pattern = "^(count|dead_letter)$")]
    on_expiry: Option<OnExpiry>,
    /// The topic for its dead letters, which is created if it is missing; by default `<queue>.dlq`. With an empty text,
    /// dead records are only counted.
    #[schema(nullable = false)]
    dead_letter_topic: Option<String>,
    /// A paused queue reads and delivers no records. Leases go on, and can be settled.
    #[schema(nullable = false, default = false)]
    paused: Option<bool>,
    #[schema(value_type = PushRequest, required = false)]
    push: Option<PushRequest>,
    /// The user whose rights its dead letters and pushes need, such as `User:shop`. Another user than the caller needs
    /// `alter` on the cluster. It is not compared with an existing queue.
    #[schema(nullable = false)]
    runs_as: Option<String>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum StartName {
    Earliest,
    Latest,
}

/// How long a record waits after a failure. Chance adds up to a fifth. A queue that is created with `push` has 5000, 4
/// and 86400000 by default.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"first_ms": 1000, "factor": 2, "max_ms": 900_000}))]
struct BackoffRequest {
    /// The time after the first failure, in ms.
    #[schema(value_type = Option<u64>, nullable = false, minimum = 0, maximum = 2_592_000_000_i64, default = 1_000)]
    first_ms: Option<u32>,
    /// Each further failure multiplies the time by this.
    #[schema(nullable = false, minimum = 1, maximum = 100, default = 2)]
    factor: Option<f64>,
    /// The longest time, in ms.
    #[schema(value_type = Option<u64>, nullable = false, minimum = 0, maximum = 2_592_000_000_i64, default = 900_000)]
    max_ms: Option<u32>,
}

/// An endpoint to which the queue sends its records, signed as Standard Webhooks. It is always replaced as a whole, and
/// needs `alter_configs` on the queue.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"url": "https://example.com/hooks/orders"}))]
struct PushRequest {
    /// An `https` URL with a public address, or any in the cluster's `push.allowed.networks`.
    #[schema(max_length = 2048)]
    url: String,
    /// Maximum number of requests at a time.
    #[schema(nullable = false, minimum = 1, maximum = 256, default = 16)]
    concurrency: Option<u32>,
    /// Maximum number of records in a request.
    #[schema(nullable = false, minimum = 1, maximum = 1_000, default = 1)]
    max_records: Option<u32>,
    /// The time for one request, in ms.
    #[schema(nullable = false, minimum = 100, maximum = 900_000, default = 30_000)]
    timeout_ms: Option<u32>,
    /// `json`: the records as JSON. `raw`: the value of one record as it is.
    #[schema(value_type = Option<String>, nullable = false, default = "json", pattern = "^(json|raw)$")]
    format: Option<PushFormat>,
}

/// # Errors
/// 422 `validation-failed`.
pub(super) fn read_topic(pointer: &str, name: &str) -> Result<TopicName, ApiError> {
    TopicName::new(name).map_err(|error| ApiError::invalid(pointer, "topic-name", error.to_string()))
}

fn read_user(text: &str) -> Result<Principal, ApiError> {
    let user =
        text.strip_prefix("User:").and_then(|_| Principal::parse(text)).filter(|user| *user != Principal::ANY_USER);
    user.ok_or_else(|| ApiError::invalid("/runs_as", "principal", "it must be a user, such as User:shop"))
}

/// `None` if the request names no start. `pointer` is that of the timestamp.
///
/// # Errors
/// 422 `validation-failed`.
pub(super) fn read_start(
    name: Option<StartName>,
    timestamp: Option<i64>,
    pointer: &str,
) -> Result<Option<QueueStart>, ApiError> {
    match (name, timestamp) {
        (Some(_), Some(_)) => Err(ApiError::invalid(pointer, "at-most-one-of", "the request names two positions")),
        (Some(StartName::Earliest), None) => Ok(Some(QueueStart::Earliest)),
        (Some(StartName::Latest), None) => Ok(Some(QueueStart::Latest)),
        (None, timestamp) => Ok(timestamp.map(QueueStart::Timestamp)),
    }
}

impl QueueSettingsRequest {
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
                    "it is at least 1, or -1 for no limit",
                ));
            }
            most => most.map(|most| Some(most.cast_unsigned())),
        };
        let push = self.push.map(|push| Push {
            url: push.url,
            concurrency: push.concurrency.unwrap_or(16),
            max_records: push.max_records.unwrap_or(1),
            timeout_ms: push.timeout_ms.unwrap_or(30_000),
            format: push.format.unwrap_or(PushFormat::Json),
        });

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
            push: push.map(Some),
            runs_as: self.runs_as.as_deref().map(read_user).transpose()?,
        })
    }
}

/// A queue. The fields up to `push` have the meanings of its request.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "mail", "topics": ["orders"], "order": "none", "lease_ms": 30000, "max_deliveries": 10,
    "backoff": {"first_ms": 1000, "factor": 2.0, "max_ms": 900_000}, "on_expiry": "count", "dead_letter_topic": "mail.dlq",
    "paused": false, "created_at": 1_763_709_600_000_i64
}))]
pub(super) struct QueueDetail {
    /// The queue's name.
    pub(super) name: String,
    /// The topics that it reads, without those that the caller may not describe.
    topics: Vec<String>,
    /// The expression that chooses its records.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<String>,
    /// `none`, `key` or `priority`.
    #[schema(value_type = String)]
    order: Order,
    /// The time that a worker has for a record, in ms.
    lease_ms: u32,
    /// The failures after which a record becomes a dead letter; -1 for no limit.
    max_deliveries: i32,
    backoff: QueueBackoff,
    /// `count` or `dead_letter`.
    #[schema(value_type = String)]
    on_expiry: OnExpiry,
    /// The topic for its dead letters; empty if they are only counted.
    dead_letter_topic: String,
    /// Whether it delivers nothing.
    paused: bool,
    #[schema(value_type = QueuePush, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<QueuePush>,
    /// The secret that signs its pushes, in the response that has made it. It is never shown again.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) signing_secret: Option<String>,
    /// The time of its creation, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    created_at: i64,
    /// The user whose rights its dead letters and pushes need. Absent without accounts, and unless the caller has
    /// `describe_configs` on the queue.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    runs_as: Option<String>,
    /// True if its pushes and dead letters have stopped, because the credential that set them up has ended.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    credential_ended: bool,
    #[schema(value_type = QueueStatus, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<QueueStatus>,
}

/// How long a record waits after a failure.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"first_ms": 1000, "factor": 2.0, "max_ms": 900_000}))]
struct QueueBackoff {
    /// The time after the first failure, in ms.
    #[schema(maximum = 2_592_000_000_i64)]
    first_ms: u64,
    /// Each further failure multiplies the time by this.
    factor: f64,
    /// The longest time, in ms.
    #[schema(maximum = 2_592_000_000_i64)]
    max_ms: u64,
}

/// The endpoint of a queue.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"url": "https://example.com/hooks/orders", "concurrency": 16, "max_records": 1, "timeout_ms": 30000, "format": "json"}))]
struct QueuePush {
    /// The URL. Its path can contain a secret, so it is cut short unless the caller has `describe_configs`.
    url: String,
    /// Maximum number of requests at a time.
    concurrency: u32,
    /// Maximum number of records in a request.
    max_records: u32,
    /// The time for one request, in ms.
    timeout_ms: u32,
    /// `json` or `raw`.
    #[schema(value_type = String)]
    format: PushFormat,
}

/// How far a queue is. It is absent after a change, and in a list if the coordinator has not answered.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "unread": 0, "ready": 12, "blocked": 40, "delayed": 2, "leased": 8, "dead_lettering": 0, "dead": 1,
    "totals": {"acknowledged": 5120, "dead": 1, "expired": 0, "compacted": 0, "lost": 0, "skipped": 0},
    "oldest_ready_seconds": 1.5, "waiting_workers": 0, "share_consumers": 0, "stalls": []
}))]
struct QueueStatus {
    /// The offsets that it has not read yet, also those that its filter will leave out.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    unread: u64,
    /// The records that a worker can get now: with the order `key`, one for each free key.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    ready: usize,
    /// The records behind another one of their key.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    blocked: usize,
    /// The records that wait for their due time or their backoff.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    delayed: usize,
    /// The records that workers have.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    leased: usize,
    /// The records whose dead letters are being written.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    dead_lettering: usize,
    /// The dead letters that are neither redriven nor discarded.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    dead: u64,
    totals: QueueTotals,
    /// The age of the next ready record in seconds, by its timestamp or its due time. Absent if none is ready.
    #[schema(nullable = false, minimum = 0)]
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_ready_seconds: Option<f64>,
    /// The receives that wait for a record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    waiting_workers: usize,
    /// The number of Kafka's share consumers.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    share_consumers: usize,
    /// What has stopped. No record is dropped for it.
    stalls: Vec<QueueStall>,
    /// In `getQueue`: the keys with the most open records. Empty unless the caller may receive records.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    longest_keys: Option<Vec<QueueKey>>,
    #[schema(value_type = QueuePushStatus, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    push: Option<QueuePushStatus>,
}

/// The records that have ended since the queue was created.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"acknowledged": 5120, "dead": 1, "expired": 0, "compacted": 0, "lost": 0, "skipped": 0}))]
struct QueueTotals {
    /// A worker has done them.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    acknowledged: u64,
    /// They have become dead letters.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    dead: u64,
    /// They have expired.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    expired: u64,
    /// Compaction has removed them before their delivery.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    compacted: u64,
    /// Their topic has deleted them before they were finished. A dead letter reports each range.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    lost: u64,
    /// They were open at a seek.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    skipped: u64,
}

/// Why a part of a queue's work has stopped.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"cause": "dead-letters", "detail": "dead letters cannot be written: there is no topic 'mail.dlq'"}))]
struct QueueStall {
    /// `limit`, `state`, `scan`, `dead-letters` or `push`.
    #[schema(value_type = String)]
    cause: &'static str,
    /// A sentence.
    detail: String,
}

/// A key with open records, and the first of them.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "key": "u1", "records": 40, "state": "delayed", "failures": 3, "error": "busy"}))]
struct QueueKey {
    /// The topic.
    topic: String,
    /// The start of the key. Bytes that are not UTF-8 are replaced.
    key: String,
    /// The number of its open records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records: usize,
    /// The state of the first one.
    #[schema(value_type = String)]
    state: tidegate_model::queues::RecordState,
    /// How often that has failed.
    failures: u32,
    /// What a worker has said last.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// In `getQueue`: how the pushes fare. It begins anew when the queue changes, or its coordinator moves.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"breaker_open": false, "window": 16, "attempts": []}))]
struct QueuePushStatus {
    /// Whether the endpoint is taken for down, so that it gets only probes.
    breaker_open: bool,
    /// The number of requests that may be under way.
    window: u32,
    /// The last 100 requests, the newest first.
    attempts: Vec<PushResult>,
}

/// One request to an endpoint.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"time": 1_763_709_600_000_i64, "id": "5c1e0b7a9d3f2e41-3-1042", "records": 1, "duration_ms": 12, "status": 204}))]
pub(super) struct PushResult {
    /// When it has begun, in ms since 1970-01-01 UTC.
    #[schema(value_type = i64, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    time: Timestamp,
    /// Its `webhook-id`.
    id: String,
    /// The number of its records.
    #[schema(maximum = 1_000)]
    records: usize,
    /// How long it has taken, in ms.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    duration_ms: u64,
    /// The status of the answer.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    /// Why there was no answer.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl From<PushAttempt> for PushResult {
    fn from(PushAttempt { time, id, records, duration_ms, status, error }: PushAttempt) -> Self {
        Self { time, id, records, duration_ms, status, error }
    }
}

impl QueueDetail {
    /// A queue as this caller may see it.
    pub(super) fn new(caller: &Gateway, queue: &QueueDefinition, stats: Option<QueueStats>) -> Self {
        let QueueSettings { topics, filter, lease_ms, dead_letter_topic, rules, push } = queue.settings.clone();
        let sees_configs = caller.may(Operation::DescribeConfigs, Resource::group(queue.name.as_str()));
        let push = push.map(|Push { url, concurrency, max_records, timeout_ms, format }| {
            let url = if sees_configs { url } else { format!("{}/…", origin_of(&url)) };
            QueuePush { url, concurrency, max_records, timeout_ms, format }
        });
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
            push,
            signing_secret: None,
            created_at: queue.created_at.millis(),
            runs_as: queue.runs_as.as_ref().filter(|_| sees_configs).map(|it| it.credential.principal.to_string()),
            credential_ended: caller.has_credential_ended(queue),
            status: stats.map(QueueStatus::from),
        }
    }

    pub(super) fn described(caller: &Gateway, description: QueueDescription) -> Self {
        let QueueDescription { queue, stats, longest_keys, push, .. } = description;
        let push = push.map(|push| QueuePushStatus {
            breaker_open: push.is_breaker_open,
            window: push.window,
            attempts: push.attempts.into_iter().map(PushResult::from).collect(),
        });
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
