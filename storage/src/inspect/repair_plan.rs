//! Plans the repair of a damaged partition from its verification result. A repair deletes nothing but the key index,
//! which the node rebuilds: the original files are first copied or moved to a separate directory.
//!
//! ```text
//!   0..99      100..199       200..299     300..      segments
//!   ─────────  ────×────────  ───────────  ─────      × the first damaged batch
//!   stays      copied,        moved        moved      then the checkpoints are lowered to the new end of the log
//!              then truncated at ×
//! ```
//!
//! If the node can open the log without reading the damaged segment, the log is truncated only at the operator's
//! request, because readers can continue after the damage.
//!
//! The repair can be interrupted after any action. Nothing is truncated before all originals are saved. Until the
//! checkpoints are lowered, either the node rejects the log or planning again yields the remaining actions.

use std::path::{Path, PathBuf};

use tidegate_types::Offset;

use super::finding::{Finding, Kind};
use super::partition::PartitionCheck;
use super::segment::{Indexes, SegmentCheck};
use super::small_file::SmallFile;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::segment_files::file_name;
use crate::segment::manifest::{self, ManifestEntry};
use crate::transactions::OpenTransaction;

/// One step in the repair of a damaged partition or data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairAction {
    /// Write records from the journal (write-ahead log) into the segments that lack them, as recovery does.
    ReplayJournal,
    /// Remove all records from the journal (write-ahead log), so that a later replay cannot overwrite a repaired log
    /// with them.
    EmptyJournal,
    /// Copy a file to the directory in which the repair saves original files.
    Copy { file: PathBuf },
    /// Move a file and its indexes to the directory in which the repair saves original files.
    Move { file: PathBuf },
    /// Finish or undo an interrupted compaction, as recovery does.
    Settle,
    /// Truncate a damaged file, after an earlier action has saved a copy of it.
    Cut {
        file: PathBuf,
        /// The file's new length.
        bytes: u64,
    },
    /// Create an empty segment.
    Begin {
        /// The new segment's base offset.
        base: Offset,
    },
    /// Rebuild indexes and `segment-checkpoint` from the log.
    Index {
        /// The base offsets of the segments whose indexes are rebuilt.
        segments: Vec<Offset>,
    },
    /// Write `leader-epoch-checkpoint` from the batches.
    Epochs,
    /// Remove the files of the key index, which the node then rebuilds from the log.
    RemoveKeyIndex,
    /// Raise the log start offset in its checkpoint file.
    RaiseStart { to: Offset },
    /// Save how far the log is compacted.
    Compacted {
        /// The first offset that is not compacted.
        to: Offset,
    },
    /// Lower the recovery point.
    LowerSynced {
        /// The new recovery point.
        to: Offset,
    },
    /// Lower the saved high watermark.
    LowerReadable {
        /// The new high watermark.
        to: Offset,
    },
    /// Rebuild one of the data directory's offset checkpoints from the logs.
    Rewrite { file: PathBuf },
}

impl RepairAction {
    /// The name shown in command output.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::ReplayJournal => "replay-journal",
            Self::EmptyJournal => "empty-journal",
            Self::Copy { .. } => "copy-aside",
            Self::Move { .. } => "move-aside",
            Self::Settle => "settle-compaction",
            Self::Cut { .. } => "cut",
            Self::Begin { .. } => "begin-segment",
            Self::Index { .. } => "write-indexes",
            Self::Epochs => "write-leader-epochs",
            Self::RemoveKeyIndex => "remove-key-index",
            Self::RaiseStart { .. } => "note-log-start",
            Self::Compacted { .. } => "note-compacted",
            Self::LowerSynced { .. } => "note-synced",
            Self::LowerReadable { .. } => "note-readable",
            Self::Rewrite { .. } => "rewrite-checkpoint",
        }
    }

    /// The file that the action changes, if it is a single one.
    pub fn file(&self) -> Option<&Path> {
        match self {
            Self::Copy { file } | Self::Move { file } | Self::Cut { file, .. } | Self::Rewrite { file } => Some(file),
            _ => None,
        }
    }

    /// A description for the operator.
    pub fn sentence(&self) -> String {
        match self {
            Self::ReplayJournal => "write the journal's readable records to the segments that lack them".to_owned(),
            Self::EmptyJournal => "empty the journal".to_owned(),
            Self::Copy { file } => format!("copy {} aside", file.display()),
            Self::Move { file } => format!("move {} aside", file.display()),
            Self::Settle => "complete or undo the interrupted compaction".to_owned(),
            Self::Cut { file, bytes } => format!("truncate {} at byte {bytes}", file.display()),
            Self::Begin { base } => format!("create an empty segment at offset {base}"),
            Self::Index { segments } if segments.is_empty() => format!("write {} again", manifest::FILE),
            Self::Index { segments } => {
                let bases = segments.iter().map(|base| base.to_string()).collect::<Vec<_>>().join(", ");
                format!("rebuild the indexes of the segments at {bases}, and {}", manifest::FILE)
            }
            Self::Epochs => format!("rebuild {} from the batches", leader_epochs::FILE),
            Self::RemoveKeyIndex => "remove the key index, which the node rebuilds from the log".to_owned(),
            Self::RaiseStart { to } => format!("set the log start offset to {to}"),
            Self::Compacted { to } => format!("mark the log as compacted up to offset {to}"),
            Self::LowerSynced { to } => format!("lower the recovery point to offset {to}"),
            Self::LowerReadable { to } => format!("lower the high watermark to offset {to}"),
            Self::Rewrite { file } => format!("set {} aside and rebuild it from the logs", file.display()),
        }
    }
}

