//! All nodes report the same cluster statistics.

use serde_json::{Value, json};
use tidegate_tests::nodes::Nodes;

use super::{must, place, write};

/// Node 1 has the only replica, and node 3 serves the reader.
#[test]
fn rates_and_sizes_are_those_of_the_cluster() {
    let nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1]], &json!({}));
    let is_busy = |sample: &&Value| ["records_in", "records_out"].iter().all(|rate| sample[rate].as_f64() > Some(0.0));
    let common_sample = || {
        write(&nodes, 1, "t", &json!(1));
        must(&nodes, 3, "GET", "/v1/topics/t/partitions/0/records?offset=0&max_records=1", &Value::Null);
        let last_rates = |node| {
            let history = nodes.at.probe(node, "/v1/stats/topics/t")?;
            let sample = history["samples"].as_array()?.last().filter(is_busy)?;
            Some([sample["records_in"].clone(), sample["bytes_out"].clone()])
        };
        let rates = last_rates(1)?;
        (last_rates(2)? == rates && last_rates(3)? == rates).then_some(())
    };
    nodes.until("all nodes have the same sample", common_sample).unwrap();

    let first = &must(&nodes, 2, "GET", "/v1/stats/cluster", &Value::Null)["nodes"][0];
    assert!(first["size_bytes"].as_u64() > Some(0) && first["disk_total_bytes"].is_u64(), "{first}");
}

#[test]
fn changes_are_listed_and_topics_marked() {
    let mut nodes = Nodes::running(3).unwrap();
    let lists = |nodes: &Nodes, kind: &str, field: &str, value: Value| {
        let is_meant = |change: &Value| change["kind"] == kind && change[field] == value;
        nodes.shows(1, "/v1/stats/cluster", |stats| stats["changes"].as_array().unwrap().iter().any(is_meant)).unwrap();
    };
    must(&nodes, 2, "PUT", "/v1/topics/t", &json!({"partitions": 2}));
    lists(&nodes, "topic-created", "topic", json!("t"));
    must(&nodes, 2, "PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "-1"}}));
    lists(&nodes, "topic-changed", "topic", json!("t"));
    must(&nodes, 2, "POST", "/v1/nodes/2/drain", &Value::Null);
    lists(&nodes, "node-drained", "node_id", json!(2));

    nodes.kill(3).unwrap();
    lists(&nodes, "node-down", "node_id", json!(3));
    nodes.shows(1, "/v1/stats/topics", |page| page["items"][0]["under_replicated_partitions"] == 2).unwrap();
    must(&nodes, 2, "DELETE", "/v1/topics/t", &Value::Null);
    lists(&nodes, "topic-deleted", "topic", json!("t"));
}
