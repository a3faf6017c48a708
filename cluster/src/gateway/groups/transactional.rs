//! The offsets of a group as a part of a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use tidegate_machines::groups::{
    CursorPosition, GroupCall, GroupCursor, GroupReply, OffsetCommit, TransactionalOffsets,
};
use tidegate_model::error::{CommitError, Error};
use tidegate_model::log_state::{LogState, LogStates, PartitionRef};
use tidegate_types::{GroupId, MemberId, Offset, ProducerEpoch, StoredBatches, TopicName, TopicPartition};

use super::unexpected;
use crate::gateway::topics::violation;
use crate::gateway::{Gateway, Work};

/// The offsets of one step. They have to fit into one batch.
const OFFSETS_MAX: usize = 10_000;
/// The bytes of one read in the search for a skipped record.
const SEARCH_BYTES: usize = 64 << 10;

/// How far a transaction moves a group.
#[derive(Debug, Clone)]
pub enum GroupProgress {
    /// A member has processed the records between two of its cursors.
    Member {
        /// The group.
        group: GroupId,
        /// The member.
        member: MemberId,
        /// The cursor before the records. The group must not be past it, nor have unread records before it.
        from: GroupCursor,
        /// The cursor after the records.
        to: GroupCursor,
        /// Whether the records before `from` count as processed. The caller then sees to it that none of them belongs
        /// to a failed transaction.
        is_cumulative: bool,
    },
    /// A group without members gets these offsets.
    Offsets {
        /// The group, which need not exist.
        group: GroupId,
        /// The offsets. For a condition, a missing offset counts as 0.
        commits: Vec<OffsetCommit>,
    },
}

/// Offsets that have passed the checks which need no coordinator.
#[derive(Debug)]
pub(crate) struct PreparedOffsets {
    pub(crate) coordinator: PartitionRef,
    pub(crate) group: GroupId,
    offsets: TransactionalOffsets,
}

impl PreparedOffsets {
    /// Whether they are of a member that advances in no partition.
    pub(crate) fn has_equal_cursors(&self) -> bool {
        self.offsets.member.is_some() && self.offsets.commits.is_empty()
    }
}

impl Gateway {
    /// Checks the rights and the offsets. It writes none of them.
    pub(crate) async fn prepare_offsets(&self, progress: GroupProgress) -> Result<PreparedOffsets, Error> {
        let (group, offsets) = match progress {
            GroupProgress::Member { group, member, from, to, is_cumulative } => {
                self.authorize_cursor(&group, Some(&to))?;
                (group, self.offsets_between(member, &from, &to, is_cumulative).await?)
            }
            GroupProgress::Offsets { group, commits } => {
                let commits = self.check_commits(&group, None, commits, "/group").await?;
                let logs = LogStates::default();
                let caller = self.owner();
                (group, TransactionalOffsets { member: None, is_cumulative: false, commits, logs, caller })
            }
        };

        if offsets.commits.len() > OFFSETS_MAX {
            return Err(violation("/group", "out-of-range", format!("a step commits at most {OFFSETS_MAX} offsets")));
        }
        Ok(PreparedOffsets { coordinator: self.coordinator(&group).await?, group, offsets })
    }

    /// Makes the offsets pending, and returns when they are acknowledged. The caller limits the time.
    ///
    /// A member's cursor passes markers, aborted records and gaps by itself. If the group is behind it by no more than
    /// those, the call is repeated with the group's offset as the condition.
    pub(crate) async fn write_offsets(
        &self,
        prepared: PreparedOffsets,
        producer: ProducerEpoch,
        step: u32,
    ) -> Result<(), Error> {
        let PreparedOffsets { coordinator, group, mut offsets } = prepared;
        let starts = Vec::from_iter(offsets.commits.iter().map(|(_, commit)| commit.expected));
        loop {
            let group = group.clone();
            let call = GroupCall::WriteOffsets { group, producer, number: step, offsets: offsets.clone() };
            let Err(error) = self.broker.groups().call(&coordinator, call).await else { return Ok(()) };
            let Error::Commit(CommitError::OffsetChanged { partition, current }) = &error else { return Err(error) };

            let place = offsets.commits.iter().position(|(_, commit)| commit.partition == *partition);
            let Some(place) = place.filter(|_| offsets.member.is_some()) else { return Err(error) };
            let reached = current.unwrap_or(Offset::ZERO);
            let Some(start) = starts[place].filter(|start| reached <= *start) else { return Err(error) };

            let (_, commit) = &mut offsets.commits[place];
            if commit.expected == Some(reached) || Box::pin(self.may_have_records(partition, reached..start)).await? {
                return Err(error);
            }
            commit.expected = Some(reached);
        }
    }

