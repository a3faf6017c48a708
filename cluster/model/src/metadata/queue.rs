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

/// The queues of a cluster.
pub const QUEUES_MAX: usize = 4_096;
/// A queue counts as one more for each so many partitions that it reads, because each takes memory.
pub const PARTITIONS_PER_QUEUE: usize = 256;

/// Tells a queue from an earlier one with the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueId(pub u64);

/// A queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDefinition {
    /// Its id.
    pub id: QueueId,
    /// Its name, which ACLs treat as that of a group.
    pub name: GroupId,
    /// The number of its changes.
    pub revision: u64,
    /// The time of its creation.
    pub created_at: Timestamp,
    /// The user in whose share it counts; `None` without accounts.
    pub owner: Option<Principal>,
    /// Whose rights its dead letters and pushes need; `None` without accounts.
    pub runs_as: Option<RunsAs>,
    /// Where it begins in each partition that a topic had when it was added. Other partitions begin at offset 0.
    pub starts: BTreeMap<TopicId, Vec<Start>>,
    /// What its owner has chosen.
    pub settings: QueueSettings,
    /// The keys that sign its pushes, the newest first.
    pub signing_keys: Vec<SigningKey>,
    /// The existing topics that it has had for its dead letters. They can have redriven records.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub earlier_dead_letter_topics: BTreeSet<TopicId>,
}

/// The caller that has last changed where the records of a queue go.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunsAs {
    /// The queue acts for as long as this exists, and within its scope.
    pub credential: Credential,
    pub expires_at: Option<Timestamp>,
    pub scope: Option<Scope>,
    /// The groups that an identity provider has stated.
    pub groups: Vec<Principal>,
    /// The address from which it has called.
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
    /// Whether the node sends its records somewhere: as pushes or as dead letters.
    pub fn has_destination(&self) -> bool {
        self.push.is_some() || self.dead_letter_topic.is_some()
    }
}

/// A position in a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The first offset to read.
    pub offset: Offset,
    /// The leader epoch in which it was found.
    pub epoch: LeaderEpoch,
}

/// What the owner of a queue chooses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// The topics that it reads. A topic that is created again under its name is read from its beginning.
    pub topics: BTreeSet<TopicName>,
    /// A CEL expression that chooses its records. It is fixed at the creation.
    pub filter: Option<String>,
    /// The length of a lease, unless a worker asks for another one.
    pub lease_ms: u32,
    /// The topic whose first partition gets its dead letters. With `None` they are only counted.
    pub dead_letter_topic: Option<TopicName>,
    /// How it delivers records.
    pub rules: QueueRules,
    /// The endpoint that gets its records.
    pub push: Option<Push>,
}

/// The order in which records are delivered. It is fixed at the creation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Any order.
    None,
    /// The records of a key one after the other. Records without a key in any order.
    Key,
    /// The highest priority first.
    Priority,
}

/// What happens to a record that has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnExpiry {
    /// It is only counted.
    Count,
    /// It becomes a dead letter.
    DeadLetter,
}

/// How long a record waits after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// The time after the first failure.
    pub first_ms: u32,
    /// Each further failure multiplies the time by this.
    pub factor: f64,
    /// The longest time. Chance adds up to a fifth.
    pub max_ms: u32,
}

/// JSON has no NaN.
impl Eq for Backoff {}

impl Backoff {
    /// The default of a queue that pushes. Ten deliveries take more than two days.
    pub const OF_PUSHES: Self = Self { first_ms: 5_000, factor: 4.0, max_ms: 86_400_000 };

    /// The time after so many failures. `chance` is any number.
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
    /// The order.
    pub order: Order,
    /// After so many failures, a record becomes a dead letter. `None` tries it for ever.
    pub max_deliveries: Option<u32>,
    /// The time between two deliveries.
    pub backoff: Backoff,
    /// What happens to expired records.
    pub on_expiry: OnExpiry,
    /// A paused queue begins no lease.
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
    /// The URL.
    pub url: String,
    /// The most requests at a time.
    pub concurrency: u32,
    /// The most records of a request.
    pub max_records: u32,
    /// The time for one request.
    pub timeout_ms: u32,
    /// The form of the body.
    pub format: PushFormat,
}

/// The body of a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PushFormat {
    /// The records as JSON.
    Json,
    /// The value of one record.
    Raw,
}

/// A secret that an endpoint shares with a queue.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SigningKey {
    /// Random bytes.
    pub bytes: [u8; 32],
    /// When it stops signing; `None` until it is replaced.
    pub ends_at: Option<Timestamp>,
}

impl fmt::Debug for SigningKey {
    /// Keeps the secret out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(…)")
    }
}