/// Records that are no longer in the log after a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataLoss {
    /// The offset of the first lost record.
    pub first: Offset,
    /// The offset of the last lost record, if it is known.
    pub last: Option<Offset>,
}

impl DataLoss {
    /// The largest possible number of lost records; `None` if it is unknown.
    pub fn records(&self) -> Option<u64> {
        self.last.map(|last| last.since(self.first) + 1)
    }
}

/// The steps and consequences of repairing one partition, or the data directory's top-level files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepairPlan {
    pub directory: PathBuf,
    /// The actions, in order.
    pub actions: Vec<RepairAction>,
    /// The range of records that the log will no longer have after the repair.
    pub lost: Option<DataLoss>,
    /// The transactions that will have records but no commit or abort marker in the repaired log. If the transaction
    /// coordinator has already completed such a transaction, the node aborts it in this partition, even if it was
    /// committed. A committed transaction can therefore lose its records here and keep them in other partitions.
    pub unfinished: Vec<OpenTransaction>,
    /// The number of bytes that the repair removes from the log and saves in a separate directory.
    pub aside_bytes: u64,
    /// Descriptions of the damage that the repair does not fix, with the reasons.
    pub left: Vec<String>,
    pub(super) indexes: Vec<RebuiltIndex>,
    pub(super) manifest: Vec<ManifestEntry>,
    pub(super) epochs: Option<LeaderEpochs>,
    /// The log end after the repair, if it is known.
    pub(super) end: Option<Offset>,
}

/// A segment whose index files the repair rebuilds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RebuiltIndex {
    pub(super) base: Offset,
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    pub(super) end: Offset,
}

/// A log's segments, classified by what the repair does with them.
#[derive(Debug, Default)]
struct Parts<'a> {
    kept: Vec<&'a SegmentCheck>,
    /// The damaged segment that the repair truncates, if any. It is the last segment that is kept.
    cut: Option<&'a SegmentCheck>,
    duplicates: Vec<&'a SegmentCheck>,
    /// Segments after the new end of the log.
    after_gap: Vec<&'a SegmentCheck>,
    end: Option<Offset>,
}

