//! Each request gets the same response from a leader, a follower, and a node without a replica.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::live::{Socket, Stream};
use tidegate_tests::nodes::Nodes;

use super::{command, must};

/// A cluster with the topics `t1` to `t3`. Node 1 leads their two partitions, node 2 follows, and node 3 has no
/// replica.
fn cluster() -> Nodes {
    let mut nodes = Nodes::new(3).unwrap();
    nodes
        .set_all("auto.leader.rebalance.enable", "false")
        .set_all("broker.session.timeout.ms", "30000")
        .start_all()
        .unwrap();
    for topic in ["t1", "t2", "t3"] {
        must(&nodes, 1, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 2}));
        for replicas in [&[1][..], &[1, 2]] {
            let partitions =
                [0, 1].map(|partition| json!({"topic": topic, "partition": partition, "replicas": replicas}));
            let id =
                must(&nodes, 1, "POST", "/v1/reassignments", &json!({"partitions": partitions}))["reassignment_id"]
                    .take();
            for node in 1..=3 {
                nodes.shows(node, &format!("/v1/reassignments/{id}"), |moved| moved["state"] == "completed").unwrap();
            }
        }
    }
    nodes
}

/// Runs `work` while the nodes 1 and 2 hand all partitions to each other. A transfer begins when `work` calls its
/// argument, or after `interval`.
fn while_leaders_move(nodes: &Nodes, interval: Duration, work: impl FnOnce(&dyn Fn())) {
    let (ask, asked) = mpsc::sync_channel(0);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for replicas in [[2, 1], [1, 2]].into_iter().cycle() {
                let all = ["t1", "t2", "t3"]
                    .map(|it| [0, 1].map(|number| json!({"topic": it, "partition": number, "replicas": replicas})));
                must(nodes, 1, "POST", "/v1/reassignments", &json!({"partitions": all.as_flattened()}));
                if asked.recv_timeout(interval) == Err(RecvTimeoutError::Disconnected) {
                    break;
                }
                let has_moved = || {
                    must(nodes, 1, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}));
                    ["t1", "t2", "t3"]
                        .iter()
                        .all(|topic| load::leader(nodes.at, 3, topic, 0) == Some(replicas[0]))
                        .then_some(())
                };
                nodes.until("the leaders have moved", has_moved).unwrap();
            }
        });
        work(&move || ask.send(()).unwrap());
    });
}

