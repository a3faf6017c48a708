//! Replication and changes of roles go on while the node has a backlog or bulk work.

use super::super::*;
use super::cluster::{Cluster, send_to, until};
use super::world::{A, B};
use crate::partition::PartitionOffsets;

/// Each batch begins an epoch, so the follower keeps it while it asks the leader about that epoch. Together the batches
/// are more than the follower's memory for them.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_follower_copies_more_than_its_memory() {
    const PARTITIONS: u32 = 100;
    let mut cluster = Cluster::start_with(2, PARTITIONS, &[("min.insync.replicas", "1")], None).await;
    let indexes = || (0..PARTITIONS).map(PartitionIndex::new);
    indexes().for_each(|index| cluster.shared.move_leadership(index, A));
    cluster.crash(B).await;
    until("A leads", cluster.brokers[A].partitions().wait_for_roles(cluster.brokers[A].metadata().version)).await;

    let value = "x".repeat(1_000_000);
    for partition in indexes().map(|index| cluster.partition(A, index)) {
        until("A serves", partition.watch().wait_for(PartitionOffsets::is_serving)).await.unwrap();
        send_to(&cluster.brokers[A], &partition, &value, None, Acks::All).unwrap().wait(LONG).await.unwrap();
    }

    cluster.restart(B).await;
    let mut metadata = cluster.brokers[A].quorum().watch();
    let is_in_sync = |now: &VersionedImage| now.image.partitions().all(|(.., state)| state.in_sync.len() == 2);
    until("B is in sync", metadata.wait_for(is_in_sync)).await.unwrap();
    cluster.stop().await;
}
