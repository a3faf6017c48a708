//! Maintains a log's producer state: updates it on each append, saves it in the log's directory, and restores it at
//! startup.
//!
//! ```text
//!   headers of a log:   …deleted │ first segment ──────────────> active segment
//!   restored from:     <──────────── .idempotency ───┤ headers ──> log end
//! ```
//!
//! The `.idempotency` file spares recovery from reading batch headers, and is the only source of information about
//! deleted batches. The file is written whenever the log has grown by the file's size. It is also written before the
//! log deletes batches that the file does not yet cover.

use std::path::Path;
use std::sync::Arc;

use tidegate_types::{BatchHeader, Moment, Offset, SequencedBatch, limits};

use super::transactions::Replay;
use super::{MANIFEST_INTERVAL_BYTES, PartitionLog, ProducerFiles};
use crate::Error;
use crate::error::is_unreadable;
use crate::files::segment_files::{file_name, parse_file_name_of, remove_if_there};
use crate::io::{File, read_small, write_atomically};
use crate::producer_state::{HistoryCoverage, ProducerState, kafka_snapshot, state_file};
use crate::transactions::INDEX_SUFFIX;

/// The name of a file that is written before a log truncation. It holds the producer state of the records that the
/// truncation keeps, in the `.idempotency` format. The file is needed until that state has been saved in a regular
/// producer state file.
const SET_ASIDE_FILE: &str = "truncation-producers";

impl ProducerFiles {
    /// Whether the saved producer state includes all batches below `end`.
    fn covers(&self, end: Offset) -> bool {
        !self.is_outdated && self.saved.is_some_and(|saved| saved >= end)
    }
}

impl PartitionLog {
    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// Sets the log's clock, so that subsequent appends get `now` as their arrival time. Expires producers that have
    /// written nothing for `expiration_ms`.
    pub fn advance_producers(&mut self, now: Moment, expiration_ms: i64) {
        self.set_time(now);
        self.producers.advance(now, expiration_ms);
    }

    /// Forgets the oldest producers and idempotency keys until the rest takes at most `most` bytes of memory.
    pub fn keep_producer_bytes(&mut self, most: usize) {
        self.producers.keep_bytes(most);
    }

    /// Serializes the producer state in the `.idempotency` format, for a follower that cannot rebuild it from batches.
    pub fn export_producers(&self) -> Vec<u8> {
        state_file::encode(&self.producers)
    }

    /// Merges the output of the leader's [`PartitionLog::export_producers`] into the producer state, ignoring entries
    /// beyond this log's end, and saves the result. Returns false if `bytes` cannot be decoded.
    ///
    /// # Errors
    /// Same as [`PartitionLog::sync`].
    pub fn import_producers(&mut self, bytes: &[u8]) -> Result<bool, Error> {
        // The repair of an unfinished truncation would discard the imported state.
        self.check_poison()?;
        let Some(leaders) = state_file::decode(bytes, self.config.keys, self.now) else { return Ok(false) };
        self.producer_files.is_outdated |= self.producers.adopt(&leaders, self.log_end);
        if self.producer_files.is_outdated {
            self.sync()?;
            self.save_producers();
        }
        Ok(true)
    }

    /// Prepares a truncation by saving the producer state of the batches below `end` in a file that the truncation does
    /// not remove.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(super) fn set_producers_aside(&mut self, end: Offset) -> Result<(), Error> {
        let mut kept = ProducerState::new(self.config.keys, self.now);
        if !kept.adopt(&self.producers, end) {
            return self.remove_producers_set_aside();
        }

