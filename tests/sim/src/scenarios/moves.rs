//! Leader elections, and moves of partitions to other nodes.

use tidegate_cluster::{Acks, ElectionOutcome, Gateway, MoveGoal};
use tidegate_model::metadata::command::RequestedElection::{Preferred, Unclean};
use tidegate_storage::io::Io as _;
use tidegate_types::{ErrorCode, NodeId, Offset, PartitionIndex};

use super::damage::*;
use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{create_topic, request_to, retry};
use crate::trace::times_logged;
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    leaders_move_and_return,
    leaders_are_even_soon_after_a_rolling_restart,
    only_an_unclean_election_loses_records,
    partitions_move_to_other_nodes_under_load,
    a_plan_counts_only_the_targets_of_a_move,
    a_move_finishes_when_its_only_target_is_elected,
];

/// Waits until all running nodes know that the partition has this leader and these in-sync replicas.
async fn until_led_by(leader: Option<NodeId>, in_sync: &[NodeId]) {
    let knows = |gateway: &Gateway| {
        let state = &gateway.topic(TOPIC).unwrap().partitions[0];
        state.leader == leader && state.in_sync == in_sync
    };
    until(&format!("{leader:?} leads with {in_sync:?} in sync"), || world().gateways().all(knows)).await;
}

/// A node that stops, is drained or is killed gives its partition to the first in-sync replica. It gets the partition
/// back on request or automatically.
async fn leaders_move_and_return() {
    let drain = |is_drained| retry_on(A, move |gateway| async move { Ok(gateway.drain_node(C, is_drained).await?) });
    set_cluster_config("auto.leader.rebalance.enable", "false").await;
    place(TOPIC, &[C, B, A], &[]).await;
    write(TOPIC, 0..1).await;

    stop(C).await;
    until_led_by(Some(B), &[B, A]).await;
    assert_eq!(elect(TOPIC, Preferred).await, ElectionOutcome::NotAvailable);

    restart_all().await;
    until_led_by(Some(B), &[C, B, A]).await;
    assert_eq!(elect(TOPIC, Preferred).await, ElectionOutcome::Elected);
    until_led_by(Some(C), &[C, B, A]).await;
    assert_eq!(elect(TOPIC, Preferred).await, ElectionOutcome::NotNeeded);
    write(TOPIC, 1..2).await;

    drain(true).await.unwrap();
    until_led_by(Some(B), &[C, B, A]).await;
    kill(&[B]);
    until_led_by(Some(A), &[C, A]).await;
    write(TOPIC, 2..3).await;

    set_cluster_config("leader.imbalance.check.interval.seconds", "1").await;
    set_cluster_config("auto.leader.rebalance.enable", "true").await;
    drain(false).await.unwrap();
    until_led_by(Some(C), &[C, A]).await;
    assert_values(TOPIC, 0..3).await;
    restart(B);
}

/// The interval between the periodic checks is longer than a scenario may take.
async fn leaders_are_even_soon_after_a_rolling_restart() {
    set_cluster_config("leader.imbalance.check.interval.seconds", "300").await;
    create_topic(TOPIC, 6, &[]).await;
    for node in [A, B, C] {
        stop(node).await;
        restart_all().await;
    }

    let leads = |node| world().metadata().partitions().filter(|(.., state)| state.leader == Some(node)).count();
    until("the leaders are even", || leads(A) == leads(B) && leads(B) == leads(C)).await;
}

