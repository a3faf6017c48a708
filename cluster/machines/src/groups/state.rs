//! The state of one consumer group. Every change is made by applying a record, so replaying the log reproduces the
//! state.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::principal::Principal;
use tidegate_types::{Assignor, LeaderEpoch, MemberId, Offset, Outcome, PartitionIndex, Timestamp, TopicId, TopicName};

use super::assignor::Assignment;
use super::barrier::{Barrier, Generation};
use super::kafka_calls::{CONSUMER, ClassicProtocol, MemberProtocol};

/// The estimated memory of a group, excluding variable-length strings. The next constants estimate a member, an offset
/// and the overhead of a string.
pub(super) const GROUP_BYTES: usize = 1 << 10;
const MEMBER_BYTES: usize = 3 << 10;
const OFFSET_BYTES: usize = 200;
const TEXT_BYTES: usize = 48;

/// A member's subscription and timeouts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSubscription {
    /// The id of a static member. If the member leaves, a member that joins with the same id inherits its partitions.
    pub instance_id: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// The subscribed topics. They need not exist yet.
    pub topics: BTreeSet<TopicName>,
    /// A regular expression that subscribes the member to every topic whose whole name matches.
    pub topic_regex: Option<String>,
    /// How long the member may take to give up partitions, in ms.
    pub rebalance_timeout_ms: i32,
    /// How partitions are distributed. All HTTP members of a group must use the same assignor.
    pub assignor: Assignor,
    /// How long the member may go without a heartbeat or poll.
    pub session_timeout_ms: i32,
    /// How long the member may process the records of a poll, in ms.
    pub max_poll_interval_ms: i32,
    /// Identifies the join request, so that a retry changes nothing.
    pub join_id: Option<String>,
    /// How the member talks to the coordinator.
    #[serde(default, skip_serializing_if = "MemberProtocol::is_http")]
    pub protocol: MemberProtocol,
    /// The assignors that a classic member supports. This field is omitted when the subscription is sent to another
    /// node.
    #[serde(skip)]
    pub classic_protocols: Vec<ClassicProtocol>,
}

impl GroupSubscription {
    /// The estimated memory usage of a member with this subscription.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.topics.iter().map(TopicName::as_str).chain(self.topic_regex.as_deref());
        let protocols = self.classic_protocols.iter().map(ClassicProtocol::bytes).sum::<usize>();
        MEMBER_BYTES + protocols + texts.map(|text| TEXT_BYTES + text.len()).sum::<usize>()
    }
}

/// The estimated memory usage of an offset with this metadata.
pub(super) const fn offset_bytes(metadata: &str) -> usize {
    OFFSET_BYTES + metadata.len()
}

/// A member's current assignment and epoch.
///
/// A partition that is taken from a member stays in `revoking` until the member confirms that it no longer reads the
/// partition. Only then can another member receive it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The member epoch: the latest target epoch that the member has reached. The member sends it with each request.
    pub epoch: i32,
    /// The oldest epoch that the client may still be using, because responses with newer epochs may have been lost.
    pub(crate) previous_epoch: i32,
    /// The partitions that the member may read.
    pub assigned: Assignment,
    /// The partitions that the member has to give up.
    pub revoking: Assignment,
    /// Identifies the pending request that asks the member to give up the partitions in `revoking`. The value is the
    /// group's target epoch when the request was made, or 0 if no request is pending.
    pub revocation: i32,
    /// Whether the member is known not to be processing records. After a failover, the new coordinator then removes a
    /// silent member after its session timeout, instead of allowing it `max_poll_interval_ms`.
    pub(crate) is_idle: bool,
    /// The epoch in which each partition was assigned to the member. Tracked only for Kafka clients.
    pub(crate) assigned_in: BTreeMap<(TopicId, PartitionIndex), i32>,
}

/// The epoch that Kafka uses for a static member that has left temporarily.
const AWAY: i32 = -2;

impl Ownership {
    /// The state of a member that has left temporarily. It owns no partitions, but its target assignment is reserved.
    pub(super) fn away() -> Self {
        Self { epoch: AWAY, ..Self::default() }
    }

    pub(super) fn is_away(&self) -> bool {
        self.epoch == AWAY
    }

    /// Whether a request's member epoch is between `previous_epoch` and the current member epoch, inclusive. Older
    /// epochs in that range are valid because the client may have missed a response.
    pub(super) fn accepts(&self, epoch: i32) -> bool {
        (self.previous_epoch..=self.epoch).contains(&epoch)
    }