/// Requests, in which `T` is the topic and `CURSOR` the last cursor; then the status, and a part of the response.
const SCRIPT: &str = r#"
POST /v1/topics/T/records {"records":[{"partition":0,"key":"a","value":1,"timestamp":1000},{"partition":1,"value":2}]} => 200 "offset":0
POST /v1/topics/T/partitions/0/records {"records":[{"key":"b","value":3,"timestamp":2000}]} idempotency-key:k => 200 "offset":1
POST /v1/topics/T/partitions/0/records {"records":[{"key":"b","value":3,"timestamp":2000}]} idempotency-key:k => 200 "offset":1
POST /v1/topics/T/partitions/0/records {"records":[{"key":"b","value":4}]} idempotency-key:k => 422 idempotency-key-reused
POST /v1/topics/T/partitions/1/records {"records":[{"value":5}]} producer-id:p producer-epoch:0 producer-seq:0 => 200 "offset":1
POST /v1/topics/T/partitions/1/records {"records":[{"value":6}]} producer-id:p producer-epoch:0 producer-seq:7 => 409 sequence-gap
POST /v1/topics/T/raw text content-type:text/plain record-partition:1 => 200 "offset":2
POST /v1/topics/T/records/stream {"partition":1,"value":7} content-type:application/x-ndjson => 200 "committed_records":1
POST /v1/topics/T/values?partition=1 8 => 200 "offset":4
POST /topics/T/partitions/1 {"records":[{"value":9}]} content-type:application/vnd.kafka.json.v2+json => 200 "offset":5
GET /v1/topics/T - => 200 "latest_offset":6
GET /v1/topics/T/partitions/0/records?offset=1 - => 200 "key":"b","value":3}],"next_offset":2
GET /v1/topics/T/partitions/0/records?timestamp=1500 - => 200 "records":[{"partition":0,"offset":1
GET /v1/topics/T/partitions/0/records?offset=9 - => 416 "latest_offset":2
GET /v1/topics/T/partitions/1/records/2 - => 200 text
GET /v1/topics/T/partitions/0/offsets?timestamp=1500 - => 200 "offset":1,"timestamp":2000
POST /v1/fetch {"partitions":[{"topic":"T","partition":0,"next_offset":2},{"topic":"T","partition":1,"next_offset":5}]} => 200 "value":9
POST /v1/topics/T/search {"filter":"value==3"} => 200 "key":"b"
GET /v1/topics/T/export.ndjson?key=a - => 200 "value":1
GET /v1/topics/T/stream?at=state&follow=false&format=ndjson - => 200 "key":"b"
GET /v1/stats/topics?contains=T - => 200 "records":8
PUT /v1/groups/g/members/m {"topics":["T"],"offset_reset":"earliest"} => 200 "partition":1,"next_offset":0
POST /v1/groups/g/members/m/poll {"cursor":"CURSOR"} => 200 "value":9
POST /v1/groups/g/members/m/heartbeat {"cursor":"CURSOR","max_wait_ms":0} => 200 "next_offset":6
POST /v1/groups/g/members/m/poll {"cursor":"CURSOR","max_wait_ms":10} => 200 "records":[]
GET /v1/groups/g - => 200 "lag_records":0
GET /v1/groups - => 200 "group_id":"g"
DELETE /v1/groups/g - => 409 group-not-empty
DELETE /v1/groups/g/members/m - => 204
POST /v1/groups/g/offsets/reset {"at":"earliest"} => 200 "expected_next_offset":6
PUT /v1/groups/g/offsets {"offsets":[{"topic":"T","partition":1,"next_offset":1}]} => 204
PUT /v1/groups/g/offsets {"offsets":[{"topic":"T","partition":1,"next_offset":99}]} => 422 out-of-range
GET /v1/stats/groups - => 200 "lag_records":5
DELETE /v1/groups/g - => 204
GET /v1/groups/g - => 404 group-not-found
POST /v1/topics/T/partitions/1/trim {"before_offset":3} => 200 "earliest_offset":3
GET /v1/topics/T/partitions/1/records?offset=2 - => 416 "reason":"trimmed"
"#;

/// All endpoints for records and groups, through each node, while leaders move. The group's coordinator is another node
/// for two of them.
#[test]
fn every_endpoint_is_answered_by_every_node() {
    let nodes = cluster();
    let mut wrong = Vec::new();
    // A request with a gap in its sequence waits for a second, and needs one leader for that long.
    while_leaders_move(&nodes, Duration::from_secs(3), |next_move| {
        for node in 1..=3 {
            let mut cursor = String::new();
            for line in
                SCRIPT.trim().replace("/T", &format!("/t{node}")).replace("\"T\"", &format!("\"t{node}\"")).lines()
            {
                let line = line.replace("=T", &format!("=t{node}")).replace("CURSOR", &cursor);
                let (sent, expected) = line.split_once(" => ").unwrap();
                let words: Vec<_> = sent.split(' ').collect();
                let request = Request::new(words[0], words[1]);
                let request = if words[2] == "-" { request } else { request.body(words[2]) };
                let headers = words[3..].iter().filter_map(|header| header.split_once(':'));
                let request = headers.fold(request, |request, (name, value)| request.header(name, value));
                let is_overview = words[0] == "GET" && words[1].matches('/').count() <= 3;
                let send = || {
                    let begun = Instant::now();
                    let response = request.send(nodes.at.client(node)).unwrap();
                    // After a second, an overview leaves out what a leader has not reported.
                    (!is_overview || begun.elapsed() < Duration::from_secs(1)).then_some(response)
                };

                next_move();
                let response = nodes.until(&line, send).unwrap();
                if response.status.to_string() != expected[..3] || !response.text().contains(expected[3..].trim()) {
                    wrong.push(format!("node {node}: {line}\n  {} {}", response.status, response.text()));
                }
                let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
                body["cursor"].as_str().inspect(|next| (*next).clone_into(&mut cursor));
            }
        }
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Bodies of 30 MiB are written once and read while leaders move: through a node without a replica, and through one
/// that leads in turns.
#[test]
#[ignore = "make test-long"]
fn large_bodies_are_forwarded() {
    let nodes = cluster();
    while_leaders_move(&nodes, Duration::from_millis(200), |next_move| {
        for (partition, node) in [(0, 3), (1, 2)] {
            let send = |request: Request| {
                next_move();
                let response = request.send(nodes.at.client(node)).unwrap();
                assert!(response.status == 200, "node {node}: {} {}", response.status, response.text());
                response
            };
            let lines = format!("{}\n", json!({"partition": partition, "value": "x".repeat(100 << 10)})).repeat(300);
            send(
                Request::new("POST", "/v1/topics/t1/records/stream")
                    .header("content-type", "application/x-ndjson")
                    .body(lines),
            );
            let path = |topic: &str, rest: &str| format!("/v1/topics/{topic}/partitions/{partition}/{rest}");
            let read = |topic: &str| {
                assert_eq!(
                    send(Request::get(&path(topic, "offsets"))).json()["latest_offset"],
                    300,
                    "{topic} through node {node}"
                );
                let mut all = Vec::new();
                let mut next = "0".to_owned();
                while next != "300" {
                    let page = send(Request::get(&path(topic, &format!("batches?offset={next}&max_bytes=33554432"))));
                    page.header("next-offset").unwrap().clone_into(&mut next);
                    all.extend(page.body);
                }
                all
            };
            let batches = read("t1");
            for (topic, rest) in [("t2", "batches?producers=drop"), ("t3", "batches?expected_offset=0")] {
                let request =
                    Request::new("POST", &path(topic, rest)).header("content-type", "application/vnd.tidegate.batches");
                assert_eq!(send(request.body(batches.clone())).json()["last_offset"], 299);
                assert!(batches.len() > 30_000_000 && read(topic).len() == batches.len());
            }
        }
    });
}

/// `Route: direct` is refused with the leader. `Metadata-Version` holds a request back until the node has that version.
#[test]
fn clients_can_demand_the_leader_and_a_version() {
    let nodes = cluster();
    let get = |node, name: &str, value: &str| -> Answer {
        Request::get("/v1/topics/t1/partitions/0/records").header(name, value).send(nodes.at.client(node)).unwrap()
    };
    let direct = get(1, "route", "direct");
    let refused = get(2, "route", "direct");
    assert_eq!((direct.status, refused.status, &refused.json()["leader"]), (200, 421, &json!(1)));
    let version: u64 = direct.header("metadata-version").unwrap().parse().unwrap();
    let statuses = [version.to_string(), (version + 1_000).to_string(), "x".to_owned()]
        .map(|it| get(3, "metadata-version", &it).status);
    assert_eq!(statuses, [200, 503, 400]);
}

/// A socket and a stream on a node without a replica go on while the leader changes. Pipelined writes keep their order.
#[test]
fn live_readers_outlast_leaders() {
    let nodes = cluster();
    let mut socket = Socket::open(nodes.at.client(3), false).unwrap();
    socket.send(&json!({"op": "hello"})).unwrap();
    let mut stream = Stream::open(nodes.at.client(3), "/v1/topics/t1/stream?at=earliest", "").unwrap();
    let mut values = Vec::new();
    for (round, leader) in (0..).zip([2, 1, 2]) {
        for value in 100 * round..100 * (round + 1) {
            socket.send(&json!({"op": "produce", "id": value, "topic": "t1", "records": [{"partition": 0, "value": value}]})).unwrap();
        }
        while values.len() < 100 * (round + 1) {
            let frame = stream.frame().unwrap();
            values.extend(frame["records"].as_array().into_iter().flatten().map(|record| record["value"].clone()));
        }
        let transferred = command(&nodes, 3, &format!("partition transfer t1 0 {leader}"));
        assert_eq!(transferred, (0, format!("node {leader} leads t1-0")));
    }
    assert_eq!(values, Vec::from_iter((0..300).map(Value::from)));
    assert!(http::metric(nodes.at.client(3), "tidegate_forwarded_requests_total").unwrap() > 0.0);
}

/// A single node grows to three, and then loses its disk. The raised topic and the offsets of a group are still there.
#[test]
fn a_grown_cluster_survives_the_loss_of_its_first_node() {
    let mut nodes = Nodes::running(1).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 4}));
    must(
        &nodes,
        1,
        "POST",
        "/v1/topics/t/partitions/3/records",
        &json!({"records": [{"value": "read"}, {"value": "unread"}]}),
    );
    let offsets = json!({"offsets": [{"topic": "t", "partition": 3, "next_offset": 1}]});
    assert_eq!(nodes.at.call(1, "PUT", "/v1/groups/g/offsets", &offsets).unwrap().status, 204);
    nodes.set(2, "broker.rack", "a").set(3, "broker.rack", "b").start_all().unwrap();
    let plan = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&plan, command(&nodes, 2, "partition move plan t --min-replicas 3 -o json").1).unwrap();
    let (code, said) = command(&nodes, 2, &format!("partition move apply {} --wait", plan.path().display()));
    assert!(code == 0 && said.contains("completed"), "{said}");
    nodes.shows(2, "/v1/topics/__consumer_offsets", |topic| topic["replication_factor"] == 3).unwrap();
    nodes.healthy().unwrap();
    nodes.wipe(1).unwrap();
    let joined = must(&nodes, 3, "PUT", "/v1/groups/g/members/m", &json!({"topics": ["t"]}));
    let poll = json!({"cursor": joined["cursor"], "max_wait_ms": 100});
    let read = || {
        must(&nodes, 2, "POST", "/v1/groups/g/members/m/poll", &poll)["records"]
            .as_array()
            .filter(|it| !it.is_empty())
            .cloned()
    };
    assert_eq!(
        Vec::from_iter(nodes.until("the group reads", read).unwrap().iter().map(|record| &record["value"])),
        ["unread"]
    );
}
