//! Tests which repair plan is made for a given verification result.

use super::super::partition::PartitionCheck;
use super::super::repair_plan::plan;
use super::super::segment::{Indexes, OffsetGap, SegmentCheck, ValidPart};
use super::super::small_file::SmallFile;
use super::*;
use crate::segment::arrivals::Arrivals;
use crate::segment::batch_scan::Damage;
use crate::segment::manifest::{IndexChecksums, ManifestEntry};

/// A segment with one byte for each record.
fn segment(base: u64, end: u64) -> SegmentCheck {
    SegmentCheck {
        open: Vec::new(),
        base: at(base),
        path: log_file(base),
        length: end - base,
        valid: ValidPart {
            bytes: end - base,
            end: at(end),
            batches: 0,
            records: 0,
            max_timestamp: i64::MIN,
            latest: None,
        },
        damage: None,
        valid_after_damage: None,
        gap: None,
        has_gaps: false,
        indexes: Indexes::Good,
        matches_manifest: Some(true),
        indexes_match: true,
        unread_bytes: u64::MAX,
        epochs: Some(vec![]),
        findings: vec![],
    }
}

/// A segment with `bytes` damaged bytes after `good_end`, which recovery reads.
fn damaged(base: u64, good_end: u64, bytes: u64) -> SegmentCheck {
    let stop = Some(Damage { bytes, reason: "rot".to_owned() });
    SegmentCheck {
        damage: stop,
        length: good_end - base + bytes,
        unread_bytes: 0,
        matches_manifest: None,
        ..segment(base, good_end)
    }
}

fn manifest(base: u64, end: u64) -> ManifestEntry {
    ManifestEntry {
        base: at(base),
        end: at(end),
        bytes: end - base,
        max_timestamp: i64::MIN,
        sums: IndexChecksums { index: 0, times: 0 },
        arrivals: Arrivals::NONE,
    }
}

fn check_of(segments: Vec<SegmentCheck>) -> PartitionCheck {
    let known = segments
        .iter()
        .filter(|seen| seen.matches_manifest.is_some())
        .map(|seen| manifest(seen.base.get(), seen.valid.end.get()));
    let found = Finding::damage(Kind::Batch, directory(), 0, "something");
    PartitionCheck {
        directory: directory(),
        tp: Some(tp(0)),
        start: Offset::ZERO,
        recovery_point: Offset::ZERO,
        first_dirty: None,
        readable: None,
        manifest: SmallFile::Valid(known.collect()),
        epochs: SmallFile::Absent,
        topic: SmallFile::Valid(TopicId::new(Uuid::nil())),
        segments,
        is_torn: false,
        is_compaction_interrupted: false,
        bad_swaps: vec![],
        damaged_producers: vec![],
        summary: Summary { findings: vec![found], ..Summary::default() },
    }
}

fn words(plan: &RepairPlan) -> String {
    let word = |action: &RepairAction| match action {
        RepairAction::Copy { file } | RepairAction::Move { file } => {
            let base =
                crate::files::segment_files::parse_file_name(file.file_name().unwrap().to_str().unwrap()).unwrap();
            format!("{} {base}", if matches!(action, RepairAction::Copy { .. }) { "copy" } else { "move" })
        }
        RepairAction::Cut { bytes, .. } => format!("cut {bytes}"),
        RepairAction::Begin { base } => format!("begin {base}"),
        RepairAction::Index { segments } => format!("index {}", segments.len()),
        RepairAction::RaiseStart { to } => format!("start {to}"),
        RepairAction::Compacted { to } => format!("clean {to}"),
        RepairAction::LowerSynced { to } => format!("synced {to}"),
        RepairAction::LowerReadable { to } => format!("readable {to}"),
        RepairAction::ReplayJournal
        | RepairAction::EmptyJournal
        | RepairAction::Settle
        | RepairAction::Epochs
        | RepairAction::RemoveKeyIndex
        | RepairAction::Rewrite { .. } => action.name().to_owned(),
    };
    plan.actions.iter().map(word).collect::<Vec<_>>().join(", ")
}

