use futures_util::future::BoxFuture;
use tidegate_cluster::peer::message::PeerResponse;
use tidegate_cluster::peer::{self, PeerAddress};
use uuid::Uuid;

use super::*;

/// Grants every vote as the given node.
#[derive(Debug)]
struct Granting(NodeIdentity);

impl Transport for Granting {
    fn call<'a>(&'a self, _: &'a PeerAddress, _: Bytes) -> BoxFuture<'a, Result<Bytes, peer::Unreachable>> {
        let reply = json(&VoteReply { vote: Vote::new(3, 1).into(), granted: true, last: None });
        Box::pin(std::future::ready(Ok(PeerResponse { from: self.0, result: Ok(reply) }.encode())))
    }
}

/// Never responds.
#[derive(Debug)]
struct Silent;

impl Transport for Silent {
    fn call<'a>(&'a self, _: &'a PeerAddress, _: Bytes) -> BoxFuture<'a, Result<Bytes, peer::Unreachable>> {
        Box::pin(std::future::pending())
    }
}

async fn ask(
    transport: Arc<dyn Transport>,
    peer_address: Option<&str>,
) -> Result<VoteResponse<u64>, RpcError<RaftError<u64>>> {
    let me = NodeIdentity { node_id: NodeId::new(1), store_id: Uuid::from_u128(1) };
    let member = Member { peer_address: peer_address.map(str::to_owned), store_id: Uuid::from_u128(2) };
    let mut network = Network { me, transport, vote_timeout: Duration::from_millis(20), contacts: Arc::default() };
    let request = VoteRequest { vote: Vote::new(3, 1), last_log_id: None };
    network.new_client(2, &member).await.vote(request, RPCOption::new(Duration::from_secs(1))).await
}

fn node(node: u64, store: u128) -> NodeIdentity {
    NodeIdentity { node_id: NodeId::new(node), store_id: Uuid::from_u128(store) }
}

/// A vote counts only if the node that was asked sends it, with the same store, and in time.
#[tokio::test]
async fn strangers_votes_do_not_count() {
    let granted = ask(Arc::new(Granting(node(2, 2))), Some("h:1")).await.unwrap();
    assert!(granted.vote_granted && granted.vote == Vote::new(3, 1));
    for stranger in [node(2, 77), node(3, 2)] {
        assert!(matches!(ask(Arc::new(Granting(stranger)), Some("h:1")).await, Err(RPCError::Unreachable(_))));
    }
    assert!(matches!(ask(Arc::new(Granting(node(2, 2))), None).await, Err(RPCError::Unreachable(_))));
    assert!(matches!(ask(Arc::new(Silent), Some("h:1")).await, Err(RPCError::Network(_))));
}
