//! Clients send requests over a faulty network to a node that is killed repeatedly. Checks that each record exists
//! exactly once, at the offset that its response reported.
//!
//! ```text
//!   client ──> fault-injecting proxy ──> node, killed and started again on other ports
//!      │                                   │
//!      └──── its responses ─────> ledger <─┴── the records, read from the node and from its files
//! ```
//!
//! One [`run`] is one client's work on a new node. All random decisions come from the seed; only the timing differs. A
//! contradiction is a result of the run, any other failure is an error of the harness.
//!
//! | module | subject |
//! |---|---|
//! | `deaths` | killing and restarting the node |
//! | `work` | the clients |

mod deaths;
mod work;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::http::Request;
use crate::ledger::{self, Contradiction, Summary};
use crate::oracle;
use crate::proxy::{Counts, Faults};
pub use deaths::Deaths;
use deaths::Scene;
pub use work::{Form, Mode, Work};

const TOPIC: &str = "chaos";
const PARTITIONS: u32 = 4;

/// The faults of a run.
#[derive(Debug, Clone, Copy)]
pub struct RunConfig {
    pub faults: Faults,
    /// The average number of responses between two kills of the node.
    pub answers_per_kill: u64,
    /// The seed of all random decisions.
    pub seed: u64,
    /// The longest time for the client's work. A client that takes longer fails the run.
    pub patience: Duration,
}

impl RunConfig {
    /// The delay of late requests and responses. Clients do not wait that long.
    pub const LATE: Duration = Duration::from_millis(700);
    /// How long clients wait for a response.
    pub const TIMEOUT: Duration = Duration::from_millis(500);
}

/// The result of a run.
#[derive(Debug)]
pub struct Account {
    work: Work,
    seed: u64,
    /// The client's own counts.
    pub client: BTreeMap<String, u64>,
    /// The faults that happened.
    pub network: Counts,
    /// How often the node was killed and stopped.
    pub deaths: Deaths,
    /// The duration of the client's work.
    pub took: Duration,
    /// The result of the comparison.
    pub outcome: Result<Summary, Contradiction>,
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} seed={} seconds={:.1}", self.work, self.seed, self.took.as_secs_f64())?;
        write!(f, " | {} | kills={} stops={} | client:", self.network, self.deaths.kills, self.deaths.stops)?;
        for (name, count) in &self.client {
            write!(f, " {name}={count}")?;
        }
        match &self.outcome {
            Ok(summary) => write!(
                f,
                " | EXACTLY ONCE: records={} acknowledged={} without_place={}",
                summary.found, summary.acknowledged, summary.untold
            ),
            Err(contradiction) => write!(f, " | CONTRADICTION: {contradiction}"),
        }
    }
}

/// Runs one client against a new node and compares the result.
///
/// # Errors
/// The run has no result: the node does not start, or the client fails or takes too long.
pub async fn run(work: Work, config: RunConfig) -> anyhow::Result<Account> {
    let mut scene = Scene::start(config.seed).await?;
    make_topic(&scene)?;
    scene.proxy().set_faults(config.faults);
    let begun = Instant::now();
    let client = work.begin(&scene, config)?;
    let responses = scene.kill_during(client, config.answers_per_kill).await?.context("the client")?;
    let took = begun.elapsed();
    let network = scene.proxy().counts();
    let deaths = scene.deaths();
    // The records are read after a last kill and its recovery.
    scene.restart_without_clients().await?;
    let outcome = match responses.ledger {
        Ok(ledger) => match ledger::read(&scene.node()?.url(), TOPIC).await {
            Ok(log) => ledger.check(&log),
            Err(error) => Err(Contradiction(format!("the topic cannot be read: {error:#}"))),
        },
        Err(contradiction) => Err(contradiction),
    };
    let data = scene.finish().await?;
    let outcome = match outcome {
        Ok(summary) => second_opinion(data.path()).await?.map(|()| summary),
        contradiction => contradiction,
    };
    Ok(Account { work, seed: config.seed, client: responses.counts, network, deaths, took, outcome })
}

fn make_topic(scene: &Scene) -> anyhow::Result<()> {
    // Small segments, so that producer states are also read from snapshots.
    let config = serde_json::json!({"retention.ms": "-1", "segment.bytes": "1048576"});
    let topic = serde_json::json!({"name": TOPIC, "partitions": PARTITIONS, "config": config});
    let response = Request::json("/v1/topics", topic.to_string()).send(scene.node()?.address())?;
    anyhow::ensure!(response.status == 201, "{}", response.text());
    Ok(())
}

/// The second reader checks the producers' sequences in the files.
async fn second_opinion(data: &Path) -> anyhow::Result<Result<(), Contradiction>> {
    let data = data.to_owned();
    let report =
        tokio::task::spawn_blocking(move || oracle::verify(&data, &["--contiguous", "--lookups", "0"])).await??;
    Ok(match oracle::problems(&report).first() {
        Some(problem) => Err(Contradiction(format!("the second reader: {problem}"))),
        None => Ok(()),
    })
}
