//! Implements the `bench` commands, which measure a node over HTTP and check that acknowledged records can be read.
//!
//! ```text
//!   schedule ──due──> produce ──POST──> node ──> acknowledged: a latency, and a sum of hashes (integrity)
//!   (closed or       consume ──GET───> node ──> pages: a latency; after the run: a sum of hashes to compare
//!    open loop)
//! ```
//!
//! Everything runs on one thread. The benchmark competes for CPU time with a node on the same machine, so the result
//! reports the CPU time of this process.
//!
//! | module | subject |
//! |---|---|
//! | [`arguments`] | the flags |
//! | [`run`](mod@run) | a complete run with its topic; its requests are in [`tidegate_transfer::bench`] |
//! | [`meter`], [`outcome`], [`file`](mod@file) | CPU time, the result and its file |

mod arguments;
mod file;
mod meter;
mod outcome;
pub(crate) mod run;

use std::path::PathBuf;

use tidegate_transfer::failure::Failure;

use crate::invocation::Invocation;
use arguments::Load;

/// The subcommands of `bench`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure write throughput and acknowledgement latency
    #[command(after_help = PRODUCE_EXAMPLES)]
    Produce(Box<Load>),
    /// Measure read throughput and fetch latency
    #[command(after_help = CONSUME_EXAMPLES)]
    Consume(Box<ConsumeArguments>),
    /// Measure the time from sending a record to its arrival at a waiting consumer
    #[command(after_help = E2E_EXAMPLES)]
    E2e(Box<Load>),
    /// Measure writing and reading at the same time
    #[command(after_help = "Examples:\n  tidegate bench mixed --rate 5000 --duration 30s")]
    Mixed(Box<Load>),
}

const PRODUCE_EXAMPLES: &str = "Examples:
  tidegate bench produce --connections 16
  tidegate bench produce --rate 10000 --records-per-request 1 --duration 30s
  tidegate bench produce --form batches --codec lz4 --keep --result r.json";
const CONSUME_EXAMPLES: &str = "Examples:
  tidegate bench consume --records 500000
  tidegate bench consume --topic bench-1234abcd --verify r.json";
const E2E_EXAMPLES: &str = "Examples:
  tidegate bench e2e --rate 1000 --records-per-request 1 --connections 4";

#[derive(Debug, clap::Args)]
pub(crate) struct ConsumeArguments {
    #[command(flatten)]
    load: Load,
    /// Check that the topic contains every acknowledged record listed in this result file of `bench produce`; requires
    /// --topic
    #[arg(long, value_name = "FILE", requires = "topic")]
    verify: Option<PathBuf>,
}

pub(crate) fn run(command: &BenchCommand, invocation: &Invocation) -> Result<(), Failure> {
    let (load, kind) = match command {
        BenchCommand::Produce(load) => (load.as_ref(), run::BenchKind::Produce),
        BenchCommand::Consume(arguments) => {
            (&arguments.load, run::BenchKind::Consume { verify: arguments.verify.clone() })
        }
        BenchCommand::E2e(load) => (load.as_ref(), run::BenchKind::EndToEnd),
        BenchCommand::Mixed(load) => (load.as_ref(), run::BenchKind::Mixed),
    };
    load.check(!matches!(kind, run::BenchKind::Produce))?;
    invocation.block_on_to_end(Box::pin(run::run(load, &kind, invocation)))
}
