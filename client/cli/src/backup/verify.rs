//! Implements `backup verify`, which checks that every file exists and matches the manifest, that every batch is
//! complete, and that offsets increase.

use std::path::Path;

use serde::Serialize;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::numbers::count;
use tidegate_transfer::terminal::output::{Output, table};

use super::accounts;
use super::folder::{Folder, read_key};
use super::manifest::{Backup, BatchFile, PartitionBackup};

/// A damaged file.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    /// The path within the backup's folder.
    file: String,
    /// The byte position in the file at which the damage was found.
    position: u64,
    reason: String,
}

#[derive(Debug, Serialize)]
struct VerifiedPartition {
    partition: String,
    start_offset: u64,
    end_offset: u64,
    files: usize,
    records: u64,
    bytes: u64,
    findings: Vec<Finding>,
}

/// Checks the backup in `path`.
pub(super) fn run(path: &Path, key_file: Option<&Path>, output: &Output) -> Result<(), Failure> {
    let folder = Folder::existing(path)?;
    let backup = finished(&folder, output)?;
    let check = |(partition, found): (String, &PartitionBackup)| VerifiedPartition {
        start_offset: found.start_offset,
        end_offset: found.end_offset,
        files: found.files.len(),
        records: found.records(),
        bytes: found.bytes(),
        findings: damage(&folder, &partition, found),
        partition,
    };
    let checked: Vec<VerifiedPartition> = backup.partitions().map(check).collect();
    output.list(
        &checked,
        |one| one.partition.clone(),
        |_| {
            let row = |one: &VerifiedPartition| {
                let state = if one.findings.is_empty() { "whole" } else { "damaged" };
                let offsets = [one.start_offset, one.end_offset].map(|offset| offset.to_string());
                let [start, end] = offsets;
                vec![
                    one.partition.clone(),
                    start,
                    end,
                    count(one.files as u64),
                    count(one.records),
                    count(one.bytes),
                    state.to_owned(),
                ]
            };
            table(&["PARTITION", "START", "END", "FILES", "RECORDS", "BYTES", "STATE"], checked.iter().map(row))
        },
    )?;
    refuse(&folder, checked.iter().flat_map(|one| &one.findings))?;

    for missing in &backup.left_out {
        output.note(&format!("not in the backup: {missing}"));
    }
    match (key_file, &backup.accounts) {
        (Some(key_file), _) => accounts::open(&folder, &backup, &read_key(key_file)?).map(drop),
        (None, Some(file)) => folder.read_accounts(file).map(drop),
        (None, None) => Ok(()),
    }
}

/// Returns the last finished backup.
///
/// # Errors
/// [`Failure::NotFound`] if there is none; [`Failure::Local`] if the first run is unfinished or the manifest is
/// damaged.
pub(super) fn finished(folder: &Folder, output: &Output) -> Result<Backup, Failure> {
    let path = folder.path().display();
    match (folder.finished()?, folder.progress()) {
        (Some(backup), Ok(None)) => Ok(backup),
        (Some(backup), _) => {
            let then = backup.finished_at.as_deref().unwrap_or("?");
            output.note(&format!(
                "a later run was interrupted, so this is the backup of {then}: `tidegate backup create {path}` continues that run"
            ));
            Ok(backup)
        }
        (None, Ok(None)) => Err(Failure::NotFound(format!("{path}: there is no backup in this directory"))),
        (None, _) => Err(Failure::Local(format!(
            "the backup in {path} was interrupted before it was complete: `tidegate backup create {path}` continues it"
        ))),
    }
}

/// Fails if there are damaged files.
pub(super) fn refuse<'f>(folder: &Folder, findings: impl Iterator<Item = &'f Finding>) -> Result<(), Failure> {
    let told = |finding: &Finding| {
        let path = folder.path().join(&finding.file);
        format!("\n  {} at byte {}: {}", path.display(), finding.position, finding.reason)
    };
    let told: String = findings.map(told).collect();
    if told.is_empty() { Ok(()) } else { Err(Failure::Local(format!("the backup is damaged:{told}"))) }
}

/// Checks all files of a partition.
pub(super) fn damage(folder: &Folder, partition: &str, found: &PartitionBackup) -> Vec<Finding> {
    let check = |file: &BatchFile| {
        let (position, reason) = check_file(folder, partition, file).err()?;
        Some(Finding { file: format!("{partition}/{}", file.name), position, reason })
    };
    found.files.iter().filter_map(check).collect()
}

/// Checks one backup file. If it is damaged, the error contains the byte position and a description of the damage.
fn check_file(folder: &Folder, partition: &str, file: &BatchFile) -> Result<(), (u64, String)> {
    let mut reader = folder.open(partition, &file.name).map_err(|reason| (0, reason))?;
    let mut next = file.base_offset;
    let mut batches = 0;
    let mut records = 0;
    loop {
        let position = reader.bytes();
        let Some(batch) = reader.next() else { break };
        let at = |reason: String| (position, reason);
        let batch = batch.map_err(at)?;
        batch.verify().map_err(|error| at(error.to_string()))?;
        let first = batch.header.first_offset().get();
        let last = batch.header.last_offset().get();
        if first < next || batches == 0 && first != next {
            return Err(at(format!("the batch begins at offset {first}, but {next} was expected")));
        }
        next = last + 1;
        batches += 1;
        records += u64::from(batch.header.record_count.unsigned_abs());
    }
    if (next, batches, records, reader.bytes()) != (file.end_offset, file.batches, file.records, file.bytes) {
        let bytes = reader.bytes();
        let wanted = file.bytes;
        return Err((
            bytes,
            format!(
                "the file ends with {bytes} bytes before offset {next}, but should have {wanted} bytes up to offset {}",
                file.end_offset
            ),
        ));
    }
    if reader.xxh3() != file.xxh3 {
        return Err((0, "the file's checksum does not match the manifest".to_owned()));
    }
    Ok(())
}
