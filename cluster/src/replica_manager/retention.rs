//! Retention: checks every open partition, one after the other, for segments that the topic's config no longer keeps.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_storage::{RetentionHold, RetentionPolicy};
use tokio::time::{Instant, sleep_until};

use super::registry::{AskHolds, Holders, Holds, PartitionRegistry};
use crate::partition::RoleChange;

/// The interval at which the wall clock is compared with the monotonic clock.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A larger change of the difference between the clocks means that the wall clock was set, in ms.
const CLOCK_JUMP_MS: u64 = 1_000;

impl PartitionRegistry {
    /// Sets who is asked before records are deleted for their age.
    pub(crate) fn ask_before_retention(&self, ask: AskHolds) {
        let _ = self.holders.set(Holders(ask));
    }

    /// Applies retention every `log.retention.check.interval.ms`, and whenever the wall clock has jumped: logs then
    /// save the corrected arrival times of their records, which a start after a kill needs.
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

    /// Checks all partitions once. A partition without expired segments is only read. The others are trimmed one at a
    /// time.
    pub(crate) async fn apply_retention(&self) {
        let mut holds = HashMap::<_, Holds>::new();
        for (topic, partition) in self.all_open() {
            let has_expired = |hold| {
                let offsets = partition.offsets();
                let policy = RetentionPolicy { hold, ..RetentionPolicy::from(&topic.config) };
                let now = self.context.clock.moment();
                // A follower removes what its leader has removed.
                matches!(offsets.role, RoleChange::Leading { .. })
                    && partition.reader().has_expired(offsets.log_end, offsets.last_stable, &policy, now)
            };

            if has_expired(None) {
                if let Some(Holders(ask)) = self.holders.get().filter(|_| !holds.contains_key(&topic.id)) {
                    holds.insert(topic.id, ask(Arc::clone(&topic)).await);
                }
                let from = holds.get(&topic.id).and_then(|holds| holds.get(&partition.id().partition));
                let hold = from.map(|from| RetentionHold { from: *from, ms: topic.config.queue_hold_ms });
                if has_expired(hold) {
                    let Ok(turn) = Arc::clone(&self.trims).acquire_owned().await else { return };
                    partition.expire(hold, turn).await;
                }
            }
            // Thousands of partitions without expired segments must not block the thread's other tasks.
            tokio::task::yield_now().await;
        }
    }
}
