//! A member that returns its records one at a time.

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

/// The size of the first batch.
const RECORDS_FIRST: u64 = 10;
/// A batch grows while the program handles it faster than this, and shrinks otherwise.
const BATCH_TIME: Duration = Duration::from_secs(1);
/// The most gaps that wait for [`GroupRecords::take_gaps`].
const GAPS_MAX: usize = 1_000;

/// The records of a member of a consumer group. Returned by [`Client::consume`].
///
/// A record counts as handled at the next call of [`GroupRecords::next`] or [`GroupRecords::leave`]. If the program
/// ends without them, another member gets the records of the last batch again.
#[derive(Debug)]
pub struct GroupRecords {
    member: GroupConsumer,
    /// The rest of the last batch.
    waiting: VecDeque<GroupRecord>,
    /// The offset behind the last returned record of the batch, in each partition.
    returned: BTreeMap<GroupTopicPartition, u64>,
    /// When the batch has arrived. `None` from the next poll on.
    received_at: Option<Instant>,
    batch_records: u64,
    gaps: Vec<GroupGap>,
}

impl Client {
    /// Reads a topic as a member of a group. A new group begins at the earliest record.
    /// [`GroupConsumerBuilder::build_records`] takes other settings.
    pub fn consume(&self, topic: &str, group: &str) -> GroupRecords {
        self.group_consumer(group).topic(topic).from_earliest().build_records()
    }
}

impl GroupConsumerBuilder {
    /// Returns a member that gives out single records, and commits those that were handled, also after
    /// [`GroupConsumerBuilder::manual_commit`]. It joins the group when the first record is asked for.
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
    /// As [`GroupConsumer::poll`].
    pub async fn next(&mut self) -> Result<GroupRecord, Error> {
        if !self.waiting.is_empty() && self.member.heartbeats.as_ref().is_some_and(Heartbeats::have_ended) {
            // The next poll must not commit the rest of the batch.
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

    /// Returns the ranges of records that were deleted before the group has read them: the first 1,000 since the last
    /// call.
    pub fn take_gaps(&mut self) -> Vec<GroupGap> {
        std::mem::take(&mut self.gaps)
    }

    /// Commits the records that were returned, and leaves the group. Others get the partitions at once.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit_offsets`]. The records of the last batch then come again.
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
