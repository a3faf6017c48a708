//! What each owner holds of each pool.

use std::collections::BTreeSet;

use tidegate_machines::groups::GroupMemory;
use tidegate_machines::transactions::{Call, OwnerUsage, Reply};
use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{Operation, Resource};

use crate::gateway::Gateway;
use crate::limits::LimitKind;
use crate::replica_manager::ReplicaCounts;

/// What one owner holds of one pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    /// The owner.
    pub owner: Principal,
    /// The name of the pool, which ends with its unit.
    pub resource: &'static str,
    /// What the owner holds.
    pub used: usize,
    /// What it may hold, while the others keep what they have.
    pub limit: usize,
}

impl Usage {
    fn fullness(&self) -> f64 {
        self.used as f64 / self.limit.max(1) as f64
    }
}

impl Gateway {
    /// The owner of the groups and topics that the caller creates; `None` if it is trusted.
    pub(crate) fn owner(&self) -> Option<Principal> {
        (!self.is_trusted()).then(|| self.caller().clone())
    }

    /// What owners hold in the cluster and in the memory of this node. Those that are nearest to their limit come
    /// first.
    ///
    /// # Errors
    /// [`Error::Access`] without `describe` on the cluster; else as [`Gateway::list_groups`].
    pub async fn usage(&self) -> Result<Vec<Usage>, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let mut all = fullest(self.usage_of_groups().await?);
        all.extend(fullest(self.usage_of_replicas()));
        all.extend(fullest(self.usage_of_transactions().await?));
        let mut add = |owner: &Principal, resource, used, limit| {
            all.extend((used > 0).then(|| Usage { owner: owner.clone(), resource, used, limit }))
        };

        let image = self.metadata().image;
        for (owner, names) in image.producers.counts() {
            add(owner, "producer_names", *names, image.producers.limit_of(owner));
        }
        for owner in BTreeSet::from_iter(image.queues.values().filter_map(|queue| queue.owner.as_ref())) {
            let (held, limit) = image.queue_usage(Some(owner));
            add(owner, "queues", held, limit);
        }
        for (owner, bytes) in image.accounts.token_bytes() {
            add(owner, "token_bytes", bytes, image.accounts.token_bytes_max(owner));
        }
        for (owner, user_limits) in self.broker.limits().owners() {
            for &kind in LimitKind::ALL {
                add(&owner, kind.as_str(), user_limits.of(kind).used(), user_limits.of(kind).size());
            }
        }

        all.sort_by(|a, b| b.fullness().total_cmp(&a.fullness()).then_with(|| a.owner.cmp(&b.owner)));
        Ok(all)
    }

    /// What each owner holds of each coordinator.
    async fn usage_of_groups(&self) -> Result<Vec<Usage>, Error> {
        let is_shared = self.owner().is_some();
        let mut all = Vec::new();
        for groups in self.groups_by_coordinator().await? {
            let mut memory = GroupMemory::default();
            groups.iter().for_each(|group| memory.add(group.owner.as_ref(), group.bytes));

            for (owner, used) in memory.owners() {
                all.push(Usage {
                    owner: owner.cloned().unwrap_or(Principal::ANONYMOUS),
                    resource: "group_bytes",
                    used,
                    limit: memory.limit(used, is_shared),
                });
            }
        }
        Ok(all)
    }

    /// What each owner holds of each coordinator of transactions.
    async fn usage_of_transactions(&self) -> Result<Vec<Usage>, Error> {
        let mut all = Vec::new();
        for reply in self.ask_all_coordinators(Call::Usage).await? {
            let Reply::Usage(owners) = reply else { continue };
            let usage = |OwnerUsage { owner, used, limit }| Usage { owner, resource: "transaction_bytes", used, limit };
            all.extend(owners.into_iter().map(usage));
        }
        Ok(all)
    }

    /// The replicas that each owner of topics has on each node.
    fn usage_of_replicas(&self) -> Vec<Usage> {
        let image = self.metadata().image;
        let mut all = Vec::new();
        for (node, most) in self.partition_limits() {
            let counts = ReplicaCounts::on(node, &image);
            for (owner, used) in &counts.by_owner {
                all.push(Usage {
                    owner: owner.clone(),
                    resource: "replicas",
                    used: *used,
                    limit: counts.limit(owner, most),
                });
            }
        }
        all
    }
}

/// For each owner, the usage that is nearest to its limit.
fn fullest(mut all: Vec<Usage>) -> Vec<Usage> {
    all.sort_by(|a, b| a.owner.cmp(&b.owner).then(b.fullness().total_cmp(&a.fullness())));
    all.dedup_by(|later, first| later.owner == first.owner);
    all
}
