//! Plans the moves that spread existing partitions over a set of nodes. The result depends only on the arguments.
//!
//! A replica stays where it is unless one of these rules needs it elsewhere. An earlier rule wins.
//! 1. All replicas are on the given nodes.
//! 2. The replicas of a partition are in as many racks as possible. A node without a rack is a rack of its own.
//! 3. The replicas are spread evenly over the nodes.
//!
//! The preferred leaders are spread last, which copies no data. Unlike [`placement`](super::placement), a plan counts
//! only the partitions that it is given.

use std::collections::BTreeMap;

use tidegate_types::NodeId;

/// The most passes over all replicas. The plan is valid after each pass; a later one only spreads it more evenly.
const PASSES_MAX: usize = 16;

/// The nodes that are to have the replicas, each with its rack.
pub(crate) type Racks = BTreeMap<NodeId, Option<String>>;

/// Returns the new replicas of each partition, the preferred leader first. A partition keeps its number of replicas, or
/// gets `replicas_min` if that is more. Returns `None` if there are too few nodes.
pub(crate) fn plan(current: &[Vec<NodeId>], racks: &Racks, replicas_min: usize) -> Option<Vec<Vec<NodeId>>> {
    let mut nodes = Nodes { racks, replicas: Counts::default() };
    let mut planned = current.to_vec();
    for replicas in &mut planned {
        replicas.retain(|node| racks.contains_key(node));
        replicas.iter().for_each(|node| nodes.replicas.add(*node));
    }

    for (replicas, before) in planned.iter_mut().zip(current) {
        while replicas.len() < before.len().max(replicas_min) {
            let node = nodes.cheapest(replicas)?;
            nodes.replicas.add(node);
            replicas.push(node);
        }
    }

    for _ in 0..PASSES_MAX {
        if !nodes.spread_replicas(&mut planned) {
            break;
        }
    }
    spread_leaders(&mut planned);
    Some(planned)
}

/// A number for each node.
#[derive(Default)]
struct Counts(BTreeMap<NodeId, usize>);

impl Counts {
    fn of(&self, node: NodeId) -> usize {
        self.0.get(&node).copied().unwrap_or(0)
    }

    fn add(&mut self, node: NodeId) {
        *self.0.entry(node).or_default() += 1;
    }

    fn remove(&mut self, node: NodeId) {
        *self.0.entry(node).or_default() -= 1;
    }
}

/// The cost of one more replica on a node. The fields are compared in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    /// The replicas of the same partition in the node's rack.
    in_rack: usize,
    /// The replicas of all partitions on the node.
    on_node: usize,
}

struct Nodes<'r> {
    racks: &'r Racks,
    replicas: Counts,
}

impl Nodes<'_> {
    /// `others` are the other replicas of the partition.
    fn cost(&self, node: NodeId, others: &[NodeId]) -> Cost {
        let rack = &self.racks[&node];
        let in_rack = others.iter().filter(|other| rack.is_some() && self.racks[*other] == *rack).count();
        Cost { in_rack, on_node: self.replicas.of(node) }
    }

    fn cheapest(&self, others: &[NodeId]) -> Option<NodeId> {
        let free = self.racks.keys().copied().filter(|node| !others.contains(node));
        free.min_by_key(|node| self.cost(*node, others))
    }

    /// Moves each replica that costs less on another node, followers before leaders. Returns whether any has moved.
    fn spread_replicas(&mut self, planned: &mut [Vec<NodeId>]) -> bool {
        let mut has_moved = false;
        for replicas in planned {
            for place in (0..replicas.len()).rev() {
                let from = replicas.remove(place);
                self.replicas.remove(from);

                let is_cheaper = |to: &NodeId| self.cost(*to, replicas) < self.cost(from, replicas);
                let to = self.cheapest(replicas).filter(is_cheaper).unwrap_or(from);
                self.replicas.add(to);
                replicas.insert(place, to);
                has_moved |= to != from;
            }
        }
        has_moved
    }
}

/// Puts the replica first whose node leads the fewest other partitions.
fn spread_leaders(planned: &mut [Vec<NodeId>]) {
    let mut leaders = Counts::default();
    planned.iter().filter_map(|replicas| replicas.first()).for_each(|node| leaders.add(*node));

    for replicas in planned.iter_mut().filter(|replicas| !replicas.is_empty()) {
        leaders.remove(replicas[0]);
        let place = (0..replicas.len()).min_by_key(|place| leaders.of(replicas[*place])).unwrap_or(0);
        replicas.swap(0, place);
        leaders.add(replicas[0]);
    }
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

    /// Each letter is the rack of the node at its place. `.` is a node without a rack, and `-` one that is left out.
    fn racks(text: &str) -> Racks {
        let chosen = (1..).zip(text.chars()).filter(|(_, rack)| *rack != '-');
        chosen.map(|(node, rack)| (NodeId::new(node), (rack != '.').then(|| rack.into()))).collect()
    }

    fn any_partitions() -> impl Strategy<Value = Vec<Vec<NodeId>>> {
        let replicas = prop::sample::subsequence(Vec::from_iter((1..=7).map(NodeId::new)), 1..=3);
        prop::collection::vec(replicas.prop_shuffle(), 1..40)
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
            let planned = plan(&partitions(current), &racks(nodes), replicas_min);
            assert_eq!(planned, expected.map(partitions), "{current} on {nodes}");
        }
    }

    proptest! {
        /// Each partition has its number of replicas, on different given nodes and in as many racks as possible. A
        /// second plan copies nothing.
        #[test]
        fn plans_are_valid_and_final(current in any_partitions(), nodes in "[abc]{3,6}", replicas_min in 0_usize..4) {
            let racks = racks(&nodes);
            let rack_count = BTreeSet::from_iter(racks.values()).len();
            let planned = plan(&current, &racks, replicas_min).unwrap();
            let again = plan(&planned, &racks, replicas_min).unwrap();

            for ((before, after), again) in current.iter().zip(&planned).zip(&again) {
                let used_racks = BTreeSet::from_iter(after.iter().map(|node| &racks[node]));
                prop_assert_eq!(after.len(), before.len().max(replicas_min));
                prop_assert_eq!(BTreeSet::from_iter(after).len(), after.len());
                prop_assert_eq!(used_racks.len(), rack_count.min(after.len()));
                prop_assert_eq!(BTreeSet::from_iter(again), BTreeSet::from_iter(after));
            }
        }

        /// Without racks, the numbers of replicas on two nodes differ by one at most.
        #[test]
        fn nodes_get_equal_shares(current in any_partitions(), nodes in "[.]{3,9}") {
            let racks = racks(&nodes);
            let replicas = plan(&current, &racks, 0).unwrap().concat();
            let counts = racks.keys().map(|node| replicas.iter().filter(|replica| *replica == node).count());
            prop_assert!(counts.clone().max().unwrap() - counts.min().unwrap() <= 1);
        }
    }
}
