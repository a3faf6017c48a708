//! The calls that Kafka clients make to a group coordinator, and the replies. They are never forwarded to another node.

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

/// The estimated memory of a classic member and of one of its protocols, excluding their strings.
pub(super) const CLASSIC_MEMBER_BYTES: usize = 1_280;
const PROTOCOL_BYTES: usize = 64;

/// How a member talks to its coordinator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberProtocol {
    /// Tidegate's HTTP protocol, in which each poll carries a cursor with the member's positions.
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

/// The fields that identify the member in a Kafka request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaMember {
    /// The member id; empty if the request specifies no member.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The generation or the member's epoch; negative if the request has none.
    pub generation: i32,
}

impl KafkaMember {
    /// Whether the request has no member id, instance id or generation, and thus comes from outside the group.
    pub(super) fn is_outsider(&self) -> bool {
        self.generation < 0 && self.member_id.is_empty() && self.instance_id.is_none()
    }

    pub(super) fn unknown(&self) -> MemberError {
        MemberId::new(&self.member_id).map_or(MemberError::Unnamed, MemberError::Unknown)
    }

    /// Returns the request's member id. If the request also has an instance id, checks that the instance id belongs to
    /// that member. `holder` looks up a member by instance id.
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
    /// The member's input for the assignor.
    pub metadata: Bytes,
}

impl ClassicProtocol {
    pub(super) fn bytes(&self) -> usize {
        PROTOCOL_BYTES + self.name.len() + self.metadata.len()
    }
}

/// The properties that a classic member sends in `JoinGroup`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMember {
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// How long the member may take to join again, in ms.
    pub rebalance_timeout_ms: i32,
    /// How long the member may go without a heartbeat.
    pub session_timeout_ms: i32,
    /// The assignors that the member supports, the preferred one first.
    pub protocols: Vec<ClassicProtocol>,
}

impl ClassicMember {
    /// The member's estimated memory usage. Its encoding in the log is smaller.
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
    /// The member id; empty if the client has none yet.
    pub member_id: String,
    /// `consumer`, `connect`, or any other name. It must be the same for all members.
    pub protocol_type: String,
    pub member: ClassicMember,
    /// Whether the client can rejoin with a member id that the coordinator offers (`MEMBER_ID_REQUIRED`).
    pub takes_offer: bool,
    /// Whether the client, as group leader, can be told to skip computing the assignment.
    pub can_skip_assignment: bool,
}

impl ClassicJoin {
    /// Whether the client must obtain a member id before it joins, so that a retry does not add a second member.
    pub(super) fn needs_offer(&self) -> bool {
        self.member_id.is_empty() && self.member.instance_id.is_none() && self.takes_offer
    }

    pub(super) fn named(&self) -> KafkaMember {
        KafkaMember { member_id: self.member_id.clone(), instance_id: self.member.instance_id.clone(), generation: -1 }
    }
}

/// The response to a [`ClassicJoin`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinOutcome {
    /// The client is a member.
    Joined(ClassicJoined),
    /// The client must send `JoinGroup` again with this member id (`MEMBER_ID_REQUIRED`).
    Offered(MemberId),
}

/// The generation that a member has joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicJoined {
    pub member: MemberId,
    /// The generation that the member must send in its next requests.
    pub generation: i32,
    /// The chosen assignor.
    pub protocol: String,
    /// The member that computes the assignment; `None` if the coordinator computes it.
    pub leader: Option<MemberId>,
    /// Whether this member is the leader but must keep the current assignment instead of computing a new one.
    pub skips_assignment: bool,
    /// All members of the group. Only the group leader receives this list, to compute the assignment.
    pub members: Vec<GenerationMember>,
}

/// A member of a generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GenerationMember {
    pub id: MemberId,
    /// The member, with only the protocol that the group has chosen.
    pub member: ClassicMember,
    /// The assignment that the group leader gave the member.
    pub assignment: Bytes,
}

impl GenerationMember {
    /// The member's metadata for the chosen assignor.
    pub fn metadata(&self) -> Bytes {
        self.member.protocols.first().map(|protocol| protocol.metadata.clone()).unwrap_or_default()
    }
}