/// Plans the repair of a partition. A damaged log that the node can still open is normally not truncated. If `cut_all`
/// is true, such a log is also truncated at its first damage.
pub(super) fn plan(check: &PartitionCheck, cut_all: bool) -> RepairPlan {
    let mut plan = RepairPlan { directory: check.directory.clone(), ..RepairPlan::default() };
    let all = || check.summary.findings.iter().chain(&check.summary.notes);
    if all().all(|finding| finding.kind == Kind::TornTail) {
        plan.end = check.segments.last().map(|last| last.valid.end);
        return plan;
    }
    let mut parts = split(check, cut_all, &mut plan.left);
    let begin = begin(check, &mut parts);
    plan.end = begin.or(parts.end);
    plan.lost = lost(check, &parts, plan.end);
    if let Some(last) = parts.kept.last().filter(|last| plan.lost.is_some_and(|lost| lost.first >= last.valid.end)) {
        plan.unfinished.clone_from(&last.open);
    }
    let log = |seen: &SegmentCheck| check.directory.join(file_name(seen.base, "log"));
    plan.actions.extend(check.bad_swaps.iter().map(|file| RepairAction::Move { file: file.clone() }));
    let settle = plan.actions.len();
    if let Some(cut) = parts.cut {
        plan.actions.push(RepairAction::Copy { file: log(cut) });
    }
    // The last segment first: an interrupted repair then leaves no gap.
    let gone = parts.duplicates.iter().chain(parts.after_gap.iter().rev());
    plan.actions.extend(gone.clone().map(|seen| RepairAction::Move { file: log(seen) }));
    plan.aside_bytes = gone.map(|seen| seen.length).sum();
    if let Some(cut) = parts.cut {
        plan.aside_bytes += cut.damage.as_ref().map_or(0, |stop| stop.bytes);
        plan.actions.push(RepairAction::Cut { file: log(cut), bytes: cut.valid.bytes });
    }
    plan.actions.extend(begin.map(|base| RepairAction::Begin { base }));
    plan_indexes(check, &parts, begin.is_some(), &mut plan);
    plan_epochs(check, &parts, &mut plan);
    plan_notes(check, &parts, &mut plan);
    if check.is_compaction_interrupted && !plan.actions.is_empty() {
        plan.actions.insert(settle, RepairAction::Settle);
    }
    plan.actions.extend(all().any(|finding| finding.kind == Kind::KeyIndex).then_some(RepairAction::RemoveKeyIndex));
    match &check.topic {
        SmallFile::Valid(_) => {}
        SmallFile::Absent if check.tp.is_none() || check.segments.is_empty() => {}
        SmallFile::Absent | SmallFile::Damaged => plan.left.push(
            "partition.metadata cannot be rebuilt from the log, because it holds the topic id from the cluster's \
             metadata; restore the file from a backup, \
             or copy it from another partition of the same topic"
                .to_owned(),
        ),
    }
    let records = all().filter(|finding| finding.kind == Kind::Record);
    plan.left.extend(records.map(|finding| {
        format!("{}, byte {}: {}: the batch stays as it is", finding.path.display(), finding.position, finding.reason)
    }));
    plan
}

/// Decides which segments the repair keeps, truncates or moves out of the log. A segment that overlaps an earlier one
/// is moved out. So is every segment that follows missing offsets or a truncated segment.
fn split<'a>(check: &'a PartitionCheck, cut_all: bool, left: &mut Vec<String>) -> Parts<'a> {
    let mut parts = Parts::default();
    let mut is_broken = false;
    for (place, seen) in check.segments.iter().enumerate() {
        if is_broken || parts.end.is_some_and(|end| seen.base > end) {
            is_broken = true;
            parts.after_gap.push(seen);
            continue;
        }
        if parts.end.is_some_and(|end| seen.base < end) {
            // Other segments have the same offsets.
            parts.duplicates.push(seen);
            continue;
        }
        parts.kept.push(seen);
        parts.end = Some(seen.valid.end);
        let is_torn = check.is_torn && place + 1 == check.segments.len();
        if seen.damage.is_none() || is_torn {
            continue;
        }
        if seen.is_damage_read() || cut_all {
            parts.cut = Some(seen);
            is_broken = true;
            continue;
        }
        parts.end = check.segments.get(place + 1).map(|next| next.base);
        left.push(format!(
            "{}, byte {}: the node opens the log in spite of the damage, so nothing is truncated: readers get an \
             error there and can continue after it; use --truncate to remove everything from that position on",
            seen.path.display(),
            seen.valid.bytes
        ));
    }
    parts
}

/// Returns the base offset of the empty active segment that the repair must create, if any. One is needed if the repair
/// keeps no segment. One is also needed if the last kept segment has offset gaps, which an active segment must not
/// have.
fn begin<'a>(check: &'a PartitionCheck, parts: &mut Parts<'a>) -> Option<Offset> {
    let ends_early = parts.end.is_some_and(|end| end < check.start);
    let is_empty = check.segments.is_empty() && check.synced() > Offset::ZERO;
    if !ends_early && !is_empty {
        return parts.kept.last().filter(|last| last.has_gaps).and(parts.end);
    }
    parts.cut = None;
    parts.after_gap.splice(0..0, parts.kept.drain(..));
    Some(check.start)
}

fn lost(check: &PartitionCheck, parts: &Parts<'_>, end: Option<Offset>) -> Option<DataLoss> {
    let first = end?.max(check.start);
    let known =
        parts.after_gap.iter().chain(&parts.cut).flat_map(|seen| [Some(seen.valid.end), seen.valid_after_damage]);
    let missing = first_is_missing(check).then(|| check.segments.first().map(|first| first.base)).flatten();
    if let Some(begins) = missing.filter(|_| parts.after_gap.is_empty() && parts.cut.is_none()) {
        return begins
            .get()
            .checked_sub(1)
            .and_then(Offset::new)
            .map(|last| DataLoss { first: check.start, last: Some(last) });
    }
    let last = known.flatten().chain([check.synced()]).chain(check.readable).max().filter(|last| *last > first);
    let last = last.and_then(|last| Offset::new(last.get() - 1));
    (last.is_some() || parts.cut.is_some()).then_some(DataLoss { first, last })
}

