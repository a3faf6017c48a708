//! The writer's side of a partition's log. Writes take `&mut self`, so there is only one writer; any number of threads
//! can read through [`LogReader`].
//!
//! When an append returns, its batches are written: they survive a process crash, but not necessarily a machine crash.
//! When [`PartitionLog::sync`] returns, all records below [`PartitionLog::synced_end`] are on disk, and so are the
//! directory entries of their files. After [`PartitionLog::sync_in_journal`], the latest of these records may be
//! durable only in the journal.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::{LeaderEpoch, Moment, Offset, SequencedBatch};

use self::ends::LogEnds;
use self::truncate_files::Truncation;
use crate::Error;
use crate::error::is_full;
use crate::files::checkpoint::LogCheckpoints;
use crate::files::leader_epochs::LeaderEpochs;
use crate::journal::LogKey;
use crate::keys::OpenKeyIndex;
use crate::producer_state::ProducerState;
use crate::reader::LogReader;
use crate::segment::arrivals::LogClock;
use crate::segment::disk::Disk;
use crate::segment::file_limit::FilePermit;
use crate::segment::list::SegmentList;
use crate::segment::manifest::ManifestEntry;
use crate::segment::{ActiveSegment, Segment};

mod clock;
mod config;
mod detached_sync;
pub(crate) mod ends;
mod first_records;
mod journaled;
mod key_index;
mod open_file;
mod producer_state;
pub mod recovery;
mod replace_segments;
mod replicate;
mod retention;
mod rewrite_segment;
mod roll;
mod transactions;
mod trim;
mod truncate;
pub(crate) mod truncate_files;

pub use config::LogConfig;
#[cfg(test)]
pub(crate) use detached_sync::DetachedSync;
pub use replace_segments::ReplacedSegments;
pub use retention::{ExpiredSegments, RetentionHold, RetentionPolicy};
pub use trim::RemovedSegments;
pub(crate) use trim::without_trimmed;

/// The state of a log after recovery. All of its data is synced.
pub(crate) struct Recovered {
    pub(crate) sealed: Vec<Arc<Segment>>,
    pub(crate) active: ActiveSegment,
    /// The sealed segments' entries in `segment-checkpoint`, the file that lets recovery skip scanning synced data.
    pub(crate) manifest: Vec<ManifestEntry>,
    /// The active segment's entry in `segment-checkpoint`, which describes its synced part.
    pub(crate) active_entry: Option<ManifestEntry>,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
}

/// Caches two facts about the checkpoint files: whether they already record that this log exists, and whether they
/// record that it has had records. Asking the checkpoints each time could block, because a checkpoint is locked while
/// it is being written.
#[derive(Debug)]
struct SavedState {
    /// Whether a checkpoint shows that the log exists.
    existence: bool,
    /// Whether a checkpoint shows that the log has had records.
    records: bool,
}

/// The log of one partition. [`crate::Store::open_log`] opens it.
#[derive(Debug)]
pub struct PartitionLog {
    disk: Disk,
    directory: PathBuf,
    config: LogConfig,
    /// The segment that receives appends. `None` only after an attempt to empty the log ([`PartitionLog::begin_at`])
    /// has failed partway.
    active: Option<ActiveSegment>,
    /// Lets the log keep the active segment's file open between operations.
    file_permit: Option<FilePermit>,
    shared: Arc<SegmentList>,
    /// The current time, as last given to the log. It is recorded as the arrival time of subsequent appends.
    now: Moment,
    log_end: Offset,
    synced_end: Offset,
    /// The synced length of the active segment. Valid only while the log has unsynced records.
    synced_bytes: u64,
    /// The offset up to which pending background syncs will make the log durable; `None` once the log is synced that
    /// far.
    detached_end: Option<Offset>,
    /// The written and synced end offsets, shared with the code that writes the node's checkpoints.
    ends: Arc<LogEnds>,
    checkpoints: LogCheckpoints,
    /// The sealed segments' entries in `segment-checkpoint`, the file that lets recovery skip scanning synced data.
    manifest: Vec<ManifestEntry>,
    /// The active segment's entry in `segment-checkpoint`, which describes its synced part.
    active_entry: Option<ManifestEntry>,
    /// The active segment's length at the last attempt to list it as synced in `segment-checkpoint`. The next attempt
    /// is due when the segment has grown by 64 MiB.
    recorded_bytes: u64,
    saved: SavedState,
    journal: JournalUse,
    epochs: LeaderEpochs,
    producers: ProducerState,
    producer_files: ProducerFiles,
    key_index: OpenKeyIndex,
    /// Whether the producer state must be reloaded, because it includes records that are no longer in the log.
    must_reload_producers: bool,
    /// Whether a failed compaction may have left a `.log.swap` file on disk that the log does not use.
    has_abandoned_swap: bool,
    /// The offset gaps in the leader's log for which this follower has already truncated its own log. If the follower
    /// reaches a gap while it has an open transaction, compaction on the leader may have removed that transaction's
    /// marker. The follower then truncates and fetches the transaction again. This list prevents a second truncation
    /// for the same gap.
    passed_gaps: Vec<Range<Offset>>,
    /// A truncation that failed partway and must still be completed.
    truncation: Option<Truncation>,
    /// The error that made the log reject writes; `None` while the log is writable.
    poisoned: Option<String>,
}

