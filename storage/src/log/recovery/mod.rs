//! Recovers a log when it is opened. Recovery trusts the data that the manifest (`segment-checkpoint`) describes, and
//! reads the rest batch by batch. It truncates an incomplete write at the end of the log, and rejects a log with any
//! other damage.
//!
//! | segment | what recovery does |
//! |---|---|
//! | has the length that the manifest says | uses it without reading it |
//! | is longer | reads the bytes after the known ones |
//! | is shorter | rejects the log: synced records are lost |
//! | is not in the manifest | reads all of it |
//!
//! Recovery first finishes an interrupted truncation or compaction, and removes leftover segments below the log start
//! offset.

use std::collections::HashSet;
use std::ops::Range;
use std::path::Path;

use tidegate_types::{Moment, Offset};

use super::config::LogConfig;
use super::trim::remove_leftovers;
use super::truncate_files;
use crate::Error;
use crate::compaction::finish_interrupted;
use crate::files::checkpoint::LogCheckpoints;
use crate::files::leader_epochs::LeaderEpochs;
use crate::files::segment_files::{file_name, parse_file_name};
use crate::io::Io;
use crate::log::{PartitionLog, Recovered};
use crate::segment::ActiveSegment;
use crate::segment::disk::Disk;
use crate::segment::manifest;
use crate::segment::order::{check_first_segment, check_log_end};
use crate::segment::torn_tail::RecoveryBounds;

mod segments;
mod unsynced;

pub use segments::RecoveryReport;

use segments::{RecoveryScope, SegmentRecovery};
use unsynced::{make_durable, rewrite_suspect};

/// Opens the log in `directory`, which exists. The log begins at the saved log start, or at its first segment if that
/// is later.
pub(crate) fn open(
    disk: &Disk,
    directory: &Path,
    config: LogConfig,
    unsynced_bytes_max: Option<u64>,
    checkpoints: LogCheckpoints,
    now: Moment,
) -> Result<(PartitionLog, RecoveryReport), Error> {
    let io = disk.io.as_ref();
    // This must run before the checkpoints are read, because a truncation lowers them.
    truncate_files::finish_interrupted(disk, directory, &checkpoints)?;
    let start = checkpoints.log_start.get();
    finish_interrupted(io, directory)?;
    let manifest = manifest::read(io, directory)?;
    // Records are synced before they are trimmed, so the log may not end before its start.
    let synced = manifest.iter().map(|known| known.end).fold(start.max(checkpoints.recovery_point.get()), Offset::max);
    let bounds = RecoveryBounds { recovery_point: synced, unsynced_bytes_max };
    let corrupt = |reason| Error::Corrupt { path: directory.to_owned(), position: 0, reason };
    let (mut bases, indexed) = segment_bases(io, directory)?;
    if bases.is_empty() {
        check_first_segment(None, &manifest, start, synced).map_err(corrupt)?;
        let active = ActiveSegment::create(io, directory, Offset::ZERO, config.index_interval_bytes)?;
        return Ok(empty(disk, directory, config, active, LeaderEpochs::default(), checkpoints, now));
    }
    remove_leftovers(io, directory, &mut bases, start)?;
    rewrite_suspect(disk, directory, &bases)?;
    check_first_segment(Some(bases[0]), &manifest, start, synced).map_err(corrupt)?;

    let log_start = bases[0].max(start);
    let was_compacted = checkpoints.first_dirty.find().is_some();
    let stored_epochs = LeaderEpochs::read(io, directory)?;
    let has_epochs = stored_epochs.as_ref().is_some_and(|epochs| epochs.covers(log_start, was_compacted));
    // If the leader epochs are lost, they are read from the batches of all segments.
    let usable = if has_epochs || manifest.iter().all(|known| known.end <= log_start) { &manifest[..] } else { &[] };
    let wall = now.wall.millis();
    let scope = RecoveryScope { disk, directory, config, bounds, manifest: usable, indexed, was_compacted, now: wall };

    let mut recovery = SegmentRecovery::new(scope, bases[0]);
    let mut sealed = Vec::with_capacity(bases.len());
    let mut entries = Vec::with_capacity(bases.len());
    for (base, next) in bases.iter().zip(&bases[1..]) {
        let (segment, known) = recovery.sealed(*base, *next)?;
        sealed.push(segment);
        entries.extend(known);
    }
    let (mut active, active_entry) = recovery.active(bases[bases.len() - 1])?;
    let log_end = recovery.log_end;
    let corrupt_end = |reason| Error::Corrupt { path: active.shared().path.clone(), position: active.bytes(), reason };
    check_log_end(log_end, synced).map_err(corrupt_end)?;
    make_durable(disk, directory, &mut active)?;

    let are_epochs_lost = !has_epochs && log_end > log_start;
    let read_epochs = are_epochs_lost.then_some(&recovery.epochs);
    let epochs = restore_epochs(io, directory, stored_epochs.as_ref(), read_epochs, log_start..log_end)?;
    let mut report = recovery.into_report(bases.len(), log_start);
    report.has_unsure_epochs = are_epochs_lost && was_compacted;

    let is_manifest_old = entries.iter().any(|segment| !manifest.contains(segment));
    let recovered = Recovered { sealed, active, manifest: entries, active_entry, epochs, log_start, log_end };
    let mut log = PartitionLog::new(disk.clone(), directory.to_owned(), config, recovered, checkpoints, now);
    if is_manifest_old {
        log.rewrite_manifest();
    }
    log.save_first_records();
    log.restore_producers(was_compacted, now)?;
    log.retire_producers_set_aside();
    Ok((log, report))
}

