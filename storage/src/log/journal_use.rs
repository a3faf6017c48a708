//! A log's batches that wait for the journal, and whether it has any there.

use tidegate_types::SequencedBatch;

use crate::journal::LogKey;

/// What a log has in the journal, or will put there.
#[derive(Debug, Default)]
pub(super) struct JournalUse {
    /// `None` during recovery.
    pub(super) key: Option<LogKey>,
    /// All batches after the synced end, if the journal can take them; otherwise none.
    pub(super) staged: Vec<SequencedBatch>,
    pub(super) staged_bytes: u64,
    /// Whether the journal may have batches that no sync of the segment has covered.
    pub(super) is_unsettled: bool,
}

impl JournalUse {
    pub(super) fn stage(&mut self, batches: &[SequencedBatch], bytes: u64) {
        self.staged.extend_from_slice(batches);
        self.staged_bytes += bytes;
    }

    pub(super) fn clear_staged(&mut self) {
        self.staged.clear();
        self.staged_bytes = 0;
    }
}
