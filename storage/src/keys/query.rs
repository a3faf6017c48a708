//! The queries for one key: the offsets of its records for a reader, and its end for a conditional append.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};
use tidegate_types::Offset;

use super::KeyIndex;
use super::entry::Entry;
use super::run::LookupError;
use super::snapshot::{ReadableEnds, Snapshot};
use crate::reader::ReadMode;

/// Selects some of a key's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyWindow {
    /// The first records at or after this offset.
    From(Offset),
    /// The last records.
    Last,
}

/// The result of [`KeyIndex::find`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyOffsets {
    /// The offsets of the selected records, in ascending order. Compaction may have removed some of them from the log.
    pub offsets: Vec<Offset>,
    /// The offset at which a reader continues after these records.
    pub next: Offset,
    /// The offset up to which the key can be read: its first record in an open transaction, or the high watermark.
    pub readable_end: Offset,
    /// The offset after the key's last readable record; 0 if there is none, or if that record is a tombstone.
    pub key_end: Offset,
}

/// The state of a key at the end of the log, against which a conditional append is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyState {
    /// The offset after the key's last record that is not aborted; 0 if there is none, or if it is a tombstone.
    pub key_end: Offset,
    /// The producer ids of the open transactions that have records of the key.
    pub open_producers: Vec<i64>,
}

impl KeyIndex {
    /// Finds up to `count` of a key's committed and non-transactional records.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn find(
        &self,
        key: &[u8],
        window: KeyWindow,
        count: usize,
        ends: ReadableEnds,
        mode: ReadMode,
    ) -> Result<KeyOffsets, LookupError> {
        // No record has a producer's key, or the empty key.
        let key = if self.config.stream_of_producer(key).is_some() { &[] } else { key };
        self.query(ends, mode, |snapshot| {
            let readable_end = snapshot.readable_end(key);
            let key_end = snapshot.last_entry(key, readable_end)?.map_or(Offset::ZERO, Entry::key_end);
            let mut offsets = match window {
                KeyWindow::From(from) => self.first_offsets(snapshot, key, from..readable_end, count + 1)?,
                KeyWindow::Last => self.last_offsets(snapshot, key, readable_end, count)?,
            };

            let next = offsets.get(count).copied().unwrap_or(readable_end);
            offsets.truncate(count);
            Ok(KeyOffsets { offsets, next, readable_end, key_end })
        })
    }

    /// Looks up a key's state after all records in the log, which must not be written meanwhile.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn state(&self, key: &[u8], mode: ReadMode) -> Result<KeyState, LookupError> {
        let last_stable = self.log.shared.transactions.read().decided_end();
        let ends = ReadableEnds { last_stable, high_watermark: self.log_end() };
        self.query(ends, mode, |snapshot| {
            Ok(KeyState {
                key_end: snapshot.last_entry(key, ends.high_watermark)?.map_or(Offset::ZERO, Entry::key_end),
                open_producers: snapshot.open_transactions(key).into_iter().map(|(id, _)| id).collect(),
            })
        })
    }

    fn hides_earlier(&self, entry: Entry) -> bool {
        self.config.mode.keeps_history() && entry.is_tombstone()
    }

    fn last_offsets(
        &self,
        snapshot: &Snapshot,
        key: &[u8],
        end: Offset,
        count: usize,
    ) -> Result<Vec<Offset>, LookupError> {
        let mut offsets = Vec::new();
        snapshot.visit_backwards(key, end, |entry| {
            offsets.push(entry.offset());
            if offsets.len() >= count || self.hides_earlier(entry) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;

        offsets.truncate(count);
        offsets.reverse();
        Ok(offsets)
    }

    fn first_offsets(
        &self,
        snapshot: &Snapshot,
        key: &[u8],
        within: std::ops::Range<Offset>,
        count: usize,
    ) -> Result<Vec<Offset>, LookupError> {
        let from = within.start.max(snapshot.log_start);
        let mut recent = VecDeque::new();
        let in_memtables = snapshot.visit_memtables(key, within.end, |entry, _| {
            if entry.offset() < from {
                return ControlFlow::Break(());
            }
            recent.push_front(entry.offset());
            recent.truncate(count);
            if self.hides_earlier(entry) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });

        // Find the runs that have the key, back to its last deletion. A tombstone is then the first entry in its run.
        let mut cursors = Vec::new();
        let runs = snapshot.tables.runs.iter().rev().filter(|_| in_memtables.is_continue());
        for run in runs.take_while(|run| run.footer.offsets.end > from) {
            if run.entries_below(key, within.end, snapshot.mode)?.is_empty() {
                continue;
            }
            let cursor = run.seek(key, from, snapshot.mode)?;
            let is_deletion = cursor.item_of(key).is_some_and(|item| self.hides_earlier(item.first));
            cursors.push(cursor);
            if is_deletion {
                break;
            }
        }

        let mut offsets = Vec::new();
        for mut cursor in cursors.into_iter().rev() {
            while let Some(item) = cursor.item_of(key).filter(|_| offsets.len() < count) {
                offsets.extend(item.entries().map(Entry::offset).filter(|offset| (from..within.end).contains(offset)));
                cursor.advance()?;
            }
        }
        offsets.extend(recent);
        Ok(offsets)
    }
}
