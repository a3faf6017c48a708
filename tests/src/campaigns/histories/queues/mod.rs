//! The workload `queues`: writers, and the workers of three queues.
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

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{JoinHandle, spawn};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use serde_json::{Value, json};
use tidegate_types::GroupId;

use self::check::{Ending, QUEUES, Stored};
use self::clients::{Client, Clients, DELIVERIES_MAX, LEASE, RESULTS, TOPIC};
use super::events::{Event, Scene};
use super::plan::Plan;
use super::stages::{BadNetwork, Fault, Stages, Starter, join};
use crate::campaigns::failover::load;
use crate::nodes::Nodes;
use crate::proxy::{Proxy, Random};

const WRITERS: usize = 2;
/// Those of each queue.
const WORKERS: usize = 4;
const BALLAST_RECORDS: u64 = 500;
/// The longest delay of late requests.
const LATE: Duration = Duration::from_millis(1_500);
const OPEN_STATES: [&str; 6] = ["unread", "ready", "blocked", "delayed", "leased", "dead_lettering"];

struct Queues {
    clients: Arc<Clients>,
    network: BadNetwork,
    random: Random,
    ballast: String,
    writers: Vec<JoinHandle<()>>,
    workers: Vec<JoinHandle<()>>,
    is_drained: bool,
    /// `None` until the history is checked.
    statistics: Option<String>,
}

pub(super) fn prepare(nodes: &mut Nodes, plan: &Plan) -> anyhow::Result<Starter> {
    let network = BadNetwork::start(nodes, LATE, plan.seed)?;
    let random = Random::stream(plan.seed, 2);

    Ok(Box::new(move |scene| {
        let proxies = network.proxies.iter().map(Proxy::address).collect();
        let clients = Arc::new(Clients { at: scene.nodes.at, proxies, ..Clients::default() });
        scene.add(Arc::clone(&clients))?;

        let mut workload = Queues {
            clients,
            network,
            random,
            ballast: beside(QUEUES[0])?,
            writers: Vec::new(),
            workers: Vec::new(),
            is_drained: false,
            statistics: None,
        };
        workload.create(scene)?;
        workload.start();
        Ok(Box::new(workload))
    }))
}

impl Stages for Queues {
    fn before_fault(&mut self, _: &Scene, fault: Fault) -> anyhow::Result<()> {
        self.clients.is_clock_wrong.store(fault.event == Event::ClockJump, Ordering::Relaxed);
        Ok(())
    }

    fn recover(&mut self, scene: &Scene) -> anyhow::Result<()> {
        self.clients.is_clock_wrong.store(false, Ordering::Relaxed);
        let healed = Instant::now();
        let is_working = |queue| self.clients.history.lock().has_acknowledged(queue, healed);
        scene.nodes.until("each queue works", || QUEUES.into_iter().all(is_working).then_some(()))?;
        self.probe(scene)
    }

    fn drain(&mut self, scene: &Scene) -> anyhow::Result<()> {
        self.network.heal();
        let drained = self.finish_all(&scene.nodes);
        self.clients.has_ended.store(true, Ordering::Relaxed);
        drained?;

        join(&scene.nodes, &mut self.workers)?;
        self.is_drained = true;
        Ok(())
    }

    fn check(&mut self, scene: &mut Scene) -> anyhow::Result<()> {
        ensure!(self.is_drained, "the history cannot be checked, because unfinished records would count as lost");
        let counters = counters(scene)?;
        self.check_replay(scene, &counters)?;
        self.check_history(scene, &counters)
    }

    fn report(&self) -> String {
        self.statistics.clone().unwrap_or_else(|| "The history was NOT CHECKED.".to_owned())
    }

    fn save(&self, folder: &Path) -> anyhow::Result<()> {
        Ok(std::fs::write(folder.join("history.txt"), self.clients.history.lock().to_string())?)
    }
}

/// The name of a queue with the same coordinator.
fn beside(queue: &str) -> anyhow::Result<String> {
    let partition = |name: &str| GroupId::new(name).ok().map(|name| name.partition(16));
    let mut names = (0..1_000).map(|number| format!("ballast-{number}"));
    names.find(|name| partition(name) == partition(queue)).context("no name fits")
}