/// Builds an empty log whose first segment and leader epochs are already on disk.
pub(crate) fn empty(
    disk: &Disk,
    directory: &Path,
    config: LogConfig,
    active: ActiveSegment,
    epochs: LeaderEpochs,
    checkpoints: LogCheckpoints,
    now: Moment,
) -> (PartitionLog, RecoveryReport) {
    let log_start = Offset::ZERO;
    let log_end = Offset::ZERO;
    let recovered =
        Recovered { sealed: Vec::new(), active, manifest: Vec::new(), active_entry: None, epochs, log_start, log_end };
    let log = PartitionLog::new(disk.clone(), directory.to_owned(), config, recovered, checkpoints, now);
    let report = RecoveryReport {
        segments: 1,
        scanned_bytes: 0,
        cut_bytes: 0,
        cut_reason: None,
        lost_records: 0,
        has_unsure_epochs: false,
        log_start,
        log_end,
    };
    (log, report)
}

/// Restores a log's leader epoch list. `read` holds the epochs found by scanning the batches, and `stored` holds the
/// epochs from `leader-epoch-checkpoint`. `read` is used if it is given, and `stored` otherwise. The list is limited to
/// the offset range `log`, and the file is rewritten if the result differs from `stored`.
fn restore_epochs(
    io: &dyn Io,
    directory: &Path,
    stored: Option<&LeaderEpochs>,
    read: Option<&LeaderEpochs>,
    log: Range<Offset>,
) -> Result<LeaderEpochs, Error> {
    let mut epochs = read.or(stored).cloned().unwrap_or_default();
    epochs.cut_end(log.end);
    epochs.cut_start(log.start);
    if stored != Some(&epochs) {
        epochs.write(io, directory)?;
    }
    Ok(epochs)
}

/// Returns the sorted base offsets of all segments in a log's directory, and the subset that has both index files.
fn segment_bases(io: &dyn Io, directory: &Path) -> Result<(Vec<Offset>, HashSet<Offset>), Error> {
    let entries = io.list(directory).map_err(Error::io("list", directory))?;
    let names: HashSet<_> = entries.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect();
    let mut bases: Vec<_> = names.iter().filter_map(|name| parse_file_name(name)).collect();
    bases.sort_unstable();
    let has_indexes =
        |base: &Offset| ["index", "timeindex"].iter().all(|suffix| names.contains(&file_name(*base, suffix)));
    let indexed = bases.iter().copied().filter(has_indexes).collect();
    Ok((bases, indexed))
}
