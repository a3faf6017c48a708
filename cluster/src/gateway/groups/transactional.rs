//! Commits a group's offsets as part of a transaction.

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

/// The maximum number of offsets that one request of a transaction can commit, because they must fit into one batch.
const OFFSETS_MAX: usize = 10_000;
/// The read size used to check whether a commit would skip records that the group has not processed.
const SEARCH_BYTES: usize = 64 << 10;

/// The group offsets that a transaction commits.
#[derive(Debug, Clone)]
pub enum GroupProgress {
    /// Commits the records that a member processed between two cursors (the positions that its polls returned).
    Member {
        group: GroupId,
        member: MemberId,
        /// The member's positions before it processed the records. The commit fails if the group has already committed
        /// later offsets. It also fails if it would skip unread records before these positions.
        from: GroupCursor,
        /// The member's positions after the processed records, which become the committed offsets.
        to: GroupCursor,
        /// Whether the commit also covers uncommitted records before the start position `from`. Set this only if none
        /// of those records was processed in a transaction that failed.
        is_cumulative: bool,
    },
    /// Commits explicit offsets for a group that has no members.
    Offsets {
        /// The group, which need not exist.
        group: GroupId,
        /// The offsets to commit. If a commit names an expected current offset, a partition that has no committed
        /// offset counts as being at 0.
        commits: Vec<OffsetCommit>,
    },
}

/// A transaction's offset commit that is validated locally and ready to be sent to the group coordinator.
#[derive(Debug)]
pub(crate) struct PreparedOffsets {
    pub(crate) coordinator: PartitionRef,
    pub(crate) group: GroupId,
    offsets: TransactionalOffsets,
}

impl PreparedOffsets {
    /// Whether a member's `from` and `to` positions are equal in every partition, so that the commit advances nothing.
    pub(crate) fn has_equal_cursors(&self) -> bool {
        self.offsets.member.is_some() && self.offsets.commits.is_empty()
    }
}

impl Gateway {
    /// Checks permissions and validates the offsets, without writing anything.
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
            return Err(violation(
                "/group",
                "out-of-range",
                format!("one transaction step can commit at most {OFFSETS_MAX} offsets"),
            ));
        }
        Ok(PreparedOffsets { coordinator: self.coordinator(&group).await?, group, offsets })
    }

    /// Writes the group offsets that take effect when a transaction commits, and waits for the write's acknowledgement.
    /// The caller applies the timeout.
    ///
    /// The coordinator rejects the write unless the group's committed offset equals the position at which the member
    /// started processing. This function then checks whether the committed offset is lower, with only transaction
    /// markers, aborted records or deleted records between the two. In that case the commit would skip no record, so
    /// the write is retried with the committed offset as its start position.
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

    /// Whether the offset range contains a record that a consumer can read, now or once an open transaction commits.
    async fn may_have_records(&self, at: &TopicPartition, offsets: Range<Offset>) -> Result<bool, Error> {
        let topic = self.topic(at.topic.as_str())?;
        let log = self.open_log(&topic, at.partition).await?;
        let readable = log.readable()?;
        if offsets.end > readable.end {
            return Ok(true);
        }

        let mut from = log.after_hole(offsets.start.max(readable.start));
        while from < offsets.end {
            // Retention can delete the records during the search. The client then retries its request.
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

    /// Rewinds a member's positions in `cursor` to the group's committed offsets, for the partitions that the member
    /// still owns. Offsets from open transactions are ignored, because those transactions may still abort.
    ///
    /// # Errors
    /// A missing permission, or [`Error::LeaderUnavailable`].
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

    /// Builds an offset commit for each partition in which the member advanced between `from` and `to`. Each commit
    /// expects the group's committed offset to equal the position in `from`.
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
                // If the topic was deleted, so were the offsets that would reveal a retry. Only its id is known.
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

/// Whether the batches contain a record in the offset range. Transaction markers do not count.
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

/// Builds the conditional commit that advances one partition from `start` to `end`; `None` if they are the same offset.
fn advance(
    log: &LogState,
    partition: TopicPartition,
    start: Option<CursorPosition>,
    end: CursorPosition,
) -> Result<Option<OffsetCommit>, Error> {
    let CursorPosition { next_offset, leader_epoch, .. } = end;
    // Without a start position, or if the log has lost the records, no condition could detect a retry.
    let Some(start) = start.filter(|_| log.resume_at(next_offset, leader_epoch) == next_offset) else {
        return Err(CommitError::OffsetChanged { partition, current: None }.into());
    };

    let start = log.resume_at(start.next_offset, start.leader_epoch);
    if start > next_offset {
        return Err(violation(
            "/group/cursor",
            "out-of-range",
            format!("cursor is before from_cursor in {partition}; a transaction cannot move a member backwards"),
        ));
    }
    let commit = OffsetCommit { partition, next_offset, leader_epoch, metadata: String::new(), expected: Some(start) };
    Ok((start < next_offset).then_some(commit))
}
