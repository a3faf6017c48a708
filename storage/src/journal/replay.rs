//! Replays the journal (write-ahead log): writes its batches into the segments that lack them. Replay is idempotent.
//!
//! Only a log's last segment is written to. Each earlier segment was synced before the next was created, and compaction
//! may have changed it since.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::Offset;

use super::checkpoint::Checkpoint;
use super::files::{Frame, read_frames};
use super::frame::{LogKey, StoredGroup};
use crate::Error;
use crate::files::partition_metadata::partition_ids;
use crate::files::segment_files::{file_name, parse_file_name};
use crate::files::suspect_segments::SuspectSegments;
use crate::io::{File, Io, read_exact_at};

/// The maximum number of bytes that a journal replay buffers for one log. The buffered bytes are then compared with the
/// segment and written.
const RUN_BYTES_MAX: usize = 256 << 10;
/// The maximum number of bytes that a replay buffers for all logs together.
const WAITING_BYTES_MAX: usize = 16 << 20;

/// What a replay of the journal (write-ahead log) does with a segment: only check for missing batches, write the
/// missing batches, or write all of the journal's batches again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The replay writes nothing. It only detects which of the journal's batches the segment lacks.
    Check,
    /// The replay writes only those of the journal's batches that the segment lacks.
    Complete,
    /// Writes all of the journal's batches, even those that the segment seems to have, because after a failed sync the
    /// page cache may show bytes that are not on the disk.
    Rewrite,
}

/// The segment that a replay writes to, which is the last segment of its log. The replay itself does not sync it.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
    /// The offset after the last batch replayed from the journal.
    pub(crate) end: Offset,
    /// The position of the first byte that was in the journal but missing from the segment file.
    pub(crate) first_missing: Option<u64>,
    base: Offset,
    mode: Mode,
    /// The length of the segment file, including all batches replayed so far.
    length: u64,
    /// Consecutive batches from the journal, buffered until they are compared with the segment file.
    run: Vec<u8>,
    /// The position in the segment file at which the batches buffered in `run` belong.
    run_position: u64,
    stop: Option<Stop>,
}

/// Why the replay skipped the rest of a log's batches in the journal.
#[derive(Debug)]
struct Stop {
    /// The number of the frame (journal write) with the damaged batches, if damage stopped the replay.
    frame: Option<u64>,
    error: Error,
}

impl Target {
    /// Prepares to replay the journal into an open segment file.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn new(path: PathBuf, file: Arc<dyn File>, base: Offset, mode: Mode) -> Result<Self, Error> {
        let length = file.len().map_err(Error::io("read the length of", &path))?;
        Ok(Self {
            path,
            file,
            end: Offset::ZERO,
            first_missing: None,
            base,
            mode,
            length,
            run: Vec::new(),
            run_position: 0,
            stop: None,
        })
    }

    /// Opens the last segment in a log's directory, so that the journal can be replayed into it.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if there is none; [`Error::Io`].
    pub(crate) fn last_segment(io: &dyn Io, directory: &Path, mode: Mode) -> Result<Self, Error> {
        let entries = io.list(directory).map_err(Error::io("list", directory))?;
        let Some(base) = entries.iter().filter_map(|entry| parse_file_name(&entry.name)).max() else {
            let reason = "the journal has records of this log, but the log has no segment".to_owned();
            return Err(Error::Corrupt { path: directory.to_owned(), position: 0, reason });
        };
        let path = directory.join(file_name(base, "log"));
        let file = io.open(&path).map_err(Error::io("open", &path))?;
        Self::new(path, file, base, mode)
    }

    fn add(&mut self, frame: &Frame<'_>, group: &StoredGroup<'_>) -> Result<(), Error> {
        let entry = group.entry;
        if entry.segment < self.base || self.stop.is_some() {
            return Ok(());
        }
        if entry.segment > self.base || entry.position > self.length {
            let reason = format!(
                "the journal continues the log at offset {}, but synced records before it are lost",
                entry.first
            );
            let error = Error::Corrupt { path: self.path.clone(), position: self.length, reason };
            self.stop = Some(Stop { frame: None, error });
            return Ok(());
        }
        let found;
        let data = if group.is_whole() {
            group.data
        } else {
            found = self.read(entry.position, group.data.len())?;
            if !(StoredGroup { data: &found, ..*group }).is_whole() {
                let reason = format!(
                    "the records from offset {} on of {} are damaged in the journal",
                    entry.first,
                    self.path.display()
                );
                let error = Error::Corrupt { path: frame.path.to_owned(), position: frame.position, reason };
                self.stop = Some(Stop { frame: Some(frame.number), error });
                return Ok(());
            }
            &found
        };
        if self.run_position + self.run.len() as u64 != entry.position || self.run.len() >= RUN_BYTES_MAX {
            self.write_run()?;
            self.run_position = entry.position;
        }
        self.run.extend_from_slice(data);
        self.length = self.length.max(entry.position + data.len() as u64);
        self.end = entry.end;
        Ok(())
    }

    /// Reads up to `bytes` bytes of the segment file, starting at `position`.
    fn read(&self, position: u64, bytes: usize) -> Result<Vec<u8>, Error> {
        let length = self.file.len().map_err(Error::io("read the length of", &self.path))?;
        let mut found = vec![0; usize::try_from(length.saturating_sub(position)).map_or(bytes, |rest| rest.min(bytes))];
        read_exact_at(self.file.as_ref(), &mut found, position).map_err(Error::io("read", &self.path))?;
        Ok(found)
    }

    /// Writes the buffered batches to the segment. A file that already contains them is left untouched, because a write
    /// would change its modification time, from which retention estimates the age of records.
    fn write_run(&mut self) -> Result<(), Error> {
        let position = self.run_position;
        let run = std::mem::take(&mut self.run);
        self.run_position += run.len() as u64;
        if run.is_empty() {
            return Ok(());
        }
        // A page that cannot be read is replaced.
        let found = self
            .read(position, run.len())
            .or_else(|error| if error.is_damage() { Ok(Vec::new()) } else { Err(error) })?;
        let same = if found == run {
            run.len()
        } else {
            found.iter().zip(&run).take_while(|(found, run)| found == run).count()
        };
        self.first_missing = self.first_missing.or((same < run.len()).then_some(position + same as u64));
        if self.mode == Mode::Rewrite || self.mode == Mode::Complete && same < run.len() {
            self.file.write_all_at(&[&run], position).map_err(Error::io("write", &self.path))?;
        }
        Ok(())
    }

    /// Completes the replay of this log. Damage in the last frame (journal write) is ignored: a crash interrupted that
    /// write, so its records were never acknowledged.
    fn finish(mut self, last_frame: u64) -> Result<Self, Error> {
        self.write_run()?;
        self.stop.take_if(|stop| stop.frame == Some(last_frame));
        Ok(self)
    }

    /// Checks that all of the log's batches in the journal were replayed.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if batches were skipped.
    pub(crate) fn into_whole(mut self) -> Result<Self, Error> {
        self.stop.take().map_or(Ok(self), |stop| Err(stop.error))
    }

    /// Syncs the segment after the replay.
    ///
    /// # Errors
    /// [`Error::Io`]. The segment is then added to `suspects`.
    pub(crate) fn sync(&self, io: &dyn Io, suspects: &SuspectSegments) -> Result<(), Error> {
        self.file.sync_data().map_err(|source| {
            self.path.parent().into_iter().for_each(|directory| suspects.add(io, directory));
            Error::Io { action: "sync", path: self.path.clone(), source }
        })
    }
}

