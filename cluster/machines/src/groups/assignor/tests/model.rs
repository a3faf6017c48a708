//! A test model of a group that identifies members and topics by name. Its JSON form is also the input for Kafka's
//! assignors.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use tidegate_types::{Assignor, PartitionIndex, TopicId};
use uuid::Uuid;

use crate::groups::assignor::{Assignment, MemberInput, TopicInput, assign};

/// A topic and one of its partitions.
pub(super) type Slot = (String, u32);
/// The partitions of a member, by topic.
pub(super) type Partitions = BTreeMap<String, BTreeSet<u32>>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Group {
    pub(super) topics: BTreeMap<String, u32>,
    /// The racks of each topic's partitions.
    #[serde(skip)]
    racks: BTreeMap<String, Vec<Vec<String>>>,
    pub(super) members: BTreeMap<String, Member>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Member {
    #[serde(skip)]
    rack: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_id: Option<String>,
    topics: BTreeSet<String>,
    pub(super) current: Partitions,
}

fn id(topic: &str) -> TopicId {
    TopicId::new(Uuid::from_u128(topic.bytes().fold(0, |sum, byte| sum << 8 | u128::from(byte))))
}

impl Group {
    /// Topics like `a:6`, divided by spaces. `a:6@x,y` has its even partitions in rack x, the others in rack y.
    pub(super) fn new(topics: &str) -> Self {
        let mut group = Self::default();
        for topic in topics.split(' ') {
            let (topic, racks) = topic.split_once('@').unwrap_or((topic, ""));
            let (name, partitions) = topic.split_once(':').unwrap();
            let partitions = partitions.parse().unwrap();
            let racks =
                racks.split(',').filter(|rack| !rack.is_empty()).map(|rack| vec![rack.to_owned()]).collect::<Vec<_>>();
            group.racks.insert(name.to_owned(), racks.into_iter().cycle().take(partitions as usize).collect());
            group.topics.insert(name.to_owned(), partitions);
        }
        group
    }

    /// `+A` joins and subscribes to all topics, `+A=a,b` to these; `+A@x` is in rack x, `+A#1` is a static member. `-A`
    /// leaves if it is there. `a:5` creates a topic or changes its number of partitions, `a:0` deletes it. A topic that
    /// gets smaller is deleted and created again.
    pub(super) fn change(&mut self, change: &str) {
        let after = |mark| change.split_once(mark).map(|(_, text): (_, &str)| text.to_owned());
        let name = || change[1..].split(['=', '@', '#']).next().unwrap().to_owned();
        if change.starts_with('+') {
            let topics = after('=').map_or_else(
                || self.topics.keys().cloned().collect(),
                |topics| topics.split(',').map(str::to_owned).collect(),
            );
            let current = self.members.remove(&name()).unwrap_or_default().current;
            self.members.insert(name(), Member { rack: after('@'), instance_id: after('#'), topics, current });
        } else if change.starts_with('-') {
            self.members.remove(&name());
        } else {
            for (topic, partitions) in Self::new(change).topics {
                let before = self.topics.remove(&topic).unwrap_or(u32::MAX);
                if partitions == 0 {
                    continue;
                }
                if partitions < before {
                    self.members.values_mut().for_each(|member| drop(member.current.remove(&topic)));
                }
                self.topics.insert(topic, partitions);
            }
        }
    }

    /// Assigns the partitions. The result is then the members' current assignment.
    pub(super) fn assign(&mut self, assignor: Assignor) {
        let ids = |partitions: &Partitions| -> Assignment {
            partitions
                .iter()
                .map(|(topic, partitions)| (id(topic), partitions.iter().copied().map(PartitionIndex::new).collect()))
                .collect()
        };
        let input = |member: &Member| {
            (member.topics.iter().map(|topic| id(topic)).collect::<BTreeSet<_>>(), ids(&member.current))
        };
        let inputs: Vec<_> = self.members.values().map(input).collect();
        let members = self.members.iter().zip(&inputs).map(|((name, member), (topics, current))| {
            let rack = member.rack.as_deref();
            let instance_id = member.instance_id.as_deref();
            (name.as_str(), MemberInput { rack, instance_id, topics, current })
        });
        let racks = |topic| {
            self.racks
                .get(topic)
                .into_iter()
                .flatten()
                .map(|racks| racks.iter().map(String::as_str).collect())
                .collect()
        };
        let racks: BTreeMap<_, Vec<Vec<&str>>> = self.topics.keys().map(|topic| (topic, racks(topic))).collect();
        let topics = self
            .topics
            .iter()
            .map(|(name, partitions)| (id(name), TopicInput { name, partitions: *partitions, racks: &racks[name] }));
        let result: Vec<Assignment> = assign(assignor, &members.collect(), &topics.collect()).into_values().collect();
        let names: BTreeMap<TopicId, &String> = self.topics.keys().map(|topic| (id(topic), topic)).collect();
        let by_name = |(topic, partitions): (&TopicId, &BTreeSet<PartitionIndex>)| {
            assert!(!partitions.is_empty(), "a topic without partitions");
            (names[topic].clone(), partitions.iter().map(|partition| partition.get()).collect())
        };
        for (member, assignment) in self.members.values_mut().zip(&result) {
            member.current = assignment.iter().map(by_name).collect();
        }
    }

    /// The owner of each partition that has one. Fails if there are two.
    pub(super) fn owners(&self) -> BTreeMap<Slot, String> {
        let mut owners = BTreeMap::new();
        for (name, member) in &self.members {
            for (topic, partition) in
                member.current.iter().flat_map(|(topic, partitions)| partitions.iter().map(move |p| (topic, *p)))
            {
                assert_eq!(
                    owners.insert((topic.clone(), partition), name.clone()),
                    None,
                    "two members have {topic} {partition}"
                );
            }
        }
        owners
    }

    /// How uneven the assignment is (the sum of squares), and how many partitions are not with their previous owner.
    pub(super) fn cost(&self, previous: &BTreeMap<Slot, String>) -> (usize, usize) {
        let uneven =
            self.members.values().map(|member| member.current.values().map(BTreeSet::len).sum::<usize>().pow(2)).sum();
        (uneven, self.owners().iter().filter(|(slot, owner)| previous.get(*slot) != Some(owner)).count())
    }

    /// The partitions that must have an owner, and the members that can be it.
    pub(super) fn candidates(&self) -> Vec<(Slot, Vec<&str>)> {
        let slots =
            self.topics.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (topic.clone(), partition)));
        let subscribers = |topic: &String| {
            let members = self.members.iter().filter(|(_, member)| member.topics.contains(topic));
            members.map(|(name, _)| name.as_str()).collect::<Vec<_>>()
        };
        slots.map(|slot| (slot.clone(), subscribers(&slot.0))).filter(|(_, members)| !members.is_empty()).collect()
    }
}

