//! The definitions of queues. Their state is in `__queue_state`.
//!
//! Commands and the store have these types as JSON, so their fields are never renamed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use tidegate_types::{GroupId, LeaderEpoch, Offset, Timestamp, TopicId, TopicName};

use crate::security::principal::Principal;
use crate::security::{Credential, Identity, Method, Scope};

/// The limit on a cluster's queues. Each queue counts as 1, plus 1 for every 256 partitions that it reads.
pub const QUEUES_MAX: usize = 4_096;
/// A queue counts against `QUEUES_MAX` as 1, plus 1 for each full group of this many partitions that it reads, because
/// each partition takes memory. With 600 partitions, it counts as 3.
pub const PARTITIONS_PER_QUEUE: usize = 256;

/// Distinguishes a queue from an earlier one with the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueId(pub u64);

/// A queue's entry in the cluster metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDefinition {
    pub id: QueueId,
    /// The queue's name, which ACLs treat as a group name.
    pub name: GroupId,
    /// Incremented by every change to the definition.
    pub revision: u64,
    pub created_at: Timestamp,
    /// The user whose limit the queue counts against; `None` if the cluster has no accounts.
    pub owner: Option<Principal>,
    /// The identity whose permissions apply to dead-letter writes and pushes; `None` if authentication is off.
    pub runs_as: Option<RunsAs>,
    /// For each topic, the offsets at which the queue starts to read, chosen when the topic was added to the queue.
    /// Partitions that were created later are read from offset 0.
    pub starts: BTreeMap<TopicId, Vec<Start>>,
    pub settings: QueueSettings,
    /// The keys that sign push requests, newest first.
    pub signing_keys: Vec<SigningKey>,
    /// The queue's former dead-letter topics that still exist. They may contain records that an operator has sent back
    /// for redelivery.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub earlier_dead_letter_topics: BTreeSet<TopicId>,
    /// Why the cluster has disabled the push endpoint and paused the queue. Resuming the queue clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled_because: Option<String>,
}

/// The identity whose permissions a queue uses to write dead letters and call its webhook. This is the identity of the
/// caller that last changed the dead-letter topic or the webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunsAs {
    /// The caller's credential. The queue's dead-letter writes and webhook requests are limited to its scope, and stop
    /// if it is revoked.
    pub credential: Credential,
    pub expires_at: Option<Timestamp>,
    pub scope: Option<Scope>,
    /// The caller's groups according to its identity provider.
    pub groups: Vec<Principal>,
    /// The caller's IP address.
    pub host: IpAddr,
}

impl RunsAs {
    pub fn identity(&self) -> Identity {
        let Credential { principal, token, password, user_since, .. } = self.credential.clone();
        let user = Identity::new(Method::Token, principal, self.groups.clone(), self.expires_at);
        Identity { token, password, user_since, scope: self.scope.clone(), ..user }
    }
}

impl QueueSettings {
    /// Whether the queue sends records anywhere: to a push endpoint or to a dead-letter topic.
    pub fn has_destination(&self) -> bool {
        self.push.is_some() || self.dead_letter_topic.is_some()
    }

    /// The topics to which the queue writes: its dead-letter topic, and the topic for its push attempts.
    pub fn written_topics(&self) -> impl Iterator<Item = &TopicName> {
        self.dead_letter_topic.iter().chain(self.push.iter().flat_map(|push| &push.attempts_topic))
    }
}

/// A position in a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The first offset to read.
    pub offset: Offset,
    /// The leader epoch in which the offset was looked up.
    pub epoch: LeaderEpoch,
}

/// The settings that a queue's owner controls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// The topics that the queue reads. A topic that is deleted and created again is read from the beginning.
    pub topics: BTreeSet<TopicName>,
    /// A CEL expression that selects the queue's records. A change applies to the records that the queue has not read
    /// yet.
    pub filter: Option<String>,
    /// The default time that a worker has to acknowledge a record before it is delivered again. A worker can override
    /// it in its receive request.
    pub lease_ms: u32,
    /// The topic whose first partition receives the dead letters. If `None`, dead letters are only counted.
    pub dead_letter_topic: Option<TopicName>,
    /// How the queue delivers records.
    pub rules: QueueRules,
    /// The endpoint to which the queue pushes its records.
    pub push: Option<Push>,
}

