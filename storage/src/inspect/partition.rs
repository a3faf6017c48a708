//! Verifies one partition's segments and other files, and predicts how recovery would treat them.

use std::path::{Path, PathBuf};

use tidegate_types::{LeaderEpoch, Offset, TopicId, TopicPartition};

use super::abort_index::TransactionCheck;
use super::checkpoint_files::CheckpointFiles;
use super::dump::decode_kept;
use super::finding::{Finding, Kind, Summary};
use super::segment::{Indexes, SegmentCheck, SegmentExpectation, check_segment};
use super::segment_paths::log_files;
use super::small_file::{SmallFile, read};
use crate::Error;
use crate::compaction::with_good_swaps;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::partition_metadata::{parse_topic_id, partition_of};
use crate::files::segment_files::{CLEANED, SWAP, parse_file_name_of};
use crate::io::{DirEntry, Io};
use crate::keys::damaged_runs;
use crate::log::truncate_files;
use crate::log::without_trimmed;
use crate::producer_state::{kafka_snapshot, state_file};
use crate::segment::batch_scan::Damage;
use crate::segment::manifest::{self, ManifestEntry};
use crate::segment::order::{
    check_first_segment, check_log_end, check_segment_start, check_synced_bytes, check_synced_records,
};
use crate::segment::torn_tail::{RecoveryBounds, UNSYNCED_BYTES_MAX, why_refused};

/// The result of checking a partition.
#[derive(Debug, Clone)]
pub(super) struct PartitionCheck {
    pub(super) directory: PathBuf,
    pub(super) tp: Option<TopicPartition>,
    /// The log start offset from the checkpoint, or an estimate if the checkpoint is lost.
    pub(super) start: Offset,
    pub(super) recovery_point: Offset,
    pub(super) first_dirty: Option<Offset>,
    /// The saved high watermark: all records below this offset were readable.
    pub(super) readable: Option<Offset>,
    pub(super) manifest: SmallFile<Vec<ManifestEntry>>,
    pub(super) epochs: SmallFile<LeaderEpochs>,
    pub(super) topic: SmallFile<TopicId>,
    /// The segments that the next startup keeps, in order, after it has finished an interrupted compaction.
    pub(super) segments: Vec<SegmentCheck>,
    /// Whether the last segment ends with an incomplete write, which the next startup truncates.
    pub(super) is_torn: bool,
    /// Whether a compaction was interrupted.
    pub(super) is_compaction_interrupted: bool,
    /// Damaged segments of an interrupted compaction.
    pub(super) bad_swaps: Vec<PathBuf>,
    /// Damaged producer state files (`.idempotency` and `.snapshot`).
    pub(super) damaged_producers: Vec<PathBuf>,
    pub(super) summary: Summary,
}

