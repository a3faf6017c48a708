//! Checks the journal (write-ahead log) against the segments, and replays it for a repair.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::finding::{Finding, Kind};
use crate::Error;
use crate::files::directory_identity::read_identity;
use crate::files::shutdown_marker;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::Io;
use crate::journal::checkpoint::{self, Checkpoint};
use crate::journal::replay::{Mode, Replayed, Target, log_directories, no_directory, replay};
use crate::journal::{DIRECTORY, Journal};

/// The result of checking the journal (write-ahead log).
#[derive(Debug, Default)]
pub(super) struct JournalCheck {
    /// Whether the journal (write-ahead log) has any batches that recovery would replay.
    pub(super) has_groups: bool,
    /// Informational findings, keyed by log directory. Each says that the journal has records that are missing from the
    /// log's last segment.
    lacking: BTreeMap<PathBuf, Finding>,
    pub(super) damage: Vec<Finding>,
}

impl JournalCheck {
    /// Returns an informational finding if some of the log's records are only in the journal (write-ahead log). Such a
    /// log cannot be checked until the journal is replayed.
    pub(super) fn lacking_in(&self, directory: &Path) -> Option<&Finding> {
        self.lacking.get(Path::new(directory.file_name()?))
    }

    /// The number of logs that have records only in the journal (write-ahead log).
    pub(super) fn lacking_logs(&self) -> usize {
        self.lacking.len()
    }

    /// Records `error` as a finding if it indicates damage to the journal (write-ahead log) or to a partition's log.
    /// Returns any other error.
    fn add(&mut self, error: Error, root: &Path) -> Result<(), Error> {
        self.damage.push(match error {
            Error::Corrupt { path, position, reason } => Finding::damage(Kind::Journal, path, position, reason),
            error if error.is_damage() => Finding::damage(Kind::Journal, root.join(DIRECTORY), 0, error.to_string()),
            error => return Err(error),
        });
        Ok(())
    }
}

/// The data directory that contains a log's directory.
pub(super) fn root_of(directory: &Path) -> &Path {
    directory
        .parent()
        .map_or(Path::new("/"), |parent| if parent.as_os_str().is_empty() { Path::new(".") } else { parent })
}

/// Whether `root` should contain a journal (write-ahead log). A real data directory should, and is recognised by its
/// readable `meta.properties`. A folder of copied partitions has no journal.
fn has_journal(io: &dyn Io, root: &Path) -> bool {
    read_identity(io, root).is_ok_and(|identity| identity.is_some())
}

/// Removes the clean shutdown marker. Also creates an empty journal (write-ahead log) if there is none, because a node
/// does not start if both the marker and the journal are missing.
///
/// # Errors
/// [`Error::Io`].
pub(super) fn take_back_clean_stop(io: &dyn Io, root: &Path) -> Result<(), Error> {
    if has_journal(io, root) && shutdown_marker::is_clean(io, root) {
        Journal::create(io, root)?;
    }
    shutdown_marker::take_back(io, root)
}

/// Replays the journal (write-ahead log) in `root`. For each log's directory, `mode` chooses whether the batches are
/// only compared with the segment or also written to it.
fn replay_as(io: &dyn Io, root: &Path, mode: impl Fn(&Path) -> Result<Mode, Error>) -> Result<Option<Replayed>, Error> {
    let directory = root.join(DIRECTORY);
    let Some(checkpoint) = Checkpoint::read(io, &directory)? else {
        return if has_journal(io, root) && !shutdown_marker::is_clean(io, root) {
            Err(checkpoint::lost(&directory))
        } else {
            Ok(None)
        };
    };
    let directories = if checkpoint.files == 0 { BTreeMap::new() } else { log_directories(io, root)? };
    let target = |directory: &PathBuf| Target::last_segment(io, directory, mode(directory)?);
    replay(io, &directory, &checkpoint, &mut |log| {
        Some(directories.get(&log).map_or_else(|| Err(no_directory(root, log)), target))
    })
    .map(Some)
}

/// Reads the journal (write-ahead log) of the data directory `root`, and compares its batches with the segments.
///
/// # Errors
/// [`Error::Io`].
pub(super) fn check_journal(io: &dyn Io, root: &Path) -> Result<JournalCheck, Error> {
    let mut check = JournalCheck::default();
    let replayed = replay_as(io, root, |_| Ok(Mode::Check)).or_else(|error| check.add(error, root).map(|()| None))?;
    let Some(Replayed { logs, lost_frames }) = replayed else { return Ok(check) };
    check.has_groups = !logs.is_empty();
    lost_frames.into_iter().try_for_each(|lost| check.add(lost, root))?;
    for target in logs.into_values() {
        let whole = target.inspect(|target| {
            let name = target.path.parent().and_then(Path::file_name);
            if let (Some(position), Some(name)) = (target.first_missing, name) {
                let reason = format!(
                    "records below offset {} are only in the journal; the next start or `tidegate log repair` writes them",
                    target.end
                );
                check.lacking.insert(name.into(), Finding::note(Kind::Journal, &target.path, position, reason));
            }
        });
        whole.and_then(Target::into_whole).map(drop).or_else(|error| check.add(error, root))?;
    }
    Ok(check)
}

/// Returns an informational finding if the log in `directory` has records that are in the journal (write-ahead log) but
/// not yet in a segment.
///
/// # Errors
/// [`Error::Io`].
pub fn only_in_journal(io: &dyn Io, directory: &Path) -> Result<Option<Finding>, Error> {
    Ok(check_journal(io, root_of(directory))?.lacking_in(directory).cloned())
}

/// Writes every readable record in the journal (write-ahead log) to its segment, and syncs the segments. Damage is an
/// error unless `is_damage_known` is set.
///
/// # Errors
/// [`Error::Io`], [`Error::Corrupt`].
pub(super) fn replay_readable(io: &dyn Io, root: &Path, is_damage_known: bool) -> Result<(), Error> {
    let suspects = SuspectSegments::default();
    let mode = |directory: &Path| Ok(if suspects.contains(io, directory)? { Mode::Rewrite } else { Mode::Complete });
    let unless_known = |error: Error| if is_damage_known && error.is_damage() { Ok(()) } else { Err(error) };
    let Some(replayed) = replay_as(io, root, mode).or_else(|error| unless_known(error).map(|()| None))? else {
        return Ok(());
    };
    replayed.lost_frames.into_iter().try_for_each(unless_known)?;
    for target in replayed.logs.into_values() {
        let synced = target.and_then(|target| target.sync(io, &suspects).map(|()| target));
        synced.and_then(Target::into_whole).map(drop).or_else(unless_known)?;
    }
    Ok(())
}

/// Empties the journal (write-ahead log), and creates its directory if it is gone.
///
/// # Errors
/// [`Error::Io`].
pub(super) fn empty_journal(io: &dyn Io, root: &Path) -> Result<(), Error> {
    Journal::create(io, root)?;
    Checkpoint::default().write(io, &root.join(DIRECTORY))
}
