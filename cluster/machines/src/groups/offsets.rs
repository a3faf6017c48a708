//! Commits a group's offsets, and sets its start offsets in new partitions.
//!
//! A group has an offset either in all partitions of a topic or in none, so that reads, lag, resets and exports all
//! cover the same partitions. The exception is a topic in which Kafka clients have committed: it can have partitions
//! without an offset.

use std::collections::HashSet;
use std::sync::Arc;

use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_types::{GroupId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use super::all_groups::{CallBatch, GroupCoordinator};
use super::cursor::CursorPosition;
use super::member_state::{Position, ResumeAt};
use super::membership::GroupChange;
use super::state::{AwaitedTopic, CommittedOffset, GroupRecord};

impl GroupCoordinator {
    /// The topics for which a joining member need not choose start offsets. These are the topics in which the group has
    /// offsets, and those that it reads from the beginning because they were created while the group was empty.
    pub(crate) fn known_topics(&self, group: &GroupId) -> HashSet<TopicId> {
        let Some(group) = self.groups.get(group) else { return HashSet::new() };
        // A group restored from a backup has never had a member here, so it is unknown which of the restored topics
        // were created after its last member left.
        let may_be_later = |topic: &Topic| group.epoch == Some(0) && !topic.history.sources.is_empty();
        let is_missed =
            |topic: &Topic| group.member_count() == 0 && (topic.created_at >= group.epoch_at || may_be_later(topic));
        let missed = self.image.topics.values().filter(|topic| is_missed(topic)).map(|topic| topic.id);
        let pending = group.pending.values().flatten().map(|pending| &pending.offset);
        group.offsets.values().chain(pending).map(|offset| offset.topic_id).chain(missed).collect()
    }

    /// In the topics in which the group has offsets, commits offset 0 for each partition that has no offset yet. Skips
    /// topics in which a Kafka client has committed. Does nothing if the user that owns the group has reached the
    /// memory limit. That is harmless, because a missing offset is treated as 0.
    pub(super) fn complete_offsets(&mut self, batch: &mut CallBatch, id: &GroupId) {
        let owner = self.groups.get(id).and_then(|group| group.principal.as_ref());
        if self.memory.has_room(owner, 1, owner.is_some()) {
            let image = Arc::clone(&self.image);
            let wall = batch.wall;
            self.change(id, batch, |change| change.complete_topics(&image, wall));
        }
    }
}

impl GroupChange<'_> {
    /// Updates a group's offsets after a change in the set of topics that its members read. Stores start offsets for
    /// topics that are newly assigned to HTTP members, and starts the retention period of the offsets in topics that no
    /// member reads any more. Does nothing if the group has no members.
    pub(super) fn follow_members(&mut self, image: &MetadataImage, wall: Timestamp) {
        // Without members, it is unknown which topics the group will read.
        if self.group.member_count() == 0 {
            return;
        }

        self.begin_http_topics(image, wall);
        self.mark_dropped(&self.group.topics_in_use(image), wall);
    }

    /// Stores the missing offsets in the topics assigned to HTTP members. Kafka clients choose their own start offsets.
    pub(super) fn begin_http_topics(&mut self, image: &MetadataImage, wall: Timestamp) {
        let of_http = self.group.targets.iter().filter(|(member, _)| self.group.is_http(member));
        let of_http: HashSet<_> = of_http.flat_map(|(_, target)| target.keys().copied()).collect();
        for topic in image.topics.values().filter(|topic| of_http.contains(&topic.id)) {
            self.begin_partitions(topic, wall);
        }
    }

    /// Deletes the offsets of deleted topics. The group remembers the topic names, so that it reads a recreated topic
    /// from offset 0.
    pub(super) fn drop_deleted_topics(&mut self, image: &MetadataImage, wall: Timestamp) {
        let is_stale = |name: &TopicName, offset: &CommittedOffset| {
            image.topic(name.as_str()).is_none_or(|topic| topic.id != offset.topic_id)
        };
        let mut deleted = self.group.topics_with_offsets();
        deleted.retain(|name| self.group.offsets_in(name).any(|(_, offset)| is_stale(name, offset)));

        let awaited = deleted.iter().filter(|name| !self.group.has_kafka_offsets(name));
        self.await_topics(awaited.cloned().map(AwaitedTopic::Name).collect(), wall);
        for name in &deleted {
            self.delete_offsets(name, |offset| is_stale(name, offset));
        }

        let mut pending = self.group.pending.clone();
        pending.retain(|(name, _), all| all.iter().all(|pending| is_stale(name, &pending.offset)));
        for (topic, partition) in pending.into_keys() {
            self.emit(GroupRecord::Offset { topic, partition, value: None });
        }
    }

    /// For every topic in which the group has an offset, commits offset 0 in the partitions that have none. Skips
    /// topics in which a Kafka client has committed, and topics that were recreated since the commit.
    pub(super) fn complete_topics(&mut self, image: &MetadataImage, wall: Timestamp) {
        for topic in self.group.topics_with_offsets().iter().filter_map(|name| image.topic(name.as_str())) {
            let is_current = self.group.offsets_in(&topic.name).all(|(_, offset)| offset.topic_id == topic.id);
            if is_current && !self.group.has_kafka_offsets(&topic.name) {
                self.begin_partitions(topic, wall);
            }
        }
    }

    /// Stores offset 0 for the partitions of a topic that have no committed or pending offset, so that the group reads
    /// all of their records.
    fn begin_partitions(&mut self, topic: &Topic, wall: Timestamp) {
        for partition in (0..topic.partition_count()).map(PartitionIndex::new) {
            let start = Position { topic: topic.id, partition, next_offset: Offset::ZERO, leader_epoch: None };
            self.begin_at(&topic.name, start, wall);
        }
    }

    /// Commits `start` as the group's first offset in a partition. Does nothing if the partition already has an offset,
    /// either committed or pending in an open transaction.
    pub(super) fn begin_at(&mut self, topic: &TopicName, start: Position, wall: Timestamp) {
        let is_new = self.group.committed(topic, start.topic, start.partition).is_none();
        if is_new && !self.group.is_pending(topic, start.partition) {
            self.commit(topic, start, String::new(), wall);
        }
    }

    /// Starts the retention time (`dropped_at`) of offsets in topics that no member reads any more, and clears it in
    /// topics that are read again.
    fn mark_dropped(&mut self, in_use: &HashSet<TopicId>, wall: Timestamp) {
        let mut records = Vec::new();
        for ((topic, partition), offset) in &self.group.offsets {
            let is_dropped = !in_use.contains(&offset.topic_id);
            if is_dropped != offset.dropped_at.is_some() && !self.group.is_pending(topic, *partition) {
                let value = CommittedOffset { dropped_at: is_dropped.then_some(wall), ..offset.clone() };
                records.push(GroupRecord::Offset { topic: topic.clone(), partition: *partition, value: Some(value) });
            }
        }

        for record in records {
            self.emit(record);
        }
    }

    /// Deletes the offsets of the topics that the group stopped reading at `latest` or earlier. Returns these topics.
    pub(super) fn expire_dropped(&mut self, latest: Timestamp) -> Vec<TopicName> {
        let mut expired = self.group.topics_with_offsets();
        expired.retain(|topic| {
            self.group.offsets_in(topic).all(|(_, offset)| offset.dropped_at.is_some_and(|at| at <= latest))
        });
        expired.retain(|topic| !self.group.has_pending_in(topic));

        for topic in &expired {
            self.delete_offsets(topic, |_| true);
        }
        expired
    }

    /// Deletes the topic's offsets for which `is_meant` returns true.
    pub(super) fn delete_offsets(&mut self, topic: &TopicName, is_meant: impl Fn(&CommittedOffset) -> bool) {
        let meant = self.group.offsets_in(topic).filter(|(_, offset)| is_meant(offset));
        for partition in meant.map(|(partition, _)| partition).collect::<Vec<_>>() {
            self.emit(GroupRecord::Offset { topic: topic.clone(), partition, value: None });
        }
    }

    /// Commits a position only if it is ahead of the committed offset, so that a delayed request cannot undo a later
    /// commit. Does nothing while an open transaction has a pending offset for the partition.
    pub(super) fn acknowledge(
        &mut self,
        topic: &TopicName,
        position: Position,
        resume_at: ResumeAt<'_>,
        wall: Timestamp,
    ) {
        let Position { partition, next_offset, leader_epoch, .. } = position;
        // Leave the offset to the transaction: if it aborts, the records before this position must be read again.
        if self.group.is_pending(topic, partition) {
            return;
        }

        let committed = self.group.committed(topic, position.topic, partition).and_then(|at| {
            let resumed = resume_at(topic, partition, at.into());
            // Ignore an offset that a Kafka client committed beyond the log end, because no acknowledgement could get
            // ahead of it.
            (at.kafka_offset.is_none() || resumed == at.next_offset).then_some(resumed)
        });
        if committed < Some(resume_at(topic, partition, CursorPosition::new(next_offset, leader_epoch))) {
            self.commit(topic, position, String::new(), wall);
        }
    }

    pub(super) fn commit(&mut self, topic: &TopicName, position: Position, metadata: String, wall: Timestamp) {
        let Position { topic: topic_id, partition, next_offset, leader_epoch } = position;
        let value = CommittedOffset {
            next_offset,
            leader_epoch,
            metadata,
            committed_at: wall,
            topic_id,
            dropped_at: None,
            kafka_offset: None,
        };
        self.emit(GroupRecord::Offset { topic: topic.clone(), partition, value: Some(value) });
    }
}
