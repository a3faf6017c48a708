//! `log verify`: lists damaged files, and files that the next start repairs.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_cli::Failure;
use tidegate_storage::inspect::{CheckResult, Finding, Kind, Summary, verify_all};
use tidegate_storage::io::RealIo;
use tidegate_transfer::terminal::numbers::count;
use tidegate_transfer::terminal::output::{Output, table};

use super::findings::{failure, finding_json, name, refuse_damage, sentence};

/// Checks a data directory or one partition for damage. If a running node uses the directory, a check that finds damage
/// is repeated, up to three attempts in total, because a write in progress can look like damage.
pub(super) fn run(path: &Path, is_locked: bool, output: &Output) -> Result<(), Failure> {
    let mut again = |attempts: u32| {
        let goes_on = is_locked && attempts < 3;
        if goes_on {
            std::thread::sleep(Duration::from_millis(100) * attempts * attempts);
        }
        goes_on
    };
    let report = verify_all(&RealIo, path, &mut again).map_err(failure)?;
    let all = |summary: &Summary| summary.findings.iter().chain(&summary.notes).map(finding_json).collect::<Vec<_>>();
    let entry = |CheckResult { directory, summary: s }: &CheckResult| {
        json!({"partition": name(directory), "segments": s.segments, "batches": s.batches, "records": s.records, "bytes": s.bytes,
            "findings": all(s)})
    };
    let mut entries: Vec<Value> = report.partitions.iter().map(entry).collect();
    let root = all(&report.root);
    if !root.is_empty() {
        entries.push(json!({"directory": path.display().to_string(), "findings": root}));
    }
    output.list(
        &entries,
        |entry| entry["partition"].as_str().or(entry["directory"].as_str()).unwrap_or_default().to_owned(),
        |_| {
            let row = |CheckResult { directory, summary: s }: &CheckResult| {
                let state = match (s.findings.is_empty(), s.notes.iter().any(|note| note.kind == Kind::Journal)) {
                    (true, false) => "whole",
                    (true, true) => "not checked",
                    (false, _) => "damaged",
                };
                let state = state.to_owned();
                vec![
                    name(directory),
                    count(s.segments as u64),
                    count(s.batches),
                    count(s.records),
                    count(s.bytes),
                    state,
                ]
            };
            table(&["PARTITION", "SEGMENTS", "BATCHES", "RECORDS", "BYTES", "STATE"], report.partitions.iter().map(row))
        },
    )?;
    let summaries = || report.partitions.iter().map(|checked| &checked.summary).chain([&report.root]);
    if !output.format().is_for_programs() {
        summaries()
            .flat_map(|summary| &summary.notes)
            .for_each(|note| output.note(&format!("note: {}", sentence(note))));
    }
    let findings: Vec<Finding> = summaries().flat_map(|summary| &summary.findings).cloned().collect();
    refuse_damage(&findings)
}
