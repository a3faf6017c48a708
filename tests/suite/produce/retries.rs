//! A retry creates no duplicates and gets the original response, whatever happened to the node in between.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;
use tidegate_tests::wait::until;
use tidegate_types::{BatchBuilder, Encoding, Limits, ProducerSequence, RecordSetBuilder, Timestamp};

use crate::topic::log_end;

/// A timestamp of records long before any retention or idempotency window.
const OF_2013: i64 = 1_380_000_000_000;

/// What happens between a request and its repetition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Between {
    Nothing,
    Stop,
    Kill,
    /// A clean stop, after which the files about producers are deleted, so only the log remains.
    LostFiles,
    /// A kill after enough writes that part of the state is in files and part only in the log.
    KillInTheMiddle,
    /// The records have been compacted away.
    Compaction,
}

fn start(data: &Path) -> Process {
    Process::start_with(data, &["--set", "log.cleaner.backoff.ms=10"]).unwrap()
}

fn send(request: &Request, address: SocketAddr) -> Answer {
    request.send(address).unwrap()
}

fn put(path: &str, body: String) -> Request {
    Request::new("PUT", path).header("content-type", "application/json").body(body)
}

fn make(node: &Process, between: Between) {
    let policy = if between == Between::Compaction { "compact" } else { "delete" };
    let config = json!({"segment.bytes": "1048576", "cleanup.policy": policy, "min.cleanable.dirty.ratio": "0.01"});
    let body = json!({"partitions": 1, "config": config}).to_string();
    let response = send(&put("/v1/topics/t", body), node.address());
    assert_eq!(response.status, 201, "{}", response.text());
}

fn keyed(path: &str, key: &str, body: &str) -> Request {
    Request::json(path, body).header("idempotency-key", key)
}

fn numbered(epoch: i64, sequence: i64, records: usize) -> Request {
    let one = json!({"key": "k", "value": sequence, "timestamp": OF_2013 + sequence});
    let body = json!({"records": vec![one; records]}).to_string();
    Request::json("/v1/topics/t/partitions/0/records", body)
        .header("producer-id", "meter-7")
        .header("producer-epoch", epoch.to_string())
        .header("producer-seq", sequence.to_string())
}

fn batch(producer: ProducerSequence, text: &str) -> Vec<u8> {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 8);
    set.push(Timestamp::from_millis(OF_2013), Encoding::Text, Some(b"k"), Some(text.as_bytes()), [].into_iter())
        .unwrap();
    let mut builder = BatchBuilder::with_capacity(8);
    builder.push(&set.finish());
    if producer.id < 0 {
        builder.finish().into_bytes().to_vec()
    } else {
        builder.finish_for(producer).into_bytes().to_vec()
    }
}

fn batches(body: Vec<u8>) -> Request {
    Request::new("POST", "/v1/topics/t/partitions/0/batches")
        .header("content-type", "application/vnd.tidegate.batches")
        .body(body)
}

const NOBODY: ProducerSequence = ProducerSequence { id: -1, epoch: -1, sequence: -1 };

/// One request of each kind. The second one has another body and must be refused under the same key.
fn kinds(producer_id: i64) -> Vec<(&'static str, Request, Option<Request>)> {
    let envelope = |n: i64| {
        json!({"records": [{"key": "k", "value": n, "timestamp": OF_2013}, {"key": "k", "text": "now"}]}).to_string()
    };
    let records = |n| keyed("/v1/topics/t/records", "key-1", &envelope(n));
    let raw = |value: &str, key: &str| {
        Request::new("POST", "/v1/topics/t/raw")
            .header("idempotency-key", "key-2")
            .header("record-key", key)
            .body(value.as_bytes().to_vec())
    };
    let lines = |first: &str| {
        let body: String = (0..1_500)
            .map(|n| format!("{{\"key\":\"k\",\"text\":\"{}\"}}\n", if n == 0 { first } else { "line" }))
            .collect();
        let request =
            Request::new("POST", "/v1/topics/t/records/stream").header("content-type", "application/x-ndjson");
        request.header("idempotency-key", "key-3").body(body)
    };
    let stored = |text: &str| {
        batches([batch(NOBODY, text), batch(NOBODY, "second")].concat()).header("idempotency-key", "key-4")
    };
    let own = |sequence| batches(batch(ProducerSequence { id: producer_id, epoch: 0, sequence }, "own"));
    vec![
        ("records", records(1), Some(records(2))),
        ("raw", raw("value", "k"), Some(raw("value", "another key"))),
        ("lines", lines("a"), Some(lines("b"))),
        ("batches", stored("a"), Some(stored("b"))),
        ("numbered batch", own(0), None),
    ]
}

