//! The state that all clients of the workload share, and the code that sends their requests to a node.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::history::{Claim, History, Log, Question, Read, Record, TABLE, TOPIC, Time};
use crate::campaigns::histories::events::{BRIEF, Load};
use crate::http::{Answer, Request, read_answer};
use crate::live::Socket;
use crate::nodes::Addresses;
use crate::proxy::Random;

/// The deadline of a transaction, and the time after which a client gives up on a node.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest pause of a client. It leaves time for the other workloads on two cores.
const PAUSE: Duration = Duration::from_millis(600);
/// The pause before a request is repeated.
pub(super) const BACKOFF: Duration = Duration::from_millis(100);
/// The problems with a status below 503 that the clients provoke.
const EXPECTED: [&str; 15] = [
    "transaction-aborted",
    "transaction-committed",
    "transaction-conflict",
    "transaction-not-found",
    "sequence-gap",
    "producer-fenced",
    "offset-mismatch",
    "offset-changed",
    "unknown-member",
    "fenced-member-epoch",
    "partition-not-assigned",
    "group-not-found",
    "group-not-empty",
    "record-not-found",
    "offset-out-of-range",
];

#[derive(Debug, Default)]
pub(super) struct Clients {
    pub(super) at: Addresses,
    /// The bad network in front of each node.
    pub(super) proxies: Vec<SocketAddr>,
    pub(super) has_kafka: bool,
    pub(super) history: Mutex<History>,
    /// When a commit was last acknowledged in each partition.
    pub(super) commits: Mutex<BTreeMap<Log, Instant>>,
    /// How far each reader has got in each partition.
    pub(super) positions: Mutex<BTreeMap<(&'static str, Log), u64>>,
    /// How often each problem was answered.
    pub(super) problems: Mutex<BTreeMap<String, u64>>,
    /// No client pauses while there are fewer transactions than this.
    pub(super) hurry_until: AtomicUsize,
    pub(super) victim: AtomicU8,
    pub(super) has_input_ended: AtomicBool,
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
        let commits = self.commits.lock();
        Log::MAIN.iter().all(|log| commits.get(log) > Some(&since))
    }
}

impl Clients {
    /// The partitions that keep all their records.
    pub(super) fn complete(&self) -> impl Iterator<Item = Log> + use<> {
        let relay = self.has_kafka.then_some(Log::RELAY).into_iter().flatten();
        Log::INPUTS.into_iter().chain(relay).chain(Log::COPIES).chain([Log::COUNTER])
    }

    pub(super) fn position(&self, reader: &'static str, log: Log) -> u64 {
        self.positions.lock().get(&(reader, log)).copied().unwrap_or(0)
    }

    /// Notes what a reader has got just now.
    pub(super) fn saw(&self, question: Question, log: Log, claim: Claim, records: Vec<Record>) {
        if let Claim::Range(offsets) | Claim::ToEnd(offsets) = &claim {
            self.positions.lock().insert((question.reader, log), offsets.end);
        }
        let mut history = self.history.lock();
        history.reads.push(Read { question, answered: Time::now(), log, claim, records });
    }

    pub(super) fn wrong_answer(&self, context: &str, response: &Value) {
        self.history.lock().wrong_answers.push(format!("{:?} {context}: {response}", Time::now()));
    }

    /// Counts a problem, and notes it if no client may get it.
    pub(super) fn problem(&self, context: &str, problem: Value) -> Reply {
        let code = problem["code"].as_str().unwrap_or_default();
        let status = problem["status"].as_u64().unwrap_or(0);
        let reason = problem["reason"].as_str().map(|reason| format!("/{reason}")).unwrap_or_default();
        *self.problems.lock().entry(format!("{code}{reason}")).or_default() += 1;

        let is_deleted = code == "topic-not-found" && context.contains(BRIEF);
        if status < 503 && !EXPECTED.contains(&code) && !is_deleted {
            self.wrong_answer(context, &problem);
        }
        if status < 500 || status == 503 { Reply::Refused(problem) } else { Reply::Unknown(problem) }
    }
}

/// The response to one request or frame.
#[derive(Debug)]
pub(super) enum Reply {
    Done(Value),
    /// This request commits nothing. A copy of it still may.
    Refused(Value),
    /// A problem that leaves the outcome open, or `null` without a response.
    Unknown(Value),
}

impl Reply {
    pub(super) fn done(self) -> Option<Value> {
        if let Self::Done(body) = self { Some(body) } else { None }
    }

    pub(super) fn body(&self) -> &Value {
        let (Self::Done(body) | Self::Refused(body) | Self::Unknown(body)) = self;
        body
    }

