//! A consumer group member that returns records one at a time and commits them automatically.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::config::GroupConsumerBuilder;
use super::heartbeats::Heartbeats;
use super::poll::{GroupGap, GroupRecord};
use super::{GroupConsumer, RECORDS_MAX, WAIT_MAX};
use crate::admin::description::GroupTopicPartition;
use crate::admin::group::GroupOffset;
use crate::client::Client;
use crate::error::Error;

/// The number of records that the first poll requests.
const RECORDS_FIRST: u64 = 10;
/// The target processing time for one poll's records. The consumer requests more records per poll while the application
/// is faster than this, and fewer otherwise.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The maximum number of gaps (ranges of missing records) kept until [`GroupRecords::take_gaps`] is called.
const GAPS_MAX: usize = 1_000;

/// A consumer group member that returns one record at a time. Returned by [`Client::consume`].
///
/// A record counts as handled at the next call of [`GroupRecords::next`] or [`GroupRecords::leave`]. If the application
/// exits without calling either, another member gets the records of the last poll again.
#[derive(Debug)]
pub struct GroupRecords {
    member: GroupConsumer,
    /// Records of the last poll that have not been returned yet.
    waiting: VecDeque<GroupRecord>,
    /// For each partition of the last poll, the offset after the last record that the application has received.
    returned: BTreeMap<GroupTopicPartition, u64>,
    /// When the last poll's records arrived. Reset to `None` when the next poll starts.
    received_at: Option<Instant>,
    batch_records: u64,
    gaps: Vec<GroupGap>,
}

impl Client {
    /// Reads a topic as a member of a group. A new group starts at the earliest record. For other settings, use
    /// [`GroupConsumerBuilder::build_records`].
    pub fn consume(&self, topic: &str, group: &str) -> GroupRecords {
        self.group_consumer(group).topic(topic).from_earliest().build_records()
    }
}

impl GroupConsumerBuilder {
    /// Builds a member that returns one record at a time. It commits processed records automatically, even if
    /// [`GroupConsumerBuilder::manual_commit`] was set. It joins the group when the first record is requested.
    pub fn build_records(mut self) -> GroupRecords {
        self.commits = true;
        GroupRecords {
            member: self.build(),
            waiting: VecDeque::new(),
            returned: BTreeMap::new(),
            received_at: None,
            batch_records: RECORDS_FIRST,
            gaps: Vec::new(),
        }
    }
}

impl GroupRecords {
    /// Waits for the next record. If the call fails or is cancelled, no record is skipped.
    ///
    /// # Errors
    /// Same as [`GroupConsumer::poll`].
    pub async fn next(&mut self) -> Result<GroupRecord, Error> {
        if !self.waiting.is_empty() && self.member.heartbeats.as_ref().is_some_and(Heartbeats::have_ended) {
            // Heartbeats have stopped. Rejoin, so that the next poll does not commit the unprocessed records.
            self.waiting.clear();
            self.member.forget_membership();
        }
        self.member.heartbeats.iter().for_each(Heartbeats::note_progress);

        loop {
            if let Some(next) = self.waiting.pop_front() {
                let partition = GroupTopicPartition { topic: next.topic.clone(), partition: next.record.partition };
                self.returned.insert(partition, next.record.offset + 1);
                return Ok(next);
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Result<(), Error> {
        self.batch_records = match self.received_at.take() {
            Some(at) if at.elapsed() < BATCH_TIME => (self.batch_records * 4).min(RECORDS_MAX),
            Some(_) => self.batch_records.div_ceil(2),
            None => self.batch_records,
        };
        self.member.limit_records(Some(self.batch_records));

        let polled = self.member.poll(WAIT_MAX).await?;
        self.received_at = (!polled.records.is_empty()).then(Instant::now);
        self.returned.clear();
        self.waiting = polled.records.into();
        self.gaps.extend(polled.skipped);
        self.gaps.truncate(GAPS_MAX);
        Ok(())
    }

    /// Returns the offset ranges whose records were deleted or lost before the group could read them. Only the first
    /// 1,000 ranges since the previous call are kept.
    pub fn take_gaps(&mut self) -> Vec<GroupGap> {
        std::mem::take(&mut self.gaps)
    }

    /// Commits the records that were returned, and leaves the group. The partitions are reassigned immediately.
    ///
    /// # Errors
    /// Same as [`GroupConsumer::commit_offsets`]. After an error, the last poll's records are delivered again.
    pub async fn leave(self) -> Result<(), Error> {
        if self.waiting.is_empty() {
            return self.member.leave().await;
        }
        let offsets = Vec::from_iter(self.returned.into_iter().map(|(at, next_offset)| GroupOffset {
            topic: at.topic,
            partition: at.partition,
            next_offset,
            expected_next_offset: None,
        }));

        let committed = self.member.commit_offsets(&offsets).await;
        let left = self.member.leave_without_commit().await;
        committed.and(left)
    }
}
