//! The state of one consumer group. It changes only by records, so the log gives the same state again.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::principal::Principal;
use tidegate_types::{Assignor, LeaderEpoch, MemberId, Offset, Outcome, PartitionIndex, Timestamp, TopicId, TopicName};

use super::assignor::Assignment;
use super::barrier::{Barrier, Generation};
use super::kafka_calls::{CONSUMER, ClassicProtocol, MemberProtocol};

/// About the memory of a group, a member and an offset, each without the texts whose length varies much; and of one
/// more text.
pub(super) const GROUP_BYTES: usize = 1 << 10;
const MEMBER_BYTES: usize = 3 << 10;
const OFFSET_BYTES: usize = 200;
const TEXT_BYTES: usize = 48;

/// What a member has subscribed to, and its time limits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSubscription {
    /// The name of the instance. A member that joins with it gets the partitions of the one that has left.
    pub instance_id: Option<String>,
    /// The rack of the client.
    pub rack: Option<String>,
    /// A name that the client has chosen for its program.
    pub client_id: String,
    /// The address of the client.
    pub client_host: String,
    /// Topics by name. They need not exist yet.
    pub topics: BTreeSet<TopicName>,
    /// Topics whose whole name matches this expression.
    pub topic_regex: Option<String>,
    /// How long the member may take to give up partitions, in ms.
    pub rebalance_timeout_ms: i32,
    /// How partitions are distributed. All HTTP members of a group name the same.
    pub assignor: Assignor,
    /// How long the member may be silent, in ms.
    pub session_timeout_ms: i32,
    /// How long the member may process the records of a poll, in ms.
    pub max_poll_interval_ms: i32,
    /// Identifies the request to join. A repeated request changes nothing.
    pub join_id: Option<String>,
    /// How the member talks to the coordinator.
    #[serde(default, skip_serializing_if = "MemberProtocol::is_http")]
    pub protocol: MemberProtocol,
    /// The assignors of a classic member. Only its coordinator has them.
    #[serde(skip)]
    pub classic_protocols: Vec<ClassicProtocol>,
}

impl GroupSubscription {
    /// About the memory of its member, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.topics.iter().map(TopicName::as_str).chain(self.topic_regex.as_deref());
        let protocols = self.classic_protocols.iter().map(ClassicProtocol::bytes).sum::<usize>();
        MEMBER_BYTES + protocols + texts.map(|text| TEXT_BYTES + text.len()).sum::<usize>()
    }
}

/// About the memory of an offset with this metadata, in bytes.
pub(super) const fn offset_bytes(metadata: &str) -> usize {
    OFFSET_BYTES + metadata.len()
}

/// The partitions that a member has, and what it knows of them.
///
/// A partition that is taken from a member stays in `revoking` until the member has confirmed that it no longer uses
/// the partition. Only then another member gets it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The epoch of the targets that the member has reached. Its requests name this epoch.
    pub epoch: i32,
    /// The oldest epoch that the client may still know: answers with newer ones may have been lost.
    pub(crate) previous_epoch: i32,
    /// The partitions that the member may read.
    pub assigned: Assignment,
    /// The partitions that the member has to give up.
    pub revoking: Assignment,
    /// Identifies the revocation that `revoking` belongs to: the epoch of the targets when it began. 0 if there is
    /// none.
    pub revocation: i32,
    /// Whether the member is known to process no records of a poll. A new coordinator then waits only for its session
    /// timeout.
    pub(crate) is_idle: bool,
    /// The epoch in which it has got each of its partitions. Only Kafka's clients have this.
    pub(crate) assigned_in: BTreeMap<(TopicId, PartitionIndex), i32>,
}

/// Kafka's epoch of a member that will come back.
const AWAY: i32 = -2;

impl Ownership {
    /// The member has left and uses no partition, but its share is kept for it.
    pub(super) fn away() -> Self {
        Self { epoch: AWAY, ..Self::default() }
    }

