//! Writes memtables to disk, and installs new runs.
//!
//! A run is written under a temporary name, synced and renamed. The directory is synced before the run counts as
//! flushed, because compaction then removes records from which the run could have been rebuilt.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;
use tidegate_types::Offset;

use super::load::run_name;
use super::memtable::Memtable;
use super::page::PagePointer;
use super::run::{Footer, LookupError, RemovedRecords, Run};
use super::run_writer::RunWriter;
use super::{KeyIndex, Tables};
use crate::Error;
use crate::files::segment_files::remove_if_there;
use crate::io::temporary_of;

/// A memtable is flushed after this many bytes of the log at the latest, because a restart reads them again.
const LOG_BYTES_MAX: u64 = 64 << 20;

impl KeyIndex {
    /// Whether the memtable has become large enough for [`KeyIndex::freeze`].
    pub fn is_flush_due(&self) -> bool {
        let tables = self.tables.load();
        let active = tables.active.read();
        active.log_bytes >= LOG_BYTES_MAX || self.resources.is_flush_due(active.memory())
    }

    /// Whether the memtable has entries of a sealed segment, which compaction must leave alone until they are flushed.
    pub fn delays_compaction(&self) -> bool {
        let sealed_end = self.log.segments().last().map_or(Offset::ZERO, |active| active.base);
        let offsets = self.tables.load().active.read().offsets.clone();
        offsets.start < sealed_end && sealed_end <= offsets.end
    }

    /// Starts a new memtable, so that the current one can be flushed. Does nothing if the current one is empty, or if
    /// an earlier one still waits for its flush.
    pub fn freeze(&self) {
        let _writing = self.writing.lock();
        let tables = self.tables.load();
        let offsets = tables.active.read().offsets.clone();
        if tables.frozen.is_none() && !offsets.is_empty() {
            let active = Arc::new(RwLock::new(Memtable::new(offsets.end, &self.resources)));
            let frozen = Some(Arc::clone(&tables.active));
            self.tables.store(Arc::new(Tables { runs: tables.runs.clone(), frozen, active }));
        }
    }

    /// The end of the memtable that waits for its flush, if there is one.
    pub fn frozen_end(&self) -> Option<Offset> {
        self.tables.load().frozen.as_ref().map(|frozen| frozen.read().offsets.end)
    }

    /// Writes the frozen memtable as a run, if it ends at or below `last_stable`. Returns whether it did. Only one
    /// thread may call this at a time. Waits for the disk.
    ///
    /// # Errors
    /// [`Error::Io`]. The memtable stays, so the flush can be repeated.
    pub fn flush(&self, last_stable: Offset) -> Result<bool, Error> {
        let Some(frozen) = self.tables.load().frozen.clone() else { return Ok(false) };
        let table = frozen.read();
        if table.offsets.end > last_stable {
            return Ok(false);
        }

        // Retention forgets an abort only after it has raised the log start, so the log start is read second.
        let aborted = self.log.shared.outcomes().aborted.batches_in(table.offsets.clone());
        let log_start = self.log.log_start();
        let removed = RemovedRecords { log_start, compacted_end: Offset::ZERO, tombstone_horizon: Offset::ZERO };
        let write = |writer: &mut RunWriter<'_>| {
            let mut kept = Vec::new();
            for slot in table.sorted_slots() {
                for entry in table.entries(slot).take_while(|entry| entry.offset() >= log_start) {
                    if table.producer_of(entry).is_some_and(|id| aborted.has(id, entry.offset())) {
                        continue;
                    }
                    kept.push(entry.with_transaction(false));
                    if self.config.mode.keeps_history() && entry.is_tombstone() {
                        break;
                    }
                }

                kept.drain(..).rev().try_for_each(|entry| writer.push(table.key(slot), entry))?;
                writer.end_key();
            }
            Ok(())
        };

        let footer = self.footer(table.offsets.clone(), table.misplaced_end, removed);
        self.write_run(footer, write, |tables, run| {
            tables.runs.push(run);
            tables.frozen = None;
        })
    }

    pub(super) fn footer(&self, offsets: Range<Offset>, misplaced_end: Offset, removed: RemovedRecords) -> Footer {
        Footer {
            generation: self.config.generation,
            mode: self.config.mode,
            last_epoch: self.log.epoch_at(offsets.end.saturating_sub(1)),
            offsets,
            misplaced_end,
            removed,
            root: PagePointer::default(),
            height: 0,
        }
    }

    /// Creates a run with the entries that `write` supplies, and lets `install` put it into the index. Returns false if
    /// the index was closed meanwhile, or if `write` returned [`LookupError::NotReady`].
    pub(super) fn write_run(
        &self,
        mut footer: Footer,
        write: impl FnOnce(&mut RunWriter<'_>) -> Result<(), LookupError>,
        install: impl FnOnce(&mut Tables, Arc<Run>),
    ) -> Result<bool, Error> {
        let io = self.disk.io.as_ref();
        let path = self.directory.join(run_name(footer.offsets.start, self.resources.new_id()));
        let temporary = temporary_of(&path);
        let create = || {
            let mut writer = RunWriter::create(&self.disk, &temporary)?;
            write(&mut writer)?;
            let bytes = writer.finish(&mut footer)?;

            // A truncation closes the index and removes its runs under this lock.
            let _files = self.log.shared.lock_files();
            if self.is_closed() {
                return Err(LookupError::NotReady);
            }
            io.rename(&temporary, &path).map_err(Error::io("rename", &temporary))?;
            io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))?;

            let _writing = self.writing.lock();
            let mut tables = Tables::clone(&self.tables.load());
            install(&mut tables, Run::new(path.clone(), footer, bytes, &self.disk.io, &self.resources));
            self.tables.store(Arc::new(tables));
            Ok(())
        };

        let Err(error) = create() else { return Ok(true) };
        // A file that cannot be removed now is removed when the index is opened again.
        let _ = remove_if_there(io, &temporary).and_then(|()| remove_if_there(io, &path));
        match error {
            LookupError::Failed(error) if !self.is_closed() => Err(error),
            _ => Ok(false),
        }
    }
}
