//! The journal: one sync makes the small appends of many logs durable.
//!
//! An append is first written to its segment. Then its batches are copied into a frame of the journal, together with
//! those of other logs, and only the journal is synced. A log is *settled* when its segment is synced as well. A start
//! replays the journal before it opens a log. `docs/decisions/one-journal.md` has the reasons and the measurements.
//!
//! | rule | why |
//! |---|---|
//! | a group is in its segment before it is in a frame | records that a full disk has refused never come back |
//! | a group begins at its log's synced end | a replay leaves no gap |
//! | a file is written again only after its logs are settled and the checkpoint says so | it may hold the only copy |
//! | a log is settled, and its groups are void, before it is cut or removed | a replay would overwrite other records |
//! | the journal is emptied only when all logs are settled | a log that fails to open keeps its records for repair |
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

/// A group of this size or more is synced in its own segment: writing it twice would cost more than the sync.
pub(crate) const GROUP_BYTES_MAX: u64 = 64 << 10;

/// Batches that are in their segment and wait for a sync.
#[derive(Debug)]
pub(crate) struct Group<'a> {
    pub(crate) entry: Entry,
    pub(crate) batches: &'a [SequencedBatch],
    /// The log's directory.
    pub(crate) directory: &'a Path,
}

/// What operators see of the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalStatus {
    /// Whether it takes appends.
    pub is_accepting: bool,
    /// The bytes that a start would replay.
    pub used_bytes: u64,
}

/// The journal of a data directory.
pub struct Journal {
    io: Arc<dyn Io>,
    directory: PathBuf,
    suspects: Arc<SuspectSegments>,
    /// The checkpoint as it was last written. Held while it is written, and while frames are read.
    checkpoint: Mutex<Checkpoint>,
    /// Never held during I/O.
    state: Mutex<State>,
    /// The buffer of the frame that is being written. One frame is written at a time.
    frame: Mutex<Vec<u8>>,
    /// Held during the maintenance.
    maintenance: Mutex<()>,
    /// [`State::is_accepting`], for appends.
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
    /// Sets the function that is called, on any thread, when [`Journal::due`] or the maintenance may have work. Only
    /// the first one counts.
    pub fn on_work(&self, wake: impl Fn() + Send + Sync + 'static) {
        let _ = self.wake.set(Box::new(wake));
    }

    /// The logs that have to be settled, by [`PartitionLog::sync`](crate::PartitionLog::sync), so that the journal does
    /// not get full.
    pub fn due(&self) -> Vec<LogKey> {
        self.state.lock().due()
    }

    /// The current state.
    pub fn status(&self) -> JournalStatus {
        let mut state = self.state.lock();
        JournalStatus {
            is_accepting: state.is_accepting(),
            used_bytes: state.open().map_or(0, |open| open.ring.used_bytes()),
        }
    }

    /// Whether the next group will probably get a place.
    pub(crate) fn is_accepting(&self) -> bool {
        self.is_accepting.load(Ordering::Relaxed)
    }

    /// Changes the state, and wakes up the maintenance if the change gives it work.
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

    /// Writes and syncs one frame with the first of the groups. Returns how many of them are durable now. With 0, the
    /// first group is too large, or the journal is full or closed.
    ///
    /// The logs of all groups that were tried count as not settled, because a failed write may be on the disk.
    pub(crate) fn commit(&self, groups: &[Group<'_>]) -> usize {
        let mut frame = self.frame.lock();
        let reserved = self.change(|state| {
            let open = state.open()?;
            let (count, bytes) = one_frame(groups, FRAME_BYTES_MAX.min(open.ring.file_bytes()))?;
            let place = open.ring.reserve(bytes);
            open.is_full = place.is_none();
            let place = place?;
            let id = open.id;
            let file = Arc::clone(&open.files[file_of(place.file_seq)]);
            for group in &groups[..count] {
                let new = || JournaledLog { directory: Some(group.directory.to_owned()), unsettled: None };
                state.logs.entry(group.entry.log).or_insert_with(new).unsettled.get_or_insert(place.file_seq);
            }
            Some((count, place, id, file))
        });
        let Some((count, place, id, file)) = reserved else { return 0 };
        if place.position == 0 {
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

    /// Notes that a log's segment is synced.
    pub(crate) fn settled(&self, log: LogKey) {
        let mut state = self.state.lock();
        let was_unsettled = state.logs.get_mut(&log).is_some_and(|log| log.unsettled.take().is_some());
        let frees_files = was_unsettled && !state.is_accepting();
        drop(state);
        if frees_files {
            self.wake();
        }
    }

    /// Whether the journal has groups that the log's segment may lack.
    pub(crate) fn is_unsettled(&self, log: LogKey) -> bool {
        self.state.lock().logs.get(&log).is_some_and(|log| log.unsettled.is_some())
    }

    /// Makes sure that no replay uses the groups that some logs have so far. `is_void` gets each log that has groups,
    /// and its directory.
    ///
    /// # Errors
    /// [`Error::Io`]. The groups may still count.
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

    /// Writes the changed checkpoint. After an error the old one stays in memory, and either may be on the disk.
    fn save(&self, checkpoint: &mut Checkpoint, change: impl FnOnce(&mut Checkpoint)) -> Result<(), Error> {
        let mut changed = checkpoint.clone();
        change(&mut changed);
        changed.write(self.io.as_ref(), &self.directory)?;
        *checkpoint = changed;
        Ok(())
    }
}

/// How many of the first groups fit a frame of at most `bytes_max` bytes, and the size of this frame. `None` if none
/// fits.
fn one_frame(groups: &[Group<'_>], bytes_max: u64) -> Option<(usize, u64)> {
    let sizes = groups.iter().zip(1..).scan(0, |data_bytes, (group, count)| {
        *data_bytes += u64::from(group.entry.bytes);
        Some((count, frame_bytes(count as u64, *data_bytes)))
    });
    sizes.take_while(|(_, bytes)| *bytes <= bytes_max).last()
}

#[cfg(test)]
mod tests;
