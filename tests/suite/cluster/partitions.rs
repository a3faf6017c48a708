//! Elections and reassignments of partitions, on real nodes.

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load::{Load, TOPIC};
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;

use super::{call, command, must, values, write};

/// Waits until partition 0 of `t` has this leader and these in-sync replicas.
#[track_caller]
fn has(nodes: &Nodes, node: u8, leader: Option<u8>, in_sync: &[u8]) {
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
    has(nodes, 1, Some(replicas[0]), replicas);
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
    let mut nodes = Nodes::running(3).unwrap();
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

    // A move to a dead node does not end. The partition has three replicas meanwhile, but a plan counts two.
    reassign(&nodes, "t", &[&[1, 3]], None);
    has(&nodes, 3, Some(1), &[1, 3]);
    nodes.kill(2).unwrap();
    nodes.shows(3, "/v1/nodes/2", |node| node["state"] == "fenced").unwrap();
    let path = reassign(&nodes, "t", &[&[1, 2]], None);
    nodes.shows(3, &path, |moved| moved["state"] == "running").unwrap();
    assert_eq!(plan(&nodes, json!({"topics": ["t"]})), expected);
}

/// A node that stops, is drained or is killed gives its partition to the first replica in sync, and gets it back on
/// request or by itself.
#[test]
fn leaders_move_and_return() {
    let mut nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PATCH", "/v1/cluster/config", &json!({"config": {"auto.leader.rebalance.enable": "false"}}));
    topic_on(&nodes, &[3, 2, 1]);
    write(&nodes, 1, "t", &json!(1));
    nodes.signal(3, Signal::TERM).unwrap();
    assert!(nodes.ended(3).unwrap().success());
    for warning in ["no controller responded in time;", "before all partitions are handed over"] {
        assert!(!nodes.log(3).contains(warning), "{}", nodes.log(3));
    }
    has(&nodes, 1, Some(2), &[2, 1]);
    let elect = json!({"kind": "preferred", "partitions": [{"topic": "t", "partition": 0}]});
    let elect =
        |nodes: &Nodes| must(nodes, 1, "POST", "/v1/leader-elections", &elect)["partitions"][0]["result"].clone();
    assert_eq!(elect(&nodes), "not-available");
    nodes.start_all().unwrap();
    assert_eq!([elect(&nodes), elect(&nodes)], ["elected", "not-needed"]);
    write(&nodes, 1, "t", &json!(2));

    assert_eq!(command(&nodes, 1, "node drain 3 --wait"), (0, "node 3 is drained and leads 0 partitions".to_owned()));
    has(&nodes, 1, Some(2), &[3, 2, 1]);
    nodes.kill(2).unwrap();
    has(&nodes, 1, Some(1), &[3, 1]);
    write(&nodes, 1, "t", &json!(3));
    must(
        &nodes,
        1,
        "PATCH",
        "/v1/cluster/config",
        &json!({"config": {"auto.leader.rebalance.enable": "true", "leader.imbalance.check.interval.seconds": "1"}}),
    );
    assert_eq!(command(&nodes, 1, "node undrain 3").0, 0);
    has(&nodes, 1, Some(3), &[3, 1]);
    assert_eq!(values(&nodes, 1, "t"), [1, 2, 3]);
}

