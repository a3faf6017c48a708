//! Aborts orphaned transactions, which are open in a partition but unknown to their coordinator. An orphan would
//! otherwise block the partition's readers forever.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tidegate_machines::transactions::{Call, OpenInPartition, Reply, TRANSACTIONS_TOPIC};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::marker::Marker;
use tidegate_model::tasks::spawn;
use tidegate_types::{LeaderEpoch, Outcome, PartitionIndex};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::Broker;

/// The time between scans for orphaned transactions, which are open in a partition but unknown to their coordinator.
/// The coordinator is asked only about transactions that two consecutive scans found open.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of transactions in one request to a coordinator.
const QUESTION_MAX: usize = 1_000;
/// The maximum number of abort markers in flight per coordinator.
const MARKERS_MAX: usize = 64;

impl Broker {
    pub(super) async fn abort_orphans(self) {
        let mut first_seen = HashMap::<OpenInPartition, Instant>::new();
        // Each coordinator has its own task, so an unresponsive coordinator does not delay the others.
        let mut questions = BTreeMap::<_, AbortOnDropHandle<()>>::new();
        loop {
            let now = Instant::now();
            let with_time = |open| {
                let since = first_seen.get(&open).copied().unwrap_or(now);
                (open, since)
            };
            first_seen = self.open_transactions().into_iter().map(with_time).collect();

            let producers: HashSet<_> = first_seen.keys().map(|open| open.producer).collect();
            let oldest = first_seen.values().min().copied().unwrap_or(now);
            metrics::gauge!("tidegate_transactions_open").set(producers.len() as f64);
            metrics::gauge!("tidegate_transaction_oldest_seconds").set(now - oldest);

            let mut by_coordinator = BTreeMap::<_, Vec<_>>::new();
            for (open, _) in first_seen.iter().filter(|(_, since)| **since < now) {
                by_coordinator.entry(open.producer.coordinator()).or_default().push(open.clone());
            }
            questions.retain(|_, question| !question.is_finished());
            for (coordinator, open) in by_coordinator {
                let ask = || AbortOnDropHandle::new(spawn(self.clone().abort_unknown(coordinator, open)));
                questions.entry(coordinator).or_insert_with(ask);
            }
            sleep(self.partitions().scan_pause(SCAN_INTERVAL)).await;
        }
    }

    /// The open transactions of the partitions that this node leads.
    fn open_transactions(&self) -> Vec<OpenInPartition> {
        let mut all = Vec::new();
        for (topic, partition) in self.partitions().all_open() {
            let offsets = partition.offsets();
            if offsets.is_serving() && offsets.last_stable < offsets.high_watermark {
                all.extend(partition.reader().open_transactions().into_iter().map(|open| OpenInPartition {
                    of: PartitionRef::new(&topic, partition.id().partition),
                    producer: open.producer,
                    first_offset: open.first_offset,
                }));
            }
        }
        all
    }

    /// Makes one attempt to abort the transactions that the coordinator does not know. The next scan retries failures.
    async fn abort_unknown(self, coordinator: Option<PartitionIndex>, open: Vec<OpenInPartition>) {
        for open in open.chunks(QUESTION_MAX) {
            let Some(Reply::Orphans { orphans, coordinator_epoch }) = self.ask(coordinator, open.to_vec()).await else {
                return;
            };

            let markers = &self.inner.markers;
            let abort = |OpenInPartition { of, producer, first_offset }| async move {
                let first_offset = Some(first_offset);
                let marker = Marker { producer, first_offset, outcome: Outcome::Abort, coordinator_epoch };
                if markers.send(&of, marker, None).await.is_ok_and(|receipt| receipt.has_ended) {
                    metrics::counter!("tidegate_transactions_orphaned_total").increment(1);
                }
            };
            stream::iter(orphans).for_each_concurrent(MARKERS_MAX, abort).await;
        }
    }

    async fn ask(&self, coordinator: Option<PartitionIndex>, open: Vec<OpenInPartition>) -> Option<Reply> {
        let Some(coordinator) = coordinator else {
            // The log was imported from Kafka, so no coordinator can commit these transactions.
            return Some(Reply::Orphans { orphans: open, coordinator_epoch: LeaderEpoch::ZERO });
        };
        let at = PartitionRef::new(&*self.topic(TRANSACTIONS_TOPIC).ok()?, coordinator);
        self.transactions().call_once(&at, Call::FindOrphans { open }).await.ok()
    }
}
