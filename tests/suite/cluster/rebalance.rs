//! Adding or removing a node takes one command.

use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load::Load;
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;

use super::{command, must};

/// The difference between the nodes with the most and with the fewest `leaders` or `replicas`.
fn spread(nodes: &Value, field: &str) -> u64 {
    let counts = nodes["items"].as_array().unwrap().iter().map(|node| node[field].as_u64().unwrap());
    counts.clone().max().unwrap() - counts.min().unwrap()
}

#[track_caller]
fn says(nodes: &Nodes, node: u8, words: &str, code: i32, text: &str) {
    let (ended_with, said) = command(nodes, node, words);
    assert!(ended_with == code && said.contains(text), "{words}: {ended_with}: {said}");
}

/// One of the two leaving nodes is dead, and the other one gets the command.
#[test]
#[ignore = "make test-long"]
fn three_nodes_become_five_and_three_again() {
    let mut nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 12}));
    must(&nodes, 1, "PUT", "/v1/topics/idle", &json!({"partitions": 20}));
    let load = Load::start(&nodes, &[1, 2, 3]).unwrap();
    load.progresses(&nodes).unwrap();
    says(&nodes, 1, "node decommission 3", 1, "the quorum needs 3 nodes");

    nodes.set(4, "process.roles", "broker").set(5, "process.roles", "broker").start_all().unwrap();
    says(&nodes, 1, "cluster rebalance --dry-run", 0, "would move");
    assert_eq!(must(&nodes, 1, "GET", "/v1/nodes/4", &Value::Null)["replicas"], 0);
    says(&nodes, 4, "cluster rebalance", 0, "moved");
    let spread_out = must(&nodes, 4, "GET", "/v1/nodes", &Value::Null);
    assert!(spread(&spread_out, "replicas") <= 1 && spread(&spread_out, "leaders") <= 2, "{spread_out}");
    let topic = must(&nodes, 4, "GET", "/v1/topics/t", &Value::Null);
    let replicas = topic["partitions"].as_array().unwrap().iter().flat_map(|it| it["replicas"].as_array().unwrap());
    assert!(replicas.filter(|node| **node == 4).count() >= 7, "the new node lacks its share of the load: {topic}");
    load.progresses(&nodes).unwrap();

    nodes.kill(5).unwrap();
    nodes.shows(4, "/v1/nodes/5", |node| node["state"] == "fenced").unwrap();
    says(&nodes, 4, "cluster rebalance", 1, "node 5 is fenced; start it first");
    says(&nodes, 4, "node decommission 1 2 5 --no-remove", 1, "the quorum");
    says(&nodes, 4, "node decommission 4 5 --no-remove", 0, "moved");
    let kept = must(&nodes, 4, "GET", "/v1/nodes/4", &Value::Null);
    assert!(kept["state"] == "drained" && kept["replicas"] == 0, "{kept}");
    says(&nodes, 4, "node decommission 6", 3, "there is no node 6");
    // An interrupted run may have removed some of the nodes.
    says(&nodes, 4, "node decommission 4 5 6", 0, "removed node 4\nremoved node 5");
    nodes.ended(4).unwrap();
    nodes.healthy().unwrap();
    let left = nodes.shows(1, "/v1/nodes", |list| list["items"].as_array().unwrap().len() == 3).unwrap();
    assert_eq!(spread(&left, "replicas"), 0, "{left}");
    load.check(&nodes, 1).unwrap();
}

/// The throttle holds from the start. A command names what keeps it from ending, and reports no cancelled moves.
#[test]
fn a_rebalance_that_cannot_end_says_why() {
    let mut nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 24, "replication_factor": 1}));
    for partition in 0..24 {
        let records = json!({"records": [{"partition": partition, "value": "x".repeat(900_000)}]});
        must(&nodes, 1, "POST", "/v1/topics/t/records", &records);
    }
    nodes.set(4, "process.roles", "broker").start_all().unwrap();

    std::thread::scope(|scope| {
        scope.spawn(|| says(&nodes, 1, "cluster rebalance --throttle 1KiB", 1, "was cancelled"));
        let running = nodes.shows(1, "/v1/reassignments", |list| list["items"][0]["state"] == "running").unwrap();
        let id = &running["items"][0]["reassignment_id"];
        let cancel = format!("partition move cancel {id}");
        let (_, said) = after_its_first_step(&nodes, "cluster rebalance --throttle 1GiB --timeout 1s");
        let size = |stats: &Value| stats["nodes"][3]["size_bytes"].as_u64().unwrap_or(0);
        let copied = size(&nodes.shows(1, "/v1/stats/cluster", |stats| size(stats) > 0).unwrap());
        says(&nodes, 1, &cancel, 0, "");
        assert!(said.contains(&cancel), "{said}");
        assert!(copied < 5 * 900_000, "the first batches of six partitions have passed the throttle: {copied}");
    });

    says(&nodes, 1, "cluster rebalance --throttle 1GiB", 0, "moved");
    nodes.kill(4).unwrap();
    nodes.shows(1, "/v1/nodes/4", |node| node["state"] == "fenced").unwrap();
    says(&nodes, 1, "node decommission 4 --timeout 5s", 1, "no leader");
}

/// Repeats a rebalance with a short timeout until it has got far enough to report what is left. A repetition continues
/// the moves.
fn after_its_first_step(nodes: &Nodes, line: &str) -> (i32, String) {
    let run = || Some(command(nodes, 1, line)).filter(|(_, said)| said.contains("left to move"));
    nodes.until("the command says what is left to move", run).unwrap()
}

/// The earlier moves wait for the dead node, so the command replaces them.
#[test]
fn a_target_that_has_died_is_decommissioned() {
    let mut nodes = Nodes::running(3).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 4}));
    for partition in 0..4 {
        let records = json!({"records": [{"partition": partition, "value": "x".repeat(100_000)}]});
        must(&nodes, 1, "POST", "/v1/topics/t/records", &records);
    }
    nodes.set(4, "process.roles", "broker").start_all().unwrap();
    assert_eq!(after_its_first_step(&nodes, "cluster rebalance --throttle 1KiB --timeout 1s").0, 5);
    nodes.kill(4).unwrap();
    nodes.shows(1, "/v1/nodes/4", |node| node["state"] == "fenced").unwrap();
    says(&nodes, 1, "node decommission 4 --timeout 40s", 0, "removed node 4");
}

/// The plan of this user cannot empty the node, so nothing is drained.
#[test]
fn a_decommission_needs_the_permission_to_describe_all_topics() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.start_with_accounts().unwrap();
    nodes.set(4, "process.roles", "broker").set(4, "auth.required", "true").start_all().unwrap();
    let key = nodes.at.authorization.unwrap().trim_start_matches("Bearer ");
    let admin = Caller::anonymous(nodes.at.client(1)).with(key);
    admin.must("PUT", "/v1/topics/t", &json!({"partitions": 4, "replication_factor": 1})).unwrap();
    let operator = admin.user("operator", &["allow describe cluster", "allow alter cluster"]).unwrap();

    says(&nodes, 1, &format!("node decommission 4 --dry-run --token {}", operator.token), 1, "may not describe");
}
