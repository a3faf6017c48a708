//! A node on a faulty disk as its own process, so that a test can measure its memory.
//!
//! It prints its address and then reads commands: with `stall MS`, each sync takes that long; `well` makes the disk
//! normal again. At the end of its input it stops.

use std::time::Duration;

use anyhow::{Context, bail};
use tidegate_storage::io::{FaultPlan, Faulty};
use tidegate_tests::cluster::TestNode;
use tidegate_types::Limits;

pub(crate) fn run() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let disk = Faulty::new();
    let node = runtime.block_on(TestNode::start(disk.clone(), Limits::default()))?;
    println!("http://{}", node.address());
    for line in std::io::stdin().lines() {
        disk.set_plan(plan(&line?)?);
        println!("done");
    }
    runtime.block_on(node.stop())
}

fn plan(line: &str) -> anyhow::Result<FaultPlan> {
    match line.split_once(' ') {
        Some(("stall", millis)) => {
            let sync_delay = Duration::from_millis(millis.parse().context("stall MS")?);
            Ok(FaultPlan { sync_delay, ..FaultPlan::default() })
        }
        None if line == "well" => Ok(FaultPlan::default()),
        _ => bail!("it knows `stall MS` and `well`, not `{line}`"),
    }
}
