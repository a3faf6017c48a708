//! Transactional offset commits. An offset is validated when a transaction writes it, and is *pending* until the
//! transaction marker commits or discards it.
//!
//! A pending offset locks its partition: the partition is not handed to an HTTP member, and acknowledgements,
//! conditional commits and deletions cannot change its offset. The validation therefore still holds when the
//! transaction commits.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_model::error::{CommitError, Error, TransactionError};
use tidegate_model::log_state::LogStates;
use tidegate_model::marker::Marker;
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId, Offset, Outcome, ProducerEpoch, Timestamp, TopicId, TopicPartition};

use super::admin::OffsetCommit;
use super::all_groups::{CallBatch, GroupCoordinator};
use super::log_record::LogEntry;
use super::membership::MemberEpoch;
use super::owners::Addition;
use super::state::{CommittedOffset, Group, GroupRecord};

/// The offsets that one request of a transaction commits for a group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TransactionalOffsets {
    /// The committing member and its epoch; `None` for a group without members.
    pub member: Option<(MemberId, MemberEpoch)>,
    /// Relaxes the check of a conditional commit. If false, the group's committed offset must equal the expected
    /// offset. If true, it may also be lower.
    pub is_cumulative: bool,
    pub commits: Vec<(TopicId, OffsetCommit)>,
    /// The offsets and leader epochs of the member's partitions, used to detect log truncation.
    pub logs: LogStates,
    pub caller: Option<Principal>,
}

impl TransactionalOffsets {
    /// Checks that a partition's committed offset is the one that `commit` expects. The transaction's own pending
    /// offset counts as committed.
    fn check(&self, group: &Group, producer_id: i64, topic_id: TopicId, commit: &OffsetCommit) -> Result<(), Error> {
        let TopicPartition { topic, partition } = &commit.partition;
        let current = match group.pending_at(topic, *partition) {
            [] => group.committed(topic, topic_id, *partition),
            [own] if own.producer_id == producer_id => Some(&own.offset),
            _ => return Err(TransactionError::Conflict.into()),
        };

        let current = current.map(|at| self.logs.resume_at(topic, *partition, at.next_offset, at.leader_epoch));
        let reached = current.unwrap_or(Offset::ZERO);
        let holds = |expected| if self.is_cumulative { reached <= expected } else { reached == expected };
        if commit.expected.is_none_or(holds) {
            return Ok(());
        }
        Err(CommitError::OffsetChanged { partition: commit.partition.clone(), current }.into())
    }
}

impl GroupCoordinator {
    /// Writes a transaction's offsets, either all or none. They stay pending until the transaction ends. A retry
    /// changes nothing.
    ///
    /// # Errors
    /// [`Error::Commit`], [`Error::Transaction`], [`Error::Overloaded`].
    pub(super) fn write_offsets(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        producer: ProducerEpoch,
        number: u32,
        offsets: &TransactionalOffsets,
    ) -> Result<(), Error> {
        if !self.producers.is_new(producer, number)? {
            return Ok(());
        }

        let TransactionalOffsets { member, commits, caller, .. } = offsets;
        let missing = Group::default();
        let group = self.groups.get(id).unwrap_or(&missing);
        group.check_committer(member.as_ref(), commits)?;
        for (topic_id, commit) in commits {
            if self.name(*topic_id).is_none() {
                return Err(CommitError::OffsetChanged { partition: commit.partition.clone(), current: None }.into());
            }
            offsets.check(group, producer.id, *topic_id, commit)?;
        }
        if commits.is_empty() {
            return Ok(());
        }

        let records = Vec::from_iter(commits.iter().map(|(topic_id, commit)| record(*topic_id, commit, batch.wall)));
        let added = commits.iter().map(|(_, it)| (&it.partition.topic, it.partition.partition, it.metadata.as_str()));
        let addition = Addition { caller: caller.clone(), member: None, offsets: added.collect() };
        self.make_pending(batch, id, (producer, number), &addition, records)
    }

    /// Writes a transaction's already validated offsets, if they fit within the memory limit of the group's owner.
    pub(super) fn make_pending(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        (producer, number): (ProducerEpoch, u32),
        addition: &Addition<'_>,
        records: Vec<GroupRecord>,
    ) -> Result<(), Error> {
        let growth = addition.growth(self.groups.get(id).unwrap_or(&Group::default()), Some(producer.id));
        self.with_growth(batch, id, &growth, |groups, batch| {
            groups.change(id, batch, |change| {
                // The owner of a new group is stored with its epoch.
                if change.group.epoch.is_none() {
                    change.emit(GroupRecord::Epoch { value: Some(0), owner: None });
                }
                for record in &records {
                    change.group.apply_pending(producer.id, record);
                }
            });
            Ok(())
        })?;

        let producer_sequence = self.producers.note_records(producer, number, Some(id), records.len(), batch.wall);
        let entry = |record| LogEntry::Pending { producer_sequence, number, group: id.clone(), record };
        batch.records.extend(records.into_iter().map(entry));
        Ok(())
    }

    /// Writes a commit or abort marker, and commits or discards the transaction's offsets. Partitions that were held
    /// back for those offsets can then be assigned. Returns false, and writes nothing, if the transaction is not open.
    pub(super) fn end_transaction(&mut self, batch: &mut CallBatch, marker: Marker) -> bool {
        let Some(open) = self.producers.end(marker) else { return false };
        batch.records.push(LogEntry::Marker { marker, timestamp: open.written_at });

        let image = Arc::clone(&self.image);
        let wall = batch.wall;
        for id in &open.groups {
            if self.change(id, batch, |change| change.group.apply_marker(marker.producer.id, marker.outcome)) {
                self.change(id, batch, |change| change.follow_members(&image, wall));
                self.complete_offsets(batch, id);
                self.wake_members(id);
            }

            let is_unused =
                |group: &Group| group.epoch == Some(0) && group.offsets.is_empty() && group.awaited.is_empty();
            if self.groups.get(id).is_some_and(is_unused) {
                // Delete the group that this transaction created, unless another transaction has pending offsets in it.
                let _ = self.delete_group(batch, id);
            }
        }
        true
    }

    /// Applies a transaction marker during the replay.
    pub(super) fn replay_marker(&mut self, producer_id: i64, outcome: Outcome) {
        for id in self.producers.open.remove(&producer_id).into_iter().flat_map(|open| open.groups) {
            self.groups.entry(id).or_default().apply_marker(producer_id, outcome);
        }
    }
}

fn record(topic_id: TopicId, commit: &OffsetCommit, committed_at: Timestamp) -> GroupRecord {
    let OffsetCommit { partition: at, next_offset, leader_epoch, metadata, .. } = commit.clone();
    let value = CommittedOffset {
        next_offset,
        leader_epoch,
        metadata,
        committed_at,
        topic_id,
        dropped_at: None,
        kafka_offset: None,
    };
    GroupRecord::Offset { topic: at.topic, partition: at.partition, value: Some(value) }
}
