//! The writers and the queue workers. Each retries a request through other nodes until it gets a final response.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};
use uuid::Uuid;

use super::check::{Delivery, History, Payload, QUEUES, Settlement, Time};
use crate::campaigns::histories::events::Load;
use crate::http::{Answer, Request, read_answer};
use crate::nodes::Addresses;
use crate::proxy::Random;

pub(super) const TOPIC: &str = "jobs";
const TABLE: &str = "jobs-table";
pub(super) const LEASE: Duration = Duration::from_secs(3);
pub(super) const DELIVERIES_MAX: u64 = 4;
/// The topic that workers write in transactions.
pub(super) const RESULTS: &str = "results";
/// The workers of the first queue release the records of this key until the end.
pub(super) const STUCK_KEY: &str = "stuck";
const KEYS: u64 = 30;
/// The time after which a client gives up on a node.
const TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF: Duration = Duration::from_millis(100);
/// The longest pause of a writer. The workers keep up with it.
const PAUSE: Duration = Duration::from_millis(700);
/// The problems with a status below 503 that the clients provoke.
const EXPECTED: [&str; 6] = [
    "lease-lost",
    "lease-over",
    "out-of-order",
    "transaction-aborted",
    "transaction-conflict",
    "transaction-not-found",
];

#[derive(Debug, Default)]
pub(super) struct Clients {
    pub(super) at: Addresses,
    /// The bad network in front of each node.
    pub(super) proxies: Vec<SocketAddr>,
    pub(super) history: Mutex<History>,
    /// When the last acknowledged write to each partition was sent.
    pub(super) writes: Mutex<[Option<Instant>; 3]>,
    pub(super) next_number: AtomicU64,
    pub(super) victim: AtomicU8,
    /// Whether the current fault makes a node's wall clock jump.
    pub(super) is_clock_wrong: AtomicBool,
    pub(super) has_input_ended: AtomicBool,
    pub(super) is_unstuck: AtomicBool,
    pub(super) has_ended: AtomicBool,
}

impl Load for Clients {
    fn topic(&self) -> &'static str {
        TOPIC
    }

    fn table(&self) -> &'static str {
        TABLE
    }

    fn avoid(&self, node: u8) {
        self.victim.store(node, Ordering::Relaxed);
    }

    fn has_progress(&self, since: Instant) -> bool {
        self.writes.lock().iter().all(|sent| *sent > Some(since))
    }
}

#[derive(Debug)]
pub(super) struct Client {
    shared: Arc<Clients>,
    random: Random,
}

/// The final response to a request.
pub(super) struct Answered {
    /// From the first attempt on.
    during: Range<Time>,
    is_success: bool,
    body: Value,
}

impl Client {
    pub(super) fn new(shared: &Arc<Clients>, random: &mut Random) -> Self {
        Self { shared: Arc::clone(shared), random: Random::new(random.draw()) }
    }

    fn one_in(&mut self, cases: u64) -> bool {
        self.random.below(cases) == 0
    }

    /// Sends a POST to any node. The faulty node is chosen less often, so that not all clients wait for it.
    fn post(&mut self, target: &str, body: &Value, key: Option<&str>, may_be_proxied: bool) -> std::io::Result<Answer> {
        let victim = usize::from(self.shared.victim.load(Ordering::Relaxed));
        let [first, second] = [(); 2].map(|()| self.random.within(0..self.shared.proxies.len()));
        let index = if first + 1 == victim { second } else { first };
        let node = self.shared.at.client(u8::try_from(index + 1).unwrap_or(1));
        let address = if may_be_proxied && self.random.coin() { self.shared.proxies[index] } else { node };

        let request = self.shared.at.signed(Request::json(target, body.to_string()));
        let request = key.into_iter().fold(request, |request, key| request.header("idempotency-key", key));
        let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(&request.bytes(address))?;
        read_answer(&mut stream, false)
    }

    /// `None` if the campaign ends first.
    pub(super) fn until_answered(&mut self, target: &str, body: &Value, may_be_proxied: bool) -> Option<Answered> {
        let key = Some(Uuid::new_v4().to_string()).filter(|_| !target.ends_with("/settle"));
        let sent = Time::now();
        while !self.shared.has_ended.load(Ordering::Relaxed) {
            if let Ok(response) = self.post(target, body, key.as_deref(), may_be_proxied) {
                let body = response.json();
                let is_success = response.status < 300;
                if !is_success && response.status < 503 && !EXPECTED.contains(&response.code().as_str()) {
                    self.shared.history.lock().wrong_answers.push(format!("{sent:?} {target}: {body}"));
                }
                if is_success || (response.status < 500 && body["retryable"] != true) {
                    return Some(Answered { during: sent..Time::now(), is_success, body });
                }
            }
            sleep(BACKOFF);
        }
        None
    }

