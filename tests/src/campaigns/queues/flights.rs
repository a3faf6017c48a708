//! The flights in one partition, keyed by aircraft. Worker processes handle them over HTTP, and are killed at random.
//!
//! A worker appends the offset of each flight to one shared file before it acknowledges it. So the file has the order
//! of the work. Flights without an arrival fail until the workers are repaired, and their dead letters are redriven.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::{fill, must, status};
use crate::campaigns::failover::load;
use crate::flights::Flight;
use crate::nodes::Nodes;
use crate::oracle;
use crate::proxy::Random;
use crate::wait::TIMEOUT;

const QUEUE: &str = "dispatch";

/// What a run does.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub workers: usize,
    /// The time between two kills.
    pub kill_every: Duration,
    pub seed: u64,
}

/// A worker's process. Dropping it kills the process.
struct Worker {
    child: Child,
}

impl Drop for Worker {
    fn drop(&mut self) {
        // An error means that it has ended.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

struct Run<'r> {
    plan: Plan,
    nodes: &'r Nodes,
    random: Random,
    kills: usize,
}

/// Returns the counts of the run.
///
/// # Errors
/// A flight is not done, out of order, or dead without a reason; or the queue makes no progress.
pub fn run(plan: Plan, flights: &[Flight]) -> anyhow::Result<String> {
    let rows = flights.iter().map(|flight| serde_json::from_str(&flight.json)).collect::<Result<Vec<Value>, _>>()?;
    let offsets = (0..).zip(&rows).filter(|(_, row)| !row["arr_delay"].is_number());
    let poisoned = BTreeSet::from_iter(offsets.map(|(offset, _)| offset));
    ensure!(!poisoned.is_empty(), "each flight has an arrival");

    let nodes = Nodes::running(1)?;
    let numbered = (0..).zip(flights.iter().zip(&rows));
    fill(
        &nodes,
        "flights",
        numbered.map(|(n, (it, row))| json!({"key": it.tail_number, "value": {"n": n, "row": row}})),
    )?;
    let backoff = json!({"first_ms": 2, "factor": 1});
    let settings =
        json!({"topics": ["flights"], "order": "key", "lease_ms": 5_000, "max_deliveries": 5, "backoff": backoff});
    must(&nodes, "PUT", &format!("/v1/queues/{QUEUE}"), &settings)?;

    let folder = tempfile::tempdir()?;
    let begun = Instant::now();
    let mut run = Run { plan, nodes: &nodes, random: Random::new(plan.seed), kills: 0 };
    let done = run.work(&folder.path().join("first"), "strict", rows.len() - poisoned.len(), poisoned.len())?;
    let time = begun.elapsed();
    check_order(&done, flights)?;
    let healthy = (0..rows.len()).filter(|offset| !poisoned.contains(offset));
    ensure!(BTreeSet::from_iter(done.iter().copied()).into_iter().eq(healthy), "other flights are done");

    let letters = load::read(&nodes, 1, &format!("{QUEUE}.dlq"), 0)?;
    let mut dead = Vec::from_iter(letters.iter().filter_map(|(_, value)| usize::try_from(value["n"].as_u64()?).ok()));
    dead.sort_unstable();
    ensure!(dead.iter().eq(&poisoned), "the dead letters are not the poisoned flights, each once");

    let redriven = must(&nodes, "POST", &format!("/v1/queues/{QUEUE}/redrive"), &Value::Null)?["count"].take();
    let repaired = run.work(&folder.path().join("second"), "repaired", rows.len(), 0)?;
    ensure!(BTreeSet::from_iter(repaired) == poisoned, "the redrive has finished other flights");

    let aircraft = BTreeSet::from_iter(flights.iter().map(|flight| &flight.tail_number)).len();
    Ok(format!(
        "{} flights of {aircraft} aircraft in {time:.0?}; {} workers, {} kills; {} flights were done again, none out of \
         order; {} dead letters, each once; {redriven} redriven and done",
        rows.len(),
        plan.workers,
        run.kills,
        done.len() + poisoned.len() - rows.len(),
        dead.len(),
    ))
}

impl Run<'_> {
    /// Kills workers until the queue has these statistics. Returns the offsets in the order of the work.
    fn work(&mut self, file: &Path, mode: &str, acknowledged: usize, dead: usize) -> anyhow::Result<Vec<usize>> {
        let python = oracle::program("python")?;
        let script = oracle::root().join("tests/clients/flight_worker.py");
        let address = self.nodes.at.client(1).to_string();
        let start = || {
            Command::new(&python)
                .arg("-S")
                .arg(&script)
                .args([&address, QUEUE, mode])
                .arg(file)
                .spawn()
                .map(|child| Worker { child })
        };
        let mut workers = (0..self.plan.workers).map(|_| start()).collect::<Result<Vec<_>, _>>()?;

        let mut progress = (Value::Null, Instant::now());
        loop {
            sleep(self.plan.kill_every);
            let mut status = status(self.nodes, 1, QUEUE);
            if status["totals"]["acknowledged"] == acknowledged && status["dead"] == dead {
                break;
            }
            let victim = &mut workers[self.random.within(0..self.plan.workers)];
            ensure!(victim.child.try_wait()?.is_none(), "a worker has failed");
            *victim = start()?;
            self.kills += 1;

            let (totals, since) = &progress;
            if status["totals"] != *totals {
                progress = (status["totals"].take(), Instant::now());
            } else {
                ensure!(since.elapsed() < TIMEOUT, "the queue has stopped at {status}");
            }
        }
        std::fs::read_to_string(file)?.lines().map(|line| line.parse().context("a line is torn")).collect()
    }
}

/// A flight can be done again, but not after a later one of its aircraft.
fn check_order(done: &[usize], flights: &[Flight]) -> anyhow::Result<()> {
    let mut last = BTreeMap::new();
    for &offset in done {
        let Some(aircraft) = &flights[offset].tail_number else { continue };
        let before = last.insert(aircraft, offset);
        ensure!(before <= Some(offset), "{aircraft}: flight {offset} was done after {before:?}");
    }
    Ok(())
}
