//! The limit on the number of partitions. Each partition keeps a file open, and connections need open files too.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use tidegate_types::NodeId;

use super::registry::PartitionRegistry;
use crate::error::Error;

/// Replicas that count towards the limits although the metadata may not list them yet. Dropping the value ends that.
#[derive(Debug)]
#[must_use = "the partitions count only as long as this value lives"]
pub(crate) struct PlannedPartitions<'r> {
    registry: &'r PartitionRegistry,
    counts: BTreeMap<NodeId, usize>,
}

impl Drop for PlannedPartitions<'_> {
    fn drop(&mut self) {
        let mut planned = self.registry.planned();
        for (node, count) in &self.counts {
            planned.entry(*node).and_modify(|planned| *planned -= count);
        }
    }
}

impl PartitionRegistry {
    /// Reserves capacity for new partitions with these replicas. `limits` has the most partitions of each node. Keep the result until the
    /// metadata lists them.
    ///
    /// # Errors
    /// [`Error::TooManyPartitions`].
    pub(crate) fn plan_partitions(
        &self,
        assignments: &[Vec<NodeId>],
        limits: &BTreeMap<NodeId, usize>,
    ) -> Result<PlannedPartitions<'_>, Error> {
        let counts = count_replicas(assignments);
        // The metadata is read under the lock: a partition that it lists meanwhile is counted twice, never missed.
        let mut planned = self.planned();
        let listed = count_replicas(self.metadata.borrow().image.partitions().map(|(.., state)| &state.replicas));

        for (node, count) in &counts {
            let have = planned.get(node).unwrap_or(&0) + listed.get(node).unwrap_or(&0);
            if let Some(most) = limits.get(node).copied().filter(|most| have + count > *most) {
                return Err(Error::TooManyPartitions { node: *node, have, most });
            }
        }
        for (node, count) in &counts {
            *planned.entry(*node).or_default() += count;
        }
        Ok(PlannedPartitions { registry: self, counts })
    }

    fn planned(&self) -> MutexGuard<'_, BTreeMap<NodeId, usize>> {
        self.planned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn count_replicas<'a>(partitions: impl IntoIterator<Item = &'a Vec<NodeId>>) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in partitions.into_iter().flatten() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}
