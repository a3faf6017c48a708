//! Commits, fetches and deletes offsets for Kafka clients. Any offset value is stored unchanged, and a partition has no
//! offset until one is committed.

use tidegate_model::error::{CommitError, Error, TransactionError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::principal::Principal;
use tidegate_model::verification::{KafkaProducer, VerificationGuard};
use tidegate_types::{GroupId, LeaderEpoch, Timestamp, TopicPartition};

use super::all_groups::{CallBatch, GroupCoordinator};
use super::kafka_calls::KafkaMember;
use super::owners::Addition;
use super::state::{CommittedOffset, Group, GroupRecord, nearest_offset};

/// An offset as Kafka's clients commit it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaOffset {
    /// The offset of the next record to read. It may be outside the log's range.
    pub offset: i64,
    /// The leader epoch of the last record that was read.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Free-form text that the client stores with the offset.
    pub metadata: String,
}

/// What a group has stored for a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffset {
    pub committed: Option<KafkaOffset>,
    /// Whether an open transaction may still replace the committed offset.
    pub is_pending: bool,
}

/// A Kafka client's request about a group's committed offsets. The request is always received by the node that runs the
/// group's coordinator.
#[derive(Debug, Clone)]
pub enum OffsetsCall {
    /// Requests the verification guard (KIP-890) that a producer needs to commit offsets in a transaction. Returns
    /// `Guard`.
    Guard(KafkaProducer),
    Commit(KafkaCommit),
    /// Fetches committed offsets, and returns `Fetched`. If `partitions` is `None`, the reply covers every partition
    /// that has an offset.
    Fetch {
        member: KafkaMember,
        partitions: Option<Vec<TopicPartition>>,
    },
    /// Deletes the group's offsets in these partitions. A partition is skipped if a member reads its topic, and the
    /// `InUse` reply lists the skipped ones.
    Delete(Vec<PartitionRef>),
}

#[derive(Debug, Clone)]
pub struct KafkaCommit {
    pub member: KafkaMember,
    pub offsets: Vec<(PartitionRef, KafkaOffset)>,
    /// The producer's verification guard (KIP-890); `None` if the commit is not transactional.
    pub guard: Option<VerificationGuard>,
    pub caller: Option<Principal>,
}

impl GroupCoordinator {
    /// Commits the offsets or, in a transaction, makes them pending. If any offset is rejected, nothing changes.
    pub(super) fn commit_for_kafka(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        commit: KafkaCommit,
    ) -> Result<(), Error> {
        let KafkaCommit { member, offsets, guard, caller } = commit;
        let partitions = offsets.iter().map(|(of, _)| (of.id, of.partition));
        self.check_kafka_commit(batch.now, id, &member, guard.is_some(), partitions)?;
        // A topic has just been created or deleted. The client will retry.
        if offsets.iter().any(|(of, _)| self.name(of.id).is_none()) {
            return Err(Error::LeaderUnavailable);
        }

        let records = Vec::from_iter(offsets.iter().map(|(of, offset)| record(of, offset, batch.wall)));
        let added = offsets.iter().map(|(of, offset)| (&of.topic, of.partition, offset.metadata.as_str()));
        let addition = Addition { caller, member: None, offsets: added.collect() };
        if let Some(guard) = guard {
            self.producers.check_guard(&guard)?;
            return self.make_pending(batch, id, (guard.holder().producer, 0), &addition, records);
        }

        self.with_room(batch, id, &addition, |groups, batch| {
            groups.change(id, batch, |change| {
                if change.group.epoch.is_none() {
                    change.emit(GroupRecord::Epoch { value: Some(0), owner: None });
                }
                records.into_iter().for_each(|record| change.emit(record));
            });
            Ok(())
        })
    }

    pub(super) fn fetch_for_kafka(
        &self,
        id: &GroupId,
        member: &KafkaMember,
        partitions: Option<Vec<TopicPartition>>,
    ) -> Result<Vec<(TopicPartition, FetchedOffset)>, Error> {
        self.check_kafka_fetch(id, member)?;
        let missing = Group::default();
        let group = self.groups.get(id).unwrap_or(&missing);

        let all = group.offsets.keys().cloned().map(|(topic, partition)| TopicPartition { topic, partition });
        let fetch = |at: TopicPartition| {
            let topic = self.image.topic(at.topic.as_str());
            let committed = topic.and_then(|topic| group.committed(&at.topic, topic.id, at.partition));
            let committed = committed.map(|stored| KafkaOffset {
                offset: stored.as_committed(),
                leader_epoch: stored.leader_epoch,
                metadata: stored.metadata.clone(),
            });
            let is_pending = group.is_pending(&at.topic, at.partition);
            (at, FetchedOffset { committed, is_pending })
        };
        Ok(partitions.unwrap_or_else(|| all.collect()).into_iter().map(fetch).collect())
    }

    /// Deletes the offsets of the given partitions, except in topics that a member reads. Returns the partitions that
    /// were skipped.
    pub(super) fn delete_for_kafka(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        partitions: Vec<PartitionRef>,
    ) -> Result<Vec<PartitionRef>, Error> {
        let group = self.groups.get(id).ok_or_else(|| CommitError::GroupNotFound(id.clone()))?;
        if group.is_opaque() {
            return Err(CommitError::GroupNotEmpty { members: group.member_count() }.into());
        }
        let read = group.topics_in_use(&self.image);
        let (in_use, mut unused): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|of| read.contains(&of.id));
        if unused.iter().any(|of| group.is_pending(&of.topic, of.partition)) {
            return Err(TransactionError::Conflict.into());
        }

        unused.retain(|of| group.committed(&of.topic, of.id, of.partition).is_some());
        self.change(id, batch, |change| {
            for of in &unused {
                change.emit(GroupRecord::Offset { topic: of.topic.clone(), partition: of.partition, value: None });
            }
            unused.dedup_by_key(|of| of.id);
            change.forget_awaited(|awaited, _| unused.iter().map(|of| &of.topic).any(awaited.matcher()));
        });
        Ok(in_use)
    }
}

fn record(of: &PartitionRef, offset: &KafkaOffset, committed_at: Timestamp) -> GroupRecord {
    let value = CommittedOffset {
        next_offset: nearest_offset(offset.offset),
        kafka_offset: Some(offset.offset),
        leader_epoch: offset.leader_epoch,
        metadata: offset.metadata.clone(),
        committed_at,
        topic_id: of.id,
        dropped_at: None,
    };
    GroupRecord::Offset { topic: of.topic.clone(), partition: of.partition, value: Some(value) }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{PartitionIndex, ProducerSequence, TopicId, TopicName};

    use super::*;
    use crate::coordinator::StateMachine as _;
    use crate::groups::log_record::LogEntry;

    /// If only records were counted, a full call batch with the largest metadata would exceed the partition's size
    /// limit.
    #[test]
    fn metadata_counts_for_the_size_of_a_call_batch() {
        let topic = TopicName::new("t").unwrap();
        let of = PartitionRef { topic, id: TopicId::new(uuid::Uuid::nil()), partition: PartitionIndex::new(0) };
        let offset = KafkaOffset { offset: 0, leader_epoch: None, metadata: "é".repeat(100) };
        let record = record(&of, &offset, Timestamp::default());
        let group = GroupId::new("g").unwrap();
        let producer_sequence = ProducerSequence { id: 1, epoch: 0, sequence: 0 };

        let plain = LogEntry::Plain(group.clone(), record.clone());
        let pending = LogEntry::Pending { producer_sequence, number: 0, group, record };
        assert_eq!([&plain, &pending].map(GroupCoordinator::large_bytes), [200; 2]);
    }
}
