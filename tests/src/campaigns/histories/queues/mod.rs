//! Runs writers and the workers of three queues against a cluster while injecting one fault after another.
//!
//! | module | subject |
//! |---|---|
//! | `clients` | the writers and the workers, half of whose requests cross a bad network |
//! | `check` | the anomalies in the responses that they received |
//!
//! Two more queues serve the campaign. `ballast` fills the log of the first queue's coordinator, so that it writes
//! checkpoints. `probe` shows after each fault that a waiting worker is woken, and gets the highest priority.

mod check;
mod clients;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{JoinHandle, spawn};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use serde_json::{Value, json};
use tidegate_types::GroupId;

use self::check::{Ending, QUEUES, Stored};
use self::clients::{Client, Clients, DELIVERIES_MAX, LEASE, RESULTS};
use super::events::{Load as _, Scene, TOPIC};
use super::plan::Plan;
use crate::campaigns::failover::load;
use crate::nodes::Nodes;
use crate::proxy::{Faults, Proxy};

const WRITERS: usize = 2;
/// Those of each queue.
const WORKERS: usize = 4;
const BALLAST_RECORDS: u64 = 500;
/// The longest delay of late requests.
const LATE: Duration = Duration::from_millis(1_500);
const OPEN_STATES: [&str; 6] = ["unread", "ready", "blocked", "delayed", "leased", "dead_lettering"];

struct Campaign {
    scene: Scene<Clients>,
    ballast: String,
    writers: Vec<JoinHandle<()>>,
    workers: Vec<JoinHandle<()>>,
}

/// Returns the statistics of the run.
///
/// # Errors
/// The cluster or a client does not recover, or the history has anomalies. The error names the folder with the history.
pub fn run(plan: &Plan) -> anyhow::Result<String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let nodes = Nodes::new(plan.nodes)?;
    let proxies = runtime.block_on(nodes.proxies(Faults { late_answers: 2, ..Faults::every(10, LATE) }, plan.seed))?;
    let addresses = proxies.iter().map(Proxy::address).collect();
    let scene = plan.start(nodes, |at| Arc::new(Clients { at, proxies: addresses, ..Clients::default() }))?;
    let mut campaign = Campaign { scene, ballast: beside(QUEUES[0])?, writers: Vec::new(), workers: Vec::new() };
    campaign.create()?;
    campaign.start();

    let mut events = BTreeMap::<_, usize>::new();
    let suffered = campaign.scene.progress().and_then(|()| {
        plan.schedule(&campaign.scene).try_for_each(|event| {
            *events.entry(event).or_default() += 1;
            campaign.suffer(event)
        })
    });
    campaign.scene.stall = None;
    proxies.iter().for_each(|proxy| proxy.set_faults(Faults::default()));
    let ended = suffered.and_then(|()| campaign.drain());
    campaign.scene.clients.has_ended.store(true, Ordering::Relaxed);
    let judged = ended.and_then(|()| campaign.judge());

    let skipped = plan.skipped(&campaign.scene);
    let context = format!("events: {events:?}\nskipped, because this machine cannot do them: {skipped:?}");
    if judged.is_ok() && !plan.keeps_files {
        return judged.map(|counters| format!("{counters}\n{context}"));
    }
    let folder = campaign.scene.keep()?;
    std::fs::write(folder.join("history.txt"), campaign.scene.clients.history.lock().to_string())?;
    let context = format!("{context}\nSEED={}. The history and the logs are in {}", plan.seed, folder.display());
    judged.map(|counters| format!("{counters}\n{context}")).map_err(|error| anyhow!("{error:#}\n{context}"))
}

/// The name of a queue with the same coordinator.
fn beside(queue: &str) -> anyhow::Result<String> {
    let partition = |name: &str| GroupId::new(name).ok().map(|name| name.partition(16));
    let mut names = (0..1_000).map(|number| format!("ballast-{number}"));
    names.find(|name| partition(name) == partition(queue)).context("no name fits")
}

