//! Tests queues with a very large backlog of blocked or delayed records, on three nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tidegate_types::GroupId;
use uuid::Uuid;

use super::{fill, must, until};
use crate::campaigns::failover::load;
use crate::http::Request;
use crate::nodes::{Addresses, Nodes};
use crate::usage::memory_bytes;

const WORKERS: usize = 3;
const OTHER_KEYS: u64 = 1_000;

/// A record as a worker has got it.
struct Got {
    value: u64,
    at_ms: u64,
}

fn now_ms() -> u64 {
    u64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

fn coordinator(nodes: &Nodes, queue: &str) -> anyhow::Result<u8> {
    let partition = GroupId::new(queue)?.partition(16).into();
    nodes.until("the queue has a coordinator", || load::leader(nodes.at, 1, "__queue_state", partition))
}

/// Receives and acknowledges records through one node until `stop`.
fn work(at: Addresses, node: u8, queue: &str, stop: &AtomicBool) -> Vec<Got> {
    let mut all = Vec::new();
    let mut receipts = Vec::new();
    let mut key = Uuid::new_v4();
    while !stop.load(Ordering::Relaxed) {
        let body = json!({"max_records": 2_000, "max_wait_ms": 500, "ack": receipts});
        let request = Request::json(&format!("/v1/queues/{queue}/receive"), body.to_string());
        let response = request.header("idempotency-key", key.to_string()).send(at.client(node));
        let Some(response) = response.ok().filter(|response| response.status == 200) else { continue };

        let at_ms = now_ms();
        let records = response.json()["records"].as_array_mut().map(std::mem::take).unwrap_or_default();
        all.extend(records.iter().map(|record| Got { value: record["value"].as_u64().unwrap_or(0), at_ms }));
        receipts = Vec::from_iter(records.into_iter().map(|mut record| record["receipt"].take()));
        key = Uuid::new_v4();
    }
    all
}

/// Runs workers on a node during `meanwhile`.
fn with_workers(
    at: Addresses,
    node: u8,
    queue: &str,
    meanwhile: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Got>> {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let workers = [(); WORKERS].map(|()| scope.spawn(|| work(at, node, queue, &stop)));
        let result = meanwhile();
        stop.store(true, Ordering::Relaxed);
        result.map(|()| workers.into_iter().flat_map(|worker| worker.join().unwrap_or_default()).collect())
    })
}

/// The first key has so many records, and a worker holds its first one. A tenth as many of other keys follow.
///
/// # Errors
/// The other keys do not finish, or a record of the stuck key is delivered.
pub fn stuck(behind: u64) -> anyhow::Result<String> {
    let nodes = Nodes::running(3)?;
    let others = behind / 10;
    let key = |n| if n <= behind { "stuck".to_owned() } else { format!("k{}", n % OTHER_KEYS) };
    fill(&nodes, "t", (0..=behind + others).map(|n| json!({"key": key(n), "value": n})))?;

    let begun = Instant::now();
    must(&nodes, "PUT", "/v1/queues/q", &json!({"topics": ["t"], "order": "key"}))?;
    let held = must(&nodes, "POST", "/v1/queues/q/receive", &json!({"lease_ms": 3_600_000}))?;
    ensure!(held["records"][0]["value"] == 0, "the first delivery is {held}");

    let is_done = |status: &Value| status["totals"]["acknowledged"] == others;
    let got = with_workers(nodes.at, 1, "q", || until(&nodes, "q", is_done).map(drop))?;
    let time = begun.elapsed();
    let status = until(&nodes, "q", is_done)?;
    ensure!(
        got.iter().all(|got| got.value > behind) && status["blocked"] == behind,
        "the stuck key has moved: {status}"
    );
    Ok(format!(
        "{behind} records wait behind a stuck key; all {others} of {OTHER_KEYS} other keys were done in {time:.1?}"
    ))
}

/// So many records become due evenly within `window`. Their coordinator is killed after a third of it.
///
/// # Errors
/// A record is early or missing.
pub fn delayed(records: u64, window: Duration) -> anyhow::Result<String> {
    let mut nodes = Nodes::running(3)?;
    let window_ms = u64::try_from(window.as_millis())?;
    let first_due = now_ms() + window_ms;
    // The order of the log is not that of the times.
    let due = |n: u64| first_due + n.wrapping_mul(0x9e37_79b9) % records * window_ms / records;
    fill(&nodes, "t", (0..records).map(|n| json!({"value": due(n), "deliver_at": due(n)})))?;

    must(&nodes, "PUT", "/v1/queues/q", &json!({"topics": ["t"], "paused": true}))?;
    let victim = coordinator(&nodes, "q")?;
    let resident = || memory_bytes(nodes.pid(victim), "RssAnon");
    let before = resident()?;
    must(&nodes, "PATCH", "/v1/queues/q", &json!({"paused": false}))?;
    until(&nodes, "q", |status| status["unread"] == 0)?;
    let grown = resident()?.saturating_sub(before);
    // The allocator returns the buffers of the scan after a while.
    std::thread::sleep(Duration::from_millis(first_due.saturating_sub(now_ms() + 1_000)));
    let kept = resident()?.saturating_sub(before);

    let survivor = victim % 3 + 1;
    let mut killed_at = 0;
    let mut got = with_workers(nodes.at, survivor, "q", || {
        std::thread::sleep(Duration::from_millis((first_due + window_ms / 3).saturating_sub(now_ms())));
        killed_at = now_ms();
        nodes.kill(victim)?;
        std::thread::sleep(Duration::from_millis((first_due + window_ms).saturating_sub(now_ms())));
        nodes.shows(survivor, "/v1/queues/q", |queue| queue["status"]["totals"]["acknowledged"] == records).map(drop)
    })?;

    ensure!(got.len() as u64 >= records, "only {} records were delivered", got.len());
    let lateness = got.iter().map(|got| got.at_ms.checked_sub(got.value));
    let mut lateness = Option::<Vec<_>>::from_iter(lateness).context("a record was delivered early")?;
    lateness.sort_unstable();
    let [p50, p99, most] = [50, 99, 100].map(|percent| lateness[(lateness.len() - 1) * percent / 100]);

    got.sort_unstable_by_key(|got| got.at_ms);
    let pauses = got.windows(2).filter(|pair| pair[1].at_ms > killed_at).map(|pair| pair[1].at_ms - pair[0].at_ms);
    let failover = pauses.max().unwrap_or(0);
    let mut calm = Vec::from_iter(got.iter().filter(|got| got.at_ms < killed_at).map(|got| got.at_ms - got.value));
    calm.sort_unstable();
    Ok(format!(
        "{records} delayed records within {window:?}: {} deliveries, none early; late by p50 {p50} ms, p99 {p99} ms, at \
         most {most} ms; before the kill p99 {} ms; no delivery for {failover} ms after it; the coordinator has grown by \
         {} bytes for each after its scan, and by {} before the first is due",
        got.len(),
        calm.get(calm.len() * 99 / 100).unwrap_or(&0),
        grown / records,
        kept / records,
    ))
}
