//! Limits the number of partitions per node, because each takes memory, and the number of files that they keep open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, Violation};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::principal::Principal;
use tidegate_model::user_limit::user_limit;
use tidegate_storage::PartitionLog;
use tidegate_types::{NodeId, Timestamp};
use tokio::time::{sleep, timeout};

use super::registry::PartitionRegistry;

/// The number of partitions that may be scanned in each shortest pause between scans.
const PARTITIONS_PER_SCAN: usize = 5_000;
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A partition counts as idle when it has had no append for this long.
const IDLE_MS: u64 = 3_000;
/// How long the closing of one partition's file may delay the others.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// The number of replicas on one node, used to enforce its partition limits.
#[derive(Debug, Default)]
pub(crate) struct ReplicaCounts {
    total: usize,
    /// The number of replicas per topic owner, excluding internal topics. Topics without an owner are counted under
    /// [`Principal::ANONYMOUS`].
    pub(crate) by_owner: BTreeMap<Principal, usize>,
}

impl ReplicaCounts {
    pub(crate) fn on(node: NodeId, image: &MetadataImage) -> Self {
        let mut counts = Self::default();
        for topic in image.topics.values() {
            let count = topic.partitions.on_node(node).count();
            counts.total += count;
            if count > 0 && !topic.name.is_internal() {
                *counts.by_owner.entry(topic.owner.clone().unwrap_or(Principal::ANONYMOUS)).or_default() += count;
            }
        }
        counts
    }

    /// The maximum number of replicas that one user's topics may have on a node that allows `most` replicas in total.
    pub(crate) fn limit(&self, owner: &Principal, most: usize) -> usize {
        user_limit(self.of(owner), most.saturating_sub(self.total))
    }

    fn of(&self, owner: &Principal) -> usize {
        self.by_owner.get(owner).copied().unwrap_or(0)
    }
}

/// A reservation for new replicas, which count against the limits before the metadata lists them. Dropping this value
/// releases the reservation.
#[derive(Debug)]
#[must_use = "the partitions count only as long as this value lives"]
pub(crate) struct PlannedPartitions<'r> {
    registry: &'r PartitionRegistry,
    counts: BTreeMap<NodeId, usize>,
    owner: Option<Principal>,
}

impl Drop for PlannedPartitions<'_> {
    fn drop(&mut self) {
        let mut planned = self.registry.planned.lock();
        for (node, count) in &self.counts {
            planned.entry((*node, self.owner.clone())).and_modify(|planned| *planned -= count);
        }
        planned.retain(|_, count| *count > 0);
    }
}

impl PartitionRegistry {
    /// The pause between two scans of all partitions. It grows with their number up to ten times `shortest`, because
    /// the scans would otherwise keep an idle node busy.
    pub(crate) fn scan_pause(&self, shortest: Duration) -> Duration {
        shortest * pause_factor(self.topics.load().values().map(|open| open.slots.len()).sum())
    }

    /// Closes the files of idle partitions while few file descriptors are left for the partitions that are written.
    pub(super) async fn close_idle_files(self: Arc<Self>) {
        loop {
            sleep(FILE_CHECK_INTERVAL).await;
            let open_files = self.store.open_files();
            metrics::gauge!("tidegate_partition_files_open").set(open_files as f64);

            let excess = files_to_close(open_files, self.config.limits.partition_files);
            if excess == 0 {
                continue;
            }

            let partitions = self.all_open().into_iter().map(|(_, partition)| partition);
            let open = partitions.filter_map(|partition| Some((partition.reader().open_file_written_at()?, partition)));
            for partition in longest_idle(open, self.context.clock.moment().wall).take(excess) {
                // The partition reports a failed sync itself.
                let _ = timeout(CLOSE_WAIT, partition.with_log_counted(PartitionLog::close_file)).await;
            }
        }
    }

    /// Reserves capacity for new partitions with these replicas. `limits` gives each node's maximum number of
    /// partitions. Keep the result until the metadata lists the partitions.
    ///
    /// # Errors
    /// [`Error::TooManyPartitions`]; [`Error::Invalid`] if `owner` would exceed its per-user limit on a node.
    pub(crate) fn plan_partitions(
        &self,
        assignments: &[Vec<NodeId>],
        limits: &BTreeMap<NodeId, usize>,
        owner: Option<&Principal>,
    ) -> Result<PlannedPartitions<'_>, Error> {
        let counts = count_replicas(assignments);
        // The metadata is read under the lock: a partition that it lists meanwhile is counted twice, never missed.
        let mut planned = self.planned.lock();
        let image = Arc::clone(&self.metadata.borrow().image);

        for (node, count) in &counts {
            let Some(&most) = limits.get(node) else { continue };
            let listed = ReplicaCounts::on(*node, &image);
            let under_way: usize = planned.iter().filter(|((on, _), _)| on == node).map(|(_, count)| count).sum();
            let own_under_way = planned.get(&(*node, owner.cloned())).unwrap_or(&0);

            let have = listed.total + under_way;
            if have + count > most {
                return Err(Error::TooManyPartitions { node: *node, have, most });
            }
            if let Some(owner) =
                owner.filter(|owner| listed.of(owner) + own_under_way + count > listed.limit(owner, most))
            {
                let detail = format!(
                    "the topics of one user may have {} partitions on node {node}, and this request exceeds that \
                     limit; request fewer, or delete a topic",
                    listed.limit(owner, most)
                );
                return Err(Error::Invalid(vec![Violation {
                    pointer: "/partitions".to_owned(),
                    code: "too-many",
                    detail,
                }]));
            }
        }
        for (node, count) in &counts {
            *planned.entry((*node, owner.cloned())).or_default() += count;
        }
        Ok(PlannedPartitions { registry: self, counts, owner: owner.cloned() })
    }
}

fn pause_factor(partitions: usize) -> u32 {
    u32::try_from((partitions / PARTITIONS_PER_SCAN).clamp(1, 10)).unwrap_or(1)
}

/// Once three quarters of the limit are in use, files are closed until half of it is free.
fn files_to_close(open: usize, limit: usize) -> usize {
    if open > limit - limit.div_ceil(4) { open - limit / 2 } else { 0 }
}

/// The idle ones among `partitions`, which come with the time of their last append, longest idle first.
fn longest_idle<T>(partitions: impl Iterator<Item = (Timestamp, T)>, now: Timestamp) -> impl Iterator<Item = T> {
    // A time in the future is from before the clock was set back.
    let mut idle = Vec::from_iter(partitions.filter(|(written, _)| now.millis().abs_diff(written.millis()) >= IDLE_MS));
    idle.sort_by_key(|(written, _)| *written);
    idle.into_iter().map(|(_, partition)| partition)
}

fn count_replicas(partitions: &[Vec<NodeId>]) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in partitions.iter().flatten() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scans_of_many_partitions_are_rarer_but_never_stop() {
        assert_eq!([0, 9_999, 10_000, 50_000, usize::MAX].map(pause_factor), [1, 1, 2, 10, 10]);
    }

    #[test]
    fn the_longest_idle_files_are_closed_when_few_are_left() {
        assert_eq!(
            [(75, 100), (76, 100), (1, 1), (0, 0)].map(|(open, limit)| files_to_close(open, limit)),
            [0, 26, 1, 0]
        );

        let written = [9_000, 7_000, i64::MIN, 99_000, 7_001].map(|time| (Timestamp::from_millis(time), time));
        let idle = longest_idle(written.into_iter(), Timestamp::from_millis(10_000));
        assert_eq!(Vec::from_iter(idle), [i64::MIN, 7_000, 99_000]);
    }
}
