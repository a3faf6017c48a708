//! A light load for a cluster: clients that change metadata, write records and watch the quorum, and the check of the
//! responses that they received.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::nodes::{Addresses, Nodes};

/// The topic of the records.
pub const TOPIC: &str = "load";
const PARTITIONS: u64 = 3;
/// The time between two calls of a client.
const PAUSE: Duration = Duration::from_millis(20);
/// The time after which a client gives up on a node.
const TIMEOUT: Duration = Duration::from_millis(500);

/// What the clients were told.
#[derive(Debug, Default)]
struct Told {
    /// The epoch of each acknowledged binding of one producer's name. Each is one change of the metadata.
    epochs: Vec<u64>,
    /// The values of acknowledged records, by partition and offset.
    records: BTreeMap<(u64, u64), u64>,
    /// The node that has called itself the active controller, by term.
    controllers: BTreeMap<u64, u8>,
    /// The hash of the metadata, by version.
    hashes: BTreeMap<u64, Value>,
    contradictions: Vec<String>,
}

/// What a check has found to be there.
#[derive(Debug, Clone, Copy)]
pub struct Checked {
    pub changes: usize,
    pub records: usize,
    pub terms: usize,
}

/// Running clients.
#[derive(Debug)]
pub struct Load {
    told: Arc<Mutex<Told>>,
    stopped: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    /// Creates the topic, and starts the clients of these nodes.
    pub fn start(nodes: &Nodes, ids: &[u8]) -> anyhow::Result<Self> {
        let at = nodes.at;
        let create = json!({"partitions": PARTITIONS});
        nodes.until("the topic exists", || {
            at.call(ids[0], "PUT", &format!("/v1/topics/{TOPIC}"), &create)
                .ok()
                .filter(|response| response.status < 300)
        })?;
        let mut load = Self { told: Arc::default(), stopped: Arc::default(), threads: Vec::new() };
        load.repeat(at, ids.to_vec(), bind);
        load.repeat(at, ids.to_vec(), write);
        ids.iter().for_each(|node| load.repeat(at, vec![*node], watch));
        Ok(load)
    }

    /// Calls the nodes in turn.
    fn repeat(&mut self, at: Addresses, ids: Vec<u8>, step: fn(Addresses, u8, u64, &Mutex<Told>) -> Option<()>) {
        let told = Arc::clone(&self.told);
        let stopped = Arc::clone(&self.stopped);
        self.threads.push(std::thread::spawn(move || {
            for (number, node) in (0..).zip(ids.iter().cycle()).take_while(|_| !stopped.load(Ordering::Relaxed)) {
                step(at, *node, number, &told);
                std::thread::sleep(PAUSE);
            }
        }));
    }

    /// Waits until more changes and more records are acknowledged than now.
    pub fn progresses(&self, nodes: &Nodes) -> anyhow::Result<()> {
        let counts = || Some(self.told.lock()).map(|told| (told.epochs.len(), told.records.len())).unwrap_or_default();
        let (changes, records) = counts();
        let has_grown = |(changes_now, records_now)| changes_now > changes && records_now > records;
        nodes.until("the clients make progress", || has_grown(counts()).then_some(()))
    }

    /// Ends the clients.
    pub fn stop(&mut self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| _ = thread.join());
    }

    /// Ends the clients, and checks that the cluster has everything that they were told. `node` must be running.
    pub fn check(mut self, nodes: &Nodes, node: u8) -> anyhow::Result<Checked> {
        self.stop();
        nodes.until("a last change is acknowledged", || bind(nodes.at, node, 0, &self.told))?;
        let told = self.told.lock();
        ensure!(told.contradictions.is_empty(), "{:?}", told.contradictions);
        let lost = told.epochs.windows(2).find(|pair| pair[0] >= pair[1]);
        ensure!(
            lost.is_none(),
            "an acknowledged change of the metadata was lost: the epochs {lost:?} follow each other"
        );
        let mut found = BTreeMap::new();
        for partition in 0..PARTITIONS {
            found.extend(
                read(nodes, node, TOPIC, partition)?.into_iter().map(|(offset, value)| ((partition, offset), value)),
            );
        }
        let lost = told.records.iter().find(|(place, value)| found.get(place) != Some(&json!(value)));
        ensure!(lost.is_none(), "an acknowledged record was lost: {lost:?}");
        Ok(Checked { changes: told.epochs.len(), records: told.records.len(), terms: told.controllers.len() })
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The leader of a partition, as `node` knows it.
pub fn leader(at: Addresses, node: u8, topic: &str, partition: u64) -> Option<u8> {
    let topic = at.probe(node, &format!("/v1/topics/{topic}"))?;
    u8::try_from(topic["partitions"][usize::try_from(partition).ok()?]["leader"].as_u64()?).ok()
}

/// The offsets and values of a partition, from its leader.
pub fn read(nodes: &Nodes, node: u8, topic: &str, partition: u64) -> anyhow::Result<Vec<(u64, Value)>> {
    let mut all = Vec::new();
    let mut next = 0;
    loop {
        let target = format!("/v1/topics/{topic}/partitions/{partition}/records?offset={next}");
        let has_news = |page: &Value| page["caught_up"] == true || page["next_offset"] != next;
        let page = nodes
            .until(&target, || nodes.at.probe(leader(nodes.at, node, topic, partition)?, &target).filter(has_news))?;
        let records = page["records"].as_array().context("no records")?;
        all.extend(
            records.iter().map(|record| (record["offset"].as_u64().unwrap_or(u64::MAX), record["value"].clone())),
        );
        next = page["next_offset"].as_u64().context("no next offset")?;
        if page["caught_up"] == true {
            return Ok(all);
        }
    }
}

fn bind(at: Addresses, node: u8, _: u64, told: &Mutex<Told>) -> Option<()> {
    let response = at
        .call_within(TIMEOUT, node, "PUT", "/v1/producers/load", &Value::Null)
        .ok()
        .filter(|response| response.status == 200)?;
    told.lock().epochs.push(response.json()["epoch"].as_u64()?);
    Some(())
}

fn write(at: Addresses, node: u8, number: u64, told: &Mutex<Told>) -> Option<()> {
    let partition = number / 2 % PARTITIONS;
    let target = format!("/v1/topics/{TOPIC}/partitions/{partition}/records");
    let body = json!({"records": [{"value": number}]});
    let response = at
        .call_within(TIMEOUT, leader(at, node, TOPIC, partition)?, "POST", &target, &body)
        .ok()
        .filter(|response| response.status == 200)?;
    let place = (partition, response.json()["results"][0]["offset"].as_u64()?);
    let mut told = told.lock();
    if let Some(other) = told.records.insert(place, number) {
        told.contradictions.push(format!("the records {other} and {number} were both acknowledged at {place:?}"));
    }
    Some(())
}

fn watch(at: Addresses, node: u8, _: u64, told: &Mutex<Told>) -> Option<()> {
    let seen = at.probe(node, "/v1/cluster/quorum")?;
    let term = seen["term"].as_u64()?;
    let version = seen["metadata_version"].as_u64()?;
    let mut told = told.lock();
    if seen["role"] == "leader" && seen["controller"] == node && *told.controllers.entry(term).or_insert(node) != node {
        told.contradictions.push(format!("term {term} has two active controllers"));
    }
    if *told.hashes.entry(version).or_insert_with(|| seen["metadata_hash"].clone()) != seen["metadata_hash"] {
        told.contradictions.push(format!("the nodes have different metadata in version {version}"));
    }
    Some(())
}
