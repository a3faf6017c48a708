//! `make faults`: measures failovers of three nodes with default settings, and fails if something that was acknowledged
//! is lost.
//!
//! Arguments: any of `kill`, `pause`, `partition`, `scale`, `leaders` and `records`; by default all. Environment
//! variables: `ROUNDS` for each fault and kind of node, `TOPICS` with 10 partitions each for `scale`.
//!
//! `records` takes `MINUTES`, `SEED`, `EVENTS` (names with commas between them; by default all), `NODES`, and `ROUNDS`
//! to end earlier. With `ACCOUNTS=1` the cluster needs credentials. With `KEEP=1` it also keeps the history and the
//! logs of a run without anomalies. `HOLD` is the usual duration of a fault in seconds.
//!
//! The other runs must be named. `transactions` has the settings of `records`, and `KAFKA=1` adds Kafka's clients.
//! `bank` takes `DATA` (the path of `flights.csv.zip`; by default the sample), `WORKER_KILLS`, `NODE_KILLS` and `SEED`.
//! `queues` has the settings of `records`. `flights` takes `DATA`, `WORKERS` and `SEED`; `stuck` and `delayed` take
//! `RECORDS`; `outage` takes `MINUTES`.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::{self, Account, Fault, load};
use tidegate_tests::campaigns::histories::{self, Event, Plan};
use tidegate_tests::campaigns::{bank, queues};
use tidegate_tests::flights::{self, Flight};
use tidegate_tests::nodes::Nodes;
use tidegate_tests::usage::{cpu_seconds, resident_mib};

use crate::settings::setting;

/// The time over which the CPU time of idle nodes is measured.
const IDLE: Duration = Duration::from_secs(10);

pub(crate) fn run(mut runs: Vec<String>) -> anyhow::Result<()> {
    if runs.is_empty() {
        runs = ["kill", "pause", "partition", "scale", "leaders", "records"].map(str::to_owned).into();
    }
    for run in runs {
        let fault = match run.as_str() {
            "kill" => Fault::Kill,
            "pause" => Fault::Pause,
            "partition" => Fault::Partition,
            "scale" => {
                scale(setting("TOPICS", 1_000)?)?;
                continue;
            }
            "leaders" => {
                println!(
                    "{}\n",
                    histories::run(&Plan { rounds: setting("ROUNDS", 100)?, ..Plan::once(&[Event::Kill]) })?
                );
                continue;
            }
            "records" => {
                println!("{}\n", histories::run(&plan(&Event::ALL)?)?);
                continue;
            }
            "transactions" => {
                let plan = plan(&[&Event::ALL[..], &Event::OF_TRANSACTIONS].concat())?;
                println!("{}\n", histories::transactions::run(&plan)?);
                continue;
            }
            "bank" => {
                run_bank()?;
                continue;
            }
            other => {
                println!("{}\n", run_queues(other)?);
                continue;
            }
        };
        let account = failover::run(fault, setting("ROUNDS", 100)?)?;
        let load::Checked { changes, records, terms } = account.checked;
        println!(
            "{}\n{account}\n{changes} changes and {records} records acknowledged, none lost; {terms} terms, one controller each\n",
            Account::HEAD
        );
    }
    Ok(())
}

fn seed() -> anyhow::Result<u64> {
    setting("SEED", u64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_micros())?)
}

fn flights() -> anyhow::Result<Vec<Flight>> {
    let data = setting("DATA", String::new())?;
    if data.is_empty() { flights::sample() } else { flights::all(data.as_ref()) }
}

fn run_queues(run: &str) -> anyhow::Result<String> {
    let records = setting("RECORDS", 1_000_000)?;
    match run {
        "queues" => histories::queues::run(&plan(&Event::ALL)?),
        "flights" => {
            let kill_every = Duration::from_millis(250);
            let plan = queues::flights::Plan { workers: setting("WORKERS", 50)?, kill_every, seed: seed()? };
            queues::flights::run(plan, &flights()?)
        }
        "stuck" => queues::scale::stuck(records),
        "delayed" => queues::scale::delayed(records, Duration::from_secs(60)),
        "outage" => queues::outage::run(Duration::from_secs(60 * setting("MINUTES", 10_u64)?)),
        other => bail!("there is no run '{other}'"),
    }
}

fn run_bank() -> anyhow::Result<()> {
    let flights = flights()?;
    let plan = bank::Plan {
        worker_kills: setting("WORKER_KILLS", 100)?,
        node_kills: setting("NODE_KILLS", 20)?,
        seed: seed()?,
    };
    println!("SEED={}", plan.seed);
    println!("{}\n", bank::run(plan, &flights)?);
    Ok(())
}

