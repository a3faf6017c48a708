//! `make churn`: members of a group come and go, at last over a bad network while the node is killed. Prints a line, and fails if a
//! partition had two owners, a record was skipped, or a committed offset was lost.
//!
//! Environment variables: `MEMBERS`, `PARTITIONS`, `SECONDS` without faults and again with them, `KILL_EVERY` in seconds, `RATE` of
//! each fault in thousandths, the longest `PAUSE` of a member in seconds, `SEED`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use tidegate_tests::chaos::RunConfig;
use tidegate_tests::churn::{self, ChurnConfig};
use tidegate_tests::proxy::Faults;

fn setting(name: &str, otherwise: u32) -> anyhow::Result<u32> {
    match std::env::var(name) {
        Ok(text) if !text.is_empty() => text.parse().with_context(|| format!("{name}={text}")),
        _ => Ok(otherwise),
    }
}

#[tokio::main]
#[expect(clippy::print_stdout, reason = "this is what whoever runs it reads")]
async fn main() -> anyhow::Result<ExitCode> {
    let time = Duration::from_secs(setting("SECONDS", 60)?.into());
    let long_pause = Duration::from_secs(setting("PAUSE", 120)?.into());
    let config = ChurnConfig {
        members: setting("MEMBERS", 50)? as usize,
        partitions: setting("PARTITIONS", 100)?,
        calm: time,
        stormy: time,
        faults: Faults::every(setting("RATE", 15)?.into(), RunConfig::LATE),
        kill_every: Duration::from_secs(setting("KILL_EVERY", 10)?.into()),
        session_timeout: Duration::from_secs(5),
        long_pause,
        patience: long_pause + Duration::from_secs(120),
        seed: setting("SEED", 1)?.into(),
    };
    let account = churn::run(config).await?;
    println!("{account}");
    Ok(if account.verdict.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
