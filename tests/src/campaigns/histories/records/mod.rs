//! The workload `records`: plain writers and readers on all nodes.
//!
//! | module | subject |
//! |---|---|
//! | `clients` | plain writers and readers |
//! | `producer` | the client's producer behind bad networks |
//! | `probe` | detection of stale reads, and of two controllers in one term |
//! | `check` | the anomalies |
//! | `account` | the tables |

mod account;
mod check;
mod clients;
mod probe;
mod producer;

use std::fs;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::json;

use self::account::{Account, Situation};
use self::clients::{Clients, PARTITIONS, PRODUCER, READERS, TOPIC};
use self::probe::{StaleReadProbe, USER};
use self::producer::Proxied;
use super::events::{Load as _, Scene};
use super::plan::Plan;
use super::stages::{Fault, Stages, Starter, join};
use crate::campaigns::failover::load;
use crate::nodes::Nodes;

struct Records {
    clients: Arc<Clients>,
    proxied: Proxied,
    probe: Arc<StaleReadProbe>,
    writers: Vec<JoinHandle<()>>,
    /// How the current fault affects each partition.
    situations: Vec<Situation>,
    /// The values in each partition after the run.
    logs: Option<Vec<Vec<u64>>>,
    account: Account,
}

pub(super) fn prepare(nodes: &mut Nodes, plan: &Plan) -> anyhow::Result<Starter> {
    let proxied = Proxied::new(nodes, plan.seed)?;
    let seed = plan.seed;
    Ok(Box::new(move |scene| Ok(Box::new(Records::start(scene, proxied, seed)?))))
}

impl Stages for Records {
    fn before_fault(&mut self, scene: &Scene, Fault { event, victim, controller }: Fault) -> anyhow::Result<()> {
        self.clients.avoid(victim);
        let now = Instant::now();
        scene.nodes.until("each partition takes records", || self.clients.has_progress(now).then_some(()))?;

        let leader = |partition| load::leader(scene.nodes.at, controller, TOPIC, partition).unwrap_or(0);
        let leaders = [0, 1, 2].map(leader);
        let situation =
            |leader| Situation { event, was_leader: leader == victim, was_controller: controller == victim };
        self.situations = leaders.map(situation).into();
        self.clients.acknowledged().iter_mut().for_each(|times| _ = times.drain(..times.len() - 1));
        scene.note(&format!("the controller is {controller}, and the leaders of '{TOPIC}' are {leaders:?}"));
        Ok(())
    }

    fn recover(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let longest = |times: &Vec<Instant>| times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        let pauses = self.clients.acknowledged().each_ref().map(longest);
        for (situation, pause) in self.situations.drain(..).zip(pauses) {
            self.account.pauses.entry(situation).or_default().push(pause);
        }
        scene.note(&format!("the partitions of '{TOPIC}' have paused for {pauses:.2?}"));

        self.catch_up(&scene.nodes)
    }

    fn drain(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let nodes = &scene.nodes;
        self.clients.is_writing.store(false, Ordering::Relaxed);
        let joined = join(nodes, &mut self.writers);
        let has_ended = || self.proxied.has_ended().then_some(());
        let delivered = nodes.until("each record of the producer has a result", has_ended);

        let read = self.read_logs(nodes, delivered.is_ok());
        self.account.checked_answers = self.probe.checked.load(Ordering::Relaxed);
        self.clients.is_reading.store(false, Ordering::Relaxed);
        joined.and(delivered).and(read)
    }

    fn check(&mut self, scene: &mut Scene) -> anyhow::Result<()> {
        let logs = self.logs.as_ref().context("the logs could not be read")?;
        let count = self.account.anomalies.insert(self.account.history.anomalies(logs)).len();
        check_replicas(&scene.nodes, logs)?;
        self.account.network = self.proxied.counts()?;
        ensure!(count == 0, "the history has {count} anomalies");
        Ok(())
    }

    fn report(&self) -> String {
        self.account.to_string()
    }

