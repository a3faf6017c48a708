//! Applies retention by checking each open partition for segments that the topic's config no longer keeps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_storage::{RetentionHold, RetentionPolicy};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::registry::{AnnounceLoss, AskHolds, Callback, Holds, PartitionRegistry};
use crate::limits::LimitKind;
use crate::partition::{Partition, RoleChange};

/// The interval at which the wall clock is compared with the monotonic clock.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// If the wall clock shifts against the monotonic clock by more than this many ms, it counts as a clock jump.
const CLOCK_JUMP_MS: u64 = 1_000;
/// How long retention waits for a partition's turn to delete segments. After this time, the partition is left for the
/// next check.
const TRIM_WAIT: Duration = Duration::from_secs(60);
/// How long the announcements to a topic's queues may delay its retention.
const ANNOUNCE_WAIT: Duration = Duration::from_secs(10);

impl PartitionRegistry {
    /// Registers the callback that asks the queues which records they still need, before retention deletes by age.
    pub(crate) fn ask_before_retention(&self, ask: AskHolds) {
        let _ = self.holders.set(Callback(ask));
    }

    /// Registers the callback that is called before retention deletes records that a queue still needs.
    pub(crate) fn announce_losses(&self, announce: AnnounceLoss) {
        let _ = self.announce_loss.set(Callback(announce));
    }

    /// Applies retention every `log.retention.check.interval.ms`, and after every wall clock jump. After a jump, the
    /// logs save the corrected arrival times of their records. These times are needed if the node is killed and
    /// restarted.
    pub(super) async fn run_retention(self: Arc<Self>) {
        let interval = self.config.retention_check_interval;
        let clock = &self.context.clock;
        let mut due = Instant::now() + interval;
        let mut difference = clock.moment().clock_difference_ms();
        loop {
            sleep_until(due.min(Instant::now() + CLOCK_CHECK_INTERVAL)).await;
            let now = clock.moment().clock_difference_ms();
            if Instant::now() >= due || now.abs_diff(difference) > CLOCK_JUMP_MS {
                difference = now;
                self.apply_retention().await;
                due = Instant::now() + interval;
            }
        }
    }

    /// Applies retention to all partitions once, deleting expired segments in one partition at a time. The queues of
    /// all topics are asked concurrently which records they still need, so that a slow coordinator delays no other
    /// topic.
    pub(crate) async fn apply_retention(&self) {
        let mut expired = BTreeMap::<_, (Arc<Topic>, Vec<_>)>::new();
        for (topic, partition) in self.all_open() {
            if self.has_expired(&topic, &partition, None) {
                expired.entry(topic.id).or_insert_with(|| (topic, Vec::new())).1.push(partition);
            }
            // Thousands of partitions without expired segments must not block the thread's other tasks.
            tokio::task::yield_now().await;
        }

        // The requests must be polled during a trim too, because they share connections with other requests.
        let (sender, mut asked) = mpsc::channel(expired.len().max(1));
        let asking = FuturesUnordered::new();
        for (topic, partitions) in expired.into_values() {
            let sender = sender.clone();
            asking.push(async move {
                let holds = match self.holders.get() {
                    Some(Callback(ask)) => ask(Arc::clone(&topic)).await,
                    None => Holds::new(),
                };
                let _ = timeout(ANNOUNCE_WAIT, self.announce(&topic, &partitions, &holds)).await;
                let _ = sender.send((topic, partitions, holds)).await;
            });
        }
        drop(sender);

        let trimming = async {
            while let Some((topic, partitions, holds)) = asked.recv().await {
                for partition in partitions {
                    self.expire(&topic, &partition, &holds).await;
                }
            }
        };
        tokio::join!(asking.collect::<()>(), trimming);
    }

    /// Announces each deletion that includes records which a queue still needs.
    async fn announce(&self, topic: &Topic, partitions: &[Arc<Partition>], holds: &Holds) {
        let Some(Callback(announce)) = self.announce_loss.get() else { return };
        for partition in partitions {
            let Some(hold) = hold_of(topic, partition, holds) else { continue };
            let offsets = partition.offsets();
            let policy = RetentionPolicy { hold: Some(hold), ..RetentionPolicy::from(&topic.config) };
            let now = self.context.clock.moment();

            let start = partition.reader().start_after_retention(offsets.log_end, offsets.last_stable, &policy, now);
            if let Some(start) = start.filter(|start| *start > hold.from) {
                announce(PartitionRef::new(topic, partition.id().partition), start).await;
            }
        }
    }

    async fn expire(&self, topic: &Topic, partition: &Arc<Partition>, holds: &Holds) {
        let hold = hold_of(topic, partition, holds);
        let trims = self.limits().of(LimitKind::Trims);
        if self.has_expired(topic, partition, hold)
            && let Ok(permits) = partition.trim_permits(trims, Instant::now() + TRIM_WAIT).await
        {
            partition.expire(hold, permits).await;
        }
    }

    fn has_expired(&self, topic: &Topic, partition: &Partition, hold: Option<RetentionHold>) -> bool {
        let offsets = partition.offsets();
        let policy = RetentionPolicy { hold, ..RetentionPolicy::from(&topic.config) };
        let now = self.context.clock.moment();
        // A follower removes what its leader has removed.
        matches!(offsets.role, RoleChange::Leading { .. })
            && partition.reader().has_expired(offsets.log_end, offsets.last_stable, &policy, now)
    }
}

fn hold_of(topic: &Topic, partition: &Partition, holds: &Holds) -> Option<RetentionHold> {
    holds.get(&partition.id().partition).map(|from| RetentionHold { from: *from, ms: topic.config.queue_hold_ms })
}
