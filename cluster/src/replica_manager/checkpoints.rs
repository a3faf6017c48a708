//! Saves the recovery points and high watermarks of all partitions at a fixed interval.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_model::tasks::run_blocking;
use tidegate_types::{Offset, TopicPartition};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::registry::{PartitionRegistry, Slot};

/// The recovery points and high watermarks that are saved in the checkpoint files.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SavedOffsets {
    /// The end of the synced part of each log: the next start need not check the records below it.
    pub(crate) synced_ends: BTreeMap<TopicPartition, Offset>,
    pub(crate) high_watermarks: BTreeMap<TopicPartition, Offset>,
}

impl PartitionRegistry {
    pub(super) async fn write_checkpoints(self: Arc<Self>) {
        let interval = self.config.checkpoint_interval;
        let mut tick = interval_at(Instant::now() + interval, interval);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut saved = SavedOffsets::default();
        loop {
            tick.tick().await;
            saved = self.write_checkpoint(saved).await;
        }
    }

    /// The current offsets of all open partitions.
    pub(crate) fn current_offsets(&self) -> SavedOffsets {
        let topics = self.topics.load();
        // Until lost records are reported to the controller, keep the saved high watermark, because only it would
        // reveal the loss after another restart.
        let has_reported_losses = self.unreported_losses().is_none();

        let mut current = SavedOffsets::default();
        for partition in topics.values().flat_map(|open| open.slots.values()).filter_map(Slot::partition) {
            let offsets = partition.offsets();
            current.synced_ends.insert(partition.id().clone(), offsets.synced_end);
            if has_reported_losses {
                current.high_watermarks.insert(partition.id().clone(), offsets.high_watermark);
            }
        }
        current
    }

    /// Waits until any running write of the offset checkpoint files has finished. Later writes omit the partitions
    /// already removed from the registry, so a new log with the same name cannot inherit their offsets.
    pub(super) async fn until_checkpoint_is_written(&self) {
        drop(self.writing_checkpoint.lock().await);
    }

    /// Rewrites the checkpoint files whose offsets differ from `saved`. Returns the offsets now on disk, or an empty
    /// set if a write failed.
    async fn write_checkpoint(&self, saved: SavedOffsets) -> SavedOffsets {
        let _writing = self.writing_checkpoint.lock().await;
        let current = self.current_offsets();
        let store = Arc::clone(&self.store);
        let write = move || {
            if current.synced_ends != saved.synced_ends {
                store.write_recovery_points(&current.synced_ends)?;
            }
            if current.high_watermarks != saved.high_watermarks {
                store.write_high_watermarks(&current.high_watermarks)?;
            }
            Ok::<_, tidegate_storage::Error>(current)
        };
        let written = run_blocking(write).await;
        written.unwrap_or_else(|_| Ok(SavedOffsets::default())).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to save the recovery points and high watermarks");
            SavedOffsets::default()
        })
    }
}
