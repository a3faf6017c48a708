//! A group whose coordinator moves.

use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::nodes::Nodes;
use tidegate_types::GroupId;

use super::{call, must, write};

/// The next coordinator removes an idle member after its session timeout, and keeps one that is processing records.
/// Then each node can delete the offsets of the topic that nobody reads.
#[test]
fn the_next_coordinator_removes_only_the_dead_member() {
    let mut nodes = Nodes::running(3).unwrap();
    for topic in ["busy", "idle"] {
        must(&nodes, 1, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": 1}));
    }
    write(&nodes, 1, "busy", &json!(1));
    must(
        &nodes,
        1,
        "POST",
        "/v1/groups/g/offsets/reset",
        &json!({"topics": ["busy"], "at": "earliest", "dry_run": false}),
    );
    let partition = GroupId::new("g").unwrap().partition(50);
    let coordinator =
        nodes.until("a coordinator", || load::leader(nodes.at, 1, "__consumer_offsets", partition.into())).unwrap();

    let join = |name: &str| {
        must(
            &nodes,
            coordinator,
            "PUT",
            &format!("/v1/groups/g/members/{name}"),
            &json!({"topics": [name], "session_timeout_ms": 6_000}),
        )
    };
    let polled =
        must(&nodes, coordinator, "POST", "/v1/groups/g/members/busy/poll", &json!({"cursor": join("busy")["cursor"]}));
    assert_eq!(polled["records"][0]["value"], 1);
    join("idle");
    nodes.kill(coordinator).unwrap();

    for node in (1..=3).filter(|node| *node != coordinator) {
        let group = nodes
            .shows(node, "/v1/groups/g", |group| group["members"].as_array().is_some_and(|all| all.len() < 2))
            .unwrap();
        assert_eq!(group["members"][0]["member_id"], "busy");
        assert_eq!(
            call(&nodes, node, "DELETE", "/v1/groups/g/offsets?topic=busy", &Value::Null).code(),
            "group-not-empty"
        );
        must(&nodes, node, "DELETE", "/v1/groups/g/offsets?topic=idle", &Value::Null);
    }
}
