//! Topics with a key index on real nodes. Unless a test says otherwise, the requests are for the topic `t`.

mod conditions;
mod history;
mod index;
mod live;
mod routes;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::Answer;
use tidegate_tests::live::Socket;
use tidegate_tests::process::Process;
use tidegate_tests::wait;
use tidegate_types::Key;

use crate::live::{ask, merged, records};

const TOPIC: &str = "/v1/topics/t";
const NULL: Value = Value::Null;

/// A node with the topic `t`, whose cleaner and expiry run often.
struct Node {
    process: Process,
    caller: Caller,
    data: TempDir,
}

impl Node {
    fn start(partitions: u32, config: &Value) -> Self {
        let data = tempfile::tempdir().unwrap();
        let often = ["--set=log.cleaner.backoff.ms=100", "--set=log.retention.check.interval.ms=100"];
        let process = Process::start_with(data.path(), &often).unwrap();
        let caller = Caller::anonymous(process.address());
        caller.must("PUT", TOPIC, &json!({"partitions": partitions, "config": config})).unwrap();
        once_built(&caller, "/keys");
        Self { process, caller, data }
    }
}

fn lookup() -> Value {
    json!({"key.index": "lookup"})
}

/// The config of a topic with `key.index=history` whose keys do not expire, with these changes.
fn history(changes: &Value) -> Value {
    merged(json!({"key.index": "history", "key.idle.ms": "-1"}), changes)
}

/// A key that starts with `prefix` and belongs in this partition.
fn key_in(prefix: &str, partition: u32, partition_count: u32) -> String {
    let belongs = |key: &String| Key::new(key.as_bytes()).unwrap().partition(partition_count).get() == partition;
    (0..1_000).map(|number| format!("{prefix}{number}")).find(belongs).unwrap()
}

/// Sends a request without a body. `rest` is the target after the topic's path.
fn call(caller: &Caller, method: &str, rest: &str) -> Answer {
    caller.call(method, &format!("{TOPIC}{rest}"), &NULL).unwrap()
}

fn get(caller: &Caller, rest: &str) -> Answer {
    call(caller, "GET", rest)
}

/// Repeats a GET while the index is being built.
fn once_built(caller: &Caller, rest: &str) -> Answer {
    let attempt = || Some(get(caller, rest)).filter(|response| response.status != 503);
    wait::poll(wait::TIMEOUT, attempt).unwrap_or_else(|| panic!("{rest}: {}", get(caller, rest).text()))
}

fn produce(caller: &Caller, records: &Value) -> Answer {
    caller.call("POST", &format!("{TOPIC}/records"), &json!({"records": records})).unwrap()
}

/// Writes one record, and returns the key's new end.
#[track_caller]
fn put(caller: &Caller, key: &str, value: u64) -> u64 {
    end_of(&produce(caller, &json!([{"key": key, "value": value}])))
}

/// The offset after the first record of a successful produce.
#[track_caller]
fn end_of(produced: &Answer) -> u64 {
    assert_eq!(produced.status, 200, "{}", produced.text());
    produced.json()["results"][0]["offset"].as_u64().unwrap() + 1
}

/// The values in a page of records. A tombstone is `null`.
#[track_caller]
fn values_of(page: &Answer) -> Value {
    assert_eq!(page.status, 200, "{}", page.text());
    Value::from_iter(records(&page.json()).iter().map(|record| record["value"].clone()))
}

#[track_caller]
fn values(caller: &Caller, key: &str) -> Value {
    values_of(&get(caller, &format!("/keys/{key}/records")))
}

/// The keys in a page of a list.
#[track_caller]
fn keys_of(page: &Answer) -> Vec<String> {
    assert_eq!(page.status, 200, "{}", page.text());
    page.json()["items"].as_array().unwrap().iter().map(|item| item["key"].as_str().unwrap().to_owned()).collect()
}

#[track_caller]
fn assert_fields(actual: &Value, fields: &Value) {
    assert!(fields.as_object().unwrap().iter().all(|(name, value)| actual[name] == *value), "{actual} lacks {fields}");
}

#[track_caller]
fn assert_problem(response: &Answer, status: u16, code: &str) {
    assert_eq!((response.status, response.code().as_str()), (status, code), "{}", response.text());
}

fn open_socket(caller: &Caller) -> Socket {
    let mut socket = Socket::open(caller.address, false).unwrap();
    ask(&mut socket, &json!({"op": "hello"}), "ready");
    socket
}