/// A `SyncGroup`.
#[derive(Debug, Clone, Default)]
pub struct ClassicSync {
    pub member: KafkaMember,
    /// The protocol type that the client expects.
    pub protocol_type: Option<String>,
    /// The assignor that the client expects.
    pub protocol: Option<String>,
    /// The group leader's assignment for each member.
    pub assignments: BTreeMap<MemberId, Bytes>,
}

/// The response to a [`ClassicSync`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicSynced {
    pub protocol_type: String,
    /// The chosen assignor.
    pub protocol: Option<String>,
    /// This member's assignment.
    pub assignment: Bytes,
}

/// A `ConsumerGroupHeartbeat`. `None` means that a field has not changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// The member. Its `generation` is the member epoch, or `JOIN`, `LEAVE` or `STATIC_LEAVE`.
    pub member: KafkaMember,
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    pub rack: Option<String>,
    /// How long the member may take to give up partitions, in ms.
    pub rebalance_timeout_ms: Option<i32>,
    /// The names of the subscribed topics.
    pub topics: Option<BTreeSet<TopicName>>,
    /// The subscribed topic pattern. An empty string removes the pattern.
    pub topic_regex: Option<String>,
    /// The assignor that the member prefers.
    pub assignor: Option<Assignor>,
    /// The partitions that the member reports as its own, keyed by the topic ids that clients see.
    pub owned: Option<Assignment>,
}

impl ConsumerHeartbeat {
    /// The member epoch that a client sends to join the group.
    pub const JOIN: i32 = 0;
    /// The member epoch that a client sends to leave the group.
    pub const LEAVE: i32 = -1;
    /// The member epoch that a static member sends to leave temporarily.
    pub const STATIC_LEAVE: i32 = -2;

    /// Whether the heartbeat contains all the fields that a join requires. Clients send a full heartbeat after an
    /// error.
    pub fn is_full(&self) -> bool {
        let has_topics = self.topics.is_some() || self.topic_regex.is_some();
        has_topics && self.rebalance_timeout_ms.is_some() && self.owned.is_some()
    }
}

/// The response to a [`ConsumerHeartbeat`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerState {
    pub epoch: i32,
    /// The time until the next heartbeat.
    pub heartbeat_interval: Duration,
    /// The partitions that the member may read; `None` if the member already has this assignment.
    pub assignment: Option<Vec<AssignedTopic>>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignedTopic {
    /// The topic id that clients see.
    pub id: TopicId,
    pub name: TopicName,
    pub partitions: BTreeSet<PartitionIndex>,
}

/// The summary of a group, as reported to Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaGroup {
    pub group: GroupId,
    /// Whether the group uses client-side assignment, or has never had a member.
    pub is_classic: bool,
    /// Kafka's name for the group's state.
    pub state: &'static str,
    /// The protocol type; empty if the group has never had a member.
    pub protocol_type: String,
}

/// A group and its members, as reported to Kafka clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaGroupDescription {
    pub summary: KafkaGroup,
    /// The group epoch or, for a classic group, its generation id.
    pub epoch: i32,
    /// Kafka's name of the assignor; empty if a classic group is not stable.
    pub assignor: String,
    /// The members of a classic group. Their metadata and assignments are included only while the group is stable.
    pub classic_members: Vec<GenerationMember>,
    /// The members of a group that is not classic.
    pub consumers: Vec<ConsumerDescription>,
}

/// A member that gets its partitions from the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerDescription {
    /// The member's ids, epoch and subscription, in the form of a `ConsumerGroupHeartbeat`.
    pub stated: ConsumerHeartbeat,
    pub protocol: MemberProtocol,
    pub assignment: Vec<AssignedTopic>,
    /// The assignment that the member is moving towards.
    pub target: Vec<AssignedTopic>,
}

/// A Kafka client's request about one group.
#[derive(Debug, Clone)]
pub enum KafkaCall {
    /// A `JoinGroup`. `new_id` becomes the member id if the client has none yet.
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
    /// The request must wait until the other members have reached the same phase of the rebalance. The reply then
    /// arrives on this channel, unless the coordinator stops first.
    Later(oneshot::Receiver<KafkaResult>),
    Joined(ClassicJoined),
    /// The client must send `JoinGroup` again with this member id (`MEMBER_ID_REQUIRED`).
    Offered(MemberId),
    Synced(ClassicSynced),
    Left(Vec<Result<(), MemberError>>),
    Consumer(ConsumerState),
    Described(Option<KafkaGroupDescription>),
    Done,
}
