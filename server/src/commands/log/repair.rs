//! `log repair`: shows a plan for damaged files, and repairs them with `--yes`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_cli::Failure;
use tidegate_storage::inspect::{Repair, RepairAction, RepairPlan};
use tidegate_storage::io::RealIo;
use tidegate_transfer::syntax::time;
use tidegate_transfer::terminal::numbers::{count, records};
use tidegate_transfer::terminal::output::Output;
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

use super::findings::{failure, name, refuse_damage, transaction_json, transaction_name};

/// A planned repair of damaged files, and the result of applying it.
struct PlanResult<'a> {
    plan: &'a RepairPlan,
    aside: Option<PathBuf>,
    is_done: bool,
}

/// Plans the repair of a data directory or of one partition in it, and applies the plans if `yes`.
pub(super) fn run(path: &Path, truncate: bool, yes: bool, output: &Output) -> Result<(), Failure> {
    // The directory's name tells the partition, so the path must end with it.
    let path = &if path.file_name().is_none() {
        path.canonicalize().unwrap_or_else(|_| path.to_owned())
    } else {
        path.to_owned()
    };
    let repair = Repair::plan(Arc::new(RealIo), path, truncate).map_err(failure)?;
    let plans = repair.plans().iter().filter(|plan| !plan.actions.is_empty() || !plan.left.is_empty());
    let mut results: Vec<PlanResult<'_>> = plans.map(|plan| PlanResult { plan, aside: None, is_done: false }).collect();
    let is_needed = results.iter().any(|result| !result.plan.actions.is_empty());
    if !yes || !is_needed {
        show(&results, output)?;
        if is_needed {
            return Err(Failure::Unconfirmed("nothing was changed; confirm with --yes".to_owned()));
        }
        return if results.is_empty() {
            Ok(())
        } else {
            Err(Failure::Local("this damage cannot be repaired by this command; nothing was changed".to_owned()))
        };
    }
    let now = time::file_name(SystemClock::new().wall().millis());
    for result in results.iter_mut().filter(|result| !result.plan.actions.is_empty()) {
        let applied = repair.apply(result.plan, &now);
        match applied {
            Ok(aside) => (result.aside, result.is_done) = (aside, true),
            Err(error) => {
                // Completed repairs are reported even after an error.
                show(&results, output)?;
                return Err(Failure::Local(format!(
                    "{error}\n  nothing is lost; run the same command again to continue"
                )));
            }
        }
    }
    show(&results, output)?;
    let report = repair.check().map_err(failure)?;
    let summaries = report.partitions.into_iter().map(|checked| checked.summary).chain([report.root]);
    refuse_damage(&summaries.flat_map(|summary| summary.findings).collect::<Vec<_>>())
}

fn show(results: &[PlanResult<'_>], output: &Output) -> Result<(), Failure> {
    let entries: Vec<_> = results.iter().map(entry).collect();
    output.list(
        &entries,
        |entry| entry["name"].as_str().unwrap_or_default().to_owned(),
        |_| {
            if results.is_empty() {
                "there is nothing to repair".to_owned()
            } else {
                results.iter().map(text).collect()
            }
        },
    )
}

fn entry(PlanResult { plan, aside, is_done }: &PlanResult<'_>) -> Value {
    let action = |action: &RepairAction| json!({"action": action.name(), "file": action.file().map(|file| file.display().to_string()), "detail": action.sentence()});
    let lost =
        plan.lost.map(|lost| json!({"first_offset": lost.first, "last_offset": lost.last, "records": lost.records()}));
    json!({
        "name": name(&plan.directory), "actions": plan.actions.iter().map(action).collect::<Vec<_>>(), "lost": lost, "bytes_aside": plan.aside_bytes,
        "aside": aside.as_ref().map(|aside| aside.display().to_string()), "left": plan.left, "applied": is_done,
        "unfinished_transactions": plan.unfinished.iter().map(transaction_json).collect::<Vec<_>>(),
    })
}

fn text(PlanResult { plan, aside, is_done }: &PlanResult<'_>) -> String {
    let mut text = format!("{}:\n", name(&plan.directory));
    let would = if *is_done { "done: " } else { "would " };
    plan.actions.iter().for_each(|action| text.push_str(&format!("  {would}{}\n", action.sentence())));
    if let Some(lost) = plan.lost {
        let last = lost.last.map_or_else(|| "on".to_owned(), |last| format!("to {last}"));
        let known = lost.records().map_or_else(String::new, |number| format!(", at most {}", records(number)));
        let gone = match (plan.aside_bytes, is_done) {
            (0, _) => format!("no longer exist{known}"),
            (bytes, true) => format!("are lost{known}; {} bytes were removed from the log", count(bytes)),
            (bytes, false) => format!("would be lost{known}; {} bytes would be removed from the log", count(bytes)),
        };
        text.push_str(&format!("  offsets from {} {last} {gone}\n", lost.first));
    }
    for name in plan.unfinished.iter().map(transaction_name) {
        text.push_str(&format!("  {name} is left without a marker: the node may abort it here, even after a commit\n"));
    }
    if let Some(aside) = aside {
        text.push_str(&format!("  the removed data is in {}\n", aside.display()));
    }
    plan.left.iter().for_each(|left| text.push_str(&format!("  stays as it is: {left}\n")));
    text
}
