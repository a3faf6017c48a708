//! Opens the journal at startup, and replays it for all logs or for a single log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tidegate_types::{Offset, TopicPartition};

use super::checkpoint::{self, Checkpoint};
use super::frame::LogKey;
use super::replay::{Mode, Target, log_directories, no_directory, replay};
use super::state::{JournaledLog, Phase, State};
use super::{DIRECTORY, Journal};
use crate::Error;
use crate::files::partition_metadata::partition_of;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::Io;

/// The maximum number of threads that sync segments after the journal is replayed at startup.
const SYNC_THREADS_MAX: usize = 8;
/// The minimum number of segments per thread when segments are synced in parallel after the journal is replayed.
const SEGMENTS_PER_THREAD: usize = 16;

/// Appends repair advice for the operator to the error about a damaged journal.
fn with_advice(error: Error, root: &Path) -> Error {
    let Error::Corrupt { path, position, reason } = error else { return error };
    let advice = "Any partition may lack its last records. To keep the remaining data, run: tidegate log repair";
    Error::Corrupt { path, position, reason: format!("{reason}.\n  {advice} {}", root.display()) }
}

impl Journal {
    /// Reads the checkpoint of the journal in the data directory `root`.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the checkpoint is damaged or lost; [`Error::Io`].
    pub(crate) fn open(io: Arc<dyn Io>, root: &Path, suspects: Arc<SuspectSegments>) -> Result<Self, Error> {
        let directory = root.join(DIRECTORY);
        let checkpoint = Checkpoint::read(io.as_ref(), &directory).map_err(|error| with_advice(error, root))?;
        let checkpoint = checkpoint.ok_or_else(|| with_advice(checkpoint::lost(&directory), root))?;
        // The last process may have been killed before this sync.
        io.sync_dir(&directory).map_err(Error::io("sync directory", &directory))?;
        let phase = if checkpoint.files == 0 { Phase::Empty } else { Phase::Closed };
        Ok(Self {
            io,
            directory,
            suspects,
            checkpoint: Mutex::new(checkpoint),
            state: Mutex::new(State { phase, logs: HashMap::new(), failure: None }),
            frame: Mutex::default(),
            maintenance: Mutex::default(),
            is_accepting: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            wake: OnceLock::new(),
        })
    }

