//! Replicas compact at different times, but no reader misses a tombstone without being told.

use std::time::Duration;

use tidegate_cluster::{Acks, Gateway};
use tidegate_types::PartitionIndex;
use tokio::time::sleep;

use super::damage::*;
use super::steps::*;
use crate::client::retry;
use crate::trace::times_logged;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    all_nodes_know_of_a_removed_tombstone,
    no_replica_has_a_value_whose_tombstone_is_removed,
    a_replica_that_has_compacted_is_not_re_replicated,
];

const KEY: &str = "deleted";

/// The replica that has removed the tombstone is gone. Its successor knows of the removal, and so do the nodes without
/// a replica.
async fn all_nodes_know_of_a_removed_tombstone() {
    let horizon = async |gateway: &'static Gateway| {
        Ok(gateway.open_log(&*gateway.topic(TOPIC)?, PartitionIndex::new(0)).await?.tombstone_horizon()?.get())
    };
    place(TOPIC, &[A], COMPACTED).await;
    retry("produce", |gateway| send(gateway, TOPIC, KEY, Some(0), Acks::All)).await.unwrap();
    assert_eq!(retry_on(C, horizon).await.unwrap(), 0);

    delete_and_compact(KEY).await;
    move_to(TOPIC, &[B]).await;
    for node in [A, B, C] {
        assert_eq!(retry_on(node, horizon).await.unwrap(), 2, "node {node}");
    }
}

/// B never compacts, so it keeps the deleted value. A reader that gets the value there must find its tombstone on A.
async fn no_replica_has_a_value_whose_tombstone_is_removed() {
    reconfigure(B, |config| config.compaction_backoff = Duration::from_secs(3_600)).await;
    place(TOPIC, &[A, B], &[COMPACTED, &[("min.insync.replicas", "1")]].concat()).await;
    for value in [Some(0), None] {
        retry("produce", |gateway| send(gateway, TOPIC, KEY, value, Acks::All)).await.unwrap();
    }

    // Each round waits for a compaction. The second one would remove the tombstone.
    for round in 1..=3 {
        write(TOPIC, round..round + 1).await;
        while values_of("key").await.contains(&Some(round)) {
            write_and_pause().await;
        }
    }
    assert_eq!(values_of(KEY).await, [None]);

    // B misses no record, because the segment for the next compaction is written before it stops.
    set_topic_config(A, "min.cleanable.dirty.ratio", "1").await;
    for _ in 0..3 {
        write_and_pause().await;
    }
    stop(B).await;

    // An offline replica holds no tombstone back.
    set_topic_config(A, "min.cleanable.dirty.ratio", "0").await;
    while !values_of(KEY).await.is_empty() {
        sleep(Duration::from_millis(400)).await;
    }

    restart_all().await;
    move_to(TOPIC, &[B]).await;
    assert_eq!(values_of(KEY).await, [], "the deleted key has returned");
    assert_ne!(times_logged("re-replicating"), 0);
}

/// B has compacted past the tombstone, so it does not have the deleted value.
async fn a_replica_that_has_compacted_is_not_re_replicated() {
    place(TOPIC, &[A, B], COMPACTED).await;
    retry("produce", |gateway| send(gateway, TOPIC, KEY, Some(0), Acks::All)).await.unwrap();
    delete_and_compact(KEY).await;

    stop(B).await;
    restart_all().await;
    move_to(TOPIC, &[B]).await;
    assert_eq!(times_logged("re-replicating"), 0);
}