/// The result of replaying the journal (write-ahead log) into the segments.
#[derive(Debug)]
pub(crate) struct Replayed {
    /// The logs that have batches in the journal, each with its replayed segment or the error that prevented the
    /// replay.
    pub(crate) logs: BTreeMap<LogKey, Result<Target, Error>>,
    /// An error for each place where journal data is lost. It is not known which logs had batches there.
    pub(crate) lost_frames: Vec<Error>,
}

/// Replays the journal in `directory`. `open` is called once for each log that has batches in the journal; if it
/// returns `None`, the log is left out.
///
/// # Errors
/// [`Error::Io`] if the journal cannot be read.
pub(crate) fn replay(
    io: &dyn Io,
    directory: &Path,
    checkpoint: &Checkpoint,
    open: &mut dyn FnMut(LogKey) -> Option<Result<Target, Error>>,
) -> Result<Replayed, Error> {
    fn step(log: &mut Option<Result<Target, Error>>, step: impl FnOnce(&mut Target) -> Result<(), Error>) {
        if let Some(Ok(target)) = log
            && let Err(error) = step(target)
        {
            *log = Some(Err(error));
        }
    }
    let mut logs = BTreeMap::new();
    let mut last_frame = 0;
    let mut waiting = 0;
    let lost_frames = read_frames(io, directory, checkpoint, &mut |frame| {
        last_frame = frame.number;
        for group in frame.groups.iter().filter(|group| checkpoint.counts(group.entry.log, frame.number)) {
            step(logs.entry(group.entry.log).or_insert_with(|| open(group.entry.log)), |target| {
                target.add(frame, group)
            });
            waiting += group.data.len();
        }
        if waiting >= WAITING_BYTES_MAX {
            logs.values_mut().for_each(|log| step(log, Target::write_run));
            waiting = 0;
        }
    })?;
    let logs =
        logs.into_iter().filter_map(|(log, target)| Some((log, target?.and_then(|target| target.finish(last_frame)))));
    Ok(Replayed { logs: logs.collect(), lost_frames })
}

/// Finds the directory of each log in the data directory `root`. A log is omitted if its `partition.metadata` cannot be
/// read, or if two directories have its topic id and partition, which means that one of them is a copy.
///
/// # Errors
/// [`Error::Io`].
pub(crate) fn log_directories(io: &dyn Io, root: &Path) -> Result<BTreeMap<LogKey, PathBuf>, Error> {
    let entries = io.list(root).map_err(Error::io("list", root))?;
    let directories = entries.into_iter().filter(|entry| entry.is_dir).map(|entry| root.join(entry.name));
    let with_key = |directory: PathBuf| {
        partition_ids(io, &directory).map(|(topic, partition)| (LogKey { topic, partition }, directory))
    };
    let mut claimed = BTreeMap::new();
    for (log, directory) in directories.filter_map(with_key) {
        claimed.entry(log).and_modify(|only| *only = None).or_insert(Some(directory));
    }
    Ok(claimed.into_iter().filter_map(|(log, only)| Some((log, only?))).collect())
}

/// The error for a log that has batches in the journal (write-ahead log), but whose directory was not found.
pub(crate) fn no_directory(root: &Path, log: LogKey) -> Error {
    let LogKey { topic, partition } = log;
    let reason = format!(
        "the journal has records of partition {partition} of topic {topic}, which has no directory or more than one"
    );
    Error::Corrupt { path: root.to_owned(), position: 0, reason }
}
