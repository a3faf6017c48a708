//! The journal is a write-ahead log that lets one sync make the small appends of many logs durable.
//!
//! An append is first written to its segment. Its batches are then copied into the journal as a *group*. The groups of
//! several logs form one *frame*, and only the journal is synced. A log is *settled* once its segment is synced too, so
//! that it no longer depends on the journal. At startup, before any log is opened, a *replay* writes the groups into
//! the segments that lack them. The replay skips groups that have been *voided*, that is, marked as obsolete.
//! `docs/decisions/durability.md` has the reasons and the measurements.
//!
//! | rule | why |
//! |---|---|
//! | a group is written to its segment before the journal | a replay must not restore records rejected by a full disk |
//! | a group starts where its log's synced records end | a replay must not leave a gap |
//! | a file is reused only after its logs are settled and the checkpoint has moved on | it may hold the only copy |
//! | a log is settled and its groups are voided before truncation or removal | a replay would overwrite other records |
//! | the journal is emptied only when all logs are settled | a log that fails to open keeps its records for repair |
//! | an emptied journal's files are removed before it is opened again | they may hold copies of deleted records |
//!
//! While the journal is off, full or closed, each log syncs its own segment.
//!
//! | module | subject |
//! |---|---|
//! | `frame`, `checkpoint`, `files` | the formats, and reading them |
//! | `ring`, `state` | where frames go, and which logs need them |
//! | `maintenance` | creating, freeing and emptying files |
//! | `replay`, `start` | writing groups into segments |

pub(crate) mod checkpoint;
pub(crate) mod files;
mod frame;
mod maintenance;
pub(crate) mod replay;
mod ring;
mod start;
mod state;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_types::SequencedBatch;

use self::checkpoint::Checkpoint;
pub use self::frame::{Entry, LogKey};
use self::frame::{FRAME_BYTES_MAX, frame_bytes};
use self::ring::file_of;
use self::state::{JournaledLog, Phase, State};
use crate::Error;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::Io;

/// The journal's directory in the data directory.
pub const DIRECTORY: &str = "journal";

/// Appends of this size or more bypass the journal (write-ahead log), because writing them twice would cost more than
/// syncing the segment.
pub(crate) const GROUP_BYTES_MAX: u64 = 64 << 10;

/// Consecutive batches of one log, already written to their segment but not yet durable. The journal (write-ahead log)
/// stores them as one unit.
#[derive(Debug)]
pub(crate) struct Group<'a> {
    pub(crate) entry: Entry,
    pub(crate) batches: &'a [SequencedBatch],
    /// The log's directory.
    pub(crate) directory: &'a Path,
    /// The log's compaction deadline, within which the journal's copy must be erased too.
    pub(crate) deadline: Option<Duration>,
}

/// The state of the journal (write-ahead log) that is reported to operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalStatus {
    /// Whether the journal accepts appends.
    pub is_accepting: bool,
    /// The number of journal bytes that recovery would replay after a crash.
    pub used_bytes: u64,
}

/// The write-ahead log of a data directory. It lets one sync make the small appends of many partitions durable.
pub struct Journal {
    io: Arc<dyn Io>,
    directory: PathBuf,
    suspects: Arc<SuspectSegments>,
    /// The last checkpoint that was written. The lock is held while the checkpoint is written and while the journal's
    /// files are read.
    checkpoint: Mutex<Checkpoint>,
    /// The journal's in-memory state. This lock is never held during I/O.
    state: Mutex<State>,
    /// The buffer in which the next journal write (a frame) is encoded. Its lock allows only one write at a time.
    frame: Mutex<Vec<u8>>,
    /// Held while journal files are created, freed or emptied, so that only one thread does this at a time.
    maintenance: Mutex<()>,
    /// Whether the journal accepts appends. This is a copy of [`State::is_accepting`] that can be read without a lock.
    is_accepting: AtomicBool,
    is_stopped: AtomicBool,
    wake: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Journal").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Journal {
    /// Registers a callback that is invoked, on any thread, when the journal may need attention: logs must sync their
    /// segments (see [`Journal::due`]), journal files must be created or freed, or [`Journal::deadline`] has changed.
    /// Only the first registration has an effect.
    pub fn on_work(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.wake.set(Box::new(wake));
    }

    /// The logs whose segments must now be synced with [`PartitionLog::sync`](crate::PartitionLog::sync), so that the
    /// journal does not fill up.
    pub fn due(&self) -> Vec<LogKey> {
        self.state.lock().due()
    }

    /// The shortest compaction deadline of all records that the journal has accepted since it was opened. To meet it,
    /// call [`Journal::close`] in time.
    pub fn deadline(&self) -> Option<Duration> {
        self.state.lock().open()?.deadline
    }

    /// Stops accepting appends, and makes all logs with records in the journal [due](Journal::due). Once they are
    /// synced, maintenance removes the journal's files, and opens it again with new ones.
    pub fn close(&self) {
        self.change(|state| {
            if state.open().is_some() {
                state.phase = Phase::Closed;
            }
        });
    }

    pub fn status(&self) -> JournalStatus {
        let mut state = self.state.lock();
        JournalStatus {
            is_accepting: state.is_accepting(),
            used_bytes: state.open().map_or(0, |open| open.ring.used_bytes()),
        }
    }

    /// Whether the journal (write-ahead log) currently accepts appends. This is only a hint, because the journal can
    /// fill up or close before the next append.
    pub(crate) fn is_accepting(&self) -> bool {
        self.is_accepting.load(Ordering::Relaxed)
    }