    /// Updates `assigned_in`, the epoch in which each partition was assigned, after the member's partitions have
    /// changed.
    pub(super) fn note_epochs(&mut self) {
        let since = |partition| (partition, self.assigned_in.get(&partition).copied().unwrap_or(self.epoch));
        self.assigned_in = self.partitions().map(since).collect();
    }

    /// The member's assigned partitions and those being revoked from it. No other member may have them.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicId, PartitionIndex)> + '_ {
        partitions(&self.assigned).chain(partitions(&self.revoking))
    }
}

/// An offset that a group has committed for a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub next_offset: Offset,
    /// The leader epoch of the last record that was read, if the client has named it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Free-form text that the client stores with the offset.
    pub metadata: String,
    /// When the offset was committed.
    pub committed_at: Timestamp,
    /// The topic's id at the time of the commit. The id keeps the offset from applying to a later topic with the same
    /// name.
    pub topic_id: TopicId,
    /// When the coordinator noticed that the group has members but none of them reads the topic. The offset's retention
    /// time counts from this moment.
    #[serde(skip)]
    pub(crate) dropped_at: Option<Timestamp>,
    /// The exact value that a Kafka client committed, which may be invalid as an offset (negative, for example).
    /// `next_offset` holds the nearest valid offset.
    #[serde(skip)]
    pub(crate) kafka_offset: Option<i64>,
}

impl CommittedOffset {
    pub(super) fn as_committed(&self) -> i64 {
        self.kafka_offset.unwrap_or(self.next_offset.to_i64())
    }
}

pub(super) fn nearest_offset(number: i64) -> Offset {
    Offset::from_i64(number.max(0)).unwrap_or(Offset::MAX)
}

/// An offset that an open transaction has written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PendingOffset {
    pub(super) producer_id: i64,
    pub(super) offset: CommittedOffset,
}

/// The name or pattern of topics that do not exist yet, and that a group will read from offset 0 once they are created.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AwaitedTopic {
    /// The name of a topic that does not exist now. Either the topic was deleted while the group had offsets in it, or
    /// a member subscribed to the topic and later left the group.
    Name(TopicName),
    /// The `topic_regex` of a member that has left. The group reads matching topics that are created later from offset
    /// 0.
    Pattern(String),
}

impl AwaitedTopic {
    pub(super) fn text(&self) -> &str {
        match self {
            Self::Name(name) => name.as_str(),
            Self::Pattern(pattern) => pattern,
        }
    }
}

/// The topics whose creation a group is waiting for, each with the time at which the wait started.
pub(crate) type AwaitedTopics = BTreeMap<AwaitedTopic, Timestamp>;

/// A change of one entry of a group's state. `None` deletes the entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRecord {
    /// The offset that the group has committed for a partition.
    Offset { topic: TopicName, partition: PartitionIndex, value: Option<CommittedOffset> },
    /// The group's epoch, and the user that owns the group.
    Epoch { value: Option<i32>, owner: Option<Principal> },
    /// What a member has subscribed to.
    Subscription { member: MemberId, value: Option<GroupSubscription> },
    /// The epoch of the target assignments, and the topics whose creation the group is waiting for.
    TargetEpoch { value: Option<i32>, awaited: AwaitedTopics },
    /// A member's target assignment.
    Target { member: MemberId, value: Option<Assignment> },
    /// A member's current assignment.
    Ownership { member: MemberId, value: Option<Ownership> },
    /// The state of a group that uses Kafka's classic protocol, including all its members; `None` deletes that state.
    Barrier(Option<Box<Generation>>),
}

/// The state of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Group {
    /// The group epoch, incremented whenever the members, subscriptions or topics change.
    pub(super) epoch: Option<i32>,
    /// The group epoch for which `targets` were computed.
    pub(super) target_epoch: i32,
    /// Each member's subscription. Classic groups store their members separately.
    pub(super) subscriptions: BTreeMap<MemberId, GroupSubscription>,
    /// Each member's target assignment.
    pub(super) targets: BTreeMap<MemberId, Assignment>,
    /// Each member's current assignment.
    pub(super) ownerships: BTreeMap<MemberId, Ownership>,
    /// The members of a classic group. A rebalance changes this state without writing records.
    pub(super) barrier: Option<Box<Barrier>>,
    /// The classic group's state as it was last written to the log.
    pub(super) generation: Option<Box<Generation>>,
    pub(super) offsets: BTreeMap<(TopicName, PartitionIndex), CommittedOffset>,
    /// For each partition, the offsets that open transactions have written but not committed, in log order. A later
    /// commit for the partition replaces them. No list is empty.
    pub(super) pending: BTreeMap<(TopicName, PartitionIndex), Vec<PendingOffset>>,
    pub(super) awaited: AwaitedTopics,
    /// When the group's last log record was written.
    pub(super) changed_at: Timestamp,
    /// The time of the last change of `epoch`. If the group has no members, the last one left then.
    pub(super) epoch_at: Timestamp,
    /// The user that owns the group.
    pub(super) principal: Option<Principal>,
    /// The estimated memory, in bytes, of the group's members, its offsets, and its list of topics that do not exist
    /// yet.
    entry_bytes: usize,
    /// The number of partitions in `targets`.
    targeted: usize,
    /// The reverse index of `ownerships`: the member that owns each partition.
    owners: HashMap<(TopicId, PartitionIndex), MemberId>,
}

