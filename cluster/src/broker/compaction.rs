//! Runs the compaction of this node's logs, and tells the cluster of tombstones before they are removed.

use std::sync::Arc;

use tidegate_storage::Removal;
use tidegate_types::PartitionIndex;

use super::Broker;
use crate::metadata::command::Command;
use crate::metadata::history::{HistoryChange, Tombstone};
use crate::metadata::image::Topic;
use crate::metadata::version;

impl Broker {
    pub(super) async fn run_compaction(self) {
        loop {
            tokio::time::sleep(self.config().compaction_backoff).await;
            self.compact_all().await;
        }
    }

    /// Compacts each log that needs it once, one after the other.
    pub(super) async fn compact_all(&self) {
        for candidate in self.partitions().compaction_candidates() {
            let broker = self.clone();
            let topic = Arc::clone(&candidate.topic);
            let partition = candidate.partition.id().partition;

            let announce = move |last| broker.clone().announce_floor(Arc::clone(&topic), partition, last);
            self.partitions().compact(&candidate, announce).await;
        }
    }

    /// Raises the tombstone floor of a partition. Returns whether all online nodes know it, so that none lets a reader pass a removed
    /// tombstone without a gap.
    async fn announce_floor(self, topic: Arc<Topic>, partition: PartitionIndex, last: Removal) -> bool {
        let image = self.metadata().image;
        if image.cluster_version < version::OWNERS || topic.name.is_internal() {
            return true;
        }

        let last = Tombstone { epoch: last.epoch, offset: last.offset };
        if image.topic(topic.name.as_str()).is_none_or(|now| !now.history.covers(partition, last)) {
            let command = Command::AlterHistory { id: topic.id, change: HistoryChange::RemoveTombstones { partition, last } };
            if !matches!(self.propose(command).await, Ok(Ok(_))) {
                return false;
            }
        }
        match self.controller() {
            Some(controller) => controller.spread(self.metadata().version).await,
            None => true,
        }
    }
}
