//! Tracks a group member's position in each assigned partition, and detects gaps where records were removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_machines::groups::{
    CursorPosition, GroupCursor, GroupSubscription, MemberEpoch, MemberState, OwnedPartition, Position,
};
use tidegate_model::cursor::{Gap, GapReason, LogPosition};
use tidegate_model::log_state::{LogState, LogStates};
use tidegate_model::metadata::history::TopicHistory;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

use crate::gateway::Gateway;
use crate::subscription::{Fetched, LogHandle};

/// A member's state after a join, heartbeat or poll.
#[derive(Debug, Clone)]
pub struct GroupMember {
    pub(super) presented: MemberEpoch,
    /// The member's start offsets in newly assigned partitions; see [`GroupCursor::origins`].
    pub(super) origins: BTreeMap<(TopicId, PartitionIndex), Offset>,
    /// The member's assigned partitions, each with the next offset to read.
    pub assignment: Vec<MemberPosition>,
    /// The partitions whose commit or seek was ignored because they are not assigned to the member.
    pub rejected: Vec<TopicPartition>,
    /// The offset ranges that the member missed because of retention, compaction or truncation. They are reported to
    /// the client.
    pub gaps: Vec<Gap>,
    /// What the member has subscribed to.
    pub subscription: GroupSubscription,
}

/// The position of a member in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberPosition {
    pub partition: TopicPartition,
    /// The offset of the next record.
    pub next_offset: Offset,
    pub topic_id: TopicId,
    /// The leader epoch in which the member reached `next_offset`, if known.
    leader_epoch: Option<LeaderEpoch>,
    tombstone_horizon: Offset,
    /// The member's position before this request advanced it past deleted records.
    before: CursorPosition,
    history: Arc<TopicHistory>,
}

impl GroupMember {
    /// The epoch of the member's assignment.
    pub fn epoch(&self) -> i32 {
        self.presented.epoch
    }

    /// The cursor, which carries the member's epoch and positions, that the client sends with its next request.
    pub fn cursor(&self) -> GroupCursor {
        let position = |at: &MemberPosition| {
            (
                at.key(),
                CursorPosition {
                    next_offset: at.next_offset,
                    leader_epoch: at.leader_epoch,
                    tombstone_horizon: at.tombstone_horizon,
                },
            )
        };
        let positions = self.assignment.iter().map(position).collect();
        GroupCursor { presented: self.presented, positions, origins: self.origins.clone() }
    }

    /// Records the member's starting offset in each newly assigned partition, that is, each one missing from `cursor`.
    pub(super) fn note_origins(&mut self, cursor: &GroupCursor) {
        let new = self.assignment.iter().filter(|at| !cursor.positions.contains_key(&at.key()));
        self.origins = new.map(|at| (at.key(), at.next_offset)).collect();
    }

    /// Adds to `rejected` each of the given partitions that is not assigned to the member.
    pub(super) fn reject_foreign<'p>(&mut self, partitions: impl Iterator<Item = &'p TopicPartition>) {
        let mut foreign: BTreeSet<_> = partitions.cloned().collect();
        for known in self.assignment.iter().map(|at| &at.partition).chain(&self.rejected) {
            foreign.remove(known);
        }
        self.rejected.extend(foreign);
    }

    /// Records in `gaps` the offset ranges that were deleted from the logs while this poll was waiting, so that the
    /// member is told what it missed.
    pub(super) fn note_gaps(&mut self, fetched: &[Fetched], image: &MetadataImage) {
        let starts: BTreeMap<_, _> = fetched.iter().map(|fetched| (&fetched.partition, fetched.start)).collect();
        for at in &mut self.assignment {
            if let Some(start) = starts.get(&at.partition) {
                at.history = history_of(image, &at.partition);
                at.skip_removed(*start, &mut self.gaps);
            }
        }
    }

    /// Advances the position past the records that are returned to the client.
    pub fn advance(&mut self, fetched: &Fetched, next_offset: Offset) {
        let Some(at) = self.assignment.iter_mut().find(|at| at.partition == fetched.partition) else { return };

        let history = Arc::clone(&at.history);
        for hole in
            history.holes(at.partition.partition, at.next_offset).iter().take_while(|hole| hole.start < next_offset)
        {
            at.next_offset = at.next_offset.max(hole.start);
            self.gaps.push(at.move_to(hole.end.min(next_offset), GapReason::Retention));
        }
        at.next_offset = next_offset;
        at.leader_epoch = Some(fetched.leader_epoch);
    }
}

