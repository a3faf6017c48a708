//! Runs transactions and every kind of reader against a cluster while injecting one fault after another.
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
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use self::check::Anomaly;
use self::clients::{BACKOFF, Client, Clients, TIMEOUT};
use self::history::{Claim, History, Log, Time, number};
use self::kafka::Library;
use self::readers::{FOLLOWERS, READERS, copying_group};
use self::writers::{WORKERS, WRITERS};
use super::events::{Event, Load as _, Scene};
use super::plan::Plan;
use crate::nodes::Nodes;
use crate::proxy::{Faults, Proxy, Random};
use crate::wait::poll;

/// How long a transaction may hold up readers after a fault and its deadline.
const GRACE: Duration = Duration::from_secs(5);
/// The longest delay of late requests. Their client has begun other transactions by then.
const LATE: Duration = Duration::from_millis(1_500);
/// The number of transactions for which the clients hurry before a fault, and after its begin.
const BURST: usize = 20;

struct Campaign {
    scene: Scene<Clients>,
    proxies: Vec<Proxy>,
    /// Empty in a run without Kafka's clients.
    libraries: Vec<Arc<Library>>,
    /// The client of the campaign's own thread.
    client: Client,
    /// The threads that write input, and those that copy it.
    writers: Vec<JoinHandle<()>>,
    workers: Vec<JoinHandle<()>>,
    backup: TempDir,
    happened: BTreeMap<Event, usize>,
}

/// Returns the tables of the run.
///
/// # Errors
/// The cluster or a client does not recover, a client has done no work, or the history has anomalies. The error has the
/// tables and the folder with the history.
pub fn run(plan: &Plan) -> anyhow::Result<String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let libraries = if plan.has_kafka { kafka::libraries()? } else { Vec::new() };
    let mut nodes = Nodes::new(plan.nodes)?;
    let mut proxies =
        runtime.block_on(nodes.proxies(Faults { late_answers: 2, ..Faults::every(10, LATE) }, plan.seed))?;
    let addresses = proxies.iter().map(Proxy::address).collect();
    if plan.has_kafka {
        proxies.extend(runtime.block_on(kafka::prepare(&mut nodes, LATE, plan.seed))?);
    }

    let clients = |at| Arc::new(Clients { at, proxies: addresses, has_kafka: plan.has_kafka, ..Clients::default() });
    let scene = plan.start(nodes, clients)?;
    let mut campaign = Campaign {
        client: Client::new(&scene.clients, &mut Random::stream(plan.seed, 1)),
        scene,
        proxies,
        libraries,
        writers: Vec::new(),
        workers: Vec::new(),
        backup: tempfile::tempdir()?,
        happened: BTreeMap::new(),
    };
    campaign.create_topics()?;

    campaign.writers = WRITERS.map(|work| campaign.start(work, true)).into();
    campaign.workers = WORKERS.map(|work| campaign.start(work, false)).into();
    READERS.into_iter().for_each(|work| drop(campaign.start(work, false)));
    if plan.has_kafka {
        campaign.start_kafka()?;
    }

    let suffered = campaign.suffer(plan);
    let drained = campaign.drain();
    campaign.scene.clients.has_ended.store(true, Ordering::Relaxed);
    let ended = drained.and_then(|()| campaign.end_workers());
    let read = campaign.read_logs();
    campaign.judge(plan, suffered.and(ended).and(read))
}

impl Campaign {
    fn create_topics(&mut self) -> anyhow::Result<()> {
        let partitions = BTreeMap::from_iter(
            self.scene.clients.complete().chain([Log::BRIEF]).map(|it| (it.topic, it.partition + 1)),
        );
        for (topic, count) in partitions {
            // Short segments put transactions and their markers into different files.
            let body = json!({"partitions": count, "config": {"segment.ms": "10000"}});
            self.scene.must(1, "PUT", &format!("/v1/topics/{topic}"), &body)?;
        }

        let start = json!({"offsets": [{"topic": Log::SIDE.topic, "partition": 0, "next_offset": 0}]});
        self.scene.must(1, "PUT", &format!("/v1/groups/{}/offsets", copying_group(Log::SIDE)), &start)?;
        self.scene.nodes.same_metadata()
    }

