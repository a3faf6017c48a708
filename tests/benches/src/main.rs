//! The program `bench`, which the suites in `tests/benches/driver` run. It compares a node with baselines that are
//! measured in the same run, because absolute numbers from a shared machine mean little. The code calls a baseline a
//! *limit*.
//!
//! | module | subject |
//! |---|---|
//! | [`workload`] | the requests, connections, contenders and goal of each workload |
//! | [`row`] | running the contenders alternately and comparing their medians |
//! | [`steady`] | the warm-up |
//! | [`contender`] | one round against the node, a baseline or another server |
//! | [`load`] | prebuilt requests over plain sockets |
//! | [`bare`], [`disk`], [`peers`] | the baselines (HTTP alone, disk alone), and other servers |
//! | [`machine`], [`report`] | the description of the machine, and the formatted results |
//! | [`live`] | `make bench WHAT=fan-out` |
//! | [`controller`] | `make bench WHAT=controller` |
//! | [`queues`] | the workers of `make bench WHAT=queues` |
//! | [`keys`] | the writers of `make bench WHAT=keys` and `WHAT=streams` |

#![expect(clippy::print_stdout, reason = "it prints figures")]

mod bare;
mod contender;
mod controller;
mod disk;
mod keys;
mod live;
mod load;
mod machine;
mod peers;
mod queues;
mod report;
mod row;
mod steady;
mod workload;

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};

use machine::Machine;
use report::Report;

// The node uses this allocator as well, so the comparison is fair.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "bench [--seconds N] [--rounds N] [--only WORKLOAD]… [--json FILE] | controller | live [PART]…";

#[derive(Debug)]
struct Arguments {
    seconds: f64,
    rounds: usize,
    /// If empty, all workloads run.
    only: Vec<&'static str>,
    json: Option<PathBuf>,
}

impl Arguments {
    fn parse(mut arguments: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let mut parsed = Self { seconds: 3.0, rounds: 3, only: Vec::new(), json: None };
        while let Some(flag) = arguments.next() {
            let value = arguments.next().with_context(|| format!("{flag} needs a value: {USAGE}"))?;
            match flag.as_str() {
                "--seconds" => parsed.seconds = value.parse().context("--seconds")?,
                "--rounds" => parsed.rounds = value.parse().context("--rounds")?,
                "--only" => {
                    let known = || workload::ALL.into_iter();
                    let all = || known().collect::<Vec<_>>().join(", ");
                    parsed.only.push(
                        known()
                            .find(|id| **id == value)
                            .with_context(|| format!("no workload {value}; there are {}", all()))?,
                    );
                }
                "--json" => parsed.json = Some(value.into()),
                other => bail!("{other} means nothing: {USAGE}"),
            }
        }
        if parsed.rounds == 0 || !(0.1..=600.0).contains(&parsed.seconds) {
            bail!("at least one round, of 0.1 to 600 seconds: {USAGE}");
        }
        Ok(parsed)
    }
}

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let outcome = match arguments.peek().map(String::as_str) {
        Some("bare") => bare::serve(),
        Some("controller") => controller::run(),
        Some("key-round") => keys::run(&arguments.nth(1).unwrap_or_default()),
        Some("live") => live::run(arguments.skip(1).collect()),
        Some("queue-round") => queues::run(&Vec::from_iter(arguments.skip(1))),
        _ => Arguments::parse(arguments).and_then(run),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            drop(writeln!(std::io::stderr(), "bench: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let duration = Duration::from_secs_f64(arguments.seconds);
    let folder = std::env::temp_dir();
    workload::require_room(&folder)?;
    let chosen: Vec<_> =
        workload::ALL.into_iter().filter(|id| arguments.only.is_empty() || arguments.only.contains(id)).collect();
    let command = std::env::args().skip(1).fold("bench".to_owned(), |text, argument| text + " " + &argument);
    let machine = Machine::detect(&folder)?;
    let Arguments { seconds, rounds, .. } = arguments;
    let mut report = Report { command, seconds, rounds, machine, rows: Vec::new(), absent: Vec::new() };
    for id in chosen {
        drop(writeln!(std::io::stderr(), "measuring {id}"));
        let prepared = workload::prepare(id).await.context(id)?;
        report.absent.extend(prepared.absent);
        if let Some(row) = prepared.row {
            report.rows.push(row.measure(arguments.rounds, duration).await.context(id)?);
        }
    }
    let table = report.markdown()?;
    println!("{table}");
    if let Some(path) = arguments.json {
        fs::write(&path, serde_json::to_string_pretty(&report)?).with_context(|| path.display().to_string())?;
    }
    Ok(())
}
