//! Voters that return with older copies of their disks. `docs/decisions/elections-and-recovery.md` has the rules.

use std::time::Duration;

use tidegate_types::NodeId;
use tokio::time::sleep;

use super::damage::*;
use super::steps::*;
use crate::checks::until_healthy;
use crate::disk::Disk;
use crate::random;
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    an_older_copy_of_one_node_loses_nothing,
    a_copy_and_a_voter_that_was_away_wait_for_the_third,
    older_copies_of_all_nodes_elect_a_controller,
];

/// Starts a stopped node from a copy of its disk.
fn restore(node: NodeId, copy: Disk) {
    world().machine(node).state.lock().disk = copy;
    restart(node);
}

/// Checks that the running nodes elect no controller, although they wait only 4.8 s for a voter that they do not need.
async fn assert_no_election() {
    sleep(Duration::from_secs(8)).await;
    assert_eq!(world().gateways().count(), 0, "a node serves clients without the missing voter");
}

/// A led the partition and the quorum. B failed after the copy, and the metadata had not changed in between. Only C has
/// the later records, and it stays away at first.
async fn an_older_copy_of_one_node_loses_nothing() {
    place(TOPIC, &[A, B, C], &[]).await;
    write(TOPIC, 0..3).await;
    let copy = copy_disk(A);

    // B's saved value of A's store generation can be three heartbeat intervals old.
    sleep(Duration::from_secs(2)).await;
    kill(&[B]);
    write(TOPIC, 3..10).await;
    place("later", &[C], &[]).await;

    kill(&[A, C]);
    restore(A, copy);
    restart(B);
    for node in [A, B] {
        until_waiting(node, "the metadata store of node 1 is an older copy, so the election waits for node 3").await;
    }
    assert_no_election().await;

    restart_all().await;
    move_to(TOPIC, &[A, B, C]).await;
    assert_values(TOPIC, 0..10).await;
    assert!(gateway_of(A).topic("later").is_ok());
}

/// C has no later store generation for B, so it cannot tell that B's copy is old.
async fn a_copy_and_a_voter_that_was_away_wait_for_the_third() {
    place(TOPIC, &[A, B, C], &[]).await;
    write(TOPIC, 0..1).await;
    kill_until_fenced(C).await;
    write(TOPIC, 1..2).await;
    let copy = copy_disk(B);
    write(TOPIC, 2..3).await;

    kill(&[A, B]);
    restore(B, copy);
    restart(C);
    for node in [B, C] {
        until_waiting(node, "cannot tell whether its data is current").await;
        until_waiting(node, "tidegate log repair --quorum").await;
    }
    assert_no_election().await;

    restart_all().await;
    assert_values(TOPIC, 0..3).await;
}

/// The copies are from different times, so the latest one shows that both others are old. All copies have all records,
/// because the guarantees cover only one replica that has lost records.
async fn older_copies_of_all_nodes_elect_a_controller() {
    set_cluster_config("auto.leader.rebalance.enable", "false").await;
    place(TOPIC, &[A, B, C], &[]).await;
    write(TOPIC, 0..3).await;
    let mut copies = Vec::new();
    for node in [A, B] {
        copies.push((node, copy_disk(node)));
        kill(&[node]);
        restart_all().await;
    }

    // The last copy must have the last metadata change, because a run fails if a version gets different contents.
    let is_confirmed = || world().metadata().partitions().all(|(.., state)| !state.election.is_unconfirmed);
    until("the leaders have confirmed their replicas", is_confirmed).await;
    until_same_metadata().await;
    copies.push((C, copy_disk(C)));
    sleep(Duration::from_secs(1)).await;

    kill(&[A, B, C]);
    for (node, copy) in random::shuffled(copies) {
        restore(node, copy);
        sleep(random::millis(..random::pick(&[1, 1_000, 8_000]))).await;
    }
    until_healthy().await;
    assert_values(TOPIC, 0..3).await;
}
