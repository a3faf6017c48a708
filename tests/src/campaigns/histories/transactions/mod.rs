//! The workload `transactions`: transactions and every kind of reader.
//!
//! Each record has a unique value that identifies its transaction. Each response to a reader makes a claim, such as
//! "these offsets hold exactly these records". After the run, all outcomes and claims are compared with the final logs.
//!
//! | module | subject |
//! |---|---|
//! | `history`, `check`, `report` | the requests and responses; their anomalies; the tables |
//! | `clients`, `calls` | sending requests, directly or over a faulty network; transaction requests |
//! | `writers`, `readers` | the workloads; the readers |
//! | `kafka` | the workloads and readers of Kafka's clients |

mod calls;
mod check;
mod clients;
mod history;
mod kafka;
mod readers;
mod report;
mod writers;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use self::check::Anomaly;
use self::clients::{BACKOFF, Client, Clients, TIMEOUT};
use self::history::{Claim, Log, Time, number};
use self::kafka::Library;
use self::readers::{FOLLOWERS, READERS, copying_group};
use self::writers::{WORKERS, WRITERS};
use super::events::{Event, Scene};
use super::plan::Plan;
use super::stages::{BadNetwork, Fault, Stages, Starter, join};
use crate::nodes::Nodes;
use crate::proxy::{Proxy, Random};
use crate::wait::poll;

/// How long a transaction may hold up readers after a fault and its deadline.
const GRACE: Duration = Duration::from_secs(5);
/// The longest delay of late requests. Their client has begun other transactions by then.
const LATE: Duration = Duration::from_millis(1_500);
/// The number of transactions for which the clients hurry before a fault, and after its begin.
const BURST: usize = 20;

struct Transactions {
    clients: Arc<Clients>,
    network: BadNetwork,
    /// Empty in a run without Kafka's clients.
    libraries: Vec<Arc<Library>>,
    /// The client of the campaign's own thread.
    client: Client,
    /// The threads that write input, and those that copy it.
    writers: Vec<JoinHandle<()>>,
    workers: Vec<JoinHandle<()>>,
    /// Each of these ends a transaction that is open when the next fault begins.
    held: Vec<Box<dyn FnOnce() + Send>>,
    last_fault: Time,
    backup: TempDir,
    /// `None` until the history is checked.
    anomalies: Option<Vec<Anomaly>>,
}

pub(super) fn prepare(nodes: &mut Nodes, plan: &Plan) -> anyhow::Result<Starter> {
    let Plan { has_kafka, seed, .. } = *plan;
    let libraries = if has_kafka { kafka::libraries()? } else { Vec::new() };
    let mut network = BadNetwork::start(nodes, LATE, seed)?;
    let proxies = network.proxies.iter().map(Proxy::address).collect();
    if has_kafka {
        network.proxies.extend(network.runtime.block_on(kafka::prepare(nodes, LATE, seed))?);
    }

    Ok(Box::new(move |scene| {
        let clients = Arc::new(Clients { at: scene.nodes.at, proxies, has_kafka, ..Clients::default() });
        scene.add(Arc::clone(&clients))?;

        let mut workload = Transactions {
            client: Client::new(&clients, &mut Random::stream(seed, 1)),
            clients,
            network,
            libraries,
            writers: Vec::new(),
            workers: Vec::new(),
            held: Vec::new(),
            last_fault: Time::now(),
            backup: tempfile::tempdir()?,
            anomalies: None,
        };
        workload.create_topics(scene)?;
        workload.start_clients(scene)?;
        Ok(Box::new(workload))
    }))
}

impl Stages for Transactions {
    /// The fault begins while the clients hurry, so that it meets transactions in each of their rounds. Half of the
    /// faults also meet open transactions of the victim and of another coordinator. Those would hide stale reads.
    fn before_fault(&mut self, scene: &Scene, Fault { event, victim, .. }: Fault) -> anyhow::Result<()> {
        self.last_fault = Time::now();
        let clients = &self.clients;
        let count = || clients.history.lock().transactions.len();
        let due = count() + BURST;
        clients.hurry_until.store(due + BURST, Ordering::Relaxed);
        scene.nodes.until("the clients hurry", || (count() >= due).then_some(()))?;

        if self.client.one_in(2) || matches!(event, Event::LongAbsence | Event::TopicAgain) {
            let other = scene.next(victim);
            for (coordinator, commits) in [(other, false), (other, true), (victim, true)] {
                let mut client = Client::new(clients, &mut self.client.random);
                let Some(open) = writers::hold_open(&mut client, coordinator) else { continue };
                let end = move || if commits { _ = client.commit(&open) } else { client.abort(&open) };
                self.held.push(Box::new(end));
            }
        }

        clients.hurry_until.store(count() + BURST, Ordering::Relaxed);
        Ok(())
    }

    fn during_fault(&mut self) {
        self.writers.extend(self.held.drain(..).map(spawn));
    }

