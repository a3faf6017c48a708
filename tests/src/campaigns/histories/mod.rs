//! Runs writers and readers against all nodes of a cluster while injecting one fault after another, and then checks the
//! responses that they received.
//!
//! | module | subject |
//! |---|---|
//! | `plan`, `events` | the settings of a run; the faults |
//! | `clients` | plain writers and readers |
//! | `producer` | the client's producer behind bad networks |
//! | `probe` | detection of stale reads |
//! | `check` | the anomalies |
//! | `account` | the tables |
//! | [`transactions`] | the same faults with transactions, and their anomalies |
//! | [`queues`] | the same with queues |

mod account;
mod check;
mod clients;
mod events;
mod plan;
mod probe;
mod producer;
pub mod queues;
pub mod transactions;

use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Instant;

use anyhow::{anyhow, ensure};
use serde_json::json;

pub use self::account::Account;
use self::account::Situation;
use self::clients::{Clients, PARTITIONS, PRODUCER, READERS};
pub use self::events::Event;
use self::events::TOPIC;
pub use self::plan::Plan;
use self::probe::{StaleReadProbe, USER};
use self::producer::Proxied;
use super::failover::load;
use crate::nodes::Nodes;

type Scene = events::Scene<Clients>;

/// # Errors
/// The cluster or a client does not recover, or the history has anomalies. The error has the tables and the folder with
/// the history.
pub fn run(plan: &Plan) -> anyhow::Result<Account> {
    let mut nodes = Nodes::new(plan.nodes)?;
    let mut proxied = Proxied::new(&mut nodes, plan.seed)?;
    let mut scene = plan.start(nodes, |at| Clients::new(at, plan.nodes))?;
    let probe = StaleReadProbe::start(&scene.clients, plan.seed);
    create_topics(&scene)?;

    let writers = scene.clients.start(plan.seed);
    let mut account = Account { skipped: plan.skipped(&scene), ..Account::default() };
    proxied.start(&scene.clients)?;
    let suffered = suffer(&mut scene, plan, &mut account);
    scene.stall = None;
    scene.clients.is_writing.store(false, Ordering::Relaxed);
    writers.into_iter().for_each(|writer| _ = writer.join());
    let finished = finish(&scene, &proxied, &mut account);
    account.checked_answers = probe.checked.load(Ordering::Relaxed);
    scene.clients.is_reading.store(false, Ordering::Relaxed);
    match suffered.and(finished) {
        Ok(()) if plan.keeps_files => {
            eprintln!("The history and the logs are in {}", keep(&scene, &account)?.display())
        }
        Ok(()) => {}
        Err(error) => {
            let folder = keep(&scene, &account)?;
            return Err(anyhow!(
                "{error:#}\n{account}\nSEED={}. The history and the logs are in {}",
                plan.seed,
                folder.display()
            ));
        }
    }
    Ok(account)
}

fn create_topics(scene: &Scene) -> anyhow::Result<()> {
    scene.must(1, "PUT", &format!("/v1/topics/{TOPIC}"), &json!({"partitions": PARTITIONS}))?;
    scene.must(1, "PUT", USER, &json!({}))?;

    for node in scene.nodes.ids() {
        scene.nodes.shows(node, &format!("/v1/topics/{TOPIC}"), |_| true)?;
    }
    Ok(())
}