/// Whether `assignment` has the partition.
pub(super) fn has(assignment: &Assignment, topic: TopicId, partition: PartitionIndex) -> bool {
    assignment.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
}

/// All partitions of an assignment.
pub(super) fn partitions(assignment: &Assignment) -> impl Iterator<Item = (TopicId, PartitionIndex)> + '_ {
    assignment.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |partition| (*topic, *partition)))
}

impl Group {
    /// Applies one log record to the group's state.
    pub(crate) fn apply(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::Offset { topic, partition, value } => {
                let key = (topic.clone(), *partition);
                // The later record wins, because compaction keeps only that one.
                self.take_pending(&key);
                self.set_offset(key, value.as_ref());
            }
            GroupRecord::Epoch { value, owner } => {
                self.epoch = *value;
                self.principal.clone_from(owner);
            }
            GroupRecord::Subscription { member, value } => {
                self.entry_bytes -= self.subscriptions.get(member).map_or(0, GroupSubscription::bytes);
                self.entry_bytes += value.as_ref().map_or(0, GroupSubscription::bytes);
                set(&mut self.subscriptions, member.clone(), value.as_ref());
            }
            GroupRecord::TargetEpoch { value, awaited } => {
                let bytes =
                    |all: &AwaitedTopics| all.keys().map(|topic| TEXT_BYTES + topic.text().len()).sum::<usize>();
                self.entry_bytes = self.entry_bytes - bytes(&self.awaited) + bytes(awaited);
                self.target_epoch = value.unwrap_or(0);
                self.awaited.clone_from(awaited);
            }
            GroupRecord::Target { member, value } => {
                self.targeted -= self.targets.get(member).map_or(0, |target| partitions(target).count());
                self.targeted += value.iter().flat_map(partitions).count();
                set(&mut self.targets, member.clone(), value.as_ref());
            }
            GroupRecord::Barrier(value) => {
                self.entry_bytes -= self.generation.as_deref().map_or(0, Generation::bytes);
                self.entry_bytes += value.as_deref().map_or(0, Generation::bytes);
                self.generation.clone_from(value);
                self.barrier.take_if(|_| value.is_none());
            }
            GroupRecord::Ownership { member, value } => {
                for partition in self.ownerships.get(member).into_iter().flat_map(Ownership::partitions) {
                    if self.owners.get(&partition) == Some(member) {
                        self.owners.remove(&partition);
                    }
                }
                let owned = value.iter().flat_map(Ownership::partitions);
                self.owners.extend(owned.map(|partition| (partition, member.clone())));
                set(&mut self.ownerships, member.clone(), value.as_ref());
            }
        }
    }

    fn set_offset(&mut self, key: (TopicName, PartitionIndex), value: Option<&CommittedOffset>) {
        self.entry_bytes -= self.offsets.get(&key).map_or(0, |offset| offset_bytes(&offset.metadata));
        self.entry_bytes += value.map_or(0, |offset| offset_bytes(&offset.metadata));
        set(&mut self.offsets, key, value);
    }

    fn take_pending(&mut self, key: &(TopicName, PartitionIndex)) -> Vec<PendingOffset> {
        let all = self.pending.remove(key).unwrap_or_default();
        self.entry_bytes -= all.iter().map(|pending| offset_bytes(&pending.offset.metadata)).sum::<usize>();
        all
    }

    fn put_pending(&mut self, key: (TopicName, PartitionIndex), all: Vec<PendingOffset>) {
        self.entry_bytes += all.iter().map(|pending| offset_bytes(&pending.offset.metadata)).sum::<usize>();
        if !all.is_empty() {
            self.pending.insert(key, all);
        }
    }

    /// Stores an offset commit record from a transactional batch as pending until the transaction ends. Other kinds of
    /// record are ignored.
    pub(super) fn apply_pending(&mut self, producer_id: i64, record: &GroupRecord) {
        let GroupRecord::Offset { topic, partition, value: Some(offset) } = record else { return };
        let key = (topic.clone(), *partition);

        let mut all = self.take_pending(&key);
        all.retain(|pending| pending.producer_id != producer_id);
        all.push(PendingOffset { producer_id, offset: offset.clone() });
        self.put_pending(key, all);
    }

    /// Commits or discards the offsets that a transaction has written. Returns true if one of the affected partitions
    /// is unassigned or had no committed offset. The coordinator may then have to assign that partition or store a
    /// start offset, because it postpones both actions while a transaction is open.
    pub(super) fn apply_marker(&mut self, producer_id: i64, outcome: Outcome) -> bool {
        let own = self.pending.iter().filter_map(|(key, all)| {
            let place = all.iter().position(|pending| pending.producer_id == producer_id)?;
            Some((key.clone(), place))
        });

        let mut was_awaited = false;
        for (key, place) in own.collect::<Vec<_>>() {
            let mut all = self.take_pending(&key);
            let offset = all.remove(place).offset;
            let (_, partition) = key;
            let lacks_owner = !self.subscriptions.is_empty() && self.owner(offset.topic_id, partition).is_none();
            was_awaited |= lacks_owner || !self.offsets.contains_key(&key);

            if outcome == Outcome::Commit {
                all.drain(..place);
                self.changed_at = self.changed_at.max(offset.committed_at);
                self.set_offset(key.clone(), Some(&offset));
            }
            self.put_pending(key, all);
        }
        was_awaited
    }

    /// The offsets that open transactions have written for a partition.
    pub(super) fn pending_at(&self, topic: &TopicName, partition: PartitionIndex) -> &[PendingOffset] {
        self.pending.get(&(topic.clone(), partition)).map_or(&[], Vec::as_slice)
    }

    /// Whether an open transaction has written an offset for the partition. The coordinator must not store a start
    /// offset for such a partition, because that would overwrite the transaction's offset.
    pub(super) fn is_pending(&self, topic: &TopicName, partition: PartitionIndex) -> bool {
        !self.pending_at(topic, partition).is_empty()
    }

    /// Whether an open transaction has written an offset for any partition of the topic.
    pub(super) fn has_pending_in(&self, topic: &TopicName) -> bool {
        let mut from_topic = self.pending.range((topic.clone(), PartitionIndex::new(0))..);
        from_topic.next().is_some_and(|((name, _), _)| name == topic)
    }

    /// The partitions of `target` that can be given to the member now, because no member owns them. For an HTTP member,
    /// a partition is held back while an open transaction has written its offset, because the member would not know
    /// where to start.
    pub(super) fn free(&self, member: &MemberId, target: &Assignment) -> HashSet<(TopicId, PartitionIndex)> {
        let mut free: HashSet<_> = partitions(target).filter(|at| !self.owners.contains_key(at)).collect();
        if !free.is_empty() && self.is_http(member) {
            for ((_, partition), all) in &self.pending {
                for pending in all {
                    free.remove(&(pending.offset.topic_id, *partition));
                }
            }
        }
        free
    }

    /// Notes when a record was written.
    pub(super) fn note_time(&mut self, record: &GroupRecord, written: Timestamp) {
        self.changed_at = written;
        if matches!(record, GroupRecord::Epoch { .. }) {
            self.epoch_at = written;
        }
    }

    /// The group's estimated memory usage.
    pub(super) fn bytes(&self) -> usize {
        // The estimate for an offset also covers its partition's assignment, but Kafka clients can own partitions that
        // have no offset.
        let uncommitted = OFFSET_BYTES * self.targeted.saturating_sub(self.offsets.len());
        let barrier = self.barrier.as_deref().map_or(0, Barrier::bytes);
        if self.is_deleted() { 0 } else { GROUP_BYTES + self.entry_bytes + uncommitted + barrier }
    }

    /// The number of members, of all protocols.
    pub(super) fn member_count(&self) -> usize {
        self.subscriptions.len() + self.barrier.as_ref().map_or(0, |barrier| barrier.members.len())
    }

    pub(super) fn is_http(&self, member: &MemberId) -> bool {
        self.subscriptions.get(member).is_some_and(|subscription| subscription.protocol.is_http())
    }

    /// Whether Kafka would call the group classic: it uses client-side assignment, or has never had a member.
    pub(super) fn is_classic(&self) -> bool {
        self.barrier.is_some() || self.epoch.unwrap_or(0) == 0
    }

    /// Whether the group's members are not consumers (Kafka Connect workers, for example).
    pub(super) fn is_opaque(&self) -> bool {
        self.barrier.as_ref().is_some_and(|barrier| !barrier.members.is_empty() && barrier.protocol_type != CONSUMER)
    }

    /// The member with this instance id.
    pub(super) fn holder(&self, instance_id: &str) -> Option<&MemberId> {
        let holder = self.subscriptions.iter().find(|(_, it)| it.instance_id.as_deref() == Some(instance_id));
        holder.map(|(member, _)| member).or_else(|| self.barrier.as_ref()?.holder(instance_id))
    }

    /// Whether the group has no group epoch, subscriptions, committed offsets or pending offsets left.
    pub(crate) fn is_deleted(&self) -> bool {
        self.epoch.is_none() && self.subscriptions.is_empty() && self.offsets.is_empty() && self.pending.is_empty()
    }

    /// The member that owns a partition. A member remains the owner of a revoked partition until it confirms that it
    /// has given up the partition.
    pub(super) fn owner(&self, topic: TopicId, partition: PartitionIndex) -> Option<&MemberId> {
        self.owners.get(&(topic, partition))
    }

    /// Whether this join is a retry: the member is active, and has already joined with the same request.
    pub(super) fn has_joined(&self, member: &MemberId, subscription: &GroupSubscription) -> bool {
        let is_active = self.ownerships.get(member).is_some_and(|ownership| !ownership.is_away());
        is_active && subscription.join_id.is_some() && self.subscriptions.get(member) == Some(subscription)
    }

    /// Whether a member must be told about a change of its assignment: the member must give up a partition, or a
    /// partition of its target assignment has become available.
    pub(super) fn has_news(&self, member: &MemberId) -> bool {
        let (Some(ownership), Some(target)) = (self.ownerships.get(member), self.targets.get(member)) else {
            return true;
        };
        if ownership.is_away() {
            return false;
        }
        let mut surplus = partitions(&ownership.assigned).filter(|(topic, partition)| !has(target, *topic, *partition));
        surplus.next().is_some() || !self.free(member, target).is_empty()
    }

    /// The topics that members are reading, are about to receive, or have yet to give up.
    pub(super) fn topics_in_use(&self, image: &MetadataImage) -> HashSet<TopicId> {
        if let Some(barrier) = &self.barrier {
            return barrier.topics(image).unwrap_or_else(|| self.offsets.values().map(|it| it.topic_id).collect());
        }

        let owned = self.ownerships.values().flat_map(|ownership| [&ownership.assigned, &ownership.revoking]);
        self.targets.values().chain(owned).flat_map(Assignment::keys).copied().collect()
    }

    /// The topics in which the group has offsets.
    pub(super) fn topics_with_offsets(&self) -> Vec<TopicName> {
        let mut topics: Vec<_> = self.offsets.keys().map(|(topic, _)| topic).collect();
        topics.dedup();
        topics.into_iter().cloned().collect()
    }

    /// Whether a Kafka client has committed an offset in the topic. Kafka clients choose their own start offset in
    /// partitions that have none.
    pub(super) fn has_kafka_offsets(&self, topic: &TopicName) -> bool {
        self.offsets_in(topic).any(|(_, offset)| offset.kafka_offset.is_some())
    }

    /// The group's offsets in one topic.
    pub(super) fn offsets_in(&self, topic: &TopicName) -> impl Iterator<Item = (PartitionIndex, &CommittedOffset)> {
        let from_topic = self.offsets.range((topic.clone(), PartitionIndex::new(0))..);
        from_topic.take_while(move |((name, _), _)| name == topic).map(|((_, partition), offset)| (*partition, offset))
    }

    /// The group's committed offset for a partition, ignoring offsets of an earlier topic with the same name.
    pub(super) fn committed(
        &self,
        topic: &TopicName,
        id: TopicId,
        partition: PartitionIndex,
    ) -> Option<&CommittedOffset> {
        self.offsets.get(&(topic.clone(), partition)).filter(|offset| offset.topic_id == id)
    }
}

fn set<K: Ord, V: Clone>(map: &mut BTreeMap<K, V>, key: K, value: Option<&V>) {
    match value {
        Some(value) => _ = map.insert(key, value.clone()),
        None => _ = map.remove(&key),
    }
}