    fn recover(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let healed = Time::now();
        self.settle(scene)?;
        self.catch_up(scene)?;
        self.kafka_progress(scene, healed)
    }

    fn drain(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let idle = || report::idle(&self.clients.history.lock(), self.last_fault);
        let worked = scene.nodes.until("each client has worked", || idle().is_empty().then_some(()));
        let worked = worked.with_context(|| format!("these have done no work since the last fault: {:?}", idle()));

        let drained = self.end_input(scene);
        self.clients.has_ended.store(true, Ordering::Relaxed);
        worked.and(drained.and_then(|()| self.end_workers(scene)))
    }

    fn check(&mut self, scene: &mut Scene) -> anyhow::Result<()> {
        let read = self.read_logs(&scene.nodes);
        let history = self.clients.history.lock();
        self.anomalies = (!history.logs.is_empty()).then(|| check::anomalies(&history));

        read?;
        let count = self.anomalies.as_ref().map_or(0, Vec::len);
        ensure!(count == 0, "the history has {count} anomalies");
        Ok(())
    }

    fn report(&self) -> String {
        let problems = self.clients.problems.lock().clone();
        let history = self.clients.history.lock();
        let conclusion = self.anomalies.as_ref().map(|found| report::anomalies(&history, found, 3));

        let mut lines = vec![report::work(&history)];
        lines.extend(self.network.proxies.iter().map(|proxy| format!("proxy: {}", proxy.counts())));
        lines.push(format!("problems: {problems:?}\n"));
        lines.push(conclusion.unwrap_or_else(|| "The history was NOT CHECKED.".to_owned()));
        lines.join("\n")
    }

    fn save(&self, folder: &Path) -> anyhow::Result<()> {
        let history = self.clients.history.lock();
        let transactions = (0..history.transactions.len()).map(|number| history.describe(number) + "\n");
        let reads = history.reads.iter().map(|read| {
            let records = read.records.iter().map(|record| format!(" {}={}", record.offset, record.value));
            format!("{read}{}\n", String::from_iter(records))
        });
        fs::write(folder.join("transactions.txt"), String::from_iter(transactions))?;
        fs::write(folder.join("reads.txt"), String::from_iter(reads))?;

        let found = self.anomalies.as_deref().unwrap_or_default();
        Ok(fs::write(folder.join("anomalies.txt"), report::anomalies(&history, found, 1_000))?)
    }
}

impl Transactions {
    fn create_topics(&self, scene: &Scene) -> anyhow::Result<()> {
        let partitions = BTreeMap::from_iter(self.clients.complete().map(|it| (it.topic, it.partition + 1)));
        for (topic, count) in partitions {
            // Short segments put transactions and their markers into different files.
            let body = json!({"partitions": count, "config": {"segment.ms": "10000"}});
            scene.must(1, "PUT", &format!("/v1/topics/{topic}"), &body)?;
        }

        let start = json!({"offsets": [{"topic": Log::SIDE.topic, "partition": 0, "next_offset": 0}]});
        scene.must(1, "PUT", &format!("/v1/groups/{}/offsets", copying_group(Log::SIDE)), &start)?;
        scene.nodes.same_metadata()
    }

    fn start_clients(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let started = Time::now();
        self.writers = WRITERS.map(|work| self.start(work, true)).into();
        self.workers = WORKERS.map(|work| self.start(work, false)).into();
        READERS.into_iter().for_each(|work| drop(self.start(work, false)));
        if self.clients.has_kafka {
            self.start_kafka(scene)?;
        }
        self.kafka_progress(scene, started)
    }

    fn start_kafka(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let start = Log::RELAY.map(|log| json!({"topic": log.topic, "partition": log.partition, "next_offset": 0}));
        let offsets = format!("/v1/groups/{}/offsets", copying_group(Log::RELAY[0]));
        scene.must(1, "PUT", &offsets, &json!({"offsets": start}))?;

        let feeder = self.start(kafka::feed, true);
        self.writers.push(feeder);
        for library in self.libraries.clone() {
            let mut start = |work: kafka::Work, writes_input| {
                let library = Arc::clone(&library);
                self.start(move |client| work(&library, client), writes_input)
            };
            let writers = kafka::WRITERS.map(|work| start(work, true));
            let workers = kafka::WORKERS.map(|work| start(work, false));
            self.writers.extend(writers);
            self.workers.extend(workers);
        }
        Ok(())
    }

    /// Waits until each workload of Kafka's clients has committed since then.
    fn kafka_progress(&self, scene: &Scene, since: Time) -> anyhow::Result<()> {
        let idle = || kafka::idle(&self.libraries, &self.clients.history.lock(), since);
        let has_worked = scene.nodes.until("Kafka's clients have worked", || idle().is_empty().then_some(()));
        has_worked.with_context(|| format!("these have done no work since {since:?}: {:?}", idle()))
    }

