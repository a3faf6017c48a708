//! Tests queues under heavy load and long outages.
//!
//! | module | subject |
//! |---|---|
//! | [`flights`] | real flights in the order of each aircraft, by workers that are killed |
//! | [`scale`] | many records behind a stuck key; many delayed records and a killed coordinator |
//! | [`outage`] | endpoints that are down for a long time |

pub mod flights;
pub mod outage;
pub mod scale;

use anyhow::ensure;
use serde_json::{Value, json};

use crate::nodes::Nodes;

/// The records of one request.
const BATCH: usize = 1_000;

/// Sends a request that has to succeed at once.
fn must(nodes: &Nodes, method: &str, target: &str, body: &Value) -> anyhow::Result<Value> {
    let response = nodes.at.call(1, method, target, body)?;
    ensure!(response.status < 300, "{method} {target}: {}", response.text());
    Ok(response.json())
}

/// Creates a topic with one partition and these records.
fn fill(nodes: &Nodes, topic: &str, mut records: impl Iterator<Item = Value>) -> anyhow::Result<()> {
    must(nodes, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 1}))?;
    loop {
        let batch = Vec::from_iter(records.by_ref().take(BATCH));
        if batch.is_empty() {
            return Ok(());
        }
        must(nodes, "POST", &format!("/v1/topics/{topic}/records"), &json!({"records": batch}))?;
    }
}

/// A queue's statistics; `null` if the node has none now.
fn status(nodes: &Nodes, node: u8, queue: &str) -> Value {
    nodes.at.probe(node, &format!("/v1/queues/{queue}")).map(|mut queue| queue["status"].take()).unwrap_or_default()
}

/// Waits until a queue's statistics are as expected, for as long as they keep changing.
fn until(nodes: &Nodes, queue: &str, is_meant: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    let mut last = Value::Null;
    loop {
        let counters = |status: &Value| json!([status["totals"], status["unread"], status["delayed"], status["dead"]]);
        last = nodes.until(&format!("the queue {queue} goes on after {last}"), || {
            std::thread::sleep(std::time::Duration::from_millis(50));
            Some(status(nodes, 1, queue))
                .filter(|now| now.is_object() && (is_meant(now) || counters(now) != counters(&last)))
        })?;
        if is_meant(&last) {
            return Ok(last);
        }
    }
}
