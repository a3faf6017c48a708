//! What Kafka's clients tell a coordinator, and what they get. These calls never cross to another node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidegate_model::error::MemberError;
use tidegate_types::{Assignor, GroupId, MemberId, PartitionIndex, TopicId, TopicName};
use tokio::sync::oneshot;

use super::assignor::Assignment;

/// The protocol type of classic members that read topics.
pub const CONSUMER: &str = "consumer";

/// About the memory of a classic member and of one of its protocols, without their texts.
pub(super) const CLASSIC_MEMBER_BYTES: usize = 1_280;
const PROTOCOL_BYTES: usize = 64;

/// How a member talks to its coordinator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberProtocol {
    /// Polls with a cursor.
    #[default]
    Http,
    /// Kafka's `ConsumerGroupHeartbeat` (KIP-848).
    Consumer,
    /// Kafka's `JoinGroup`, `SyncGroup` and `Heartbeat`.
    Classic,
}

impl MemberProtocol {
    /// The value of `group.protocol` in Kafka's clients.
    pub const fn kafka_name(self) -> Option<&'static str> {
        match self {
            Self::Http => None,
            Self::Consumer => Some("consumer"),
            Self::Classic => Some("classic"),
        }
    }

    pub(super) fn is_http(&self) -> bool {
        *self == Self::Http
    }
}

/// The member that a request names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaMember {
    /// Empty if the request names none.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The generation or the member's epoch; negative if the request has none.
    pub generation: i32,
}

impl KafkaMember {
    /// Whether the request comes from outside the group.
    pub(super) fn is_outsider(&self) -> bool {
        self.generation < 0 && self.member_id.is_empty() && self.instance_id.is_none()
    }

    pub(super) fn unknown(&self) -> MemberError {
        MemberId::new(&self.member_id).map_or(MemberError::Unnamed, MemberError::Unknown)
    }

    /// The member's id, if it agrees with the instance id. `holder` finds the member that has an instance id.
    pub(super) fn id<'g>(&self, holder: impl FnOnce(&str) -> Option<&'g MemberId>) -> Result<MemberId, MemberError> {
        match self.instance_id.as_deref().map(holder) {
            Some(None) => Err(self.unknown()),
            Some(Some(holder)) if holder.as_str() != self.member_id => Err(MemberError::InstanceFenced),
            _ => MemberId::new(&self.member_id).map_err(|_| MemberError::Unnamed),
        }
    }
}

/// An assignor that a classic member offers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicProtocol {
    /// The name, such as `range`.
    pub name: String,
    /// What the member tells the assignor.
    pub metadata: Bytes,
}

impl ClassicProtocol {
    pub(super) fn bytes(&self) -> usize {
        PROTOCOL_BYTES + self.name.len() + self.metadata.len()
    }
}

/// What a classic member says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMember {
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// A name that the client has chosen for its program.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// How long the member may take to join again, in ms.
    pub rebalance_timeout_ms: i32,
    /// How long the member may be silent, in ms.
    pub session_timeout_ms: i32,
    /// Its assignors, the preferred one first.
    pub protocols: Vec<ClassicProtocol>,
}

impl ClassicMember {
    /// About its memory, in bytes. Its part of a record is smaller.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.instance_id.as_ref().map_or(0, String::len) + self.client_id.len();
        CLASSIC_MEMBER_BYTES + texts + self.protocols.iter().map(ClassicProtocol::bytes).sum::<usize>()
    }

    pub(super) fn protocol(&self, name: &str) -> Option<&ClassicProtocol> {
        self.protocols.iter().find(|protocol| protocol.name == name)
    }
}

/// A `JoinGroup`.
#[derive(Debug, Clone)]
pub struct ClassicJoin {
    /// Empty if the client has no id yet.
    pub member_id: String,
    /// `consumer`, `connect`, or any other name that all members have.
    pub protocol_type: String,
    /// The member.
    pub member: ClassicMember,
    /// Whether the client repeats its request with an id that it is offered.
    pub takes_offer: bool,
    /// Whether the client can lead without assigning.
    pub can_skip_assignment: bool,
}

impl ClassicJoin {
    /// Whether the client gets its id first, so that a repeated request adds no second member.
    pub(super) fn needs_offer(&self) -> bool {
        self.member_id.is_empty() && self.member.instance_id.is_none() && self.takes_offer
    }

    pub(super) fn named(&self) -> KafkaMember {
        KafkaMember { member_id: self.member_id.clone(), instance_id: self.member.instance_id.clone(), generation: -1 }
    }
}

/// The answer to a [`ClassicJoin`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinOutcome {
    /// The client is a member.
    Joined(ClassicJoined),
    /// The client has to join again with this id.
    Offered(MemberId),
}

/// The generation that a member has joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicJoined {
    /// The member's id.
    pub member: MemberId,
    /// The generation for its next requests.
    pub generation: i32,
    /// The chosen assignor.
    pub protocol: String,
    /// The member that assigns; `None` if the coordinator does.
    pub leader: Option<MemberId>,
    /// Whether the assignment stays, although this member leads.
    pub skips_assignment: bool,
    /// All members, for the leader only.
    pub members: Vec<GenerationMember>,
}