/// Each time the active segment has grown by this many bytes, the log saves the segment's synced length in
/// `segment-checkpoint`. Recovery does not scan the data up to the saved length. After the process is killed, recovery
/// therefore scans little more than this many bytes per log.
const MANIFEST_INTERVAL_BYTES: u64 = 64 << 20;

/// Tracks the batches that a log has written, or is about to write, to the journal (write-ahead log).
#[derive(Debug, Default)]
struct JournalUse {
    /// The log's id in the journal (write-ahead log); `None` during recovery.
    key: Option<LogKey>,
    /// The unsynced batches that wait to be copied to the journal (write-ahead log). Empty if they cannot use the
    /// journal.
    staged: Vec<SequencedBatch>,
    staged_bytes: u64,
    /// Whether the journal (write-ahead log) may have batches of this log that are not yet synced in the segment file.
    is_unsettled: bool,
}

impl JournalUse {
    fn stage(&mut self, batches: &[SequencedBatch], bytes: u64) {
        self.staged.extend_from_slice(batches);
        self.staged_bytes += bytes;
    }

    fn clear_staged(&mut self) {
        self.staged = Vec::new();
        self.staged_bytes = 0;
    }
}

/// Tracks the files in which a log saves its producer state.
#[derive(Debug, Default)]
struct ProducerFiles {
    /// The offset of the latest producer state file (`.idempotency`), which covers all batches below that offset.
    saved: Option<Offset>,
    /// Whether the producer state has changed without an append. Recovery cannot rebuild such a change from the log.
    is_outdated: bool,
    /// The bytes appended to the log since the producer state file (`.idempotency`) was written.
    bytes_since_saved: u64,
    snapshot: Option<Offset>,
    bytes_since_snapshot: u64,
    /// The offsets of the producer snapshots (`.snapshot` files) that were not taken at a segment boundary.
    unaligned: Vec<Offset>,
    /// The base offsets of the segments whose aborted transaction index (`.txnindex`) must be rewritten or removed.
    stale_indexes: BTreeSet<Offset>,
    /// Whether the file `truncation-producers` may exist.
    is_set_aside: bool,
}

impl PartitionLog {
    pub(crate) fn new(
        disk: Disk,
        directory: PathBuf,
        config: LogConfig,
        recovered: Recovered,
        checkpoints: LogCheckpoints,
        now: Moment,
    ) -> Self {
        let Recovered { sealed: mut segments, active, manifest, active_entry, epochs, log_start, log_end } = recovered;
        segments.push(Arc::clone(active.shared()));
        let ends = Arc::new(LogEnds::default());
        ends.set(log_end, log_end);
        let shared = Arc::new(SegmentList::new(segments, log_start, LogClock::new(now)));
        shared.epochs.store(Arc::new(epochs.clone()));
        let mut producers = ProducerState::new(config.keys, now);
        producers.transactions = Arc::clone(&shared.transactions);
        Self {
            disk,
            directory,
            config,
            synced_bytes: active.bytes(),
            detached_end: None,
            active: Some(active),
            file_permit: None,
            shared,
            now,
            log_end,
            synced_end: log_end,
            ends,
            saved: SavedState { existence: checkpoints.high_watermark.find().is_some(), records: false },
            checkpoints,
            manifest,
            recorded_bytes: active_entry.map_or(0, |entry| entry.bytes),
            active_entry,
            journal: JournalUse::default(),
            epochs,
            producers,
            producer_files: ProducerFiles::default(),
            key_index: OpenKeyIndex::default(),
            must_reload_producers: false,
            has_abandoned_swap: false,
            passed_gaps: Vec::new(),
            truncation: None,
            poisoned: None,
        }
    }

    /// The directory of the log's files.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The first offset that can be read.
    pub fn log_start(&self) -> Offset {
        self.shared.log_start()
    }

    /// The next offset to be assigned.
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// All records below this offset are on the disk, in their segment or in the journal (write-ahead log).
    pub fn synced_end(&self) -> Offset {
        self.synced_end
    }

    /// The last checkpointed high watermark, clamped to the log's offset range.
    pub fn saved_high_watermark(&self) -> Offset {
        self.checkpoints.high_watermark.get().min(self.log_end).max(self.log_start())
    }

