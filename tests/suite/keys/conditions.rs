//! Writes with `expected_key_end`, and keys in transactions.

use tidegate_tests::http::Request;

use super::*;

fn expecting(key: &str, key_end: u64, value: u64) -> Value {
    json!({"key": key, "value": value, "expected_key_end": key_end})
}

fn changed(expected: u64, key_end: u64) -> Value {
    json!({"status": 409, "code": "key-changed", "expected_key_end": expected, "key_end": key_end})
}

fn step(records: &Value) -> Value {
    json!({"produce": [{"topic": "t", "records": records}]})
}

/// A transaction that spans several requests.
struct Transaction<'c> {
    caller: &'c Caller,
    path: String,
}

impl<'c> Transaction<'c> {
    fn begin(caller: &'c Caller) -> Self {
        let begun = caller.must("POST", "/v1/transactions", &NULL).unwrap();
        Self { caller, path: format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap()) }
    }

    fn write(&self, number: u32, record: &Value) -> Value {
        self.caller.call("PUT", &format!("{}/steps/{number}", self.path), &step(&json!([record]))).unwrap().json()
    }

    /// Writes a step that must succeed, and returns the key's new end.
    #[track_caller]
    fn put(&self, number: u32, record: &Value) -> u64 {
        let written = self.write(number, record);
        written["produced"][0]["results"][0]["offset"].as_u64().unwrap_or_else(|| panic!("{written}")) + 1
    }

    fn commit(&self, steps: u32) -> Value {
        self.caller.call("POST", &format!("{}/commit", self.path), &json!({"steps": steps})).unwrap().json()
    }
}

/// All conditions of a request are checked against the state before it, and one mismatch stops the whole request.
#[test]
fn a_failed_condition_writes_nothing() {
    let node = Node::start(1, &lookup());
    let caller = &node.caller;
    let first = end_of(&produce(caller, &json!([expecting("a", 0, 1)])));
    put(caller, "other", 0);

    let stale = produce(caller, &json!([{"key": "b", "value": 0}, expecting("c", 0, 0), expecting("a", 0, 0)]));
    assert_fields(&stale.json(), &merged(changed(0, first), &json!({"index": 2, "side_effects": "none"})));
    assert_fields(&produce(caller, &json!([expecting("b", 7, 0)])).json(), &changed(7, 0));
    assert_eq!(keys_of(&get(caller, "/keys")), ["a", "other"]);

    end_of(&produce(caller, &json!([expecting("a", first, 2), expecting("a", first, 3)])));
    end_of(&call(caller, "DELETE", "/keys/a"));
    end_of(&produce(caller, &json!([expecting("a", 0, 4)])));
    assert_eq!(values(caller, "a"), json!([1, 2, 3, null, 4]));
}

/// Each way to write checks the condition, and a retry with an idempotency key is no mismatch.
#[test]
fn each_way_of_writing_checks_the_condition() {
    let node = Node::start(1, &lookup());
    let caller = &node.caller;
    let post = |rest: &str, body: Value| Request::json(&format!("{TOPIC}{rest}"), body.to_string());
    for (key, request) in [
        ("a", post("/records", json!({"records": [expecting("a", 0, 1)]}))),
        ("b", post("/partitions/0/records", json!({"records": [expecting("b", 0, 1)]}))),
        ("c", post("/raw?expected_key_end=0", json!(1)).header("record-key", "c")),
    ] {
        let send = |id: &str| caller.send(request.clone().header("idempotency-key", format!("{key}-{id}"))).unwrap();
        let end = end_of(&send("first"));
        assert_eq!(end_of(&send("first")), end);
        assert_fields(&send("second").json(), &changed(0, end));
        assert_eq!(values(caller, key), json!([1]));
    }

    // With another condition or another key, a request is not a retry.
    let other_condition = post("/raw?expected_key_end=3", json!(1)).header("record-key", "c");
    assert_eq!(caller.send(other_condition.header("idempotency-key", "c-first")).unwrap().status, 422);
    let delete = |key: &str| Request::new("DELETE", &format!("{TOPIC}/keys/{key}")).header("idempotency-key", "d");
    assert_eq!(["a", "b"].map(|key| caller.send(delete(key)).unwrap().status), [200, 422]);

    let mut socket = open_socket(caller);
    let frame = json!({"op": "produce", "id": 1, "topic": "t", "records": [expecting("d", 0, 1)]});
    let end = ask(&mut socket, &frame, "produced")["results"][0]["offset"].as_u64().unwrap() + 1;
    assert_fields(&ask(&mut socket, &frame, "error")["problem"], &changed(0, end));
    let execute = merged(json!({"op": "execute", "id": 2}), &step(&json!([expecting("d", 0, 2)])));
    assert_fields(&ask(&mut socket, &execute, "error")["problem"], &changed(0, end));
}

#[test]
fn conditions_that_cannot_be_checked_are_refused() {
    let node = Node::start(2, &lookup());
    let caller = &node.caller;
    let conditional = expecting(&key_in("k", 0, 2), 0, 1);
    let post =
        |rest: &str, records: Value| Request::json(&format!("{TOPIC}{rest}"), json!({"records": records}).to_string());
    let typed = |rest: &str, content_type: &str, body: String| {
        Request::new("POST", &format!("{TOPIC}{rest}")).header("content-type", content_type).body(body)
    };
    let many = (0..1_001).map(|number| expecting(&key_in(&format!("k{number}-"), 0, 2), 0, 1));
    for request in [
        post("/records", json!([conditional, {"key": key_in("k", 1, 2), "value": 1}])),
        post("/records?acks=none", json!([conditional])),
        post("/records", Value::from_iter(many)),
        typed("/records/stream", "application/x-ndjson", conditional.to_string()),
        typed("/raw?expected_key_end=0", "application/cloudevents-batch+json", "[]".to_owned()),
    ] {
        assert_problem(&caller.send(request).unwrap(), 422, "validation-failed");
    }
    assert_eq!(keys_of(&get(caller, "/keys")), [""; 0]);
}

