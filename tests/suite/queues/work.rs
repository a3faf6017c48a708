//! Receiving and settling: over HTTP, on a socket, in transactions, and with the Rust client.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tidegate_client::queue::{AckType, Outcome, QueueSettings, Receive};
use tidegate_client::{Client, NewRecord, NewTopic, Step, TransactionOptions};
use tidegate_tests::guarded::Guarded;
use tidegate_tests::http::Request;
use tidegate_tests::process::Process;
use tidegate_tests::proxy::{Faults, Proxy};
use tokio::sync::Notify;

use super::{NULL, Queue, fill, produce, start, values};
use crate::live::{ask, expect};

/// Each acknowledgement can be retried, and a receipt counts only for its own lease.
#[test]
fn receipts_belong_to_their_lease() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"backoff": {"first_ms": 0}}));
    let other = Queue::create(&node.admin, "other", &json!({}));
    fill(&node.admin, 1);

    let first = queue.next();
    assert_eq!(["extend", "nack", "nack"].map(|kind| queue.settle(kind, &first)), ["ok", "ok", "lease-over"]);
    let second = queue.next();
    assert_eq!((&second["id"], &second["delivery"]), (&first["id"], &json!(2)));
    for kind in ["ack", "nack", "reject", "extend", "release"] {
        assert_eq!(queue.settle(kind, &first), "lease-lost");
        assert_eq!(queue.settle(kind, &json!({"receipt": "AAAA"})), "invalid-receipt");
        assert_eq!(other.settle(kind, &second), "invalid-receipt");
    }

    assert_eq!(queue.settle("release", &second), "ok");
    let third = queue.next();
    assert_eq!(third["delivery"], 2);
    assert_eq!(["ack", "ack"].map(|kind| queue.settle(kind, &third)), ["ok", "finished"]);
    queue.until(&json!({"leased": 0, "ready": 0, "totals/acknowledged": 1}));
    assert_eq!(other.next()["delivery"], 1);
}

/// The worker of three lines of shell. Its lease runs out, and the record comes again.
#[test]
fn a_value_is_the_body() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"backoff": {"first_ms": 0}}));
    assert_eq!(queue.call("POST", "/next?max_wait_ms=0", &NULL).status, 204);
    produce(&node.admin, &json!([{"key": "k", "text": "job"}]));

    let first = queue.call("POST", "/next?lease_ms=100", &NULL);
    let second = queue.call("POST", "/next", &NULL);
    assert_eq!((second.text().as_str(), second.header("delivery")), ("job", Some("2")));

    let settle = |receipt: Option<&str>| queue.call("POST", &format!("/receipts/{}/ack", receipt.unwrap()), &NULL);
    assert_eq!(settle(first.header("receipt")).code(), "lease-lost");
    assert_eq!(settle(Some("x")).code(), "invalid-receipt");
    assert_eq!([(); 2].map(|()| settle(second.header("receipt")).status), [204, 204]);
}

/// A failed record keeps its place in its key, and holds up no other key.
#[test]
fn a_key_is_delivered_in_order() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key", "backoff": {"first_ms": 600_000}}));
    produce(
        &node.admin,
        &["a", "a", "b", "b"].iter().zip(0..).map(|(key, n)| json!({"key": key, "value": n})).collect(),
    );

    let heads = queue.ready();
    assert_eq!(values(&heads), json!([0, 2]));
    queue.must("POST", "/settle", &json!({"nack": [{"receipt": heads[0]["receipt"], "error": "busy"}]}));
    queue.settle("ack", &heads[1]);
    assert_eq!(values(&queue.ready()), json!([3]));

    let status = queue.until(&json!({"delayed": 1, "blocked": 1}));
    let stuck = json!({"topic": "t", "key": "a", "records": 2, "state": "delayed", "failures": 1, "error": "busy"});
    assert_eq!(status["longest_keys"][0], stuck);
    assert_eq!(values(&queue.records("GET", "/records?key=a", &NULL)), json!([0, 1]));
}

