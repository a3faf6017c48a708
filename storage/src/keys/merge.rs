//! Merges runs, so that a lookup has few files to search, and removes the entries of deleted records.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_types::Offset;

use super::KeyIndex;
use super::entry::Entry;
use super::run::{Cursor, LookupError, RemovedRecords, Run, next_key};
use super::run_writer::RunWriter;
use crate::Error;
use crate::files::segment_files::remove_if_there;
use crate::reader::ReadMode;

/// A run is merged with all later runs once they are together this many times as large. Four runs of equal size are
/// therefore merged, and each entry is rewritten about once for each fourfold growth of the index.
const GROWTH: u64 = 3;

/// A merge of neighbouring runs, which no other merge uses until this one is dropped.
#[derive(Debug)]
pub struct Merge {
    index: Arc<KeyIndex>,
    inputs: Vec<Arc<Run>>,
    removed: RemovedRecords,
    /// Whether the inputs start with the oldest run. Only then can a tombstone be removed, because an older run could
    /// have the value that it deletes.
    has_oldest: bool,
}

impl KeyIndex {
    /// Chooses the next runs to merge, if any are due and have at most `bytes_max` bytes. With `purges`, the entries of
    /// deleted records are removed even if they are few, because a key can be personal data.
    pub fn plan_merge(self: &Arc<Self>, removed: RemovedRecords, purges: bool, bytes_max: u64) -> Option<Merge> {
        let _writing = self.writing.lock();
        let runs = &self.tables.load().runs;
        let free = runs.iter().rposition(|run| run.is_merging.load(Ordering::Relaxed)).map_or(0, |busy| busy + 1);
        let bytes = |range: Range<usize>| runs[range].iter().map(|run| run.bytes).sum::<u64>();

        let outgrown = (free..runs.len()).filter(|first| GROWTH * runs[*first].bytes <= bytes(first + 1..runs.len()));
        let chosen = (outdated(runs, removed, purges).filter(|_| free == 0).into_iter())
            .chain(outgrown.map(|first| first..runs.len()))
            .find(|range| bytes(range.clone()) <= bytes_max && !self.is_closed())?;

        let inputs = runs[chosen.clone()].to_vec();
        inputs.iter().for_each(|run| run.is_merging.store(true, Ordering::Relaxed));
        Some(Merge { index: Arc::clone(self), inputs, removed, has_oldest: chosen.start == 0 })
    }
}

/// Selects the oldest runs for a rewrite, if compaction or retention has removed records that they list.
fn outdated(runs: &[Arc<Run>], now: RemovedRecords, purges: bool) -> Option<Range<usize>> {
    let oldest = &runs.first()?.footer;
    let before = oldest.removed;
    let below = |end: Offset| 0..runs.partition_point(|run| run.footer.offsets.start < end).max(1);
    if now.compacted_end > before.compacted_end || now.tombstone_horizon > before.tombstone_horizon {
        return Some(below(now.compacted_end.max(now.log_start)));
    }

    let trimmed = now.log_start.since(before.log_start);
    let kept = oldest.offsets.end.since(now.log_start);
    (trimmed > 0 && (purges || trimmed >= kept)).then(|| below(now.log_start))
}

impl Merge {
    /// Replaces the inputs by one run. Returns false if `stop` was set or the index was closed. Waits for the disk.
    ///
    /// # Errors
    /// [`Error::Io`], or [`Error::Corrupt`], after which the index is closed for a rebuild.
    pub fn run(self, stop: &AtomicBool) -> Result<bool, Error> {
        let index = &self.index;
        let [first, last] = [0, self.inputs.len() - 1].map(|place| &self.inputs[place]);
        let misplaced_end = self.inputs.iter().map(|run| run.footer.misplaced_end).fold(Offset::ZERO, Offset::max);
        let footer = index.footer(first.footer.offsets.start..last.footer.offsets.end, misplaced_end, self.removed);

        let write = |writer: &mut RunWriter<'_>| self.write(writer, stop);
        let written = index.write_run(footer, write, |tables, merged| {
            let start = tables.runs.partition_point(|run| run.footer.offsets.start < first.footer.offsets.start);
            tables.runs.splice(start..start + self.inputs.len(), [merged]);
        });
        match written {
            Ok(true) => {}
            Err(error) if error.is_damage() || error.is_missing() => {
                index.discard(&error.to_string());
                return Err(error);
            }
            unfinished => return unfinished,
        }

        for input in &self.inputs {
            input.close_file();
            remove_if_there(index.disk.io.as_ref(), &input.path)?;
        }
        Ok(true)
    }

