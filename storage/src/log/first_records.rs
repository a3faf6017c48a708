//! Saves two facts outside a log's segments: that it exists, and that it has had records. Recovery could otherwise
//! mistake a log that lost its first records for a new log.
//!
//! | recovery finds | what shows the loss | saved |
//! |---|---|---|
//! | no segment | an entry in the checkpoint of high watermarks | before the first append |
//! | an empty segment | the journal, and later the manifest or a recovery point | before its first sync returns |

use tidegate_types::Offset;

use super::PartitionLog;
use crate::Error;

impl PartitionLog {
    /// Adds the partition to the high watermark checkpoint, to record that its log exists. Recovery uses that entry to
    /// distinguish a new log from a log whose files were lost. Writes nothing if [`crate::Store::note_logs`] has
    /// already added the entry.
    pub(super) fn save_existence(&mut self) -> Result<(), Error> {
        if !self.saved.existence {
            self.checkpoints.high_watermark.create()?;
            self.saved.existence = true;
        }
        Ok(())
    }

    /// Whether the log has received its first records, but has not yet noted in a checkpoint that it is no longer
    /// empty. Recovery needs that note to detect the loss of those records. Always false for a topic that does not sync
    /// each append.
    pub(super) fn has_unsaved_first_records(&self) -> bool {
        let is_first =
            self.active.as_ref().is_some_and(|active| active.shared().base == Offset::ZERO && active.bytes() > 0);
        is_first && self.config.syncs_each_append && self.active_entry.is_none() && !self.saved.records
    }

    /// Notes in `segment-checkpoint` that the log is no longer empty, so that recovery can detect the loss of its first
    /// records. Does nothing if the log's recovery point already shows this. The log must be fully synced.
    pub(crate) fn save_first_records(&mut self) {
        let Some(active) = self.active.as_ref().filter(|_| self.has_unsaved_first_records()) else { return };
        self.saved.records = self.checkpoints.recovery_point.get() > Offset::ZERO;
        if self.saved.records {
            return;
        }

        let entry = active.entry_without_checksums(self.log_end);
        if let Err(error) = self.write_manifest(Some(entry)) {
            self.active_entry = None;
            tracing::warn!(
                %error,
                "could not add the first records to segment-checkpoint; will retry at the next sync or checkpoint"
            );
        }
    }
}
