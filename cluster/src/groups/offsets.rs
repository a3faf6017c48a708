//! The offsets that a group commits, and where it begins in new partitions.
//!
//! A group has an offset in all partitions of a topic, or in none. So reading, lag, resets and exports all see the same partitions.
//!
//! A deleted topic leaves one offset, which no caller sees. It says that the group reads the next topic of that name from its start.

use std::collections::HashSet;

use tidegate_types::{GroupId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use super::coordinator::Coordinator;
use super::cursor::CursorPosition;
use super::member_state::{Position, ResumeAt};
use super::membership::GroupChange;
use super::state::{CommittedOffset, Group, GroupRecord};
use crate::metadata::image::{MetadataImage, Topic};
use crate::metadata::version;

impl Coordinator {
    /// The topics in which a group goes on, or reads all records: it has offsets under their names, or they were created while it had no
    /// members.
    pub(crate) fn known_topics(&self, group: &GroupId) -> HashSet<TopicId> {
        let Some(group) = self.groups.get(group) else { return HashSet::new() };
        // A restored group has had no member. Nothing says which of the restored topics were created after its last one.
        let may_be_later = |topic: &Topic| group.epoch == Some(0) && !topic.history.sources.is_empty();
        let is_missed = |topic: &Topic| group.subscriptions.is_empty() && (topic.created_at >= group.epoch_at || may_be_later(topic));
        let known = self.image.topics.values().filter(|topic| is_missed(topic) || group.offsets_in(&topic.name).next().is_some());
        known.map(|topic| topic.id).collect()
    }

    /// A group's offsets in the topics that exist.
    pub(super) fn current_offsets<'g>(
        &self,
        group: &'g Group,
    ) -> impl Iterator<Item = (&'g (TopicName, PartitionIndex), &'g CommittedOffset)> {
        group.offsets.iter().filter(|(_, offset)| self.name(offset.topic_id).is_some())
    }
}

impl GroupChange<'_> {
    /// Brings the offsets in line with the topics that the members read now.
    pub(super) fn follow_members(&mut self, image: &MetadataImage, wall: Timestamp) {
        // Without members, it is unknown which topics the group will read.
        if self.group.subscriptions.is_empty() {
            return;
        }

        let in_use = self.group.topics_in_use();
        for topic in image.topics.values().filter(|topic| in_use.contains(&topic.id)) {
            self.begin_partitions(topic, wall);
        }

        // An older program would leave the mark on a topic that is read again.
        if image.cluster_version >= version::OWNERS {
            self.mark_dropped(&in_use, wall);
        }
    }

    /// Brings the offsets in line with the topics that exist now: deleted topics keep only that of their first partition. Added
    /// partitions get one if the group's owner `has_room`, and otherwise when a member reads them.
    pub(super) fn follow_topics(&mut self, image: &MetadataImage, wall: Timestamp, has_room: bool) {
        for name in self.group.topics_with_offsets() {
            let topic = image.topic(name.as_str());
            let is_current = |offset: &CommittedOffset| topic.is_some_and(|topic| topic.id == offset.topic_id);
            self.delete_offsets(&name, |partition, offset| partition.get() > 0 && !is_current(offset));

            let is_begun = self.group.offsets_in(&name).any(|(_, offset)| is_current(offset));
            if let Some(topic) = topic.filter(|_| is_begun && has_room) {
                self.begin_partitions(topic, wall);
            }
        }
    }

    /// Stores offset 0 for the partitions of a topic that have no offset, so that the group reads all of their records.
    fn begin_partitions(&mut self, topic: &Topic, wall: Timestamp) {
        for partition in (0..topic.partition_count()).map(PartitionIndex::new) {
            if self.group.committed(&topic.name, topic.id, partition).is_none() {
                let start = Position { topic: topic.id, partition, next_offset: Offset::ZERO, leader_epoch: None };
                self.commit(&topic.name, start, String::new(), wall);
            }
        }
    }

    /// Sets `dropped_at` in the topics that are no longer in use, and clears it in those that are in use again.
    fn mark_dropped(&mut self, in_use: &HashSet<TopicId>, wall: Timestamp) {
        let mut records = Vec::new();
        for ((topic, partition), offset) in &self.group.offsets {
            let is_dropped = !in_use.contains(&offset.topic_id);
            if is_dropped != offset.dropped_at.is_some() {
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
        expired.retain(|topic| self.group.offsets_in(topic).all(|(_, offset)| offset.dropped_at.is_some_and(|at| at <= latest)));

        for topic in &expired {
            self.delete_offsets(topic, |_, _| true);
        }
        expired
    }

    /// Deletes those offsets of a topic for which `is_meant` holds.
    pub(super) fn delete_offsets(&mut self, topic: &TopicName, is_meant: impl Fn(PartitionIndex, &CommittedOffset) -> bool) {
        let meant = self.group.offsets_in(topic).filter(|(partition, offset)| is_meant(*partition, offset));
        for partition in meant.map(|(partition, _)| partition).collect::<Vec<_>>() {
            self.emit(GroupRecord::Offset { topic: topic.clone(), partition, value: None });
        }
    }

    /// Commits a position if it is ahead of the committed one. A request can arrive late, and must not undo later acknowledgements.
    pub(super) fn acknowledge(&mut self, topic: &TopicName, position: Position, resume_at: ResumeAt<'_>, wall: Timestamp) {
        let Position { partition, next_offset, leader_epoch, .. } = position;
        let committed = self.group.committed(topic, position.topic, partition).map(|at| resume_at(topic, partition, at.into()));
        if committed < Some(resume_at(topic, partition, CursorPosition::new(next_offset, leader_epoch))) {
            self.commit(topic, position, String::new(), wall);
        }
    }

    /// Commits a position.
    pub(super) fn commit(&mut self, topic: &TopicName, position: Position, metadata: String, wall: Timestamp) {
        let Position { topic: topic_id, partition, next_offset, leader_epoch } = position;
        let value = CommittedOffset { next_offset, leader_epoch, metadata, committed_at: wall, topic_id, dropped_at: None };
        self.emit(GroupRecord::Offset { topic: topic.clone(), partition, value: Some(value) });
    }
}
