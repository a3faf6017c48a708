//! Runs log compaction on this node, and notifies the cluster before tombstones are removed.

use std::sync::Arc;

use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::command::Command;
use tidegate_model::metadata::history::{HistoryChange, Tombstone};
use tidegate_model::metadata::image::Topic;
use tidegate_storage::Removal;
use tidegate_types::{Offset, PartitionIndex};

use super::Broker;
use crate::forward::PartitionCall;

impl Broker {
    pub(super) async fn run_compaction(self) {
        loop {
            tokio::time::sleep(self.config().compaction_backoff).await;
            self.compact_all().await;
        }
    }

    /// Compacts each log that is due according to its topic's compaction configs, one log at a time.
    pub(super) async fn compact_all(&self) {
        self.partitions().seal_overdue_segments().await;
        for candidate in self.partitions().compaction_candidates() {
            let broker = self.clone();
            let topic = Arc::clone(&candidate.topic);
            let partition = candidate.partition.id().partition;

            let tombstones_from = self.first_needed_tombstone(PartitionRef::new(&topic, partition)).await;
            let announce =
                move |last| broker.clone().announce_horizon(Arc::clone(&topic), partition, tombstones_from, last);
            self.partitions().compact(&candidate, tombstones_from, announce).await;
        }
    }

    /// The offset from which compaction must keep a partition's tombstones, because another online replica may still
    /// hold the deleted values. Returns 0, which keeps all tombstones, while an online replica is out of sync.
    async fn first_needed_tombstone(&self, of: PartitionRef) -> Offset {
        let image = self.metadata().image;
        let Some(state) = image.topic(of.topic.as_str()).and_then(|topic| topic.partition(of.partition)) else {
            return Offset::ZERO;
        };

        let mut first = Offset::MAX;
        for node in state.replicas.iter().copied().filter(|node| image.online_since(*node).is_some()) {
            // A replica that is catching up relies on this (`partition/replication/continuity.rs`).
            if !state.in_sync.contains(&node) {
                return Offset::ZERO;
            }
            // A reader could get a deleted value from that replica and then continue on this replica, where it needs to
            // find the tombstone.
            if !of.topic.is_internal() && !self.leaders().is_me(node) {
                let response = self.leaders().ask_follower(node, &PartitionCall::CompactedEnd { of: of.clone() }).await;
                first = first.min(response.map_or(Offset::ZERO, |(end, _)| end));
            }
        }
        first
    }

    /// Raises a partition's tombstone horizon, the offset after the last tombstone that compaction has removed. Nodes
    /// use the horizon to warn readers that have missed a tombstone. Returns whether all online nodes know the new
    /// value.
    pub(super) async fn announce_horizon(
        self,
        topic: Arc<Topic>,
        partition: PartitionIndex,
        tombstones_from: Offset,
        last: Removal,
    ) -> bool {
        let image = self.metadata().image;
        if topic.name.is_internal() {
            return true;
        }

        let last = Tombstone { epoch: last.epoch, offset: last.offset };
        if image.topic(topic.name.as_str()).is_none_or(|now| !now.history.covers(partition, last)) {
            let command =
                Command::AlterHistory { id: topic.id, change: HistoryChange::RemoveTombstones { partition, last } };
            if !matches!(self.propose(command).await, Ok(Ok(_))) {
                return false;
            }
        }
        if let Some(controller) = self.controller()
            && !controller.spread(self.metadata().version).await
        {
            return false;
        }

        // Check again, because a replica may have come back since the compaction started. A replica that comes back
        // later knows the horizon. `last` can lie after `tombstones_from`, because records without a key are removed
        // there too.
        let removed_end = last.offset.next().min(tombstones_from);
        removed_end <= self.first_needed_tombstone(PartitionRef::new(&topic, partition)).await
    }
}
