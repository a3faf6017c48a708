//! The positions of a group's member in its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use super::Gateway;
use crate::forward::LogStates;
use crate::groups::{CursorPosition, GroupCursor, GroupSubscription, MemberState, OwnedPartition, Position, Presented};
use crate::metadata::image::Topic;
use crate::subscription::Fetched;

/// A member after a call.
#[derive(Debug, Clone)]
pub struct GroupMember {
    pub(super) presented: Presented,
    /// Its partitions, and the offset of the next record in each.
    pub assignment: Vec<MemberPosition>,
    /// Partitions whose acknowledged offsets were not committed, or whose seek had no effect, because the member does not have them.
    pub rejected: Vec<TopicPartition>,
    /// Records that were deleted before the group has read them.
    pub gaps: Vec<Gap>,
    /// What the member has subscribed to.
    pub subscription: GroupSubscription,
}

/// The position of a member in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberPosition {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset of the next record.
    pub next_offset: Offset,
    /// The id of the topic.
    pub topic_id: TopicId,
    /// The leader epoch in which the member has reached that offset, if it is known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Records that a group could not read any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset that was next.
    pub from: Offset,
    /// The earliest offset, at which the member goes on.
    pub to: Offset,
}

impl GroupMember {
    /// The epoch of the member's partitions.
    pub fn epoch(&self) -> i32 {
        self.presented.epoch
    }

    /// The cursor for the member's next call.
    pub fn cursor(&self) -> GroupCursor {
        let position = |at: &MemberPosition| {
            ((at.topic_id, at.partition.partition), CursorPosition { next_offset: at.next_offset, leader_epoch: at.leader_epoch })
        };
        GroupCursor { presented: self.presented, positions: self.assignment.iter().map(position).collect() }
    }

    /// Adds those of the partitions to `rejected` that the member does not have.
    pub(super) fn reject_foreign<'p>(&mut self, partitions: impl Iterator<Item = &'p TopicPartition>) {
        let mut foreign: BTreeSet<_> = partitions.cloned().collect();
        for known in self.assignment.iter().map(|at| &at.partition).chain(&self.rejected) {
            foreign.remove(known);
        }
        self.rejected.extend(foreign);
    }

    /// Reports the records that were deleted while the member waited for `fetched`.
    pub(super) fn note_gaps(&mut self, fetched: &[Fetched]) {
        let starts: BTreeMap<_, _> = fetched.iter().map(|fetched| (&fetched.partition, fetched.start)).collect();
        for at in &mut self.assignment {
            if let Some(to) = starts.get(&at.partition).copied().filter(|start| *start > at.next_offset) {
                self.gaps.push(Gap { partition: at.partition.clone(), from: std::mem::replace(&mut at.next_offset, to), to });
            }
        }
    }

    /// Moves the position behind the records that the client gets.
    pub fn advance(&mut self, fetched: &Fetched, next_offset: Offset) {
        if let Some(position) = self.assignment.iter_mut().find(|position| position.partition == fetched.partition) {
            position.next_offset = next_offset;
            position.leader_epoch = Some(fetched.leader_epoch);
        }
    }
}

impl MemberPosition {
    pub(super) fn key(&self) -> (TopicId, PartitionIndex) {
        (self.topic_id, self.partition.partition)
    }
}

impl Gateway {
    /// Determines the position in each partition of a member: where its cursor is, else what the group has committed, else the earliest
    /// record.
    pub(super) fn member(
        &self,
        state: MemberState,
        known: &BTreeMap<(TopicId, PartitionIndex), CursorPosition>,
        logs: &LogStates,
    ) -> GroupMember {
        let (mut assignment, mut gaps) = (Vec::with_capacity(state.owned.len()), Vec::new());
        for OwnedPartition { id, topic, partition, committed } in state.owned {
            let known = known.get(&(id, partition)).copied().or(committed);
            let mut next_offset = known.map(|known| known.next_offset);
            let mut leader_epoch = known.and_then(|known| known.leader_epoch);
            let partition = TopicPartition { topic, partition };
            if let Ok(open) = logs.get(&partition) {
                let earliest = open.log_start;
                next_offset = next_offset.map(|next| open.resume_at(next, leader_epoch));
                leader_epoch = Some(open.epoch);
                if let Some(from) = next_offset.filter(|next| *next < earliest) {
                    gaps.push(Gap { partition: partition.clone(), from, to: earliest });
                }
                next_offset = Some(next_offset.unwrap_or(earliest).max(earliest));
            }
            assignment.push(MemberPosition { partition, next_offset: next_offset.unwrap_or(Offset::ZERO), topic_id: id, leader_epoch });
        }
        let rejected = self.names(&state.rejected);
        GroupMember { presented: state.presented, assignment, rejected, gaps, subscription: state.subscription }
    }

    pub(super) fn names(&self, positions: &[Position]) -> Vec<TopicPartition> {
        let image = self.metadata().image;
        // Positions are in the order of their topics, so each topic is looked for once.
        let mut last: Option<&Arc<Topic>> = None;
        let name = |position: &Position| {
            last =
                last.filter(|topic| topic.id == position.topic).or_else(|| image.topics.values().find(|topic| topic.id == position.topic));
            Some(TopicPartition { topic: last?.name.clone(), partition: position.partition })
        };
        positions.iter().filter_map(name).collect()
    }
}
