//! Listing and describing transactions.

use futures_util::future::try_join_all;
use tidegate_machines::transactions::{Call, Reply, TRANSACTIONS_TOPIC, TransactionDescription};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::Operation;
use tidegate_types::{PartitionIndex, TransactionId};

use super::unexpected;
use crate::gateway::Gateway;

impl Gateway {
    /// Lists unfinished transactions by id, which is oldest first. Only the caller's own are listed, unless it has
    /// `describe` on the cluster.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if a coordinator is not available. A list is never incomplete.
    pub async fn list_transactions(&self) -> Result<Vec<TransactionDescription>, Error> {
        let mut all = Vec::new();
        for reply in self.ask_all_coordinators(Call::List { access: self.access(Operation::Describe) }).await? {
            let Reply::Described(listed) = reply else { return Err(unexpected()) };
            all.extend(listed.into_iter().map(|description| self.visible_parts(description)));
        }
        all.sort_by_key(|description| description.id);
        Ok(all)
    }

    /// Describes one of the caller's transactions, or any transaction with `describe` on the cluster. A finished
    /// transaction lists no partitions or groups.
    ///
    /// # Errors
    /// [`crate::TransactionError::NotFound`], [`Error::LeaderUnavailable`].
    pub async fn describe_transaction(&self, id: TransactionId) -> Result<TransactionDescription, Error> {
        let describe = Call::Describe { id, access: self.access(Operation::Describe) };
        let Reply::Described(mut found) = self.ask(&self.coordinator_of(id).await?, describe).await? else {
            return Err(unexpected());
        };
        Ok(self.visible_parts(found.pop().ok_or_else(unexpected)?))
    }

    pub(crate) async fn ask_all_coordinators(&self, call: Call) -> Result<Vec<Reply>, Error> {
        let Ok(topic) = self.broker.topic(TRANSACTIONS_TOPIC) else { return Ok(Vec::new()) };
        let indexes = (0..topic.partition_count()).map(PartitionIndex::new);
        let coordinators = Vec::from_iter(indexes.map(|index| PartitionRef::new(&topic, index)));
        try_join_all(Vec::from_iter(coordinators.iter().map(|at| self.ask(at, call.clone())))).await
    }

    fn visible_parts(&self, mut description: TransactionDescription) -> TransactionDescription {
        description.partitions.retain(|written| self.sees_topic(written.partition.topic.as_str()));
        description.groups.retain(|group| self.sees_group(group));
        description
    }
}