    pub(super) fn write(&mut self) {
        while !self.shared.has_input_ended.load(Ordering::Relaxed) && !self.shared.has_ended.load(Ordering::Relaxed) {
            sleep(self.random.duration(Duration::ZERO, PAUSE));
            let records = Vec::from_iter((0..=self.random.below(6)).map(|_| self.record()));
            if self.one_in(8) {
                self.abort(&records);
                continue;
            }

            // Some faults wait for a compaction of the table, which needs new records.
            let row = json!({"records": [{"key": self.random.below(10).to_string(), "value": 0}]});
            let _ = self.post(&format!("/v1/topics/{TABLE}/records"), &row, None, false);

            let sent = Instant::now();
            let written =
                self.until_answered(&format!("/v1/topics/{TOPIC}/records"), &json!({"records": records}), true);
            let results = written.iter().flat_map(|it| it.body["results"].as_array()).flatten();
            for partition in results.filter_map(|result| usize::try_from(result["partition"].as_u64()?).ok()) {
                self.shared.writes.lock()[partition] = Some(sent);
            }
        }
    }

    fn record(&mut self) -> Value {
        let n = self.shared.next_number.fetch_add(1, Ordering::Relaxed);
        let key =
            if n < 10 || self.one_in(100) { STUCK_KEY.to_owned() } else { format!("k{}", self.random.below(KEYS)) };
        let [due, expires] = [10, 15].map(|cases| {
            let is_chosen = self.one_in(cases) && key != STUCK_KEY;
            is_chosen.then(|| Time::now().wall_ms + self.random.below(3_000))
        });
        let expires = expires.filter(|_| due.is_none());

        let times = [("tg-deliver-at", due), ("tg-expires-at", expires)].into_iter();
        let headers = times.filter_map(|(name, time)| Some(json!({"name": name, "value": time?.to_string()})));
        let value = Payload { n, even: n.is_multiple_of(2), key: key.clone(), due, expires };
        json!({"key": key, "value": value, "headers": Vec::from_iter(headers), "priority": self.random.below(10)})
    }

    /// Writes records in a transaction, and leaves the queues time to find them. No worker may get them.
    fn abort(&mut self, records: &[Value]) -> Option<()> {
        let begun = self.post("/v1/transactions", &json!({"timeout_ms": 2_000}), None, false).ok()?.json();
        let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str()?);
        let step = json!({"produce": [{"topic": TOPIC, "records": records}]});
        let node = u8::try_from(self.random.within(0..self.shared.proxies.len()) + 1).ok()?;
        self.shared.at.call_within(TIMEOUT, node, "PUT", &format!("{path}/steps/0"), &step).ok()?;

