//! Plans the moves that spread existing partitions over a set of nodes. The result depends only on the arguments.
//!
//! A replica stays where it is unless one of these rules needs it elsewhere. An earlier rule wins.
//! 1. All replicas are on the given nodes.
//! 2. The replicas of a partition are in as many racks as possible. A node without a rack is a rack of its own.
//! 3. The replicas of each topic are spread evenly over the nodes. Without this rule, a new node could get only idle
//!    topics.
//! 4. All replicas are spread evenly over the nodes.
//!
//! The preferred leaders are spread last, which copies no data. Unlike [`placement`](super::placement), a plan counts
//! only the partitions that it is given.

use std::collections::BTreeMap;

use tidegate_types::NodeId;

/// The maximum number of balancing passes over all replicas. The plan is valid after each pass, and later passes only
/// make it more even.
const PASSES_MAX: usize = 16;

/// The nodes over which the replicas are to be spread, each with its rack.
pub type Racks = BTreeMap<NodeId, Option<String>>;

/// The replicas of each partition of one topic, the preferred leader first.
pub(crate) type TopicReplicas = Vec<Vec<NodeId>>;

/// Plans a balanced replica assignment for the given partitions. A partition keeps its number of replicas, or gets
/// `replicas_min` if that is more. Returns `None` if there are too few nodes.
pub fn plan(current: &[TopicReplicas], racks: &Racks, replicas_min: usize) -> Option<Vec<TopicReplicas>> {
    let mut planned = current.to_vec();
    planned.iter_mut().flatten().for_each(|replicas| replicas.retain(|node| racks.contains_key(node)));
    let mut nodes = Nodes { racks, load: Load::of(planned.iter().flatten().flatten()) };

    for (topic, before) in planned.iter_mut().zip(current) {
        nodes.load.begin_topic(topic.iter().flatten());
        for (replicas, before) in topic.iter_mut().zip(before) {
            while replicas.len() < before.len().max(replicas_min) {
                let node = nodes.cheapest(replicas)?;
                nodes.load.add(node);
                replicas.push(node);
            }
        }
    }

    until_settled(&mut planned, |topic| nodes.spread_replicas(topic));
    let mut leaders = Load::of(planned.iter().flatten().filter_map(|replicas| replicas.first()));
    until_settled(&mut planned, |topic| spread_leaders(topic, &mut leaders));
    Some(planned)
}

/// Applies `improve` to all topics, until it changes none of them.
fn until_settled(topics: &mut [TopicReplicas], mut improve: impl FnMut(&mut TopicReplicas) -> bool) {
    for _ in 0..PASSES_MAX {
        if topics.iter_mut().map(&mut improve).filter(|has_changed| *has_changed).count() == 0 {
            break;
        }
    }
}

/// The number of replicas, or of leaders, on one node. The fields are compared in declaration order.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Count {
    /// The count for the topic that is being planned.
    of_topic: usize,
    of_all: usize,
}

struct Load(BTreeMap<NodeId, Count>);

impl Load {
    fn of<'n>(all: impl Iterator<Item = &'n NodeId>) -> Self {
        let mut load = Self(BTreeMap::new());
        all.for_each(|node| load.add(*node));
        load
    }

    fn begin_topic<'n>(&mut self, own: impl Iterator<Item = &'n NodeId>) {
        self.0.values_mut().for_each(|count| count.of_topic = 0);
        own.for_each(|node| self.0.entry(*node).or_default().of_topic += 1);
    }

    fn on(&self, node: NodeId) -> Count {
        self.0.get(&node).copied().unwrap_or_default()
    }

    fn add(&mut self, node: NodeId) {
        let count = self.0.entry(node).or_default();
        count.of_topic += 1;
        count.of_all += 1;
    }

    fn remove(&mut self, node: NodeId) {
        let count = self.0.entry(node).or_default();
        count.of_topic -= 1;
        count.of_all -= 1;
    }
}

/// Ranks a node as the location of one more replica; the lowest cost wins. The fields are compared in declaration
/// order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    /// The number of the partition's other replicas that are already in this node's rack.
    in_rack: usize,
    on_node: Count,
}

struct Nodes<'r> {
    racks: &'r Racks,
    load: Load,
}

impl Nodes<'_> {
    /// Rates `node` as the location of a replica; lower is better. `others` are the partition's other replicas.
    fn cost(&self, node: NodeId, others: &[NodeId]) -> Cost {
        let rack = &self.racks[&node];
        let in_rack = others.iter().filter(|other| rack.is_some() && self.racks[*other] == *rack).count();
        Cost { in_rack, on_node: self.load.on(node) }
    }

    fn cheapest(&self, others: &[NodeId]) -> Option<NodeId> {
        let free = self.racks.keys().copied().filter(|node| !others.contains(node));
        free.min_by_key(|node| self.cost(*node, others))
    }

    /// Moves a replica to another node wherever that improves the balance. Followers are moved before leaders. Returns
    /// whether any replica has moved.
    fn spread_replicas(&mut self, topic: &mut TopicReplicas) -> bool {
        self.load.begin_topic(topic.iter().flatten());
        let mut has_moved = false;
        for replicas in topic {
            for place in (0..replicas.len()).rev() {
                let from = replicas.remove(place);
                self.load.remove(from);

                let is_cheaper = |to: &NodeId| self.cost(*to, replicas) < self.cost(from, replicas);
                let to = self.cheapest(replicas).filter(is_cheaper).unwrap_or(from);
                self.load.add(to);
                replicas.insert(place, to);
                has_moved |= to != from;
            }
        }
        has_moved
    }
}