/// The queue reads ahead only part of the first partition, so it finds a key's second record before its first one.
#[test]
fn a_key_keeps_its_order_when_partitions_are_added() {
    const BACKLOG: usize = 15_000;
    const KEYS: usize = 20;
    let node = start();
    let write_keys = |value: u64| {
        produce(&node.admin, &(0..KEYS).map(|n| json!({"key": format!("watched-{n}"), "value": value})).collect());
    };
    for first in (0..BACKLOG).step_by(1_000) {
        let records = (first..first + 1_000).map(|n| json!({"key": n.to_string(), "text": "x".repeat(200)}));
        produce(&node.admin, &records.collect());
    }
    write_keys(1);
    node.admin.must("PATCH", "/v1/topics/t", &json!({"partitions": 4})).unwrap();
    write_keys(2);

    let queue = Queue::create(&node.admin, "q", &json!({"order": "key"}));
    let mut delivered = BTreeMap::<String, Vec<Value>>::new();
    let mut receipts = Vec::new();
    let mut count = 0;
    while count < BACKLOG + 2 * KEYS {
        let request = json!({"max_records": 5_000, "max_wait_ms": 50_000, "ack": receipts});
        let records = queue.records("POST", "/receive", &request);
        assert!(!records.is_empty(), "the queue has stopped after {count} records");
        for record in records.iter().filter(|record| record["value"].is_number()) {
            delivered.entry(record["key"].to_string()).or_default().push(record["value"].clone());
        }
        count += records.len();
        receipts = Vec::from_iter(records.iter().map(|record| record["receipt"].clone()));
    }
    assert!(delivered.len() == KEYS && delivered.values().all(|values| *values == [1, 2]), "{delivered:?}");
}

/// A change applies to the records that the queue has not read yet.
#[test]
fn a_filter_is_changed_and_removed() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"filter": "value == 0"}));
    fill(&node.admin, 2);
    assert_eq!(values(&queue.ready()), json!([0]));

    for (filter, expected) in [("value == 1", json!([1])), ("", json!([0, 1]))] {
        queue.must("PATCH", "", &json!({"filter": filter}));
        fill(&node.admin, 2);
        assert_eq!(values(&queue.ready()), expected, "{filter}");
    }
}

/// Several queues on one topic are its routing. They see neither open nor aborted transactions.
#[test]
fn queues_get_the_committed_records_of_their_filter() {
    let node = start();
    let large = Queue::create(&node.admin, "large", &json!({"filter": "value >= 2"}));
    let all = Queue::create(&node.admin, "all", &json!({}));
    fill(&node.admin, 3);
    let late = Queue::create(&node.admin, "late", &json!({"from": "latest"}));

    let begun = node.admin.must("POST", "/v1/transactions", &json!({})).unwrap();
    let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
    let step = json!({"produce": [{"topic": "t", "records": [{"value": 7}]}]});
    node.admin.must("PUT", &format!("{path}/steps/0"), &step).unwrap();
    assert_eq!(values(&[all.next(), all.next(), all.next()]), json!([0, 1, 2]));
    assert_eq!(all.records("POST", "/receive", &json!({"max_wait_ms": 200})), [] as [Value; 0]);

    node.admin.must("POST", &format!("{path}/abort"), &NULL).unwrap();
    produce(&node.admin, &json!([{"value": 8}]));
    assert_eq!([all, large, late].map(|queue| values(&queue.ready())), [json!([8]), json!([2, 8]), json!([8])]);
}

/// A receive whose response was lost gets the same lease, also after a crash and on a socket.
#[test]
fn a_repeated_receive_gets_its_lease() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 2);
    let request = Request::json("/v1/queues/q/receive", "{}").header("idempotency-key", "once");
    let first = node.admin.send(request.clone()).unwrap().json();

    let node = node.restart(&[]).unwrap();
    assert_eq!(node.admin.send(request).unwrap().json(), first);
    let mut socket = node.admin.socket().unwrap();
    let frame = json!({"op": "receive", "id": 1, "queue": "q", "idempotency_key": "once"});
    assert_eq!(ask(&mut socket, &frame, "jobs")["records"], first["records"]);
}

