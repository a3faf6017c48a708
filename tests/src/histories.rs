//! Writers and readers on all nodes of a cluster that suffers one fault after the other, and the check of what they were told.
//!
//! | module | subject |
//! |---|---|
//! | `events` | the faults |
//! | `clients` | plain writers and readers |
//! | `producer` | the client's producer behind bad networks |
//! | `check` | the anomalies |
//! | `account` | the tables |

mod account;
mod check;
mod clients;
mod events;
mod producer;

use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use serde_json::json;

pub use self::account::Account;
use self::clients::{Clients, PARTITIONS, PRODUCER, READERS, TOPIC};
pub use self::events::Event;
use self::events::Scene;
use self::producer::Proxied;
use crate::disk::Disk;
use crate::failover::load;
use crate::nodes::Nodes;
use crate::proxy::Random;

/// What a run does. Each round has each event once. The seed chooses their order and their nodes.
#[derive(Debug, Clone)]
pub struct Plan {
    pub events: Vec<Event>,
    pub rounds: usize,
    /// No event begins after this time.
    pub duration: Duration,
    /// The usual duration of the faults that the cluster need not overcome. A follower may lag for two thirds of it.
    pub hold: Duration,
    pub seed: u64,
    /// Whether the history and the logs are also kept after a success.
    pub keeps_files: bool,
}

impl Plan {
    /// One round. Its `hold` leaves the nodes their default settings.
    pub fn once(events: &[Event]) -> Self {
        Self { events: events.to_vec(), rounds: 1, duration: Duration::MAX, hold: Duration::from_secs(15), seed: 1, keeps_files: false }
    }
}

/// # Errors
/// The cluster or a client does not recover, or the history has anomalies. The error has the tables and the folder with the history.
pub fn run(plan: &Plan) -> anyhow::Result<Account> {
    let mut nodes = if plan.events.iter().any(|event| event.needs_links()) { Nodes::new(3)?.with_links()? } else { Nodes::new(3)? };
    nodes.set_all("replica.lag.time.max.ms", &(plan.hold * 2 / 3).as_millis().to_string());
    let wants_images = plan.events.iter().any(|event| event.needs_images() || *event == Event::Combined);
    let disks = wants_images.then(|| Disk::for_nodes(&mut nodes, 3)).flatten().unwrap_or_default();
    let (events, skipped) = plan.events.iter().partition(|event| !event.needs_images() || !disks.is_empty());
    let (mut proxied, clients, random) = (Proxied::new(&mut nodes, plan.seed)?, Clients::new(nodes.at), Random::new(plan.seed));
    let mut scene = Scene { stall: None, nodes, disks, clients, random, hold: plan.hold, journal: Vec::new(), moving: String::new() };
    scene.nodes.start_all()?;
    scene.must(1, "PUT", &format!("/v1/topics/{TOPIC}"), &json!({"partitions": PARTITIONS}))?;
    (1..=3).try_for_each(|node| scene.nodes.shows(node, &format!("/v1/topics/{TOPIC}"), |_| true).map(|_| ()))?;
    let (writers, mut account) = (scene.clients.start(plan.seed), Account { skipped, ..Account::default() });
    proxied.start(&scene.clients);
    let suffered = suffer(&mut scene, plan, events, &mut account);
    scene.stall = None;
    scene.clients.is_writing.store(false, Ordering::Relaxed);
    writers.into_iter().for_each(|writer| _ = writer.join());
    let finished = finish(&scene, &proxied, &mut account);
    scene.clients.is_reading.store(false, Ordering::Relaxed);
    match suffered.and(finished) {
        Ok(()) if plan.keeps_files => eprintln!("The history and the logs are in {}", keep(&scene, &account)?.display()),
        Ok(()) => {}
        Err(error) => {
            let folder = keep(&scene, &account)?;
            return Err(anyhow!("{error:#}\n{account}\nSEED={}. The history and the logs are in {}", plan.seed, folder.display()));
        }
    }
    Ok(account)
}

