//! Every reader gets only committed records. Most tests read the log of [`Log::fill`].

use std::io::{BufReader, Write as _};
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_client::{Client, StartPosition, Until};
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::{self, Request};
use tidegate_tests::live::{Socket, Stream};
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::Process;
use tidegate_tests::wait::until;
use tidegate_types::StoredBatches;

use super::mixed_log::{Log, PARTITION, letters, record};

pub(super) fn start(arguments: &[&str]) -> (tempfile::TempDir, Process, Log) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), arguments).unwrap();
    let log = Log::create(node.address());
    (data, node, log)
}

fn numbers<const N: usize>(object: &Value, names: [&str; N]) -> [u64; N] {
    names.map(|name| object[name].as_u64().unwrap())
}

/// The values of all pages. A page ends with its segment.
fn read_all(log: Log, isolation: &str) -> String {
    let mut read = String::new();
    let mut page = json!({"next_offset": log.get("offsets").json()["earliest_offset"]});
    while page["caught_up"] != true {
        page = log.get(&format!("records?isolation={isolation}&offset={}", page["next_offset"])).json();
        read += &letters(&page);
    }
    read
}

fn stream(log: Log, query: &str) -> Stream {
    Stream::open(log.0, &format!("/v1/topics/t/stream?{query}"), "").unwrap()
}

/// The values of all frames up to `caught_up`.
fn catch_up(mut next: impl FnMut() -> anyhow::Result<Value>) -> String {
    let mut read = String::new();
    loop {
        let frame = next().unwrap();
        match frame["op"].as_str().unwrap() {
            "records" => read += &letters(&frame),
            "caught_up" => return read,
            op => assert!(op != "gap" && op != "error", "{frame}"),
        }
    }
}

/// The values of a stream up to its end. It has no gap.
pub(super) fn streamed(log: Log, query: &str) -> String {
    let mut stream = stream(log, query);
    catch_up(|| stream.frame())
}

fn socket(log: Log) -> Socket {
    let mut socket = Socket::open(log.0, false).unwrap();
    socket.send(&json!({"op": "hello"})).unwrap();
    assert_eq!(socket.frame().unwrap()["op"], "ready");
    socket
}

fn check_fetches(log: Log) {
    for (query, wanted) in [
        ("offset=0", "abc"),
        ("offset=5", ""),
        ("at=latest", ""),
        ("tail=1", "c"),
        ("tail=2", "bc"),
        ("tail=3", "abc"),
        ("timestamp=3", "c"),
        ("timestamp=5", ""),
        ("key=1", "a"),
    ] {
        let page = log.get(&format!("records?{query}")).json();
        assert_eq!(letters(&page), wanted, "{query}");
        assert_eq!(numbers(&page, ["next_offset", "last_stable_offset", "high_watermark"]), [8, 8, 10], "{query}");
        assert_eq!(page["caught_up"], true, "{query}");
    }
    assert_eq!(log.read("offset=9"), "");
    assert_eq!(log.read("offset=1&max_records=1&max_bytes=1"), "b");
    assert_eq!(log.read("isolation=read_uncommitted"), "aXbcYod");
    assert_eq!(log.get("records?key=1").json()["stopped_by"], "end");

    for (from, isolation, wanted, next) in
        [(0, "read_committed", "abc", 8), (5, "read_committed", "", 8), (5, "read_uncommitted", "Yod", 10)]
    {
        let body = json!({"partitions": [{"topic": "t", "partition": 0, "next_offset": from}], "isolation": isolation});
        let page = log.call("POST", "/v1/fetch", &body);
        assert_eq!(letters(&page), wanted);
        assert_eq!(page["partitions"][0]["next_offset"], next);
    }

    let statuses: Vec<_> = (0..10).map(|offset| log.get(&format!("records/{offset}")).status).collect();
    assert_eq!(statuses, [200, 404, 200, 404, 200, 404, 404, 404, 416, 416]);

    let response = log.get("batches");
    assert_eq!(["next-offset", "last-stable-offset"].map(|name| response.header(name)), [Some("8"); 2]);
    let batches = StoredBatches::new(response.body.into()).map(|batch| batch.unwrap().header);
    assert_eq!(Vec::from_iter(batches.filter(|it| !it.is_control()).map(|it| it.base_offset)), [0, 2, 4]);
}

