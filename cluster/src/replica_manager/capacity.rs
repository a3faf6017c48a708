//! Limits the number of partitions per node, because each partition keeps a file open and connections need file
//! descriptors too.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_model::error::{Error, Violation};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::principal::Principal;
use tidegate_model::user_limit::user_limit;
use tidegate_types::NodeId;

use super::registry::PartitionRegistry;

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
            let count = topic.partitions.iter().filter(|state| state.replicas.contains(&node)).count();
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

fn count_replicas(partitions: &[Vec<NodeId>]) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in partitions.iter().flatten() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}
