//! Writers and readers on all nodes of a cluster that suffers one fault after the other, and the check of what they were told.

pub mod check;
pub mod clients;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use self::check::{GROUP, History, Outcome};
use self::clients::{Clients, PARTITIONS, READERS, TOPIC};
use crate::failover::{load, percentiles};
use crate::nodes::Nodes;

/// What happens to one node, or to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    Kill,
    /// SIGSTOP, and SIGCONT.
    Pause,
    /// No byte passes between the node and the others. Clients still reach it.
    CutOff,
    /// SIGTERM, and a new start.
    Restart,
    /// The data directory is removed, and the node is replaced.
    Wipe,
    /// All partitions are moved off the node, and back.
    Move,
    KillAll,
}

impl Event {
    pub const ALL: [Self; 7] = [Self::Kill, Self::Pause, Self::CutOff, Self::Restart, Self::Wipe, Self::Move, Self::KillAll];
}

/// The result of a run.
#[derive(Debug)]
pub struct Account {
    /// The longest time without an acknowledgement, for each partition and round. The key says what has happened, whether the node has led
    /// the partition, and whether it was the controller.
    pauses: BTreeMap<(Event, bool, bool), Vec<Duration>>,
    history: History,
}

/// Ends the clients, also after an error.
struct Running(Arc<Clients>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.is_writing.store(false, Ordering::Relaxed);
        self.0.is_reading.store(false, Ordering::Relaxed);
    }
}

