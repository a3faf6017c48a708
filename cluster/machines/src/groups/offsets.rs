//! The offsets that a group commits, and where it begins in new partitions.
//!
//! A group has an offset in all partitions of a topic, or in none. So reading, lag, resets and exports all see the same
//! partitions. Only a topic with commits of Kafka's clients can have partitions without an offset.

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
    /// The topics in which a group goes on, or reads all records: it has offsets there, or they were created while it
    /// had no members.
    pub(crate) fn known_topics(&self, group: &GroupId) -> HashSet<TopicId> {
        let Some(group) = self.groups.get(group) else { return HashSet::new() };
        // A restored group has had no member. Nothing says which of the restored topics were created after its last
        // one.
        let may_be_later = |topic: &Topic| group.epoch == Some(0) && !topic.history.sources.is_empty();
        let is_missed =
            |topic: &Topic| group.member_count() == 0 && (topic.created_at >= group.epoch_at || may_be_later(topic));
        let missed = self.image.topics.values().filter(|topic| is_missed(topic)).map(|topic| topic.id);
        let pending = group.pending.values().flatten().map(|pending| &pending.offset);
        group.offsets.values().chain(pending).map(|offset| offset.topic_id).chain(missed).collect()
    }

    /// Adds the offsets that a group lacks in its topics, unless its owner is at its limit. A missing offset also reads
    /// as 0.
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
    /// Brings the offsets in line with the topics that the members read now.
    pub(super) fn follow_members(&mut self, image: &MetadataImage, wall: Timestamp) {
        // Without members, it is unknown which topics the group will read.
        if self.group.member_count() == 0 {
            return;
        }

        self.begin_http_topics(image, wall);
        self.mark_dropped(&self.group.topics_in_use(image), wall);
    }

    /// Stores the missing offsets of the topics that HTTP members are to read. Kafka's clients decide themselves where
    /// they begin.
    pub(super) fn begin_http_topics(&mut self, image: &MetadataImage, wall: Timestamp) {
        let of_http = self.group.targets.iter().filter(|(member, _)| self.group.is_http(member));
        let of_http: HashSet<_> = of_http.flat_map(|(_, target)| target.keys().copied()).collect();
        for topic in image.topics.values().filter(|topic| of_http.contains(&topic.id)) {
            self.begin_partitions(topic, wall);
        }
    }

    /// Deletes the offsets of deleted topics, and awaits their names.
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

    /// Gives the group an offset in all partitions of the topics in which it has one.
    pub(super) fn complete_topics(&mut self, image: &MetadataImage, wall: Timestamp) {
        for topic in self.group.topics_with_offsets().iter().filter_map(|name| image.topic(name.as_str())) {
            let is_current = self.group.offsets_in(&topic.name).all(|(_, offset)| offset.topic_id == topic.id);
            if is_current && !self.group.has_kafka_offsets(&topic.name) {
                self.begin_partitions(topic, wall);
            }
        }
    }

    /// Stores offset 0 for the partitions of a topic that have no offset, so that the group reads all of their records.
    fn begin_partitions(&mut self, topic: &Topic, wall: Timestamp) {
        for partition in (0..topic.partition_count()).map(PartitionIndex::new) {
            let start = Position { topic: topic.id, partition, next_offset: Offset::ZERO, leader_epoch: None };
            self.begin_at(&topic.name, start, wall);
        }
    }

    /// Commits a position, unless its partition has a committed or a pending offset.
    pub(super) fn begin_at(&mut self, topic: &TopicName, start: Position, wall: Timestamp) {
        let is_new = self.group.committed(topic, start.topic, start.partition).is_none();
        if is_new && !self.group.is_pending(topic, start.partition) {
            self.commit(topic, start, String::new(), wall);
        }
    }

    /// Sets `dropped_at` in the topics that are no longer in use, and clears it in those that are in use again.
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

    /// Deletes the offsets of the topics that were dropped at `latest` or earlier. Returns these topics.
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

    /// Deletes those offsets of a topic for which `is_meant` holds.
    pub(super) fn delete_offsets(&mut self, topic: &TopicName, is_meant: impl Fn(&CommittedOffset) -> bool) {
        let meant = self.group.offsets_in(topic).filter(|(_, offset)| is_meant(offset));
        for partition in meant.map(|(partition, _)| partition).collect::<Vec<_>>() {
            self.emit(GroupRecord::Offset { topic: topic.clone(), partition, value: None });
        }
    }

    /// Commits a position if it is ahead of the committed one. A request can arrive late, and must not undo later
    /// acknowledgements.
    pub(super) fn acknowledge(
        &mut self,
        topic: &TopicName,
        position: Position,
        resume_at: ResumeAt<'_>,
        wall: Timestamp,
    ) {
        let Position { partition, next_offset, leader_epoch, .. } = position;
        // The transaction decides: after an abort, the records before this position have to be read again.
        if self.group.is_pending(topic, partition) {
            return;
        }

        let committed = self.group.committed(topic, position.topic, partition).and_then(|at| {
            let resumed = resume_at(topic, partition, at.into());
            // Kafka's clients can commit beyond the end of the log. No acknowledgement would get ahead of that.
            (at.kafka_offset.is_none() || resumed == at.next_offset).then_some(resumed)
        });
        if committed < Some(resume_at(topic, partition, CursorPosition::new(next_offset, leader_epoch))) {
            self.commit(topic, position, String::new(), wall);
        }
    }

    /// Commits a position.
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
