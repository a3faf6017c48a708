//! `doctor`: checks a node, its disk and its configuration, and says how to fix what it finds.

mod check;
mod disk;
mod node;

use std::path::PathBuf;

use tidegate_cli::{Failure, Invocation};
use tidegate_transfer::terminal::output::{CellColor, Field, Output, OutputStyle, styled_table};

use super::config::load_file;
use check::{Check, Status};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate doctor\n  tidegate doctor --data-dir /var/lib/tidegate --config /etc/tidegate.toml"
)]
pub(crate) struct DoctorArguments {
    /// Also check free space and sync latency in this directory (writes and removes a small file)
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Also check this configuration file, together with the environment
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(super) fn run(arguments: &DoctorArguments, invocation: &Invocation) -> Result<(), Failure> {
    let server = invocation.server()?;
    let client = invocation.read_client()?;
    let mut checks = invocation.block_on(invocation.watched(async { Ok(node::checks(&client, &server).await) }))?;
    if let Some(dir) = &arguments.data_dir {
        checks.extend(disk::checks(dir));
    }
    checks.push(file_handles());
    if let Some(file) = &arguments.config {
        checks.push(configuration(file));
    }
    show(&checks, &invocation.output)
}

fn show(checks: &[Check], output: &Output) -> Result<(), Failure> {
    let failed = checks.iter().filter(|check| check.status == Status::Fail).count();
    output.list(checks, |check| check.check.to_owned(), |style| text(style, checks))?;
    if failed == 0 {
        output.note(&summary(checks));
        return Ok(());
    }
    output.note(&format!("{failed} of {} checks failed", checks.len()));
    Err(Failure::CheckFailed)
}

/// The summary if no check has failed.
fn summary(checks: &[Check]) -> String {
    let with = |status| checks.iter().filter(|check| check.status == status).count();
    let some = |count: usize, word: &str| if count == 0 { String::new() } else { format!(", {count} {word}") };
    let warnings = with(Status::Warning);
    let skipped = with(Status::Skipped);
    let head = if warnings + skipped == 0 { "no problems" } else { "no check failed" };
    format!(
        "{head}: {} ok{}{}",
        with(Status::Ok),
        some(warnings, if warnings == 1 { "warning" } else { "warnings" }),
        some(skipped, "skipped")
    )
}

fn text(style: OutputStyle, checks: &[Check]) -> String {
    let row = |check: &Check| {
        let status = match check.status {
            Status::Ok => Field::new(CellColor::Good, "ok"),
            Status::Warning => Field::new(CellColor::Doubtful, "warning"),
            Status::Fail => Field::new(CellColor::Bad, "FAIL"),
            Status::Skipped => Field::from("skipped"),
        };
        let fix = if check.fix.is_empty() { String::new() } else { format!("; {}", check.fix) };
        vec![check.check.into(), status, format!("{}{fix}", check.detail).into()]
    };
    styled_table(style, &["CHECK", "RESULT", "DETAILS"], checks.iter().map(row))
}

/// Checks the hard limit on open files, because a node needs a file descriptor for each busy partition and each
/// connection. The soft limit does not matter, since a node raises it to the hard limit.
fn file_handles() -> Check {
    const WANTED: u64 = 10_000;
    const CHECK: &str = "file handles";
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    match limit.maximum {
        Some(maximum) if maximum < WANTED => Check::not_ok(
            Status::Warning,
            CHECK,
            format!("a node started from this shell can have {maximum} open files"),
            "raise the hard limit first: ulimit -Hn 65536 as root, or LimitNOFILE=65536 in its unit",
        ),
        Some(maximum) => Check::ok(CHECK, format!("a node started from this shell can have {maximum} open files")),
        None => Check::ok(CHECK, "no limit"),
    }
}

fn configuration(file: &std::path::Path) -> Check {
    const CHECK: &str = "configuration";
    match load_file(file) {
        Ok(loaded) if loaded.warnings.is_empty() => Check::ok(CHECK, format!("{} is valid", file.display())),
        Ok(loaded) => Check::not_ok(Status::Warning, CHECK, loaded.warnings.join("; "), "remove those lines"),
        Err(error) => Check::not_ok(
            Status::Fail,
            CHECK,
            error.problems.join("; "),
            "a node would not start with this configuration",
        ),
    }
}