fn is_repeated(response: &Answer) -> bool {
    response.header("idempotency-replayed") == Some("true") || response.header("producer-duplicate") == Some("true")
}

/// Does to the node what `between` says. Returns the running node.
fn pass(node: Process, data: &Path, between: Between) -> Process {
    match between {
        Between::Nothing => node,
        Between::Stop | Between::LostFiles => {
            node.terminate().unwrap();
            node.wait().unwrap();
            if between == Between::LostFiles {
                let of_producers = |name: &str| name.ends_with(".snapshot") || name.ends_with(".idempotency");
                let entries = std::fs::read_dir(data.join("t-0")).unwrap().map(|entry| entry.unwrap().path());
                let lost: Vec<_> =
                    entries.filter(|path| of_producers(path.file_name().unwrap().to_str().unwrap())).collect();
                assert!(lost.len() >= 2, "{lost:?}");
                lost.iter().for_each(|path| std::fs::remove_file(path).unwrap());
            }
            start(data)
        }
        Between::Kill => {
            node.kill().unwrap();
            start(data)
        }
        Between::KillInTheMiddle => {
            fill(&node, 3);
            node.kill().unwrap();
            start(data)
        }
        Between::Compaction => {
            fill(&node, 4);
            until("the record is compacted", || {
                http::get(node.address(), "/v1/topics/t/partitions/0/records/0").unwrap().status == 404
            });
            node
        }
    }
}

/// Fills this number of segments.
fn fill(node: &Process, segments: usize) {
    let record = json!({"key": "k", "text": "x".repeat(100_000)});
    let body = json!({"records": vec![record; 9]}).to_string();
    for _ in 0..2 * segments {
        assert_eq!(send(&Request::json("/v1/topics/t/records", body.clone()), node.address()).status, 200);
    }
}

fn repetitions(between: Between) {
    let data = tempfile::tempdir().unwrap();
    let mut node = start(data.path());
    make(&node, between);
    let producer_id =
        send(&Request::new("POST", "/v1/producers"), node.address()).json()["producer_id"].as_i64().unwrap();
    let kinds = kinds(producer_id);
    let first: Vec<_> = kinds.iter().map(|(_, request, _)| send(request, node.address())).collect();
    let counted: Vec<_> = (0..7).map(|n| send(&numbered(0, 2 * n, 2), node.address())).collect();
    for response in first.iter().chain(&counted) {
        assert_eq!((response.status, is_repeated(response)), (200, false), "{between:?}: {}", response.text());
    }
    node = pass(node, data.path(), between);
    let end = log_end(&node);
    for ((name, request, other), first) in kinds.iter().zip(&first) {
        let again = send(request, node.address());
        assert_eq!((again.status, is_repeated(&again)), (200, true), "{between:?}, {name}: {}", again.text());
        assert_eq!(places(&again, between), places(first, between), "{between:?}, {name}");
        if let Some(other) = other {
            let refused = send(other, node.address());
            assert_eq!(
                (refused.status, refused.code().as_str()),
                (422, "idempotency-key-reused"),
                "{between:?}, {name}"
            );
        }
    }
    for (n, first) in (0..7).zip(&counted) {
        let again = send(&numbered(0, 2 * n, 2), node.address());
        assert_eq!((again.status, is_repeated(&again)), (200, true), "{between:?}, {n}: {}", again.text());
        assert_eq!(again.header("producer-next-seq"), Some((2 * n + 2).to_string().as_str()));
        if n >= 2 {
            assert_eq!(places(&again, between), places(first, between), "{between:?}, {n}");
        } else {
            assert_eq!(again.json()["results"], json!([{"partition": 0}, {"partition": 0}]), "{between:?}, {n}");
        }
    }
    let gap = send(&numbered(0, 20, 1), node.address());
    assert_eq!((gap.status, gap.code().as_str()), (409, "sequence-gap"));
    assert_eq!((gap.header("producer-expected-seq"), gap.header("producer-received-seq")), (Some("14"), Some("20")));
    assert_eq!(log_end(&node), end, "{between:?}: nothing was written again");
    assert_eq!(send(&numbered(0, 14, 1), node.address()).status, 200);
    assert_eq!(send(&numbered(3, 0, 1), node.address()).status, 200);
    let fenced = send(&numbered(0, 15, 1), node.address());
    assert_eq!(
        (fenced.status, fenced.code().as_str(), fenced.header("producer-epoch")),
        (409, "producer-fenced", Some("3"))
    );
    assert_eq!(log_end(&node), end + 2);
    node.kill().unwrap();
}

