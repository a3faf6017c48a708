//! Nodes that are added, removed and replaced, and voters that have lost their data directories.

use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load::Load;
use tidegate_tests::http;
use tidegate_tests::nodes::Nodes;

use super::{call, command, must, values, write};

fn has_voters(nodes: &Nodes, node: u8, count: usize) -> Vec<Value> {
    let cluster =
        nodes.shows(node, "/v1/cluster", |cluster| cluster["voters"].as_array().unwrap().len() == count).unwrap();
    cluster["voters"].as_array().unwrap().clone()
}

/// The initial voter loses its data directory under load. It neither bootstraps another cluster nor votes, also not
/// when its vote is the only one that is missing. After `cluster replace` it votes again and has all records.
#[test]
fn a_wiped_voter_does_not_vote_until_it_is_replaced() {
    let mut nodes = Nodes::running(3).unwrap();
    let load = Load::start(&nodes, &[1, 2, 3]).unwrap();
    load.progresses(&nodes).unwrap();
    let (code, said) = command(&nodes, 2, &format!("cluster replace 1 --address {}", nodes.at.peer(3)));
    assert!(code == 1 && said.contains("node 3 runs at"), "{said}");
    nodes.wipe(1).unwrap();
    nodes.start(1).unwrap();
    nodes.logs(1, "tidegate cluster replace 1").unwrap();
    load.progresses(&nodes).unwrap();
    let leader = nodes.shows(2, "/v1/cluster", |cluster| cluster["controller"].is_u64()).unwrap()["controller"]
        .as_u64()
        .unwrap();
    let (leader, follower) = if leader == 2 { (2, 3) } else { (3, 2) };
    nodes.kill(leader).unwrap();
    nodes.logs(1, "so this node does not vote").unwrap();
    let refused = nodes.at.call(follower, "PUT", "/v1/topics/none", &json!({})).unwrap();
    assert!(["leader-unavailable", "node-lease-expired"].contains(&refused.code().as_str()), "{}", refused.text());
    for series in [
        "tidegate_raft_votes_granted_total",
        "tidegate_raft_elections_total",
        "tidegate_raft_term",
        "tidegate_raft_applied_index",
    ] {
        assert_eq!(http::metric(nodes.at.client(1), series).unwrap(), 0.0, "{series}");
    }
    nodes.start(leader).unwrap();
    assert_eq!(command(&nodes, follower, "cluster replace 1"), (0, "replaced node 1".to_owned()));
    nodes.healthy().unwrap();
    nodes.kill(2).unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/after", &json!({}));
    must(&nodes, 1, "POST", "/v1/nodes/3/drain", &Value::Null);
    load.progresses(&nodes).unwrap();
    load.check(&nodes, 1).unwrap();
}

/// Two of three voters without their data directories form no cluster, whether the third one runs or not, and say why.
#[test]
fn two_wiped_voters_refuse_to_form_a_cluster() {
    let mut nodes = Nodes::running(3).unwrap();
    nodes.kill(3).unwrap();
    for node in [1, 2] {
        nodes.wipe(node).unwrap();
    }
    let says = |nodes: &Nodes, node, words: &str| {
        let has_words = |response: &http::Answer| response.status == 503 && response.text().contains(words);
        nodes.until(words, || nodes.at.call(node, "GET", "/v1/cluster", &Value::Null).ok().filter(has_words)).unwrap();
    };
    [1, 2].into_iter().try_for_each(|node| nodes.start(node)).unwrap();
    says(
        &nodes,
        1,
        &format!(
            "node 2 at {} has an empty metadata store; {}: the connection was refused",
            nodes.at.peer(2),
            nodes.at.peer(3)
        ),
    );
    nodes.start(3).unwrap();
    for node in [1, 2] {
        says(&nodes, node, "cannot form without a majority of the voters with their data directories");
    }
    says(&nodes, 3, &format!("node 1 at {} has an empty metadata store", nodes.at.peer(1)));
    assert_eq!(nodes.log(1).matches("bootstrapped the cluster").count(), 1);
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

/// The controller can be removed too. A learner that is dead for long gets no more metadata, and joins again when it
/// returns, also with another address.
#[test]
fn the_controller_is_removed_and_a_dead_learner_returns() {
    let mut nodes = Nodes::running(3).unwrap();
    nodes.set(4, "broker.rack", "b").set(5, "process.roles", "broker").start_all().unwrap();
    let controller = nodes.healthy().unwrap();
    must(&nodes, 5, "DELETE", &format!("/v1/nodes/{controller}"), &Value::Null);
    nodes.ended(controller).unwrap();
    nodes.healthy().unwrap();
    assert!(has_voters(&nodes, 5, 3).contains(&json!(4)));
    must(&nodes, 4, "PATCH", "/v1/cluster/config", &json!({"config": {"controller.learner.timeout.ms": "1000"}}));
    nodes.kill(5).unwrap();
    nodes.shows(4, "/v1/cluster/quorum", |quorum| quorum["members"].as_array().unwrap().len() == 3).unwrap();
    must(&nodes, 4, "PATCH", "/v1/cluster/config", &json!({"reset": ["controller.learner.timeout.ms"]}));
    let client = nodes.at.client(5);
    let peer = nodes.at.peer(9);
    nodes.set(5, "listeners", &format!("CLIENT://{client},PEER://{peer}")).start(5).unwrap();
    nodes.healthy().unwrap();
    assert_eq!(must(&nodes, 4, "GET", "/v1/nodes/4", &Value::Null)["rack"], "b");
    nodes.shows(4, "/v1/nodes/5", |node| node["peer_address"] == peer.to_string()).unwrap();
}