/// Checks all files of a partition.
///
/// # Errors
/// [`Error::Io`].
pub(super) fn check_partition(
    io: &dyn Io,
    directory: &Path,
    checkpoints: &CheckpointFiles,
) -> Result<PartitionCheck, Error> {
    let tp = partition_of(directory);
    // Read these before the segments they describe, so that on a running node they are never newer than the segments.
    let manifest = read(io, &directory.join(manifest::FILE), manifest::parse)?;
    let epochs = read(io, &directory.join(leader_epochs::FILE), LeaderEpochs::parse)?;
    let topic = read(io, &directory.join("partition.metadata"), parse_topic_id)?;
    let saved = tp.as_ref().map(|tp| checkpoints.of(tp)).unwrap_or_default();
    let bases = log_files(io, directory)?;
    let is_in_first = |start: &Offset| bases.get(1).is_some_and(|(second, _)| start < second) || bases.len() == 1;
    // If the log start offset is lost, estimate it from the first leader epoch. A trim removes the segments before the
    // log start, so the estimate is used only if it lies within the first segment.
    let estimated = epochs.value().and_then(|epochs| epochs.entries().first().map(|(_, start)| *start));
    let estimated = estimated.filter(|_| checkpoints.starts_are_lost()).filter(is_in_first);
    let entries = io.list(directory).map_err(Error::io("list", directory))?;
    let mut check = PartitionCheck {
        directory: directory.to_owned(),
        tp,
        start: saved.start.or(estimated).unwrap_or(Offset::ZERO),
        recovery_point: saved.recovery_point.unwrap_or(Offset::ZERO),
        first_dirty: saved.first_dirty,
        readable: saved.readable,
        manifest,
        epochs,
        topic,
        segments: Vec::new(),
        is_torn: false,
        is_compaction_interrupted: entries
            .iter()
            .any(|entry| !entry.is_dir && (entry.name.ends_with(SWAP) || entry.name.ends_with(CLEANED))),
        bad_swaps: Vec::new(),
        damaged_producers: damaged_producers(io, directory, &entries)?,
        summary: Summary::default(),
    };
    if entries.iter().any(|entry| entry.name == truncate_files::FILE) {
        // The files are inconsistent until the next startup finishes the truncation.
        let reason = "a truncation was interrupted; the next start finishes it, and the log can be checked then";
        check.summary.find(Finding::note(Kind::TornTail, directory.join(truncate_files::FILE), 0, reason));
        return Ok(check);
    }
    let files = check.list(io)?;
    let may_have_gaps = saved.first_dirty.is_some() || checkpoints.first_dirty_is_lost();
    check.check_segments(io, &files, may_have_gaps)?;
    check.check_order(io)?;
    check.check_manifest();
    check.check_small_files();
    for (path, position) in damaged_runs(io, directory)? {
        let reason = "the file is damaged; the node rebuilds the key index from the log when it reads this part";
        check.summary.find(Finding::note(Kind::KeyIndex, path, position, reason));
    }
    Ok(check)
}

fn damaged_producers(io: &dyn Io, directory: &Path, entries: &[DirEntry]) -> Result<Vec<PathBuf>, Error> {
    let mut damaged = Vec::new();
    for entry in entries {
        let path = directory.join(&entry.name);
        let is_damaged = if parse_file_name_of(&entry.name, kafka_snapshot::SUFFIX).is_some() {
            matches!(read(io, &path, kafka_snapshot::decode)?, SmallFile::Damaged)
        } else if parse_file_name_of(&entry.name, state_file::SUFFIX).is_some() {
            matches!(read(io, &path, decode_kept)?, SmallFile::Damaged)
        } else {
            false
        };
        damaged.extend(is_damaged.then_some(path));
    }
    Ok(damaged)
}

impl PartitionCheck {
    /// The log's synced segments, as listed in its `segment-checkpoint` file.
    pub(super) fn known(&self) -> &[ManifestEntry] {
        self.manifest.value().map_or(&[], Vec::as_slice)
    }

    /// The offset up to which the log is known to have been synced. A log that ends before it has lost records.
    pub(super) fn synced(&self) -> Offset {
        self.known()
            .iter()
            .map(|known| known.end)
            .max()
            .unwrap_or(Offset::ZERO)
            .max(self.recovery_point)
            .max(self.start)
    }

    /// The leader epoch list rebuilt from the log's batch headers; `None` if the epochs in them do not ascend.
    pub(super) fn epochs_of_batches(&self) -> Option<LeaderEpochs> {
        let mut all: Vec<(LeaderEpoch, Offset)> = Vec::new();
        for segment in &self.segments {
            for (epoch, start) in segment.epochs.as_ref()? {
                if *start < segment.valid.end && all.last().is_none_or(|(last, _)| last != epoch) {
                    all.push((*epoch, *start));
                }
            }
        }
        LeaderEpochs::of(all)
    }