/// The positions of records in a response. The timestamps of deleted records are unknown.
fn places(response: &Answer, between: Between) -> Value {
    let mut body = response.json();
    if between == Between::Compaction {
        for result in body["results"].as_array_mut().into_iter().flatten() {
            result.as_object_mut().unwrap().remove("timestamp");
        }
    }
    body
}

/// A repeated request is not written again and gets the offsets and timestamps of the first response.
#[test]
fn repeated_at_once() {
    repetitions(Between::Nothing);
}

/// The same holds after a clean stop.
#[test]
fn repeated_after_a_stop() {
    repetitions(Between::Stop);
}

/// The same holds after a kill.
#[test]
fn repeated_after_a_kill() {
    repetitions(Between::Kill);
    repetitions(Between::KillInTheMiddle);
}

/// The same holds if only the log remains.
#[test]
fn repeated_after_loss_of_producer_files() {
    repetitions(Between::LostFiles);
}

/// The same holds after compaction has deleted the records.
#[test]
fn repeated_after_compaction() {
    repetitions(Between::Compaction);
}

/// If a partition has more keys than it can keep, its responses report the shorter window, and requests with forgotten
/// keys are written again.
#[test]
fn full_windows_are_reported() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let config = json!({"partitions": 1, "config": {"idempotency.window.entries": "3"}}).to_string();
    assert_eq!(send(&put("/v1/topics/t", config), node.address()).status, 201);
    let write = |n: u32| {
        send(&keyed("/v1/topics/t/records", &format!("key-{n}"), r#"{"records":[{"value":1}]}"#), node.address())
    };
    let windows: Vec<_> =
        (0..5).map(|n| write(n).header("idempotency-window").unwrap().parse::<u64>().unwrap()).collect();
    assert_eq!(windows[..3], [600, 600, 600]);
    assert!(windows[3] < 60 && windows[4] < 60, "the first key went with the fourth request: {windows:?}");
    let kept = write(4);
    let gone = write(0);
    assert_eq!((is_repeated(&kept), is_repeated(&gone)), (true, false));
    assert_eq!(
        (kept.json()["results"][0]["offset"].as_u64(), gone.json()["results"][0]["offset"].as_u64()),
        (Some(4), Some(5))
    );
    node.kill().unwrap();
}

/// A repeated request is recognized by its key after the topic's rules, or the type of its timestamps, have changed. In
/// other partitions the key does not count.
#[test]
fn duplicates_are_recognized_after_rules_change() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let address = node.address();
    let text = "x".repeat(3_000);
    let record = json!({"key": "k", "text": text, "timestamp": OF_2013});
    let envelope = keyed("/v1/topics/t/records", "key-1", &json!({"records": [record]}).to_string());
    let raw = Request::new("POST", "/v1/topics/t/raw")
        .header("idempotency-key", "key-2")
        .header("record-timestamp", OF_2013.to_string());
    let raw = raw.body(text.as_bytes().to_vec());
    let stored = batches(batch(NOBODY, &text)).header("idempotency-key", "key-3");
    let line = json!({"key": "k", "value": 1, "timestamp": OF_2013}).to_string() + "\n";
    let lines = Request::new("POST", "/v1/topics/t/records/stream").header("content-type", "application/x-ndjson");
    let lines = lines.header("idempotency-key", "key-5").body(line.repeat(9));
    let requests = [envelope, raw, stored, lines, numbered(0, 0, 2)];
    let first: Vec<_> = requests.iter().map(|request| send(request, address)).collect();
    let rules = json!({"config": {"max.message.bytes": "2048", "message.timestamp.before.max.ms": "60000", "cleanup.policy": "compact"}});
    let changed =
        Request::new("PATCH", "/v1/topics/t").header("content-type", "application/json").body(rules.to_string());
    let changed = send(&changed, address);
    assert_eq!(changed.status, 200, "{}", changed.text());
    for (request, first) in requests.iter().zip(&first) {
        let again = send(request, address);
        assert_eq!((again.status, is_repeated(&again), again.json()), (200, true, first.json()), "{}", again.text());
    }
    let other = keyed("/v1/topics/t/records", "key-4", &json!({"records": [record]}).to_string());
    assert!([413, 422].contains(&send(&other, address).status), "what was not written is held to the rules");
    let elsewhere = keyed("/v1/topics/t/partitions/0/records", "key-1", &json!({"records": [record]}).to_string());
    assert_ne!(send(&elsewhere, address).status, 200, "it is not the same request");
    let next = send(&numbered(0, 2, 1), address);
    assert_eq!(
        (next.status, next.code().as_str()),
        (422, "record-rejected"),
        "what comes next is none that was written"
    );
    assert_eq!(log_end(&node), 14);
    node.kill().unwrap();
}