    fn write(&self, writer: &mut RunWriter<'_>, stop: &AtomicBool) -> Result<(), LookupError> {
        let kept = self.inputs.iter().filter(|run| run.footer.offsets.end > self.removed.log_start);
        let mut cursors =
            kept.map(|run| run.seek(&[], Offset::ZERO, ReadMode::Blocking)).collect::<Result<Vec<_>, _>>()?;

        let mut key = Vec::new();
        // A deleted stream's name, and the offset of its tombstone. The keys of its producers come next.
        let mut deleted = (Vec::new(), Offset::ZERO);
        while next_key(&cursors, &mut key) {
            if stop.load(Ordering::Relaxed) || self.index.is_closed() {
                return Err(LookupError::NotReady);
            }
            if let Some(stream) = self.index.config.stream_of_producer(&key) {
                let start = if stream == deleted.0 { deleted.1 } else { Offset::ZERO };
                write_producer(&key, start, &mut cursors, writer)?;
            } else if let Some(tombstone) = self.write_key(&key, &mut cursors, writer)? {
                deleted.0.clone_from(&key);
                deleted.1 = tombstone;
            }
        }
        Ok(())
    }

    /// Writes the entries of one key that are still needed, and moves all cursors past the key. Returns the offset of
    /// the key's last tombstone.
    fn write_key(
        &self,
        key: &[u8],
        cursors: &mut [Cursor<'_>],
        writer: &mut RunWriter<'_>,
    ) -> Result<Option<Offset>, LookupError> {
        let RemovedRecords { log_start, compacted_end, tombstone_horizon } = self.removed;
        let keeps_history = self.index.config.mode.keeps_history();
        // In a history, a tombstone is always the key's first entry in its run.
        let is_deletion = |cursor: &Cursor<'_>| cursor.item_of(key).is_some_and(|item| item.first.is_tombstone());
        let deleted = if keeps_history { cursors.iter().rposition(is_deletion).unwrap_or(0) } else { 0 };
        let tombstones_from = if self.has_oldest { compacted_end.min(tombstone_horizon) } else { Offset::ZERO };
        let mut write = |entry: Entry| {
            let is_removed = entry.offset() < log_start || (entry.is_tombstone() && entry.offset() < tombstones_from);
            if is_removed { Ok(()) } else { writer.push(key, entry) }
        };

        let mut previous = None;
        let mut tombstone = None;
        for (place, cursor) in cursors.iter_mut().enumerate() {
            while let Some(item) = cursor.item_of(key) {
                for entry in item.entries().filter(|_| place >= deleted) {
                    tombstone = entry.is_tombstone().then(|| entry.offset()).or(tombstone);
                    // Compaction has removed a record if the key's next record is compacted too.
                    let supersedes = !keeps_history && entry.offset() < compacted_end;
                    previous.replace(entry).filter(|_| !supersedes).map_or(Ok(()), &mut write)?;
                }
                cursor.advance()?;
            }
        }
        previous.map_or(Ok(()), &mut write)?;
        writer.end_key();
        Ok(tombstone)
    }
}

/// Writes the last entry of a stream's producer, unless it is below `start`, and moves all cursors past the key.
fn write_producer(
    key: &[u8],
    start: Offset,
    cursors: &mut [Cursor<'_>],
    writer: &mut RunWriter<'_>,
) -> Result<(), LookupError> {
    let mut last = None;
    for cursor in cursors {
        last = cursor.skip_key(key)?.or(last);
    }
    last.filter(|last| last.offset() >= start).map_or(Ok(()), |last| writer.push(key, last))?;
    writer.end_key();
    Ok(())
}

impl Drop for Merge {
    fn drop(&mut self) {
        self.inputs.iter().for_each(|run| run.is_merging.store(false, Ordering::Relaxed));
    }
}