/// A page that can still grow has no tag, and other records at the same offsets have another tag.
fn check_tags(log: Log) {
    assert_eq!(log.get("records").header("etag"), None);

    let [one, other] = ["read_committed", "read_uncommitted"]
        .map(|isolation| log.get(&format!("records?key=2&max_records=1&isolation={isolation}")));
    assert_eq!(one.header("next-offset"), other.header("next-offset"));
    assert_ne!(one.header("etag").unwrap(), other.header("etag").unwrap());
}

fn check_offsets(log: Log) {
    let topic = http::get(log.0, "/v1/topics/t").unwrap().json();
    for described in [&log.get("offsets").json(), &topic["partitions"][0]] {
        assert_eq!(numbers(described, ["records_end", "last_stable_offset", "latest_offset"]), [5, 8, 10]);
    }

    let queries = ["at=latest", "at=max_timestamp", "timestamp=1", "timestamp=3", "timestamp=5", "timestamp=1000"];
    let found = queries.map(|query| log.get(&format!("offsets?{query}")).json()["offset"].as_u64());
    assert_eq!(found, [Some(8), Some(4), Some(2), Some(4), None, None]);
}

fn check_searches(log: Log) {
    for (mut body, wanted) in [
        (json!({}), "abc"),
        (json!({"order": "newest"}), "cba"),
        (json!({"from_timestamp": 1}), "bc"),
        (json!({"from_timestamp": 1, "isolation": "read_uncommitted"}), "XbcYod"),
    ] {
        let mut found = String::new();
        while body["ranges"] != json!([]) {
            let page = log.call("POST", "/v1/topics/t/search", &body);
            found += &letters(&page);
            body["ranges"] = page["ranges"].clone();
        }
        assert_eq!(found, wanted);
    }

    let exported = http::get(log.0, "/v1/topics/t/export.ndjson").unwrap().text();
    let records: Vec<Value> = exported.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(letters(&json!({"records": records})), "abc");
}

fn check_streams(log: Log, group: &str) {
    assert_eq!(["at=earliest", "at=state", "tail=1", "offset=5"].map(|it| streamed(log, it)), ["abc", "ac", "c", ""]);

    let mut member = socket(log);
    let join =
        json!({"op": "join", "sub": 1, "group": group, "member_id": "m", "topics": ["t"], "offset_reset": "earliest"});
    member.send(&join).unwrap();
    assert_eq!(catch_up(|| member.frame()), "abc");
}

fn check_groups(log: Log, group: &str) {
    let path = format!("/v1/groups/{group}");
    let lag = || http::get(log.0, &format!("{path}/lag")).unwrap().json()["partitions"][0].clone();
    for (field, value, next, unread) in [
        ("at", json!("latest"), 8, 0),
        ("offset", json!(10), 8, 0),
        ("offset", json!(5), 5, 0),
        ("tail", json!(1), 4, 1),
        ("offset", json!(1), 1, 4),
    ] {
        log.call("POST", &format!("{path}/offsets/reset"), &json!({"topics": ["t"], field: value, "dry_run": false}));
        assert_eq!(numbers(&lag(), ["next_offset", "lag_records"]), [next, unread], "{field} {value}");
    }

    let joined = log.call("PUT", &format!("{path}/members/m"), &json!({"topics": ["t"]}));
    let poll = |last: &Value| {
        log.call("POST", &format!("{path}/members/m/poll"), &json!({"cursor": last["cursor"], "max_wait_ms": 0}))
    };
    let polled = poll(&joined);
    assert_eq!(letters(&polled), "bc");
    assert_eq!(letters(&poll(&polled)), "");
    assert_eq!(numbers(&lag(), ["next_offset", "latest_offset", "lag_records"]), [8, 8, 0]);

    let new = log.call("PUT", &format!("{path}-new/members/m"), &json!({"topics": ["t"], "offset_reset": "latest"}));
    assert_eq!(new["assignment"][0]["next_offset"], 8);
}

fn check_all(log: Log, name: &str) {
    check_fetches(log);
    check_tags(log);
    check_offsets(log);
    check_searches(log);
    check_streams(log, &format!("socket-{name}"));
    check_groups(log, &format!("poll-{name}"));
}