    pub(super) fn code(&self) -> &str {
        self.body()["code"].as_str().unwrap_or_default()
    }

    /// Whether a repeated request could get another response.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self, Self::Unknown(_)) || self.body()["retryable"] == true || self.code() == "topic-not-found"
    }
}

/// How a request reaches a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// It arrives at most once.
    Direct,
    /// It may be lost, late or doubled, and its response may be lost.
    Proxied,
}

/// One client.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) shared: Arc<Clients>,
    pub(super) random: Random,
    /// The node of its next request.
    pub(super) node: u8,
    /// While it has a socket, its transactions are frames.
    pub(super) socket: Option<Socket>,
    turns: u64,
}

impl Client {
    pub(super) fn new(shared: &Arc<Clients>, random: &mut Random) -> Self {
        Self { shared: Arc::clone(shared), random: Random::new(random.draw()), node: 1, socket: None, turns: 0 }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.shared.has_ended.load(Ordering::Relaxed)
    }

    pub(super) fn writes_input(&self) -> bool {
        self.is_running() && !self.shared.has_input_ended.load(Ordering::Relaxed)
    }

    pub(super) fn one_in(&mut self, cases: u64) -> bool {
        self.random.below(cases) == 0
    }

    /// True at each fifth call. With a random choice, a short run could have no abort.
    pub(super) fn is_fifth(&mut self) -> bool {
        self.turns += 1;
        self.turns.is_multiple_of(5)
    }

    pub(super) fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.within(0..choices.len())]
    }

    /// Goes to a random node. The node of the fault is drawn less often, so that not all clients wait for it.
    pub(super) fn roam(&mut self) {
        for _ in 0..2 {
            self.node = u8::try_from(self.random.within(0..self.shared.proxies.len()) + 1).unwrap_or(1);
            if self.node != self.shared.victim.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    /// Waits, unless the clients hurry, and goes to a random node.
    pub(super) fn pause(&mut self) {
        let count = self.shared.history.lock().transactions.len();
        let hurries = count < self.shared.hurry_until.load(Ordering::Relaxed);
        sleep(self.random.duration(Duration::ZERO, if hurries { PAUSE / 20 } else { PAUSE }));
        self.roam();
    }

    pub(super) fn question(&self, reader: &'static str) -> Question {
        Question { reader, node: self.node, asked: Time::now() }
    }

    pub(super) fn token(&self) -> Option<&'static str> {
        self.shared.at.authorization.map(|value| value.trim_start_matches("Bearer "))
    }

    /// Returns the response if it is a success.
    pub(super) fn exchange(&self, route: Route, request: Request) -> Result<Answer, Reply> {
        let address = match route {
            Route::Direct => self.shared.at.client(self.node),
            Route::Proxied => self.shared.proxies[usize::from(self.node) - 1],
        };
        let bytes = self.shared.at.signed(request).bytes(address);
        let exchange = || {
            let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.write_all(&bytes)?;
            read_answer(&mut std::io::BufReader::new(stream), false)
        };

        let response = exchange().map_err(|_| Reply::Unknown(Value::Null))?;
        if response.status < 300 {
            return Ok(response);
        }
        let context = format!("node {}, {}", self.node, String::from_utf8_lossy(&bytes).replace("\r\n", " "));
        Err(self.shared.problem(&context, response.json()))
    }

    pub(super) fn send(&self, route: Route, request: Request) -> Reply {
        self.exchange(route, request).map_or_else(|reply| reply, |response| Reply::Done(response.json()))
    }

    pub(super) fn get(&self, target: &str) -> Option<Value> {
        self.send(Route::Direct, Request::get(target)).done()
    }

    pub(super) fn post(&self, target: &str, body: &Value) -> Option<Value> {
        self.send(Route::Direct, request("POST", target, body)).done()
    }

    /// Opens a socket with these subscriptions, and waits until it is ready.
    pub(super) fn connect(&self, subscriptions: &[Value]) -> Option<Socket> {
        let mut hello = json!({"op": "hello", "subs": subscriptions});
        if let Some(token) = self.token() {
            hello["token"] = token.into();
        }

        let mut socket = Socket::open(self.shared.at.client(self.node), false).ok()?;
        socket.inner.get_ref().set_read_timeout(Some(TIMEOUT)).ok()?;
        socket.send(&hello).ok()?;
        (socket.frame().ok()?["op"] == "ready").then_some(socket)
    }
}

/// A request with JSON, or without a body for `null`.
pub(super) fn request(method: &str, target: &str, body: &Value) -> Request {
    let request = Request::new(method, target);
    if body.is_null() { request } else { request.header("content-type", "application/json").body(body.to_string()) }
}
