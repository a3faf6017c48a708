//! Tests on clusters of real processes, and the helpers that all cluster tests share.

mod any_node;
mod dev;
mod health;
mod histories;
mod joins;
mod members;
mod node_lease;
mod partitions;
mod power_cuts;
mod quorum_repair;
mod rebalance;
mod replicas;
mod restores;
mod stale_voters;
mod stats;
mod unknown_end;

use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::http::Answer;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process;

/// Sends a request, and again while the cluster has no controller: a busy machine can cause an election at any time.
#[track_caller]
fn call(nodes: &Nodes, node: u8, method: &str, target: &str, body: &Value) -> Answer {
    let is_decided = |response: &Answer| {
        !["leader-unavailable", "metadata-unavailable", "node-lease-expired", "starting"]
            .contains(&response.code().as_str())
    };
    nodes.until(target, || nodes.at.call(node, method, target, body).ok().filter(is_decided)).unwrap()
}

/// As [`call`], for a request that must succeed.
#[track_caller]
fn must(nodes: &Nodes, node: u8, method: &str, target: &str, body: &Value) -> Value {
    let response = call(nodes, node, method, target, body);
    assert!(response.status < 300, "{method} {target}: {}", response.text());
    response.json()
}

/// Runs a command against a node, and again while the cluster has no controller. Returns the exit code and all output.
fn command(nodes: &Nodes, node: u8, words: &str) -> (i32, String) {
    let server = format!("http://{}", nodes.at.client(node));
    let arguments: Vec<_> = words.split(' ').chain(["--server", &server]).collect();
    // A command prints this line if an election delays the response.
    let waiting = format!("still waiting for {server}");
    let run = || {
        process::run(&arguments)
            .ok()
            .map(|(code, out, err)| (code.unwrap_or(-1), out + err.replace(&waiting, "").trim_start()))
    };
    nodes
        .until(words, || {
            run().filter(|(_, said)| {
                !["no controller that", "did not respond", "quorum did not complete", "(node-lease-expired)"]
                    .iter()
                    .any(|words| said.contains(words))
            })
        })
        .unwrap()
}

/// Writes a record to the leader of partition 0, until it is acknowledged.
#[track_caller]
fn write(nodes: &Nodes, node: u8, topic: &str, value: &Value) {
    let target = format!("/v1/topics/{topic}/partitions/0/records");
    let body = json!({"records": [{"value": value}]});
    let write = || nodes.at.call(load::leader(nodes.at, node, topic, 0)?, "POST", &target, &body).ok();
    nodes.until(&target, || write().filter(|response| response.status == 200)).unwrap();
}

/// The values of partition 0. A write that was repeated counts once.
fn values(nodes: &Nodes, node: u8, topic: &str) -> Vec<Value> {
    let mut values: Vec<_> = load::read(nodes, node, topic, 0).unwrap().into_iter().map(|(_, value)| value).collect();
    values.dedup();
    values
}

/// Creates a topic whose partitions have these replicas, and waits until the first of each leads.
#[track_caller]
pub(crate) fn place(nodes: &Nodes, topic: &str, partitions: &[&[u8]], config: &Value) {
    let node = partitions[0][0];
    let new = json!({"partitions": partitions.len(), "replication_factor": partitions[0].len(), "config": config});
    must(nodes, node, "PUT", &format!("/v1/topics/{topic}"), &new);
    shift(nodes, topic, partitions);
}

/// Gives the partitions of a topic these replicas, and waits until the first of each leads.
#[track_caller]
fn shift(nodes: &Nodes, topic: &str, partitions: &[&[u8]]) {
    let node = partitions[0][0];
    let moves: Vec<_> =
        partitions.iter().enumerate().map(|(n, to)| json!({"topic": topic, "partition": n, "replicas": to})).collect();
    must(nodes, node, "POST", "/v1/reassignments", &json!({"partitions": moves}));

    let is_placed = |(state, replicas): (&Value, &&[u8])| {
        let is_whole = state["in_sync_replicas"].as_array().is_some_and(|in_sync| in_sync.len() == replicas.len());
        is_whole && state["replicas"] == json!(replicas) && state["leader"] == replicas[0]
    };
    let probe = || {
        must(nodes, node, "POST", "/v1/leader-elections", &json!({"kind": "preferred"}));
        nodes.at.probe(node, &format!("/v1/topics/{topic}"))?["partitions"]
            .as_array()?
            .iter()
            .zip(partitions)
            .all(is_placed)
            .then_some(())
    };
    nodes.until("the replicas are in their places", probe).unwrap();
}

/// Waits until a node shows a fault with this code, and returns it.
#[track_caller]
fn fault(nodes: &Nodes, node: u8, code: &str) -> Value {
    let probe = || {
        nodes.at.probe(node, "/v1/cluster")?["health"]["faults"]
            .as_array()?
            .iter()
            .find(|fault| fault["code"] == code)
            .cloned()
    };
    nodes.until(&format!("node {node} shows the fault {code}"), probe).unwrap()
}

/// The other two of three nodes.
fn others(node: u8) -> [u8; 2] {
    [node % 3 + 1, (node + 1) % 3 + 1]
}
