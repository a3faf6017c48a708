//! Checks the invariants that a log must always satisfy: in what readers see, in memory, and on disk.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_types::batch::StoredBatches;
use tidegate_types::{Offset, ProducerSequence, Timestamp};

use super::model::ReadRecord;
use super::partition::Partition;
use super::scan::{records, scan};
use super::{Check, ensure, offset};
use crate::io::{Faulty, Io, SplitMix, read_exact_at, read_small};
use crate::producer_state::DuplicateCheck;
use crate::{LogReader, PartitionLog, ReadMode, ReadResult, inspect};

/// Checks a log by reading its records, and also checks its producer state and leader epochs.
pub(super) fn log(disk: &Faulty, partition: &Partition, random: &mut SplitMix) -> Check {
    let Some(log) = &partition.log else { return Ok(()) };
    let model = &partition.model;
    let reader = log.reader();
    ensure!(
        (log.log_start().get(), log.log_end().get()) == (model.start, model.end),
        "the log is from {} to {}, not from {} to {}",
        log.log_start(),
        log.log_end(),
        model.start,
        model.end
    );
    // After a failed compaction, files may not have their final names yet.
    let segments = reader.segments();
    for segment in segments.iter().take(segments.len() - 1).filter(|_| !partition.is_compaction_broken) {
        let length = disk.length(&segment.path).map_err(|error| error.to_string())?;
        ensure!(length == segment.bytes(), "{} has {length} bytes, not {}", segment.path.display(), segment.bytes());
    }
    let max_bytes = random.pick(&[1, 300, 1 << 20]);
    let found = scan(&reader, model.start, model.end, max_bytes)?;
    model.check_all(&found)?;
    times(&reader, &found, model.end, random)?;
    epochs(disk, partition, &found)?;
    producers(log, partition)?;
    if model.end > model.start {
        let from = model.start + random.below(model.end - model.start);
        let result =
            reader.read(offset(from), offset(model.end), 1, ReadMode::Blocking).map_err(|error| error.to_string())?;
        let ReadResult::Batches { bytes, next_offset } = result else { return Err(format!("no batches at {from}")) };
        let first = records(bytes)?.into_iter().find(|record| record.offset >= from).map(|record| record.offset);
        let expected = found.iter().find(|record| record.offset >= from).map(|record| record.offset);
        ensure!(first.is_none() || first == expected, "a read at {from} begins with {first:?}, not with {expected:?}");
        ensure!(
            expected.is_none_or(|expected| first.is_some() || expected >= next_offset.get()),
            "a read skipped {expected:?}"
        );
    }
    Ok(())
}

/// Checks that timestamp lookups return the same records as a full scan of the log (`found`).
fn times(reader: &LogReader, found: &[ReadRecord], end: u64, random: &mut SplitMix) -> Check {
    let first = |asked: i64| {
        found.iter().find(|record| record.timestamp >= asked).map(|record| (record.offset, record.timestamp))
    };
    let plain =
        |found: Option<(Offset, Timestamp)>| found.map(|(offset, timestamp)| (offset.get(), timestamp.millis()));
    let largest = found.iter().map(|record| record.timestamp).max();
    let max = plain(reader.find_max_timestamp(offset(end)).map_err(|error| error.to_string())?);
    ensure!(
        max == largest.and_then(first),
        "the largest timestamp is {:?}, but the lookup returned {max:?}",
        largest.and_then(first)
    );
    for _ in 0..2 {
        let near = found
            .get(usize::try_from(random.below(found.len().max(1) as u64)).unwrap())
            .map_or(0, |record| record.timestamp);
        let asked = near + i64::try_from(random.below(5)).unwrap() - 2;
        let at = plain(
            reader.find_timestamp(Timestamp::from_millis(asked), offset(end)).map_err(|error| error.to_string())?,
        );
        ensure!(
            at == first(asked),
            "the first record from {asked} on is {:?}, but the lookup returned {at:?}",
            first(asked)
        );
    }
    Ok(())
}

/// Checks that the log recognises a retry of each producer's last batch as a duplicate, even if the batch's records
/// have been deleted. If the log may have lost producer state, only batches that are still in its files are checked. A
/// batch that a truncation removed must not count as a duplicate.
fn producers(log: &PartitionLog, partition: &Partition) -> Check {
    let plan = log.producers().plan();
    let last = if partition.may_forget_producers { last_stored(log)? } else { partition.model.last_batches() };
    for (producer, first, end) in last.into_values() {
        let outcome = plan.check(producer, u32::try_from(end - first + 1).unwrap());
        // Later batches of a producer may have been compacted.
        let is_recognised = outcome == (DuplicateCheck::Written { offset: offset(first) })
            || partition.may_forget_producers
                && matches!(outcome, DuplicateCheck::Forgotten { .. })
                && !producer.is_idempotency_key();
        ensure!(is_recognised, "{producer:?} was written at {first}, but the check returned {outcome:?}");
    }
    for (producer, records) in &partition.model.truncated {
        let outcome = plan.check(*producer, *records);
        let is_written = matches!(outcome, DuplicateCheck::Written { .. } | DuplicateCheck::Forgotten { .. });
        ensure!(!is_written, "the records of {producer:?} were truncated, but the check returned {outcome:?}");
    }
    Ok(())
}