    pub(super) fn is_away(&self) -> bool {
        self.epoch == AWAY
    }

    /// Whether a request with this epoch comes from the client that has the partitions.
    pub(super) fn accepts(&self, epoch: i32) -> bool {
        (self.previous_epoch..=self.epoch).contains(&epoch)
    }

    /// Brings `assigned_in` in line with the partitions.
    pub(super) fn note_epochs(&mut self) {
        let since = |partition| (partition, self.assigned_in.get(&partition).copied().unwrap_or(self.epoch));
        self.assigned_in = self.partitions().map(since).collect();
    }

    /// The partitions that no other member may have.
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
    /// A text of the client.
    pub metadata: String,
    /// When the offset was committed.
    pub committed_at: Timestamp,
    /// The id of the topic. A topic that was created again under the same name has no offsets.
    pub topic_id: TopicId,
    /// When the group was found to have members of which none reads the topic. The offset expires from then on.
    #[serde(skip)]
    pub(crate) dropped_at: Option<Timestamp>,
    /// The number that one of Kafka's clients has committed. `next_offset` is the nearest valid offset.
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

/// Topics that a group will read from their start when they are created.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AwaitedTopic {
    /// A deleted topic in which the group had offsets, or a missing topic of a member that has left.
    Name(TopicName),
    /// The `topic_regex` of a member that has left.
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

/// The topics that a group awaits, and since when.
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
    /// The epoch for which the targets were computed, and the topics that the group awaits.
    TargetEpoch { value: Option<i32>, awaited: AwaitedTopics },
    /// The partitions that a member is to get.
    Target { member: MemberId, value: Option<Assignment> },
    /// The partitions that a member has.
    Ownership { member: MemberId, value: Option<Ownership> },
    /// All members of a group that has only classic ones.
    Barrier(Option<Box<Generation>>),
}

