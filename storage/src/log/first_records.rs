//! What a log saves about its first records. A start must not take a log that has lost them for a new one.
//!
//! | the start finds | what shows the loss | saved |
//! |---|---|---|
//! | no segment | an entry in the checkpoint of high watermarks | before the first append |
//! | an empty segment | the journal, and later the manifest or a recovery point | before its first sync returns |

use tidegate_types::Offset;

use super::PartitionLog;
use crate::Error;

impl PartitionLog {
    /// Writes nothing if [`crate::Store::note_logs`] has succeeded.
    pub(super) fn save_existence(&mut self) -> Result<(), Error> {
        if !self.saved.existence {
            self.checkpoints.high_watermark.create()?;
            self.saved.existence = true;
        }
        Ok(())
    }

    /// Whether the next sync may have to write the manifest. A topic whose appends are not synced may lose its first
    /// records anyway.
    pub(super) fn has_unsaved_first_records(&self) -> bool {
        let is_first =
            self.active.as_ref().is_some_and(|active| active.shared().base == Offset::ZERO && active.bytes() > 0);
        is_first && self.config.syncs_each_append && self.active_entry.is_none() && !self.saved.records
    }

    /// Adds the first segment to the manifest, unless the log has a recovery point. The log is synced up to its end.
    /// The entry has no indexes, so a start still reads the segment.
    pub(crate) fn save_first_records(&mut self) {
        let Some(active) = self.active.as_ref().filter(|_| self.has_unsaved_first_records()) else { return };
        self.saved.records = self.checkpoints.recovery_point.get() > Offset::ZERO;
        if self.saved.records {
            return;
        }

        let entry = active.entry_without_checksums(self.log_end);
        if let Err(error) = self.write_manifest(Some(entry)) {
            self.active_entry = None;
            tracing::warn!(%error, "the manifest lacks the first records; the next sync or checkpoint saves them");
        }
    }
}
