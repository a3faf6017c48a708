//! The cluster replaces a node that is dead or unreachable, but not one that is only slow.

use std::time::Duration;

use tidegate_cluster::{Gateway, ProduceOptions, StartPosition, TransactionOptions};
use tidegate_storage::io::Crash;
use tidegate_types::{ErrorCode, NodeId};
use tokio::time::sleep;

use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{new_record, request_to, retry};
use crate::network::{Effect, Rule};
use crate::workloads::Workload;
use crate::world::world;
use crate::{os, random};

pub const ALL: &[Workload] = scenarios![
    a_paused_node_is_survived,
    a_node_that_is_cut_off_is_survived,
    all_nodes_are_killed_and_started_in_every_order,
    a_controller_that_gets_no_calls_steps_aside,
    one_end_of_a_cut_link_leaves_the_service,
    reads_write_no_metadata,
    slow_is_not_dead,
    an_acknowledgement_waits_for_the_sync_of_each_follower,
    a_replaced_leader_misses_no_acknowledged_record,
    no_commit_is_called_visible_during_the_lease_of_a_fenced_node,
];

fn block(from: &[NodeId], to: &[NodeId]) {
    let from = from.iter().copied().collect();
    let to = to.iter().copied().collect();
    world().network.lock().push(Rule { from, to, effect: Effect::Drop, until: os::now() + Duration::from_secs(30) });
}

async fn until_fenced(node: NodeId) {
    until("the node is fenced", || world().metadata().online_since(node).is_none()).await;
}

/// Injects a fault into the partition's leader, which is the controller in some seeds.
async fn survive(fault: impl FnOnce(NodeId, &[NodeId])) {
    let nodes = random::shuffled([A, B, C]);
    create_topic_on(&nodes).await;
    let load = Load::default();
    load.during(async {
        fault(nodes[0], &nodes[1..]);
        until_fenced(nodes[0]).await;
        let probe = |gateway| write_value(gateway, crate::checks::PROBE_TOPIC, 1);
        retry_on(nodes[1], probe).await.unwrap();
        retry_on(nodes[1], |gateway| fetch_from(gateway, StartPosition::Earliest)).await.unwrap();
        assert!(world().metadata().online_since(nodes[0]).is_none(), "the others waited for the node to return");
        load.progresses().await;
    })
    .await;
}

/// A paused leader is fenced, and no acknowledged record is lost.
async fn a_paused_node_is_survived() {
    survive(|node, _| world().machine(node).process().unwrap().pid.pause(Duration::from_secs(20))).await;
}

/// A leader that only clients can reach is fenced, and no acknowledged record is lost.
async fn a_node_that_is_cut_off_is_survived() {
    survive(|node, others| {
        block(&[node], others);
        block(others, &[node]);
    })
    .await;
}

/// One node alone waits, and two serve clients. No acknowledged record is lost.
async fn all_nodes_are_killed_and_started_in_every_order() {
    create_topic_on(&[A, B, C]).await;
    let load = Load::default();
    load.during(async {
        for order in [[A, B, C], [A, C, B], [B, A, C], [B, C, A], [C, A, B], [C, B, A]] {
            order.iter().for_each(|node| world().machine(*node).crash(Crash::Kill, Duration::from_secs(3_600)));
            restart(order[0]);
            sleep(Duration::from_secs(3)).await;
            assert_eq!(world().gateways().count(), 0, "a node serves clients without a majority");

            restart(order[1]);
            until_online(order[1]).await;
            restart(order[2]);
            until_healthy().await;
            load.progresses().await;
        }
    })
    .await;
}

/// A controller that can call the other nodes, but gets no calls, does not fence them. They elect another one.
async fn a_controller_that_gets_no_calls_steps_aside() {
    let [controller, one, other] = controller_and_others();
    create_topic_on(&[controller, one, other]).await;
    let start = os::now();
    disturb_inbound(controller, Effect::Drop, Duration::from_secs(20));

    let is_replaced = || gateway_of(one).describe_cluster().controller.is_some_and(|node| node != controller);
    until("another node is the controller", is_replaced).await;
    retry_on(one, |gateway| produce(gateway, 0)).await.unwrap();
    assert!(os::now() - start < Duration::from_secs(20), "the write had to wait for the network to recover");
}