impl Campaign {
    fn create(&self) -> anyhow::Result<()> {
        let put = |target: &str, body: Value| self.scene.must(1, "PUT", target, &body);
        for (topic, partitions) in [(TOPIC, 3), (RESULTS, 1), ("ballast", 1), ("probe", 1)] {
            put(&format!("/v1/topics/{topic}"), json!({"partitions": partitions}))?;
        }
        let records = Vec::from_iter((0..BALLAST_RECORDS).map(|number| json!({"value": number})));
        self.scene.must(1, "POST", "/v1/topics/ballast/records", &json!({"records": records}))?;

        for (name, order) in QUEUES.into_iter().zip(["key", "none", "priority"]) {
            let settings = json!({
                "topics": [TOPIC], "order": order, "filter": if order == "none" { "value.even" } else { "true" },
                "lease_ms": LEASE.as_millis(), "max_deliveries": DELIVERIES_MAX, "backoff": {"first_ms": 50},
                "on_expiry": "dead_letter",
            });
            put(&format!("/v1/queues/{name}"), settings)?;
        }
        let ballast =
            json!({"topics": ["ballast"], "max_deliveries": -1, "lease_ms": 2_000, "backoff": {"first_ms": 0}});
        put(&format!("/v1/queues/{}", self.ballast), ballast)?;
        put("/v1/queues/probe", json!({"topics": ["probe"], "order": "priority"}))?;
        self.scene.nodes.same_metadata()
    }

    fn start(&mut self) {
        let mut client = || Client::new(&self.scene.clients, &mut self.scene.random);
        self.writers.extend((0..WRITERS).map(|_| client()).map(|mut writer| spawn(move || writer.write())));
        for queue in QUEUES.repeat(WORKERS) {
            let mut worker = client();
            self.workers.push(spawn(move || worker.work(queue)));
        }

        let mut worker = client();
        let ballast = self.ballast.clone();
        self.writers.push(spawn(move || worker.fail_all(&ballast)));
    }

