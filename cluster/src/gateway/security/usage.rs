//! Reports how much of each limited resource each user holds, compared with the per-user limit.

use std::collections::BTreeSet;

use tidegate_machines::groups::GroupMemory;
use tidegate_machines::transactions::{Call, OwnerUsage, Reply};
use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{Operation, Resource};

use crate::gateway::Gateway;
use crate::limits::LimitKind;
use crate::replica_manager::ReplicaCounts;

/// One user's usage of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    pub owner: Principal,
    /// The name of the resource, which ends with its unit.
    pub resource: &'static str,
    pub used: usize,
    /// The most that the owner may hold, given the other users' current usage.
    pub limit: usize,
}

impl Usage {
    fn fullness(&self) -> f64 {
        self.used as f64 / self.limit.max(1) as f64
    }
}

impl Gateway {
    /// The user recorded as the owner of groups and topics that the caller creates; `None` if the caller skips
    /// permission checks.
    pub(crate) fn owner(&self) -> Option<Principal> {
        (!self.is_trusted()).then(|| self.caller().clone())
    }

    /// Returns each user's usage of cluster resources and of this node's memory, with the entries nearest to their
    /// limit first.
    ///
    /// # Errors
    /// [`Error::Access`] without `describe` on the cluster; otherwise as [`Gateway::list_groups`].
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

    /// How much of each group coordinator's limited capacity each user's groups occupy.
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

    /// How much of each transaction coordinator's limited capacity each user occupies.
    async fn usage_of_transactions(&self) -> Result<Vec<Usage>, Error> {
        let mut all = Vec::new();
        for reply in self.ask_all_coordinators(Call::Usage).await? {
            let Reply::Usage(owners) = reply else { continue };
            let usage = |OwnerUsage { owner, used, limit }| Usage { owner, resource: "transaction_bytes", used, limit };
            all.extend(owners.into_iter().map(usage));
        }
        Ok(all)
    }

    /// The number of replicas that each user's topics have on each node.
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

/// Keeps one entry per user: the entry whose usage is closest to its limit.
fn fullest(mut all: Vec<Usage>) -> Vec<Usage> {
    all.sort_by(|a, b| a.owner.cmp(&b.owner).then(b.fullness().total_cmp(&a.fullness())));
    all.dedup_by(|later, first| later.owner == first.owner);
    all
}
