//! A bank workload on real data: each flight transfers its miles from the aircraft's account to the destination's.
//! Worker processes read the transfers and write the debit and the credit, while workers and nodes are killed and a
//! tenth of the responses are lost.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::failover::load;
use crate::flights::Flight;
use crate::http::Request;
use crate::nodes::Nodes;
use crate::oracle;
use crate::proxy::{Faults, Proxy, Random};
use crate::wait::TIMEOUT;

const WORKERS: usize = 3;
const PARTITIONS: u64 = 4;
const TOPICS: [&str; 3] = ["transfers", "debits", "credits"];
/// The line that a worker prints before it sends a transaction.
const SENDING: &str = "sent";
/// A kill comes at most this long after that line, so that it meets the transaction in any of its rounds.
const KILL_DELAY: Duration = Duration::from_millis(10);
/// The pause before each request for the lag, which leaves the processor to the workers.
const LAG_PAUSE: Duration = Duration::from_millis(50);

/// What a run does.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub worker_kills: usize,
    /// At most as many as `worker_kills`.
    pub node_kills: usize,
    pub seed: u64,
}

#[derive(Debug, Serialize)]
struct Transfer {
    id: usize,
    from: String,
    to: String,
    amount: i64,
}

/// One side of a transfer.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
struct Entry {
    transfer: usize,
    account: String,
    amount: i64,
}

impl Transfer {
    fn of(id: usize, flight: &Flight) -> Option<Self> {
        let row: Value = serde_json::from_str(&flight.json).ok()?;
        let from = flight.tail_number.as_deref().or(row["carrier"].as_str())?.to_owned();
        Some(Self { id, from, to: row["dest"].as_str()?.to_owned(), amount: row["distance"].as_i64()? })
    }

    fn sides(&self) -> [Entry; 2] {
        let entry = |account: &str, amount| Entry { transfer: self.id, account: account.to_owned(), amount };
        [entry(&self.from, -self.amount), entry(&self.to, self.amount)]
    }
}