/// Readers end before the open transaction. A restart aborts it, and keeps the earlier outcomes.
#[test]
fn on_one_node_and_after_a_restart() {
    let (data, mut node, log) = start(&[]);
    log.fill();
    check_all(log, "one");

    node.restart(data.path()).unwrap();
    let log = Log(node.address());
    node.until("the transaction is aborted", || log.get("offsets").json()["last_stable_offset"] == 11);
    assert_eq!([log.read(""), log.read("tail=2"), streamed(log, "at=state")], ["abcd", "cd", "acd"]);
}

/// The leader, a follower and a node without a replica give the same responses. Each wakes its readers at a commit, and
/// has the records of a commit that was reported as visible.
#[test]
fn through_each_node() {
    let nodes = Nodes::running(3).unwrap();
    let logs = [1, 2, 3].map(|node| Log(nodes.at.client(node)));
    let topic = json!({"partitions": 1, "replication_factor": 2, "config": {"retention.ms": "-1"}});
    logs[0].call("PUT", "/v1/topics/t", &topic);
    let open = logs[0].fill();
    for (index, log) in logs.into_iter().enumerate() {
        check_all(log, &index.to_string());
    }

    let waiting = logs.map(|log| {
        let mut stream = stream(log, "at=latest");
        catch_up(|| stream.frame());
        (stream, std::thread::spawn(move || log.read("offset=5&max_wait_ms=20000")))
    });
    logs[1].commit(&open, 1);
    for (mut stream, fetch) in waiting {
        assert_eq!([letters(&stream.frame().unwrap()), fetch.join().unwrap()], ["od", "od"]);
    }

    let mut visible = 0;
    for round in 0..12 {
        let text = round.to_string();
        let body = json!({"produce": [{"topic": "t", "records": [{"text": text}]}]});
        if logs[round % 3].call("POST", "/v1/transactions/execute", &body)["visible"] == true {
            assert_eq!(logs.map(|log| log.read("tail=1")), [text.as_str(); 3]);
            visible += 1;
        }
    }
    assert!(visible > 0);
}

/// The Rust consumer and the commands count records from the end, and end without a wait.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_and_commands() {
    let (_data, node, log) = start(&[]);
    log.fill();

    let client = Client::new(&node.url()).unwrap();
    for (from, until, is_snapshot, wanted) in [
        (StartPosition::Earliest, Until::Latest, false, &[0, 2, 4][..]),
        (StartPosition::Tail(2), Until::Never, true, &[2, 4]),
        (StartPosition::Offset(5), Until::Latest, false, &[]),
        (StartPosition::Offset(5), Until::Offset(10), true, &[]),
    ] {
        let builder = client.consumer().snapshot(is_snapshot).max_wait(Duration::from_secs(50));
        let mut consumer = builder.partition_between("t", 0, from, until).build().await.unwrap();
        let mut offsets = Vec::new();
        while let Some(batch) = tokio::time::timeout(Duration::from_secs(25), consumer.next()).await.unwrap().unwrap() {
            offsets.extend(batch.iter().map(|record| record.offset.get()));
        }
        assert_eq!(offsets, wanted, "{from:?} {until:?}");
    }

    for (command, wanted) in
        [("consume t --from start", "a\nb\nc"), ("consume t --from -3 --until -1", "a\nb"), ("tail t -n 1", "c")]
    {
        let (code, out, err) = log.run(&Vec::from_iter(command.split(' ')));
        assert_eq!((code, out.as_str()), (Some(0), wanted), "{command}: {err}");
    }
}

/// The age of a lag is the age of the next record, also behind more old markers than one small read passes.
#[test]
fn markers_have_no_age() {
    let (_data, _node, log) = start(&[]);
    for _ in 0..66 {
        log.call("POST", &format!("{}/abort", log.begin(&record("1", "X", 1))), &json!({}));
    }
    log.produce(&json!([{"text": "new"}]));
    until("all transactions have ended", || log.read("tail=1") == "new");

    log.call("POST", "/v1/groups/g/offsets/reset", &json!({"topics": ["t"], "at": "earliest", "dry_run": false}));
    let lag = http::get(log.0, "/v1/groups/g/lag").unwrap().json();
    assert!(lag["partitions"][0]["lag_seconds"].as_f64().is_some_and(|age| age < 3_600.0), "{lag}");
}