    /// Whether a reader gets a record at one of these offsets, or may get one when an open transaction ends.
    async fn may_have_records(&self, at: &TopicPartition, offsets: Range<Offset>) -> Result<bool, Error> {
        let topic = self.topic(at.topic.as_str())?;
        let log = self.open_log(&topic, at.partition).await?;
        let readable = log.readable()?;
        if offsets.end > readable.end {
            return Ok(true);
        }

        let mut from = log.after_hole(offsets.start.max(readable.start));
        while from < offsets.end {
            // Retention can overtake the search. The client then repeats its request.
            let (batches, next) =
                log.read(from, SEARCH_BYTES, self.response_memory()).await?.ok_or(Error::LeaderUnavailable)?;
            let wanted = from..offsets.end;
            let work = Work::on_batches(&batches);
            if next <= from || self.compute(work, move || has_record(batches, wanted)).await?? {
                return Ok(true);
            }
            from = log.after_hole(next);
        }
        Ok(false)
    }

    /// `cursor` at the committed offsets, in those of its partitions that the member still has. Pending offsets do not
    /// count: a poll with the result would acknowledge them, also after their abort.
    ///
    /// # Errors
    /// A missing right, or [`Error::LeaderUnavailable`].
    pub async fn committed_cursor(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: &GroupCursor,
    ) -> Result<GroupCursor, Error> {
        self.authorize_cursor(group, Some(cursor))?;
        let coordinator = self.coordinator(group).await?;
        let reply = self.broker.groups().call(&coordinator, GroupCall::Describe { group: group.clone() }).await?;
        let GroupReply::Described(described) = reply else { return Err(unexpected()) };

        let members = described.iter().flat_map(|group| &group.members);
        let owned: BTreeSet<_> = members.filter(|it| it.member == *member).flat_map(|it| &it.assignment).collect();
        let mut positions = BTreeMap::new();
        for (at, committed) in described.iter().flat_map(|group| &group.offsets) {
            let key = (committed.topic_id, at.partition);
            if let Some(known) = cursor.positions.get(&key).filter(|_| owned.contains(at)) {
                positions
                    .insert(key, CursorPosition { tombstone_horizon: known.tombstone_horizon, ..committed.into() });
            }
        }
        Ok(GroupCursor { presented: cursor.presented, positions, origins: BTreeMap::new() })
    }

    /// The offsets that `to` advances, each with its position in `from` as the condition.
    async fn offsets_between(
        &self,
        member: MemberId,
        from: &GroupCursor,
        to: &GroupCursor,
        is_cumulative: bool,
    ) -> Result<TransactionalOffsets, Error> {
        let image = self.metadata().image;
        let mut names = BTreeMap::new();
        let mut moves = BTreeMap::new();
        for (key @ &(id, partition), end) in &to.positions {
            let origin = || Some(CursorPosition { next_offset: *to.origins.get(key)?, ..*end });
            let start = from.positions.get(key).copied().or_else(origin);
            if start == Some(*end) {
                continue;
            }

            let Some(topic) = names.entry(id).or_insert_with(|| image.topics.values().find(|it| it.id == id)) else {
                // The topic is deleted, with the offsets that would show a repeated request. Only its id is left.
                let topic =
                    TopicName::new(&id.get().to_string()).map_err(|error| Error::Internal(error.to_string()))?;
                return Err(CommitError::NotAssigned { partition: TopicPartition { topic, partition } }.into());
            };
            moves.insert(TopicPartition { topic: topic.name.clone(), partition }, (id, start, *end));
        }

        let logs = self.current_logs(moves.keys().cloned().collect(), &to.positions).await;
        let mut commits = Vec::new();
        for (at, (id, start, end)) in moves {
            commits.extend(advance(logs.get(&at)?, at, start, end)?.map(|commit| (id, commit)));
        }
        let member = Some((member, to.presented));
        Ok(TransactionalOffsets { member, is_cumulative, commits, logs, caller: self.owner() })
    }
}

/// Whether the batches have a record at one of these offsets. Markers do not count.
fn has_record(batches: Bytes, offsets: Range<Offset>) -> Result<bool, Error> {
    for batch in StoredBatches::new(batches) {
        let batch = batch?;
        if batch.header.is_control() || batch.header.first_offset() >= offsets.end {
            continue;
        }

        // Compaction leaves offsets without a record within a batch.
        let records = batch.records()?;
        for record in &records {
            if offsets.contains(&record?.offset) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The commit for the records from `start` to `end`; `None` if both mean the same offset.
fn advance(
    log: &LogState,
    partition: TopicPartition,
    start: Option<CursorPosition>,
    end: CursorPosition,
) -> Result<Option<OffsetCommit>, Error> {
    let CursorPosition { next_offset, leader_epoch, .. } = end;
    // Without a start, or after the log has lost the records, no condition could refuse a repeated request.
    let Some(start) = start.filter(|_| log.resume_at(next_offset, leader_epoch) == next_offset) else {
        return Err(CommitError::OffsetChanged { partition, current: None }.into());
    };

    let start = log.resume_at(start.next_offset, start.leader_epoch);
    if start > next_offset {
        return Err(violation("/group/cursor", "out-of-range", format!("it is before from_cursor in {partition}")));
    }
    let commit = OffsetCommit { partition, next_offset, leader_epoch, metadata: String::new(), expected: Some(start) };
    Ok((start < next_offset).then_some(commit))
}