/// A worker's process. Dropping it kills the process.
struct Worker {
    name: usize,
    child: Child,
    /// Returns the worker's lines after its end.
    lines: Option<JoinHandle<Vec<String>>>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        // An error means that it has ended.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

struct Bank {
    workers: BTreeMap<usize, Worker>,
    nodes: Nodes,
    proxies: Vec<Proxy>,
    random: Random,
    /// The largest number of transfers in a transaction.
    batch: usize,
    /// Gets the place of each worker that sends a transaction.
    sending: Sender<usize>,
    counts: BTreeMap<String, usize>,
}

/// Returns the counts of the run.
///
/// # Errors
/// The books differ from the transfers, or the cluster or a worker does not recover.
pub fn run(plan: Plan, flights: &[Flight]) -> anyhow::Result<String> {
    ensure!((plan.node_kills.max(1)..flights.len()).contains(&plan.worker_kills), "{plan:?} has too few or many kills");
    let transfers = flights.iter().enumerate().map(|(id, flight)| Transfer::of(id, flight));
    let transfers = transfers.collect::<Option<Vec<_>>>().context("a flight lacks a field")?;

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let nodes = Nodes::running(3)?;
    for topic in TOPICS {
        let response = nodes.at.call(1, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": PARTITIONS}))?;
        ensure!(response.status == 201, "{}", response.text());
    }
    nodes.same_metadata()?;

    let begun = Instant::now();
    let (sending, senders) = mpsc::channel();
    let mut bank = Bank {
        workers: BTreeMap::new(),
        proxies: runtime.block_on(nodes.proxies(Faults { lost_answers: 100, ..Faults::default() }, plan.seed))?,
        nodes,
        random: Random::new(plan.seed),
        batch: (transfers.len() / plan.worker_kills).div_ceil(20).min(500),
        sending,
        counts: BTreeMap::new(),
    };
    bank.suffer(plan, &transfers, &senders)?;

    let requests: u64 = bank.proxies.iter().map(|proxy| proxy.counts().requests).sum();
    let answers: u64 = bank.proxies.iter().map(|proxy| proxy.counts().answers).sum();
    let lost: u64 = bank.proxies.iter().map(|proxy| proxy.counts().lost_answers).sum();
    ensure!(lost > 0, "no answer was lost");
    let books = audit(&transfers, &bank.entries()?).with_context(|| format!("SEED={}", plan.seed))?;
    let network = format!("{requests} requests; {lost} of {} answers were lost", answers + lost);
    Ok(format!("{books}\n{:?}\n{network}; {:.0?}", bank.counts, begun.elapsed()))
}

impl Bank {
    /// Each kill has its own part of the input, so that all kills meet workers at work.
    fn suffer(&mut self, plan: Plan, transfers: &[Transfer], senders: &Receiver<usize>) -> anyhow::Result<()> {
        (0..WORKERS).try_for_each(|place| self.start_worker(place, place))?;
        for kill in 0..plan.worker_kills {
            let portion = |all: usize| all * kill / plan.worker_kills..all * (kill + 1) / plan.worker_kills;
            let part = &transfers[portion(transfers.len())];
            let kills_node = !portion(plan.node_kills).is_empty();
            if kills_node {
                self.nodes.start_all()?;
                self.nodes.at.call(1, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}))?;
            }

            let mut earlier = None;
            for chunk in part.chunks(500) {
                senders.try_iter().for_each(drop);
                self.feed(chunk)?;
                earlier = senders.try_iter().last();
            }
            // If a worker has been sending already, no work may be left for another transaction.
            let patience = if earlier.is_some() { Duration::from_secs(1) } else { TIMEOUT };
            let place = senders.recv_timeout(patience).ok().or(earlier).context("no worker sends a transaction")?;
            sleep(self.random.duration(Duration::ZERO, KILL_DELAY));

            let name = self.kill_worker(place, "workers killed")?;
            if kills_node {
                self.nodes.kill(any_node(&mut self.random))?;
                self.count("nodes killed");
            }
            // The same name replaces the member at once. With a new name, the old member's session has to end.
            let name = if self.random.below(4) == 0 { WORKERS + kill } else { name };
            self.start_worker(place, name)?;
            self.wait_for_lag(part.len() / 2)?;
        }

        self.nodes.start_all()?;
        self.wait_for_lag(0)?;
        (0..WORKERS).try_for_each(|place| self.kill_worker(place, "workers left at the end").map(drop))
    }

    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn start_worker(&mut self, place: usize, name: usize) -> anyhow::Result<()> {
        let mut command = Command::new(oracle::program("python")?);
        command.arg(oracle::root().join("tests/clients/bank_worker.py"));
        command.args([format!("worker-{name}"), self.batch.to_string()]);
        command.args(self.proxies.iter().map(|proxy| proxy.address().to_string()));
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;

        let output = BufReader::new(child.stdout.take().context("no pipe")?);
        let sending = self.sending.clone();
        let announce = move |line: &String| {
            if line == SENDING {
                // An error means that the run is over.
                _ = sending.send(place);
            }
        };
        let lines = spawn(move || output.lines().map_while(Result::ok).inspect(announce).collect());
        self.workers.insert(place, Worker { name, child, lines: Some(lines) });
        Ok(())
    }

    /// Sends SIGKILL, counts the worker's lines, and returns its name.
    fn kill_worker(&mut self, place: usize, counted_as: &str) -> anyhow::Result<usize> {
        let mut worker = self.workers.remove(&place).context("no such worker")?;
        ensure!(worker.child.try_wait()?.is_none(), "worker {} has ended by itself", worker.name);
        worker.child.kill()?;
        let lines = worker.lines.take().context("no lines")?.join().map_err(|_| anyhow!("a reader has had a panic"))?;

        self.count(counted_as);
        if lines.last().is_some_and(|line| line == SENDING) {
            self.count(&format!("{counted_as} in a transaction"));
        }
        lines.iter().for_each(|line| self.count(&format!("transactions {line}")));
        Ok(worker.name)
    }

