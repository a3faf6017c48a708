//! `make faults WHAT=churn`: members join and leave a consumer group, first without faults and then over a faulty
//! network while the node is killed. Prints a summary line, and fails if a partition had two owners, a record was
//! skipped, or a committed offset was lost.
//!
//! Environment variables: `MEMBERS`, `PARTITIONS`, `SECONDS` without faults and again with them, `KILL_EVERY` in
//! seconds, `RATE` of each fault in thousandths, the longest `PAUSE` of a member in seconds, `SEED`.

use std::time::Duration;

use tidegate_tests::campaigns::chaos::RunConfig;
use tidegate_tests::campaigns::churn::{self, ChurnConfig};
use tidegate_tests::proxy::Faults;

use crate::settings::setting;

/// Returns whether there was no contradiction.
#[tokio::main]
pub(crate) async fn run() -> anyhow::Result<bool> {
    let time = Duration::from_secs(setting("SECONDS", 60)?);
    let long_pause = Duration::from_secs(setting("PAUSE", 120)?);
    let config = ChurnConfig {
        members: setting("MEMBERS", 50)?,
        partitions: setting("PARTITIONS", 100)?,
        calm: time,
        stormy: time,
        faults: Faults::every(setting("RATE", 15)?, RunConfig::LATE),
        kill_every: Duration::from_secs(setting("KILL_EVERY", 10)?),
        session_timeout: Duration::from_secs(5),
        long_pause,
        patience: long_pause + Duration::from_secs(120),
        seed: setting("SEED", 1)?,
    };
    let account = churn::run(config).await?;
    println!("{account}");
    Ok(account.outcome.is_ok())
}