fn suffer(scene: &mut Scene, plan: &Plan, mut events: Vec<Event>, account: &mut Account) -> anyhow::Result<()> {
    let begun = Instant::now();
    for step in (0..events.len().saturating_mul(plan.rounds)).take_while(|_| begun.elapsed() < plan.duration) {
        let index = step % events.len();
        let chosen = scene.random.within(index..events.len());
        events.swap(index, chosen);
        let (event, victim) = (events[index], u8::try_from(scene.random.below(3))? + 1);
        scene.clients.avoided.store(victim, Ordering::Relaxed);
        let controller = scene.nodes.healthy()?;
        scene.must(controller, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        scene.progress()?;
        let leaders = [0, 1, 2].map(|partition| load::leader(scene.nodes.at, controller, TOPIC, partition).unwrap_or(0));
        scene.clients.acknowledged().iter_mut().for_each(|times| _ = times.drain(..times.len() - 1));
        scene.note(&format!("the controller is {controller}, and the leaders are {leaders:?}"));
        scene.happen(event, victim)?;
        let longest = |times: &Vec<Instant>| times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        let pauses = scene.clients.acknowledged().each_ref().map(longest);
        for (pause, leader) in pauses.into_iter().zip(leaders) {
            account.pauses.entry((event, leader == victim, controller == victim)).or_default().push(pause);
        }
        let healed = Instant::now();
        catch_up(scene)?;
        scene.note(&format!("{event:?} has paused the partitions for {pauses:.2?}; all clients were level {:.2?} later", healed.elapsed()));
    }
    Ok(())
}

/// Waits until a new record of the producer in each partition has reached each reader. A later fault could hide a client that hangs.
fn catch_up(scene: &Scene) -> anyhow::Result<()> {
    let known = scene.clients.history().writes.len() as u64;
    for partition in 0..PARTITIONS {
        let written = || {
            let history = scene.clients.history();
            let mut new = history.acknowledged().rev().take_while(|(.., value)| *value >= known);
            new.find_map(|(writer, to, offset, _)| (writer == PRODUCER && to == partition).then_some(offset))
        };
        has_read(scene, partition, scene.nodes.until(&format!("the producer writes to partition {partition}"), written)? + 1)?;
    }
    Ok(())
}

fn has_read(scene: &Scene, partition: usize, end: u64) -> anyhow::Result<()> {
    READERS.into_iter().try_for_each(|reader| {
        let is_there = || (scene.clients.history().reads.entry((reader, partition)).or_default().next() >= end).then_some(());
        scene.nodes.until(&format!("the reader '{reader}' is at {partition}/{end}"), is_there)
    })
}

/// Reads the logs when all readers have reached their ends, and checks the history.
fn finish(scene: &Scene, proxied: &Proxied, account: &mut Account) -> anyhow::Result<()> {
    let read = || -> anyhow::Result<Vec<Vec<u64>>> {
        let records = |partition| load::read(&scene.nodes, 1, TOPIC, partition);
        (0..PARTITIONS as u64).map(|it| Ok(records(it)?.iter().map(|(_, value)| value.as_u64().unwrap_or(u64::MAX)).collect())).collect()
    };
    let delivered = scene.nodes.until("each record of the producer has a result", || proxied.has_ended().then_some(()));
    let mut logs = read();
    let ended = loop {
        let ended = logs.iter().flatten().enumerate().try_for_each(|(partition, log)| has_read(scene, partition, log.len() as u64));
        (account.history, account.starts) = (scene.clients.history().clone(), scene.clients.starts().clone());
        // A request with an unknown outcome can be written late.
        let (before, now) = (logs?, read()?);
        let is_final = before == now || ended.is_err() || delivered.is_err();
        logs = Ok(now);
        if is_final {
            break ended;
        }
    };
    let count = account.anomalies.insert(account.history.anomalies(&logs?)).len();
    account.network = proxied.counts()?;
    ensure!(count == 0, "the history has {count} anomalies");
    delivered.and(ended)
}

/// Writes the history, the steps and the nodes' logs to a new folder.
fn keep(scene: &Scene, account: &Account) -> anyhow::Result<PathBuf> {
    let folder = tempfile::Builder::new().prefix("tidegate-history-").tempdir()?.keep();
    let mut file = BufWriter::new(fs::File::create(folder.join("history.jsonl"))?);
    account.history.operations().try_for_each(|operation| writeln!(file, "{operation}")).and_then(|()| file.flush())?;
    let anomalies = account.anomalies.iter().flatten().map(|(kind, details)| format!("{kind}: {details}\n"));
    fs::write(folder.join("anomalies.txt"), anomalies.collect::<String>())?;
    fs::write(folder.join("events.log"), scene.journal.join("\n") + "\n")?;
    (1..=3).try_for_each(|node| fs::write(folder.join(format!("node-{node}.log")), scene.nodes.log(node)))?;
    Ok(folder)
}