    /// The segment files that the next startup uses.
    fn list(&mut self, io: &dyn Io) -> Result<Vec<(Offset, PathBuf)>, Error> {
        let (files, refused) = with_good_swaps(io, &self.directory, log_files(io, &self.directory)?)?;
        for error in refused {
            if let Error::Corrupt { path, position, reason } = error {
                self.bad_swaps.push(path.clone());
                self.summary.find(Finding::damage(Kind::Batch, path, position, reason));
            }
        }
        Ok(if files.is_empty() { files } else { without_trimmed(files, self.start) })
    }

    fn check_segments(&mut self, io: &dyn Io, files: &[(Offset, PathBuf)], may_have_gaps: bool) -> Result<(), Error> {
        let synced = self.synced();
        let start = files.first().map_or(self.start, |(base, _)| self.start.max(*base));
        let has_epochs = self.epochs.value().is_some_and(|epochs| epochs.covers(start, may_have_gaps));
        // If the leader epochs are lost, recovery reads all batches to rebuild them.
        let is_read = !has_epochs && self.known().iter().any(|known| known.end > start);

        let mut transactions = TransactionCheck::default();
        let mut is_whole = true;
        for (place, (base, path)) in files.iter().enumerate() {
            let has_indexes = path.extension().is_some_and(|extension| extension == "log");
            let known = self.known().iter().find(|known| known.base == *base && has_indexes);
            let seen = check_segment(
                io,
                SegmentExpectation {
                    base: *base,
                    path,
                    next: files.get(place + 1).map(|(next, _)| *next),
                    known,
                    may_have_gaps,
                    synced,
                    has_indexes,
                    start: self.start,
                    epochs: self.epochs.value(),
                    is_read,
                },
                &mut transactions,
            )?;
            // After damage, the batches do not tell which transactions are open.
            is_whole &= seen.damage.is_none();
            if is_whole && has_indexes {
                let is_active = place + 1 == files.len();
                self.summary.notes.extend(transactions.check(io, path, *base..seen.valid.end, is_active)?);
            }

            let summary = &mut self.summary;
            summary.segments += 1;
            summary.batches += seen.valid.batches;
            summary.records += seen.valid.records;
            summary.bytes += seen.valid.bytes;
            seen.findings.iter().for_each(|finding| summary.find(finding.clone()));
            if let Some(gap) = &seen.gap {
                summary.find(Finding::damage(Kind::Gap, path, gap.before.bytes, gap.reason.clone()));
            }
            self.segments.push(seen);
        }
        Ok(())
    }

    /// Checks that the segments are contiguous and that no synced record is missing. Invalid bytes at the end of a
    /// segment are reported either as an incomplete write or as damage.
    fn check_order(&mut self, io: &dyn Io) -> Result<(), Error> {
        let synced = self.synced();
        let first = self.segments.first().map(|first| first.base);
        if let Err(reason) = check_first_segment(first, self.known(), self.start, synced) {
            self.summary.find(Finding::damage(Kind::Segment, &self.directory, 0, reason));
        }
        let mut expected: Option<Offset> = None;
        let mut found = Vec::new();
        let last = self.segments.len().saturating_sub(1);
        for (place, seen) in self.segments.iter().enumerate() {
            if let Some(Err(reason)) = expected.map(|end| check_segment_start(seen.base, end)) {
                found.push(Finding::damage(Kind::Segment, &seen.path, 0, reason));
            }
            expected = seen.damage.is_none().then_some(seen.valid.end);
            if let Some(damage) = &seen.damage {
                let finding = if place == last {
                    last_damage(io, seen, damage, synced)?
                } else {
                    damage_in(seen, damage.reason.clone())
                };
                if finding.kind == Kind::TornTail {
                    self.is_torn = true;
                    expected = Some(seen.valid.end);
                }
                found.push(finding);
            }
        }
        found.into_iter().for_each(|finding| self.summary.find(finding));
        if let Some(seen) = self.segments.last().filter(|last| last.has_gaps) {
            let reason = "offsets are missing in the last segment, although that segment is never compacted";
            self.summary.find(Finding::damage(Kind::Gap, &seen.path, 0, reason));
        }
        if let Some(end) = expected {
            self.check_end(end, synced);
        }
        Ok(())
    }

