//! Nodes that are added, removed and replaced, and voters that have lost their data directories.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::membership::controller::MemberChange;
use tidegate_cluster::peer::message::Kind;
use tidegate_cluster::{Gateway, MoveGoal, NewMove, NewTopic, PartitionName, ProposedMove};
use tidegate_model::metadata::quorum::MetadataQuorum as _;
use tidegate_storage::io::Crash;
use tidegate_types::{ErrorCode, NodeId, TopicName};
use tokio::time::sleep;

use super::damage::kill;
use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{request_to, retry};
use crate::disk::Disk;
use crate::network::{Effect, Rule};
use crate::trace::times_logged;
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    a_wiped_voter_does_not_vote_until_it_is_replaced,
    two_wiped_voters_refuse_to_form_a_cluster,
    the_controller_is_removed,
    a_node_joins_again_if_its_admission_was_not_committed,
    placement_knows_what_each_node_can_open,
];

/// Kills a node, and starts it with an empty disk. Returns the old disk.
fn wipe(node: NodeId) -> Disk {
    world().machine(node).crash(Crash::Kill, Duration::ZERO);
    std::mem::replace(&mut world().machine(node).state.lock().disk, Disk::empty())
}

/// Does what `tidegate cluster replace` does, as soon as the node asks for it.
async fn replace(node_id: NodeId) {
    until_waiting(node_id, &format!("tidegate cluster replace {node_id}")).await;
    let replace = |gateway: &'static Gateway| async move {
        Ok(gateway.change_members(&MemberChange::Replace { node_id, peer_address: None }).await?)
    };
    retry("replace node", replace).await.unwrap();
}

/// The node that bootstrapped the cluster loses its disk under load. It neither bootstraps another cluster nor votes,
/// even when its vote is the only one that is missing. Once it is replaced, it votes again and has all records.
async fn a_wiped_voter_does_not_vote_until_it_is_replaced() {
    create_topic_on(&[A, B, C]).await;
    let load = Load::default();
    load.during(async {
        wipe(A);
        until_waiting(A, "tidegate cluster replace 1").await;
        load.progresses().await;

        let controller = gateway_of(B).describe_cluster().controller.unwrap();
        let follower = if controller == B { C } else { B };
        kill(&[controller]);
        until_waiting(A, "so this node does not vote").await;
        let drain = async |gateway: &'static Gateway| Ok(gateway.drain_node(A, false).await?);
        assert!(request_to(follower, "change metadata", drain).await.unwrap_err().is_transient());
        let raft = world().machine(A).process().unwrap().quorum.get().unwrap().metrics();
        assert_eq!((raft.term, raft.last_log_index), (0, None));

        restart(controller);
        replace(A).await;
        until_healthy().await;
        kill_until_fenced(B).await;
        load.progresses().await;
        restart(B);
    })
    .await;
}

/// Two of three voters without their data directories form no cluster, whether the third one runs or not, and say why.
async fn two_wiped_voters_refuse_to_form_a_cluster() {
    kill(&[C]);
    let disks = [A, B].map(|node| (node, wipe(node)));
    until_waiting(A, "node 2 at 2 has an empty metadata store; 3: ").await;

    restart(C);
    for node in [A, B] {
        until_waiting(node, "cannot form without a majority of the voters with their data directories").await;
    }
    until_waiting(C, "node 1 at 1 has an empty metadata store").await;
    assert_eq!(times_logged("bootstrapped the cluster"), 1);

    kill(&[A, B]);
    for (node, disk) in disks {
        world().machine(node).state.lock().disk = disk;
        restart(node);
    }
}

/// A learner takes the controller's place among the voters, and the removed node exits.
async fn the_controller_is_removed() {
    restart(SPARE);
    until_healthy().await;
    let [node_id, one, other] = controller_and_others();
    let move_replicas = |gateway: &'static Gateway| async move {
        let goal = MoveGoal { topics: None, nodes: Some(vec![one, other, SPARE]), min_replication_factor: 1 };
        let to_move = |ProposedMove { partition, to, .. }| NewMove {
            partition: PartitionName { topic: partition.topic.to_string(), partition: partition.partition },
            replicas: to,
        };
        let moves = Vec::from_iter(gateway.plan_moves(&goal).await?.into_iter().map(to_move));
        Ok(gateway.reassign(&moves, None).await?)
    };
    retry_on(node_id, move_replicas).await.unwrap();
    until_healthy().await;

    let process = world().machine(node_id).process().unwrap();
    world().machine(node_id).state.lock().down_until = Duration::MAX;
    let remove =
        |gateway: &'static Gateway| async move { Ok(gateway.change_members(&MemberChange::Remove { node_id }).await?) };
    retry_on(SPARE, remove).await.unwrap();
    process.ended.cancelled().await;

    until_healthy().await;
    assert_eq!(gateway_of(SPARE).describe_cluster().voters, [one, other, SPARE]);
}

/// The controller fails after it has sent the new membership only to the new node, whose store is then no longer empty.
async fn a_node_joins_again_if_its_admission_was_not_committed() {
    let [controller, one, other] = controller_and_others();
    let effect = Effect::Hold(Kind::RaftAppend);
    let rule = Rule { from: [controller].into(), to: [one, other].into(), effect, until: Duration::MAX };
    world().network.lock().push(rule);
    restart(SPARE);

    let is_in_own_log = || {
        let quorum = world().machine(SPARE).process()?.quorum.get()?;
        Some(quorum.membership().members.contains_key(&SPARE))
    };
    while is_in_own_log() != Some(true) {
        sleep(Duration::from_millis(5)).await;
    }
    kill_until_fenced(controller).await;
    until_online(SPARE).await;

    world().network.lock().clear();
    restart(controller);
}

/// The new node allows only four partitions.
async fn placement_knows_what_each_node_can_open() {
    world().machine(SPARE).state.lock().configure = |config| config.limits.partitions = 4;
    restart(SPARE);
    until_healthy().await;
    let has_report = async |gateway: &'static Gateway| Ok(gateway.node_overviews().await[&SPARE].disk.is_some());
    while !retry_on(A, has_report).await.unwrap() {
        sleep(Duration::from_millis(200)).await;
    }

    let create = |partitions, replication_factor| {
        retry_on(A, move |gateway| async move {
            let new = NewTopic {
                name: TopicName::new(TOPIC).unwrap(),
                partitions: Some(partitions),
                replication_factor: Some(replication_factor),
                config: BTreeMap::new(),
            };
            Ok(gateway.create_topic(new).await?)
        })
    };
    let refused = create(5, 4).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::TooManyPartitions));
    assert!(refused.to_string().contains("node 4 has 0"), "{refused}");

    let topic = create(12, 2).await.unwrap();
    assert_eq!(topic.partitions.iter().filter(|state| state.replicas.contains(&SPARE)).count(), 4);
}