/// A batch that breaks a rule is refused even if another partition has accepted the same batch earlier.
#[test]
fn rules_hold_in_each_partition() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(send(&put("/v1/topics/t", json!({"partitions": 2}).to_string()), node.address()).status, 201);
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 8);
    set.push(Timestamp::from_millis(OF_2013), Encoding::Text, None, Some(b"keyless"), [].into_iter()).unwrap();
    let mut builder = BatchBuilder::with_capacity(8);
    builder.push(&set.finish());
    let keyless = builder.finish().into_bytes().to_vec();
    let to = |partition: u32| {
        let path = format!("/v1/topics/t/partitions/{partition}/batches");
        let request = Request::new("POST", &path).header("content-type", "application/vnd.tidegate.batches");
        send(&request.header("idempotency-key", "key").body(keyless.clone()), node.address())
    };
    assert_eq!(to(0).status, 200);
    let compacted = r#"{"config":{"cleanup.policy":"compact"}}"#;
    let compacted = Request::new("PATCH", "/v1/topics/t").header("content-type", "application/json").body(compacted);
    assert_eq!(send(&compacted, node.address()).status, 200);
    assert_eq!([to(0), to(1)].map(|response| response.status), [200, 422]);
    node.kill().unwrap();
}

/// A request for a deleted topic is not written to a new topic with the same name.
#[test]
fn requests_do_not_reach_a_new_topic() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let body = r#"{"records":[{"value":1}]}"#;
    let mut slow = std::net::TcpStream::connect(node.address()).unwrap();
    let head = format!(
        "POST /v1/topics/t/records HTTP/1.1\r\nhost: localhost\r\nidempotency-key: k\r\nexpect: 100-continue\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    slow.write_all(head.as_bytes()).unwrap();
    let mut continued = [0; 25];
    // The node has found the topic when it asks for the body.
    slow.read_exact(&mut continued).unwrap();
    assert_eq!(continued, *b"HTTP/1.1 100 Continue\r\n\r\n");
    assert_eq!(send(&Request::new("DELETE", "/v1/topics/t"), node.address()).status, 204);
    make(&node, Between::Nothing);
    slow.write_all(body.as_bytes()).unwrap();
    let mut response = String::new();
    slow.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 404") && response.contains("topic-not-found"), "{response}");
    assert_eq!(log_end(&node), 0);
    node.kill().unwrap();
}

/// A key can be used again after its window, even if nothing else was written.
#[test]
fn windows_end_without_writes() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let config = json!({"partitions": 1, "config": {"idempotency.window.ms": "1000"}}).to_string();
    assert_eq!(send(&put("/v1/topics/t", config), node.address()).status, 201);
    let write = |value: u32| {
        send(&keyed("/v1/topics/t/records", "key", &json!({"records": [{"value": value}]}).to_string()), node.address())
    };
    let begun = Instant::now();
    assert_eq!(write(1).status, 200);
    until("the key is free", || write(2).status != 422);
    assert!(begun.elapsed() >= Duration::from_millis(900) && log_end(&node) == 2);
    node.kill().unwrap();
}

/// Requests of a producer that arrive out of order are written in order. If an earlier one does not arrive in time, the
/// later one is refused.
#[test]
fn early_requests_wait_for_earlier_ones() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let address = node.address();
    for round in 0..20 {
        let first = 5 * round;
        let responses: Vec<_> = std::thread::scope(|scope| {
            let sending: Vec<_> =
                (0..5).rev().map(|n| scope.spawn(move || send(&numbered(0, first + n, 1), address))).collect();
            sending.into_iter().map(|response| response.join().unwrap()).collect()
        });
        for (n, response) in (0..5).rev().zip(&responses) {
            let offset = response.json()["results"][0]["offset"].as_i64();
            assert_eq!((response.status, offset), (200, Some(first + n)), "{}", response.text());
        }
    }
    let begun = Instant::now();
    assert_eq!(send(&numbered(0, 101, 1), address).code(), "sequence-gap");
    assert!(begun.elapsed() >= Duration::from_millis(900), "it has waited for its predecessor");
    assert_eq!(log_end(&node), 100);
    node.kill().unwrap();
}