    /// Creates the directory and the checkpoint of an empty journal, unless they exist.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn create(io: &dyn Io, root: &Path) -> Result<(), Error> {
        let directory = root.join(DIRECTORY);
        io.create_dir_all(&directory).map_err(Error::io("create", &directory))?;
        io.sync_dir(root).map_err(Error::io("sync directory", root))?;
        match io.length(&directory.join(checkpoint::FILE)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Checkpoint::default().write(io, &directory),
            found => found.and_then(|_| io.sync_dir(&directory)).map_err(Error::io("sync directory", &directory)),
        }
    }

    /// Replays the journal (write-ahead log) into the logs in `root`, and syncs them. Runs before any log is opened.
    /// Returns the offset up to which each log is now synced.
    ///
    /// If the replay fails for one log, its records stay in the journal so that [`Journal::replay_log`] can retry.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if part of the journal is lost; [`Error::Io`] if the journal cannot be read.
    pub(crate) fn replay_all(&self, root: &Path) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let checkpoint = self.checkpoint.lock();
        if checkpoint.files == 0 {
            return Ok(BTreeMap::new());
        }
        let directories = log_directories(self.io.as_ref(), root)?;
        let mut ends = BTreeMap::new();
        let mut completed = 0;
        let mut replayed = BTreeSet::new();
        let mut is_complete = false;

        // The journal can have records of more logs than the process can open at once.
        while !is_complete {
            is_complete = true;
            let mut room = (self.io.open_files_max() / 2).max(1);
            let mut open = |log| {
                is_complete &= room > 0 || replayed.contains(&log);
                (room > 0 && replayed.insert(log)).then(|| {
                    room -= 1;
                    directories.get(&log).map_or_else(|| Err(no_directory(root, log)), |found| self.target(found))
                })
            };
            let pass = replay(self.io.as_ref(), &self.directory, &checkpoint, &mut open)?;
            if let Some(lost) = pass.lost_frames.into_iter().next() {
                return Err(with_advice(lost, root));
            }

            let mut logs =
                Vec::from_iter(pass.logs.into_iter().map(|(log, target)| (log, target.and_then(Target::into_whole))));
            self.sync_all(&mut logs);
            for (log, target) in logs {
                let directory = directories.get(&log).cloned();
                match &target {
                    Ok(target) => {
                        ends.extend(directory.as_deref().and_then(partition_of).map(|tp| (tp, target.end)));
                        completed += usize::from(target.first_missing.is_some());
                    }
                    Err(error) => {
                        tracing::warn!(%error, "could not replay the journal into a log; the journal keeps its records")
                    }
                }
                self.state.lock().logs.insert(log, JournaledLog { directory, unsettled: target.err().map(|_| 0) });
            }
        }
        tracing::info!(partitions = ends.len(), completed, "replayed the journal");
        Ok(ends)
    }

    /// Empties the journal after a replay, if all its batches are now synced in their segments. If that fails, journal
    /// maintenance retries later.
    pub(crate) fn finish_replay(&self) {
        if let Err(error) = self.empty_if_settled() {
            tracing::warn!(%error, "the journal was not emptied after its replay; the node will retry");
        }
    }

    /// Replays the journal into one log that is not open, and syncs the log.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if its batches in the journal are damaged or do not fit the log; [`Error::Io`].
    pub(crate) fn replay_log(&self, log: LogKey, directory: &Path) -> Result<(), Error> {
        if let Some(target) = self.replay_into(log, self.target(directory)?)? {
            self.sync(&target)?;
        }
        self.state.lock().logs.entry(log).and_modify(|log| log.directory = Some(directory.to_owned()));
        self.settled(log);
        Ok(())
    }

    /// Writes one log's batches from the journal into the file `target`, without syncing it. Returns `None` if the
    /// journal has no batches of that log.
    ///
    /// # Errors
    /// Same as [`Journal::replay_log`].
    pub(crate) fn replay_into(&self, log: LogKey, target: Target) -> Result<Option<Target>, Error> {
        // The lock keeps files from being freed during the read. Frames that are written concurrently may appear to
        // follow lost frames, which is harmless because they contain no groups of this log.
        let checkpoint = self.checkpoint.lock();
        let mut target = Some(target);
        let mut open = |key| target.take_if(|_| key == log).map(Ok);
        replay(self.io.as_ref(), &self.directory, &checkpoint, &mut open)?
            .logs
            .remove(&log)
            .map(|target| target?.into_whole())
            .transpose()
    }

    fn target(&self, directory: &Path) -> Result<Target, Error> {
        let mode = if self.suspects.contains(self.io.as_ref(), directory)? { Mode::Rewrite } else { Mode::Complete };
        Target::last_segment(self.io.as_ref(), directory, mode)
    }

    fn sync(&self, target: &Target) -> Result<(), Error> {
        target.sync(self.io.as_ref(), &self.suspects)
    }

    fn sync_all(&self, logs: &mut [(LogKey, Result<Target, Error>)]) {
        let sync_each = |logs: &mut [(LogKey, Result<Target, Error>)]| {
            for (_, log) in logs {
                if let Some(error) = log.as_ref().ok().and_then(|target| self.sync(target).err()) {
                    *log = Err(error);
                }
            }
        };
        let mut chunks = logs.chunks_mut(logs.len().div_ceil(SYNC_THREADS_MAX).max(SEGMENTS_PER_THREAD));
        std::thread::scope(|scope| {
            let own = chunks.next();
            chunks.for_each(|chunk| drop(scope.spawn(|| sync_each(chunk))));
            own.into_iter().for_each(sync_each);
        });
    }
}