/// A transaction's conditions can be in several partitions, and see the transaction's own earlier steps. A mismatch
/// aborts it, and aborted records do not count.
#[test]
fn transactions_check_their_conditions() {
    let node = Node::start(2, &lookup());
    let caller = &node.caller;
    let [from, to] = [0, 1].map(|partition| key_in("account", partition, 2));
    let execute = |records: Value| caller.call("POST", "/v1/transactions/execute", &step(&records)).unwrap().json();
    let until_values = |key: &str, expected: Value| wait::until("the commit", || values(caller, key) == expected);

    assert_eq!(execute(json!([expecting(&from, 0, 1), expecting(&to, 0, 1)]))["state"], "committed");
    until_values(&from, json!([1]));
    until_values(&to, json!([1]));

    let long = Transaction::begin(caller);
    let own_end = long.put(0, &expecting(&to, 1, 2));
    let end = long.put(1, &expecting(&to, own_end, 3));
    assert_eq!(long.commit(2)["state"], "committed");
    until_values(&to, json!([1, 2, 3]));

    let failed = Transaction::begin(caller);
    failed.put(0, &expecting(&from, 1, 0));
    assert_fields(&failed.write(1, &expecting(&to, 1, 0)), &changed(1, end));
    assert_eq!(failed.commit(1)["code"], "transaction-aborted");

    // The key is blocked until the abort marker is written.
    let attempt = || Some(produce(caller, &json!([expecting(&from, 1, 2)])));
    end_of(&wait::poll(wait::TIMEOUT, || attempt().filter(|it| it.code() != "transaction-conflict")).unwrap());
    until_values(&from, json!([1, 2]));
    assert_fields(&execute(json!([expecting(&to, 0, 0)])), &changed(0, end));
}

/// The later write would see the earlier one, although conditions are checked against the state before the request.
#[test]
fn a_condition_cannot_follow_a_write_of_its_key() {
    let node = Node::start(1, &lookup());
    let execute = |key: &str| {
        let parts = [json!({"key": "a", "value": 1}), expecting(key, 0, 2)];
        let body = json!({"produce": parts.map(|record| json!({"topic": "t", "records": [record]}))});
        node.caller.call("POST", "/v1/transactions/execute", &body).unwrap()
    };
    assert_problem(&execute("a"), 422, "validation-failed");
    assert_eq!(execute("b").json()["state"], "committed");
}

/// Both keys are in one partition, whose last stable offset stays at the open transaction.
#[test]
fn an_open_transaction_blocks_only_its_own_keys() {
    let node = Node::start(1, &lookup());
    let caller = &node.caller;
    let end = put(caller, "blocked", 1);
    let open = Transaction::begin(caller);
    open.put(0, &json!({"key": "blocked", "value": 2}));
    put(caller, "blocked", 3);

    end_of(&produce(caller, &json!([expecting("free", 0, 1)])));
    assert_eq!((get(caller, "/keys/free").text().as_str(), values(caller, "free")), ("1", json!([1])));

    for start in ["at=latest", "timestamp=9999999999999"] {
        assert_eq!(values_of(&get(caller, &format!("/keys/free/records?{start}"))), json!([]), "{start}");
        let frames = get(caller, &format!("/stream?key=free&format=ndjson&follow=false&{start}")).text();
        assert!(frames.contains("cursor") && !frames.contains("free"), "{start}: {frames}");
    }

    let page = get(caller, "/keys/blocked/records");
    assert_eq!((get(caller, "/keys/blocked").text().as_str(), values_of(&page)), ("1", json!([1])));
    assert_problem(&produce(caller, &json!([expecting("blocked", end, 0)])), 409, "transaction-conflict");
    assert_problem(&call(caller, "DELETE", "/keys/blocked"), 409, "transaction-conflict");
    assert_eq!(Transaction::begin(caller).write(0, &expecting("blocked", end, 0))["status"], 409);

    // The reader's position has not passed the blocked records.
    assert_eq!(open.commit(1)["state"], "committed");
    let rest = format!("/keys/blocked/records?offset={}&max_wait_ms=50000", page.json()["next_offset"]);
    assert_eq!(values_of(&get(caller, &rest)), json!([2, 3]));
}

/// Each of 50 writers increments a counter twice, by reading it and writing it back with a condition.
#[test]
fn racing_writers_make_a_linear_history() {
    let node = Node::start(1, &history(&json!({})));
    let caller = &node.caller;
    put(caller, "counter", 0);
    let increment = || {
        let latest = get(caller, "/keys/counter");
        let end = latest.header("key-end").unwrap().parse().unwrap();
        let written = produce(caller, &json!([expecting("counter", end, latest.json().as_u64().unwrap() + 1)]));
        assert!(written.status == 200 || written.code() == "key-changed", "{}", written.text());
        written.status == 200
    };
    std::thread::scope(|scope| {
        for _ in 0..50 {
            scope.spawn(|| (0..2).for_each(|_| wait::until("an increment succeeds", increment)));
        }
    });
    assert_eq!(values(caller, "counter"), Value::from_iter(0..=100_u64));
}