/// The state of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Group {
    /// Rises with each change of members, subscriptions and topics.
    pub(super) epoch: Option<i32>,
    /// The epoch for which `targets` were computed.
    pub(super) target_epoch: i32,
    /// The members, if the coordinator assigns.
    pub(super) subscriptions: BTreeMap<MemberId, GroupSubscription>,
    /// The partitions that each member is to get.
    pub(super) targets: BTreeMap<MemberId, Assignment>,
    /// The partitions that each member has.
    pub(super) ownerships: BTreeMap<MemberId, Ownership>,
    /// The members, if one of them assigns. A rebalance changes them without records.
    pub(super) barrier: Option<Box<Barrier>>,
    /// What the log has of `barrier`.
    pub(super) generation: Option<Box<Generation>>,
    /// The committed offsets.
    pub(super) offsets: BTreeMap<(TopicName, PartitionIndex), CommittedOffset>,
    /// The offsets of open transactions that no later record has replaced, in the order of the log. No list is empty.
    pub(super) pending: BTreeMap<(TopicName, PartitionIndex), Vec<PendingOffset>>,
    /// The topics that it awaits.
    pub(super) awaited: AwaitedTopics,
    /// The time of the last record.
    pub(super) changed_at: Timestamp,
    /// The time of the last change of `epoch`. If the group has no members, the last one left then.
    pub(super) epoch_at: Timestamp,
    /// The user that owns the group.
    pub(super) principal: Option<Principal>,
    /// The bytes of its members, offsets and awaited topics.
    entry_bytes: usize,
    /// The number of partitions in `targets`.
    targeted: usize,
    /// The member of each partition in `ownerships`.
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
    /// Changes one entry.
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

    /// Applies a record of a transactional batch. Only offsets can be pending.
    pub(super) fn apply_pending(&mut self, producer_id: i64, record: &GroupRecord) {
        let GroupRecord::Offset { topic, partition, value: Some(offset) } = record else { return };
        let key = (topic.clone(), *partition);

        let mut all = self.take_pending(&key);
        all.retain(|pending| pending.producer_id != producer_id);
        all.push(PendingOffset { producer_id, offset: offset.clone() });
        self.put_pending(key, all);
    }

    /// Applies a marker. Returns whether members or new topics may have waited for it.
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

    /// The pending offsets of a partition.
    pub(super) fn pending_at(&self, topic: &TopicName, partition: PartitionIndex) -> &[PendingOffset] {
        self.pending.get(&(topic.clone(), partition)).map_or(&[], Vec::as_slice)
    }

    /// Whether a partition has a pending offset. Only a client's own commit may then write its offset: any record would
    /// replace the pending one.
    pub(super) fn is_pending(&self, topic: &TopicName, partition: PartitionIndex) -> bool {
        !self.pending_at(topic, partition).is_empty()
    }

    /// Whether any partition of a topic has a pending offset.
    pub(super) fn has_pending_in(&self, topic: &TopicName) -> bool {
        let mut from_topic = self.pending.range((topic.clone(), PartitionIndex::new(0))..);
        from_topic.next().is_some_and(|((name, _), _)| name == topic)
    }

    /// The partitions of `target` that a member can get now. With a pending offset it would not know where to begin.
    /// Kafka's clients wait for the marker when they ask for the offset.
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

    /// About its memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        // An offset stands for the assignment of its partition too. Kafka's clients have partitions without one.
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

    /// Whether Kafka would call the group classic: it has a barrier, or has never had a member.
    pub(super) fn is_classic(&self) -> bool {
        self.barrier.is_some() || self.epoch.unwrap_or(0) == 0
    }

    /// Whether it has members that are no consumers.
    pub(super) fn is_opaque(&self) -> bool {
        self.barrier.as_ref().is_some_and(|barrier| !barrier.members.is_empty() && barrier.protocol_type != CONSUMER)
    }

    /// The member with this instance id.
    pub(super) fn holder(&self, instance_id: &str) -> Option<&MemberId> {
        let holder = self.subscriptions.iter().find(|(_, it)| it.instance_id.as_deref() == Some(instance_id));
        holder.map(|(member, _)| member).or_else(|| self.barrier.as_ref()?.holder(instance_id))
    }

    /// Whether nothing is left of the group.
    pub(crate) fn is_deleted(&self) -> bool {
        self.epoch.is_none() && self.subscriptions.is_empty() && self.offsets.is_empty() && self.pending.is_empty()
    }

    /// The member that has a partition, or has not yet confirmed that it gives the partition up.
    pub(super) fn owner(&self, topic: TopicId, partition: PartitionIndex) -> Option<&MemberId> {
        self.owners.get(&(topic, partition))
    }

    /// Whether the member is active, and has joined with this very request.
    pub(super) fn has_joined(&self, member: &MemberId, subscription: &GroupSubscription) -> bool {
        let is_active = self.ownerships.get(member).is_some_and(|ownership| !ownership.is_away());
        is_active && subscription.join_id.is_some() && self.subscriptions.get(member) == Some(subscription)
    }

    /// Whether a member has to learn of a change: it has a partition to give up, or can get one.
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

    /// The topics that members read, are to read, or have yet to give up.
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

    /// Whether one of Kafka's clients has committed in a topic. Such a client decides itself where it begins in a
    /// partition without an offset.
    pub(super) fn has_kafka_offsets(&self, topic: &TopicName) -> bool {
        self.offsets_in(topic).any(|(_, offset)| offset.kafka_offset.is_some())
    }

    /// The group's offsets in one topic.
    pub(super) fn offsets_in(&self, topic: &TopicName) -> impl Iterator<Item = (PartitionIndex, &CommittedOffset)> {
        let from_topic = self.offsets.range((topic.clone(), PartitionIndex::new(0))..);
        from_topic.take_while(move |((name, _), _)| name == topic).map(|((_, partition), offset)| (*partition, offset))
    }

    /// The offset that the group has committed for a partition of this very topic.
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
