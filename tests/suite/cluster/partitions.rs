//! The requests and commands that elect leaders, move partitions and add partitions.

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::http::Request;
use tidegate_tests::nodes::Nodes;

use super::{call, command, must, values, write};

/// Waits until partition 0 of `t` has this leader and these in-sync replicas.
#[track_caller]
fn has(nodes: &Nodes, node: u8, leader: u8, in_sync: &[u8]) {
    let is_meant = |topic: &Value| {
        topic["partitions"][0]["leader"] == json!(leader)
            && topic["partitions"][0]["in_sync_replicas"] == json!(in_sync)
    };
    nodes.shows(node, "/v1/topics/t", is_meant).unwrap();
}

/// Begins to move partitions of a topic. Returns the path of the reassignment.
fn reassign(nodes: &Nodes, topic: &str, replicas: &[&[u8]], throttle: Option<u64>) -> String {
    let partitions: Vec<_> = (0..)
        .zip(replicas)
        .map(|(index, replicas)| json!({"topic": topic, "partition": index, "replicas": replicas}))
        .collect();
    let mut body = json!({"partitions": partitions});
    if let Some(throttle) = throttle {
        body["throttle_bytes_per_second"] = throttle.into();
    }
    let response = call(nodes, 1, "POST", "/v1/reassignments", &body);
    assert_eq!(response.status, 202, "{}", response.text());
    format!("/v1/{}", response.header("location").unwrap())
}

/// Creates `t` with one partition on these replicas, the first of them leading.
fn topic_on(nodes: &Nodes, replicas: &[u8]) {
    must(nodes, 1, "PUT", "/v1/topics/t", &json!({"replication_factor": replicas.len()}));
    nodes.shows(1, &reassign(nodes, "t", &[replicas], None), |moved| moved["state"] == "completed").unwrap();
    must(nodes, 1, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}));
    has(nodes, 1, replicas[0], replicas);
}

/// Waits until the directory of a partition is gone from a node.
fn is_removed(nodes: &Nodes, node: u8, partition: &str) {
    nodes
        .until(&format!("{partition} is removed"), || (!nodes.data(node).join(partition).exists()).then_some(()))
        .unwrap();
}

/// Any node plans, and a plan changes nothing. A drained node gets replicas only if the request names it.
#[test]
fn moves_are_planned_by_any_node() {
    let nodes = Nodes::running(3).unwrap();
    topic_on(&nodes, &[1, 2]);
    write(&nodes, 1, "t", &json!(1));
    let plan =
        |nodes: &Nodes, goal: Value| must(nodes, 3, "POST", "/v1/reassignments/plan", &goal)["partitions"].take();
    assert_eq!(plan(&nodes, json!({"topics": ["t", "t"]})), json!([]));

    must(&nodes, 3, "POST", "/v1/nodes/2/drain", &Value::Null);
    let size = must(&nodes, 1, "GET", "/v1/topics/t", &Value::Null)["partitions"][0]["size_bytes"].take();
    let expected = json!([{"topic": "t", "partition": 0, "from": [1, 2], "to": [1, 3], "size_bytes": size}]);
    assert_eq!(plan(&nodes, json!({"topics": ["t"]})), expected);
    assert_eq!(plan(&nodes, json!({"topics": ["t"], "nodes": [1, 2]})), json!([]));

    let (code, table) = command(&nodes, 3, "partition move plan t --nodes 1,2,3 --min-replicas 3");
    assert_eq!(code, 0, "{table}");
    assert_eq!(Vec::from_iter(table.split_whitespace()).join(" "), "TOPIC PARTITION FROM TO t 0 1,2 1,2,3");
}

