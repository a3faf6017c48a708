//! Plain HTTP clients that do not track partition leaders: each request goes to a random node.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use super::check::{History, Outcome, Write};
use crate::campaigns::histories::events::Load;
use crate::http::{Answer, Request, read_answer};
use crate::live::{Socket, Stream};
use crate::nodes::Addresses;
use crate::proxy::Random;

pub(super) const TOPIC: &str = "records";
pub(super) const TABLE: &str = "records-table";
pub(super) const PARTITIONS: usize = 3;
pub(super) const PRODUCER: &str = "producer";
pub(super) const WRITERS: [&str; 3] = ["with keys", "once", PRODUCER];
pub(super) const READERS: [&str; 4] = ["fetch", "stream", "socket", "group"];
/// The time between two requests of a client.
pub(super) const PAUSE: Duration = Duration::from_millis(10);
/// The largest number of frames after which a live reader goes to another node.
const FRAMES: u64 = 3_000;
/// The time after which a client gives up on a node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A node that is away.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Outage {
    pub(super) node: u8,
    pub(super) since: Instant,
}

/// What the clients share.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) at: Addresses,
    pub(super) node_count: u8,
    history: Mutex<History>,
    /// For each partition, when its writer with keys was acknowledged.
    acknowledged: Mutex<[Vec<Instant>; PARTITIONS]>,
    /// The node that the writers with keys do not call, so that their pauses are those of the cluster.
    avoided: AtomicU8,
    pub(super) outage: Mutex<Option<Outage>>,
    pub(super) is_writing: AtomicBool,
    pub(super) is_reading: AtomicBool,
    /// How often each reader has joined, or has got records on a new connection.
    starts: Mutex<BTreeMap<&'static str, u64>>,
}

impl Load for Clients {
    fn topic(&self) -> &'static str {
        TOPIC
    }

    fn table(&self) -> &'static str {
        TABLE
    }

    fn avoid(&self, node: u8) {
        self.avoided.store(node, Ordering::Relaxed);
    }

    fn set_outage(&self, away: Option<u8>) {
        *self.outage.lock() = away.map(|node| Outage { node, since: Instant::now() });
    }

    fn has_progress(&self, since: Instant) -> bool {
        self.acknowledged().iter().all(|times| times.iter().rev().nth(4).is_some_and(|time| *time > since))
    }
}

impl Clients {
    pub(super) fn new(at: Addresses, node_count: u8) -> Arc<Self> {
        let (history, acknowledged, avoided, starts) = Default::default();
        Arc::new(Self {
            at,
            node_count,
            history,
            acknowledged,
            avoided,
            outage: Mutex::default(),
            is_writing: true.into(),
            is_reading: true.into(),
            starts,
        })
    }

    /// Starts all clients. Returns the threads of the writers.
    pub(super) fn start(self: &Arc<Self>, seed: u64) -> Vec<JoinHandle<()>> {
        let mut number = 0;
        let mut start = |client: fn(&Self, &mut Random, usize), partition: usize| {
            number += 1;
            let clients = Arc::clone(self);
            let mut random = Random::stream(seed, number);
            spawn(move || client(&clients, &mut random, partition))
        };
        let mut writers = Vec::new();
        for partition in 0..PARTITIONS {
            writers.extend([start(Self::write_with_keys, partition), start(Self::write_once, partition)]);
            start(Self::fetch, partition);
        }
        start(Self::follow, 0);
        start(Self::subscribe, 0);
        start(Self::poll, 0);
        writers
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    pub(super) fn acknowledged(&self) -> MutexGuard<'_, [Vec<Instant>; PARTITIONS]> {
        self.acknowledged.lock()
    }

    pub(super) fn starts(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        self.starts.lock()
    }

