//! Computes consumer group lag, in records and as the age of the oldest unread record, for descriptions and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_machines::groups::{GroupCall, GroupReply, OffsetsByTopic};
use tidegate_model::log_state::{LogStates, PartitionRef};
use tidegate_model::metadata::image::Topic;
use tidegate_storage::Isolation;
use tidegate_types::{GroupId, Offset, PartitionIndex, StoredBatches, Timestamp, TopicName, TopicPartition};
use tokio::time::{Instant, timeout_at};

use crate::forward::LeaderWait;
use crate::gateway::{Gateway, Work};
use crate::subscription::{FetchLimits, Fetched, OffsetReset, StartPosition};

/// How long lag statistics wait for group coordinators and for record reads. Values that are not available in time are
/// omitted.
pub(crate) const STATS_TIMEOUT: Duration = Duration::from_secs(1);

/// The sizes of successive reads that look for a group's oldest unread record. The small first read is enough unless
/// many aborted transactions precede the record.
const AGE_READ_BYTES: [usize; 2] = [1, 1 << 20];

/// The offset that a group reads next in each partition of one topic.
pub(crate) type NextOffsets = Vec<(PartitionIndex, Offset)>;

/// The groups' positions in their topics, and the state of those topics' logs.
pub(crate) struct GroupPositions {
    pub(crate) positions: BTreeMap<(GroupId, TopicName), NextOffsets>,
    pub(crate) logs: LogStates,
    /// Whether every coordinator has responded.
    pub(crate) is_complete: bool,
}

/// How far a group is behind in a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupLag {
    pub group: GroupId,
    pub topic: TopicName,
    /// The number of records that the group has not read and that the log still has.
    pub records: u64,
    /// The age of the oldest unread record, by its timestamp. `None` if it could not be read in time.
    pub age: Option<Duration>,
}

/// The lag of the groups whose coordinator is this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStats {
    /// The lag of each group in each of its topics, ordered by name.
    pub listed: Vec<GroupLag>,
    /// The number of entries that were omitted from `listed`.
    pub unlisted: usize,
}

impl Gateway {
    /// Returns each group's lag in each topic, up to `max` entries. Coordinators and partitions that do not respond in
    /// time are omitted.
    pub async fn group_stats(&self, max: usize) -> GroupStats {
        let deadline = Instant::now() + STATS_TIMEOUT;
        let own = self.coordinators().into_iter().filter(|coordinator| self.broker.groups().is_local(coordinator));
        let GroupPositions { positions, logs, .. } = self.group_positions(own.collect(), deadline).await;
        let unlisted = positions.len().saturating_sub(max);
        let mut listed = Vec::with_capacity(positions.len() - unlisted);
        for ((group, topic), positions) in positions.into_iter().take(max) {
            let Ok(found) = self.topic(topic.as_str()) else { continue };
            let lags = positions
                .into_iter()
                .filter_map(|(partition, next)| Some((partition, next, logs.of(&topic, partition).ok()?.unread(next))));
            let lags: Vec<_> = lags.filter(|(.., records)| *records > 0).collect();
            let records = lags.iter().map(|(.., records)| records).sum();
            let ages = join_all(lags.into_iter().map(|(partition, next, _)| self.unread_age(&found, partition, next)));
            let ages = timeout_at(deadline, ages).await.ok();
            let age = ages.map(|ages| ages.into_iter().flatten().max().unwrap_or_default());
            listed.push(GroupLag { group, topic, records, age });
        }
        GroupStats { listed, unlisted }
    }

    /// Collects group positions from the coordinators that respond before `deadline`.
    pub(crate) async fn group_positions(&self, coordinators: Vec<PartitionRef>, deadline: Instant) -> GroupPositions {
        let calls: Vec<_> = coordinators.iter().map(|coordinator| self.ask_offsets(coordinator, deadline)).collect();
        let responses: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        let of_topics = || responses.iter().flat_map(|offsets| offsets.topics().map(move |topic| (topic, offsets)));

        let mut wanted = BTreeSet::new();
        for (topic, offsets) in of_topics() {
            let partitions: BTreeSet<_> =
                offsets.groups(topic).flat_map(|(_, all)| all).map(|(partition, _)| partition).collect();
            wanted.extend(partitions.into_iter().map(|partition| TopicPartition { topic: topic.clone(), partition }));
        }
        let logs = self.broker.logs().describe(wanted.into_iter().collect(), LeaderWait::Brief).await;

        let mut positions = BTreeMap::new();
        for (topic, offsets) in of_topics() {
            for (group, committed) in offsets.groups(topic) {
                let resumed = committed.map(|(partition, at)| {
                    (partition, logs.resume_at(topic, partition, at.next_offset, at.leader_epoch))
                });
                positions.insert((group.clone(), topic.clone()), resumed.collect());
            }
        }
        GroupPositions { positions, logs, is_complete: responses.len() == coordinators.len() }
    }

    /// Fetches the committed offsets of all of a coordinator's groups; `None` if it does not respond before `deadline`.
    pub(crate) async fn ask_offsets(&self, coordinator: &PartitionRef, deadline: Instant) -> Option<OffsetsByTopic> {
        let call = GroupCall::OffsetsByTopic;
        match timeout_at(deadline, self.broker.groups().call_once(coordinator, call)).await.ok()?.ok()? {
            GroupReply::OffsetsByTopic(offsets) => Some(offsets),
            _ => None,
        }
    }

    /// The age of the first record from `next_offset` on, by its timestamp. `None` if there is none, or it cannot be
    /// read.
    pub(crate) async fn unread_age(
        &self,
        topic: &Arc<Topic>,
        partition: PartitionIndex,
        next_offset: Offset,
    ) -> Option<Duration> {
        // A filter may hide the record, and its timestamp with it.
        if self.read_filter().is_some() {
            return None;
        }

        // Only a timestamp leaves the node, so the caller need not be allowed to read.
        let from = StartPosition::Offset(next_offset.get());
        let mut log =
            self.subscribe_to(topic, partition, from, OffsetReset::Earliest, Isolation::Committed).await.ok()?;

        for max_bytes in AGE_READ_BYTES {
            let limits = FetchLimits { max_bytes, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None };
            let fetched: Fetched = log.fetch_one(limits).await.ok()?;
            let work = Work::on_batches(&fetched.batches);
            if let Some(written) = self.compute(work, move || first_timestamp(fetched)).await.ok()? {
                // The clock of the client may be ahead.
                let age = self.now().millis().saturating_sub(written.millis());
                return Some(Duration::from_millis(u64::try_from(age).unwrap_or(0)));
            }
        }
        None
    }
}

fn first_timestamp(fetched: Fetched) -> Option<Timestamp> {
    for batch in StoredBatches::new(fetched.batches).flatten().filter(|batch| !batch.header.is_control()) {
        let records = batch.records().ok()?;
        if let Some(record) = records.iter().flatten().find(|record| record.offset >= fetched.start) {
            return Some(record.timestamp);
        }
    }
    None
}