fn suffer(scene: &mut Scene, plan: &Plan, account: &mut Account) -> anyhow::Result<()> {
    for event in plan.schedule(scene) {
        let victim = scene.any_node();
        scene.clients.avoided.store(victim, Ordering::Relaxed);
        let controller = scene.nodes.healthy()?;
        scene.must(controller, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        scene.progress()?;
        let leaders =
            [0, 1, 2].map(|partition| load::leader(scene.nodes.at, controller, TOPIC, partition).unwrap_or(0));
        scene.clients.acknowledged().iter_mut().for_each(|times| _ = times.drain(..times.len() - 1));
        scene.note(&format!("the controller is {controller}, and the leaders are {leaders:?}"));
        scene.begin(event, victim)?;
        scene.outlast(event, victim)?;
        let longest = |times: &Vec<Instant>| times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        let pauses = scene.clients.acknowledged().each_ref().map(longest);
        for (pause, leader) in pauses.into_iter().zip(leaders) {
            let situation = Situation { event, was_leader: leader == victim, was_controller: controller == victim };
            account.pauses.entry(situation).or_default().push(pause);
        }
        let healed = Instant::now();
        catch_up(scene)?;
        scene.note(&format!(
            "{event:?} has paused the partitions for {pauses:.2?}; all clients were level {:.2?} later",
            healed.elapsed()
        ));
    }
    Ok(())
}

/// Waits until a new record of the producer in each partition has reached each reader. A later fault could hide a
/// client that hangs.
fn catch_up(scene: &Scene) -> anyhow::Result<()> {
    let known = scene.clients.history().writes.len() as u64;
    for partition in 0..PARTITIONS {
        let written = || {
            let history = scene.clients.history();
            let mut new = history.acknowledged().rev().take_while(|(.., value)| *value >= known);
            new.find_map(|(writer, to, offset, _)| (writer == PRODUCER && to == partition).then_some(offset))
        };
        has_read(
            scene,
            partition,
            scene.nodes.until(&format!("the producer writes to partition {partition}"), written)? + 1,
        )?;
    }
    Ok(())
}

fn has_read(scene: &Scene, partition: usize, end: u64) -> anyhow::Result<()> {
    READERS.into_iter().try_for_each(|reader| {
        let is_there =
            || (scene.clients.history().reads.entry((reader, partition)).or_default().next() >= end).then_some(());
        scene.nodes.until(&format!("the reader '{reader}' is at {partition}/{end}"), is_there)
    })
}

/// Reads the logs when all readers have reached their ends, and checks the history.
fn finish(scene: &Scene, proxied: &Proxied, account: &mut Account) -> anyhow::Result<()> {
    let read = || -> anyhow::Result<Vec<Vec<u64>>> {
        let records = |partition| load::read(&scene.nodes, 1, TOPIC, partition);
        (0..PARTITIONS as u64)
            .map(|it| Ok(records(it)?.iter().map(|(_, value)| value.as_u64().unwrap_or(u64::MAX)).collect()))
            .collect()
    };
    let delivered = scene.nodes.until("each record of the producer has a result", || proxied.has_ended().then_some(()));
    let mut logs = read();
    let ended = loop {
        let ended = logs
            .iter()
            .flatten()
            .enumerate()
            .try_for_each(|(partition, log)| has_read(scene, partition, log.len() as u64));
        account.history = scene.clients.history().clone();
        account.starts = scene.clients.starts().clone();
        // A request with an unknown outcome can be written late.
        let before = logs?;
        let now = read()?;
        let is_final = before == now || ended.is_err() || delivered.is_err();
        logs = Ok(now);
        if is_final {
            break ended;
        }
    };
    let logs = logs?;
    check_replicas(scene, &logs)?;
    for node in scene.nodes.ids() {
        ensure!(!scene.nodes.log(node).contains("panicked"), "node {node} has had a panic");
    }
    let count = account.anomalies.insert(account.history.anomalies(&logs)).len();
    account.network = proxied.counts()?;
    ensure!(count == 0, "the history has {count} anomalies");
    delivered.and(ended)
}

/// Checks that all replicas have the same records. A node reads from its own replica.
fn check_replicas(scene: &Scene, logs: &[Vec<u64>]) -> anyhow::Result<()> {
    for (node, (partition, log)) in
        scene.nodes.ids().into_iter().flat_map(|node| logs.iter().enumerate().map(move |log| (node, log)))
    {
        let mut values = Vec::new();
        while values.len() < log.len() {
            let target = format!("/v1/topics/{TOPIC}/partitions/{partition}/records?offset={}", values.len());
            let page = scene.nodes.shows(node, &target, |page| page["records"][0].is_object())?;
            values.extend(
                page["records"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .map(|record| record["value"].as_u64().unwrap_or(u64::MAX)),
            );
        }
        ensure!(values.starts_with(log), "node {node} has other records in partition {partition}");
    }
    Ok(())
}

/// Writes the history, the steps and the nodes' logs to a new folder.
fn keep(scene: &Scene, account: &Account) -> anyhow::Result<PathBuf> {
    let folder = scene.keep()?;
    let mut file = BufWriter::new(fs::File::create(folder.join("history.jsonl"))?);
    account.history.operations().try_for_each(|operation| writeln!(file, "{operation}")).and_then(|()| file.flush())?;
    let anomalies = account.anomalies.iter().flatten().map(|(kind, details)| format!("{kind}: {details}\n"));
    fs::write(folder.join("anomalies.txt"), anomalies.collect::<String>())?;
    Ok(folder)
}
