//! Nodes and unauthorized peers that must be prevented from joining a cluster.

use std::io::{Read, Write};

use serde_json::{Value, json};
use tidegate_tests::http::{self, Request};
use tidegate_tests::nodes::Nodes;

use super::{call, command};

/// Starts a node with one wrong key. It must end with these words.
fn is_refused(nodes: &mut Nodes, node: u8, (key, value): (&str, &str), words: &str) {
    nodes.set(node, key, value).start(node).unwrap();
    assert_eq!(nodes.ended(node).unwrap().code(), Some(1), "{key}");
    assert!(nodes.log(node).contains(words), "{}", nodes.log(node));
}

/// A node with another cluster id, another secret, the id of a running node, or the data of another cluster ends, and
/// says why.
#[test]
fn wrong_nodes_do_not_join() {
    let mut nodes = Nodes::running(3).unwrap();
    let other = "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60";
    is_refused(
        &mut nodes,
        4,
        ("cluster.id", other),
        &format!("node 4 belongs to cluster {other}, but this is cluster"),
    );
    is_refused(
        &mut nodes,
        5,
        ("cluster.secret", "another secret than theirs"),
        "the nodes have different values of cluster.secret",
    );
    is_refused(&mut nodes, 6, ("cluster.secret", ""), "the nodes have different values of cluster.secret");
    let in_use = format!("node.id 2 is in use: another node with this id runs at {}", nodes.at.peer(2));
    let client = nodes.at.client(1);
    is_refused(&mut nodes, 7, ("node.id", "2"), &in_use);
    is_refused(
        &mut nodes,
        8,
        ("controller.quorum.bootstrap.servers", &client.to_string()),
        "this is not a peer listener",
    );

    nodes.set(9, "controller.quorum.bootstrap.servers", "").start(9).unwrap();
    nodes.shows(9, "/readyz", |_| true).unwrap();
    let (code, said) = command(&nodes, 2, &format!("cluster add {}", nodes.at.peer(9)));
    assert!(code == 1 && said.contains("node 9 belongs to cluster"), "{said}");
    nodes.kill(9).unwrap();
    is_refused(&mut nodes, 9, ("cluster.id", other), "but the data directory belongs to cluster");
    let (code, said) = command(&nodes, 2, &format!("cluster replace 1 --address {}", nodes.at.peer(3)));
    assert!(code == 1 && said.contains("node 3 runs at"), "{said}");
    let nobody = call(&nodes, 3, "POST", "/v1/nodes", &json!({"peer_address": nodes.at.peer(10).to_string()}));
    assert!(nobody.status == 409 && nobody.text().contains("no node answers"), "{}", nobody.text());
    nodes.healthy().unwrap();
    assert_eq!(
        call(&nodes, 1, "GET", "/v1/cluster/quorum", &Value::Null).json()["members"].as_array().unwrap().len(),
        3
    );

    nodes.kill(1).unwrap();
    let alone = format!("CLIENT://{client}");
    nodes.set(1, "controller.quorum.voters", "").set(1, "cluster.secret", "");
    is_refused(&mut nodes, 1, ("listeners", &alone), "has no peer listener");
}

/// Without a secret, only the initial voters join by themselves. Another node tells its clients why it waits.
#[test]
fn without_a_secret_an_operator_adds_nodes() {
    let mut nodes = Nodes::new(2).unwrap();
    nodes.set_all("cluster.secret", "").start_all().unwrap();
    nodes.set(3, "cluster.secret", "").start(3).unwrap();
    for target in ["/readyz", "/v1/cluster"] {
        let says_why = |response: &http::Answer| response.text().contains("the node does not join automatically");
        let response = nodes.until(target, || nodes.at.call(3, "GET", target, &Value::Null).ok().filter(says_why));
        assert_eq!(response.map(|it| (it.status, it.code())).unwrap(), (503, "starting".to_owned()));
    }
    assert_eq!(command(&nodes, 2, &format!("cluster add {}", nodes.at.peer(3))).0, 0);
    nodes.healthy().unwrap();
}

/// The peer listener tells HTTP clients what it is, names both ranges to a node without a common message version, and
/// takes no call without a proof. It closes each such connection, and one that says nothing.
#[test]
fn strangers_are_turned_away() {
    let nodes = Nodes::running(1).unwrap();
    let peer = nodes.at.peer(1);
    let host = "peer.tidegate.invalid";
    let mut silent = http::connect(peer).unwrap();
    let hello = |versions: &str| {
        Request::new("POST", "/peer/hello")
            .header("tidegate-peer-versions", versions)
            .header("tidegate-nonce", "AAAAAAAAAAAAAAAAAAAAAA==")
    };
    for (request, status, words) in [
        (Request::get("/v1/topics"), 403, "this is the peer listener of a Tidegate node"),
        (hello("2-2"), 403, "this is the peer listener"),
        (Request::new("POST", "/peer/call").host(host).body("{}"), 403, "this is the peer listener"),
        (Request::new("POST", "/peer/proof").host(host), 403, "this is the peer listener"),
        // A development build.
        (hello("1-1").host(host), 409, "the message versions 1-1 and the called node 2-2"),
        (hello("3-4").host(host), 409, "the message versions 3-4 and the called node 2-2"),
        (hello("one").host(host), 400, "Tidegate-Peer-Versions"),
        (hello("1-3").host(host), 200, ""),
    ] {
        let response = request.send(peer).unwrap();
        assert!(
            response.status == status && response.text().contains(words),
            "{request:?}: {} {}",
            response.status,
            response.text()
        );
    }
    for second in ["/peer/proof", "/peer/call"] {
        let keep = |request: Request| {
            String::from_utf8(request.host(host).bytes(peer)).unwrap().replace("connection: close\r\n", "")
        };
        let mut stream = http::connect(peer).unwrap();
        for (request, status) in
            [(hello("2-2"), 200), (Request::new("POST", second).header("tidegate-proof", "AAAA"), 403)]
        {
            stream.write_all(keep(request).as_bytes()).unwrap();
            assert_eq!(http::read_answer(&mut stream, false).unwrap().status, status);
        }
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    assert_eq!(silent.read(&mut [0]).unwrap(), 0);
    assert_eq!(http::metric(nodes.at.client(1), "tidegate_peer_refusals_total").unwrap(), 10.0);
}
