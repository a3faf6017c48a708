//! Transactions on real nodes.

mod backup;
mod campaigns;
mod execute;
mod files;
mod groups;
mod long;
mod mixed_log;
mod permissions;
mod readers;
mod sockets;

use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::http::Answer;
use tidegate_tests::wait;

use crate::live::merged;

const EXECUTE: &str = "/v1/transactions/execute";

/// A node with the topics `a` and `b`.
fn start() -> Guarded {
    let node = Guarded::start(&[]).unwrap();
    create_topics(&node.admin);
    node
}

fn create_topics(admin: &Caller) {
    for topic in ["a", "b"] {
        admin.must("PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 1})).unwrap();
    }
}

/// The JSON of the response, which may be a problem.
fn post(caller: &Caller, target: &str, body: &Value) -> Value {
    caller.call("POST", target, body).unwrap().json()
}

fn get(caller: &Caller, target: &str) -> Value {
    caller.call("GET", target, &Value::Null).unwrap().json()
}

#[track_caller]
fn assert_fields(actual: &Value, fields: &Value) {
    assert!(fields.as_object().unwrap().iter().all(|(name, value)| actual[name] == *value), "{actual} lacks {fields}");
}

fn part(topic: &str, value: u64) -> Value {
    json!({"topic": topic, "records": [{"value": value}]})
}

fn step(topic: &str, value: u64) -> Value {
    json!({"produce": [part(topic, value)]})
}

/// Writes the numbers below `count` to partition 0 of `a`, without a transaction.
fn fill(caller: &Caller, count: u64) {
    let records = Vec::from_iter((0..count).map(|value| json!({"value": value})));
    caller.must("POST", "/v1/topics/a/partitions/0/records", &json!({"records": records})).unwrap();
}

/// The numbers that a reader of partition 0 gets.
fn values(caller: &Caller, topic: &str) -> Vec<u64> {
    let page = caller.must("GET", &format!("/v1/topics/{topic}/partitions/0/records?offset=0"), &Value::Null).unwrap();
    page["records"].as_array().unwrap().iter().map(|record| record["value"].as_u64().unwrap()).collect()
}

/// The first offset of the group `g`.
fn committed_offset(caller: &Caller) -> Value {
    get(caller, "/v1/groups/g/offsets")["offsets"][0]["next_offset"].take()
}

/// The ids in a page of transactions.
fn listed(caller: &Caller, query: &str) -> Vec<String> {
    let page = caller.must("GET", &format!("/v1/transactions?{query}"), &Value::Null).unwrap();
    let all = page["items"].as_array().unwrap().iter();
    all.map(|described| described["transaction_id"].as_str().unwrap().to_owned()).collect()
}

/// A long transaction, and the caller of its requests. Each returns the JSON of its response.
struct Long {
    id: String,
    caller: Caller,
}

impl Long {
    fn begin(caller: &Caller, options: &Value) -> Self {
        let begun = caller.call("POST", "/v1/transactions", options).unwrap();
        assert_eq!(begun.status, 201, "{}", begun.text());
        Self { id: begun.json()["transaction_id"].as_str().unwrap().to_owned(), caller: caller.clone() }
    }

    /// Begins, and writes 0 to `a` as step 0.
    fn written(caller: &Caller, options: &Value) -> Self {
        let long = Self::begin(caller, options);
        caller.must("PUT", &long.path("/steps/0"), &step("a", 0)).unwrap();
        long
    }

    fn by(&self, caller: &Caller) -> Self {
        Self { id: self.id.clone(), caller: caller.clone() }
    }

    fn path(&self, rest: &str) -> String {
        format!("/v1/transactions/{}{rest}", self.id)
    }

    fn step(&self, number: u32, body: &Value) -> Value {
        self.caller.call("PUT", &self.path(&format!("/steps/{number}")), body).unwrap().json()
    }

    fn commit(&self, steps: u32) -> Value {
        post(&self.caller, &self.path("/commit"), &json!({"steps": steps}))
    }

    fn abort(&self) -> Value {
        post(&self.caller, &self.path("/abort"), &Value::Null)
    }

    fn describe(&self) -> Value {
        get(&self.caller, &self.path(""))
    }
}