/// Checks the actions of a plan, and the first and last offset that it reports as lost.
fn assert_plan(
    what: &str,
    segments: Vec<SegmentCheck>,
    change: fn(&mut PartitionCheck),
    cut_all: bool,
    expected: &str,
    lost: Option<(u64, Option<u64>)>,
) {
    let mut check = check_of(segments);
    change(&mut check);
    let plan = plan(&check, cut_all);
    assert_eq!(words(&plan), expected, "{what}");
    assert_eq!(plan.lost.map(|lost| (lost.first.get(), lost.last.map(Offset::get))), lost, "{what}");
    let copied = plan.actions.iter().position(|action| matches!(action, RepairAction::Cut { .. }));
    let last_aside =
        plan.actions.iter().rposition(|action| matches!(action, RepairAction::Copy { .. } | RepairAction::Move { .. }));
    assert!(copied.is_none_or(|cut| last_aside.is_some_and(|aside| aside < cut)), "{what}: aside before it is cut");
}

/// The damaged segment and those after it are copied or moved before anything is truncated, and the checkpoints come
/// last. Good segments are not changed. Lost records are reported.
#[test]
fn repairs_of_damaged_segments_are_planned() {
    assert_plan("whole", vec![segment(0, 10), segment(10, 20)], |_| {}, true, "", None);
    assert_plan(
        "rot in the middle",
        vec![segment(0, 10), damaged(10, 13, 7), segment(20, 30), segment(30, 40)],
        |check| check.recovery_point = at(40),
        false,
        "copy 10, move 30, move 20, cut 3, index 1, synced 13",
        Some((13, Some(39))),
    );
    assert_plan(
        "rot at the front",
        vec![damaged(0, 0, 7), segment(7, 9)],
        |_| {},
        false,
        "copy 0, move 7, cut 0, index 1",
        Some((0, Some(8))),
    );
    assert_plan(
        "unknown loss",
        vec![segment(0, 10), damaged(10, 13, 7)],
        |_| {},
        false,
        "copy 10, cut 3, index 1",
        Some((13, None)),
    );
    assert_plan(
        "good batches after it",
        vec![SegmentCheck { valid_after_damage: Some(at(30)), ..damaged(0, 13, 7) }],
        |_| {},
        false,
        "copy 0, cut 13, index 1",
        Some((13, Some(29))),
    );
    assert_plan(
        "damage that the node does not read",
        vec![SegmentCheck { unread_bytes: u64::MAX, ..damaged(0, 5, 5) }, segment(10, 20)],
        |_| {},
        false,
        "",
        None,
    );
    assert_plan(
        "the same, to be cut",
        vec![SegmentCheck { unread_bytes: u64::MAX, ..damaged(0, 5, 5) }, segment(10, 20)],
        |_| {},
        true,
        "copy 0, move 10, cut 5, index 1",
        Some((5, Some(19))),
    );
}