fn first_is_missing(check: &PartitionCheck) -> bool {
    let Some(first) = check.segments.first() else { return false };
    check.known().iter().any(|known| known.base < first.base && known.end > check.start)
}

fn plan_indexes(check: &PartitionCheck, parts: &Parts<'_>, begins: bool, plan: &mut RepairPlan) {
    for (place, seen) in parts.kept.iter().enumerate() {
        let is_last = place + 1 == parts.kept.len();
        let is_cut = parts.cut.is_some_and(|cut| cut.base == seen.base);
        let known = check.known().iter().find(|known| known.base == seen.base);
        let is_damaged = seen.damage.is_some() && !is_cut && !(is_last && check.is_torn);
        let needs_no_indexes = is_last && seen.indexes == Indexes::Absent;
        match known {
            Some(known)
                if !is_cut
                    && (is_damaged
                        || seen.needs_no_reading()
                        || needs_no_indexes && seen.matches_manifest == Some(true)) =>
            {
                plan.manifest.push(*known)
            }
            None if is_damaged => {}
            None if needs_no_indexes && !is_cut => {}
            _ => {
                let path = check.directory.join(file_name(seen.base, "log"));
                plan.indexes.push(RebuiltIndex { base: seen.base, path, bytes: seen.valid.bytes, end: seen.valid.end });
            }
        }
    }
    let is_kept = |known: &ManifestEntry| plan.manifest.contains(known);
    let is_lost = check.manifest == SmallFile::Damaged || check.manifest == SmallFile::Absent && parts.kept.len() > 1;
    if begins || is_lost || !plan.indexes.is_empty() || !check.known().iter().all(is_kept) {
        plan.actions.push(RepairAction::Index { segments: plan.indexes.iter().map(|remade| remade.base).collect() });
    }
}

fn plan_epochs(check: &PartitionCheck, parts: &Parts<'_>, plan: &mut RepairPlan) {
    let is_wrong = |finding: &Finding| finding.kind == Kind::LeaderEpoch;
    let is_lost = check.epochs.value().is_none() && check.summary.notes.iter().any(is_wrong);
    let is_made_again = !parts.kept.is_empty() && (is_lost || check.summary.findings.iter().any(is_wrong));
    let is_noted = |written: &LeaderEpochs| match &check.epochs {
        // A leader saves its epoch before it writes, so a batch whose epoch is not in the checkpoint is damaged.
        SmallFile::Valid(noted) => {
            written.entries().iter().all(|(epoch, _)| noted.entries().iter().any(|(noted, _)| noted == epoch))
        }
        SmallFile::Absent | SmallFile::Damaged => true,
    };
    let known = if is_made_again { check.epochs_of_batches().filter(is_noted) } else { check.epochs.value().cloned() };
    if is_made_again && known.is_none() {
        plan.left.push(format!(
            "a batch has a wrong leader epoch that contradicts {}; its records are intact, so the batch is kept",
            leader_epochs::FILE
        ));
    }
    let Some(mut epochs) = known.filter(|_| is_made_again || !plan.actions.is_empty()) else { return };
    let first = parts.kept.first().map_or(Offset::ZERO, |first| first.base);
    let is_cut = plan.end.is_some_and(|end| epochs.cut_end(end)) | epochs.cut_start(check.start.max(first));
    if is_made_again || is_cut {
        plan.epochs = Some(epochs);
        plan.actions.push(RepairAction::Epochs);
    }
}

fn plan_notes(check: &PartitionCheck, parts: &Parts<'_>, plan: &mut RepairPlan) {
    if first_is_missing(check)
        && let Some(first) = parts.kept.first().filter(|first| first.base > check.start)
    {
        plan.actions.push(RepairAction::RaiseStart { to: first.base });
    }
    if let Some(end) = plan.end {
        let has_gap = parts.kept.iter().any(|seen| seen.gap.is_some());
        match check.first_dirty {
            Some(dirty) if dirty > end => plan.actions.push(RepairAction::Compacted { to: end }),
            None if has_gap => plan.actions.push(RepairAction::Compacted { to: check.start }),
            _ => {}
        }
        if check.readable.is_some_and(|readable| readable > end) {
            plan.actions.push(RepairAction::LowerReadable { to: end });
        }
        if check.recovery_point > end {
            plan.actions.push(RepairAction::LowerSynced { to: end });
        }
    }
}