    fn start(
        &mut self,
        work: impl Fn(&mut Client) -> Option<()> + Send + 'static,
        writes_input: bool,
    ) -> JoinHandle<()> {
        let mut client = Client::new(&self.clients, &mut self.client.random);
        spawn(move || {
            while client.writes_input() || client.is_running() && !writes_input {
                client.pause();
                work(&mut client);
            }
        })
    }

    /// Waits until all transactions have ended that are in the logs now.
    fn settle(&self, scene: &Scene) -> anyhow::Result<()> {
        let offsets = |log: Log| scene.must(self.client.node, "GET", &format!("{}/offsets", log.path()), &Value::Null);
        let logs = self.clients.complete().chain([Log::TABLE, Log::BRIEF]);
        let ends =
            logs.map(|log| Ok((log, number(&offsets(log)?["latest_offset"])))).collect::<anyhow::Result<Vec<_>>>()?;

        let question = self.client.question("after a fault");
        let deadline = Instant::now() + TIMEOUT + GRACE;
        for (log, high_watermark) in ends {
            let mut stable = 0;
            poll(deadline.saturating_duration_since(Instant::now()), || {
                stable = offsets(log).ok()?["last_stable_offset"].as_u64()?;
                if stable < high_watermark {
                    sleep(BACKOFF);
                }
                (stable >= high_watermark).then_some(())
            });
            self.clients.saw(question, log, Claim::Settled { high_watermark, stable }, Vec::new());
            ensure!(
                stable >= high_watermark,
                "{log} hangs at {stable}; open: {:?}",
                self.client.get("/v1/transactions")
            );
        }
        Ok(())
    }

    /// Waits until the followers and workers have all records so far, and reads each replica of the compacted topic. A
    /// later fault could hide a client that hangs, or pending offsets.
    fn catch_up(&mut self, scene: &Scene) -> anyhow::Result<()> {
        let nodes = &scene.nodes;
        let client = &mut self.client;
        let last = |log| nodes.until("the last record is read", || readers::tail(client, log, 1)?.pop());
        let inputs = self.clients.complete().filter(|log| log.is_input());
        let lasts = Vec::from_iter(inputs.map(|log| (log, last(log))));
        let followers = FOLLOWERS.into_iter().chain(self.libraries.iter().map(|library| library.reader));
        for (log, last) in lasts {
            let offset = last?.offset;
            for reader in followers.clone().filter(|_| Log::MAIN.contains(&log)) {
                let has_read = || (client.shared.position(reader, log) > offset).then_some(());
                nodes.until(&format!("the reader '{reader}' has {log}/{offset}"), has_read)?;
            }
            nodes.until(&format!("the workers have copied {log}/{offset}"), || {
                let copied = writers::group_offset(client, log).filter(|next| *next > offset);
                if copied.is_none() {
                    client.pause();
                }
                copied
            })?;
        }

        for node in nodes.ids() {
            client.node = node;
            nodes.until("the compacted topic is read", || readers::compacted(client).and(readers::state(client)))?;
        }
        client.roam();
        readers::back_up(client, self.backup.path())
    }

    /// Ends the input, and waits until all of it is read and copied.
    fn end_input(&mut self, scene: &Scene) -> anyhow::Result<()> {
        self.network.heal();
        self.clients.has_input_ended.store(true, Ordering::Relaxed);
        self.clients.hurry_until.store(0, Ordering::Relaxed);
        join(&scene.nodes, &mut self.writers)?;
        self.settle(scene)?;
        self.catch_up(scene)?;

        for group in ["reader".to_owned(), copying_group(Log::MAIN[0]), copying_group(Log::SIDE)] {
            scene.nodes.shows(1, &format!("/v1/groups/{group}/lag"), |lag| lag["records"] == 0)?;
        }
        Ok(())
    }

    /// Checks that nothing stays open. A group with pending offsets cannot be deleted.
    fn end_workers(&mut self, scene: &Scene) -> anyhow::Result<()> {
        join(&scene.nodes, &mut self.workers)?;
        self.settle(scene)?;
        scene.nodes.shows(1, "/v1/transactions", |list| list["items"] == json!([]))?;
        for log in self.clients.complete().filter(|log| log.is_input() && log.partition == 0) {
            scene.must(1, "DELETE", &format!("/v1/groups/{}", copying_group(log)), &Value::Null)?;
        }
        Ok(())
    }

    /// Reads the complete logs through each node. A node reads from its own replica.
    fn read_logs(&mut self, nodes: &Nodes) -> anyhow::Result<()> {
        for node in nodes.ids() {
            self.client.node = node;
            let read =
                |log| nodes.until(&format!("{log} is read"), || readers::fetch_all(&self.client, "replica", log));
            let logs = self.clients.complete().map(|log| Ok((log, read(log)?))).collect::<anyhow::Result<_>>()?;
            self.clients.history.lock().logs = logs;
        }
        Ok(())
    }
}
