//! Makes a stopped node the only voter of its cluster, after the majority of the voters was lost for good.
//!
//! The store gets a new id first. The former voters then take it for a lost one, and it takes them for lost ones, so
//! neither can change the other's log. Two entries follow: the new members, and [`Command::RecoverFrom`]. The next
//! start commits them. An interrupted change is made again from its beginning.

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

/// What a node knows of its cluster, and what is missing if it goes on alone.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The node.
    pub node_id: NodeId,
    /// The other members.
    pub others: Vec<NodeId>,
    /// The last version of the metadata that the node has. Later changes are lost.
    pub metadata_version: u64,
    /// The number of partitions whose replica on this node was in sync in that version.
    pub in_sync: usize,
    /// The partitions whose replica on this node was not in sync.
    pub behind: Vec<TopicPartition>,
    /// The partitions without a replica on this node.
    pub absent: Vec<TopicPartition>,
    members: BTreeMap<u64, Member>,
    term: u64,
}

impl Plan {
    /// Reads the store. Entries that the node has not applied count too, because it will commit them.
    ///
    /// # Errors
    /// [`QuorumError::Start`] if the store cannot be read, or the node is no member or the only voter already.
    pub fn read(kv: &KvStore) -> Result<Self, QuorumError> {
        let (state, progress) = replay(kv).map_err(refused)?;
        let node_id = kv.node_id();
        let membership = progress.membership.membership();
        let Some(own) = membership.get_node(&node_id.get()) else {
            return Err(refused("the node is no member of a cluster"));
        };
        if membership.voter_ids().eq([node_id.get()]) && own.store_id == kv.store_id() {
            return Err(refused("the node is the only voter already; start it"));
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

    /// Changes the store, which gets `store_id`. The other members become learners with lost stores, which an operator
    /// replaces or removes.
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

/// The state after all entries of the log.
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