    fn suffer(&mut self, event: super::Event) -> anyhow::Result<()> {
        let victim = self.scene.any_node();
        self.scene.must(victim, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
        self.scene.begin(event, victim)?;
        self.scene.clients.avoid(victim);
        self.scene.outlast(event, victim)?;
        self.scene.clients.avoid(0);

        // A later fault could hide a queue that hangs.
        let healed = Instant::now();
        let is_working = |queue| self.scene.clients.history.lock().has_acknowledged(queue, healed);
        self.scene.nodes.until("each queue works", || QUEUES.into_iter().all(is_working).then_some(()))?;
        self.probe()?;
        self.scene.note("the queues work");
        Ok(())
    }

    /// A worker waits before the records are written, in one batch.
    fn probe(&mut self) -> anyhow::Result<()> {
        let mut worker = Client::new(&self.scene.clients, &mut self.scene.random);
        let mut writer = Client::new(&self.scene.clients, &mut self.scene.random);
        let received = spawn(move || worker.take_in_turn("probe", 3));
        self.scene.nodes.shows(1, "/v1/queues/probe", |queue| queue["status"]["waiting_workers"] != 0)?;

        let records = [1, 9, 5].map(|level| json!({"value": level, "priority": level}));
        writer.until_answered("/v1/topics/probe/records", &json!({"records": records}), false);
        self.scene.nodes.until("the waiting worker has the records", || received.is_finished().then_some(()))?;
        let levels = received.join().map_err(|_| anyhow!("the worker has had a panic"))?;
        ensure!(levels == [9, 5, 1], "the priorities have come as {levels:?}");
        Ok(())
    }

    /// Ends the input, and waits until all keys but the stuck one are finished. Then that one finishes too.
    fn drain(&mut self) -> anyhow::Result<()> {
        let Scene { nodes, clients, .. } = &self.scene;
        clients.has_input_ended.store(true, Ordering::Relaxed);
        join(nodes, &mut self.writers)?;

        let only_stuck = |status: &Value| {
            let keys = status["longest_keys"].as_array();
            status["unread"] == 0 && keys.is_some_and(|keys| keys.iter().map(|it| &it["key"]).eq([clients::STUCK_KEY]))
        };
        nodes.shows(1, &format!("/v1/queues/{}", QUEUES[0]), |queue| only_stuck(&queue["status"]))?;
        clients.is_unstuck.store(true, Ordering::Relaxed);

        for queue in QUEUES {
            let is_empty = |queue: &Value| OPEN_STATES.iter().all(|state| queue["status"][state] == 0);
            nodes.shows(1, &format!("/v1/queues/{queue}"), is_empty)?;
        }
        clients.has_ended.store(true, Ordering::Relaxed);
        join(nodes, &mut self.workers)
    }

    fn counters(&self) -> anyhow::Result<Vec<Value>> {
        let of_queue = |queue| -> anyhow::Result<Value> {
            let get = |rest| self.scene.must(1, "GET", &format!("/v1/queues/{queue}{rest}"), &Value::Null);
            Ok(json!({"totals": get("")?["status"]["totals"], "positions": get("/positions")?}))
        };
        QUEUES.into_iter().map(of_queue).collect()
    }

    fn judge(&mut self) -> anyhow::Result<String> {
        let counters = self.counters()?;
        self.scene.nodes.kill_all()?;
        self.scene.nodes.start_all()?;
        let replayed = self.counters()?;
        ensure!(replayed == counters, "the replayed queues differ: {counters:?} {replayed:?}");

        let nodes = &self.scene.nodes;
        let open = |queue: &Value| OPEN_STATES.iter().filter_map(|state| queue["status"][state].as_u64()).sum::<u64>();
        nodes.shows(1, &format!("/v1/queues/{}", self.ballast), |queue| open(queue) == BALLAST_RECORDS)?;
        ensure!(nodes.ids().into_iter().all(|node| !nodes.log(node).contains("panicked")), "a node has had a panic");

        let values = |topic: &str, partition| load::read(nodes, 1, topic, partition);
        let mut stored = Vec::new();
        for partition in 0..3 {
            for (offset, value) in values(TOPIC, partition)? {
                stored.push(Stored { partition, offset, value: serde_json::from_value(value)? });
            }
        }
        let results = values(RESULTS, 0)?;
        let numbers = |records: &mut dyn Iterator<Item = &(u64, Value)>| {
            Vec::from_iter(records.filter_map(|(_, it)| it["n"].as_u64()))
        };

        let history = self.scene.clients.history.lock();
        let mut lines = Vec::new();
        let mut anomalies = history.wrong_answers.clone();
        for (queue, counters) in QUEUES.into_iter().zip(&counters) {
            let ending = Ending {
                dead_letters: numbers(&mut values(&format!("{queue}.dlq"), 0)?.iter()),
                results: numbers(&mut results.iter().filter(|(_, result)| result["queue"] == queue)),
                totals: serde_json::from_value(counters["totals"].clone())?,
            };
            anomalies.extend(history.anomalies(queue, &stored, &ending));
            lines.push(format!(
                "{}; {} in transactions; {}",
                history.summary(queue),
                ending.results.len(),
                counters["totals"]
            ));
        }
        lines.push(format!("trimmed state: {}", self.trimmed_records()?));
        ensure!(
            anomalies.is_empty(),
            "{} anomalies:\n{}",
            anomalies.len(),
            anomalies[..anomalies.len().min(20)].join("\n")
        );
        Ok(format!("{} records; no anomaly\n{}", stored.len(), lines.join("\n")))
    }

    /// The records of `__queue_state` that checkpoints have replaced.
    fn trimmed_records(&self) -> anyhow::Result<u64> {
        let topic = self.scene.must(1, "GET", "/v1/topics/__queue_state", &Value::Null)?;
        Ok(topic["partitions"].as_array().into_iter().flatten().filter_map(|it| it["earliest_offset"].as_u64()).sum())
    }
}

fn join(nodes: &Nodes, threads: &mut Vec<JoinHandle<()>>) -> anyhow::Result<()> {
    nodes.until("each request has a final answer", || threads.iter().all(JoinHandle::is_finished).then_some(()))?;
    ensure!(threads.drain(..).all(|thread| thread.join().is_ok()), "a client has had a panic");
    Ok(())
}
