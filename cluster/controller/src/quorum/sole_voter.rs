//! Makes a stopped node the only voter of its cluster, after a majority of the voters was permanently lost.
//!
//! The store first gets a new id. This node and the former voters then regard each other's stores as lost, so neither
//! side can change the other's log. Two entries are then appended, the new membership and [`Command::RecoverFrom`], and
//! the next start commits them. If the procedure is interrupted, it is repeated from the beginning.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{CommittedLeaderId, Entry, EntryPayload, LogId, Membership, Vote};
use tidegate_machines::metadata::codec;
use tidegate_machines::metadata::state::MetadataState;
use tidegate_model::metadata::command::Command;
use tidegate_model::metadata::election::LossRisk;
use tidegate_model::metadata::quorum::QuorumError;
use tidegate_storage::kv::KvStore;
use tidegate_types::{NodeId, TopicPartition};
use uuid::Uuid;

use super::log_store::{Failure, decode_entry, encode_entry};
use super::raft::{AppliedRecord, Member, StoredRaftState, TypeConfig, VoteRecord};

/// A plan for making one node the only voter after a majority of the voters was permanently lost. It lists the
/// partitions that would lose data.
#[derive(Debug, Clone)]
pub struct Plan {
    pub node_id: NodeId,
    /// The quorum's members other than the node that becomes the only voter.
    pub others: Vec<NodeId>,
    /// The latest metadata version that this node has. The recovery loses all later changes.
    pub metadata_version: u64,
    /// The number of partitions whose replica on this node was in sync at `metadata_version`.
    pub in_sync: usize,
    /// The partitions whose replica on this node was not in sync.
    pub behind: Vec<TopicPartition>,
    /// The partitions without a replica on this node.
    pub absent: Vec<TopicPartition>,
    members: BTreeMap<u64, Member>,
    term: u64,
}

impl Plan {
    /// Builds the recovery plan from the metadata store. Log entries that are not applied yet count too, because the
    /// node will commit them.
    ///
    /// # Errors
    /// [`QuorumError::Start`] if the store cannot be read, or the node is not a member or is already the only voter.
    pub fn read(kv: &KvStore) -> Result<Self, QuorumError> {
        let (state, progress) = replay(kv).map_err(refused)?;
        let node_id = kv.node_id();
        let membership = progress.membership.membership();
        let Some(own) = membership.get_node(&node_id.get()) else {
            return Err(refused("the node is not a member of a cluster, so it has no quorum to recover"));
        };
        if membership.voter_ids().eq([node_id.get()]) && own.store_id == kv.store_id() {
            return Err(refused("the node is the only voter already; start it normally"));
        }

        let vote = kv
            .vote()
            .map_err(refused)?
            .map(|vote| codec::decode::<VoteRecord>("the vote", &vote))
            .transpose()
            .map_err(refused)?;
        let last = progress.last_applied.unwrap_or_default();
        let members: BTreeMap<_, _> = membership.nodes().map(|(id, member)| (*id, member.clone())).collect();
        let mut plan = Self {
            node_id,
            others: members.keys().copied().map(NodeId::new).filter(|node| *node != node_id).collect(),
            metadata_version: last.index,
            in_sync: 0,
            behind: Vec::new(),
            absent: Vec::new(),
            members,
            term: vote.map_or(0, |vote| Vote::from(vote).leader_id.term).max(last.leader_id.term) + 1,
        };

        for (topic, partition, of) in state.image().partitions() {
            let name = TopicPartition { topic: topic.name.clone(), partition };
            let is_eligible =
                of.eligible.contains(&node_id) && of.election.loss_risks.get(&node_id) != Some(&LossRisk::Lost);
            if of.in_sync.contains(&node_id) || is_eligible {
                plan.in_sync += 1;
            } else if of.replicas.contains(&node_id) {
                plan.behind.push(name);
            } else {
                plan.absent.push(name);
            }
        }
        Ok(plan)
    }

    /// Makes this node the only voter, and gives its metadata store the new id `store_id`. The other members become
    /// learners and cannot rejoin with their old stores. An operator must replace or remove them.
    ///
    /// # Errors
    /// [`QuorumError::Start`] if the store cannot be written.
    pub fn carry_out(&self, kv: &mut KvStore, store_id: Uuid) -> Result<(), QuorumError> {
        let me = self.node_id.get();
        let mut members = self.members.clone();
        for (id, member) in &mut members {
            member.store_id = if *id == me { store_id } else { Uuid::nil() };
        }
        let payloads = [
            EntryPayload::Membership(Membership::new(vec![BTreeSet::from([me])], members)),
            EntryPayload::Normal(Command::RecoverFrom { node_id: self.node_id }),
        ];
        let entry = |(index, payload)| Entry::<TypeConfig> {
            log_id: LogId::new(CommittedLeaderId::new(self.term, me), index),
            payload,
        };
        let entries: Vec<_> = (self.metadata_version + 1..).zip(payloads).map(entry).map(encode_entry).collect();

        kv.set_store_id(store_id).map_err(refused)?;
        kv.save_vote(&codec::encode(&VoteRecord::from(Vote::new(self.term, me)))).map_err(refused)?;
        kv.append_entries(&entries).map_err(refused)
    }
}

/// Replays the whole Raft log, and returns the resulting metadata and Raft state.
fn replay(kv: &KvStore) -> Result<(MetadataState, StoredRaftState), Failure> {
    let applied =
        kv.applied()?.map(|applied| codec::decode::<AppliedRecord>("the applied position", &applied)).transpose()?;
    let mut progress = applied.map(StoredRaftState::from).unwrap_or_default();
    let mut state = MetadataState::from_records(&kv.metadata()?)?;

    let first = progress.last_applied.map_or(0, |id| id.index + 1);
    for record in kv.read_entries(first..u64::MAX, usize::MAX)? {
        let Entry { log_id, payload } = decode_entry(&record)?;
        progress.last_applied = Some(log_id);
        match payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(command) => _ = state.apply(log_id.index, &command),
            EntryPayload::Membership(membership) => {
                progress.membership = openraft::StoredMembership::new(Some(log_id), membership)
            }
        }
    }
    Ok((state, progress))
}

fn refused(reason: impl std::fmt::Display) -> QuorumError {
    QuorumError::Start(reason.to_string())
}
