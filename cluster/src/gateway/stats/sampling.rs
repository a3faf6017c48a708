//! Takes the samples of all rates. Each node samples all groups, and asks a coordinator for its offsets only after its
//! log has changed.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures_util::future::join_all;
use tidegate_types::{LeaderEpoch, Offset};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::forward::{LeaderWait, PartitionRef};
use crate::gateway::Gateway;
use crate::gateway::groups::lag::STATS_TIMEOUT;
use crate::groups::OffsetsByTopic;
use crate::rates::{GroupReading, Readers, Reading, SAMPLE_INTERVAL};

/// What the last sample has learned of one coordinator.
#[derive(Debug, Default)]
struct Known {
    /// The epoch and the high watermark of its log.
    log: Option<(LeaderEpoch, Offset)>,
    /// Whether `offsets` has all changes of that log. A coordinator applies a change a little later, so the log must
    /// have rested.
    is_current: bool,
    offsets: Option<OffsetsByTopic>,
}

impl Gateway {
    /// Takes a sample of all rates every [`SAMPLE_INTERVAL`], until the node stops. One task of a node calls this.
    pub async fn sample_rates(self) {
        let mut ticks = interval(SAMPLE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let sample = async {
            let mut known = HashMap::new();
            loop {
                ticks.tick().await;
                known = self.ask_coordinators(known).await;
                let reading = self.read_counters(&known).await;
                self.broker.rates().add(reading);
            }
        };
        tokio::select! {
            () = self.until_draining() => {}
            () = sample => {}
        }
    }

    async fn ask_coordinators(&self, mut before: HashMap<PartitionRef, Known>) -> HashMap<PartitionRef, Known> {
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
                (coordinator, Known { log, is_current: has_rested && offsets.is_some(), offsets })
            }
        });
        join_all(calls.collect::<Vec<_>>()).await.into_iter().collect()
    }

    async fn read_counters(&self, known: &HashMap<PartitionRef, Known>) -> Reading {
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

        let traffic = self
            .topic_stats()
            .into_iter()
            .map(|it| (it.id, [it.records_in, it.bytes_in, it.records_out, it.bytes_out]));
        Reading {
            at: self.broker.fetch_context().clock.moment(),
            topics: traffic.collect(),
            groups,
            has_all_groups: offsets().count() == known.len(),
            readers: readers.into(),
        }
    }
}