/// A node that gets `SIGTERM` or is drained gives its partition to the first in-sync replica. An election returns it.
#[test]
fn a_stopped_or_drained_node_hands_over() {
    let mut nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PATCH", "/v1/cluster/config", &json!({"config": {"auto.leader.rebalance.enable": "false"}}));
    topic_on(&nodes, &[3, 2, 1]);
    write(&nodes, 1, "t", &json!(1));
    nodes.signal(3, Signal::TERM).unwrap();
    assert!(nodes.ended(3).unwrap().success());
    for warning in ["no controller responded in time;", "before all partitions are handed over"] {
        assert!(!nodes.log(3).contains(warning), "{}", nodes.log(3));
    }
    has(&nodes, 1, 2, &[2, 1]);
    let elect = json!({"kind": "preferred", "partitions": [{"topic": "t", "partition": 0}]});
    let elect =
        |nodes: &Nodes| must(nodes, 1, "POST", "/v1/leader-elections", &elect)["partitions"][0]["result"].clone();
    assert_eq!(elect(&nodes), "not-available");
    nodes.start_all().unwrap();
    assert_eq!([elect(&nodes), elect(&nodes)], ["elected", "not-needed"]);

    assert_eq!(command(&nodes, 1, "node drain 3 --wait"), (0, "node 3 is drained and leads 0 partitions".to_owned()));
    has(&nodes, 1, 2, &[3, 2, 1]);
}

/// A throttled move shows what it waits for, excludes a second one, and can be cancelled.
#[test]
fn a_throttled_move_is_cancelled() {
    let nodes = Nodes::running(2).unwrap();
    topic_on(&nodes, &[1]);
    (0..4).for_each(|n| write(&nodes, 1, "t", &json!(n.to_string().repeat(900_000))));
    // The first part takes a quarter of an hour.
    let path = reassign(&nodes, "t", &[&[2]], Some(1_024));
    let size = || std::fs::metadata(nodes.data(2).join("t-0/00000000000000000000.log")).map_or(0, |file| file.len());
    nodes.until("the first part is copied", || (size() > 0).then_some(())).unwrap();
    let again = call(
        &nodes,
        2,
        "POST",
        "/v1/reassignments",
        &json!({"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2]}]}),
    );
    assert_eq!((again.status, again.code().as_str()), (409, "reassignment-in-progress"));
    write(&nodes, 1, "t", &json!(4));
    let moving = json!([{"topic": "t", "partition": 0, "from": [1], "to": [2], "waiting_for": [2]}]);
    assert_eq!((&must(&nodes, 2, "GET", &path, &Value::Null)["moving"], size() < 2 << 20), (&moving, true));
    must(&nodes, 2, "DELETE", &path, &Value::Null);
    assert_eq!(must(&nodes, 2, "GET", &path, &Value::Null)["state"], "cancelled");
    is_removed(&nodes, 2, "t-0");
    nodes.shows(1, &reassign(&nodes, "t", &[&[2]], Some(20 << 20)), |moved| moved["state"] == "completed").unwrap();
    is_removed(&nodes, 1, "t-0");
    assert_eq!(values(&nodes, 1, "t").len(), 5);
}

/// Each request is sent again after each change, in each form of body. The records with keys spread over all
/// partitions.
#[test]
fn added_partitions_repeat_no_request() {
    let nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 2}));
    let keyed = Vec::from_iter((0..7).map(|key| json!({"key": key.to_string(), "value": 1})));
    let forms = [
        Request::json("/v1/topics/t/records", json!({"records": keyed}).to_string()),
        Request::json("/v1/topics/t/raw", "1"),
        Request::json("/v1/topics/t/values", "[1]"),
        Request::new("POST", "/v1/topics/t/values").header("content-type", "application/x-ndjson").body("1\n"),
    ];

    for (round, partitions) in (1..).zip([2, 3, 7]) {
        must(&nodes, 1, "PATCH", "/v1/topics/t", &json!({"partitions": partitions}));
        for (key, (form, request)) in
            (0..5 * round).flat_map(|key| forms.iter().enumerate().map(move |form| (key, form)))
        {
            let request = request.clone().header("idempotency-key", format!("{form}-{key}"));
            let send = || request.send(nodes.at.client(round)).ok().filter(|response| response.status == 200);
            nodes.until("it is written", send).unwrap();
        }

        let topic = must(&nodes, round, "GET", "/v1/topics/t", &Value::Null);
        let written: u64 =
            topic["partitions"].as_array().unwrap().iter().map(|it| it["latest_offset"].as_u64().unwrap()).sum();
        assert_eq!(written, 50 * u64::from(round));
    }
}