fn history_of(image: &MetadataImage, at: &TopicPartition) -> Arc<TopicHistory> {
    image.topic(at.topic.as_str()).map(|topic| Arc::clone(&topic.history)).unwrap_or_default()
}

impl MemberPosition {
    pub(super) fn key(&self) -> (TopicId, PartitionIndex) {
        (self.topic_id, self.partition.partition)
    }

    /// The member's position before this request advanced it past deleted records. Use this position if the reader of
    /// `log` detects and reports deleted records itself.
    pub fn before_gaps(&self, log: &LogHandle) -> LogPosition {
        let position = log.position(self.before.next_offset);
        // A client can commit any epoch.
        let epoch = self.before.leader_epoch.min(self.leader_epoch).unwrap_or(position.epoch);
        LogPosition { epoch, tombstone_horizon: self.before.tombstone_horizon, ..position }
    }

    fn resume(&mut self, log: &LogState, gaps: &mut Vec<Gap>) {
        let kept = log.resume_at(self.next_offset, self.leader_epoch);
        if kept < self.next_offset {
            gaps.push(self.move_to(kept, GapReason::Truncation));
        }
        self.leader_epoch = Some(log.epoch);
        self.skip_removed(log.log_start, gaps);
    }

    fn skip_removed(&mut self, log_start: Offset, gaps: &mut Vec<Gap>) {
        if log_start > self.next_offset {
            gaps.push(self.move_to(log_start, GapReason::Retention));
        }

        let horizon = self.history.tombstone_horizon(self.partition.partition);
        if horizon > self.next_offset.max(self.tombstone_horizon) {
            self.tombstone_horizon = horizon;
            gaps.push(self.move_to(self.next_offset, GapReason::Compaction));
        }
    }

    fn move_to(&mut self, to: Offset, reason: GapReason) -> Gap {
        let from = std::mem::replace(&mut self.next_offset, to);
        Gap { partition: self.partition.clone(), from, to, reason }
    }
}

impl Gateway {
    /// Determines a member's position in each assigned partition: the offset in the cursor that the client sent, or
    /// else the group's committed offset, or else the earliest record.
    pub(super) fn member(
        &self,
        state: MemberState,
        known: &BTreeMap<(TopicId, PartitionIndex), CursorPosition>,
        logs: &LogStates,
    ) -> GroupMember {
        let image = self.metadata().image;
        let mut assignment = Vec::with_capacity(state.owned.len());
        let mut gaps = Vec::new();
        for OwnedPartition { id, topic, partition: index, committed } in state.owned {
            let partition = TopicPartition { topic, partition: index };
            let log = logs.get(&partition).ok();
            let history = history_of(&image, &partition);

            let earliest = log.map_or(Offset::ZERO, |log| log.log_start);
            let mut start = committed.unwrap_or(CursorPosition::new(earliest, None));
            if start.next_offset == Offset::ZERO || committed.is_none() {
                // The group has read nothing yet, so tombstones that were already removed cannot affect it.
                start.tombstone_horizon = history.tombstone_horizon(index);
            }

            let before = known.get(&(id, index)).copied().unwrap_or(start);
            let CursorPosition { next_offset, leader_epoch, tombstone_horizon } = before;
            let mut at = MemberPosition {
                partition,
                next_offset,
                topic_id: id,
                leader_epoch,
                tombstone_horizon,
                before,
                history,
            };
            if let Some(log) = log {
                at.resume(log, &mut gaps);
            }
            assignment.push(at);
        }

        let rejected = self.names(&state.rejected);
        let origins = BTreeMap::new();
        GroupMember {
            presented: state.presented,
            origins,
            assignment,
            rejected,
            gaps,
            subscription: state.subscription,
        }
    }

    pub(super) fn names(&self, positions: &[Position]) -> Vec<TopicPartition> {
        let image = self.metadata().image;
        // Positions are in the order of their topics, so each topic is looked for once.
        let mut last: Option<&Arc<Topic>> = None;
        let name = |position: &Position| {
            last = last
                .filter(|topic| topic.id == position.topic)
                .or_else(|| image.topics.values().find(|topic| topic.id == position.topic));
            Some(TopicPartition { topic: last?.name.clone(), partition: position.partition })
        };
        positions.iter().filter_map(name).collect()
    }
}
