//! Runs the compaction of this node's logs, and tells the cluster of tombstones before they are removed.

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

    /// Compacts each log that needs it once, one after the other.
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

    /// The offset from which the other online replicas still need the tombstones of a partition.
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
            // A reader can get a value from that replica, and the later records from this one.
            if !of.topic.is_internal() && !self.leaders().is_me(node) {
                let answer = self.leaders().ask_follower(node, &PartitionCall::CompactedEnd { of: of.clone() }).await;
                first = first.min(answer.map_or(Offset::ZERO, |(end, _)| end));
            }
        }
        first
    }

    /// Raises the tombstone floor of a partition. Returns whether all online nodes know it, so that none lets a reader
    /// pass a removed tombstone without a gap.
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

        // A replica may have returned since the run began. One that returns later knows the floor. Records without a
        // key are also removed after `tombstones_from`.
        let removed_end = last.offset.next().min(tombstones_from);
        removed_end <= self.first_needed_tombstone(PartitionRef::new(&topic, partition)).await
    }
}
