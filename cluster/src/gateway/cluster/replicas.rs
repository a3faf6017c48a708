//! Administrative operations on partitions: leader elections and replica reassignments.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, PartitionId, RequestedElection};
use tidegate_model::metadata::image::{MetadataImage, PartitionState, Reassignment};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{LeaderEpoch, NodeId, PartitionIndex, TopicPartition};

use crate::faults::FaultKind;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

/// The maximum number of partitions in a request, which must fit into one entry of the metadata log.
pub(super) const PARTITIONS_MAX: usize = 10_000;

/// A topic name and partition index from a request, not yet validated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PartitionName {
    pub topic: String,
    pub partition: PartitionIndex,
}

/// The requested replicas of one partition in a reassignment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NewMove {
    /// The partition.
    #[serde(flatten)]
    pub partition: PartitionName,
    /// The replicas, the preferred leader first.
    pub replicas: Vec<NodeId>,
}

/// A reassignment and its progress.
#[derive(Debug, Clone)]
pub struct ReassignmentDescription {
    pub id: u64,
    pub reassignment: Reassignment,
    /// The partitions that are still being moved.
    pub moving: Vec<(TopicPartition, PartitionState)>,
}

/// The result of an election for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionElection {
    pub partition: TopicPartition,
    pub outcome: ElectionOutcome,
    /// The leader after the election.
    pub leader: Option<NodeId>,
}

/// What an election has done with a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionOutcome {
    /// The requested leader was elected.
    Elected,
    /// No election was needed. In a preferred election, the preferred replica was already the leader. In an unclean
    /// election, the partition already had a leader.
    NotNeeded,
    /// The preferred replica could not be elected or, for an unclean election, no replica could.
    NotAvailable,
}

