//! Tests throttled partition reassignments.

use futures_util::future::select_all;

use super::super::*;
use super::cluster::{Cluster, send_to, until};
use super::world::{A, B, C, id};
use crate::partition::PartitionOffsets;

/// The partitions with records. The next one is empty.
const FILLED: u32 = 3;
/// The time that the leader takes for its first batches.
const SLOW_RESPONSE: Duration = Duration::from_millis(300);

impl Cluster {
    async fn reassign_all(&self, replicas: &[usize], throttle: Option<u64>) {
        let replicas = Vec::from_iter(replicas.iter().copied().map(id));
        let partitions = (0..self.topic.partition_count()).map(PartitionIndex::new);
        let moves = partitions.map(|index| ((self.topic.id, index), replicas.clone())).collect();
        self.shared.decide(Command::Reassign { moves, throttle });

        for broker in &self.brokers {
            until("the roles have begun", broker.partitions().wait_for_roles(broker.metadata().version)).await;
        }
    }
}

fn has_batch(offsets: &PartitionOffsets) -> bool {
    offsets.log_end.get() == 2
}

/// At one byte a second, a node gets one batch, however slow the leader is. The logs do not begin at offset 0, so the
/// first responses have no batches. An empty partition waits for nothing, and nothing waits for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_throttle_holds_from_the_first_batch() {
    let cluster = Cluster::start_with(3, FILLED + 1, &[], None).await;
    (0..=FILLED).for_each(|index| cluster.shared.move_leadership(PartitionIndex::new(index), A));
    cluster.reassign_all(&[A, B], None).await;

    let value = "x".repeat(40_000);
    for index in (0..FILLED).map(PartitionIndex::new) {
        let partition = cluster.partition(A, index);
        until("A leads", partition.watch().wait_for(PartitionOffsets::is_serving)).await.unwrap();
        for _ in 0..2 {
            send_to(&cluster.brokers[A], &partition, &value, None, Acks::All).unwrap().wait(LONG).await.unwrap();
        }
        cluster.gateway(A).trim(&cluster.topic, index, 1).await.unwrap();
    }

    let way = cluster.way(C, A);
    way.send_modify(|way| way.holds_files = true);
    cluster.reassign_all(&[A, B, C], Some(1)).await;
    until("the leader sends a batch", way.subscribe().wait_for(|way| way.files > 0)).await.unwrap();
    tokio::time::sleep(SLOW_RESPONSE).await;
    way.send_modify(|way| way.holds_files = false);

    let mut filled = Vec::from_iter((0..FILLED).map(|index| cluster.partition(C, PartitionIndex::new(index)).watch()));
    let first = filled.iter_mut().map(|offsets| Box::pin(offsets.wait_for(has_batch)));
    drop(until("C has a batch", select_all(first)).await);

    let empty = PartitionIndex::new(FILLED);
    let mut metadata = cluster.brokers[C].quorum().watch();
    let is_in_sync = |now: &VersionedImage| now.image.topic("t").unwrap().partition(empty).unwrap().in_sync.len() == 3;
    until("the empty partition has moved", metadata.wait_for(is_in_sync)).await.unwrap();

    // One more response of the same leader shows that the delayed ones have arrived.
    send_to(&cluster.brokers[A], &cluster.partition(A, empty), "m1", None, Acks::All)
        .unwrap()
        .wait(LONG)
        .await
        .unwrap();
    let mut offsets = cluster.partition(C, empty).watch();
    until("C has the new record", offsets.wait_for(|now| now.high_watermark.get() == 1)).await.unwrap();

    assert_eq!(filled.iter().filter(|offsets| has_batch(&offsets.borrow())).count(), 1);
    cluster.stop().await;
}
