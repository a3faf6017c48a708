//! A node loses the files of a partition's only replica.

use std::fs;

use serde_json::{Value, json};
use tidegate_tests::nodes::Nodes;

use super::{place, write};

/// Neither the journal nor a saved offset shows that the logs had a record.
#[test]
fn a_lost_only_replica_does_not_begin_again() {
    const TOPICS: [&str; 2] = ["removed", "emptied"];
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("journal.bytes", "0").start_all().unwrap();
    TOPICS.iter().for_each(|topic| place(&nodes, topic, &[&[3]], &json!({})));
    TOPICS.iter().for_each(|topic| write(&nodes, 3, topic, &json!(0)));

    nodes.kill(3).unwrap();
    fs::remove_dir_all(nodes.data(3).join("removed-0")).unwrap();
    fs::write(nodes.data(3).join("emptied-0/00000000000000000000.log"), "").unwrap();
    nodes.start(3).unwrap();
    nodes.shows(3, "/readyz", |_| true).unwrap();

    for topic in TOPICS {
        let target = format!("/v1/topics/{topic}/partitions/0/records?timeout_ms=300");
        let response = nodes.at.call(3, "POST", &target, &json!({"records": [{"value": 1}]})).unwrap();
        assert!(response.status >= 500, "{topic}: {}", response.text());
    }
    let has_fault = |cluster: &Value, topic: &str, code: &str| {
        cluster["health"]["faults"]
            .as_array()
            .is_some_and(|faults| faults.iter().any(|it| it["topic"] == topic && it["code"] == code))
    };
    nodes
        .shows(3, "/v1/cluster", |it| {
            has_fault(it, "removed", "no-leader") && has_fault(it, "emptied", "partition-offline")
        })
        .unwrap();
}