impl Gateway {
    /// Elects leaders for the given partitions. If none are given, checks all partitions and returns only those that
    /// needed an election.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn elect_leaders(
        &self,
        kind: RequestedElection,
        partitions: Option<&[PartitionName]>,
    ) -> Result<Vec<PartitionElection>, Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let before = self.metadata().image;
        let ids = partitions.map(|partitions| resolve(&before, partitions.iter())).transpose()?;
        let named: Option<BTreeSet<_>> = ids.as_ref().map(|ids| ids.iter().copied().collect());
        let mut diverged = if kind == RequestedElection::Unclean { self.diverged(&before) } else { BTreeMap::new() };
        diverged.retain(|id, _| named.as_ref().is_none_or(|named| named.contains(id)));
        if !diverged.is_empty() {
            self.decide(Command::AcceptLoss { partitions: diverged.clone().into_iter().collect() }).await?;
        }
        self.decide(Command::ElectLeaders { kind, partitions: ids }).await?;

        let has_goal = |state: &PartitionState| match kind {
            RequestedElection::Preferred => state.leader == state.replicas.first().copied(),
            RequestedElection::Unclean => state.leader.is_some(),
        };
        let after = self.metadata().image;
        let asked = after
            .partitions()
            .filter(|(topic, index, _)| named.as_ref().is_none_or(|named| named.contains(&(topic.id, *index))));
        let results = asked.map(|(topic, index, state)| {
            let had_goal =
                before.topic(topic.name.as_str()).and_then(|topic| topic.partition(index)).is_none_or(has_goal);
            let had_goal = had_goal && !diverged.contains_key(&(topic.id, index));
            let outcome = match (had_goal, has_goal(state)) {
                (_, false) => ElectionOutcome::NotAvailable,
                (true, true) => ElectionOutcome::NotNeeded,
                (false, true) => ElectionOutcome::Elected,
            };
            PartitionElection {
                partition: TopicPartition { topic: topic.name.clone(), partition: index },
                outcome,
                leader: state.leader,
            }
        });
        Ok(results.filter(|result| named.is_some() || result.outcome != ElectionOutcome::NotNeeded).collect())
    }

    /// The partitions in which a follower holds acknowledged records that the leader lacks, each with its leader epoch.
    fn diverged(&self, image: &MetadataImage) -> BTreeMap<PartitionId, LeaderEpoch> {
        let (faults, _) = self.broker.all_faults();
        let names = faults
            .into_iter()
            .filter(|fault| fault.kind == FaultKind::ReplicaDiverged)
            .filter_map(|fault| fault.partition);
        let with_epoch = |at: TopicPartition| {
            let topic = image.topic(at.topic.as_str())?;
            Some(((topic.id, at.partition), topic.partition(at.partition)?.leader_epoch))
        };
        names.filter_map(with_epoch).collect()
    }

    /// Starts moving partitions to other replicas. `throttle` limits replication, in bytes per second for each
    /// receiving node.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::ReassignmentInProgress`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn reassign(&self, moves: &[NewMove], throttle: Option<u64>) -> Result<ReassignmentDescription, Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let image = self.metadata().image;
        let ids = resolve(&image, moves.iter().map(|new| &new.partition))?;
        for (place, NewMove { replicas, .. }) in moves.iter().enumerate() {
            self.check_replicas(replicas, &format!("/partitions/{place}/replicas"))?;
        }

        let added = |NewMove { partition, replicas }: &NewMove| {
            let state = image.topic(&partition.topic).and_then(|topic| topic.partition(partition.partition));
            replicas.iter().copied().filter(|node| state.is_none_or(|state| !state.replicas.contains(node))).collect()
        };
        let _planned = self.plan_replicas(&moves.iter().map(added).collect::<Vec<_>>(), None)?;

        let moves = ids.into_iter().zip(moves).map(|(id, new)| (id, new.replicas.clone())).collect();
        let id = self.decide(Command::Reassign { moves, throttle }).await?;
        self.reassignment(id)
    }

    /// Cancels a reassignment. Partitions that are still moving revert to their previous replicas. If only one of those
    /// has all acknowledged records, a new replica with all records stays in place of one that is behind.
    ///
    /// # Errors
    /// [`Error::ReassignmentNotFound`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn cancel_reassignment(&self, id: u64) -> Result<ReassignmentDescription, Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        self.decide(Command::CancelReassignment { id }).await?;
        self.reassignment(id)
    }

    /// Reverts these partitions to their previous replicas if they are moving. Other moves continue.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn cancel_moves(&self, partitions: &[PartitionName]) -> Result<(), Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let partitions = resolve(&self.metadata().image, partitions.iter())?.into_iter().collect();
        self.decide(Command::CancelMoves { partitions }).await.map(drop)
    }

    /// Validates the replicas that a request has chosen for a partition. `pointer` is the JSON pointer for errors.
    ///
    /// # Errors
    /// [`Error::Invalid`].
    pub fn check_replicas(&self, replicas: &[NodeId], pointer: &str) -> Result<(), Error> {
        let image = self.metadata().image;
        if let Some(unknown) = replicas.iter().find(|id| !image.nodes.get(id).is_some_and(|node| node.roles().broker)) {
            return Err(violation(pointer, "unknown-node", format!("node {unknown} is not a broker in this cluster")));
        }
        if replicas.is_empty() || BTreeSet::from_iter(replicas).len() != replicas.len() {
            let detail = "a partition needs at least one replica, and each replica must be on a different node";
            return Err(violation(pointer, "invalid-replicas", detail));
        }
        Ok(())
    }

    /// Describes a reassignment.
    ///
    /// # Errors
    /// [`Error::ReassignmentNotFound`].
    pub fn reassignment(&self, id: u64) -> Result<ReassignmentDescription, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        self.reassignments().into_iter().find(|description| description.id == id).ok_or(Error::ReassignmentNotFound)
    }

    /// The reassignments in progress and the most recently finished ones, ordered by id.
    pub fn reassignments(&self) -> Vec<ReassignmentDescription> {
        let image = self.metadata().image;
        let describe = |(id, reassignment): (&u64, &Reassignment)| ReassignmentDescription {
            id: *id,
            reassignment: *reassignment,
            moving: Vec::new(),
        };
        let mut all: Vec<_> = image.reassignments.iter().map(describe).collect();
        for (topic, partition, state) in image.partitions() {
            if let Some(place) = state
                .moving
                .as_ref()
                .and_then(|moving| all.binary_search_by_key(&moving.reassignment, |one| one.id).ok())
            {
                all[place].moving.push((TopicPartition { topic: topic.name.clone(), partition }, state.clone()));
            }
        }
        all
    }
}

/// Validates the partition names in a request, and looks them up in the metadata.
fn resolve<'a>(
    image: &MetadataImage,
    names: impl ExactSizeIterator<Item = &'a PartitionName>,
) -> Result<Vec<PartitionId>, Error> {
    if !(1..=PARTITIONS_MAX).contains(&names.len()) {
        return Err(violation(
            "/partitions",
            "out-of-range",
            format!("a request must name 1 to {PARTITIONS_MAX} partitions"),
        ));
    }
    let mut seen = BTreeSet::new();
    let resolve = |(place, name): (usize, &PartitionName)| {
        let refuse = |field, code, detail: &str| violation(&format!("/partitions/{place}/{field}"), code, detail);
        let topic =
            image.topic(&name.topic).ok_or_else(|| refuse("topic", "unknown-topic", "there is no such topic"))?;
        topic
            .partition(name.partition)
            .ok_or_else(|| refuse("partition", "unknown-partition", "the topic has no such partition"))?;
        let id = (topic.id, name.partition);
        if seen.insert(id) {
            Ok(id)
        } else {
            Err(refuse("partition", "duplicate", "the request names this partition twice"))
        }
    };
    names.enumerate().map(resolve).collect()
}
