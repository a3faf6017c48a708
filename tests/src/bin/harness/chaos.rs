//! `make faults WHAT=chaos`: runs each kind of client over a faulty network against a node that is killed every few
//! seconds. Prints one line per client. If the log contradicts a response, it stops and keeps the node's files.
//!
//! Environment variables: `REQUESTS` for each kind of request, `RECORDS` for the producer, `KILL_EVERY` in seconds,
//! `SEED`, `RATE` of each fault in thousandths, `PATIENCE` in seconds for each run, and `ONLY`, a part of a run's name.
//! With `UNPROTECTED=1`, requests have no keys or sequences, so contradictions are expected.

use std::time::Duration;

use anyhow::Context;
use tidegate_tests::campaigns::chaos::{self, Form, KillSchedule, Mode, RunConfig, Work};
use tidegate_tests::proxy::Faults;

use crate::settings::setting;

/// Returns whether there was no contradiction.
#[tokio::main]
pub(crate) async fn run() -> anyhow::Result<bool> {
    let requests = setting("REQUESTS", 100_000)?;
    let records = setting("RECORDS", 1_000_000)?;
    let config = RunConfig {
        faults: Faults::every(setting("RATE", 15)?, RunConfig::LATE),
        kills: KillSchedule::Every(Duration::try_from_secs_f64(setting("KILL_EVERY", 3.0)?)?),
        seed: setting("SEED", 1)?,
        patience: Duration::from_secs(setting("PATIENCE", 1_200)?),
        keeps_files: true,
    };
    let only: String = setting("ONLY", String::new())?;
    let is_protected = setting("UNPROTECTED", 0_u8)? == 0;
    let of_mode = |mode, count| Work::Requests { mode, count, is_protected };
    let works = [
        of_mode(Mode::Key(Form::Json), requests),
        of_mode(Mode::Sequence, requests),
        of_mode(Mode::Key(Form::Ndjson), requests / 10),
        of_mode(Mode::Key(Form::Raw), requests / 10),
        of_mode(Mode::Key(Form::Batches), requests / 10),
        Work::Records { count: records, is_protected },
    ];
    for work in works {
        if !work.to_string().contains(&only) {
            continue;
        }
        let account = chaos::run(work, config).await.with_context(|| format!("{work} seed={}", config.seed))?;
        println!("{account}");
        if account.outcome.is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}