/// A client repeats a receive whose first connection is still open. Neither attempt takes a record from the other, and
/// the records that fit into no response go back.
#[test]
fn attempts_of_a_receive_wait_together() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    let body = r#"{"max_records":10,"max_bytes":1}"#;
    let request = Request::json("/v1/queues/q/receive", body).header("idempotency-key", "once");
    let responses = std::thread::scope(|scope| {
        let attempts = [(); 2].map(|()| scope.spawn(|| node.admin.send(request.clone()).unwrap().json()));
        queue.until(&json!({"waiting_workers": 2}));
        fill(&node.admin, 3);
        attempts.map(|attempt| attempt.join().unwrap())
    });
    assert!(responses[0] == responses[1] && responses[0]["records"][0]["value"] == 0, "{responses:?}");
    queue.until(&json!({"leased": 1, "ready": 2}));
}

/// A worker that stops repeats its receive without a wait. The first attempt must not get a record after that.
#[test]
fn a_retry_without_a_wait_ends_the_first_attempt() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    let receive = |body: &str| {
        let request = Request::json("/v1/queues/q/receive", body).header("idempotency-key", "once");
        node.admin.send(request).unwrap().json()["records"].take()
    };

    std::thread::scope(|scope| {
        let first = scope.spawn(|| receive(r#"{"max_wait_ms":50000}"#));
        queue.until(&json!({"waiting_workers": 1}));
        assert_eq!(receive(r#"{"max_wait_ms":0}"#), json!([]));

        fill(&node.admin, 1);
        assert_eq!(first.join().unwrap(), json!([]));
    });
}

/// The records fit into the caller's per-user memory limit, and their JSON does not.
#[test]
fn records_without_an_answer_go_back() {
    let node = Guarded::start(&["--set=limit.body.bytes=2097152", "--set=limit.in.flight.bytes=4194304"]).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    (0..5).for_each(|_| produce(&node.admin, &json!([{"text": "x".repeat(500_000)}])));
    queue.until(&json!({"ready": 5}));

    assert_eq!(queue.call("POST", "/receive", &json!({"max_records": 5, "max_bytes": 3_000_000})).code(), "overloaded");
    queue.until(&json!({"ready": 5}));
}

/// An exhausted quota holds back new records, but not the acknowledgements of leased ones.
#[test]
fn a_quota_delays_no_acknowledgement() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    produce(&node.admin, &json!([{"text": "x".repeat(30_000)}]));
    let worker = node.admin.user("ann", &["allow read group q", "allow read topic t"]).unwrap();
    let quota = json!({"principal": "User:ann", "rate": {"bytes_out_per_second": 400}});
    node.admin.must("PUT", "/v1/security/quotas", &quota).unwrap();

    let mut socket = worker.socket().unwrap();
    let jobs = ask(&mut socket, &json!({"op": "receive", "id": 1, "queue": "q", "max_records": 2}), "jobs");
    let frame = json!({"op": "settle", "id": 2, "queue": "q", "extend": [{"receipt": jobs["records"][0]["receipt"]}]});
    assert_eq!(ask(&mut socket, &frame, "settled")["results"][0]["outcome"], "ok");
    assert_eq!(Queue::named(&worker, "q").settle("ack", &jobs["records"][0]), "ok");
    queue.until(&json!({"totals/acknowledged": 1}));
}

/// A receive that waits holds up no other frame of its socket.
#[test]
fn a_socket_receives_and_settles() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    let mut socket = node.admin.socket().unwrap();
    socket.send(&json!({"op": "receive", "id": 1, "queue": "q", "max_records": 2})).unwrap();
    let missing = ask(&mut socket, &json!({"op": "receive", "id": 2, "queue": "none"}), "error");
    assert_eq!((&missing["id"], &missing["problem"]["code"]), (&json!(2), &json!("queue-not-found")));

    produce(&node.admin, &json!([{"value": 1}, {"text": "x".repeat(100_000)}]));
    let mut records = Vec::new();
    while records.len() < 2 {
        records.extend(expect(&mut socket, "jobs")["records"].as_array().unwrap().clone());
    }
    assert!(records[0]["value"] == 1 && records[1]["omitted"].is_object(), "{records:?}");

    let frame = json!({"op": "settle", "id": 3, "queue": "q", "ack": [records[0]["receipt"], records[1]["receipt"]]});
    assert_eq!(ask(&mut socket, &frame, "settled")["results"][1]["outcome"], "ok");
    queue.until(&json!({"totals/acknowledged": 2}));
}

/// A result and its acknowledgement are one commit. An open transaction keeps the record, also over a crash.
#[test]
fn a_transaction_acknowledges() {
    let node = start();
    node.admin.must("PUT", "/v1/topics/out", &json!({"partitions": 1})).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 1);
    let step = |record: &Value, result: &str| {
        let produce = json!([{"topic": "out", "records": [{"value": result}]}]);
        json!({"produce": produce, "queue": {"name": "q", "ack": [record["receipt"]]}})
    };

    let first = queue.next();
    let begun = node.admin.must("POST", "/v1/transactions", &json!({})).unwrap();
    let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
    node.admin.must("PUT", &format!("{path}/steps/0"), &step(&first, "aborted")).unwrap();
    let node = node.restart(&[]).unwrap();
    let queue = Queue::named(&node.admin, "q");
    node.admin.must("POST", &format!("{path}/abort"), &NULL).unwrap();

    tidegate_tests::wait::until("the transaction has let go", || queue.settle("release", &first) != "in-transaction");
    let second = queue.next();
    let execute = |record, result| node.admin.call("POST", "/v1/transactions/execute", &step(record, result)).unwrap();
    assert_eq!(execute(&first, "stale").code(), "lease-lost");
    assert_eq!(execute(&second, "done").status, 200);
    assert_eq!(execute(&second, "again").code(), "lease-lost");

    queue.until(&json!({"leased": 0, "totals/acknowledged": 1}));
    let page = node.admin.must("GET", "/v1/topics/out/partitions/0/records?offset=0", &NULL).unwrap();
    assert_eq!(values(page["records"].as_array().unwrap()), json!(["done"]));
}

