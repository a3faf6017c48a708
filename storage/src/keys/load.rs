//! Opens a key index: finds the runs that match the log, and removes all other files of the index.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use tidegate_types::Offset;
use tidegate_types::topic_config::KeyIndexMode;

use super::memtable::Memtable;
use super::resources::KeyIndexResources;
use super::run::{Footer, Run};
use super::{KeyIndex, KeyIndexConfig, Tables};
use crate::Error;
use crate::files::segment_files::remove_if_there;
use crate::io::Io;
use crate::reader::LogReader;
use crate::segment::disk::Disk;

/// A file of a key index.
pub(super) struct IndexFile {
    pub(super) path: PathBuf,
    number: u64,
    /// False for a file that was still being written.
    pub(super) is_complete: bool,
}

/// The name of a run's file. While the run is written, `.tmp` is appended.
pub(super) fn run_name(start: Offset, number: u64) -> String {
    format!("{:020}.{number}.keys", start.get())
}

pub(super) fn index_files(io: &dyn Io, directory: &Path) -> Result<Vec<IndexFile>, Error> {
    let parse = |name: &str| {
        let stem = name.strip_suffix(".tmp").unwrap_or(name).strip_suffix(".keys")?;
        let number = stem.split_once('.')?.1.parse().ok().filter(|number| *number < u64::MAX / 2)?;
        Some(IndexFile { path: directory.join(name), number, is_complete: !name.ends_with(".tmp") })
    };
    let entries = io.list(directory).map_err(Error::io("list", directory))?;
    let mut files = Vec::from_iter(entries.iter().filter_map(|entry| parse(&entry.name)));
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

/// Durably removes all files of a log's key index.
///
/// # Errors
/// [`Error::Io`].
pub(crate) fn remove_runs(io: &dyn Io, directory: &Path) -> Result<(), Error> {
    remove_files(io, directory, &index_files(io, directory)?)
}

/// The `key.index` of a log that keeps histories, if it has a readable run. A history that was compacted has one.
pub(crate) fn history_mode(io: &dyn Io, directory: &Path) -> Option<KeyIndexMode> {
    let footer = |run: &IndexFile| {
        let file = io.open(&run.path).ok()?;
        Footer::read(file.as_ref(), file.len().ok()?, &run.path).ok()
    };
    let runs = index_files(io, directory).unwrap_or_default();
    runs.iter().filter_map(footer).map(|footer| footer.mode).find(|mode| mode.keeps_history())
}

fn remove_files(io: &dyn Io, directory: &Path, files: &[IndexFile]) -> Result<(), Error> {
    if files.is_empty() {
        return Ok(());
    }
    files.iter().try_for_each(|file| remove_if_there(io, &file.path))?;
    io.sync_dir(directory).map_err(Error::io("sync directory", directory))
}

impl KeyIndex {
    /// Opens the index. The log must not be written meanwhile. `compacted_end` is `None` if the log has never been
    /// compacted.
    pub(crate) fn open(
        config: KeyIndexConfig,
        log: LogReader,
        compacted_end: Option<Offset>,
        disk: &Disk,
        directory: &Path,
        resources: &Arc<KeyIndexResources>,
    ) -> Result<Arc<Self>, Error> {
        let shared = Arc::clone(&log.shared);
        let _files = shared.lock_files();
        let mut files = index_files(disk.io.as_ref(), directory)?;
        let mut found = Vec::new();
        let mut has_rejected = false;
        for file in &files {
            resources.next_id.fetch_max(file.number + 1, Ordering::Relaxed);
            match file.is_complete.then(|| Run::open(file.path.clone(), &disk.io, resources)) {
                Some(Ok(run)) if matches_log(&run.footer, config, &log) => found.push((file.number, run)),
                Some(Err(error)) if !error.is_damage() => return Err(error),
                Some(_) => has_rejected = true,
                None => {}
            }
        }

        let mut runs = chain(found, log.log_start());
        let mut end = runs.last().map_or(Offset::ZERO, |last| last.footer.offsets.end);
        // The missing runs may have had a tombstone that compaction has since removed from the log.
        if compacted_end.is_some_and(|compacted_end| has_rejected || end < compacted_end) {
            runs.clear();
        }
        if runs.is_empty() {
            end = log.log_start();
        }
        if has_rejected {
            tracing::warn!(directory = %directory.display(), from = %end, "the log's keys are indexed again");
        }
        files.retain(|file| runs.iter().all(|run| run.path != file.path));
        remove_files(disk.io.as_ref(), directory, &files)?;

        let active = Arc::new(RwLock::new(Memtable::new(end, resources)));
        Ok(Arc::new(Self {
            config,
            log,
            disk: disk.clone(),
            directory: directory.to_owned(),
            resources: Arc::clone(resources),
            tables: ArcSwap::from_pointee(Tables { runs, frozen: None, active }),
            writing: Mutex::new(()),
            is_closed: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
        }))
    }
}

/// Whether a run was written from the records that the log has now. A power failure can shorten a log whose records
/// were not synced, and other records may then have taken their offsets.
fn matches_log(footer: &Footer, config: KeyIndexConfig, log: &LogReader) -> bool {
    let end = footer.offsets.end;
    footer.generation == config.generation
        && end <= log.shared.transactions.read().end()
        && (end <= log.log_start() || footer.last_epoch == log.epoch_at(end.saturating_sub(1)))
}

/// Selects runs that cover the log from its start without a gap. A crash can leave a merged run together with some of
/// its inputs, so the longest run wins, and among equally long ones the latest.
fn chain(mut found: Vec<(u64, Arc<Run>)>, log_start: Offset) -> Vec<Arc<Run>> {
    found.sort_by_key(|(number, run)| (run.footer.offsets.start, Reverse((run.footer.offsets.end, *number))));

    let mut runs: Vec<Arc<Run>> = Vec::new();
    for (_, run) in found {
        let start = run.footer.offsets.start;
        if runs.last().map_or(start <= log_start, |last| start == last.footer.offsets.end) {
            runs.push(run);
        }
    }
    runs
}
