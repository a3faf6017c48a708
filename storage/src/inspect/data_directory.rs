//! Verifies a data directory: its top-level files and its partitions. If a running node may be changing the files, the
//! check is repeated to rule out false findings.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use tidegate_types::{Offset, TopicId, TopicName};

use super::checkpoint_files::CheckpointFiles;
use super::finding::{Finding, Kind, Summary};
use super::journal::{check_journal, root_of};
use super::partition::check_partition;
use super::segment_paths::log_files;
use super::small_file::{SmallFile, read};
use crate::Error;
use crate::files::checkpoint::{FIRST_DIRTY, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use crate::files::directory_identity::read_identity;
use crate::files::partition_metadata::{parse_topic_id, partition_of};
use crate::files::segment_files::SWAP;
use crate::io::Io;

/// The problems that [`verify_all`] found in a data directory and its partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The verification result of each partition, ordered by name.
    pub partitions: Vec<CheckResult>,
    /// The problems found in the data directory's top-level files, which belong to no partition.
    pub root: Summary,
}

/// The result of verifying one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckResult {
    /// The partition's directory.
    pub directory: PathBuf,
    /// The problems found in the partition, and the amount of data that was checked.
    pub summary: Summary,
}

/// Checks a partition's directory once. Verifies the CRC and records of every batch. An uncompacted log must have no
/// offset gaps. The partition's other files and the data directory's checkpoints must agree with the batches.
///
/// # Errors
/// [`Error::Io`]. Damage is not an error, but a finding in the summary.
pub fn verify(io: &dyn Io, directory: &Path) -> Result<Summary, Error> {
    let checkpoints = CheckpointFiles::around(io, directory)?;
    let mut summary = check_partition(io, directory, &checkpoints)?.summary;
    checkpoints.findings.into_iter().for_each(|finding| summary.find(finding));
    Ok(summary)
}

/// Checks a data directory or one partition's directory for damage, including the journal (write-ahead log). A log
/// whose last records are only in the journal is skipped, and the report says so.
///
/// A running node can cause false findings by changing files during the check. After a check with findings, `again`
/// receives the number of checks so far, and returns whether to check once more. Only the findings that occur in every
/// check are reported.
///
/// # Errors
/// [`Error::Io`]; [`Error::Directory`] if there is nothing to check.
pub fn verify_all(io: &dyn Io, path: &Path, again: &mut dyn FnMut(u32) -> bool) -> Result<Report, Error> {
    let (directories, is_root) = partitions(io, path)?;
    let mut report = Report::default();
    let root = if is_root { path } else { root_of(path) };
    let mut journal = Default::default();
    let of_journal = settled(again, || {
        journal = check_journal(io, root)?;
        Ok(Summary { findings: std::mem::take(&mut journal.damage), ..Summary::default() })
    })?;
    for directory in directories {
        let check = || {
            if let Some(note) = journal.lacking_in(&directory) {
                return Ok(Summary { notes: vec![note.clone()], ..Summary::default() });
            }
            let checkpoints = CheckpointFiles::around(io, &directory)?;
            let mut summary = check_partition(io, &directory, &checkpoints)?.summary;
            if !is_root {
                checkpoints.findings.into_iter().for_each(|finding| summary.find(finding));
            }
            Ok(summary)
        };
        match settled(again, check) {
            // The topic was deleted during the check.
            Err(error)
                if is_root
                    && is_gone(&error)
                    && io.list(&directory).is_err_and(|e| e.kind() == ErrorKind::NotFound) => {}
            summary => report.partitions.push(CheckResult { summary: summary?, directory }),
        }
    }
    if is_root {
        report.root = settled(again, || check_root(io, path))?;
    }
    report.root.findings.extend(of_journal.findings);
    Ok(report)
}

/// Repeats a check for damage until it finds nothing or `again` returns false. Keeps only the problems found every
/// time, because a running node's writes can briefly look like damage.
fn settled(
    again: &mut dyn FnMut(u32) -> bool,
    mut check: impl FnMut() -> Result<Summary, Error>,
) -> Result<Summary, Error> {
    let mut seen = check();
    for attempts in 1.. {
        let is_settled = match &seen {
            Ok(summary) => summary.findings.is_empty() && summary.notes.is_empty(),
            Err(error) => !is_gone(error),
        };
        if is_settled || !again(attempts) {
            break;
        }
        let mut now = check();
        if let (Ok(seen), Ok(now)) = (&seen, &mut now) {
            let same = |a: &Finding, b: &Finding| (a.kind, &a.path, a.position) == (b.kind, &b.path, b.position);
            let seen: Vec<_> = seen.findings.iter().chain(&seen.notes).collect();
            now.findings.retain(|finding| seen.iter().any(|seen| same(seen, finding)));
            now.notes.retain(|finding| seen.iter().any(|seen| same(seen, finding)));
        }
        seen = now;
    }
    seen
}

/// Whether the error means that a file was removed after its directory was listed.
fn is_gone(error: &Error) -> bool {
    matches!(error, Error::Io { source, .. } if source.kind() == ErrorKind::NotFound)
}