/// A queue and a group cannot have one name, and a second creation compares the given settings.
#[test]
fn names_and_settings_are_checked() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({"order": "key"}));
    let join =
        |group: &str| node.admin.call("PUT", &format!("/v1/groups/{group}/members/m"), &json!({"topics": ["t"]}));
    assert_eq!((join("q").unwrap().code().as_str(), join("g").unwrap().code().as_str()), ("name-in-use", ""));

    for (method, name, body, code) in [
        ("PUT", "g", json!({"topics": ["t"]}), "name-in-use"),
        ("PUT", "q", json!({"topics": ["t"]}), ""),
        ("PUT", "q", json!({"order": "none"}), "queue-differs"),
        ("PUT", "new", json!({}), "validation-failed"),
        ("PUT", "new", json!({"topics": ["none"]}), "topic-not-found"),
        ("PUT", "new", json!({"topics": ["t"], "filter": "value >"}), "validation-failed"),
        ("PUT", "new", json!({"topics": ["t"], "dead_letter_topic": "t"}), "validation-failed"),
        ("PUT", "new", json!({"topics": ["t"], "dead_letter_topic": "q.dlq"}), "validation-failed"),
        ("PATCH", "q", json!({"order": "none"}), "validation-failed"),
        ("PATCH", "q", json!({"filter": "value >"}), "validation-failed"),
        ("PATCH", "q", json!({"lease_ms": 1}), "validation-failed"),
        ("PATCH", "new", json!({"paused": true}), "queue-not-found"),
    ] {
        assert_eq!(Queue::named(&node.admin, name).call(method, "", &body).code(), code, "{method} {name} {body}");
    }

    fill(&node.admin, 1);
    let old = queue.next();
    queue.must("DELETE", "", &NULL);
    let queue = Queue::create(&node.admin, "q", &json!({}));
    assert_eq!((queue.settle("ack", &old).as_str(), &queue.next()["delivery"]), ("invalid-receipt", &json!(1)));
}