        let path = self.directory.join(SET_ASIDE_FILE);
        self.producer_files.is_set_aside = true;
        write_atomically(self.disk.io.as_ref(), &path, &state_file::encode(&kept)).map_err(Error::io("write", &path))
    }

    /// Removes the producer state file left by an earlier truncation. That file may describe records that are about to
    /// be truncated.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(super) fn remove_producers_set_aside(&mut self) -> Result<(), Error> {
        if self.producer_files.is_set_aside {
            let io = self.disk.io.as_ref();
            remove_if_there(io, &self.directory.join(SET_ASIDE_FILE))?;
            io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))?;
            self.producer_files.is_set_aside = false;
        }
        Ok(())
    }

    /// After a truncation has finished, moves the producer state from `truncation-producers` into a regular state file.
    /// If that fails, the next startup tries again. The log must be synced.
    pub(super) fn retire_producers_set_aside(&mut self) {
        if self.producer_files.is_set_aside && self.save_producers_again() {
            let _ = self.remove_producers_set_aside();
        }
    }

    pub(super) fn note_producers(&mut self, batches: &[SequencedBatch]) {
        for batch in batches {
            let [_, tail] = batch.parts();
            self.producers.note_batch(&batch.header, tail, HistoryCoverage::Whole);
            self.producer_files.bytes_since_saved += batch.len() as u64;
            self.producer_files.bytes_since_snapshot += batch.len() as u64;
        }
    }

    /// Saves the producer state at a segment roll. To limit I/O, the save is normally skipped if the bytes appended
    /// since the last save are fewer than the size of the state file. The state is always saved if it has changed
    /// without an append, or if all of the log's records have been deleted. The log must be synced.
    pub(super) fn save_producers_at_roll(&mut self) {
        if self.log_start() == self.log_end {
            // All records of the segment are deleted already, so the next startup removes it.
            self.save_producers();
        }
        self.save_grown_producers();
        if self.producer_files.bytes_since_snapshot >= kafka_snapshot::length(&self.producers) as u64 {
            self.write_snapshot();
        }
    }

    /// Saves the producer state if the bytes appended since the last save are at least the size of the state file. This
    /// rule keeps the saves from writing more bytes than the appends do, however small the segments are. The state is
    /// also saved if it has changed without an append. The log must be synced.
    pub(super) fn save_grown_producers(&mut self) {
        let _ = self.write_abort_indexes();
        let has_grown = self.producer_files.bytes_since_saved >= state_file::length(&self.producers) as u64;
        if has_grown || self.producer_files.is_outdated {
            self.save_producers();
        }
    }

    /// Saves the producer state after it has changed without an append. Returns whether the state is on disk. The log
    /// must be synced.
    pub(super) fn save_producers_again(&mut self) -> bool {
        self.producer_files.is_outdated = true;
        self.save_producers()
    }

    /// Saves the producer state as of the log end offset. Returns whether the state is on disk. The log must be synced.
    pub(super) fn save_producers(&mut self) -> bool {
        self.try_save_producers().is_ok()
    }

    fn try_save_producers(&mut self) -> Result<(), Error> {
        let end = self.log_end;
        assert!(self.synced_end == end, "the saved state is never ahead of the log");
        if self.producer_files.covers(end) || end == Offset::ZERO {
            return Ok(());
        }

        self.write_abort_indexes()?;
        self.write_producer_file(state_file::SUFFIX, &state_file::encode(&self.producers))?;
        self.producer_files.bytes_since_saved = 0;
        self.producer_files.is_outdated = false;
        if let Some(older) = self.producer_files.saved.replace(end).filter(|older| *older != end) {
            self.remove_producer_file(older, state_file::SUFFIX);
        }
        Ok(())
    }

    /// Saves the producer state before the segments below `end` are removed.
    ///
    /// # Errors
    /// [`Error::Io`] if the state could not be written, and the errors of [`PartitionLog::sync`].
    pub(super) fn save_producers_below(&mut self, end: Offset) -> Result<(), Error> {
        if self.producer_files.covers(end) {
            return Ok(());
        }
        // Sync first, because after a power cut a state file beyond the log end offset would be ignored.
        self.sync()?;
        self.try_save_producers()
    }

    /// Writes a producer snapshot in Kafka's format at the log end offset. The log must be synced.
    pub(super) fn write_snapshot(&mut self) {
        let end = self.log_end;
        if self.producer_files.snapshot == Some(end) || end == Offset::ZERO {
            return;
        }
        let bytes = kafka_snapshot::encode(&self.producers);
        if self.write_producer_file(kafka_snapshot::SUFFIX, &bytes).is_ok() {
            for unaligned in std::mem::take(&mut self.producer_files.unaligned) {
                self.remove_producer_file(unaligned, kafka_snapshot::SUFFIX);
            }
            self.producer_files.snapshot = Some(end);
            self.producer_files.bytes_since_snapshot = 0;
        }
    }

    fn write_producer_file(&self, suffix: &'static str, bytes: &[u8]) -> Result<(), Error> {
        let path = self.directory.join(file_name(self.log_end, suffix));
        let written = write_atomically(self.disk.io.as_ref(), &path, bytes);
        written
            .inspect_err(|error| tracing::warn!(path = %path.display(), %error, "could not save the producer state"))
            .map_err(Error::io("write", &path))
    }

    fn remove_producer_file(&self, at: Offset, suffix: &'static str) {
        let path = self.directory.join(file_name(at, suffix));
        if let Err(error) = remove_if_there(self.disk.io.as_ref(), &path) {
            tracing::warn!(%error, "could not remove an old producer state file; the next startup removes it");
        }
    }

    /// Restores the producer state from the saved file and the headers of later batches. Those batches get `now` as
    /// their arrival time, because headers do not store one.
    ///
    /// # Errors
    /// [`Error::Io`]. Damage is an error only in a log with transactions; other logs just lose some producer state.
    pub(crate) fn restore_producers(&mut self, was_compacted: bool, now: Moment) -> Result<(), Error> {
        let (saved, snapshots) = self.list_producer_files()?;
        let rules = self.config.keys;
        let mut transactions = None;
        for at in saved.iter().rev() {
            let path = self.directory.join(file_name(*at, state_file::SUFFIX));
            if let Some(producers) = self.read_producer_file(&path, |bytes| state_file::decode(bytes, rules, now))? {
                transactions = Some(std::mem::take(&mut *producers.transactions.write()));
                self.producers.become_like(producers);
                self.producer_files.saved = Some(*at);
                break;
            }
        }
        let found = self.producer_files.saved;
        for at in saved.into_iter().filter(|at| found != Some(*at)) {
            self.remove_producer_file(at, state_file::SUFFIX);
        }
        let segments = self.shared.segments.load_full();
        let from = found.unwrap_or(Offset::ZERO);
        let is_whole = segments.first().is_some_and(|first| first.base <= from) && (found.is_some() || !was_compacted);
        let past = if is_whole { HistoryCoverage::Whole } else { HistoryCoverage::Unknown };

        let mut replay = self.begin_replay(transactions, from)?;
        let read_bytes = self.read_headers(from, past, &mut replay)?;
        if replay.begin_again_if_outdated() {
            self.read_headers(self.log_end, past, &mut replay)?;
        }
        let is_rebuilt = replay.is_rebuilt();
        self.producers.set_transactions(replay.finish(self.log_end)?);

        self.producer_files.bytes_since_saved = read_bytes;
        self.producer_files.bytes_since_snapshot = read_bytes;
        for at in snapshots.iter().rev().filter(|at| **at > from) {
            let path = self.directory.join(file_name(*at, kafka_snapshot::SUFFIX));
            if let Some(entries) = self.read_producer_file(&path, kafka_snapshot::decode)? {
                self.producers.fill_up(entries);
                break;
            }
        }
        if self.producer_files.is_set_aside {
            let path = self.directory.join(SET_ASIDE_FILE);
            let kept = self.read_producer_file(&path, |bytes| state_file::decode(bytes, rules, now))?;
            if let Some(kept) = &kept {
                self.producers.adopt(kept, self.log_end);
            }

            // A repair may have shortened the log since, and other records will get the offsets that it has removed.
            if kept.is_none_or(|kept| kept.has_batch_from(self.log_end)) {
                self.set_producers_aside(self.log_end)?;
            }
        }
        self.producer_files.snapshot = snapshots.last().copied().filter(|at| *at == self.log_end);
        self.producer_files.unaligned =
            snapshots.into_iter().filter(|at| segments.iter().all(|segment| segment.base != *at)).collect();
        let _ = self.write_abort_indexes();
        if is_rebuilt {
            self.save_producers_again();
        } else if read_bytes > MANIFEST_INTERVAL_BYTES {
            // Save now, so that the next startup does not have to read these headers again.
            self.save_producers();
        }
        Ok(())
    }

    /// Lists the offsets of the producer state files (`.idempotency` and `.snapshot`), in order. Deletes the files
    /// beyond the log end offset, which describe records that the log no longer has.
    ///
    /// Also marks each aborted transaction index (`.txnindex`) as stale, until recovery has checked it.
    fn list_producer_files(&mut self) -> Result<(Vec<Offset>, Vec<Offset>), Error> {
        let io = self.disk.io.as_ref();
        let mut saved = Vec::new();
        let mut snapshots = Vec::new();
        let mut has_removed = false;
        for entry in io.list(&self.directory).map_err(Error::io("list", &self.directory))? {
            let of = |suffix| parse_file_name_of(&entry.name, suffix);
            self.producer_files.stale_indexes.extend(of(INDEX_SUFFIX));
            self.producer_files.is_set_aside |= entry.name == SET_ASIDE_FILE;
            let is_temporary = of("idempotency.tmp").or(of("snapshot.tmp")).or(of("txnindex.tmp")).is_some()
                || entry.name.strip_suffix(".tmp") == Some(SET_ASIDE_FILE);
            match (of(state_file::SUFFIX), of(kafka_snapshot::SUFFIX)) {
                (Some(at), _) if at <= self.log_end => saved.push(at),
                (_, Some(at)) if at <= self.log_end => snapshots.push(at),
                (None, None) if !is_temporary => {}
                _ => {
                    remove_if_there(io, &self.directory.join(&entry.name))?;
                    has_removed = true;
                }
            }
        }
        if has_removed {
            io.sync_dir(&self.directory).map_err(Error::io("sync directory", &self.directory))?;
        }
        saved.sort_unstable();
        snapshots.sort_unstable();
        Ok((saved, snapshots))
    }

    /// Reads and decodes a file. `None` if it is damaged.
    fn read_producer_file<T>(&self, path: &Path, decode: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>, Error> {
        let decoded = match read_small(self.disk.io.as_ref(), path) {
            Err(error) if !is_unreadable(&error) => return Err(Error::io("read", path)(error)),
            bytes => bytes.ok().flatten().and_then(|bytes| decode(&bytes)),
        };
        if decoded.is_none() {
            tracing::warn!(path = %path.display(), "the file is damaged; the producer state is rebuilt from the log");
        }
        Ok(decoded)
    }

    /// Updates the producer state from all batch headers starting at `from`, including batches below the log start
    /// offset that are still in a segment file. Also passes the batches to `replay`, which rebuilds the transaction
    /// state. Returns the total size of the batches.
    fn read_headers(&mut self, from: Offset, mut past: HistoryCoverage, replay: &mut Replay) -> Result<u64, Error> {
        let start = from.min(replay.end());
        let segments = self.shared.segments.load_full();
        let mut bytes = 0;
        for (i, segment) in segments.iter().enumerate() {
            let end = segments.get(i + 1).map_or(self.log_end, |next| next.base);
            if end <= start {
                continue;
            }
            let producers = &mut self.producers;
            let read = segment.open().and_then(|opened| {
                let begin = opened.index.lookup(start.get().saturating_sub(segment.base.get()));
                bytes += segment.bytes() - begin;
                let note = |header: &BatchHeader, position, front: &[u8]| {
                    replay.note(segment, header, position, front);
                    if header.last_offset() >= from {
                        producers.note_batch(header, front, past);
                    }
                };
                each_header(&opened.file, begin, segment.bytes(), note).map_err(Error::io("read", &segment.path))
            });
            match read {
                Err(error) if error.is_damage() => {
                    tracing::error!(
                        %error,
                        "could not read producer state from a segment; retries of its batches may create duplicates"
                    );
                    past = HistoryCoverage::Unknown;
                    replay.note_damage(error);
                }
                read => read?,
            }
        }
        if past == HistoryCoverage::Unknown {
            self.producers.miss();
        }
        Ok(bytes)
    }
}