    /// Sets the log end offset and the synced end offset. The synced end offset must not decrease. A truncation can
    /// remove synced records, so it sets both offsets without calling this function.
    fn set_ends(&mut self, log_end: Offset, synced_end: Offset) {
        assert!(synced_end >= self.synced_end, "only a truncation removes synced records");
        assert!(synced_end <= log_end, "only records in the log are synced");
        assert!(self.log_start() <= synced_end, "records are synced before they are deleted");

        self.log_end = log_end;
        self.synced_end = synced_end;
        self.ends.set(log_end, synced_end);
        self.detached_end.take_if(|end| *end <= synced_end || synced_end == log_end);
        if synced_end == log_end {
            self.journal.clear_staged();
        }
    }

    pub(crate) fn ends(&self) -> &Arc<LogEnds> {
        &self.ends
    }

    /// Whether offsets may be missing in the sealed segments, because the log was compacted.
    pub fn has_gaps(&self) -> bool {
        self.checkpoints.first_dirty.find().is_some()
    }

    /// A reader that any number of threads can use.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    /// Changes the configs, beginning with the next append.
    pub fn set_config(&mut self, config: LogConfig) {
        if std::mem::replace(&mut self.config, config) == config {
            return;
        }
        self.producers.set_rules(config.keys);
        if let Some(active) = &mut self.active {
            active.set_index_interval(config.index_interval_bytes);
        }
    }

