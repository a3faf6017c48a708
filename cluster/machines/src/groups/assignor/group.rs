//! The assignors' internal view of a group. Members and topics are numbered, so that they can index vectors.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_types::{PartitionIndex, TopicId};

use super::input::{Assignment, MemberInput, TopicInput};

/// The position of a member in [`Group::members`].
pub(super) type Member = usize;

/// For each topic of a group and each of its partitions, the member that gets it.
pub(super) type Owners = Vec<Vec<Member>>;

/// The members of a group, and the topics that at least one of them subscribes to.
pub(super) struct Group<'a> {
    /// The members in assignment order: static members by instance id, then the others by member id.
    pub(super) members: Vec<(&'a str, MemberInput<'a>)>,
    /// The subscribed topics, sorted by name.
    pub(super) topics: Vec<Topic<'a>>,
}

/// A topic with at least one partition and one subscriber.
pub(super) struct Topic<'a> {
    pub(super) id: TopicId,
    pub(super) input: TopicInput<'a>,
    /// The members that subscribe to the topic, in ascending order. Never empty.
    pub(super) subscribers: Vec<Member>,
}

impl<'a> Group<'a> {
    pub(super) fn new(
        members: &BTreeMap<&'a str, MemberInput<'a>>,
        topics: &BTreeMap<TopicId, TopicInput<'a>>,
    ) -> Self {
        let mut members: Vec<_> = members.iter().map(|(id, member)| (*id, *member)).collect();
        members.sort_by_key(|(id, member)| (member.instance_id.is_none(), member.instance_id, *id));
        let mut subscribers = BTreeMap::<TopicId, Vec<Member>>::new();
        for (position, (_, member)) in members.iter().enumerate() {
            for topic in member.topics {
                subscribers.entry(*topic).or_default().push(position);
            }
        }
        let known = subscribers
            .into_iter()
            .filter_map(|(id, subscribers)| Some(Topic { id, input: *topics.get(&id)?, subscribers }));
        let mut topics: Vec<_> = known.filter(|topic| topic.input.partitions > 0).collect();
        topics.sort_by_key(|topic| (topic.input.name, topic.id));
        Self { members, topics }
    }

    /// For each partition of each topic, the previous owner, if that member still subscribes to the topic. If several
    /// members claim a partition, the first one wins.
    pub(super) fn previous(&self) -> Vec<Vec<Option<Member>>> {
        let positions: BTreeMap<TopicId, usize> =
            self.topics.iter().enumerate().map(|(position, topic)| (topic.id, position)).collect();
        let mut previous: Vec<_> =
            self.topics.iter().map(|topic| vec![None; topic.input.partitions as usize]).collect();
        for (member, (_, input)) in self.members.iter().enumerate() {
            for (id, partitions) in input.current.iter().filter(|(id, _)| input.topics.contains(id)) {
                let Some(topic) = positions.get(id).and_then(|position| previous.get_mut(*position)) else { continue };
                for partition in partitions {
                    if let Some(owner @ None) = topic.get_mut(partition.get() as usize) {
                        *owner = Some(member);
                    }
                }
            }
        }
        previous
    }

    pub(super) fn rack(&self, member: Member) -> Option<&'a str> {
        let (_, input) = self.members[member];
        input.rack
    }

    /// The assignments of all members, by member id.
    pub(super) fn assignments(&self, owners: &Owners) -> BTreeMap<&'a str, Assignment> {
        let mut assignments = vec![Assignment::new(); self.members.len()];
        for (topic, owners) in self.topics.iter().zip(owners) {
            let mut partitions = BTreeMap::<Member, BTreeSet<PartitionIndex>>::new();
            for (partition, owner) in (0..).zip(owners) {
                partitions.entry(*owner).or_default().insert(PartitionIndex::new(partition));
            }
            for (owner, partitions) in partitions {
                assignments[owner].insert(topic.id, partitions);
            }
        }
        self.members.iter().map(|(id, _)| *id).zip(assignments).collect()
    }
}
