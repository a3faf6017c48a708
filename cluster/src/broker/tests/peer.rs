//! Tests a leader whose follower exists only in the metadata. These tests call internal functions in an order that the
//! simulator's scenarios, which test the rest of replication, cannot arrange.

use tidegate_model::log_state::Seen;
use tidegate_storage::Removal;
use tidegate_types::{Encoding, LeaderEpoch, RecordSetBuilder};

use super::*;
use crate::LogPosition;
use crate::partition::{Assignment, RoleChange};
use crate::peer::message::{Kind, NodeIdentity, PeerResponse, json, unframe};
use crate::peer::replication::{CallResult, Credit, Exchange, ReplicaCall, ReplicaRequest, ReplicaResponse, SessionId};
use crate::stored::append::Payload;

const FIRST: PartitionIndex = PartitionIndex::new(0);
const LEADER: NodeId = NodeId::new(1);
const FOLLOWER: NodeIdentity = NodeIdentity { node_id: NodeId::new(2), store_id: Uuid::from_u128(2) };

/// A node that leads a compacted topic. The follower is online and in sync.
async fn start() -> (Node, Arc<Topic>) {
    let node = Node::start(Faulty::new()).await;
    let node_id = FOLLOWER.node_id;
    node.metadata.decide(Command::RegisterNode {
        node_id,
        client_address: String::new(),
        peer_address: None,
        rack: None,
        directory_id: FOLLOWER.store_id,
        process: node.metadata.image().nodes[&LEADER].process.clone(),
    });
    let since = node.metadata.image().nodes[&node_id].since;
    node.metadata.decide(Command::UnfenceNode { node_id, since, lost: Vec::new(), failed: Vec::new() });

    let config = BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]);
    let new = NewTopic { name: TopicName::new("t").unwrap(), partitions: None, replication_factor: Some(2), config };
    let topic = node.gateway.create_topic_on(new, Some(vec![vec![LEADER, node_id]])).await.unwrap();
    node.broker.partitions().wait_for_version(node.broker.metadata().version).await;
    (node, topic)
}

/// A partition that has lost its leadership reports its new role and refuses appends. An older epoch changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_leader_refuses_appends() {
    let (node, topic) = start().await;
    let partition = node.broker.partitions().replica(topic.id, FIRST).unwrap();
    let append = async || {
        let mut set = RecordSetBuilder::with_capacity(&node.broker.config().limits, 1, 0);
        set.push(node.broker.now(), Encoding::Text, Some(b"k"), Some(b"late"), [].into_iter()).unwrap();
        let slot = partition.reserve(100, node.broker.request_memory()).unwrap();
        slot.send(Payload::Records { set: set.finish(), producer: None }, 100, Acks::All).wait(LONG).await
    };
    let mut roles = node.broker.role_changes(&topic.name);
    assert_eq!(until("the node leads", roles.next()).await, (FIRST, RoleChange::Leading { epoch: LeaderEpoch::ZERO }));

    node.metadata.fence(LEADER);
    let following = RoleChange::Following { leader: Some(FOLLOWER.node_id), epoch: LeaderEpoch::new(1) };
    assert_eq!(until("the node follows", roles.next()).await, (FIRST, following));
    assert!(matches!(append().await, Err(Error::NotLeader { leader }) if leader == FOLLOWER.node_id));

    partition.set_role(&Assignment::sole_leader(LeaderEpoch::ZERO));
    assert!(matches!(append().await, Err(Error::NotLeader { .. })));
    assert_eq!(partition.offsets().role, following);
    node.stop().await;
}

/// A leader that does not know it was replaced must not resolve positions from the new leader's epoch in its own log.
#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_leader_refuses_a_later_epoch() {
    let (node, topic) = start().await;
    let log = node.gateway.open_log(&topic, FIRST).await.unwrap();
    for (epoch, is_served) in [(LeaderEpoch::ZERO, true), (LeaderEpoch::new(1), false)] {
        let resumed = log.resume_at(LogPosition { epoch, ..log.position(Offset::ZERO) });
        let described = node.broker.logs().describe_for(vec![log.id().clone()], |_| Seen::Epoch(epoch)).await;
        assert_eq!([resumed.is_ok(), described.get(log.id()).is_ok()], [is_served; 2]);
    }
    node.stop().await;
}

/// The follower was offline when the compaction began, and is back before the tombstone is removed.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_returns_during_a_compaction_keeps_the_tombstone() {
    let (node, topic) = start().await;
    let node_id = FOLLOWER.node_id;
    let last = Removal { epoch: LeaderEpoch::ZERO, offset: Offset::ZERO };
    let may_remove = |from, last| node.broker.clone().announce_horizon(Arc::clone(&topic), FIRST, from, last);

    node.metadata.fence(node_id);
    assert!(may_remove(Offset::MAX, last).await);

    let since = node.metadata.image().nodes[&node_id].since;
    node.metadata.decide(Command::UnfenceNode { node_id, since, lost: Vec::new(), failed: Vec::new() });
    assert!(!may_remove(Offset::MAX, last).await);

    // The run also removes a later record without a key.
    assert!(!may_remove(Offset::ZERO.next(), Removal { offset: Offset::new(5).unwrap(), ..last }).await);
    node.stop().await;
}

/// Sends one exchange from the follower, and returns the results that are ready.
async fn exchange(node: &Node, calls: Vec<(u64, ReplicaRequest)>) -> Vec<ReplicaResponse> {
    let session = SessionId { online_since: node.metadata.image().online_since(FOLLOWER.node_id).unwrap(), number: 1 };
    let body = json(&Exchange { session, calls, credit: [Credit { received: 0, window: 1 << 20 }; 2] });
    let to = node.broker.partitions().links().node();
    let request = PeerRequest { kind: Kind::Replicate, from: FOLLOWER, to, body };

    let response = until("the leader responds", node.broker.handle_peer_request(&request)).await.read().unwrap();
    let (results, _): (Vec<CallResult>, _) =
        unframe(&PeerResponse::decode(&response).unwrap().result.unwrap()).unwrap();
    results.iter().map(|result| result.response).collect()
}

/// The producers of a compacted topic come from its log, which is busy.
#[tokio::test(flavor = "multi_thread")]
async fn an_exchange_does_not_wait_for_the_read_of_a_replica_that_catches_up() {
    let (node, topic) = start().await;
    let (release, released) = std::sync::mpsc::channel::<()>();
    let partition = node.broker.partitions().replica(topic.id, FIRST).unwrap();
    let job = tokio::task::unconstrained(partition.with_log(move |_| released.recv()));
    assert!(job.now_or_never().is_none());

    let call = ReplicaCall::Producers;
    let request = ReplicaRequest { topic: topic.id, partition: FIRST, leader_epoch: LeaderEpoch::ZERO, call };
    assert_eq!(exchange(&node, vec![(0, request)]).await, []);

    drop(release);
    let result = async {
        loop {
            if let [response] = exchange(&node, Vec::new()).await[..] {
                return response;
            }
        }
    };
    assert_eq!(until("the result follows", result).await, ReplicaResponse::Producers);
    node.stop().await;
}
