//! Computes the sticky assignor's partition counts for a group whose members subscribe to different topics.
//!
//! This is a minimum-cost flow problem in which partitions flow from topics to members. The primary cost is imbalance,
//! and the secondary cost is the number of partitions that change owner. A flow is optimal when no cycle of changes
//! lowers its cost (cycle cancelling).

use super::allotments::TopicAllotments;
use super::levels;

/// The maximum number of edges to examine, which bounds the running time to a few tenths of a second. Only a group with
/// hundreds of members and hundreds of different subscriptions reaches this limit. Its assignment is still complete,
/// but may be less balanced or move more partitions than the optimum.
const STEPS_MAX: usize = 50_000_000;

/// Decides how many partitions of each topic each member gets. `members` is the number of members in the group.
pub(super) fn divide(topics: &mut [TopicAllotments], members: usize) {
    let mut loads = vec![0; members];
    for allotment in topics.iter().flat_map(|topic| &topic.allotments) {
        loads[allotment.member] += allotment.count;
    }
    levels::divide(topics, &mut loads);
    Network::new(topics, &mut loads).improve();
}

/// The index of a node in the flow network: first the members, then the topics, then one extra node, the hub. A path
/// through the hub lowers one member's total partition count and raises another's.
type Node = usize;

/// The flow network, whose edges are the possible changes. An edge from a member to a topic takes a partition from the
/// member, and an edge from a topic to a member gives it a partition.
struct Network<'a> {
    topics: &'a mut [TopicAllotments],
    loads: &'a mut [usize],
    /// The cost of the cheapest known path to each node.
    costs: Vec<isize>,
    /// For each node, the last edge of its cheapest path: the edge's source node, and the subscriber's index in the
    /// topic.
    last: Vec<Option<(Node, usize)>>,
    /// The cost of imbalance, in units of one partition move. It is high enough that balance always takes priority over
    /// avoiding moves.
    weight: isize,
}

impl<'a> Network<'a> {
    fn new(topics: &'a mut [TopicAllotments], loads: &'a mut [usize]) -> Self {
        let nodes = loads.len() + topics.len() + 1;
        Self { topics, loads, costs: vec![0; nodes], last: vec![None; nodes], weight: 2 * nodes.cast_signed() }
    }

    fn hub(&self) -> Node {
        self.loads.len() + self.topics.len()
    }

    /// Finds and applies negative-cost cycles until none is left (Bellman-Ford).
    fn improve(&mut self) {
        let steps: usize =
            self.topics.iter().map(|topic| 2 * topic.allotments.len()).sum::<usize>() + 2 * self.loads.len();
        for _ in 0..STEPS_MAX / steps {
            if !self.search() {
                return;
            }
            let cycles = self.nodes_on_cycles();
            if !cycles.is_empty() {
                cycles.into_iter().for_each(|node| self.apply(node));
                self.last.fill(None);
            }
        }
    }

    /// Relaxes every edge once. Returns whether the cost of any node decreased.
    fn search(&mut self) -> bool {
        let hub = self.hub();
        let mut cheaper = false;
        for member in 0..self.loads.len() {
            let load = self.loads[member].cast_signed();
            if load > 0 {
                cheaper |= self.relax(hub, member, -self.weight * (2 * load - 1), 0);
            }
        }
        for topic in 0..self.topics.len() {
            let node = self.loads.len() + topic;
            for subscriber in 0..self.topics[topic].allotments.len() {
                let allotment = &self.topics[topic].allotments[subscriber];
                if allotment.count > 0 {
                    cheaper |= self.relax(allotment.member, node, allotment.moves_to_remove(), subscriber);
                }
            }
            for subscriber in 0..self.topics[topic].allotments.len() {
                let allotment = &self.topics[topic].allotments[subscriber];
                cheaper |= self.relax(node, allotment.member, allotment.moves_to_add(), subscriber);
            }
        }
        for member in 0..self.loads.len() {
            let load = self.loads[member].cast_signed();
            cheaper |= self.relax(member, hub, self.weight * (2 * load + 1), 0);
        }
        cheaper
    }

    fn relax(&mut self, from: Node, to: Node, cost: isize, subscriber: usize) -> bool {
        let cost = self.costs[from] + cost;
        let cheaper = cost < self.costs[to];
        if cheaper {
            self.costs[to] = cost;
            self.last[to] = Some((from, subscriber));
        }
        cheaper
    }

    /// Finds the nodes that lie on a cycle of cheapest-path edges (`last`). Each cycle is a set of partition moves that
    /// improves the assignment, and no two cycles share a node.
    fn nodes_on_cycles(&self) -> Vec<Node> {
        let mut uses = vec![0; self.last.len()];
        for (from, _) in self.last.iter().flatten() {
            uses[*from] += 1;
        }
        // A node without an outgoing edge cannot be on a cycle.
        let mut ends: Vec<Node> = (0..uses.len()).filter(|node| uses[*node] == 0).collect();
        while let Some(node) = ends.pop() {
            if let Some((from, _)) = self.last[node] {
                uses[from] -= 1;
                if uses[from] == 0 {
                    ends.push(from);
                }
            }
        }
        (0..uses.len()).filter(|node| uses[*node] > 0).collect()
    }

    /// Gives a partition to a member or takes one away, as the last edge of the cheapest path to `node` specifies.
    fn apply(&mut self, node: Node) {
        let members = self.loads.len();
        let hub = self.hub();
        let Some((from, subscriber)) = self.last[node] else { return };
        if node == hub {
            self.loads[from] += 1;
        } else if from == hub {
            self.loads[node] -= 1;
        } else if node >= members {
            self.topics[node - members].allotments[subscriber].count -= 1;
        } else {
            self.topics[from - members].allotments[subscriber].count += 1;
        }
    }
}
