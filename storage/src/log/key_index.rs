//! Connects a log to its key index, which appends extend and truncations invalidate.

use std::sync::Arc;

use tidegate_types::Offset;

use super::PartitionLog;
use crate::Error;
use crate::keys::{KeyIndex, KeyIndexConfig, KeyIndexResources, OpenKeyIndex, remove_runs};

impl PartitionLog {
    pub fn key_index(&self) -> Option<&Arc<KeyIndex>> {
        self.key_index.0.as_ref()
    }

    /// Opens the log's key index from its files, and closes the one that was open. The new index is usually behind the
    /// log; see [`KeyIndex::catch_up`].
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Poisoned`] during an unfinished truncation.
    pub fn open_key_index(
        &mut self,
        config: KeyIndexConfig,
        resources: &Arc<KeyIndexResources>,
    ) -> Result<Arc<KeyIndex>, Error> {
        if self.truncation.is_some() || self.must_reload_producers {
            self.check_poison()?;
        }
        if self.key_index().is_some_and(|index| index.is_damaged()) {
            self.remove_key_index()?;
        }
        self.close_key_index();

        let compacted_end = self.has_gaps().then(|| self.compactor().compacted_end());
        let index = KeyIndex::open(config, self.reader(), compacted_end, &self.disk, &self.directory, resources)?;
        self.key_index = OpenKeyIndex(Some(Arc::clone(&index)));
        Ok(index)
    }

    /// Closes the log's key index, and removes its files.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn remove_key_index(&mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let _files = shared.lock_files();
        self.close_key_index();
        remove_runs(self.disk.io.as_ref(), &self.directory)?;
        self.key_index = OpenKeyIndex::default();
        Ok(())
    }

    pub(super) fn close_key_index(&self) {
        self.key_index().iter().for_each(|index| index.close());
    }

    /// Closes the key index before the records from `end` on are removed. The runs are removed too if they may list
    /// such records, because a follower can later get the same offsets again from a compacted log, without tombstones
    /// that the runs depend on. The caller holds the lock on the log's files.
    pub(super) fn truncate_key_index(&self, end: Offset) -> Result<(), Error> {
        self.close_key_index();
        if self.key_index().is_some_and(|index| index.flushed_end() <= end) {
            return Ok(());
        }
        remove_runs(self.disk.io.as_ref(), &self.directory)
    }
}