/// Lets each event happen `rounds` times, to the nodes in turn.
///
/// # Errors
/// The cluster does not recover, or the history has anomalies.
pub fn run(events: &[Event], rounds: usize) -> anyhow::Result<Account> {
    // A relay accepts connections for a node that was killed, which then looks like a frozen one.
    let mut nodes = if events.contains(&Event::CutOff) { Nodes::new(3)?.with_links()? } else { Nodes::new(3)? };
    nodes.start_all()?;
    must(&nodes, 1, "PUT", &format!("/v1/topics/{TOPIC}"), &json!({"partitions": PARTITIONS}))?;
    (1..=3).try_for_each(|node| nodes.shows(node, &format!("/v1/topics/{TOPIC}"), |_| true).map(|_| ()))?;
    let (clients, writers) = Clients::start(nodes.at);
    let (running, mut pauses) = (Running(clients), BTreeMap::<_, Vec<_>>::new());
    let clients = &*running.0;
    for (event, victim) in events.iter().cycle().take(events.len() * rounds).zip([1, 2, 3].into_iter().cycle()) {
        clients.avoided.store(victim, Ordering::Relaxed);
        let controller = nodes.healthy()?;
        must(&nodes, controller, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        progress(&nodes, clients)?;
        let led = [0, 1, 2].map(|partition| load::leader(nodes.at, controller, TOPIC, partition) == Some(victim));
        let before = clients.acknowledged().each_ref().map(|times| times.len() - 1);
        happen(&mut nodes, clients, *event, victim)?;
        for ((times, first), is_leader) in clients.acknowledged().iter().zip(before).zip(led) {
            let longest = times[first..].windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
            pauses.entry((*event, is_leader, controller == victim)).or_default().push(longest);
        }
    }
    nodes.healthy()?;
    clients.is_writing.store(false, Ordering::Relaxed);
    writers.into_iter().for_each(|writer| _ = writer.join());
    Ok(Account { pauses, history: finish(&nodes, clients)? })
}

/// Reads the logs when all readers have reached their ends, and checks the history.
fn finish(nodes: &Nodes, clients: &Clients) -> anyhow::Result<History> {
    let read = || -> anyhow::Result<Vec<Vec<u64>>> {
        let values = |partition| Ok(load::read(nodes, 1, TOPIC, partition)?.iter().filter_map(|(_, value)| value.as_u64()).collect());
        (0..PARTITIONS as u64).map(values).collect()
    };
    let ends: Vec<_> = read()?.iter().map(|log| log.len() as u64).collect();
    let has_read = |reader, partition: usize| {
        clients.history().reads.get(&(reader, partition)).is_some_and(|reads| reads.iter().any(|(offset, _)| offset + 1 >= ends[partition]))
    };
    let has_all = || READERS.iter().all(|reader| (0..PARTITIONS).all(|partition| has_read(*reader, partition)));
    let ended = nodes.until("all readers have all records", || (has_all() || !clients.history().wrong_answers.is_empty()).then_some(()));
    let history = clients.history().clone();
    let anomalies = history.anomalies(&read()?);
    ensure!(anomalies.is_empty(), "{} anomalies: {:#?}", anomalies.len(), &anomalies[..anomalies.len().min(10)]);
    ended.map(|()| history)
}

fn must(nodes: &Nodes, node: u8, method: &str, target: &str, body: &Value) -> anyhow::Result<Value> {
    nodes.until(target, || nodes.at.call(node, method, target, body).ok().filter(|answer| answer.status < 300)).map(|answer| answer.json())
}

/// Waits until each partition has acknowledged some requests that were sent from now on.
fn progress(nodes: &Nodes, clients: &Clients) -> anyhow::Result<()> {
    let now = Instant::now();
    let has_progress = || clients.acknowledged().iter().all(|times| times.iter().rev().nth(4).is_some_and(|time| *time > now));
    nodes.until("each partition takes records", || has_progress().then_some(()))
}

fn happen(nodes: &mut Nodes, clients: &Clients, event: Event, victim: u8) -> anyhow::Result<()> {
    let others = [victim % 3 + 1, (victim + 1) % 3 + 1];
    let is = |state: &'static str| move |cluster: &Value| cluster["nodes"][usize::from(victim) - 1]["state"] == state;
    match event {
        Event::Kill => nodes.kill(victim)?,
        Event::Pause => nodes.signal(victim, Signal::STOP)?,
        Event::CutOff => nodes.cut_off(Some(victim)),
        Event::Restart => nodes.signal(victim, Signal::TERM).and_then(|()| nodes.ended(victim)).map(|_| ())?,
        Event::Wipe => nodes.wipe(victim)?,
        Event::Move => {
            return reassign(nodes, clients, |_| others.to_vec())
                .and_then(|()| reassign(nodes, clients, |n| vec![n + 1, (n + 1) % 3 + 1, (n + 2) % 3 + 1]));
        }
        Event::KillAll => {
            return (1..=3).try_for_each(|node| nodes.kill(node)).and_then(|()| nodes.start_all()).and_then(|_| progress(nodes, clients));
        }
    }
    nodes.shows(others[0], "/v1/cluster", is("fenced"))?;
    progress(nodes, clients)?;
    match event {
        Event::Pause => nodes.signal(victim, Signal::CONT)?,
        Event::CutOff => nodes.cut_off(None),
        _ => nodes.start(victim)?,
    }
    if event == Event::Wipe {
        must(nodes, others[0], "POST", &format!("/v1/nodes/{victim}/replace"), &json!({}))?;
    }
    nodes.shows(others[0], "/v1/cluster", is("online"))?;
    nodes.healthy()?;
    progress(nodes, clients)
}

fn reassign(nodes: &Nodes, clients: &Clients, replicas: impl Fn(u8) -> Vec<u8>) -> anyhow::Result<()> {
    let partitions = [0, 1, 2].map(|partition| json!({"topic": TOPIC, "partition": partition, "replicas": replicas(partition)}));
    let id =
        must(nodes, 1, "POST", "/v1/reassignments", &json!({"partitions": partitions}))?["reassignment_id"].as_u64().context("no id")?;
    nodes.shows(1, &format!("/v1/reassignments/{id}"), |reassignment| reassignment["state"] == "completed")?;
    progress(nodes, clients)
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| event | the node led | it was the controller | cases | pause, ms (p50 / p99 / max) |\n|---|---|---|---|---|")?;
        let yes = |is: &bool| if *is { "yes" } else { "no" };
        for ((event, led, controlled), pauses) in &self.pauses {
            writeln!(f, "| {event:?} | {} | {} | {} | {} |", yes(led), yes(controlled), pauses.len(), percentiles(pauses))?;
        }
        let count = |outcome| self.history.writes.values().filter(|(_, told)| *told == outcome).count();
        let (all, refused, unknown) = (self.history.writes.len(), count(Outcome::Refused), count(Outcome::Unknown));
        let reads: usize = self.history.reads.values().map(Vec::len).sum();
        let of_group = self.history.reads.iter().filter(|((reader, _), _)| *reader == GROUP).map(|(_, reads)| reads);
        let repeated: u64 = of_group.map(|reads| reads.len() as u64 - reads.iter().map(|(offset, _)| offset + 1).max().unwrap_or(0)).sum();
        write!(f, "{all} writes ({refused} refused, {unknown} unknown), {reads} records read ({repeated} again by the group): no anomaly")
    }
}
