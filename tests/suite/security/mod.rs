//! Accounts on real nodes: credentials, permissions, tokens, quotas and the audit topic.

mod addresses;
mod audit;
mod credentials;
mod endpoints;
mod jwt;
mod key_scopes;
mod live;
mod names;
mod nodes;
mod pages;
mod quotas;
mod record_rules;
mod resource_limits;
mod revocation;
mod stats;
mod tokens;

use std::time::Instant;

use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::live::Socket;
use tidegate_tests::wait::{self, TIMEOUT, poll};

const NULL: Value = Value::Null;

/// A node with these topics. Each has one partition, and one record with the value `secret of TOPIC`.
fn node_with(topics: &[&str], arguments: &[&str]) -> Guarded {
    let node = Guarded::start(arguments).unwrap();
    topics.iter().for_each(|topic| create(&node.admin, topic));
    node
}

fn create(admin: &Caller, topic: &str) {
    admin.must("PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 1})).unwrap();
    assert_eq!(write(admin, topic, &format!("secret of {topic}")), 200);
}

fn write(caller: &Caller, topic: &str, value: &str) -> u16 {
    caller.call("POST", &format!("/v1/topics/{topic}/records"), &json!({"records": [{"value": value}]})).unwrap().status
}

fn status(caller: &Caller, target: &str) -> u16 {
    caller.call("GET", target, &NULL).unwrap().status
}

fn read(caller: &Caller, topic: &str) -> u16 {
    status(caller, &format!("/v1/topics/{topic}/partitions/0/records"))
}

/// Asks until the response has what `is_there` looks for, and returns it.
fn shown(caller: &Caller, target: &str, is_there: impl Fn(&Value) -> bool) -> Value {
    let ask = || caller.must("GET", target, &NULL).unwrap();
    poll(TIMEOUT, || Some(ask()).filter(&is_there)).unwrap_or_else(|| panic!("{target}: {}", ask()))
}

/// Reads frames up to the first with one of these kinds. Records must not come before it unless `records` is among
/// them.
fn until(socket: &mut Socket, ops: &[&str]) -> Value {
    loop {
        let frame = socket.frame().unwrap();
        if ops.iter().any(|op| frame["op"] == *op) {
            return frame;
        }
        assert!(!["records", "close", "error"].iter().any(|op| frame["op"] == *op), "{frame} before {ops:?}");
    }
}

/// Follows the end of a topic, and waits until that has begun.
fn follow(socket: &mut Socket, sub: u32, topic: &str) {
    socket.send(&json!({"op": "subscribe", "sub": sub, "topic": topic})).unwrap();
    until(socket, &["caught_up"]);
}

/// Waits until a partition of the audit topic has an event with these fields. Returns all its events.
pub(crate) fn audited(admin: &Caller, partition: u32, fields: &Value) -> Vec<Value> {
    let begun = Instant::now();
    let mut events = Vec::<Value>::new();
    while !events.iter().any(|event| fields.as_object().unwrap().iter().all(|(name, value)| event[name] == *value)) {
        assert!(begun.elapsed() < TIMEOUT, "no event {fields} in {events:?}");
        let target =
            format!("/v1/topics/__audit/partitions/{partition}/records?offset={}&max_wait_ms=1000", events.len());
        let page = admin.call("GET", &target, &NULL).unwrap().json();
        events.extend(page["records"].as_array().into_iter().flatten().map(|record| record["value"].clone()));
    }
    events
}

fn outbox_events(admin: &Caller) -> usize {
    let page = admin.call("GET", "/metrics", &NULL).unwrap().text();
    page.lines().find_map(|line| line.strip_prefix("tidegate_audit_outbox_events ")).unwrap().parse().unwrap()
}

/// Waits until the audit outbox is empty. Until then, the node changes the metadata by itself.
pub(crate) fn until_audit_is_written(admin: &Caller) {
    wait::until("the audit outbox is empty", || outbox_events(admin) == 0);
}