/// A replica that is not in sync leads only after an unclean election, which loses the records that it lacks. A reader
/// that has seen those records is sent back.
async fn only_an_unclean_election_loses_records() {
    let open = async |gateway: &Gateway| gateway.open_log(&*gateway.topic(TOPIC)?, PartitionIndex::new(0)).await;
    let rejection = async |node| {
        let result = request_to(node, "produce", |gateway| send(gateway, TOPIC, "key", Some(9), Acks::All)).await;
        result.unwrap_err().code()
    };
    place(TOPIC, &[B, C], &[]).await;
    write(TOPIC, 0..1).await;
    kill_until_fenced(C).await;

    // This returns when B's partitions know its metadata.
    set_topic_config(B, "retention.ms", "-1").await;
    assert_eq!(rejection(B).await, Some(ErrorCode::NotEnoughReplicas));
    set_topic_config(B, "min.insync.replicas", "1").await;
    write(TOPIC, 7..8).await;
    let read_to_end = |gateway| async move { Ok(open(gateway).await?.position(Offset::new(2).unwrap())) };
    let position = retry_on(A, read_to_end).await.unwrap();

    kill(&[B]);
    restart(C);
    until_online(C).await;
    until_led_by(None, &[]).await;
    assert_eq!(rejection(C).await, Some(ErrorCode::LeaderUnavailable));

    set_topic_config(A, "unclean.leader.election.enable", "true").await;
    until_led_by(Some(C), &[C]).await;
    write(TOPIC, 1..2).await;
    assert_ne!(times_logged("unclean election"), 0);

    restart_all().await;
    move_to(TOPIC, &[B, C]).await;
    assert_values(TOPIC, 0..2).await;
    let resume = |gateway| async move { Ok(open(gateway).await?.resume_at(position)?.get()) };
    assert_eq!(retry_on(A, resume).await.unwrap(), 1);
}

/// The old replicas remove their files, even C, which is down during the move and during the deletion of a topic.
async fn partitions_move_to_other_nodes_under_load() {
    let has_directory =
        |node, topic| world().machine(node).disk().files.list(format!("/data/{topic}-0").as_ref()).is_ok();
    restart(SPARE);
    until_healthy().await;
    for topic in [TOPIC, "deleted"] {
        place(topic, &[A, B, C], &[]).await;
        until("the logs are created", || has_directory(A, topic) && has_directory(C, topic)).await;
    }

    let load = Load::default();
    load.during(async {
        kill(&[C]);
        retry("delete topic", async |gateway| Ok(gateway.delete_topic("deleted").await?)).await.unwrap();
        move_to(TOPIC, &[SPARE, B]).await;
        load.progresses().await;
        restart(C);
    })
    .await;

    for topic in [TOPIC, "deleted"] {
        until("the old logs are removed", || !has_directory(A, topic) && !has_directory(C, topic)).await;
    }
}

/// A move to a dead node does not end. The partition has three replicas meanwhile, but a plan counts two.
async fn a_plan_counts_only_the_targets_of_a_move() {
    place(TOPIC, &[A, C], &[]).await;
    kill_until_fenced(B).await;
    reassign(TOPIC, &[A, B]).await;
    until("C knows of the move", || gateway_of(C).topic(TOPIC).unwrap().partitions[0].replicas.len() == 3).await;

    let plan = async |gateway: &'static Gateway| {
        let goal = MoveGoal { topics: Some(vec![TOPIC.to_owned()]), nodes: None, min_replication_factor: 1 };
        Ok(gateway.plan_moves(&goal).await?)
    };
    let moves = Vec::from_iter(retry_on(C, plan).await.unwrap().into_iter().map(|it| (it.from, it.to)));
    assert_eq!(moves, [(vec![A, B], vec![A, C])]);
    restart(B);
}

/// The partitions are idle, so their new leader has no other reason to contact the controller. One move drops a
/// replica, and the other leaves the replicas as they are.
async fn a_move_finishes_when_its_only_target_is_elected() {
    restart(SPARE);
    until_healthy().await;
    place(TOPIC, &[SPARE, C], &[("min.insync.replicas", "2")]).await;
    place("unchanged", &[SPARE], &[]).await;
    kill_until_fenced(C).await;
    kill_until_fenced(SPARE).await;
    for topic in [TOPIC, "unchanged"] {
        reassign(topic, &[SPARE]).await;
    }

    restart(SPARE);
    until_online(SPARE).await;
    until("the single replica leads", || partition("unchanged").leader == Some(SPARE)).await;
    until("the move without a change finishes", || partition("unchanged").moving.is_none()).await;

    assert_eq!(elect(TOPIC, Unclean).await, ElectionOutcome::Elected);
    until("the move that drops a replica finishes", || partition(TOPIC).replicas == [SPARE]).await;
    restart(C);
}