    /// Sends a request. `Err(true)` means that it may have reached the node. No client may get a status between 300 and
    /// 503, except for those of `allowed`.
    fn send(&self, node: u8, request: &Request, allowed: &[u16]) -> Result<Answer, bool> {
        sleep(PAUSE);
        let address = self.at.client(node);
        let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).map_err(|_| false)?;
        stream
            .set_read_timeout(Some(TIMEOUT))
            .and_then(|()| stream.write_all(&self.at.signed(request.clone()).bytes(address)))
            .map_err(|_| true)?;
        let response = read_answer(&mut stream, false).map_err(|_| true)?;
        if (300..503).contains(&response.status) && !allowed.contains(&response.status) {
            self.history().wrong_answers.push(format!("node {node}: {} {}", response.status, response.text()));
        }
        Ok(response)
    }

    /// A value that is about to be sent.
    pub(super) fn new_value(&self, writer: &'static str, partition: usize) -> u64 {
        let mut history = self.history();
        let value = history.writes.len() as u64;
        history.writes.insert(value, Write { writer, partition, outcome: Outcome::Unknown });
        value
    }

    pub(super) fn told(&self, value: u64, outcome: Outcome) {
        self.history().writes.entry(value).and_modify(|write| write.outcome = outcome);
    }

    fn new_write(&self, writer: &'static str, partition: usize) -> (u64, Request) {
        let value = self.new_value(writer, partition);
        let target = format!("/v1/topics/{TOPIC}/partitions/{partition}/records");
        (value, Request::json(&target, json!({"records": [{"value": value}]}).to_string()))
    }

    /// Repeats each request with its `Idempotency-Key` until it is acknowledged.
    fn write_with_keys(&self, random: &mut Random, partition: usize) {
        while self.is_writing.load(Ordering::Relaxed) {
            let (value, request) = self.new_write("with keys", partition);
            let request = request.header("idempotency-key", value.to_string());
            while self.is_writing.load(Ordering::Relaxed) {
                let node = Some(self.any_node(random)).filter(|node| *node != self.avoided.load(Ordering::Relaxed));
                if let Some(offset) = node.and_then(|node| offset_of(&self.send(node, &request, &[]).ok()?)) {
                    self.told(value, Outcome::Acknowledged(offset));
                    self.acknowledged()[partition].push(Instant::now());
                    break;
                }
            }
        }
    }

    /// Sends each request once, and believes its response.
    fn write_once(&self, random: &mut Random, partition: usize) {
        while self.is_writing.load(Ordering::Relaxed) {
            let (value, request) = self.new_write("once", partition);
            let outcome = match self.send(self.any_node(random), &request, &[]) {
                Ok(answer) if answer.status == 503 => Outcome::Refused,
                Ok(answer) => offset_of(&answer).map_or(Outcome::Unknown, Outcome::Acknowledged),
                Err(true) => Outcome::Unknown,
                Err(false) => Outcome::Refused,
            };
            self.told(value, outcome);
        }
    }

    fn take(&self, reader: &'static str, page: &Value) {
        let mut history = self.history();
        if page["op"] == "gap" || page["op"] == "error" && page["problem"]["retryable"] != true {
            history.wrong_answers.push(format!("{reader}: {page}"));
        }
        for record in page["records"].as_array().into_iter().flatten() {
            let [partition, offset, value] =
                ["partition", "offset", "value"].map(|field| record[field].as_u64().unwrap_or(u64::MAX));
            history
                .reads
                .entry((reader, usize::try_from(partition).unwrap_or(0)))
                .or_default()
                .records
                .push((offset, value));
        }
    }

    fn fetch(&self, random: &mut Random, partition: usize) {
        let mut next = 0;
        while self.is_reading.load(Ordering::Relaxed) {
            let request = Request::get(&format!(
                "/v1/topics/{TOPIC}/partitions/{partition}/records?offset={next}&max_wait_ms=200"
            ));
            if let Some(page) =
                self.send(self.any_node(random), &request, &[]).ok().filter(|response| response.status == 200)
            {
                self.take("fetch", &page.json());
                next = page.json()["next_offset"].as_u64().unwrap_or(next);
            }
        }
    }

    /// Lets a live reader connect to one node after the other. It gets the address and its number of frames.
    fn roam(
        &self,
        reader: &'static str,
        random: &mut Random,
        mut read: impl FnMut(SocketAddr, u64) -> anyhow::Result<()>,
    ) {
        let records = || {
            self.history()
                .reads
                .iter()
                .filter(|((name, _), _)| *name == reader)
                .map(|(_, reads)| reads.records.len())
                .sum::<usize>()
        };
        let mut node = self.any_node(random);
        while self.is_reading.load(Ordering::Relaxed) {
            sleep(PAUSE);
            node = (node + u8::from(random.coin())) % self.node_count + 1;
            let before = records();
            // An error means that the node is gone or not ready.
            _ = read(self.at.client(node), random.below(FRAMES));
            if records() > before {
                *self.starts().entry(reader).or_default() += 1;
            }
        }
    }

    /// Follows the topic with Server-Sent Events, and resumes as a browser does.
    fn follow(&self, random: &mut Random, _: usize) {
        let credential = self.at.authorization.map(|value| format!("authorization: {value}\r\n")).unwrap_or_default();
        let mut headers = credential.clone();
        self.roam("stream", random, |address, frames| {
            let mut stream = Stream::open(address, &format!("/v1/topics/{TOPIC}/stream?at=earliest"), &headers)?;
            for _ in 0..frames {
                let Ok(frame) = stream.frame() else { break };
                self.take("stream", &frame);
                if !stream.id.is_empty() {
                    headers = format!("{credential}last-event-id: {}\r\n", stream.id);
                }
            }
            Ok(())
        });
    }

    /// Follows the topic on a WebSocket, and resumes at the last cursor.
    fn subscribe(&self, random: &mut Random, _: usize) {
        let mut from = json!({"at": "earliest"});
        self.roam("socket", random, |address, frames| {
            let mut socket = Socket::open(address, false)?;
            let mut hello = json!({"op": "hello", "subs": [{"sub": 1, "topic": TOPIC, "from": from}]});
            if let Some(value) = self.at.authorization {
                hello["token"] = value.trim_start_matches("Bearer ").into();
            }
            socket.send(&hello)?;
            for _ in 0..frames {
                let Ok(frame) = socket.frame() else { break };
                self.take("socket", &frame);
                if frame["cursor"].is_string() {
                    from = json!({"cursor": frame["cursor"]});
                }
                let credit = frame["records"]
                    .as_array()
                    .map(|it| json!({"op": "credit", "sub": 1, "records": it.len(), "bytes": frame["bytes"]}));
                if matches!(frame["op"].as_str(), Some("error" | "close" | "reconnect"))
                    || credit.is_some_and(|it| socket.send(&it).is_err())
                {
                    break;
                }
            }
            Ok(())
        });
    }

    fn note_join(&self) {
        *self.starts().entry("group").or_default() += 1;
        for (_, reads) in self.history().reads.iter_mut().filter(|((reader, _), _)| *reader == "group") {
            reads.joins.insert(reads.records.len());
        }
    }

    /// Reads as the only member of a group, and joins again if it is refused.
    fn poll(&self, random: &mut Random, _: usize) {
        let member = "/v1/groups/history/members/only";
        let mut cursor = Value::Null;
        while self.is_reading.load(Ordering::Relaxed) {
            let request = if cursor.is_null() {
                Request::new("PUT", member).body(json!({"topics": [TOPIC], "offset_reset": "earliest"}).to_string())
            } else {
                Request::json(&format!("{member}/poll"), json!({"cursor": cursor, "max_wait_ms": 200}).to_string())
            };
            match self.send(self.any_node(random), &request, &[404, 409]) {
                Ok(answer) if answer.status < 300 => {
                    if cursor.is_null() {
                        self.note_join();
                    }
                    self.take("group", &answer.json());
                    cursor = answer.json()["cursor"].take();
                }
                Ok(answer) if answer.status < 500 => cursor = Value::Null,
                _ => {}
            }
        }
    }

    pub(super) fn any_node(&self, random: &mut Random) -> u8 {
        u8::try_from(random.below(self.node_count.into())).unwrap_or(0) + 1
    }
}

fn offset_of(response: &Answer) -> Option<u64> {
    (response.status == 200).then(|| response.json()["results"][0]["offset"].as_u64())?
}
