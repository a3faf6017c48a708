//! Plain HTTP clients that know no leaders: each request goes to a random node.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::check::{GROUP, History, Outcome};
use crate::http::{Answer, Request, read_answer};
use crate::live::Stream;
use crate::nodes::Addresses;
use crate::proxy::Random;

pub const TOPIC: &str = "history";
pub const PARTITIONS: usize = 3;
pub const READERS: [&str; 3] = ["fetch", "stream", GROUP];
/// The time between two requests of a client.
const PAUSE: Duration = Duration::from_millis(10);
/// The time after which a client gives up on a node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// What the clients share.
#[derive(Debug)]
pub struct Clients {
    at: Addresses,
    history: Mutex<History>,
    /// For each partition, when its writer with keys was acknowledged.
    acknowledged: Mutex<[Vec<Instant>; PARTITIONS]>,
    /// The node that the writers with keys do not call, so that their pauses are those of the cluster.
    pub avoided: AtomicU8,
    pub is_writing: AtomicBool,
    pub is_reading: AtomicBool,
    values: AtomicU64,
}

impl Clients {
    /// Starts all clients. Returns the threads of the writers.
    pub fn start(at: Addresses) -> (Arc<Self>, Vec<JoinHandle<()>>) {
        let (history, acknowledged, avoided, values) = Default::default();
        let clients = Arc::new(Self { at, history, acknowledged, avoided, is_writing: true.into(), is_reading: true.into(), values });
        let mut number = 0;
        let mut start = |client: fn(&Self, &mut Random, usize), partition: usize| {
            number += 1;
            let (clients, mut random) = (Arc::clone(&clients), Random::stream(1, number));
            spawn(move || client(&clients, &mut random, partition))
        };
        let mut writers = Vec::new();
        for partition in 0..PARTITIONS {
            writers.extend([start(Self::write_with_keys, partition), start(Self::write_once, partition)]);
            start(Self::fetch, partition);
        }
        start(Self::follow, 0);
        start(Self::poll, 0);
        (clients, writers)
    }

    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn acknowledged(&self) -> MutexGuard<'_, [Vec<Instant>; PARTITIONS]> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request. `Err(true)` means that it may have reached the node. No client may get a status between 300 and 503, except for
    /// those of `allowed`.
    fn send(&self, node: u8, request: &Request, allowed: &[u16]) -> Result<Answer, bool> {
        sleep(PAUSE);
        let address = self.at.client(node);
        let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).map_err(|_| false)?;
        stream.set_read_timeout(Some(TIMEOUT)).and_then(|()| stream.write_all(&request.bytes(address))).map_err(|_| true)?;
        let answer = read_answer(&mut stream, false).map_err(|_| true)?;
        if (300..503).contains(&answer.status) && !allowed.contains(&answer.status) {
            self.history().wrong_answers.push(format!("wrong answer: {}", answer.text()));
        }
        Ok(answer)
    }

    fn new_write(&self, partition: usize) -> (u64, Request) {
        let value = self.values.fetch_add(1, Ordering::Relaxed);
        self.history().writes.insert(value, (partition, Outcome::Unknown));
        let target = format!("/v1/topics/{TOPIC}/partitions/{partition}/records");
        (value, Request::json(&target, json!({"records": [{"value": value}]}).to_string()))
    }

    /// Repeats each request with its `Idempotency-Key` until it is acknowledged.
    fn write_with_keys(&self, random: &mut Random, partition: usize) {
        while self.is_writing.load(Ordering::Relaxed) {
            let (value, request) = self.new_write(partition);
            let request = request.header("idempotency-key", value.to_string());
            while self.is_writing.load(Ordering::Relaxed) {
                let node = Some(any_node(random)).filter(|node| *node != self.avoided.load(Ordering::Relaxed));
                if let Some(offset) = node.and_then(|node| offset_of(&self.send(node, &request, &[]).ok()?)) {
                    self.history().writes.insert(value, (partition, Outcome::Acknowledged(offset)));
                    self.acknowledged()[partition].push(Instant::now());
                    break;
                }
            }
        }
    }

    /// Sends each request once, and believes its answer.
    fn write_once(&self, random: &mut Random, partition: usize) {
        while self.is_writing.load(Ordering::Relaxed) {
            let (value, request) = self.new_write(partition);
            let outcome = match self.send(any_node(random), &request, &[]) {
                Ok(answer) if answer.status == 503 => Outcome::Refused,
                Ok(answer) => offset_of(&answer).map_or(Outcome::Unknown, Outcome::Acknowledged),
                Err(true) => Outcome::Unknown,
                Err(false) => Outcome::Refused,
            };
            self.history().writes.insert(value, (partition, outcome));
        }
    }

    fn take(&self, reader: &'static str, page: &Value) {
        let mut history = self.history();
        for record in page["records"].as_array().into_iter().flatten() {
            let [partition, offset, value] = ["partition", "offset", "value"].map(|field| record[field].as_u64().unwrap_or(u64::MAX));
            history.reads.entry((reader, usize::try_from(partition).unwrap_or(0))).or_default().push((offset, value));
        }
    }

    fn fetch(&self, random: &mut Random, partition: usize) {
        let mut next = 0;
        while self.is_reading.load(Ordering::Relaxed) {
            let request = Request::get(&format!("/v1/topics/{TOPIC}/partitions/{partition}/records?offset={next}&max_wait_ms=200"));
            if let Some(page) = self.send(any_node(random), &request, &[]).ok().filter(|answer| answer.status == 200) {
                self.take("fetch", &page.json());
                next = page.json()["next_offset"].as_u64().unwrap_or(next);
            }
        }
    }

    /// Follows the topic with Server-Sent Events, and resumes as a browser does.
    fn follow(&self, random: &mut Random, _: usize) {
        let mut headers = String::new();
        while self.is_reading.load(Ordering::Relaxed) {
            sleep(PAUSE);
            let address = self.at.client(any_node(random));
            let Ok(mut stream) = Stream::open(address, &format!("/v1/topics/{TOPIC}/stream?at=earliest"), &headers) else { continue };
            while let Ok(frame) = stream.frame() {
                self.take("stream", &frame);
                if !stream.id.is_empty() {
                    headers = format!("last-event-id: {}\r\n", stream.id);
                }
            }
        }
    }

    /// Reads as the only member of a group, and joins again if it is refused.
    fn poll(&self, random: &mut Random, _: usize) {
        let (member, mut cursor) = ("/v1/groups/history/members/only", Value::Null);
        while self.is_reading.load(Ordering::Relaxed) {
            let request = if cursor.is_null() {
                Request::new("PUT", member).body(json!({"topics": [TOPIC], "offset_reset": "earliest"}).to_string())
            } else {
                Request::json(&format!("{member}/poll"), json!({"cursor": cursor, "max_wait_ms": 200}).to_string())
            };
            match self.send(any_node(random), &request, &[404, 409]) {
                Ok(answer) if answer.status < 300 => {
                    self.take(GROUP, &answer.json());
                    cursor = answer.json()["cursor"].take();
                }
                Ok(answer) if answer.status < 500 => cursor = Value::Null,
                _ => {}
            }
        }
    }
}

fn any_node(random: &mut Random) -> u8 {
    u8::try_from(random.below(3)).unwrap_or(0) + 1
}

fn offset_of(answer: &Answer) -> Option<u64> {
    (answer.status == 200).then(|| answer.json()["results"][0]["offset"].as_u64())?
}