        sleep(BACKOFF);
        self.post(&format!("{path}/abort"), &json!({}), None, false).ok().map(drop)
    }

    pub(super) fn work(&mut self, queue: &'static str) {
        let mut earlier = Vec::<String>::new();
        while let Some(deliveries) = self.receive(queue) {
            for (receipt, value) in deliveries {
                self.handle(queue, &receipt, &value);
                earlier.push(receipt);
            }
            if self.one_in(4) && !earlier.is_empty() {
                let stale = earlier.swap_remove(self.random.within(earlier.len().saturating_sub(5)..earlier.len()));
                let kind = ["nack", "extend", "release", "reject"][self.random.within(0..4)];
                self.settle(queue, &stale, kind);
            }
        }
    }

    fn receive(&mut self, queue: &'static str) -> Option<Vec<(String, Payload)>> {
        let request = json!({"max_records": self.random.below(4) + 1, "max_wait_ms": 1_000});
        let was_clock_wrong = self.shared.is_clock_wrong.load(Ordering::Relaxed);
        let Answered { during, body, .. } =
            self.until_answered(&format!("/v1/queues/{queue}/receive"), &request, true)?;
        let is_clock_wrong = was_clock_wrong || self.shared.is_clock_wrong.load(Ordering::Relaxed);

        let mut history = self.shared.history.lock();
        let mut all = Vec::new();
        for record in body["records"].as_array().into_iter().flatten() {
            let Some(delivery) = Delivery::of(queue, record, during.clone(), is_clock_wrong) else {
                history.wrong_answers.push(format!("{queue} has delivered {record}"));
                continue;
            };
            all.push((delivery.receipt.clone(), delivery.record.value.clone()));
            history.deliveries.push(delivery);
        }
        Some(all)
    }

    fn handle(&mut self, queue: &'static str, receipt: &str, value: &Payload) {
        if value.key == STUCK_KEY && queue == QUEUES[0] && !self.shared.is_unstuck.load(Ordering::Relaxed) {
            sleep(BACKOFF);
            return self.settle(queue, receipt, "release");
        }
        let kind = match self.random.below(100) {
            _ if value.key == STUCK_KEY => "ack",
            _ if value.n.is_multiple_of(23) => "nack",
            _ if value.n.is_multiple_of(41) => "reject",
            // The worker has died.
            0..3 => return,
            3..8 => "release",
            8..18 => "nack",
            18..28 => {
                self.settle(queue, receipt, "extend");
                "ack"
            }
            28..43 => return self.commit(queue, receipt, value.n),
            _ => "ack",
        };
        for _ in 0..if self.one_in(10) { 2 } else { 1 } {
            self.settle(queue, receipt, kind);
        }
    }

    fn settle(&mut self, queue: &'static str, receipt: &str, kind: &'static str) {
        let item = if matches!(kind, "ack" | "release") { json!(receipt) } else { json!({"receipt": receipt}) };
        let sent = Time::now();
        let answered = self.until_answered(&format!("/v1/queues/{queue}/settle"), &json!({kind: [item]}), true);
        let outcome = answered.as_ref().and_then(|it| it.body["results"][0]["outcome"].as_str());
        self.note(queue, receipt, kind, sent, outcome.unwrap_or("unknown"));
    }

    /// Acknowledges a record together with its result.
    fn commit(&mut self, queue: &'static str, receipt: &str, n: u64) {
        let result = json!({"topic": RESULTS, "records": [{"value": {"queue": queue, "n": n}}]});
        let step = json!({"produce": [result], "queue": {"name": queue, "ack": [receipt]}, "timeout_ms": 5_000});
        let sent = Time::now();
        let answered = self.until_answered("/v1/transactions/execute", &step, true);
        let outcome =
            answered.as_ref().and_then(|it| if it.is_success { Some("ok") } else { it.body["code"].as_str() });
        self.note(queue, receipt, "commit", sent, outcome.unwrap_or("unknown"));
    }

    fn note(&self, queue: &'static str, receipt: &str, kind: &'static str, sent: Time, outcome: &str) {
        let during = sent..Time::now();
        let settlement = Settlement { queue, receipt: receipt.to_owned(), kind, outcome: outcome.to_owned(), during };
        self.shared.history.lock().settlements.push(settlement);
    }

    /// Lets all records of a queue fail again and again, with long reasons.
    pub(super) fn fail_all(&mut self, queue: &str) {
        let request = json!({"max_records": 10_000, "max_wait_ms": 1_000});
        while !self.shared.has_input_ended.load(Ordering::Relaxed)
            && let Some(received) = self.until_answered(&format!("/v1/queues/{queue}/receive"), &request, false)
        {
            let records = received.body["records"].as_array().into_iter().flatten();
            let failures =
                Vec::from_iter(records.map(|it| json!({"receipt": it["receipt"], "error": "x".repeat(128)})));
            self.until_answered(&format!("/v1/queues/{queue}/settle"), &json!({"nack": failures}), false);
            sleep(2 * BACKOFF);
        }
    }

    /// Receives and acknowledges so many records one after the other. Returns their values.
    pub(super) fn take_in_turn(&mut self, queue: &str, count: usize) -> Vec<u64> {
        let mut values = Vec::new();
        while values.len() < count
            && let Some(received) =
                self.until_answered(&format!("/v1/queues/{queue}/receive"), &json!({"max_wait_ms": 2_000}), false)
        {
            let record = &received.body["records"][0];
            if let Some(value) = record["value"].as_u64() {
                values.push(value);
                self.until_answered(&format!("/v1/queues/{queue}/settle"), &json!({"ack": [record["receipt"]]}), false);
            }
        }
        values
    }
}