/// The order in which records are delivered. It is fixed when the queue is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Any order.
    None,
    /// Records with the same key are delivered in order. Records without a key are delivered in any order.
    Key,
    /// The highest priority first.
    Priority,
}

/// What happens to a record that has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnExpiry {
    /// The expired record is not delivered or dead-lettered. It is only counted in the queue's statistics.
    Count,
    /// The record is dead-lettered.
    DeadLetter,
}

/// How long a record waits after a failed delivery before it is delivered again.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first_ms: u32,
    /// The factor by which each further failure multiplies the delay.
    pub factor: f64,
    /// The maximum delay. Random jitter adds up to 20 %.
    pub max_ms: u32,
}

/// `factor` comes from JSON, so it is never NaN.
impl Eq for Backoff {}

impl Backoff {
    /// The default backoff of a push queue. Ten delivery attempts span more than two days.
    pub const OF_PUSHES: Self = Self { first_ms: 5_000, factor: 4.0, max_ms: 86_400_000 };

    /// The delay after `failures` failures. `chance` is a random number that determines the jitter.
    pub fn delay_ms(&self, failures: u32, chance: u64) -> u64 {
        let grown = f64::from(self.first_ms) * self.factor.powf(f64::from(failures.saturating_sub(1))).min(f64::MAX);
        #[expect(clippy::cast_possible_truncation, reason = "it is at most max_ms")]
        let delay = grown.min(f64::from(self.max_ms)) as u64;
        delay + chance % (delay / 5 + 1)
    }
}

/// The settings that the state machine of a queue follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRules {
    pub order: Order,
    /// A record is dead-lettered after this many failed deliveries. `None` retries forever.
    pub max_deliveries: Option<u32>,
    /// The delay before a failed record is delivered again.
    pub backoff: Backoff,
    /// What happens to expired records.
    pub on_expiry: OnExpiry,
    /// Whether delivery to workers is paused.
    pub is_paused: bool,
}

impl Default for QueueRules {
    fn default() -> Self {
        Self {
            order: Order::None,
            max_deliveries: Some(10),
            backoff: Backoff { first_ms: 1_000, factor: 2.0, max_ms: 900_000 },
            on_expiry: OnExpiry::Count,
            is_paused: false,
        }
    }
}

/// An endpoint to which a queue sends its records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    pub url: String,
    /// The maximum number of concurrent requests.
    pub concurrency: u32,
    /// The maximum number of records per request.
    pub max_records: u32,
    /// The timeout of each request.
    pub timeout_ms: u32,
    /// The form of the body.
    pub format: PushFormat,
    /// The headers that are added to each request.
    pub headers: PushHeaders,
    /// The queue is paused once the endpoint has accepted no record for this long. `None` never pauses it.
    pub disable_after_ms: Option<u32>,
    /// The topic that receives one record for each request.
    pub attempts_topic: Option<TopicName>,
}

/// The custom headers of a queue's push requests, by their names in lower case. The values are secret.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushHeaders(pub BTreeMap<String, String>);

impl fmt::Debug for PushHeaders {
    /// Keeps the values out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(headers) = self;
        f.debug_set().entries(headers.keys()).finish()
    }
}

/// The body format of the HTTP requests that a queue sends to its webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PushFormat {
    /// The records as JSON.
    Json,
    /// The value of one record.
    Raw,
}

/// The secret with which a queue signs its webhook requests, so that the endpoint can verify them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKey {
    /// The secret itself: 24 to 64 bytes.
    pub bytes: Vec<u8>,
    /// When the key stops being used; `None` until a newer key replaces it.
    pub ends_at: Option<Timestamp>,
}

impl fmt::Debug for SigningKey {
    /// Keeps the secret out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(…)")
    }
}
