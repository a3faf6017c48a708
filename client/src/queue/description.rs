//! Types for a queue's settings and statistics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::auth::secret::Secret;

/// A queue's settings. A field that is `None` takes its default when a queue is created, and is left unchanged when a
/// queue is altered.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// The topics that the queue reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// Where the queue starts reading newly added topics: `earliest` or `latest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Starts at the first record at or after this timestamp, in ms since 1970. An alternative to `from`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_timestamp: Option<i64>,
    /// The queue delivers only records for which this CEL expression is true. A change applies to the records that the
    /// queue has not read yet, and an empty string removes the filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The delivery order: `none` (no guarantee), `key` (the records of each key one after another) or `priority`
    /// (highest priority first). Cannot be changed later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// How long a worker has to process a record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The number of failed deliveries after which a record becomes a dead letter; -1 for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_deliveries: Option<i32>,
    /// How long a failed record waits before it is delivered again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Backoff>,
    /// What happens to expired records: `count` only counts them, and `dead_letter` dead-letters them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_expiry: Option<String>,
    /// The topic that receives dead letters. If the name is empty, dead letters are counted but not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter_topic: Option<String>,
    /// Whether delivery is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The endpoint to which the queue pushes records. Setting it replaces all previous push settings, except as
    /// described for [`Push::headers`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<Push>,
    /// An existing secret with which to sign pushes, instead of a generated one: `whsec_` followed by 24 to 64 bytes in
    /// base64. The server never returns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<Secret>,
    /// The user with whose permissions the queue writes dead letters and pushes records to its webhook. Naming a user
    /// other than the caller requires the `alter` permission on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runs_as: Option<String>,
}

impl QueueSettings {
    /// Returns the default settings for a queue that reads `topics`.
    pub fn reading(topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { topics: Some(topics.into_iter().map(Into::into).collect()), ..Self::default() }
    }

    /// Returns the settings without the fields that only responses have.
    pub(super) fn to_request(&self) -> Self {
        let push = self.push.clone().map(|push| Push { header_names: None, ..push });
        Self { push, ..self.clone() }
    }
}

/// How long a failed record waits before it is delivered again.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// The delay after the first failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_ms: Option<u64>,
    /// Each further failure multiplies the delay by this factor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub factor: Option<f64>,
    /// The maximum delay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_ms: Option<u64>,
}

/// An endpoint to which a queue sends its records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// The endpoint's URL. A caller without `describe_configs` on the queue sees only the URL's origin.
    pub url: String,
    /// The maximum number of concurrent requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// The maximum number of records per request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_records: Option<u32>,
    /// The timeout for each request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The body format: `json`, or `raw` to send a single record's value as the body.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// Headers to add to each request. The server never returns them. With `None`, a queue keeps its current headers,
    /// unless the URL changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<BTreeMap<String, Secret>>,
    /// The names of the queue's current headers, in lower case. This field is ignored in a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header_names: Option<Vec<String>>,
    /// The queue is paused once the endpoint has accepted no record for this long; -1 for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disable_after_ms: Option<i64>,
    /// The topic that receives one record for each request. An empty name means no topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts_topic: Option<String>,
}

/// A queue with its settings and statistics.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    pub name: String,
    #[serde(flatten)]
    pub settings: QueueSettings,
    /// The secret with which pushes are signed. Present only in the response to the request that generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<String>,
    /// When the queue was created, in ms since 1970.
    pub created_at: i64,
    /// Whether the queue has stopped pushing records to its endpoint and writing dead letters, because the credential
    /// that configured these functions is no longer valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub credential_ended: bool,
    /// The queue's statistics. `None` in the response to a change, and in a listing if the queue's coordinator did not
    /// respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<QueueStatus>,
}

/// A queue's statistics, including the number of records in each state.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueStatus {
    /// The number of offsets that the queue has not read yet.
    pub unread: u64,
    /// The number of records that a worker can receive now.
    pub ready: u64,
    /// The number of records that wait for an earlier record with the same key.
    pub blocked: u64,
    /// The number of records that wait for their scheduled delivery time or their retry backoff.
    pub delayed: u64,
    /// The number of records that are leased to workers.
    pub leased: u64,
    /// The number of records that are being copied to the dead-letter topic.
    pub dead_lettering: u64,
    /// The number of dead letters that have been neither redriven (sent back for delivery) nor discarded.
    pub dead: u64,
    /// Counts of finished records, by outcome.
    pub totals: QueueTotals,
    /// The age of the record that a worker would receive next, measured from its timestamp or its scheduled delivery
    /// time. `None` if no record is ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_ready_seconds: Option<f64>,
    /// The number of receive requests that are waiting for a record.
    pub waiting_workers: u64,
    /// The number of Kafka share consumers that read this queue.
    pub share_consumers: u64,
    /// The problems that currently keep the queue from reading, pushing or dead-lettering records.
    pub stalls: Vec<Stall>,
    /// The record keys with the largest backlogs. Returned by `Client::describe_queue`, but not in a list of queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub longest_keys: Option<Vec<LongKey>>,
    /// The state of delivery to the queue's push (webhook) endpoint. Returned by `Client::describe_queue`, but not in a
    /// list of queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push: Option<PushStatus>,
}

/// Counts of the records that a queue has finished since it was created, by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueTotals {
    /// Records that a worker acknowledged.
    pub acknowledged: u64,
    /// Records that became dead letters.
    pub dead: u64,
    /// The number of records that reached their expiry time before a worker processed them.
    pub expired: u64,
    /// Records that compaction removed before they were delivered.
    pub compacted: u64,
    /// Records that were deleted from their topic before they were finished.
    pub lost: u64,
    /// The number of unacknowledged records that the queue skipped because a seek moved the queue to another position.
    pub skipped: u64,
    /// Records that were cancelled.
    #[serde(default)]
    pub cancelled: u64,
}

/// A problem that keeps a queue from reading, pushing or dead-lettering records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    /// Why the queue has stalled: `limit` (it has reached a limit), `state` (its stored state cannot be read), `scan`
    /// (a partition cannot be read), `dead-letters` (dead letters cannot be written) or `push` (records cannot be
    /// pushed to the endpoint).
    pub cause: String,
    /// A human-readable explanation.
    pub detail: String,
}

/// A record key with a backlog in a queue: records that have not yet been acknowledged or otherwise finished.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LongKey {
    pub topic: String,
    /// The record key as text, truncated if it is long.
    pub key: String,
    /// The number of unfinished records with this key.
    pub records: u64,
    /// The delivery state of this key's oldest unfinished record, for example `ready`, `leased` (held by a worker) or
    /// `delayed` (waiting for a retry). The key's later records wait for that record.
    pub state: String,
    /// The number of failed deliveries of the oldest record in this key's backlog.
    pub failures: u32,
    /// The last error that a worker reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The state of a queue's push delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushStatus {
    /// Whether the circuit breaker is open, so that the queue sends at most one retry per second.
    pub breaker_open: bool,
    /// Since when the endpoint has accepted no record, in ms since 1970. Set after a minute of failures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing_since: Option<i64>,
    /// The current limit on concurrent requests to the push endpoint.
    pub window: u32,
    /// The results of the most recent push requests, newest first.
    pub attempts: Vec<PushAttempt>,
}

/// The result of one request to a queue's push (webhook) endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushAttempt {
    /// When the request started, in ms since 1970.
    pub time: i64,
    /// The request's `webhook-id` header.
    pub id: String,
    /// The number of records in the request.
    pub records: u64,
    pub duration_ms: u64,
    /// The HTTP status of the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// The error, if the push endpoint did not respond.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
