//! Computes the overviews that operators see: the size, throughput and lag of all topics, groups and nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_machines::groups::{GroupDescription, GroupSummary};
use tidegate_model::error::Error;
use tidegate_model::log_state::LogStates;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::recent::RecentChange;
use tidegate_storage::io::DiskSpace;
use tidegate_types::{GroupId, NodeId, PartitionIndex, Timestamp, TopicId, TopicName};
use tokio::time::{Instant, timeout_at};

use crate::faults::Availability;
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::groups::lag::{GroupPositions, NextOffsets, STATS_TIMEOUT};
use crate::node::rates::{GroupPace, GroupReading, GroupView, Rates, Readers, TopicReaders};

/// A topic's statistics. Partitions that are not open count as empty.
#[derive(Debug, Clone)]
pub struct TopicOverview {
    pub topic: Arc<Topic>,
    /// The number of offsets between the log start and the high watermark, summed over all partitions.
    pub offsets: u64,
    /// The total size of the topic's segments.
    pub size_bytes: u64,
    /// The number of partitions that accept no writes.
    pub unwritable_partitions: u32,
    /// The number of partitions with a replica that is not in sync.
    pub under_replicated_partitions: usize,
    /// The mean throughput over the last 30 s.
    pub rates: Rates,
    /// The consumer groups that were reading the topic when statistics were last sampled, limited to groups that the
    /// caller may describe.
    pub readers: TopicReaders,
}

/// A group's statistics.
#[derive(Debug, Clone)]
pub struct GroupOverview {
    /// The group's name, state and members.
    pub summary: GroupSummary,
    /// The group's lag, and its mean rates over the last 30 s.
    pub pace: GroupPace,
    /// How long the group has been lagging without committing an offset.
    pub stalled: Duration,
    /// The number of partitions that are missing from the lag because they are unavailable.
    pub unavailable_partitions: usize,
    /// For each topic, the group's next offsets in the partitions where it lags.
    positions: BTreeMap<TopicName, NextOffsets>,
}

impl GroupOverview {
    /// The topics in which the group has offsets, by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &TopicName> {
        self.positions.keys()
    }
}

/// A node's statistics.
#[derive(Debug, Clone, Copy, Default)]
pub struct NodeOverview {
    /// The number of partitions that the node leads.
    pub leaders: usize,
    /// The number of replicas on the node.
    pub replicas: usize,
    /// The total size of the node's segments. For a remote node, this is the most recently sampled value.
    pub size_bytes: Option<u64>,
    /// The space on the disk of the node's data directory; `None` if the node has not reported it.
    pub disk: Option<DiskSpace>,
}

impl Gateway {
    async fn all_positions(&self) -> GroupPositions {
        self.group_positions(self.coordinators(), Instant::now() + STATS_TIMEOUT).await
    }

    /// Returns statistics for the topics that `is_wanted` accepts, ordered by name.
    pub async fn topic_overviews(&self, is_wanted: impl Fn(&TopicName) -> bool) -> Vec<TopicOverview> {
        let image = self.metadata().image;
        let readers = self.broker.rates().readers();
        let topics: Vec<_> = image
            .topics
            .values()
            .filter(|topic| is_wanted(&topic.name) && self.sees_topic(topic.name.as_str()))
            .collect();
        let logs = self
            .broker
            .logs()
            .describe(topics.iter().flat_map(|topic| topic.partition_names()).collect(), LeaderWait::Brief)
            .await;
        let overview = |topic: &Arc<Topic>| {
            let rates = self.broker.rates().current_rates(Some(topic.id));
            let readers = self.visible_readers(&readers, topic.id);
            let mut sums = TopicOverview {
                topic: Arc::clone(topic),
                offsets: 0,
                size_bytes: 0,
                unwritable_partitions: 0,
                under_replicated_partitions: topic.partitions.iter().filter(|it| it.is_under_replicated()).count(),
                rates,
                readers,
            };
            for index in (0..topic.partition_count()).map(PartitionIndex::new) {
                let partition = self.describe_partition(topic, index, &logs);
                let offsets =
                    partition.latest.zip(partition.earliest).map_or(0, |(latest, earliest)| latest.since(earliest));
                sums.offsets = sums.offsets.saturating_add(offsets);
                sums.size_bytes += partition.size_bytes.unwrap_or(0);
                sums.unwritable_partitions += u32::from(partition.availability != Availability::Online);
            }
            sums
        };
        topics.into_iter().map(overview).collect()
    }

    fn visible_readers(&self, all: &Readers, topic: TopicId) -> TopicReaders {
        let visible = all.get(&topic).into_iter().flatten().filter(|(group, _)| self.sees_group(group));
        visible.fold(TopicReaders::default(), |readers, (_, sums)| TopicReaders {
            groups: readers.groups + 1,
            lag: readers.lag.max(sums.lag),
        })
    }

    /// Determines which of a group's lag and rate samples the caller may see, given the topics in which the group has
    /// offsets.
    fn view_of(&self, group: &GroupId, topics: BTreeSet<&TopicName>) -> GroupView {
        let visible = topics.into_iter().filter_map(|name| Some(self.topic(name.as_str()).ok()?.id));
        GroupView { group: group.clone(), topics: (!self.sees_cluster()).then(|| visible.collect()) }
    }

