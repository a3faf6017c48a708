//! Tests that the metadata quorum's votes are durable on a real file system.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_api::peer::{HttpTransport, PeerSecret};
use tidegate_cluster::peer::message::{Kind, NodeIdentity, PeerRequest, PeerResponse};
use tidegate_cluster::peer::{PeerAddress, Transport};
use tidegate_tests::disk::{Disk, cut_power};
use tidegate_tests::nodes::{Nodes, SECRET};
use tidegate_types::NodeId;

/// A node that has voted does not vote for a lesser candidate of the same term after a power cut. The candidates are
/// this test, because a real winner would send an entry at once, whose sync covers the vote too.
#[test]
fn a_vote_survives_a_power_cut() {
    let mut nodes = Nodes::new(2).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let Some(mut disks) = Disk::for_nodes(&mut nodes, 1) else { return };
    let to = PeerAddress { node_id: NodeId::new(1), address: nodes.at.peer(1).to_string(), is_for_client: false };
    let transport = HttpTransport::new(PeerSecret::new(SECRET), BTreeMap::new());
    let send = |kind, from: NodeIdentity, node: NodeIdentity, body: Value| {
        let request = PeerRequest { kind, from, to: node, body: body.to_string().into() }.encode();
        PeerResponse::decode(&runtime.block_on(transport.call(&to, request)).ok()?).ok()
    };
    let is_granted = |nodes: &Nodes, candidate: u64| {
        let from = NodeIdentity { node_id: NodeId::new(candidate), store_id: uuid::Uuid::nil() };
        let node = nodes.until("the node answers", || send(Kind::Hello, from, from, Value::Null)).unwrap().from;
        let reply =
            send(Kind::RaftVote, from, node, json!({"vote": {"term": 7, "node": candidate, "committed": false}}))
                .unwrap();
        serde_json::from_slice::<Value>(&reply.result.unwrap()).unwrap()["granted"] == true
    };
    nodes.start(1).unwrap();
    assert!(is_granted(&nodes, 9));
    cut_power(&mut nodes, &mut disks).unwrap();
    nodes.start(1).unwrap();
    assert!(!is_granted(&nodes, 8), "the vote was lost");
}
