//! Detects stale reads: keeps changing state that a node could serve out of date, and continuously queries every node.
//! It also checks that no term has two active controllers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::clients::{Clients, Outage, TABLE};
use crate::campaigns::histories::events::time_of_day;
use crate::nodes::Addresses;
use crate::proxy::Random;

pub(super) const USER: &str = "/v1/security/users/stale-read-probe";
const OFFSETS: &str = "/v1/groups/stale-read-probe/offsets";
/// The default of `broker.session.timeout.ms`. No response may be older.
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(5);

/// What has been acknowledged, and when.
#[derive(Debug, Default)]
struct Facts {
    ends: BTreeMap<Instant, u64>,
    commits: BTreeMap<Instant, u64>,
    /// The headers `Authorization` of keys.
    revoked: BTreeMap<Instant, &'static str>,
    /// The node that has called itself the active controller, by term.
    controllers: BTreeMap<u64, u8>,
}

/// The latest of the facts that a response must include if it was asked for at `asked`.
fn due<T: Copy>(facts: &BTreeMap<Instant, T>, asked: Instant) -> Option<T> {
    facts.range(..asked.checked_sub(SESSION_TIMEOUT)?).next_back().map(|(_, fact)| *fact)
}

#[derive(Debug)]
pub(super) struct StaleReadProbe {
    clients: Arc<Clients>,
    facts: Mutex<Facts>,
    /// The number of responses that were held against a fact.
    pub(super) checked: AtomicU64,
}

impl StaleReadProbe {
    /// Starts a thread that writes, and one for each node that reads.
    pub(super) fn start(clients: &Arc<Clients>, seed: u64) -> Arc<Self> {
        let probe =
            Arc::new(Self { clients: Arc::clone(clients), facts: Mutex::default(), checked: AtomicU64::new(0) });
        for node in 1..=clients.node_count {
            let probe = Arc::clone(&probe);
            spawn(move || probe.watch(node));
        }

        let writer = Arc::clone(&probe);
        spawn(move || writer.change(&mut Random::new(seed)));
        probe
    }

    fn change(&self, random: &mut Random) {
        for step in (0_u64..).take_while(|_| self.clients.is_writing.load(Ordering::Relaxed)) {
            sleep(PAUSE);
            let node = self.clients.any_node(random);
            self.write_and_commit(node, step);
            if step % 10 == 0 && self.clients.at.authorization.is_some() {
                self.revoke(node);
            }
        }
    }

    fn write_and_commit(&self, node: u8, step: u64) -> Option<()> {
        let at = self.clients.at;
        let record = json!({"records": [{"key": (step % 10).to_string(), "value": step}]});
        let end = call(at, node, "POST", &format!("/v1/topics/{TABLE}/records"), &record)?["results"][0]["offset"]
            .as_u64()?
            + 1;
        self.facts.lock().ends.insert(Instant::now(), end);

        // The condition keeps a request that has timed out from undoing a later one.
        let before = call(at, node, "GET", OFFSETS, &Value::Null)?["offsets"][0]["next_offset"].take();
        let commit =
            json!({"offsets": [{"topic": TABLE, "partition": 0, "next_offset": end, "expected_next_offset": before}]});
        call(at, node, "PUT", OFFSETS, &commit)?;

        // The condition has held, so `before` was stored. Unlike a response, it may not be out of date at all.
        let acknowledged = self.facts.lock().commits.values().next_back().copied();
        self.judge(
            node,
            Some(
                (before.as_u64() < acknowledged).then(|| format!("the stored commit {before} after {acknowledged:?}")),
            ),
        );
        self.facts.lock().commits.insert(Instant::now(), end);
        Some(())
    }

    fn revoke(&self, node: u8) -> Option<()> {
        let at = self.clients.at;
        let key = call(at, node, "POST", &format!("{USER}/keys"), &json!({}))?;
        call(at, node, "DELETE", &format!("/v1/security/tokens/{}", key["id"].as_str()?), &Value::Null)?;
        self.facts.lock().revoked.insert(Instant::now(), format!("Bearer {}", key["token"].as_str()?).leak());
        Some(())
    }

    fn watch(&self, node: u8) {
        let get = |at, target: &str| call(at, node, "GET", target, &Value::Null);
        let at = self.clients.at;
        while self.clients.is_writing.load(Ordering::Relaxed) {
            sleep(PAUSE);
            self.check_controller(node);

            let end = due(&self.facts.lock().ends, Instant::now());
            let seen = get(at, &format!("/v1/topics/{TABLE}"))
                .and_then(|topic| topic["partitions"][0]["latest_offset"].as_u64());
            self.judge(
                node,
                end.zip(seen).map(|(end, seen)| (seen < end).then(|| format!("the end {seen} after {end}"))),
            );

            let commit = due(&self.facts.lock().commits, Instant::now());
            let seen = get(at, OFFSETS).map(|group| group["offsets"][0]["next_offset"].as_u64().unwrap_or(0));
            self.judge(
                node,
                commit
                    .zip(seen)
                    .map(|(commit, seen)| (seen < commit).then(|| format!("the commit {seen} after {commit}"))),
            );

            let revoked = due(&self.facts.lock().revoked, Instant::now());
            let accepted = revoked.map(|key| get(at.with(key), "/v1/security/whoami"));
            self.judge(node, accepted.map(|caller| caller.map(|caller| format!("a revoked key is {caller}"))));

            let outage = self.clients.outage.lock().filter(|outage| outage.since.elapsed() > SESSION_TIMEOUT);
            let cluster = get(at, "/v1/cluster").filter(|_| outage.is_some() && *self.clients.outage.lock() == outage);
            let is_wrong = cluster.zip(outage).map(|(cluster, Outage { node, .. })| {
                cluster["health"]["status"] == "healthy" && cluster["nodes"][usize::from(node) - 1]["state"] == "online"
            });
            self.judge(
                node,
                is_wrong.map(|is_wrong| is_wrong.then(|| "healthy, although an online node is away".to_owned())),
            );
        }
    }

    fn check_controller(&self, node: u8) -> Option<()> {
        let quorum = call(self.clients.at, node, "GET", "/v1/cluster/quorum", &Value::Null)?;
        let term = quorum["term"].as_u64().filter(|_| quorum["role"] == "leader" && quorum["controller"] == node)?;
        let first = *self.facts.lock().controllers.entry(term).or_insert(node);
        if first != node {
            self.clients.history().wrong_answers.push(format!("term {term} has the controllers {first} and {node}"));
        }
        Some(())
    }

    /// Takes the result of a check, if there was a response and a fact. The result is what was out of date.
    #[expect(clippy::option_option, reason = "no check, a passed one, or a failed one")]
    fn judge(&self, node: u8, result: Option<Option<String>>) {
        let Some(stale) = result else { return };
        self.checked.fetch_add(1, Ordering::Relaxed);
        self.clients.history().stale_answers.extend(stale.map(|what| format!("{} node {node}: {what}", time_of_day())));
    }
}

/// The body of a successful response.
fn call(at: Addresses, node: u8, method: &str, target: &str, body: &Value) -> Option<Value> {
    let response = at.call_within(TIMEOUT, node, method, target, body).ok().filter(|response| response.status < 300)?;
    Some(serde_json::from_slice(&response.body).unwrap_or_default())
}