/// A repeated produce gets its first response, although an open transaction hides its record.
#[test]
fn a_repeated_produce_has_its_timestamps() {
    let (_data, _node, log) = start(&[]);
    log.begin(&record("1", "o", 1));

    let request = Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#).header("idempotency-key", "k");
    let first = request.send(log.0).unwrap().json();
    assert!(first["results"][0]["timestamp"].is_u64(), "{first}");
    assert_eq!(request.send(log.0).unwrap().json()["results"], first["results"]);
}

/// Retention and trims remove all records before an open transaction, and none of its own.
#[test]
fn deletions_stop_at_an_open_transaction() {
    let (_data, _node, log) = start(&["--set", "log.retention.check.interval.ms=10"]);
    log.call("PATCH", "/v1/topics/t", &json!({"config": {"segment.bytes": "1048576"}}));
    // Each record takes a segment.
    let large = |text| json!([{"key": "k", "text": format!("{text}{}", " ".repeat(600_000)), "timestamp": 1}]);
    log.produce(&large("a"));
    let open = log.begin(&large("o"));
    log.step(&open, 1, &large("p"));

    let earliest = || log.get("offsets").json()["earliest_offset"].clone();
    log.call("PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "1"}}));
    until("retention has run", || earliest() != 0);
    log.call("PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "-1"}}));
    assert_eq!(log.send("POST", &format!("{PARTITION}/trim"), &json!({"before_offset": 2})).status, 409);

    log.commit(&open, 2);
    assert_eq!(read_all(log, "read_committed").replace(' ', ""), "op");
}

/// Compaction removes aborted records. Neither they nor the records of an open transaction replace a key.
#[test]
fn compaction_keeps_committed_values() {
    let (_data, _node, log) = start(&["--set", "log.cleaner.backoff.ms=10"]);
    log.call("PATCH", "/v1/topics/t", &json!({"config": {"segment.ms": "1"}}));
    let open = log.fill();

    let config = json!({"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0", "max.compaction.lag.ms": "1"});
    log.call("PATCH", "/v1/topics/t", &json!({"config": config}));
    until("the log is compacted", || !read_all(log, "read_uncommitted").contains(['X', 'b']));
    assert_eq!([read_all(log, "read_committed"), streamed(log, "at=state")], ["ac", "ac"]);

    log.commit(&open, 1);
    until("the commit has replaced its key", || read_all(log, "read_committed") == "aod");
    assert_eq!(streamed(log, "at=state"), "aod");
}

/// At its deadline a transaction releases the readers, and a later commit fails.
#[test]
fn a_deadline_releases_readers() {
    let (_data, _node, log) = start(&[]);
    log.abort(&log.begin(&record("1", "X", 1)));
    let begun = log.call("POST", "/v1/transactions", &json!({"timeout_ms": 2_000}));
    let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
    log.step(&path, 0, &record("1", "Y", 1));
    log.produce(&record("1", "a", 1));

    assert_eq!(log.read("max_wait_ms=20000"), "a");
    assert_eq!(log.send("POST", &format!("{path}/commit"), &json!({"steps": 1})).code(), "transaction-aborted");
    assert_eq!(log.read(""), "a");
}

/// Each way to produce to one partition checks `expected_offset`, and a repeated request is no mismatch.
#[test]
fn plain_produces_have_conditions() {
    const BODY: &str = r#"{"records":[{"value":1}]}"#;
    let (_data, _node, log) = start(&[]);
    let request = |rest: &str| Request::json(&format!("/v1/topics/t/{rest}"), BODY);
    let code = |rest: &str| request(rest).send(log.0).unwrap().code();

    for (end, route) in ["partitions/0/records?", "raw?partition=0&", "values?partition=0&"].into_iter().enumerate() {
        let target = |expected: usize| format!("{route}expected_offset={expected}");
        let keyed =
            |expected| request(&target(expected)).header("idempotency-key", end.to_string()).send(log.0).unwrap();
        assert_eq!([end + 1, end, end].map(|expected| keyed(expected).status), [409, 200, 200], "{route}");

        let stale = request(&target(end)).send(log.0).unwrap();
        assert_eq!(stale.code(), "offset-mismatch");
        assert_eq!(stale.json()["records_end"], end + 1);
        assert_eq!(code(&format!("{}&acks=none", target(end + 1))), "validation-failed");
        assert_eq!(code(&target(1 << 53)), "validation-failed");
    }
    assert_eq!(
        ["raw", "values", "records", "records/stream"].map(|route| code(&format!("{route}?expected_offset=3"))),
        ["validation-failed", "validation-failed", "unknown-parameter", "unknown-parameter"]
    );

    let mut socket = socket(log);
    let records = record("1", "a", 1);
    let mut produce = || {
        let frame =
            json!({"op": "produce", "id": 1, "topic": "t", "partition": 0, "expected_offset": 3, "records": records});
        socket.send(&frame).unwrap();
        socket.frame().unwrap()
    };
    let open = log.begin(&records);
    assert_eq!(produce()["problem"]["code"], "transaction-conflict");
    log.abort(&open);
    assert_eq!(produce()["results"][0]["offset"], 5);
    assert_eq!(produce()["problem"]["code"], "offset-mismatch");
}

/// Small batches between aborted ones are copied together, and large ones still leave by `sendfile`. Both ways give the
/// stored bytes.
#[test]
fn scattered_batches_are_sent_from_memory() {
    let (_data, node, log) = start(&[]);
    // Some gaps and batches are longer than one read.
    let sizes = [[1; 2]; 20].into_iter().chain([[200_000, 1], [1, 300_000], [1, 1]]).chain([[1, 60_000]; 6]);
    for [aborted, kept] in sizes {
        log.abort(&log.begin(&record("1", &"X".repeat(aborted), 0)));
        log.produce(&record("1", &"a".repeat(kept), 0));
    }

    for (offset, path) in [(0, "copy"), (69, "sendfile")] {
        let all = log.get(&format!("batches?offset={offset}&isolation=read_uncommitted")).body;
        let batches = StoredBatches::new(all.into()).map(Result::unwrap);
        let kept = batches.filter(|batch| batch.header.is_control() || !batch.header.is_transactional());
        let wanted = Vec::from_iter(kept.map(|batch| batch.bytes().to_vec())).concat();

        let copied = || http::metric(node.address(), "tidegate_fetch_bytes_total{path=\"copy\"}").unwrap();
        let before = copied();
        let response = log.get(&format!("batches?offset={offset}"));
        assert_eq!(response.header("next-offset"), Some("87"));
        assert!(response.body == wanted, "{path}: {} of {} bytes", response.body.len(), wanted.len());
        assert_eq!(copied() > before, path == "copy", "{path}");
    }
}

/// Status 404 says that the offset will never have a record. About one round in 2,000 meets the moment in which the
/// record becomes readable.
#[test]
#[ignore = "make test-long"]
fn a_record_that_arrives_during_its_read_is_not_called_missing() {
    let (_data, node, _) = start(&[]);
    let address = node.address();
    let unsynced = json!({"partitions": 1, "config": {"durability": "replicated"}});
    Caller::anonymous(address).must("PUT", "/v1/topics/race", &unsynced).unwrap();

    let path = "/v1/topics/race/partitions/0/records";
    let kept_alive =
        |request: Request| String::from_utf8(request.bytes(address)).unwrap().replace("connection: close\r\n", "");
    let write = kept_alive(Request::json(path, r#"{"records":[{"value":1}]}"#));

    let mut connections = [(); 5].map(|()| BufReader::new(http::connect(address).unwrap()));
    for offset in 0..10_000 {
        let read = kept_alive(Request::get(&format!("{path}/{offset}")));
        for (connection, request) in connections.iter_mut().zip([&write, &read, &read, &read, &read]) {
            connection.get_mut().write_all(request.as_bytes()).unwrap();
        }

        let statuses = connections.each_mut().map(|connection| http::read_answer(connection, false).unwrap().status);
        assert!(statuses.iter().all(|status| [200, 416].contains(status)), "offset {offset}: {statuses:?}");
    }
}