    fn start_kafka(&mut self) -> anyhow::Result<()> {
        let start = Log::RELAY.map(|log| json!({"topic": log.topic, "partition": log.partition, "next_offset": 0}));
        let offsets = format!("/v1/groups/{}/offsets", copying_group(Log::RELAY[0]));
        self.scene.must(1, "PUT", &offsets, &json!({"offsets": start}))?;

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
    fn kafka_progress(&self, since: Time) -> anyhow::Result<()> {
        let idle = || kafka::idle(&self.libraries, &self.scene.clients.history.lock(), since);
        let has_worked = self.scene.nodes.until("Kafka's clients have worked", || idle().is_empty().then_some(()));
        has_worked.with_context(|| format!("these have done no work since {since:?}: {:?}", idle()))
    }

    fn start(
        &mut self,
        work: impl Fn(&mut Client) -> Option<()> + Send + 'static,
        writes_input: bool,
    ) -> JoinHandle<()> {
        let mut client = Client::new(&self.scene.clients, &mut self.client.random);
        spawn(move || {
            while client.writes_input() || client.is_running() && !writes_input {
                client.pause();
                work(&mut client);
            }
        })
    }

    fn suffer(&mut self, plan: &Plan) -> anyhow::Result<()> {
        let clients = Arc::clone(&self.scene.clients);
        let mut last_begin = Time::now();
        self.scene.progress()?;
        self.kafka_progress(last_begin)?;

        for event in plan.schedule(&self.scene) {
            let victim = self.scene.any_node();
            self.scene.must(victim, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
            last_begin = Time::now();
            self.happen(event, victim)?;
            *self.happened.entry(event).or_default() += 1;

            clients.avoid(0);
            self.scene.note("the cluster is healthy");
            let healed = Time::now();
            self.settle()?;
            self.catch_up()?;
            self.kafka_progress(healed)?;
        }

        let idle = || report::idle(&clients.history.lock(), last_begin);
        let has_worked = self.scene.nodes.until("each client has worked", || idle().is_empty().then_some(()));
        has_worked.with_context(|| format!("these have done no work since the last fault: {:?}", idle()))
    }

    /// The fault begins while the clients hurry, so that it meets transactions in each of their rounds. Half of the
    /// faults also meet open transactions of the victim and of another coordinator. Those would hide stale reads.
    fn happen(&mut self, event: Event, victim: u8) -> anyhow::Result<()> {
        let clients = Arc::clone(&self.scene.clients);
        let count = || clients.history.lock().transactions.len();
        let due = count() + BURST;
        clients.hurry_until.store(due + BURST, Ordering::Relaxed);
        self.scene.nodes.until("the clients hurry", || (count() >= due).then_some(()))?;

        let mut held = Vec::new();
        if self.client.one_in(2) || matches!(event, Event::LongAbsence | Event::TopicAgain) {
            let other = self.scene.next(victim);
            for (coordinator, commits) in [(other, false), (other, true), (victim, true)] {
                let mut client = Client::new(&clients, &mut self.client.random);
                let Some(open) = writers::hold_open(&mut client, coordinator) else { continue };
                held.push(move || if commits { _ = client.commit(&open) } else { client.abort(&open) });
            }
        }

        clients.hurry_until.store(count() + BURST, Ordering::Relaxed);
        self.scene.begin(event, victim)?;
        clients.avoid(victim);
        self.writers.extend(held.into_iter().map(spawn));
        self.scene.outlast(event, victim)
    }

    /// Waits until all transactions have ended that are in the logs now.
    fn settle(&self) -> anyhow::Result<()> {
        let offsets =
            |log: Log| self.scene.must(self.client.node, "GET", &format!("{}/offsets", log.path()), &Value::Null);
        let logs = self.scene.clients.complete().chain([Log::TABLE, Log::BRIEF]);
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
            self.scene.clients.saw(question, log, Claim::Settled { high_watermark, stable }, Vec::new());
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
    fn catch_up(&mut self) -> anyhow::Result<()> {
        let nodes = &self.scene.nodes;
        let client = &mut self.client;
        let last = |log| nodes.until("the last record is read", || readers::tail(client, log, 1)?.pop());
        let inputs = self.scene.clients.complete().filter(|log| log.is_input());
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
    fn drain(&mut self) -> anyhow::Result<()> {
        self.scene.stall = None;
        self.proxies.iter().for_each(|proxy| proxy.set_faults(Faults::default()));
        self.scene.clients.has_input_ended.store(true, Ordering::Relaxed);
        self.scene.clients.hurry_until.store(0, Ordering::Relaxed);
        join(&self.scene.nodes, &mut self.writers)?;
        self.settle()?;
        self.catch_up()?;

        for group in ["reader".to_owned(), copying_group(Log::MAIN[0]), copying_group(Log::SIDE)] {
            self.scene.nodes.shows(1, &format!("/v1/groups/{group}/lag"), |lag| lag["records"] == 0)?;
        }
        Ok(())
    }

    /// Checks that nothing stays open. A group with pending offsets cannot be deleted.
    fn end_workers(&mut self) -> anyhow::Result<()> {
        join(&self.scene.nodes, &mut self.workers)?;
        self.settle()?;
        self.scene.nodes.shows(1, "/v1/transactions", |list| list["items"] == json!([]))?;
        for log in self.scene.clients.complete().filter(|log| log.is_input() && log.partition == 0) {
            self.scene.must(1, "DELETE", &format!("/v1/groups/{}", copying_group(log)), &Value::Null)?;
        }
        Ok(())
    }

    /// Reads the complete logs through each node. A node reads from its own replica.
    fn read_logs(&mut self) -> anyhow::Result<()> {
        let nodes = &self.scene.nodes;
        for node in nodes.ids() {
            ensure!(!nodes.log(node).contains("panicked"), "node {node} has had a panic");
            self.client.node = node;
            let read =
                |log| nodes.until(&format!("{log} is read"), || readers::fetch_all(&self.client, "replica", log));
            let logs = self.scene.clients.complete().map(|log| Ok((log, read(log)?))).collect::<anyhow::Result<_>>()?;
            self.scene.clients.history.lock().logs = logs;
        }
        Ok(())
    }

    fn judge(&self, plan: &Plan, ran: anyhow::Result<()>) -> anyhow::Result<String> {
        let problems = self.scene.clients.problems.lock().clone();
        let history = self.scene.clients.history.lock();
        let found = (!history.logs.is_empty()).then(|| check::anomalies(&history));
        let conclusion = found.as_ref().map(|found| report::anomalies(&history, found, 3));
        let found = found.unwrap_or_default();

        let mut lines = vec![report::work(&history), format!("events: {:?}", self.happened)];
        let skipped = plan.skipped(&self.scene);
        lines.extend(
            (!skipped.is_empty()).then(|| format!("SKIPPED, because this machine cannot do them: {skipped:?}")),
        );
        lines.extend(self.proxies.iter().map(|proxy| format!("proxy: {}", proxy.counts())));
        lines.push(format!("problems: {problems:?}\n"));
        lines.push(conclusion.unwrap_or_else(|| "The history was NOT CHECKED.".to_owned()));
        if ran.is_err() || !found.is_empty() || plan.keeps_files {
            let folder = self.keep(&history, &found)?;
            lines.push(format!("SEED={}. The history, the logs and the data are in {}", plan.seed, folder.display()));
        }

        let tables = lines.join("\n");
        ran.map_err(|error| anyhow!("{error:#}\n{tables}"))?;
        ensure!(found.is_empty(), "the history has {} anomalies\n{tables}", found.len());
        Ok(tables)
    }

    fn keep(&self, history: &History, found: &[Anomaly]) -> anyhow::Result<PathBuf> {
        let folder = self.scene.keep()?;
        let transactions = (0..history.transactions.len()).map(|number| history.describe(number) + "\n");
        let reads = history.reads.iter().map(|read| {
            let records = read.records.iter().map(|record| format!(" {}={}", record.offset, record.value));
            format!("{read}{}\n", String::from_iter(records))
        });
        fs::write(folder.join("transactions.txt"), String::from_iter(transactions))?;
        fs::write(folder.join("reads.txt"), String::from_iter(reads))?;
        fs::write(folder.join("anomalies.txt"), report::anomalies(history, found, 1_000))?;

        for node in self.scene.nodes.ids() {
            // The node may remove a file during the copy, so the status is ignored.
            let copy = folder.join(format!("data-{node}"));
            Command::new("cp").args(["-a", "--sparse=always"]).arg(self.scene.nodes.data(node)).arg(copy).status()?;
        }
        Ok(folder)
    }
}

fn join(nodes: &Nodes, threads: &mut Vec<JoinHandle<()>>) -> anyhow::Result<()> {
    nodes.until("each request has a final answer", || threads.iter().all(JoinHandle::is_finished).then_some(()))?;
    ensure!(threads.drain(..).all(|thread| thread.join().is_ok()), "a client has had a panic");
    Ok(())
}