/// A paused queue delivers nothing. A seek forgets the leases.
#[test]
fn a_queue_is_paused_and_moved() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 2);
    let first = queue.next();
    queue.must("PATCH", "", &json!({"paused": true}));
    assert_eq!(queue.call("POST", "/next?max_wait_ms=100", &NULL).status, 204);

    queue.must("POST", "/seek", &json!({"to": "earliest"}));
    queue.until(&json!({"unread": 2, "leased": 0, "ready": 0, "totals/skipped": 2}));
    queue.must("PATCH", "", &json!({"paused": false}));
    assert_eq!(values(&queue.ready()), json!([0, 1]));
    assert_eq!(queue.settle("ack", &first), "lease-lost");
}

async fn client_with(node: &Process, records: u64) -> Client {
    let client = Client::new(&node.url()).unwrap();
    client.ensure_topic("t", &NewTopic::default()).await.unwrap();
    client.ensure_queue("q", &QueueSettings::reading(["t"])).await.unwrap();
    let records = Vec::from_iter((0..records).map(|n| NewRecord::text(n.to_string())));
    client.produce("t", &records, &Default::default()).await.unwrap();
    client
}

/// Outcomes are in the order of the acknowledgements, although the server processes the `ack` type first.
#[tokio::test]
async fn the_rust_client_settles() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = client_with(&node, 3).await;
    let jobs = client.receive("q", &Receive { max_records: 3, ..Receive::default() }).await.unwrap().jobs;
    assert_eq!(jobs[2].record.value.as_bytes(), Some(&b"2"[..]));

    let acks = [
        ("x", AckType::Release),
        (&jobs[0].receipt, AckType::of(Err::<(), _>("no"))),
        (&jobs[1].receipt, AckType::Ack),
    ];
    assert_eq!(client.settle("q", &acks).await.unwrap(), [Outcome::InvalidReceipt, Outcome::Ok, Outcome::Ok]);
    client.execute(&Step::new().acknowledge("q", [&*jobs[2].receipt]), &TransactionOptions::default()).await.unwrap();
    assert_eq!(client.settle("q", &[(&jobs[2].receipt, AckType::Ack)]).await.unwrap(), [Outcome::Finished]);
}

/// A third of the responses is lost, and one handler takes longer than its lease. No record is delivered twice.
#[tokio::test(flavor = "multi_thread")]
async fn the_rust_worker_keeps_its_leases() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let direct = client_with(&node, 20).await;
    let proxy = Proxy::start(node.address(), 1).await.unwrap();
    proxy.set_faults(Faults { lost_answers: 300, ..Faults::default() });
    let lease = Duration::from_secs(5);
    let worker = Client::new(&proxy.url()).unwrap().queue_worker("q").concurrency(3).lease(lease);

    let handled = Mutex::new(Vec::new());
    let is_done = Notify::new();
    let handle = async |job: tidegate_client::queue::Job| {
        if job.record.offset == 0 {
            tokio::time::sleep(lease + lease / 4).await;
        }
        let mut handled = handled.lock();
        handled.push((job.record.offset, job.delivery));
        if handled.len() == 20 {
            is_done.notify_one();
        }
        AckType::Ack
    };
    worker.run(&handle, is_done.notified()).await.unwrap();

    let mut handled = handled.into_inner();
    handled.sort_unstable();
    assert_eq!(handled, Vec::from_iter((0..20).map(|offset| (offset, 1))));
    assert_eq!(direct.describe_queue("q").await.unwrap().status.unwrap().totals.acknowledged, 20);
    assert!(proxy.counts().lost_answers > 0);
}

/// Two workers of one user may count their keys alike.
#[test]
fn a_key_belongs_to_its_worker() {
    let node = start();
    let queue = Queue::create(&node.admin, "q", &json!({}));
    fill(&node.admin, 2);
    queue.until(&json!({"ready": 2}));

    let offsets = ["ann", "ben", "ann"].map(|worker| {
        let request = Request::json("/v1/queues/q/receive", json!({"worker": worker}).to_string());
        let response = node.admin.send(request.header("idempotency-key", "1")).unwrap();
        response.json()["records"][0]["offset"].take()
    });
    assert_eq!(offsets, [0, 1, 0]);
}