/// After a repair, the segments follow each other without a hole, and the checkpoints lie within them.
#[test]
fn repairs_of_missing_and_surplus_segments_are_planned() {
    assert_plan(
        "a hole",
        vec![segment(0, 10), segment(20, 30), segment(30, 40)],
        |check| check.recovery_point = at(40),
        false,
        "move 30, move 20, index 0, synced 10",
        Some((10, Some(39))),
    );
    assert_plan(
        "twice, and whole without it",
        vec![segment(0, 10), segment(5, 15), segment(10, 20)],
        |_| {},
        false,
        "move 5, index 0",
        None,
    );
    assert_plan(
        "twice, and a hole",
        vec![segment(0, 10), segment(5, 15), segment(15, 20)],
        |_| {},
        false,
        "move 5, move 15, index 0",
        Some((10, Some(19))),
    );
    assert_plan(
        "the first is gone",
        vec![segment(10, 20)],
        |check| check.manifest = SmallFile::Valid(vec![manifest(0, 10), manifest(10, 20)]),
        false,
        "index 0, start 10",
        Some((0, Some(9))),
    );
    assert_plan(
        "all is gone",
        vec![],
        |check| (check.start, check.recovery_point) = (at(5), at(9)),
        false,
        "begin 5, index 0, synced 5",
        Some((5, Some(8))),
    );
    assert_plan(
        "it ends before it begins",
        vec![segment(0, 10)],
        |check| (check.start, check.recovery_point) = (at(12), at(20)),
        false,
        "move 0, begin 12, index 0, synced 12",
        Some((12, Some(19))),
    );
    assert_plan(
        "rot below the start",
        vec![damaged(0, 10, 5)],
        |check| check.start = at(12),
        false,
        "move 0, begin 12, index 0",
        None,
    );
    assert_plan(
        "shorter than its notes",
        vec![segment(0, 10)],
        |check| (check.recovery_point, check.first_dirty, check.readable) = (at(11), Some(at(11)), Some(at(12))),
        false,
        "clean 10, readable 10, synced 10",
        Some((10, Some(11))),
    );
}

/// Lost indexes and checkpoints are rebuilt, and a compaction is finished first. A torn tail is left to recovery.
#[test]
fn repairs_of_small_files_and_interrupted_writes_are_planned() {
    assert_plan(
        "compacted, and not noted",
        vec![
            SegmentCheck {
                gap: Some(OffsetGap { before: segment(0, 0).valid, reason: String::new() }),
                has_gaps: true,
                ..segment(0, 10)
            },
            segment(10, 20),
        ],
        |_| {},
        false,
        "clean 0",
        None,
    );
    assert_plan(
        "an index is lost",
        vec![SegmentCheck { indexes: Indexes::Bad, indexes_match: false, ..segment(0, 10) }, segment(10, 20)],
        |_| {},
        false,
        "index 1",
        None,
    );
    assert_plan(
        "segment-checkpoint is lost",
        vec![
            SegmentCheck { matches_manifest: None, ..segment(0, 10) },
            SegmentCheck { matches_manifest: None, indexes: Indexes::Absent, ..segment(10, 20) },
        ],
        |check| check.manifest = SmallFile::Damaged,
        false,
        "index 1",
        None,
    );
    assert_plan(
        "a compaction was cut off, too",
        vec![segment(0, 10), segment(20, 30)],
        |check| check.is_compaction_interrupted = true,
        false,
        "settle-compaction, move 20, index 0",
        Some((10, Some(29))),
    );
    assert_plan(
        "a torn tail is the start's",
        vec![damaged(0, 5, 9)],
        |check| {
            check.is_torn = true;
            check.summary =
                Summary { notes: vec![Finding::note(Kind::TornTail, directory(), 5, "torn")], ..Summary::default() };
        },
        true,
        "",
        None,
    );
    assert_plan(
        "a torn tail after a lost index",
        vec![SegmentCheck { indexes: Indexes::Bad, ..segment(0, 10) }, damaged(10, 15, 9)],
        |check| check.is_torn = true,
        true,
        "index 2",
        None,
    );
}

/// The plan says what cannot be repaired, and what the operator can do.
#[test]
fn unrepairable_damage_is_reported() {
    let mut lost = check_of(vec![segment(0, 10)]);
    lost.topic = SmallFile::Damaged;
    lost.summary.findings = vec![Finding::damage(Kind::PartitionMetadata, directory(), 0, "damaged")];
    let plan_of_lost = plan(&lost, true);
    assert!(plan_of_lost.actions.is_empty() && plan_of_lost.left[0].contains("backup"), "{plan_of_lost:?}");
    let mut wrong = check_of(vec![segment(0, 10)]);
    wrong.summary.findings = vec![Finding::damage(Kind::Record, log_file(0), 7, "its key is cut short")];
    let plan = plan(&wrong, true);
    assert!(plan.actions.is_empty() && plan.left[0].contains("byte 7: its key is cut short"), "{plan:?}");
}