    /// Checks that the log end offset `end` is not below `synced` or below the offsets saved in the checkpoint files.
    fn check_end(&mut self, end: Offset, synced: Offset) {
        if let Err(reason) = check_log_end(end, synced) {
            let when = if synced == self.start { " before it was trimmed" } else { "" };
            self.summary.find(Finding::damage(Kind::Segment, &self.directory, 0, format!("{reason}{when}")));
        }
        if let Some(dirty) = self.first_dirty.filter(|dirty| *dirty > end) {
            let reason = format!(
                "cleaner-offset-checkpoint says that the log is compacted up to offset {dirty}, but it ends at {end}"
            );
            self.summary.find(Finding::damage(Kind::OffsetCheckpoint, &self.directory, 0, reason));
        }
        if let Some(readable) = self.readable.filter(|readable| *readable > end) {
            // If writes are not synced one by one, a crash of the machine can lose readable records.
            let reason = format!(
                "replication-offset-checkpoint says the log was readable up to offset {readable}, but it ends at {end}"
            );
            self.summary.find(Finding::note(Kind::OffsetCheckpoint, &self.directory, 0, reason));
        }
    }

    /// Checks that the segments match their entries in `segment-checkpoint`.
    fn check_manifest(&mut self) {
        let path = self.directory.join(manifest::FILE);
        let mut found = Vec::new();
        match &self.manifest {
            SmallFile::Absent if self.segments.len() < 2 => {}
            SmallFile::Absent => {
                found.push(Finding::note(
                    Kind::SegmentCheckpoint,
                    &path,
                    0,
                    "the file is missing; the next startup rebuilds it from the log",
                ));
            }
            SmallFile::Damaged => {
                found.push(Finding::note(
                    Kind::SegmentCheckpoint,
                    &path,
                    0,
                    "the file is damaged; the next startup rebuilds it from the log",
                ));
            }
            SmallFile::Valid(known) => {
                for known in known {
                    let Some(seen) = self.segments.iter().find(|seen| seen.base == known.base) else { continue };
                    let is_reached = seen.damage.is_none() || seen.valid.bytes >= known.bytes;
                    if let Err(reason) = check_synced_bytes(seen.length, known) {
                        found.push(Finding::damage(Kind::Segment, &seen.path, seen.length, reason));
                    } else if let Some(Err(reason)) = is_reached.then(|| check_synced_records(seen.valid.end, known)) {
                        found.push(Finding::damage(Kind::Segment, &seen.path, seen.valid.bytes, reason));
                    } else if is_reached && seen.matches_manifest == Some(false) {
                        let reason = format!(
                            "an entry ({} bytes, base offset {}, end offset {}) does not match its segment",
                            known.bytes, known.base, known.end
                        );
                        found.push(Finding::damage(Kind::SegmentCheckpoint, &path, 0, reason));
                    }
                }
            }
        }
        found.into_iter().for_each(|finding| self.summary.find(finding));
    }