    fn feed(&mut self, transfers: &[Transfer]) -> anyhow::Result<()> {
        let records =
            Value::from_iter(transfers.iter().map(|transfer| json!({"key": transfer.from, "value": transfer})));
        let request = Request::json("/v1/topics/transfers/records", json!({"records": records}).to_string())
            .header("idempotency-key", transfers[0].id.to_string());
        self.nodes.until("the transfers are written", || {
            (request.send(self.nodes.at.client(any_node(&mut self.random))).ok()?.status == 200).then_some(())
        })
    }

    fn wait_for_lag(&mut self, most: usize) -> anyhow::Result<()> {
        self.nodes.until(&format!("at most {most} transfers are left"), || {
            sleep(LAG_PAUSE);
            let lag = self.nodes.at.probe(any_node(&mut self.random), "/v1/groups/bank/lag")?;
            let is_known = lag["partitions"].as_array()?.iter().all(|partition| partition["lag_records"].is_u64());
            (is_known && lag["records"].as_u64()? <= most as u64).then_some(())
        })
    }

    /// All debits, and then all credits, when no transaction is open.
    fn entries(&self) -> anyhow::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for topic in &TOPICS[1..] {
            for partition in 0..PARTITIONS {
                let offsets = format!("/v1/topics/{topic}/partitions/{partition}/offsets");
                self.nodes.shows(1, &offsets, |it| it["last_stable_offset"] == it["latest_offset"])?;
                for (_, value) in load::read(&self.nodes, 1, topic, partition)? {
                    entries.push(serde_json::from_value(value)?);
                }
            }
        }
        Ok(entries)
    }
}

fn any_node(random: &mut Random) -> u8 {
    [1, 2, 3][random.within(0..3)]
}

/// Checks that the entries are exactly the two sides of each transfer. Returns the sums.
fn audit(transfers: &[Transfer], entries: &[Entry]) -> anyhow::Result<String> {
    let mut booked = vec![Vec::new(); transfers.len()];
    let mut balances = BTreeMap::<_, i64>::new();
    for entry in entries {
        booked.get_mut(entry.transfer).with_context(|| format!("{entry:?} has no transfer"))?.push(entry.clone());
        *balances.entry(&entry.account).or_default() += entry.amount;
    }

    let wrong = Vec::from_iter(transfers.iter().zip(&booked).filter(|(transfer, sides)| **sides != transfer.sides()));
    let with = |count: usize| booked.iter().filter(|sides| sides.len().min(3) == count).count();
    let miles: i64 = transfers.iter().map(|transfer| transfer.amount).sum();
    let sums = [
        format!("{} transfers of {miles} miles between {} accounts", transfers.len(), balances.len()),
        format!("{} have both sides, {} one, {} none, {} more than two", with(2), with(1), with(0), with(3)),
        format!("{} differ from their input; the total has changed by {}", wrong.len(), balances.values().sum::<i64>()),
    ];
    ensure!(wrong.is_empty(), "{}\nthe first: {:?}", sums.join("\n"), &wrong[..wrong.len().min(5)]);
    Ok(sums.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the two sides pass. Missing, doubled and changed entries fail, also if the total is right.
    #[test]
    fn wrong_books_are_found() {
        let transfers = [Transfer { id: 0, from: "a".to_owned(), to: "b".to_owned(), amount: 5 }];
        let sides = transfers[0].sides();
        assert!(audit(&transfers, &sides).is_ok());

        let twice = [sides.clone(), sides.clone()].concat();
        let changed = sides.clone().map(|side| Entry { amount: 2 * side.amount, ..side });
        let foreign = [&sides[..], &[Entry { transfer: 1, ..sides[0].clone() }]].concat();
        for wrong in [&sides[..0], &sides[..1], &twice, &changed, &foreign] {
            assert!(audit(&transfers, wrong).is_err(), "{wrong:?}");
        }
    }
}