/// A follower that cannot copy leaves the in-sync replicas although its node is online. With too few of them, writes
/// are refused. A replica that is not in sync leads only after an unclean election, which loses what it lacks.
#[test]
fn only_an_unclean_election_loses_records() {
    let mut nodes = Nodes::running(3).unwrap();
    nodes.set(4, "process.roles", "broker");
    let nowhere = format!("4@{}", nodes.at.peer(9));
    nodes.set(5, "process.roles", "broker").start_all().unwrap();
    topic_on(&nodes, &[4, 5]);
    write(&nodes, 1, "t", &json!("kept"));
    must(&nodes, 1, "PATCH", "/v1/cluster/config", &json!({"config": {"replica.lag.time.max.ms": "500"}}));
    nodes.kill(5).unwrap();
    has(&nodes, 4, Some(4), &[4]);
    let record = json!({"records": [{"value": "refused"}]});
    // This returns when the partitions of node 4 know its metadata.
    must(&nodes, 4, "PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "-1"}}));
    assert_eq!(nodes.at.call(4, "POST", "/v1/topics/t/records", &record).unwrap().code(), "not-enough-replicas");
    nodes.set(5, "peer.routes", &nowhere).start(5).unwrap();
    nodes.shows(1, "/v1/nodes/5", |node| node["state"] == "online").unwrap();
    must(&nodes, 1, "PATCH", "/v1/topics/t", &json!({"config": {"min.insync.replicas": "1"}}));
    write(&nodes, 1, "t", &json!("lost"));
    let reader = Caller::anonymous(nodes.at.client(1));
    let away = nodes.until("the stream is read", || reader.stream("").ok()).unwrap().end();
    nodes.kill(4).unwrap();
    has(&nodes, 5, None, &[]);
    assert_eq!(nodes.at.call(5, "POST", "/v1/topics/t/records", &record).unwrap().status, 503);
    assert_eq!(command(&nodes, 1, "cluster health").0, 6);
    must(&nodes, 1, "PATCH", "/v1/topics/t", &json!({"config": {"unclean.leader.election.enable": "true"}}));
    has(&nodes, 1, Some(5), &[5]);
    write(&nodes, 1, "t", &json!("new"));
    nodes.start_all().unwrap();
    must(&nodes, 1, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}));
    has(&nodes, 1, Some(4), &[4, 5]);
    assert_eq!(values(&nodes, 1, "t"), ["kept", "new"], "the old leader has removed its record too");
    let resumed = nodes.until("the stream is read", || reader.stream(&away).ok()).unwrap();
    assert!(resumed.events[0].starts_with("truncation") && resumed.events[1] == "new", "{resumed:?}");
    assert!((1..=3).any(|node| nodes.log(node).contains("unclean election")));
    // Node 5 is online and in sync, but still cannot reach node 4.
    write(&nodes, 1, "t", &json!("last"));
    has(&nodes, 1, Some(4), &[4]);
}

/// Partitions move from the nodes 1, 2, 3 to 4, 5, 6 while clients write. The old nodes remove their copies, also one
/// that is down meanwhile.
#[test]
fn partitions_move_to_other_nodes_under_load() {
    let mut nodes = Nodes::running(3).unwrap();
    let load = Load::start(&nodes, &[1, 2]).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/deleted", &json!({}));
    nodes
        .until("node 3 has the topic", || nodes.data(3).join("deleted-0/partition.metadata").exists().then_some(()))
        .unwrap();
    (4..=6).for_each(|node| _ = nodes.set(node, "process.roles", "broker"));
    nodes.start_all().unwrap();
    load.progresses(&nodes).unwrap();
    nodes.kill(3).unwrap();
    must(&nodes, 1, "DELETE", "/v1/topics/deleted", &Value::Null);
    let path = reassign(&nodes, TOPIC, &[&[4, 5, 6], &[5, 6, 4], &[6, 4, 5]], None);
    nodes.shows(2, &path, |moved| moved["state"] == "completed").unwrap();
    let topic = must(&nodes, 2, "GET", &format!("/v1/topics/{TOPIC}"), &Value::Null);
    assert_eq!(topic["partitions"][1]["replicas"], json!([5, 6, 4]));
    load.progresses(&nodes).unwrap();
    nodes.start_all().unwrap();
    (1..=3).for_each(|node| {
        [&format!("{TOPIC}-0"), "deleted-0"].into_iter().for_each(|partition| is_removed(&nodes, node, partition))
    });
    load.check(&nodes, 4).unwrap();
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