    /// Returns statistics for all groups, ordered by name.
    ///
    /// # Errors
    /// As [`Gateway::list_groups`].
    pub async fn group_overviews(&self) -> Result<Vec<GroupOverview>, Error> {
        let summaries = self.list_groups().await?;
        let GroupPositions { positions: all, logs, is_complete: true } = self.all_positions().await else {
            return Err(Error::LeaderUnavailable);
        };
        let mut by_group = BTreeMap::<_, BTreeMap<_, _>>::new();
        for ((group, topic), positions) in all.into_iter().filter(|((_, topic), _)| self.sees_topic(topic.as_str())) {
            by_group.entry(group).or_default().insert(topic, positions);
        }
        let overview = |summary: GroupSummary| {
            let mut positions = by_group.remove(&summary.group).unwrap_or_default();
            let mut sums = GroupReading::default();
            let mut partitions = 0;
            for (topic, positions) in positions.iter_mut().filter(|(name, _)| self.topic(name.as_str()).is_ok()) {
                add_positions(&mut sums, topic, positions, &logs);
                partitions += positions.len();
                positions.retain(|(partition, next)| logs.of(topic, *partition).is_ok_and(|log| log.unread(*next) > 0));
            }
            let view = self.view_of(&summary.group, positions.keys().collect());
            let pace = self.broker.rates().current_pace(&view, sums.lag);
            let stalled = self.broker.rates().stalled(&view);
            GroupOverview { summary, pace, stalled, unavailable_partitions: partitions - sums.partitions, positions }
        };
        Ok(summaries.into_iter().map(overview).collect())
    }

    /// For each group, the age of its oldest unread record, according to the record's timestamp. `None` if the record
    /// cannot be read within a second.
    pub async fn lag_ages(&self, groups: &[GroupOverview]) -> Vec<Option<Duration>> {
        let deadline = Instant::now() + STATS_TIMEOUT;
        let age = async |group: &GroupOverview| {
            let mut oldest = Duration::ZERO;
            for (name, positions) in &group.positions {
                let topic = self.topic(name.as_str()).ok()?;
                for &(partition, next) in positions {
                    oldest = oldest.max(self.unread_age(&topic, partition, next).await?);
                }
            }
            (group.unavailable_partitions == 0).then_some(oldest)
        };
        join_all(groups.iter().map(|group| timeout_at(deadline, age(group))))
            .await
            .into_iter()
            .map(|age| age.ok().flatten())
            .collect()
    }

    /// Returns statistics for all nodes.
    pub async fn node_overviews(&self) -> BTreeMap<NodeId, NodeOverview> {
        let image = self.metadata().image;
        let sampled = |id| NodeOverview { size_bytes: self.broker.rates().size_bytes(id), ..NodeOverview::default() };
        let mut nodes: BTreeMap<_, _> = image.nodes.keys().map(|id| (*id, sampled(*id))).collect();
        for partition in image.topics.values().flat_map(|topic| &topic.partitions) {
            for replica in &partition.replicas {
                let node = nodes.entry(*replica).or_default();
                node.replicas += 1;
                node.leaders += usize::from(partition.leader == Some(*replica));
            }
        }
        for (id, report) in self.broker.reports() {
            let disk = report.free_bytes.zip(report.total_bytes).map(|(free, total)| DiskSpace { free, total });
            nodes.entry(id).and_modify(|node| node.disk = disk);
        }

        let own = nodes.entry(self.broker.config().node_id).or_default();
        own.size_bytes = Some(
            self.broker.partitions().all_open().iter().map(|(_, partition)| partition.reader().size_bytes()).sum(),
        );
        own.disk = self.broker.partitions().check_disk().await;
        nodes
    }

    /// The throughput of a topic, or of all topics with `None`: the mean over the last 30 s, and the last hour's
    /// samples.
    pub fn rate_history(&self, topic: Option<TopicId>) -> (Rates, Vec<(Timestamp, Rates)>) {
        let history = self.broker.rates();
        (history.current_rates(topic), history.rates(topic))
    }

    /// The latest changes to the cluster metadata that this node has seen, newest first. Topics that the caller may not
    /// describe are left out.
    pub fn recent_changes(&self) -> Vec<RecentChange> {
        let mut changes = self.broker.recent_changes().list();
        changes.retain(|change| change.topic.as_ref().is_none_or(|topic| self.sees_topic(topic.as_str())));
        changes
    }

    /// Returns a group's mean rates over the last 30 s, how long it has been lagging without committing, and the last
    /// hour's samples. Topics that the caller may not describe are excluded.
    pub fn pace_history(&self, group: &GroupDescription) -> (GroupPace, Duration, Vec<(Timestamp, GroupPace)>) {
        let group = &self.view_of(&group.summary.group, group.offsets.iter().map(|(at, _)| &at.topic).collect());
        let history = self.broker.rates();
        (history.current_pace(group, 0), history.stalled(group), history.paces(group))
    }
}

/// Adds a group's offsets and lag in one topic to `sums`, skipping unavailable partitions.
fn add_positions(sums: &mut GroupReading, topic: &TopicName, positions: &NextOffsets, logs: &LogStates) {
    for &(partition, next) in positions {
        let Ok(log) = logs.of(topic, partition) else { continue };
        sums.add(next, log.records_end, log.unread(next));
    }
}
