//! Replication continues during bulk work, and a node reports a replica that makes no progress.

use tidegate_cluster::{FaultKind, LimitKind, Permits};
use tokio::time::Instant;

use super::*;
use crate::disk::LARGE_TOPIC;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    the_deletion_of_a_topic_delays_no_failover,
    a_trim_does_not_wait_for_the_files_of_another_topic,
    a_log_that_is_not_opened_is_reported,
    batches_count_for_their_reader_on_any_node,
    a_replica_that_copies_nothing_is_reported,
    a_long_wait_for_a_limit_is_reported,
    roles_change_while_logs_are_opened,
    a_node_goes_online_while_a_new_log_is_opened,
    a_follower_waits_only_for_the_log_of_its_own_partition,
    the_failover_of_an_idle_partition_saves_no_epoch,
];

/// A leader changes while the files of a deleted topic are removed. The deletion ends when they are gone.
async fn the_deletion_of_a_topic_delays_no_failover() {
    start(&[B, C, A], &[]).await;
    create("other", 2, &[C, B, A], &[]).await.unwrap();
    until_applied().await;
    assert_eq!(offset_of(submit_to(C, "other", "deleted", options())).await, Ok(0));
    disturb_disk(C, FaultPlan { removal_delay: Duration::MAX, ..FaultPlan::default() });
    let deletion = spawn(C, |gateway| gateway.delete_topic("other"));
    until("the topic is deleted", || gateway_of(C).topic("other").is_err()).await;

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

fn is_stalled(node: NodeId, topic: &str) -> bool {
    gateway_of(node).describe_cluster().health.faults.iter().any(|fault| {
        let names_topic = fault.partition.as_ref().is_some_and(|it| it.topic.as_str() == topic);
        fault.kind == FaultKind::ReplicaStalled && fault.node == Some(node) && names_topic
    })
}

/// The disk completes no sync, so the node cannot open the log of a new topic.
async fn a_log_that_is_not_opened_is_reported() {
    start(&[B, C], &[]).await;
    stall_syncs(C);
    create("other", 1, &[B, C], &[]).await.unwrap();

    let is_reported = || is_stalled(C, "other");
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
        let _fetched = fetch(node, StartPosition::Offset(0), LONG).await.unwrap();
        assert!(gateway_of(node).response_memory().used() > 10_000);
    }
}

/// C reaches the controller but not the leader. One of its replicas has restarted, and a throttled move adds the other.
async fn a_replica_that_copies_nothing_is_reported() {
    const TOPICS: [&str; 2] = [TOPIC, "throttled"];
    start(&[B, C], &[ALONE]).await;
    create("throttled", 1, &[B], &[ALONE]).await.unwrap();
    lengthen_sessions().await;
    kill_until_fenced(C).await;
    for topic in TOPICS {
        assert_eq!(offset_of(submit_to(B, topic, "missed", options())).await, Ok(0));
    }

    cut(C, B);
    restart_until_online(C).await;
    reassign_topic("throttled", &[B, C], Some(1_000)).await;
    sleep(Duration::from_secs(50)).await;
    assert_eq!(TOPICS.map(|topic| is_stalled(C, topic)), [false; 2]);
    sleep(Duration::from_secs(12)).await;
    assert_eq!(TOPICS.map(|topic| is_stalled(C, topic)), [true; 2]);

    assert_eq!(converged().await, ["missed"]);
}

/// The fault ends with the wait, which the final check of the cluster's health verifies.
async fn a_long_wait_for_a_limit_is_reported() {
    let start = os::now();
    let waiting = spawn(B, |gateway| async {
        let limit = gateway.limit(LimitKind::KafkaReserve).whole();
        let _all = limit.admit(limit.size()).unwrap();
        Permits::default().wait(limit, 1, Instant::now() + 2 * LONG).await
    });

    until_fault(B, |fault| fault.kind == FaultKind::LimitExhausted).await;
    let waited = os::now() - start;
    assert!((30..33).contains(&waited.as_secs()), "the wait was reported after {waited:?}");
    waiting.abort();
}

/// C's disk completes no sync, so C is still opening the log of a new topic. That topic is deleted and created again
/// meanwhile, so the log is obsolete when it is open.
async fn roles_change_while_logs_are_opened() {
    start(&[B, C], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    stall_syncs(C);
    create("other", 1, &[B, C], &[]).await.unwrap();
    until("C opens the log", || world().machine(C).disk().paths("").iter().any(|it| it.ends_with("other-0"))).await;
    spawn(A, |gateway| gateway.delete_topic("other")).await.unwrap().unwrap();
    create("other", 1, &[B, C], &[]).await.unwrap();

    elect(C).await;
    until("C leads", || gateway_of(C).led_partition(TOPIC, FIRST, None).is_ok()).await;

    heal();
    assert_eq!(write(C, "m2").await, Ok(1));
    assert_eq!(offset_of(submit_to(C, "other", "m1", options())).await, Ok(0));
}

/// C can be elected as soon as it is online, so it must not wait for the log of a topic that is created during its
/// start.
async fn a_node_goes_online_while_a_new_log_is_opened() {
    kill_until_fenced(C).await;
    let registration = || world().metadata().nodes[&C].broker_epoch;
    let before = registration();
    hold_metadata(C);
    restart(C);
    until("C has registered", || registration() != before).await;

    // When C learns of its registration, it opens its logs and proposes to go online.
    disturb(C, A, Effect::Hold(Kind::Propose));
    release_metadata(C).await;
    sleep(A_WHILE).await;
    create(LARGE_TOPIC, 1, &[C], &[]).await.unwrap();
    assert!(world().machine(C).gateway().is_none());

    let start = os::now();
    heal();
    until("C serves clients", || world().machine(C).gateway().is_some()).await;
    assert!(os::now() - start < Duration::from_secs(5), "C has waited for the new log");
}

/// C calls before B has opened the topic, and when B already knows a later topic that takes nine seconds to open.
async fn a_follower_waits_only_for_the_log_of_its_own_partition() {
    lengthen_sessions().await;
    hold_metadata(C);
    stall_disk(B);
    create(TOPIC, 1, &[B, C], &[]).await.unwrap();
    until_applied().await;
    create(LARGE_TOPIC, 1, &[B], &[]).await.unwrap();
    until_applied().await;

    let start = os::now();
    release_metadata(C).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    assert!(os::now() - start < Duration::from_secs(5), "C has waited for the other topic");
}

/// Saving the epoch would cost a sync for each idle partition.
async fn the_failover_of_an_idle_partition_saves_no_epoch() {
    let epochs = || read_file(C, &format!("/data/{TOPIC}-0/leader-epoch-checkpoint"));
    start(&[B, C], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    let before = epochs();

    elect(C).await;
    sleep(A_WHILE).await;
    assert_eq!(epochs(), before);

    assert_eq!(write(C, "m2").await, Ok(1));
    assert_ne!(epochs(), before);
}