/// Lists the partition directories at `path` in order, and returns whether `path` is a whole data directory.
///
/// # Errors
/// [`Error::Io`]; [`Error::Directory`] if there are none and `path` is not a data directory.
pub(super) fn partitions(io: &dyn Io, path: &Path) -> Result<(Vec<PathBuf>, bool), Error> {
    let entries = io.list(path).map_err(Error::io("list", path))?;
    let is_partition = entries.iter().any(|entry| entry.name == "partition.metadata" && !entry.is_dir);
    if is_partition || holds_segments(io, path)? {
        return Ok((vec![path.to_owned()], false));
    }
    let mut found = Vec::new();
    for entry in entries.iter().filter(|entry| entry.is_dir) {
        let directory = path.join(&entry.name);
        // Other directories, such as those of an earlier repair, are not partitions.
        if partition_of(&directory).is_some()
            && (holds_segments(io, &directory)? || io.length(&directory.join("partition.metadata")).is_ok())
        {
            found.push(directory);
        }
    }
    if found.is_empty() && !is_data_directory(io, path)? {
        return Err(Error::Directory { path: path.to_owned(), reason: "it contains no partitions".to_owned() });
    }
    found.sort_unstable();
    Ok((found, true))
}

fn holds_segments(io: &dyn Io, directory: &Path) -> Result<bool, Error> {
    if !log_files(io, directory)?.is_empty() {
        return Ok(true);
    }
    let entries = io.list(directory).map_err(Error::io("list", directory))?;
    Ok(entries.iter().any(|entry| !entry.is_dir && entry.name.ends_with(SWAP)))
}

/// Whether a node has used this directory as its data directory.
pub(super) fn is_data_directory(io: &dyn Io, path: &Path) -> Result<bool, Error> {
    let entries = io.list(path).map_err(Error::io("list", path))?;
    Ok(entries.iter().any(|entry| !entry.is_dir && [".lock", "meta.properties"].contains(&entry.name.as_str())))
}

/// Checks the data directory's top-level files, such as `meta.properties` and the offset checkpoints.
pub(super) fn check_root(io: &dyn Io, root: &Path) -> Result<Summary, Error> {
    let mut summary = Summary::default();
    let checkpoints = CheckpointFiles::read(io, root)?;
    let (directories, _) = partitions(io, root)?;
    let there: Vec<_> = directories.iter().filter_map(|directory| partition_of(directory)).collect();
    let CheckpointFiles { recovery_points, starts, first_dirty, readable, .. } = &checkpoints;
    for (name, offsets) in
        [(RECOVERY_POINT, recovery_points), (HIGH_WATERMARK, readable), (LOG_START, starts), (FIRST_DIRTY, first_dirty)]
    {
        for (tp, offset) in offsets.iter().filter(|(tp, _)| !there.contains(tp)) {
            let path = root.join(name);
            summary.find(if *offset > Offset::ZERO && name != FIRST_DIRTY {
                let reason = format!("the file lists offset {offset} for {tp}, but that partition's log is missing");
                Finding::damage(Kind::OffsetCheckpoint, path, 0, reason)
            } else {
                Finding::note(Kind::OffsetCheckpoint, path, 0, format!("the listed partition {tp} has no directory"))
            });
        }
    }
    checkpoints.findings.into_iter().for_each(|finding| summary.find(finding));
    let path = root.join("meta.properties");
    match read_identity(io, root) {
        Ok(Some(_)) => {}
        Ok(None) if is_data_directory(io, root)? => {
            summary.find(Finding::note(
                Kind::MetaProperties,
                path,
                0,
                "the file is missing; restore it from a copy of the data directory",
            ));
        }
        Ok(None) => {}
        Err(Error::Corrupt { reason, .. } | Error::Directory { reason, .. }) => {
            summary.find(Finding::damage(Kind::MetaProperties, path, 0, reason))
        }
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::InvalidData => {
            summary.find(Finding::damage(Kind::MetaProperties, path, 0, source.to_string()));
        }
        Err(error) => return Err(error),
    }
    check_topics(io, &directories, &mut summary)?;
    Ok(summary)
}

/// Checks that all partitions of a topic have the same topic id.
fn check_topics(io: &dyn Io, directories: &[PathBuf], summary: &mut Summary) -> Result<(), Error> {
    let mut first: BTreeMap<TopicName, (TopicId, &PathBuf)> = BTreeMap::new();
    for directory in directories {
        let path = directory.join("partition.metadata");
        let (Some(tp), SmallFile::Valid(topic)) = (partition_of(directory), read(io, &path, parse_topic_id)?) else {
            continue;
        };
        let (known, of) = *first.entry(tp.topic).or_insert((topic, directory));
        if known != topic {
            let reason = format!(
                "the topic id is {topic}, but {} has {known}; a node does not open a log with the wrong topic id",
                of.display()
            );
            summary.find(Finding::damage(Kind::PartitionMetadata, path, 0, reason));
        }
    }
    Ok(())
}