/// Both ends of the link reach the controller.
async fn one_end_of_a_cut_link_leaves_the_service() {
    let [controller, one, other] = controller_and_others();
    create_topic_on(&[one, other, controller]).await;
    block(&[one], &[other]);
    block(&[other], &[one]);

    let has_left = async |node| {
        let result = request_to(node, "check lease", async |_| Ok(())).await;
        result.is_err_and(|failure| failure.code() == Some(ErrorCode::NodeLeaseExpired))
    };
    let mut left = one;
    while !has_left(left).await {
        sleep(Duration::from_millis(200)).await;
        left = random::pick(&[A, B, C]);
    }
    for node in [A, B, C].into_iter().filter(|node| *node != left) {
        retry_on(node, |gateway| write_value(gateway, TOPIC, 1)).await.unwrap();
    }
    assert!(world().network.lock().iter().any(|rule| rule.until > os::now()), "the writes waited for the link");
}

/// A read after the end must confirm the current leader, but without an entry in the metadata log.
async fn reads_write_no_metadata() {
    create_topic_on(&[A, B, C]).await;
    let before = gateway_of(A).metadata().version;
    for node in [A, B, C].repeat(20) {
        let failure = retry_on(node, |gateway| fetch_from(gateway, StartPosition::Offset(1_000))).await.unwrap_err();
        assert_eq!(failure.code(), Some(ErrorCode::OffsetOutOfRange));
    }
    assert!(gateway_of(A).metadata().version - before < 30, "each read has written an entry");
}

/// Returns the previous duration.
fn set_sync_time(node: NodeId, time: Duration) -> Duration {
    std::mem::replace(&mut world().machine(node).disk().behaviour.lock().sync, time)
}

/// Syncs on all nodes take about as long as an election may. The cluster still changes its metadata, and elects another
/// controller.
async fn slow_is_not_dead() {
    let [controller, other, _] = controller_and_others();
    create_topic_on(&[A, B, C]).await;
    let usual = [A, B, C].map(|node| (node, set_sync_time(node, Duration::from_millis(900))));

    set_topic_config(other, "retention.ms", "1000000").await;
    world().machine(controller).crash(Crash::Kill, Duration::MAX);
    set_topic_config(other, "retention.ms", "2000000").await;

    for (node, time) in usual {
        set_sync_time(node, time);
    }
    restart(controller);
}

/// Small records go through the journal, and large ones do not.
async fn an_acknowledgement_waits_for_the_sync_of_each_follower() {
    create_topic_on(&[A, B, C]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    let usual = set_sync_time(B, Duration::from_millis(100));

    for bytes in [100, 200_000] {
        retry_on(A, |gateway| write_value(gateway, TOPIC, bytes)).await.unwrap();
        let disk = world().machine(B).disk().after(Crash::LoseAll);
        let paths = [disk.paths(&format!("{TOPIC}-0")), disk.paths("journal")].concat();
        let mut files = paths.iter().map(|path| tidegate_storage::io::read_small(&disk.files, path).unwrap().unwrap());
        let is_synced = files.any(|file| memchr::memmem::find(&file, &vec![b'x'; bytes]).is_some());
        assert!(is_synced, "{bytes} bytes were acknowledged before the follower had synced them");
    }
    set_sync_time(B, usual);
}

/// The old leader can still call the other nodes to renew its lease, but gets no more metadata.
async fn a_replaced_leader_misses_no_acknowledged_record() {
    let [controller, replaced, other] = controller_and_others();
    create_topic_on(&[replaced, controller, other]).await;
    retry_on(controller, |gateway| produce(gateway, 0)).await.unwrap();

    disturb_inbound(replaced, Effect::Drop, Duration::from_secs(15));
    until_fenced(replaced).await;
    retry_on(controller, |gateway| produce(gateway, 1)).await.unwrap();
    match request_to(replaced, "fetch", |gateway| fetch_from(gateway, StartPosition::Offset(0))).await {
        Ok(offsets) => assert_eq!(offsets, [0, 1]),
        Err(failure) => assert!(failure.is_transient(), "{failure}"),
    }
}

/// The other nodes cannot tell a killed node from one whose firewall refuses connections.
async fn no_commit_is_called_visible_during_the_lease_of_a_fenced_node() {
    set_cluster_config("broker.session.timeout.ms", "60000").await;
    let [controller, killed, other] = controller_and_others();
    create_topic_on(&[killed, controller, other]).await;
    let commit = async |gateway: &'static Gateway| {
        let mut step = gateway.transaction_step()?;
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, ProduceOptions::default())?;
        produce.push(&new_record(None, Some(b"value")))?;
        step.add_part(produce)?;
        Ok(gateway.execute(TransactionOptions { timeout: None, name: None }, None, step).await?.is_visible)
    };
    while !matches!(request_to(controller, "commit", commit).await, Ok(true)) {}

    kill_until_fenced(killed).await;
    for _ in 0..5 {
        assert!(!retry_on(controller, commit).await.unwrap());
    }
    restart(killed);
}