    /// Saves durably that leader epoch `epoch` starts at the log end offset. Does nothing if the epoch is already
    /// saved. A new leader calls this before its first append.
    ///
    /// # Errors
    /// [`Error::Io`]; the epoch has not begun then.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> Result<(), Error> {
        if self.epochs.latest() != Some(epoch) {
            let mut epochs = self.epochs.clone();
            epochs.begin(epoch, self.log_end);
            epochs.write(self.disk.io.as_ref(), &self.directory)?;
            self.epochs = epochs;
            self.publish_epochs();
        }
        Ok(())
    }

    /// Returns the end offset of leader epoch `asked`, like [`PartitionLog::epoch_end`], but as if this replica had
    /// already started to lead in epoch `current` ([`PartitionLog::begin_epoch`]). Writes nothing.
    pub fn epoch_end_as_leader(&self, current: LeaderEpoch, asked: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let mut epochs = self.epochs.clone();
        epochs.begin(current, self.log_end);
        epochs.end_of(asked, self.log_end)
    }

    fn publish_epochs(&self) {
        self.shared.epochs.store(Arc::new(self.epochs.clone()));
    }

    /// Appends all batches or none. Their offsets begin at [`PartitionLog::log_end`] and have no gaps.
    ///
    /// # Errors
    /// [`Error::Io`] if the disk is full or the process is out of file descriptors; nothing was written, and the log
    /// remains writable. Any other failure returns [`Error::Poisoned`], and so do all later writes.
    pub fn append(&mut self, batches: &[SequencedBatch]) -> Result<(), Error> {
        self.check_poison()?;
        assert!(self.truncation.is_none(), "recovery would remove records that follow an unfinished truncation");
        let end = end_of(batches, self.log_end);
        let bytes: u64 = batches.iter().map(|batch| batch.len() as u64).sum();
        self.disk.free_space.take(bytes)?;
        self.save_existence()?;
        self.open_file()?;
        self.roll_if_needed(bytes, end)?;
        self.bound_unsynced(bytes)?;
        let is_journaled = self.fits_journal(bytes);
        let active = self.active.as_mut().ok_or_else(no_active_segment)?;
        if self.synced_end == self.log_end {
            self.synced_bytes = active.bytes();
        }
        let may_prepare = self.config.syncs_each_append && !is_journaled && self.file_permit.is_some();
        let segment_bytes = may_prepare.then_some(self.config.segment_bytes);
        // If the disk has space for the batches but not for the preallocated zeros, write only the batches.
        let prepares = segment_bytes
            .is_some_and(|most| self.disk.free_space.has(active.prepared_by(bytes, most)).unwrap_or(false));
        if let Err(source) = active.write(batches, segment_bytes.filter(|_| prepares)) {
            let is_full = is_full(&source);
            if is_full {
                self.disk.free_space.was_full();
            } else {
                // Record the arrival even if the write fails, because some batches may still be in the file after a
                // power cut.
                active.shared().arrivals.note(self.now.wall.millis());
            }
            let path = active.shared().path.clone();
            // A rejected append must not be in the log after a power cut.
            let undone = active.cut_to_end().and_then(|()| if is_full { active.sync() } else { Ok(()) });
            let error = Error::Io { action: "append to", path: path.clone(), source };
            return Err(match undone {
                Ok(()) if is_full => error,
                Err(source) if is_full => self.poison(&Error::Io { action: "undo an append to", path, source }),
                _ => self.poison(&error),
            });
        }
        active.shared().arrivals.note(self.now.wall.millis());
        self.disk.free_space.was_written();
        if is_journaled {
            self.journal.stage(batches, bytes)
        } else {
            self.journal.clear_staged()
        }
        self.set_ends(end, self.synced_end);
        self.note_producers(batches);
        self.note_transactions(batches);
        if let Some(index) = self.key_index() {
            index.note_append(batches);
        }
        Ok(())
    }

    /// Makes all appended records durable in their segment, including records that are already durable in the journal
    /// (write-ahead log).
    ///
    /// # Errors
    /// After a failed sync, the log rejects writes. The sync is not retried, because the kernel may have dropped the
    /// data that it could not write, and a later sync could then succeed although that data is not on disk.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.check_poison()?;
        if self.synced_end == self.log_end && !self.journal.is_unsettled {
            return Ok(());
        }
        self.sync_active()?;
        if self.active.as_ref().is_some_and(|active| active.bytes() >= self.recorded_bytes + MANIFEST_INTERVAL_BYTES) {
            self.record_active();
        }
        Ok(())
    }

    fn sync_active(&mut self) -> Result<(), Error> {
        let active = self.active.as_mut().ok_or_else(no_active_segment)?;
        if let Err(source) = active.sync() {
            let path = active.shared().path.clone();
            return Err(self.poison(&Error::Io { action: "sync", path, source }));
        }
        self.set_ends(self.log_end, self.log_end);
        self.save_first_records();
        self.settled();
        Ok(())
    }

    /// Syncs the log and saves its state, so that the next startup does not have to scan it. Returns the log end
    /// offset.
    ///
    /// # Errors
    /// Same as [`PartitionLog::sync`].
    pub fn close(mut self) -> Result<Offset, Error> {
        let saved = self.save_all();
        self.active.into_iter().for_each(|active| active.abandon(&self.disk));
        saved
    }

    fn save_all(&mut self) -> Result<Offset, Error> {
        self.finish_active()?;
        self.save_arrivals();
        self.save_producers();
        self.write_snapshot();
        let is_recorded = self.active.as_ref().is_some_and(|active| active.bytes() == self.recorded_bytes);
        if let Some(active) = self.active.as_ref().filter(|_| !is_recorded) {
            let entry = active.write_indexes(self.disk.io.as_ref(), self.log_end)?;
            self.write_manifest(Some(entry))?;
        }
        Ok(self.synced_end)
    }

    /// Whether the log accepts writes. After a failed write or sync it does not, until [`PartitionLog::repair`]
    /// succeeds.
    pub fn is_writable(&self) -> bool {
        self.poisoned.is_none()
    }

    /// Returns the error that made the log reject writes, or `None` if the log is writable.
    pub fn failure(&self) -> Option<&str> {
        self.poisoned.as_deref()
    }

    fn check_poison(&self) -> Result<(), Error> {
        match &self.poisoned {
            None => Ok(()),
            Some(reason) => Err(Error::Poisoned { reason: reason.clone() }),
        }
    }

    /// Makes the log reject further writes after a failed write or sync. Returns [`Error::Poisoned`], which tells the
    /// caller that the records may or may not have been written. This error is returned even if the cause is a full
    /// disk, because the kernel may accept a write and report the lack of space only at the sync.
    fn poison(&mut self, error: &Error) -> Error {
        self.disk.suspects.add(self.disk.io.as_ref(), &self.directory);
        self.close_to_writes(error)
    }

    /// Makes the log reject further writes. Unlike [`PartitionLog::poison`], does not create the `sync-failed` file,
    /// which tells recovery to rewrite the last segment.
    fn close_to_writes(&mut self, error: &Error) -> Error {
        tracing::error!(
            directory = %self.directory.display(), %error,
            "the log rejects writes until its last segment has been rewritten"
        );
        let reason = error.to_string();
        self.poisoned = Some(reason.clone());
        Error::Poisoned { reason }
    }
}

/// Returns the offset after the last of `batches`. Panics unless the batches start at `log_end` and have no offset
/// gaps, because the caller is responsible for assigning consecutive offsets.
fn end_of(batches: &[SequencedBatch], log_end: Offset) -> Offset {
    batches.iter().fold(log_end, |expected, batch| {
        assert!(batch.header.first_offset() == expected, "batches begin at the log's end and have no gaps");
        batch.header.last_offset().next()
    })
}

fn no_active_segment() -> Error {
    Error::Poisoned { reason: "the log has no active segment".to_owned() }
}

#[cfg(test)]
mod tests;