/// Returns the producer sequence, first offset and last offset of each producer's last batch that is still in a file,
/// even below the log start offset.
fn last_stored(log: &PartitionLog) -> Result<BTreeMap<i64, (ProducerSequence, u64, u64)>, String> {
    let mut last = BTreeMap::new();
    for segment in log.reader().segments().iter() {
        let mut bytes = vec![0; usize::try_from(segment.bytes()).unwrap()];
        let opened = segment.open().map_err(|error| error.to_string())?;
        read_exact_at(opened.file.as_ref(), &mut bytes, 0).map_err(|error| error.to_string())?;
        for header in StoredBatches::new(bytes.into()).flatten().map(|batch| batch.header) {
            if let Some(producer) = header.producer() {
                last.insert(producer.id, (producer, header.first_offset().get(), header.last_offset().get()));
            }
        }
    }
    Ok(last)
}

/// Checks that `leader-epoch-checkpoint` gives the correct leader epoch for each record in `found`.
fn epochs(disk: &Faulty, partition: &Partition, found: &[ReadRecord]) -> Check {
    let bytes =
        read_small(disk, &partition.directory().join("leader-epoch-checkpoint")).map_err(|error| error.to_string())?;
    let text = String::from_utf8(bytes.unwrap_or_default()).map_err(|error| error.to_string())?;
    let entries: Vec<(i32, u64)> = text
        .lines()
        .skip(2)
        .filter_map(|line| line.split_once(' '))
        .filter_map(|(epoch, start)| Some((epoch.parse().ok()?, start.parse().ok()?)))
        .collect();
    for record in found {
        let saved = entries.iter().rev().find(|(_, start)| *start <= record.offset).map(|(epoch, _)| *epoch);
        ensure!(
            saved == Some(record.epoch),
            "{} was written in epoch {}, but the checkpoint has {saved:?}",
            record.offset,
            record.epoch
        );
    }
    Ok(())
}

/// Checks a log's files after recovery. No file of an interrupted compaction or truncation may remain. No file except a
/// producer state file (`.idempotency`) or a run of the key index may have a base offset below the first segment's. The
/// checks of `tidegate log verify` must find no damage.
pub(super) fn files(disk: &Faulty, partition: &Partition) -> Check {
    let Some(log) = &partition.log else { return Ok(()) };
    let first = log.reader().segments().first().map_or(0, |segment| segment.base.get());
    for entry in disk.list(&partition.directory()).map_err(|error| error.to_string())? {
        let is_unfinished = [".cleaned", ".swap", "truncation-checkpoint"].iter().any(|end| entry.name.ends_with(end));
        ensure!(!is_unfinished, "{} is left", entry.name);
        let base = entry.name.split_once('.').and_then(|(base, _)| base.parse::<u64>().ok());
        // The producer state is needed longer than their records, and a run can list deleted records.
        let is_kept = entry.name.ends_with(".idempotency") || entry.name.contains(".keys");
        ensure!(
            is_kept || base.is_none_or(|base| base >= first),
            "{} lies before the first segment, {first}",
            entry.name
        );
    }
    let mut findings = inspect::verify(disk, &partition.directory()).map_err(|error| error.to_string())?.findings;
    // With `durability=replicated`, a power cut may lose records that were readable. That finding is expected.
    findings.retain(|finding| !finding.reason.starts_with("replication-offset-checkpoint"));
    ensure!(findings.is_empty(), "verify reports {findings:?}");
    Ok(())
}

/// Checks that a complete compaction has left at most one record per key below the first dirty offset.
pub(super) fn compacted(partition: &Partition, first_dirty: u64) -> Check {
    let Some(log) = &partition.log else { return Ok(()) };
    let found = scan(&log.reader(), partition.model.start, first_dirty.max(partition.model.start), 1 << 20)?;
    let keys: BTreeSet<_> = found.iter().map(|record| record.key).collect();
    ensure!(keys.len() == found.len() && !keys.contains(&None), "a compaction up to {first_dirty} left {found:?}");
    Ok(())
}
