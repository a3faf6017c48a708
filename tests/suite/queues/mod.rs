//! Queues on real nodes.

mod backup;
mod campaigns;
mod cluster;
mod dead_letters;
mod jobs;
mod permissions;
mod push;
mod push_failures;
mod restore_property;
mod schedule;
mod share;
mod work;

use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::http::Answer;
use tidegate_tests::wait::{self, TIMEOUT};

use crate::live::merged;

const NULL: Value = Value::Null;
const ALLOW_PUSHES: [&str; 2] = ["--set", "push.allowed.networks=127.0.0.1/32"];

/// A node with accounts, and the topic `t` with one partition.
fn start() -> Guarded {
    let node = Guarded::start(&ALLOW_PUSHES).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    node
}

#[track_caller]
fn produce(caller: &Caller, records: &Value) {
    caller.must("POST", "/v1/topics/t/records", &json!({"records": records})).unwrap();
}

/// Writes the numbers below `count` to `t`.
#[track_caller]
fn fill(caller: &Caller, count: u64) {
    produce(caller, &(0..count).map(|value| json!({"value": value})).collect());
}

/// The values of delivered records.
fn values(records: &[Value]) -> Value {
    records.iter().map(|record| record["value"].clone()).collect()
}

fn header<'r>(record: &'r Value, name: &str) -> &'r str {
    let found = record["headers"].as_array().unwrap().iter().find(|header| header["name"] == name);
    found.and_then(|header| header["value"].as_str()).unwrap_or_default()
}

/// A queue, and the caller of its requests.
struct Queue {
    caller: Caller,
    path: String,
}

impl Queue {
    fn named(caller: &Caller, name: &str) -> Self {
        Self { caller: caller.clone(), path: format!("/v1/queues/{name}") }
    }

    /// Creates a queue of the topic `t`. Its leases outlast a test unless `settings` say otherwise.
    #[track_caller]
    fn create(caller: &Caller, name: &str, settings: &Value) -> Self {
        let queue = Self::named(caller, name);
        queue.must("PUT", "", &merged(json!({"topics": ["t"], "lease_ms": 600_000}), settings));
        queue
    }

    fn call(&self, method: &str, rest: &str, body: &Value) -> Answer {
        self.caller.call(method, &format!("{}{rest}", self.path), body).unwrap()
    }

    #[track_caller]
    fn must(&self, method: &str, rest: &str, body: &Value) -> Value {
        self.caller.must(method, &format!("{}{rest}", self.path), body).unwrap()
    }

    #[track_caller]
    fn records(&self, method: &str, rest: &str, body: &Value) -> Vec<Value> {
        self.must(method, rest, body)["records"].as_array().unwrap().clone()
    }

    /// Waits for a record.
    #[track_caller]
    fn next(&self) -> Value {
        self.records("POST", "/receive", &json!({"max_wait_ms": 50_000})).pop().expect("a record")
    }

    /// All records that are ready when the queue has read its topics.
    #[track_caller]
    fn ready(&self) -> Vec<Value> {
        self.until(&json!({"unread": 0}));
        self.records("POST", "/receive", &json!({"max_records": 1_000, "max_wait_ms": 0}))
    }

    /// Sends an acknowledgement for a record, and returns its outcome.
    #[track_caller]
    fn settle(&self, kind: &str, record: &Value) -> String {
        let receipt = &record["receipt"];
        let item = if matches!(kind, "ack" | "release") { receipt.clone() } else { json!({"receipt": receipt}) };
        self.must("POST", "/settle", &json!({kind: [item]}))["results"][0]["outcome"].as_str().unwrap().to_owned()
    }

    /// Looks up a job by its id or its position.
    #[track_caller]
    fn job(&self, job: &str) -> Value {
        self.must("GET", &format!("/jobs/{job}"), &NULL)
    }

    /// Waits until its status has these fields, and returns it. A field of `totals` is named as `totals/lost`.
    #[track_caller]
    fn until(&self, fields: &Value) -> Value {
        let mut status = NULL;
        let is_reached = wait::poll(TIMEOUT, || {
            status = self.call("GET", "", &NULL).json()["status"].take();
            let mut wanted = fields.as_object().unwrap().iter();
            wanted.all(|(name, value)| status.pointer(&format!("/{name}")) == Some(value)).then_some(())
        });
        assert!(is_reached.is_some(), "{status} lacks {fields}");
        status
    }
}
