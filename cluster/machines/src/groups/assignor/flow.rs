//! The sticky assignor's numbers for a group whose members subscribe to different topics.
//!
//! Partitions flow from topics to members. The cost of a flow is how uneven it is, and then how many partitions change
//! their member. A flow has the lowest cost if no cycle of changes lowers it (cycle cancelling).

use super::allotments::TopicAllotments;
use super::levels;

/// The most changes that are looked at, so that the time is bounded (some tenths of a second). Only a group with
/// hundreds of members and hundreds of different subscriptions reaches it. Its assignment is complete, but could be
/// more even or move fewer partitions.
const STEPS_MAX: usize = 50_000_000;

/// Divides all partitions. `members` is the number of members of the group.
pub(super) fn divide(topics: &mut [TopicAllotments], members: usize) {
    let mut loads = vec![0; members];
    for allotment in topics.iter().flat_map(|topic| &topic.allotments) {
        loads[allotment.member] += allotment.count;
    }
    levels::divide(topics, &mut loads);
    Network::new(topics, &mut loads).improve();
}

/// A node of the network: the members, then the topics, then the hub, through which members pass the number of
/// partitions that they have.
type Node = usize;

/// The network of possible changes. A change from a member to a topic takes a partition, and one from a topic to a
/// member gives one.
struct Network<'a> {
    topics: &'a mut [TopicAllotments],
    loads: &'a mut [usize],
    /// The cost of the cheapest known changes that lead to each node.
    costs: Vec<isize>,
    /// The last of these changes: its first node, and the position of the subscriber in the topic.
    last: Vec<Option<(Node, usize)>>,
    /// What unevenness costs in proportion to a move: more than all moves in a cycle.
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

    /// Applies cycles of changes that lower the cost until there are none (Bellman and Ford's search).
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

    /// Looks at each possible change once. Returns whether it made a node cheaper.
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

    /// The nodes on cycles of last changes. Each of these cycles lowers the cost, and they have no node in common.
    fn nodes_on_cycles(&self) -> Vec<Node> {
        let mut uses = vec![0; self.last.len()];
        for (from, _) in self.last.iter().flatten() {
            uses[*from] += 1;
        }
        // No cycle leads through a node that no change starts from.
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

    /// Makes the last change that leads to a node.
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
