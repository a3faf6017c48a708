//! Failures of the metadata quorum that random faults avoid, or that need a particular moment.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::{FaultKind, Gateway};
use tidegate_storage::io::Crash;
use tidegate_types::NodeId;
use tokio::time::sleep;

use super::log::Log;
use super::{fail, kill, kill_and_start, start, until_logged};
use crate::checks::until_healthy;
use crate::client::{request_to, retry};
use crate::disk::Access;
use crate::scenarios::steps::{A, B, C, until};
use crate::workloads::Workload;
use crate::world::world;
use crate::{os, trace};

pub const ALL: &[Workload] = scenarios![
    a_node_keeps_the_metadata_that_a_majority_has_lost,
    a_node_whose_store_fails_while_it_is_fenced_restarts,
    a_node_whose_store_fails_while_it_reports_a_log_restarts,
    the_next_controller_completes_a_change_of_the_voters,
];

/// Two voters return from older copies, which is more than the guarantees cover. C has the only copy of a topic.
async fn a_node_keeps_the_metadata_that_a_majority_has_lost() {
    let copies = [A, B].map(|node| (node, world().machine(node).disk().after(Crash::Kill)));
    let mut log = Log::filled("forgotten", &[]).await;
    kill_and_start(C).await;
    until_healthy().await;

    // From here on, the same versions of the metadata have different contents.
    [A, B, C].into_iter().for_each(kill);
    world().history.lock().clear();
    let latest = [A, B].map(|node| (node, world().machine(node).disk()));
    for (node, copy) in copies {
        world().machine(node).state.lock().disk = copy;
    }
    tokio::join!(start(A), start(B));

    world().machine(C).state.lock().down_until = os::now();
    until_logged(&["the controller lacks metadata that this node has applied"]).await;
    let reports =
        |it: &Gateway| it.describe_cluster().health.faults.iter().any(|it| it.kind == FaultKind::MetadataDiffers);
    until("a node reports the difference", || world().gateways().any(reports)).await;
    assert!(world().machine(C).gateway().is_none(), "the node serves clients");

    // When the other voters get their current disks back, nothing is missing.
    [A, B, C].into_iter().for_each(kill);
    world().history.lock().clear();
    for (node, disk) in latest {
        world().machine(node).state.lock().disk = disk;
    }
    tokio::join!(start(A), start(B), start(C));
    log.verify_recovery().await;
}

/// As soon as the condition holds, fails each write to a node's metadata store, until the node's process ends.
/// The node sometimes stops a task before that task sees the failure, so callers repeat this until the task logs it.
async fn fail_store_when(node: NodeId, condition: impl Fn() -> bool) {
    // A change of the metadata must take longer than this loop needs to notice the condition.
    world().in_service().for_each(|machine| machine.disk().behaviour.lock().sync = Duration::from_millis(20));
    while !condition() {
        sleep(Duration::from_millis(1)).await;
    }

    let machine = world().machine(node);
    let process = machine.process().unwrap();
    while !process.ended.is_cancelled() {
        machine.disk().fail_metadata_write_after(Some(0));
        sleep(Duration::from_millis(1)).await;
    }
    machine.disk().fail_metadata_write_after(None);
}

async fn a_node_whose_store_fails_while_it_is_fenced_restarts() {
    let mut log = Log::filled("fenced", &[]).await;
    while !trace::has_logged("failed to go online again") {
        trace::forget_messages();
        world().machine(C).process().unwrap().pid.pause(Duration::from_secs(5));
        fail_store_when(C, || trace::has_logged("asking to go online again")).await;
        log.verify_recovery().await;
    }
}

/// C is not in sync, so the partition has no leader while the spare node is down. The other voters commit C's report.
async fn a_node_whose_store_fails_while_it_reports_a_log_restarts() {
    const SPARE: NodeId = NodeId::new(4);
    start(SPARE).await;
    until_healthy().await;
    let mut log = Log::create("reported", &[SPARE, C], &[("min.insync.replicas", "1")]).await;
    log.write().await;

    while !trace::has_logged("stopped reporting log ends") {
        let errors = fail(Access::Write, "reported-0");
        log.write().await;

        kill(SPARE);
        let gateway = world().machine(C).gateway().unwrap();
        fail_store_when(C, || gateway.topic("reported").unwrap().partitions[0].leader.is_none()).await;

        drop(errors);
        start(SPARE).await;
        log.verify_recovery().await;
    }
}

/// The controller's store fails when the controller starts to reduce the voters to one.
async fn the_next_controller_completes_a_change_of_the_voters() {
    let resize = |gateway: &'static Gateway, size: &str| {
        let config = BTreeMap::from([("controller.quorum.size".to_owned(), Some(size.to_owned()))]);
        async move { Ok(gateway.alter_cluster_config(&config).await?) }
    };
    let mut log = Log::filled("resized", &[]).await;

    while !trace::has_logged("the members of the quorum were not changed") {
        let controller = world().gateways().find_map(|it| it.describe_cluster().controller).unwrap();
        let gateway = world().machine(controller).gateway().unwrap();
        let is_resized = || gateway.metadata().image.controller_config.quorum_size == 1;
        let change = request_to(controller, "resize", |gateway| resize(gateway, "1"));
        let _ = tokio::join!(change, fail_store_when(controller, is_resized));

        let has_one_voter = |it: &Gateway| it.describe_cluster().voters.len() == 1;
        until("one voter is left", || world().gateways().filter(|it| has_one_voter(it)).count() == 3).await;
        retry("resize", |gateway| resize(gateway, "3")).await.unwrap();
        log.verify_recovery().await;
    }
}