impl Queues {
    fn create(&self, scene: &Scene) -> anyhow::Result<()> {
        let put = |target: &str, body: Value| scene.must(1, "PUT", target, &body);
        for (topic, partitions) in [(TOPIC, 3), (RESULTS, 1), ("ballast", 1), ("probe", 1)] {
            put(&format!("/v1/topics/{topic}"), json!({"partitions": partitions}))?;
        }
        let records = Vec::from_iter((0..BALLAST_RECORDS).map(|number| json!({"value": number})));
        scene.must(1, "POST", "/v1/topics/ballast/records", &json!({"records": records}))?;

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
        scene.nodes.same_metadata()
    }

    fn start(&mut self) {
        let mut client = || Client::new(&self.clients, &mut self.random);
        self.writers.extend((0..WRITERS).map(|_| client()).map(|mut writer| spawn(move || writer.write())));
        for queue in QUEUES.repeat(WORKERS) {
            let mut worker = client();
            self.workers.push(spawn(move || worker.work(queue)));
        }

        let mut worker = client();
        let ballast = self.ballast.clone();
        self.writers.push(spawn(move || worker.fail_all(&ballast)));
    }

    /// A worker waits before the records are written, in one batch.
    fn probe(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let mut worker = Client::new(&self.clients, &mut self.random);
        let mut writer = Client::new(&self.clients, &mut self.random);
        let received = spawn(move || worker.take_in_turn("probe", 3));
        scene.nodes.shows(1, "/v1/queues/probe", |queue| queue["status"]["waiting_workers"] != 0)?;

        let records = [1, 9, 5].map(|level| json!({"value": level, "priority": level}));
        writer.until_answered("/v1/topics/probe/records", &json!({"records": records}), false);
        scene.nodes.until("the waiting worker has the records", || received.is_finished().then_some(()))?;
        let levels = received.join().map_err(|_| anyhow!("the worker has had a panic"))?;
        ensure!(levels == [9, 5, 1], "the priorities have come as {levels:?}");
        Ok(())
    }

    /// Ends the input, and waits until all keys but the stuck one are finished. Then that one finishes too.
    fn finish_all(&mut self, nodes: &Nodes) -> anyhow::Result<()> {
        let clients = &self.clients;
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
        Ok(())
    }

    /// Checks that the queues have the same state after all nodes were killed.
    fn check_replay(&self, scene: &mut Scene, before: &[Value]) -> anyhow::Result<()> {
        scene.nodes.kill_all()?;
        scene.nodes.start_all()?;
        let replayed = counters(scene)?;
        ensure!(replayed == before, "the replayed queues differ: {before:?} {replayed:?}");

        let open = |queue: &Value| OPEN_STATES.iter().filter_map(|state| queue["status"][state].as_u64()).sum::<u64>();
        scene.nodes.shows(1, &format!("/v1/queues/{}", self.ballast), |queue| open(queue) == BALLAST_RECORDS).map(drop)
    }

    fn check_history(&mut self, scene: &Scene, counters: &[Value]) -> anyhow::Result<()> {
        let values = |topic: &str, partition| load::read(&scene.nodes, 1, topic, partition);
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

        let history = self.clients.history.lock();
        let mut lines = vec![format!("{} records", stored.len())];
        let mut anomalies = history.wrong_answers.clone();
        for (queue, counters) in QUEUES.into_iter().zip(counters) {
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
        lines.push(format!("trimmed state: {}", trimmed_records(scene)?));
        lines.push(format!("{} anomalies", anomalies.len()));
        lines.extend(anomalies.iter().take(20).cloned());
        self.statistics = Some(lines.join("\n"));

        ensure!(anomalies.is_empty(), "the history has {} anomalies", anomalies.len());
        Ok(())
    }
}

fn counters(scene: &Scene) -> anyhow::Result<Vec<Value>> {
    let of_queue = |queue| -> anyhow::Result<Value> {
        let get = |rest| scene.must(1, "GET", &format!("/v1/queues/{queue}{rest}"), &Value::Null);
        Ok(json!({"totals": get("")?["status"]["totals"], "positions": get("/positions")?}))
    };
    QUEUES.into_iter().map(of_queue).collect()
}

/// The records of `__queue_state` that checkpoints have replaced.
fn trimmed_records(scene: &Scene) -> anyhow::Result<u64> {
    let topic = scene.must(1, "GET", "/v1/topics/__queue_state", &Value::Null)?;
    Ok(topic["partitions"].as_array().into_iter().flatten().filter_map(|it| it["earliest_offset"].as_u64()).sum())
}