    fn check_small_files(&mut self) {
        let path = self.directory.join(leader_epochs::FILE);
        let has_batches = self.summary.batches > 0;
        match &self.epochs {
            SmallFile::Absent if has_batches => {
                self.summary.find(Finding::note(
                    Kind::LeaderEpoch,
                    path,
                    0,
                    "the file is missing; the next startup rebuilds it from the log",
                ));
            }
            SmallFile::Absent => {}
            SmallFile::Damaged => self.summary.find(Finding::note(
                Kind::LeaderEpoch,
                path,
                0,
                "the file is damaged; the next startup rebuilds it from the log",
            )),
            SmallFile::Valid(epochs) => {
                let end = self
                    .segments
                    .last()
                    .filter(|last| last.damage.is_none() || self.is_torn)
                    .map(|last| last.valid.end);
                let beyond = epochs.entries().iter().find(|(_, begun)| end.is_some_and(|end| *begun > end)).copied();
                let first = epochs.entries().first().copied();
                if let (Some((epoch, begun)), Some(end)) = (beyond, end) {
                    let reason = format!(
                        "leader epoch {epoch} begins at offset {begun}, but the log ends at {end}; the next startup \
                         removes this epoch"
                    );
                    self.summary.find(Finding::note(Kind::LeaderEpoch, path.clone(), 0, reason));
                }
                let begins = self.segments.first().map_or(self.start, |first| first.base.max(self.start));
                if let Some((_, begun)) = first.filter(|(_, begun)| *begun < begins && !self.segments.is_empty()) {
                    let reason = format!(
                        "the first leader epoch starts at offset {begun}, but the log starts at {begins}: a trim was \
                         interrupted, or one of the two offsets is wrong"
                    );
                    self.summary.find(Finding::note(Kind::LeaderEpoch, path, 0, reason));
                }
            }
        }
        if self.epochs.value().is_none() && self.epochs_of_batches().is_none() {
            let reason = "the batches' leader epochs are out of order, so one of them is wrong";
            self.summary.find(Finding::damage(Kind::LeaderEpoch, &self.directory, 0, reason));
        }
        for path in &self.damaged_producers {
            let reason = "the file is damaged; the next startup rebuilds the producer state from the log";
            self.summary.find(Finding::note(Kind::Producers, path.clone(), 0, reason));
        }
        let path = self.directory.join("partition.metadata");
        match &self.topic {
            SmallFile::Absent if self.tp.is_some() && !self.segments.is_empty() => {
                let reason = "the file is missing, and the node cannot open the partition without it";
                self.summary.find(Finding::damage(Kind::PartitionMetadata, path, 0, reason));
            }
            SmallFile::Damaged => {
                self.summary.find(Finding::damage(Kind::PartitionMetadata, path, 0, "no valid topic id found"))
            }
            SmallFile::Absent | SmallFile::Valid(_) => {}
        }
    }
}

fn damage_in(seen: &SegmentCheck, reason: String) -> Finding {
    Finding::damage(Kind::Batch, &seen.path, seen.valid.bytes, reason)
}

/// Classifies damage at the end of the last segment. It is reported as an incomplete write (a torn tail) if recovery
/// would truncate it.
fn last_damage(io: &dyn Io, seen: &SegmentCheck, damage: &Damage, synced: Offset) -> Result<Finding, Error> {
    if !seen.is_damage_read() {
        return Ok(damage_in(seen, damage.reason.clone()));
    }
    let file = io.open(&seen.path).map_err(Error::io("open", &seen.path))?;
    let why = |unsynced_bytes_max| {
        let bounds = RecoveryBounds { recovery_point: synced, unsynced_bytes_max };
        why_refused(file.as_ref(), seen.valid.bytes, damage, true, seen.valid.end, bounds)
            .map_err(Error::io("read", &seen.path))
    };
    let Some(refused) = why(Some(UNSYNCED_BYTES_MAX))? else {
        let reason = format!(
            "{}: the last write is incomplete; the next startup truncates {} bytes",
            damage.reason, damage.bytes
        );
        return Ok(Finding::note(Kind::TornTail, &seen.path, seen.valid.bytes, reason));
    };
    let cuts = if why(None)?.is_none() { " (with durability=replicated, the next startup truncates it)" } else { "" };
    Ok(damage_in(seen, format!("{}; {refused}{cuts}", damage.reason)))
}

impl SegmentCheck {
    /// Whether recovery can open this segment at the next startup without scanning its batches.
    pub(super) fn needs_no_reading(&self) -> bool {
        self.matches_manifest == Some(true) && self.indexes_match && self.indexes == Indexes::Good
    }
}
