//! Periodically samples throughput, consumer lag and the backlog of queues. Each node samples all groups, but fetches a
//! coordinator's offsets only if the coordinator's log has changed.
//!
//! All nodes read their counters at the same wall-clock times, and exchange the values a second later.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use tidegate_machines::groups::OffsetsByTopic;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::NodeState;
use tidegate_types::{LeaderEpoch, NodeId, Offset, Timestamp};
use tokio::time::{Instant, sleep};

use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::groups::lag::STATS_TIMEOUT;
use crate::node::rates::{Counters, GroupReading, NodeTraffic, Readers, Reading, SAMPLE_INTERVAL};

/// How long to wait before collecting the other nodes' traffic counters, so that nodes with slower clocks have sampled
/// their counters too.
const READING_TIME: Duration = Duration::from_secs(1);
const COMPARISON_PAUSE: Duration = Duration::from_millis(50);

/// One group coordinator's committed offsets, cached from the last sample.
#[derive(Debug, Default)]
struct CoordinatorSample {
    /// The leader epoch and high watermark of the coordinator's log, used to tell whether the cached offsets are stale.
    log: Option<(LeaderEpoch, Offset)>,
    /// Whether `offsets` reflects the coordinator's whole log. A coordinator applies changes with a short delay, so
    /// this is true only if the log was unchanged between two consecutive samples.
    is_current: bool,
    offsets: Option<OffsetsByTopic>,
}

impl Gateway {
    /// Samples all rates every [`SAMPLE_INTERVAL`] and records cluster changes, until the node stops. Call this once
    /// per node.
    pub fn sample_rates(self) -> BoxFuture<'static, ()> {
        Box::pin(self.sample_until_draining())
    }

    async fn sample_until_draining(self) {
        let sample = async {
            let mut known = HashMap::new();
            let mut before = self.read_counters();
            loop {
                let counters = self.read_counters();
                self.broker.leaders().publish_traffic(counters.since(&before));
                before = counters;

                known = self.ask_coordinators(known).await;
                let reading = self.read_groups(&known).await;
                let (nodes, queues) = join(self.ask_nodes(), self.read_queues()).await;
                self.broker.rates().add(Reading { nodes, queues, ..reading });
                sleep(until_next_reading(self.now())).await;
            }
        };
        tokio::select! {
            () = self.until_draining() => {}
            () = sample => {}
            () = self.note_changes() => {}
        }
    }

    fn read_counters(&self) -> Counters {
        let topics = self.topic_stats();
        let totals = topics.iter().map(|it| (it.id, [it.records_in, it.bytes_in, it.records_out, it.bytes_out]));
        Counters {
            at: self.broker.fetch_context().clock.moment(),
            topics: totals.collect(),
            size_bytes: topics.iter().map(|topic| topic.size_bytes).sum(),
        }
    }

    /// Collects the traffic counters of all nodes that respond.
    async fn ask_nodes(&self) -> BTreeMap<NodeId, NodeTraffic> {
        let leaders = self.broker.leaders();
        if !leaders.is_alone() {
            sleep(READING_TIME).await;
        }
        let image = self.metadata().image;
        let running = image.nodes.values().filter(|node| node.state != NodeState::Fenced).map(|node| node.node_id);
        let calls = running.map(|node| async move { Some((node, leaders.traffic_of(node).await?)) });
        join_all(calls.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }

    /// Watches the cluster metadata, and records its changes in the list of recent changes that operators see.
    async fn note_changes(&self) {
        let mut metadata = self.broker.quorum().watch();
        let mut before = self.metadata().image;
        while metadata.changed().await.is_ok() {
            let image = self.metadata().image;
            self.broker.recent_changes().note(&before, &image, self.now());
            before = image;
            // Pause between comparisons, because each one visits every topic.
            sleep(COMPARISON_PAUSE).await;
        }
    }

    async fn ask_coordinators(
        &self,
        mut before: HashMap<PartitionRef, CoordinatorSample>,
    ) -> HashMap<PartitionRef, CoordinatorSample> {
        let coordinators = self.coordinators();
        let logs =
            self.broker.logs().describe(coordinators.iter().map(PartitionRef::name).collect(), LeaderWait::Brief).await;
        let deadline = Instant::now() + STATS_TIMEOUT;

        let calls = coordinators.into_iter().map(|coordinator| {
            let known = before.remove(&coordinator).unwrap_or_default();
            let log =
                logs.of(&coordinator.topic, coordinator.partition).ok().map(|log| (log.epoch, log.high_watermark));
            let has_rested = log.is_some() && log == known.log;
            async move {
                if has_rested && known.is_current {
                    return (coordinator, known);
                }
                let offsets = self.ask_offsets(&coordinator, deadline).await;
                (coordinator, CoordinatorSample { log, is_current: has_rested && offsets.is_some(), offsets })
            }
        });
        join_all(calls.collect::<Vec<_>>()).await.into_iter().collect()
    }

    /// Builds a statistics sample with the groups' offsets and lag. The nodes' and queues' counts are left empty.
    async fn read_groups(&self, known: &HashMap<PartitionRef, CoordinatorSample>) -> Reading {
        let offsets = || known.values().filter_map(|known| known.offsets.as_ref());
        let names: BTreeSet<_> = offsets().flat_map(OffsetsByTopic::topics).collect();
        let topics: Vec<_> = names.into_iter().filter_map(|name| self.topic(name.as_str()).ok()).collect();
        let logs = self
            .broker
            .logs()
            .describe(topics.iter().flat_map(|topic| topic.partition_names()).collect(), LeaderWait::Brief)
            .await;

        let mut groups = BTreeMap::<_, GroupReading>::new();
        let mut readers = Readers::new();
        for topic in topics {
            let states: Vec<_> = topic.partition_names().map(|partition| logs.get(&partition).ok()).collect();
            for (group, positions) in offsets().flat_map(|offsets| offsets.groups(&topic.name)) {
                let sums = groups.entry(group.clone()).or_default();
                let in_topic = readers.entry(topic.id).or_default().entry(group.clone()).or_default();
                for (partition, at) in positions {
                    let Some(Some(log)) = states.get(partition.get() as usize) else { continue };
                    let next = log.resume_at(at.next_offset, at.leader_epoch);
                    sums.add(next, log.records_end, log.unread(next));
                    in_topic.add(next, log.records_end, log.unread(next));
                }
            }
        }

        let image = self.metadata().image;
        let internal_topics = image.topics.values().filter(|topic| topic.name.is_internal());
        Reading {
            at: self.broker.fetch_context().clock.moment(),
            nodes: BTreeMap::new(),
            groups,
            has_all_groups: offsets().count() == known.len(),
            readers: readers.into(),
            queues: BTreeMap::new(),
            internal_topics: internal_topics.map(|topic| topic.id).collect(),
        }
    }
}

/// The time until the next throughput sample, which is taken when the wall clock reaches a multiple of 5 s. A sample
/// that is less than a second away is skipped, because so short an interval gives no meaningful rate.
fn until_next_reading(now: Timestamp) -> Duration {
    let passed = u128::from(now.millis().unsigned_abs()) % SAMPLE_INTERVAL.as_millis();
    let left = SAMPLE_INTERVAL.saturating_sub(Duration::from_millis(u64::try_from(passed).unwrap_or(0)));
    if left < READING_TIME { left + SAMPLE_INTERVAL } else { left }
}