    fn save(&self, folder: &Path) -> anyhow::Result<()> {
        let mut file = BufWriter::new(fs::File::create(folder.join("history.jsonl"))?);
        self.account.history.operations().try_for_each(|operation| writeln!(file, "{operation}"))?;
        file.flush()?;

        let lines = self.account.anomalies.iter().flatten().map(|(kind, details)| format!("{kind}: {details}\n"));
        Ok(fs::write(folder.join("anomalies.txt"), String::from_iter(lines))?)
    }
}

impl Records {
    fn start(scene: &mut Scene, mut proxied: Proxied, seed: u64) -> anyhow::Result<Self> {
        let clients = Clients::new(scene.nodes.at, scene.node_count);
        scene.add(Arc::clone(&clients))?;
        scene.must(1, "PUT", &format!("/v1/topics/{TOPIC}"), &json!({"partitions": PARTITIONS}))?;
        scene.must(1, "PUT", USER, &json!({}))?;
        for node in scene.nodes.ids() {
            scene.nodes.shows(node, &format!("/v1/topics/{TOPIC}"), |_| true)?;
        }

        let probe = StaleReadProbe::start(&clients, seed);
        let writers = clients.start(seed);
        proxied.start(&clients)?;
        Ok(Self { clients, proxied, probe, writers, situations: Vec::new(), logs: None, account: Account::default() })
    }

    /// Waits until a new record of the producer in each partition has reached each reader.
    fn catch_up(&self, nodes: &Nodes) -> anyhow::Result<()> {
        let known = self.clients.history().writes.len() as u64;
        for partition in 0..PARTITIONS {
            let written = || {
                let history = self.clients.history();
                let mut new = history.acknowledged().rev().take_while(|(.., value)| *value >= known);
                new.find_map(|(writer, to, offset, _)| (writer == PRODUCER && to == partition).then_some(offset))
            };
            let offset = nodes.until(&format!("the producer writes to partition {partition}"), written)?;
            self.has_read(nodes, partition, offset + 1)?;
        }
        Ok(())
    }

    fn has_read(&self, nodes: &Nodes, partition: usize, end: u64) -> anyhow::Result<()> {
        READERS.into_iter().try_for_each(|reader| {
            let next = || self.clients.history().reads.entry((reader, partition)).or_default().next();
            nodes.until(&format!("the reader '{reader}' is at {partition}/{end}"), || (next() >= end).then_some(()))
        })
    }

    /// Reads the logs when all readers have reached their ends, and copies the history at that moment.
    fn read_logs(&mut self, nodes: &Nodes, is_delivered: bool) -> anyhow::Result<()> {
        let values = |partition| -> anyhow::Result<Vec<u64>> {
            let records = load::read(nodes, 1, TOPIC, partition)?;
            Ok(records.iter().map(|(_, value)| value.as_u64().unwrap_or(u64::MAX)).collect())
        };
        let read = || (0..PARTITIONS as u64).map(values).collect::<anyhow::Result<Vec<_>>>();

        let mut logs = read();
        loop {
            let mut ends = logs.iter().flatten().map(|log| log.len() as u64).enumerate();
            let ended = ends.try_for_each(|(partition, end)| self.has_read(nodes, partition, end));
            self.account.history = self.clients.history().clone();
            self.account.starts = self.clients.starts().clone();

            // A request with an unknown outcome can be written late.
            let before = logs?;
            let now = read()?;
            if before == now || ended.is_err() || !is_delivered {
                self.logs = Some(now);
                return ended;
            }
            logs = Ok(now);
        }
    }
}

/// Checks that all replicas have the same records. A node reads from its own replica.
fn check_replicas(nodes: &Nodes, logs: &[Vec<u64>]) -> anyhow::Result<()> {
    for node in nodes.ids() {
        for (partition, log) in logs.iter().enumerate() {
            let mut values = Vec::new();
            while values.len() < log.len() {
                let target = format!("/v1/topics/{TOPIC}/partitions/{partition}/records?offset={}", values.len());
                let page = nodes.shows(node, &target, |page| page["records"][0].is_object())?;
                let records = page["records"].as_array().into_iter().flatten();
                values.extend(records.map(|record| record["value"].as_u64().unwrap_or(u64::MAX)));
            }
            ensure!(values.starts_with(log), "node {node} has other records in partition {partition}");
        }
    }
    Ok(())
}
