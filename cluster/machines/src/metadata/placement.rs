//! Chooses the nodes for new replicas. The result depends only on the metadata, and on the limits of the nodes.
//!
//! The first criterion that tells two brokers apart decides:
//! 1. Brokers that can open another partition come first, and among them those that are online and not drained.
//! 2. The replicas of a partition are in as many racks as possible. A broker without a rack is a rack of its own.
//! 3. The leaders and the replicas of the topic are spread evenly.
//! 4. The partitions of one leader have different second replicas, so that several nodes share its load if it fails.
//! 5. The leaders and the replicas of the cluster are spread evenly.

use std::collections::BTreeMap;

use tidegate_model::metadata::image::{MetadataImage, Node};
use tidegate_types::{NodeId, TopicId};

/// The number of partitions for which a broker is the preferred leader, and the number for which it is a replica.
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    leaders: usize,
    replicas: usize,
}

#[derive(Debug)]
struct Broker<'a> {
    node: &'a Node,
    of_topic: Load,
    of_cluster: Load,
    /// For each preferred leader, how many of its partitions in the cluster have this broker as their second replica.
    seconds: BTreeMap<NodeId, usize>,
}

/// Places replicas of one topic.
#[derive(Debug)]
pub struct Placement<'a> {
    brokers: BTreeMap<NodeId, Broker<'a>>,
    limits: BTreeMap<NodeId, usize>,
}

impl<'a> Placement<'a> {
    /// Prepares to place replicas for `topic`, by counting the replicas that each broker already has. `topic` is `None`
    /// for a new topic.
    pub fn new(image: &'a MetadataImage, topic: Option<TopicId>) -> Self {
        let broker =
            |node| Broker { node, of_topic: Load::default(), of_cluster: Load::default(), seconds: BTreeMap::new() };
        let mut placement = Self {
            brokers: image.brokers().map(|node| (node.node_id, broker(node))).collect(),
            limits: BTreeMap::new(),
        };
        for (of, _, partition) in image.partitions() {
            let replicas = partition.target_replicas();
            (0..replicas.len()).for_each(|place| placement.count(replicas, place, Some(of.id) == topic));
        }
        placement
    }

    /// Sets the maximum number of partitions for each node. Nodes that are not in `limits` are unlimited.
    #[must_use]
    pub fn within(self, limits: BTreeMap<NodeId, usize>) -> Self {
        Self { limits, ..self }
    }

    /// The replicas of `count` new partitions. A partition gets fewer than `replication_factor` if there are fewer
    /// brokers.
    pub fn partitions(&mut self, count: usize, replication_factor: u16) -> Vec<Vec<NodeId>> {
        (0..count).map(|_| self.extend(Vec::new(), replication_factor)).collect()
    }

    /// Adds replicas to a partition until it has `replication_factor` of them, or one on every broker.
    pub fn extend(&mut self, mut replicas: Vec<NodeId>, replication_factor: u16) -> Vec<NodeId> {
        while replicas.len() < usize::from(replication_factor) {
            let Some(next) = self.best(&replicas) else { break };
            replicas.push(next);
            self.count(&replicas, replicas.len() - 1, true);
        }
        replicas
    }

    fn best(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let racks: Vec<_> = replicas.iter().filter_map(|node| self.brokers.get(node)?.node.rack.as_ref()).collect();
        let cost = |broker: &&Broker<'_>| {
            let topic = broker.of_topic;
            let cluster = broker.of_cluster;
            let in_rack = racks.iter().filter(|rack| Some(**rack) == broker.node.rack.as_ref()).count();
            let load = match replicas {
                [] => [topic.leaders, cluster.leaders, topic.replicas, cluster.replicas],
                // Count followers only: leaders are balanced separately, and not all of them have been placed yet.
                [leader, others @ ..] => {
                    let seconds = broker.seconds.get(leader).copied().filter(|_| others.is_empty()).unwrap_or(0);
                    [topic.replicas - topic.leaders, seconds, topic.leaders, cluster.replicas]
                }
            };
            let is_full = self.limits.get(&broker.node.node_id).is_some_and(|most| cluster.replicas >= *most);
            (is_full, !broker.node.is_available(), in_rack, load)
        };
        let others = self.brokers.values().filter(|broker| !replicas.contains(&broker.node.node_id));
        others.min_by_key(cost).map(|broker| broker.node.node_id)
    }

    /// Adds `replicas[place]` to its broker's load.
    fn count(&mut self, replicas: &[NodeId], place: usize, is_of_topic: bool) {
        let Some(broker) = self.brokers.get_mut(&replicas[place]) else { return };
        for load in [Some(&mut broker.of_cluster), is_of_topic.then_some(&mut broker.of_topic)].into_iter().flatten() {
            load.leaders += usize::from(place == 0);
            load.replicas += 1;
        }
        if place == 1 {
            *broker.seconds.entry(replicas[0]).or_default() += 1;
        }
    }
}
