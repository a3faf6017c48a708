//! A consistent view of a key index for one query, which tells the outcome of each record's transaction.

use std::ops::ControlFlow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_types::Offset;

use super::entry::Entry;
use super::memtable::Memtable;
use super::run::LookupError;
use super::{KeyIndex, Tables};
use crate::reader::ReadMode;
use crate::transactions::AbortedList;

/// How far a query may read. Take these offsets before the query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadableEnds {
    /// No transaction is open below this offset.
    pub last_stable: Offset,
    /// Records and transaction markers at or above this offset are ignored.
    pub high_watermark: Offset,
}

pub(super) struct Snapshot {
    pub(super) tables: Arc<Tables>,
    pub(super) ends: ReadableEnds,
    pub(super) log_start: Offset,
    pub(super) mode: ReadMode,
    aborted: AbortedList,
}

impl KeyIndex {
    /// Runs `query` on a snapshot, and repeats it if a merge has removed one of its files.
    pub(super) fn query<T>(
        &self,
        ends: ReadableEnds,
        mode: ReadMode,
        query: impl Fn(&Snapshot) -> Result<T, LookupError>,
    ) -> Result<T, LookupError> {
        loop {
            // The log forgets an abort only after its entries were flushed or trimmed, so the aborts are read first.
            let aborted = self.log.shared.outcomes().aborted;
            let tables = self.tables.load_full();
            if tables.active.read().offsets.end < ends.high_watermark {
                return Err(LookupError::NotReady);
            }

            let snapshot = Snapshot { tables, ends, log_start: self.log.log_start(), mode, aborted };
            match query(&snapshot) {
                _ if self.is_closed() => return Err(LookupError::NotReady),
                Err(LookupError::Failed(_)) if !Arc::ptr_eq(&snapshot.tables, &self.tables.load()) => {}
                Err(LookupError::Failed(error)) if error.is_damage() || error.is_missing() => {
                    self.discard(&error.to_string());
                    return Err(LookupError::NotReady);
                }
                result => return result,
            }
        }
    }
}

impl Snapshot {
    /// Passes a key's entries below `end` in the memtables to `visit`, the latest first, each with its producer id if
    /// it is transactional. Entries of aborted transactions and of trimmed records are left out.
    pub(super) fn visit_memtables(
        &self,
        key: &[u8],
        end: Offset,
        mut visit: impl FnMut(Entry, Option<i64>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.tables.memtables().try_for_each(|table| {
            let table: &Memtable = &table.read();
            let entries = table.find(key).into_iter().flat_map(|slot| table.entries(slot));
            let mut entries =
                entries.skip_while(|entry| entry.offset() >= end).take_while(|entry| entry.offset() >= self.log_start);
            entries.try_for_each(|entry| match table.producer_of(entry) {
                Some(id) if self.aborted.has(id, entry.offset()) => ControlFlow::Continue(()),
                producer_id => visit(entry, producer_id),
            })
        })
    }

    /// Finds the transactions that are open at the high watermark and have records of the key. Returns each one's
    /// producer id with the offset of its first such record.
    pub(super) fn open_transactions(&self, key: &[u8]) -> Vec<(i64, Offset)> {
        let ReadableEnds { last_stable, high_watermark } = self.ends;
        let mut open: Vec<(i64, Offset)> = Vec::new();
        if last_stable >= high_watermark {
            return open;
        }

        // The latest memtable is locked during the visit, so the markers are looked up afterwards.
        let mut undecided = Vec::new();
        let _ = self.visit_memtables(key, high_watermark, |entry, producer_id| {
            if entry.offset() < last_stable {
                return ControlFlow::Break(());
            }
            undecided.extend(producer_id.map(|id| (id, entry.offset())));
            ControlFlow::Continue(())
        });

        for (id, offset) in undecided {
            let marker = self.tables.memtables().find_map(|table| table.read().last_marker(id, high_watermark));
            if marker.is_none_or(|marker| marker < offset) {
                open.retain(|(other, _)| *other != id);
                open.push((id, offset));
            }
        }
        open
    }

    /// The offset up to which a key can be read: its first record in an open transaction, or the high watermark.
    pub(super) fn readable_end(&self, key: &[u8]) -> Offset {
        self.open_transactions(key).into_iter().map(|(_, first)| first).fold(self.ends.high_watermark, Offset::min)
    }

    /// Passes a key's entries below `end` to `visit`, the latest first, until `visit` breaks.
    pub(super) fn visit_backwards(
        &self,
        key: &[u8],
        mut end: Offset,
        mut visit: impl FnMut(Entry) -> ControlFlow<()>,
    ) -> Result<(), LookupError> {
        if self.visit_memtables(key, end, |entry, _| visit(entry)).is_break() {
            return Ok(());
        }

        for run in self.tables.runs.iter().rev().take_while(|run| run.footer.offsets.end > self.log_start) {
            loop {
                let entries = run.entries_below(key, end, self.mode)?;
                let Some(first) = entries.first() else { break };
                end = first.offset();
                if entries.into_iter().rev().any(|entry| entry.offset() < self.log_start || visit(entry).is_break()) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// A key's last entry below `end`.
    pub(super) fn last_entry(&self, key: &[u8], end: Offset) -> Result<Option<Entry>, LookupError> {
        let mut last = None;
        self.visit_backwards(key, end, |entry| {
            last = Some(entry);
            ControlFlow::Break(())
        })?;
        Ok(last)
    }
}