fn damaged(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, why)
}

/// Calls `visit` with the header, position and leading bytes of each batch between two file positions. The leading
/// bytes are enough to hold a whole transaction marker. Most other record data is not read.
fn each_header(
    file: &Arc<dyn File>,
    from: u64,
    to: u64,
    mut visit: impl FnMut(&BatchHeader, u64, &[u8]),
) -> std::io::Result<()> {
    const WINDOW_BYTES: usize = 64 << 10;
    const FRONT_BYTES: usize = 256;
    let mut window = vec![0; WINDOW_BYTES];
    let mut begins = from;
    let mut length = 0;
    let mut position = from;
    while position < to {
        let in_window = usize::try_from(position - begins).map_err(std::io::Error::other)?;
        let needed = if begins + (length as u64) < to { FRONT_BYTES } else { limits::BATCH_HEADER_BYTES };
        if in_window + needed > length {
            begins = position;
            length = usize::try_from((to - position).min(WINDOW_BYTES as u64)).map_err(std::io::Error::other)?;
            crate::io::read_exact_at(file.as_ref(), &mut window[..length], position).map_err(|error| {
                match error.kind() {
                    std::io::ErrorKind::UnexpectedEof => damaged(error),
                    _ => error,
                }
            })?;
            if length < limits::BATCH_HEADER_BYTES {
                return Err(damaged("the last batch is cut off"));
            }
            continue;
        }
        let header = BatchHeader::parse(&window[in_window..length]).map_err(damaged)?;
        visit(&header, position, &window[in_window..length.min(in_window + header.total_bytes())]);
        position += header.total_bytes() as u64;
    }
    Ok(())
}
