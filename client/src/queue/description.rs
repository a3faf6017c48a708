//! The settings and the figures of a queue.

use serde::{Deserialize, Serialize};

/// The settings of a queue. A field that is `None` has its default in a new queue, and stays as it is in a change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// The topics that it reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// Where it begins in the topics that are added: `earliest` or `latest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// In place of `from`: at the first record with at least this timestamp, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_timestamp: Option<i64>,
    /// Only records for which this CEL expression is true. It cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// `none`, `key` or `priority`. It cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// The time that a worker has for a record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The failures after which a record becomes a dead letter; -1 for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_deliveries: Option<i32>,
    /// How long a record waits after a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// What becomes of expired records: `count` or `dead_letter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_expiry: Option<String>,
    /// The topic for its dead letters. If it is empty, they are only counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter_topic: Option<String>,
    /// Whether it delivers nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The endpoint that gets its records. It is replaced as a whole.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<Push>,
    /// The user whose rights its dead letters and pushes need. Naming another user needs `alter` on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runs_as: Option<String>,
}

impl QueueSettings {
    /// Returns the default settings for these topics.
    pub fn reading(topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { topics: Some(topics.into_iter().map(Into::into).collect()), ..Self::default() }
    }
}

/// How long a record waits after a failure.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// The time after the first failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_ms: Option<u64>,
    /// Each further failure multiplies the time by this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub factor: Option<f64>,
    /// The longest time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_ms: Option<u64>,
}

/// An endpoint to which a queue sends its records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// Its URL. A description has only its origin unless the caller has `describe_configs` on the queue.
    pub url: String,
    /// The most requests at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// The most records in a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_records: Option<u32>,
    /// The time for one request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// `json`, or `raw` for the value of one record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
}

/// A queue.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    /// Its name.
    pub name: String,
    /// Its settings.
    #[serde(flatten)]
    pub settings: QueueSettings,
    /// The secret that signs its pushes, in the response that has made it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<String>,
    /// The time of its creation, in ms since 1970.
    pub created_at: i64,
    /// Whether its pushes and dead letters have stopped, because the credential that set them up has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub credential_ended: bool,
    /// Its figures; `None` after a change, and in a list if its coordinator has not answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<QueueStatus>,
}

/// How far a queue is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueStatus {
    /// The offsets that it has not read yet.
    pub unread: u64,
    /// The records that a worker can get now.
    pub ready: u64,
    /// The records behind another one of their key.
    pub blocked: u64,
    /// The records that wait for their due time or their backoff.
    pub delayed: u64,
    /// The records that workers have.
    pub leased: u64,
    /// The records whose dead letters are being written.
    pub dead_lettering: u64,
    /// The dead letters that are neither redriven nor discarded.
    pub dead: u64,
    /// The records that have ended.
    pub totals: QueueTotals,
    /// The age of the next ready record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_ready_seconds: Option<f64>,
    /// The receives that wait for a record.
    pub waiting_workers: u64,
    /// The number of Kafka's share consumers.
    pub share_consumers: u64,
    /// What has stopped.
    pub stalls: Vec<Stall>,
    /// In a description: the keys with the most open records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_keys: Option<Vec<LongKey>>,
    /// In a description: how its pushes fare.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<PushStatus>,
}

/// The records that have ended since a queue was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueTotals {
    /// A worker has done them.
    pub acknowledged: u64,
    /// They have become dead letters.
    pub dead: u64,
    /// They have expired.
    pub expired: u64,
    /// Compaction has removed them before their delivery.
    pub compacted: u64,
    /// Their topic has deleted them before they were finished.
    pub lost: u64,
    /// They were open at a seek.
    pub skipped: u64,
}

/// Why a part of a queue's work has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    /// `limit`, `state`, `scan`, `dead-letters` or `push`.
    pub cause: String,
    /// A sentence.
    pub detail: String,
}

/// A key with its open records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LongKey {
    /// Its topic.
    pub topic: String,
    /// The start of the key, as text.
    pub key: String,
    /// The number of its open records.
    pub records: u64,
    /// The state of the first one.
    pub state: String,
    /// How often that has failed.
    pub failures: u32,
    /// What a worker has said last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// How the pushes of a queue fare.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushStatus {
    /// Whether the endpoint gets only probes.
    pub breaker_open: bool,
    /// The number of requests that may be under way.
    pub window: u32,
    /// The last requests, the newest first.
    pub attempts: Vec<PushAttempt>,
}

/// One request to an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushAttempt {
    /// When it has begun, in ms since 1970.
    pub time: i64,
    /// Its `webhook-id`.
    pub id: String,
    /// The number of its records.
    pub records: u64,
    /// How long it has taken.
    pub duration_ms: u64,
    /// The status of the answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Why there was no answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
