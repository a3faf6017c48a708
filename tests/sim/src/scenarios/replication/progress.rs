//! Replication continues during bulk work, and a node reports a replica that makes no progress.

use tidegate_cluster::FaultKind;

use super::*;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    the_deletion_of_a_topic_delays_no_failover,
    a_trim_does_not_wait_for_the_files_of_another_topic,
    a_log_that_is_not_opened_is_reported,
    batches_count_for_their_reader_on_any_node,
];

/// A leader changes while the files of a deleted topic are removed. The deletion ends when they are gone.
async fn the_deletion_of_a_topic_delays_no_failover() {
    start(&[B, C, A], &[]).await;
    create("other", 2, &[C, B, A], &[]).await.unwrap();
    until_applied().await;
    assert_eq!(offset_of(submit_to(C, "other", "deleted", options())).await, Ok(0));
    disturb_disk(C, FaultPlan { removal_delay: Duration::MAX, ..FaultPlan::default() });
    let deletion = spawn(C, |gateway| gateway.delete_topic("other"));
    until("the topic is deleted", || gateway(C).topic("other").is_err()).await;

    elect(C).await;
    assert_eq!((write(C, "m1").await, deletion.is_finished()), (Ok(0), false));
    heal();
    deletion.await.unwrap().unwrap();
}

/// The disk of the follower does not finish the removal of another topic's segment.
async fn a_trim_does_not_wait_for_the_files_of_another_topic() {
    start(&[B, C], &[]).await;
    create("other", 1, &[B, C], &[]).await.unwrap();
    until_applied().await;
    for offset in 0..6 {
        assert_eq!(offset_of(submit_to(B, "other", &"x".repeat(200_000), options())).await, Ok(offset));
    }
    assert!(world().machine(C).disk().paths("other-0").iter().any(|path| path.ends_with(format!("{:020}.log", 5))));
    assert_eq!(write(B, "m1").await, Ok(0));

    disturb_disk(C, FaultPlan { segment_removal_delay: Duration::MAX, ..FaultPlan::default() });
    for (topic, before) in [("other", 5), (TOPIC, 1)] {
        spawn(B, |it| async move { it.trim(&*it.topic(topic)?, FIRST, before).await }).await.unwrap().unwrap();
    }
    assert_eq!(write(B, "m2").await, Ok(1));
    heal();
}

/// The disk completes no sync, so the node cannot open the log of a new topic.
async fn a_log_that_is_not_opened_is_reported() {
    start(&[B, C], &[]).await;
    stall_syncs(C);
    create("other", 1, &[B, C], &[]).await.unwrap();

    let is_reported = || {
        gateway(C).describe_cluster().health.faults.iter().any(|fault| {
            let is_new = fault.partition.as_ref().is_some_and(|it| it.topic.as_str() == "other");
            fault.kind == FaultKind::ReplicaStalled && fault.node == Some(C) && is_new
        })
    };
    let start = os::now();
    until("the stall is reported", is_reported).await;
    let waited = os::now() - start;
    assert!((55..75).contains(&waited.as_secs()), "the stall was reported after {waited:?}");

    converged().await;
    assert!(!is_reported());
}

/// If the batches counted only against the node's limit, one user's reads could use up the memory of all other users.
async fn batches_count_for_their_reader_on_any_node() {
    start(&[B, C], &[]).await;
    assert_eq!(write(B, &"x".repeat(10_000)).await, Ok(0));
    for node in [B, C] {
        let _fetched = fetch(node).await;
        assert!(gateway(node).response_memory().used() > 10_000);
    }
}