/// The plan of a run in which these events, or the named ones of them, happen again and again.
fn plan(all: &[Event]) -> anyhow::Result<Plan> {
    let names = std::env::var("EVENTS").unwrap_or_default();
    let named = |name: &str| {
        let event = all.iter().copied().find(|event| format!("{event:?}").eq_ignore_ascii_case(&name.replace('-', "")));
        event.with_context(|| format!("there is no event '{name}', only {all:?}"))
    };
    let events =
        if names.is_empty() { all.to_vec() } else { names.split(',').map(named).collect::<anyhow::Result<_>>()? };
    let plan = Plan {
        rounds: setting("ROUNDS", usize::MAX)?,
        duration: Duration::from_secs(60 * setting("MINUTES", 60_u64)?),
        seed: seed()?,
        hold: Duration::from_secs(setting("HOLD", 15)?),
        nodes: setting("NODES", 3)?,
        has_accounts: setting("ACCOUNTS", 0_u8)? > 0,
        has_kafka: setting("KAFKA", 0_u8)? > 0,
        keeps_files: setting("KEEP", 0_u8)? > 0,
        events,
    };
    println!("SEED={}; a fault that the cluster need not overcome usually lasts {:?}", plan.seed, plan.hold);
    Ok(plan)
}

/// Creates many topics with three replicas, and kills the controller three times.
fn scale(topics: usize) -> anyhow::Result<()> {
    let mut nodes = Nodes::new(3)?;
    // Each partition keeps a file open.
    nodes.set_all("limit.connections", "1000").start_all()?;
    let at = nodes.at;
    let begun = Instant::now();
    for topic in 0..topics {
        let response = at.call(2, "PUT", &format!("/v1/topics/t{topic}"), &json!({"partitions": 10}))?;
        ensure!(response.status == 201, "{}", response.text());
    }
    println!(
        "{topics} topics of 10 partitions with 3 replicas, created one after the other: {:.1} s",
        begun.elapsed().as_secs_f64()
    );
    let last = format!("t{}", topics - 1);
    write_to_all(&nodes, 2, &last)?;
    nodes.healthy()?;
    let cpu =
        |nodes: &Nodes| [1, 2, 3].into_iter().map(|node| cpu_seconds(nodes.pid(node))).sum::<anyhow::Result<f64>>();
    let before = cpu(&nodes)?;
    std::thread::sleep(IDLE);
    let memory = [1, 2, 3].into_iter().map(|node| resident_mib(nodes.pid(node))).collect::<anyhow::Result<Vec<_>>>()?;
    let load = (cpu(&nodes)? - before) / 3.0 / IDLE.as_secs_f64();
    let quorum = at.probe(1, "/v1/cluster/quorum").context("no quorum")?;
    println!(
        "memory {memory:?} MiB; idle {:.1} % of a core for each node; snapshot {} bytes; term {}",
        100.0 * load,
        quorum["metadata_bytes"],
        quorum["term"]
    );
    for _ in 0..3 {
        let victim = nodes.healthy()?;
        let other = victim % 3 + 1;
        let begun = Instant::now();
        nodes.kill(victim)?;
        nodes.shows(other, "/v1/cluster", |cluster| {
            cluster["controller"].as_u64().is_some_and(|node| node != u64::from(victim))
        })?;
        let controller = begun.elapsed();
        let cluster = nodes
            .shows(other, "/v1/cluster", |cluster| cluster["nodes"][usize::from(victim) - 1]["state"] == "fenced")?;
        let leaders = begun.elapsed();
        ensure!(cluster["offline_partitions"] == 0, "{cluster}");
        write_to_all(&nodes, other, &last)?;
        let written = begun.elapsed();
        let begun = Instant::now();
        nodes.start_all()?;
        let back = begun.elapsed();
        let term = at.probe(other, "/v1/cluster/quorum").unwrap_or_default()["term"].clone();
        println!(
            "controller killed: new controller {controller:.2?}, new leaders {leaders:.2?}, last topic written {written:.2?}; back in sync after {back:.2?}; term {term}"
        );
        at.call(other, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        write_to_all(&nodes, other, &last)?;
    }
    nodes.same_metadata()
}

/// Writes a record to each partition of a topic.
fn write_to_all(nodes: &Nodes, node: u8, topic: &str) -> anyhow::Result<()> {
    let body: Value = json!({"records": [{"value": 1}]});
    (0..10).try_for_each(|partition| {
        let target = format!("/v1/topics/{topic}/partitions/{partition}/records");
        let write = || nodes.at.call(load::leader(nodes.at, node, topic, partition)?, "POST", &target, &body).ok();
        nodes.until(&target, || write().filter(|response| response.status == 200)).map(|_| ())
    })
}