/// Binding a producer's name fences all writers with an earlier epoch, also in partitions that have not seen the new
/// one. No epoch is given out twice, even if the name was forgotten in between.
#[test]
fn binding_fences_earlier_epochs() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let bind = |address| send(&Request::new("PUT", "/v1/producers/meter-7"), address).json();
    assert_eq!(send(&numbered(0, 0, 1), node.address()).status, 200, "an unbound name needs nobody");
    assert_eq!(send(&numbered(32_767, 0, 1), node.address()).status, 200, "nor for another epoch");
    assert_eq!(send(&numbered(32_768, 0, 1), node.address()).code(), "validation-failed", "but those are given out");
    let bound = bind(node.address());
    assert_eq!((bound["name"].as_str(), bound["epoch"].as_i64()), (Some("meter-7"), Some(32_768)));
    for epoch in [0, 1, 32_767] {
        assert_eq!(
            send(&numbered(epoch, 1, 1), node.address()).code(),
            "producer-fenced",
            "whoever was there before, with epoch {epoch}"
        );
    }
    assert_eq!(send(&numbered(32_768, 0, 1), node.address()).json()["results"][0]["offset"], json!(2));
    assert_eq!(bind(node.address())["epoch"].as_i64(), Some(32_769));
    let fenced = send(&numbered(32_768, 1, 1), node.address());
    assert_eq!((fenced.code().as_str(), fenced.header("producer-epoch")), ("producer-fenced", Some("32769")));
    assert_eq!(send(&numbered(32_770, 0, 1), node.address()).code(), "validation-failed");
    node.kill().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(bind(node.address())["epoch"].as_i64(), Some(32_770), "bindings outlive a kill");
    assert_eq!(bind(node.address())["producer_id"], bound["producer_id"]);
    for _ in 0..2 {
        assert_eq!(send(&Request::new("DELETE", "/v1/producers/meter-7"), node.address()).status, 204);
    }
    let again = bind(node.address());
    assert!(again["epoch"].as_i64() == Some(32_772) && again["producer_id"] != bound["producer_id"], "{again}");
    assert_eq!(send(&numbered(32_771, 0, 1), node.address()).code(), "producer-fenced");
    node.kill().unwrap();
}

/// A request that waits for an earlier one is refused if its epoch ends meanwhile.
#[test]
fn waiting_requests_are_fenced() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let address = node.address();
    for epoch in [1, 32_768] {
        let zombie = std::thread::spawn(move || send(&numbered(epoch, 7, 1), address));
        // It waits for one second. If it arrives only after the binding, it is refused at once.
        assert_eq!(send(&Request::new("PUT", "/v1/producers/meter-7"), address).status, 200);
        assert_eq!(log_end(&node), 0);
        let response = zombie.join().unwrap();
        assert_ne!(response.status, 200, "{}", response.text());
        assert_eq!(log_end(&node), 0);
    }
    node.kill().unwrap();
}

/// A batch with a producer id that was not given out, or that belongs to a name, is refused, because it could be
/// confused with another producer's batch.
#[test]
fn unknown_producer_ids_are_refused() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, Between::Nothing);
    let write =
        |id: i64| send(&batches(batch(ProducerSequence { id, epoch: 0, sequence: 0 }, "x")), node.address()).status;
    assert_eq!([0, 1, 1 << 20, 1 << 60].map(write), [422; 4]);
    let given = send(&Request::new("POST", "/v1/producers"), node.address()).json()["producer_id"].as_i64().unwrap();
    let bound =
        send(&Request::new("PUT", "/v1/producers/meter-7"), node.address()).json()["producer_id"].as_i64().unwrap();
    assert_eq!([given, bound].map(write), [200, 422]);
    let copied = Request::new("POST", "/v1/topics/t/partitions/0/batches?producers=drop")
        .header("content-type", "application/vnd.tidegate.batches");
    assert_eq!(
        send(&copied.body(batch(ProducerSequence { id: 0, epoch: 0, sequence: 0 }, "x")), node.address()).status,
        200
    );
    assert_eq!(log_end(&node), 2);
    node.kill().unwrap();
}