/// A member of a generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GenerationMember {
    /// Its id.
    pub id: MemberId,
    /// The member, with no protocol but the chosen one.
    pub member: ClassicMember,
    /// What the leader has given it.
    pub assignment: Bytes,
}

impl GenerationMember {
    /// What it has told the chosen assignor.
    pub fn metadata(&self) -> Bytes {
        self.member.protocols.first().map(|protocol| protocol.metadata.clone()).unwrap_or_default()
    }
}

/// A `SyncGroup`.
#[derive(Debug, Clone, Default)]
pub struct ClassicSync {
    /// The member.
    pub member: KafkaMember,
    /// The protocol type that the client expects.
    pub protocol_type: Option<String>,
    /// The assignor that the client expects.
    pub protocol: Option<String>,
    /// What the leader gives to each member.
    pub assignments: BTreeMap<MemberId, Bytes>,
}

/// The answer to a [`ClassicSync`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSynced {
    /// The group's protocol type.
    pub protocol_type: String,
    /// The chosen assignor.
    pub protocol: Option<String>,
    /// The member's part.
    pub assignment: Bytes,
}

/// A `ConsumerGroupHeartbeat`. `None` means that a field has not changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The member, with its epoch or one of the constants of this type.
    pub member: KafkaMember,
    /// A name that the client has chosen for its program.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The rack of the client.
    pub rack: Option<String>,
    /// How long the member may take to give up partitions, in ms.
    pub rebalance_timeout_ms: Option<i32>,
    /// Topics by name.
    pub topics: Option<BTreeSet<TopicName>>,
    /// Topics by pattern. An empty text removes the pattern.
    pub topic_regex: Option<String>,
    /// The assignor that the member prefers.
    pub assignor: Option<Assignor>,
    /// The partitions that the member uses, by the public ids of their topics.
    pub owned: Option<Assignment>,
}

impl ConsumerHeartbeat {
    /// The epoch of a member that joins.
    pub const JOIN: i32 = 0;
    /// The epoch of a member that leaves.
    pub const LEAVE: i32 = -1;
    /// The epoch of a static member that will come back.
    pub const STATIC_LEAVE: i32 = -2;

    /// Whether it has all fields of a join. Clients send those after an error.
    pub fn is_full(&self) -> bool {
        let has_topics = self.topics.is_some() || self.topic_regex.is_some();
        has_topics && self.rebalance_timeout_ms.is_some() && self.owned.is_some()
    }
}

/// The answer to a [`ConsumerHeartbeat`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerState {
    /// The member's epoch.
    pub epoch: i32,
    /// The time until the next heartbeat.
    pub heartbeat_interval: Duration,
    /// The partitions that the member may use; `None` if it knows them.
    pub assignment: Option<Vec<AssignedTopic>>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedTopic {
    /// The topic's public id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// The partitions.
    pub partitions: BTreeSet<PartitionIndex>,
}

/// A group in Kafka's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaGroup {
    /// The group's name.
    pub group: GroupId,
    /// Whether its clients assign, or it has never had a member.
    pub is_classic: bool,
    /// Kafka's name of its state.
    pub state: &'static str,
    /// The protocol type; empty if the group has never had a member.
    pub protocol_type: String,
}

/// A group with its members, in Kafka's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaGroupDescription {
    /// The summary.
    pub summary: KafkaGroup,
    /// The epoch or generation.
    pub epoch: i32,
    /// Kafka's name of the assignor; empty if a classic group is not stable.
    pub assignor: String,
    /// The members of a classic group. They have metadata and assignments only while it is stable.
    pub classic_members: Vec<GenerationMember>,
    /// The members of any other group.
    pub consumers: Vec<ConsumerDescription>,
}

/// A member that gets its partitions from the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerDescription {
    /// Its names, epoch and subscription, as a heartbeat would state them.
    pub stated: ConsumerHeartbeat,
    /// Its protocol.
    pub protocol: MemberProtocol,
    /// Its partitions.
    pub assignment: Vec<AssignedTopic>,
    /// The partitions that it is to get.
    pub target: Vec<AssignedTopic>,
}

/// A call about one group.
#[derive(Debug, Clone)]
pub enum KafkaCall {
    /// `new_id` is used if the client has no id.
    Join {
        join: ClassicJoin,
        new_id: MemberId,
    },
    Sync(ClassicSync),
    Heartbeat(KafkaMember),
    Leave(Vec<KafkaMember>),
    Consumer(ConsumerHeartbeat),
    Describe,
}

pub(super) type KafkaResult = Result<KafkaReply, MemberError>;

/// The reply to a [`KafkaCall`].
#[derive(Debug)]
pub enum KafkaReply {
    /// The reply comes when the other members are there. It never comes if the coordinator ends.
    Later(oneshot::Receiver<KafkaResult>),
    Joined(ClassicJoined),
    /// The client has to join again with this id.
    Offered(MemberId),
    Synced(ClassicSynced),
    Left(Vec<Result<(), MemberError>>),
    Consumer(ConsumerState),
    Described(Option<KafkaGroupDescription>),
    Done,
}