    /// Applies `change` to the journal's state, and wakes the journal's maintenance task if there is now work for it.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let summary = |state: &State| (state.is_accepting(), state.needs_maintenance());
        let before = summary(&state);
        let result = change(&mut state);
        let (is_accepting, needs_maintenance) = summary(&state);
        self.is_accepting.store(is_accepting, Ordering::Relaxed);
        drop(state);
        if needs_maintenance && (is_accepting, needs_maintenance) != before {
            self.wake();
        }
        result
    }

    fn wake(&self) {
        if let Some(wake) = self.wake.get() {
            wake();
        }
    }

    /// Writes batches to the journal (write-ahead log) in one write, and syncs the journal. Each of `groups` holds the
    /// batches of one log. The groups are taken in order, for as long as they fit.
    ///
    /// Returns how many groups are now durable. This is 0 if the first group is too large, the journal is full or
    /// closed, or the write fails. The data of a failed write may still have reached the disk, so the logs in that
    /// write are marked as having batches in the journal, just as after a successful write.
    pub(crate) fn commit(&self, groups: &[Group<'_>]) -> usize {
        let mut frame = self.frame.lock();
        let reserved = self.change(|state| {
            let open = state.open()?;
            let (count, bytes) = one_frame(groups, FRAME_BYTES_MAX.min(open.ring.file_bytes()))?;
            let place = open.ring.reserve(bytes);
            open.is_full = place.is_none();
            let place = place?;
            let deadline = groups[..count].iter().filter_map(|group| group.deadline).chain(open.deadline).min();
            let has_new_deadline = std::mem::replace(&mut open.deadline, deadline) != deadline;
            let id = open.id;
            let file = Arc::clone(&open.files[file_of(place.file_seq)]);
            for group in &groups[..count] {
                let new = || JournaledLog { directory: Some(group.directory.to_owned()), unsettled: None };
                state.logs.entry(group.entry.log).or_insert_with(new).unsettled.get_or_insert(place.file_seq);
            }
            Some((count, place, id, file, has_new_deadline))
        });
        let Some((count, place, id, file, has_new_deadline)) = reserved else { return 0 };
        if place.position == 0 || has_new_deadline {
            self.wake();
        }
        frame::encode(&mut frame, id, place.number, groups[..count].iter().map(|group| (group.entry, group.batches)));
        let Err(source) = file.write_all_at(&[&frame], place.position).and_then(|()| file.sync_data()) else {
            return count;
        };
        let error = Error::Io {
            action: "write and sync",
            path: files::path_of(&self.directory, file_of(place.file_seq)),
            source,
        };
        tracing::error!(%error, "the journal is closed; each partition syncs its own file until the journal has been opened again");
        self.change(|state| (state.phase, state.failure) = (Phase::Closed, Some(error)));
        0
    }

    /// Records that a log's segment is synced, so that the log no longer needs its batches in the journal.
    pub(crate) fn settled(&self, log: LogKey) {
        let mut state = self.state.lock();
        let was_unsettled = state.logs.get_mut(&log).is_some_and(|log| log.unsettled.take().is_some());
        let frees_files = was_unsettled && !state.is_accepting();
        drop(state);
        if frees_files {
            self.wake();
        }
    }

    /// Whether the journal (write-ahead log) has batches of this log that may not be synced in the log's segment.
    pub(crate) fn is_unsettled(&self, log: LogKey) -> bool {
        self.state.lock().logs.get(&log).is_some_and(|log| log.unsettled.is_some())
    }

    /// Invalidates the batches that some logs have in the journal (write-ahead log), so that recovery does not replay
    /// them. `is_void` receives each log's key and directory, and returns true to invalidate its batches.
    ///
    /// # Errors
    /// [`Error::Io`]. A replay may then still apply the batches.
    pub(crate) fn void(&self, is_void: impl Fn(LogKey, Option<&Path>) -> bool) -> Result<(), Error> {
        let mut checkpoint = self.checkpoint.lock();
        let (logs, next_frame) = {
            let state = self.state.lock();
            let logs = state.logs.iter().filter(|(key, log)| is_void(**key, log.directory.as_deref()));
            (logs.map(|(key, _)| *key).collect::<Vec<_>>(), state.next_frame())
        };
        if logs.is_empty() {
            return Ok(());
        }
        self.save(&mut checkpoint, |checkpoint| checkpoint.voided.extend(logs.iter().map(|log| (*log, next_frame))))?;
        self.change(|state| logs.iter().for_each(|log| drop(state.logs.remove(log))));
        self.wake();
        Ok(())
    }

    /// Applies `change` to the journal's checkpoint, and writes it to disk. After an error, the checkpoint in memory is
    /// unchanged, and the file may hold either the old or the new version.
    fn save(&self, checkpoint: &mut Checkpoint, change: impl FnOnce(&mut Checkpoint)) -> Result<(), Error> {
        let mut changed = checkpoint.clone();
        change(&mut changed);
        changed.write(self.io.as_ref(), &self.directory)?;
        *checkpoint = changed;
        Ok(())
    }
}

/// Counts how many of `groups`, taken in order, fit into one journal write of at most `bytes_max` bytes. A group holds
/// the batches of one log. Returns the count and the write's size, or `None` if no group fits.
fn one_frame(groups: &[Group<'_>], bytes_max: u64) -> Option<(usize, u64)> {
    let sizes = groups.iter().zip(1..).scan(0, |data_bytes, (group, count)| {
        *data_bytes += u64::from(group.entry.bytes);
        Some((count, frame_bytes(count as u64, *data_bytes)))
    });
    sizes.take_while(|(_, bytes)| *bytes <= bytes_max).last()
}

#[cfg(test)]
mod tests;