/// Chooses each partition's preferred leader: the replica whose node leads the fewest other partitions. Returns whether
/// any leader changed.
fn spread_leaders(topic: &mut TopicReplicas, leaders: &mut Load) -> bool {
    leaders.begin_topic(topic.iter().filter_map(|replicas| replicas.first()));
    let mut has_changed = false;
    for replicas in topic.iter_mut().filter(|replicas| !replicas.is_empty()) {
        leaders.remove(replicas[0]);
        let place = (0..replicas.len()).min_by_key(|place| leaders.on(replicas[*place])).unwrap_or(0);
        replicas.swap(0, place);
        leaders.add(replicas[0]);
        has_changed |= place > 0;
    }
    has_changed
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Each word is a partition, and each digit a replica.
    fn partitions(text: &str) -> Vec<Vec<NodeId>> {
        let replicas = |word: &str| word.bytes().map(|digit| NodeId::new((digit - b'0').into())).collect();
        text.split(' ').map(replicas).collect()
    }

    /// Each character stands for one node. A letter is its rack, `.` means no rack, and `-` leaves the node out.
    fn racks(text: &str) -> Racks {
        let chosen = (1..).zip(text.chars()).filter(|(_, rack)| *rack != '-');
        chosen.map(|(node, rack)| (NodeId::new(node), (rack != '.').then(|| rack.into()))).collect()
    }

    fn any_topics() -> impl Strategy<Value = Vec<TopicReplicas>> {
        let replicas = prop::sample::subsequence(Vec::from_iter((1..=7).map(NodeId::new)), 1..=3);
        prop::collection::vec(prop::collection::vec(replicas.prop_shuffle(), 1..20), 1..5)
    }

    /// A replica moves only to leave a node, to reach another rack, or to even out the nodes.
    #[test]
    fn plans_move_only_what_they_must() {
        for (current, nodes, replicas_min, expected) in [
            ("123 231 312", "...", 0, Some("123 231 312")),
            ("1 1 1", "...", 3, Some("213 321 123")),
            ("1 1 1 1", "..", 0, Some("2 2 1 1")),
            ("12 23 31", "..-.", 0, Some("12 24 41")),
            ("12 12", "aab", 0, Some("13 23")),
            ("12", "..", 1, Some("12")),
            ("12", "..", 3, None),
            ("1", "-", 0, None),
        ] {
            let planned = plan(&[partitions(current)], &racks(nodes), replicas_min).map(|topics| topics.concat());
            assert_eq!(planned, expected.map(partitions), "{current} on {nodes}");
        }
    }

    proptest! {
        /// Each partition has its number of replicas, on different given nodes and in as many racks as possible. A
        /// second plan copies nothing.
        #[test]
        fn plans_are_valid_and_final(current in any_topics(), nodes in "[abc]{3,6}", replicas_min in 0_usize..4) {
            let racks = racks(&nodes);
            let rack_count = BTreeSet::from_iter(racks.values()).len();
            let planned = plan(&current, &racks, replicas_min).unwrap();
            let again = plan(&planned, &racks, replicas_min).unwrap();

            for ((before, after), again) in current.concat().iter().zip(&planned.concat()).zip(&again.concat()) {
                let used_racks = BTreeSet::from_iter(after.iter().map(|node| &racks[node]));
                prop_assert_eq!(after.len(), before.len().max(replicas_min));
                prop_assert_eq!(BTreeSet::from_iter(after).len(), after.len());
                prop_assert_eq!(used_racks.len(), rack_count.min(after.len()));
                prop_assert_eq!(BTreeSet::from_iter(again), BTreeSet::from_iter(after));
            }
        }

        /// Without racks, the numbers of replicas on two nodes differ by one at most, in all and in each topic.
        #[test]
        fn nodes_get_equal_loads(current in any_topics(), nodes in "[.]{3,9}") {
            let racks = racks(&nodes);
            let planned = plan(&current, &racks, 0).unwrap();
            for replicas in planned.iter().chain([&planned.concat()]).map(|partitions| partitions.concat()) {
                let counts = racks.keys().map(|node| replicas.iter().filter(|replica| *replica == node).count());
                prop_assert!(counts.clone().max().unwrap() - counts.min().unwrap() <= 1);
            }
        }
    }
}
