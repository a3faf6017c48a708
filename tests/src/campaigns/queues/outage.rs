//! Tests push queues against four kinds of endpoint outage. The queues allow two deliveries per record and no backoff.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::{Value, json};

use super::{fill, must, status, until};
use crate::endpoint::{Endpoint, Pushed, Reply};
use crate::nodes::Nodes;
use crate::ports::ReservedPort;

const RECORDS: u64 = 200;
const DONE: Reply = Some((204, &[]));
const WAYS: [(&str, Reply); 3] =
    [("bad-gateway", Some((502, &[]))), ("unavailable", Some((503, &[]))), ("silent", None)];
/// The queue whose endpoint takes no connection.
const CLOSED: &str = "closed";
/// A queue reports a stall when all its requests have failed for this long.
const STALL_DELAY: Duration = Duration::from_secs(60);

/// The endpoints return `duration` after each has failed a request. Returns a line for each.
///
/// # Errors
/// A queue has a dead letter, reports no stall during a long outage, or does not deliver all records afterwards.
pub fn run(duration: Duration) -> anyhow::Result<String> {
    let mut nodes = Nodes::new(1)?;
    nodes.set_all("push.allowed.networks", "127.0.0.0/8").start_all()?;
    fill(&nodes, "t", (0..RECORDS).map(|n| json!({"value": n})))?;
    let create = |queue: &str, url: String| {
        let push = json!({"url": url, "timeout_ms": 500});
        let settings = json!({"topics": ["t"], "max_deliveries": 2, "backoff": {"first_ms": 0}, "push": push});
        must(&nodes, "PUT", &format!("/v1/queues/{queue}"), &settings)
    };

    let is_up = Arc::new(AtomicBool::new(false));
    let mut endpoints = Vec::new();
    for (queue, failure) in WAYS {
        let is_up = Arc::clone(&is_up);
        let endpoint = Endpoint::start(move |_| if is_up.load(Ordering::Relaxed) { DONE } else { failure })?;
        create(queue, endpoint.url())?;
        endpoints.push((queue, endpoint));
    }
    let port = ReservedPort::new()?;
    create(CLOSED, port.url())?;

    let until_all_show = |is_meant: fn(&Value) -> bool| {
        let mut queues = WAYS.map(|(queue, _)| queue).into_iter().chain([CLOSED]);
        queues.try_for_each(|queue| {
            nodes.shows(1, &format!("/v1/queues/{queue}"), |it| is_meant(&it["status"])).map(drop)
        })
    };
    until_all_show(|status| status["push"]["attempts"][0].is_object())?;
    std::thread::sleep(duration);
    if duration >= STALL_DELAY {
        until_all_show(|status| status["push"]["breaker_open"] == true && status["stalls"][0]["cause"] == "push")?;
    }

    is_up.store(true, Ordering::Relaxed);
    endpoints.push((CLOSED, Endpoint::start_at(port.address(), |_| DONE)?));

    let returned = Instant::now();
    let mut lines = Vec::new();
    for (queue, endpoint) in &endpoints {
        let ended = |status: &Value| {
            ["acknowledged", "dead"].iter().filter_map(|end| status["totals"][end].as_u64()).sum::<u64>()
        };
        until(&nodes, queue, |status| ended(status) == RECORDS)?;

        let requests = endpoint.requests();
        let values =
            BTreeSet::from_iter(requests.iter().flat_map(Pushed::records).filter_map(|it| it["value"].as_u64()));
        let totals = &status(&nodes, 1, queue)["totals"];
        ensure!(totals["dead"] == 0 && values.into_iter().eq(0..RECORDS), "{queue} has ended with {totals}");
        lines.push(format!(
            "{queue}: down for {duration:?}, {} requests in vain, no dead letter; all {RECORDS} records by {:.0?} after its return",
            requests.len() as u64 - RECORDS,
            returned.elapsed(),
        ));
    }
    Ok(lines.join("\n"))
}
