//! The offsets that a group commits, and where it begins in new partitions.

use std::collections::HashSet;

use tidegate_types::{GroupId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use super::coordinator::Coordinator;
use super::cursor::CursorPosition;
use super::member_state::{Position, ResumeAt};
use super::membership::GroupChange;
use super::state::{CommittedOffset, GroupRecord};
use crate::metadata::image::MetadataImage;

impl Coordinator {
    /// The topics in which a group goes on, or reads all records: it has offsets there, or they were created while it had no members.
    pub(crate) fn known_topics(&self, group: &GroupId) -> HashSet<TopicId> {
        // The first member begins epoch 1.
        let Some(group) = self.groups.get(group).filter(|group| group.epoch > Some(0)) else { return HashSet::new() };
        let is_missed = |created_at: Timestamp| group.subscriptions.is_empty() && created_at >= group.epoch_at;
        let missed = self.image.topics.values().filter(|topic| is_missed(topic.created_at)).map(|topic| topic.id);
        group.offsets.values().map(|offset| offset.topic_id).chain(missed).collect()
    }
}

impl GroupChange<'_> {
    /// Stores offset 0 for the partitions that the members have got and that have no offset: they are new, and the group reads all of them,
    /// whoever reads them first.
    pub(super) fn begin_partitions(&mut self, image: &MetadataImage, wall: Timestamp) {
        let read: HashSet<TopicId> = self.group.targets.values().flat_map(|target| target.keys().copied()).collect();
        for topic in image.topics.values().filter(|topic| read.contains(&topic.id)) {
            for partition in (0..topic.partition_count()).map(PartitionIndex::new) {
                if self.group.committed(&topic.name, topic.id, partition).is_none() {
                    let start = Position { topic: topic.id, partition, next_offset: Offset::ZERO, leader_epoch: None };
                    self.commit(&topic.name, start, String::new(), wall);
                }
            }
        }
    }

    /// Commits a position if it is ahead of the committed one. A request can arrive late, and must not undo later acknowledgements.
    pub(super) fn acknowledge(&mut self, topic: &TopicName, position: Position, resume_at: ResumeAt<'_>, wall: Timestamp) {
        let Position { partition, next_offset, leader_epoch, .. } = position;
        let committed = self.group.committed(topic, position.topic, partition).map(|at| resume_at(topic, partition, at.into()));
        if committed < Some(resume_at(topic, partition, CursorPosition { next_offset, leader_epoch })) {
            self.commit(topic, position, String::new(), wall);
        }
    }

    /// Commits a position.
    pub(super) fn commit(&mut self, topic: &TopicName, position: Position, metadata: String, wall: Timestamp) {
        let Position { topic: topic_id, partition, next_offset, leader_epoch } = position;
        let value = CommittedOffset { next_offset, leader_epoch, metadata, committed_at: wall, topic_id };
        self.emit(GroupRecord::Offset { topic: topic.clone(), partition, value: Some(value) });
    }
}
