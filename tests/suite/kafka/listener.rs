//! The Kafka port of a node: its address, its limit, its start and its stop.

use kafka_protocol::messages::MetadataRequest;
use tidegate_tests::http;
use tidegate_tests::kafka::Client;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::{self, Process};

/// Clients and people are told the advertised address. An open connection does not keep the node from stopping.
#[test]
fn the_address_is_advertised() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), &["--set", "advertised.listeners=KAFKA://[::1]:7"]).unwrap();
    let mut client = Client::connect(node.kafka_address()).unwrap();

    let broker = client.call(13, &MetadataRequest::default()).unwrap().brokers.remove(0);
    assert_eq!((broker.host.as_str(), broker.port), ("::1", 7));
    assert_eq!(http::get(node.address(), "/v1/nodes/1").unwrap().json()["kafka_address"], "[::1]:7");
    assert!(node.prints("kafka    [::1]:7"));

    node.terminate().unwrap();
    assert!(client.is_closed());
    let (status, said) = node.wait().unwrap();
    assert!(status.success() && !said.contains("cut off"), "{said}");
}

#[test]
fn a_configured_port_must_be_free() {
    let data = tempfile::tempdir().unwrap();
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap().to_string();
    let path = data.path().to_str().unwrap();

    let (code, _, said) =
        process::run(&["serve", "--data-dir", path, "--listen", "127.0.0.1:0", "--kafka-listen", &address]).unwrap();
    assert!(code == Some(1) && said.contains("choose another port with --kafka-listen"), "{said}");
}

/// The limit protects the open files that partitions need, so it covers both protocols together.
#[test]
fn both_protocols_share_the_limit_on_connections() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), &["--set", "limit.connections=2"]).unwrap();

    let mut clients = Vec::new();
    node.until("two clients are served", || {
        let mut client = Client::connect(node.kafka_address()).unwrap();
        clients.extend(client.call(13, &MetadataRequest::default()).is_ok().then_some(client));
        clients.len() == 2
    });
    assert_eq!(http::get(node.address(), "/livez").unwrap().code(), "overloaded");
}

/// A client does not wait for a node that waits for its cluster.
#[test]
fn a_starting_node_closes_connections() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.start(1).unwrap();
    assert!(nodes.until("the port is open", || Client::connect(nodes.at.kafka(1)).ok()).unwrap().is_closed());
}