impl fmt::Display for Group {
    /// `A a0,1 b0 | B a2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list =
            |partitions: &BTreeSet<u32>| partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let topics = |of: &Partitions| {
            of.iter().map(|(topic, partitions)| format!(" {topic}{}", list(partitions))).collect::<String>()
        };
        let members = self.members.iter().map(|(name, member)| name.clone() + &topics(&member.current));
        f.write_str(&members.collect::<Vec<_>>().join(" | "))
    }
}

/// Up to `count` random changes of the topics a, b and c, which have up to `partitions` partitions, and of their
/// subscribers.
pub(super) fn changes(
    members: &'static [&'static str],
    partitions: u32,
    count: usize,
) -> impl Strategy<Value = Vec<String>> {
    const TOPICS: [&str; 3] = ["a", "b", "c"];
    let member = || prop::sample::select(members);
    let change = prop_oneof![
        3 => (member(), prop::sample::subsequence(&TOPICS[..], 1..=3)).prop_map(|(member, topics)| format!("+{member}={}", topics.join(","))),
        2 => member().prop_map(|member| format!("+{member}=a,b,c")),
        2 => member().prop_map(|member| format!("-{member}")),
        1 => (prop::sample::select(&TOPICS[..]), 0..=partitions).prop_map(|(topic, count)| format!("{topic}:{count}")),
    ];
    prop::collection::vec(change, 1..=count)
}
