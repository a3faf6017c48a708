//! Plans a partition reassignment: selects the partitions and target nodes, and bounds the CPU time spent on planning.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_machines::metadata::move_plan::{self, Racks};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{NodeId, TopicPartition};

use super::replicas::PARTITIONS_MAX;
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::cpu::Work;
use crate::gateway::topics::violation;

/// The maximum number of topics that a request can name.
const TOPICS_MAX: usize = 10_000;
/// The maximum number of replicas that one plan places.
const REPLICAS_MAX: usize = 300_000;
/// Bounds the CPU time of planning a reassignment. Each partition costs its replication factor squared times the number
/// of nodes, for example 45 for 3 replicas on 5 nodes. A plan whose total exceeds this limit is rejected.
const COMPARISONS_MAX: usize = 10_000_000;

/// The goal of a reassignment plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveGoal {
    /// The topics whose replicas are rebalanced; `None` for all that the caller may describe.
    pub topics: Option<Vec<String>>,
    /// The brokers that get the replicas; `None` for all that are online and not drained.
    pub nodes: Option<Vec<NodeId>>,
    /// Partitions with fewer replicas are raised to this replication factor.
    pub min_replication_factor: u16,
}

/// A partition whose replicas a plan changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposedMove {
    pub partition: TopicPartition,
    /// The current replicas, or the target replicas if a move is already in progress.
    pub from: Vec<NodeId>,
    /// The planned replicas, the preferred leader first.
    pub to: Vec<NodeId>,
    /// The size of the leader's log; `None` if no leader answers.
    pub size_bytes: Option<u64>,
}

impl Gateway {
    /// Plans the replica moves that balance topics over nodes and racks, without starting them. The result is small
    /// enough for one reassignment.
    ///
    /// # Errors
    /// [`Error::Access`], [`Error::TopicNotFound`] or [`Error::Invalid`].
    pub async fn plan_moves(&self, goal: &MoveGoal) -> Result<Vec<ProposedMove>, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        if goal.min_replication_factor == 0 {
            return Err(violation("/min_replication_factor", "out-of-range", "a partition needs at least one replica"));
        }
        let image = self.metadata().image;
        let racks = chosen_nodes(&image, goal.nodes.as_deref())?;
        let topics = self.chosen_topics(&image, goal.topics.as_deref())?;

        // Even a small request can need a lot of CPU time, so planning runs as heavy work, like decompression.
        let replicas_min = goal.min_replication_factor.into();
        let mut moves = self.compute(Work::Heavy, move || propose(&topics, &racks, replicas_min)).await??;

        let partitions = moves.iter().map(|proposed| proposed.partition.clone()).collect();
        let logs = self.broker.logs().describe(partitions, LeaderWait::Brief).await;
        for ProposedMove { partition, size_bytes, .. } in &mut moves {
            *size_bytes = logs.of(&partition.topic, partition.partition).ok().map(|log| log.size_bytes);
        }
        Ok(moves)
    }

    fn chosen_topics(&self, image: &MetadataImage, names: Option<&[String]>) -> Result<Vec<Arc<Topic>>, Error> {
        let Some(names) = names else {
            return Ok(image.topics.values().filter(|topic| self.sees_topic(topic.name.as_str())).cloned().collect());
        };
        if !(1..=TOPICS_MAX).contains(&names.len()) {
            return Err(violation("/topics", "out-of-range", format!("a request must name 1 to {TOPICS_MAX} topics")));
        }

        let mut seen = BTreeSet::new();
        names.iter().filter(|name| seen.insert(*name)).map(|name| self.topic(name)).collect()
    }
}

fn chosen_nodes(image: &MetadataImage, ids: Option<&[NodeId]>) -> Result<Racks, Error> {
    let brokers = image.brokers().filter(|node| ids.is_some() || node.is_available());
    let brokers: Racks = brokers.map(|node| (node.node_id, node.rack.clone())).collect();
    let Some(ids) = ids else { return Ok(brokers) };

    let mut chosen = Racks::new();
    for (place, id) in ids.iter().enumerate() {
        let unknown = || violation(&format!("/nodes/{place}"), "unknown-node", format!("there is no broker {id}"));
        chosen.insert(*id, brokers.get(id).ok_or_else(unknown)?.clone());
    }
    Ok(chosen)
}

/// Computes the replica moves of a plan. The partitions' sizes are filled in later.
fn propose(topics: &[Arc<Topic>], racks: &Racks, replicas_min: usize) -> Result<Vec<ProposedMove>, Error> {
    let too_large = |what| violation("/topics", "plan-too-large", format!("{what}; plan fewer topics at a time"));
    let too_few = || {
        violation(
            "/nodes",
            "too-few-nodes",
            format!("a partition has more replicas than there are target nodes ({}); select more nodes", racks.len()),
        )
    };

    let current = topics.iter().flat_map(|topic| &topic.partitions).map(|state| state.target_replicas());
    let factors = current.clone().map(|replicas| replicas.len().max(replicas_min).min(racks.len()));
    if is_too_large(factors, racks.len()) {
        return Err(too_large(format!("a plan places at most {REPLICAS_MAX} replicas, and fewer in a large cluster")));
    }

    let replicas_of = |topic: &Arc<Topic>| topic.partitions.iter().map(|it| it.target_replicas().to_vec()).collect();
    let current: Vec<_> = topics.iter().map(replicas_of).collect();
    let planned = move_plan::plan(&current, racks, replicas_min).ok_or_else(too_few)?;

    let names = topics.iter().flat_map(|topic| topic.partition_names());
    let moves: Vec<_> = names
        .zip(current.into_iter().flatten())
        .zip(planned.into_iter().flatten())
        .map(|((partition, from), to)| ProposedMove { partition, from, to, size_bytes: None })
        .filter(|proposed| proposed.from != proposed.to)
        .collect();
    if moves.len() > PARTITIONS_MAX {
        return Err(too_large(format!("a reassignment moves at most {PARTITIONS_MAX} partitions")));
    }
    Ok(moves)
}

/// Whether a plan would be too expensive to compute. `factors` yields each partition's replication factor.
fn is_too_large(factors: impl Iterator<Item = usize> + Clone, nodes: usize) -> bool {
    let comparisons: usize = factors.clone().map(|factor| factor * factor * nodes).sum();
    factors.sum::<usize>() > REPLICAS_MAX || comparisons > COMPARISONS_MAX
}

#[cfg(test)]
mod tests {
    /// The caller chooses the replication factor, and the work grows with its square.
    #[test]
    fn the_work_of_a_plan_is_limited() {
        for (partitions, factor, nodes, is_refused) in
            [(100_000, 3, 10, false), (100_001, 3, 3, true), (10_000, 3, 100, false), (10_000, 30, 60, true)]
        {
            assert_eq!(super::is_too_large(std::iter::repeat_n(factor, partitions), nodes), is_refused);
        }
    }
}
