//! Nodes that are added and removed, have different roles, or change their address.

use serde_json::{Value, json};
use tidegate_tests::http;
use tidegate_tests::nodes::Nodes;

use super::{call, command, must, values, write};

fn has_voters(nodes: &Nodes, node: u8, count: usize) -> Vec<Value> {
    let cluster =
        nodes.shows(node, "/v1/cluster", |cluster| cluster["voters"].as_array().unwrap().len() == count).unwrap();
    cluster["voters"].as_array().unwrap().clone()
}

/// A single node with data grows to three voters, by `cluster add` and by the secret, then to five, and shrinks again.
/// Internal topics get more replicas by themselves; other topics are named.
#[test]
fn one_voter_grows_to_five_and_shrinks() {
    let mut nodes = Nodes::running(1).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({}));
    write(&nodes, 1, "t", &json!(1));
    must(&nodes, 1, "PUT", "/v1/groups/g/members/m", &json!({"topics": ["t"]}));
    nodes.set(2, "controller.quorum.auto.join.enable", "false").start(2).unwrap();
    nodes.logs(2, &format!("tidegate cluster add {}", nodes.at.peer(2))).unwrap();
    assert_eq!(command(&nodes, 1, &format!("cluster add {}", nodes.at.peer(2))), (0, "added node 2".to_owned()));
    nodes.healthy().unwrap();
    assert_eq!(has_voters(&nodes, 2, 1), [1], "two voters are no better than one");
    nodes.set(3, "process.roles", "controller").set(4, "process.roles", "broker").start_all().unwrap();
    assert_eq!(has_voters(&nodes, 4, 3), [1, 2, 3]);
    let offsets = nodes.shows(4, "/v1/topics/__consumer_offsets", |topic| topic["replication_factor"] == 3).unwrap();
    assert!(
        offsets["partitions"]
            .as_array()
            .unwrap()
            .iter()
            .all(|partition| !partition["replicas"].as_array().unwrap().contains(&json!(3)))
    );
    assert!(command(&nodes, 4, "cluster status").1.ends_with("topics with fewer replicas than the default: t"));
    // `--exit-when-healthy` runs the same loop as `--watch`.
    for words in ["cluster health", "cluster health --exit-when-healthy --timeout 20s"] {
        let said = command(&nodes, 4, words).1;
        assert!(said.contains("warning: topics with fewer replicas than the default: t;"), "{said}");
    }
    http::await_metric(nodes.at.client(4), "tidegate_cluster_topics_below_default_replication", 1).unwrap();

    for (node, words) in [(3, "no other node can take its place"), (4, "move them to other nodes first")] {
        let refused = call(&nodes, 2, "DELETE", &format!("/v1/nodes/{node}"), &Value::Null);
        assert!(refused.code() == "cluster-change-refused" && refused.text().contains(words), "{}", refused.text());
    }
    nodes.set(5, "process.roles", "controller").set(6, "process.roles", "controller").start_all().unwrap();
    assert_eq!(has_voters(&nodes, 6, 3), [1, 2, 3], "further nodes are learners");
    for size in [5, 3] {
        must(
            &nodes,
            4,
            "PATCH",
            "/v1/cluster/config",
            &json!({"config": {"controller.quorum.size": size.to_string()}}),
        );
        assert!(!has_voters(&nodes, 4, size).contains(&json!(4)), "a broker does not vote");
    }
    assert_eq!(command(&nodes, 4, "cluster remove 3"), (0, "removed node 3".to_owned()));
    assert!(
        !nodes.ended(3).unwrap().success() && nodes.log(3).contains("node 3 was removed from the cluster"),
        "{}",
        nodes.log(3)
    );
    nodes.healthy().unwrap();
    assert!(!has_voters(&nodes, 4, 3).contains(&json!(3)));
    assert_eq!(values(&nodes, 4, "t"), [1]);
}

/// A learner that is dead for long gets no more metadata, and joins again when it returns, also with another address.
#[test]
fn a_dead_learner_returns_with_another_address() {
    let mut nodes = Nodes::running(3).unwrap();
    nodes.set(4, "broker.rack", "b").set(4, "process.roles", "broker").start_all().unwrap();
    must(&nodes, 1, "PATCH", "/v1/cluster/config", &json!({"config": {"controller.learner.timeout.ms": "1000"}}));
    nodes.kill(4).unwrap();
    nodes.shows(1, "/v1/cluster/quorum", |quorum| quorum["members"].as_array().unwrap().len() == 3).unwrap();
    must(&nodes, 1, "PATCH", "/v1/cluster/config", &json!({"reset": ["controller.learner.timeout.ms"]}));

    let client = nodes.at.client(4);
    let peer = nodes.at.peer(9);
    nodes.set(4, "listeners", &format!("CLIENT://{client},PEER://{peer}")).start(4).unwrap();
    nodes.healthy().unwrap();
    let node = nodes.shows(1, "/v1/nodes/4", |node| node["peer_address"] == peer.to_string()).unwrap();
    assert_eq!(node["rack"], "b");
}
