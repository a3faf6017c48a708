//! Tests replication between brokers with shared metadata and an in-memory transport.

pub(super) mod cluster;
mod coordinator;
mod failures;
mod forwarding;
mod markers;
mod progress;
mod throttle;
mod truncation;
mod world;

use tidegate_types::producer_id::NAMED_IDS;
use tidegate_types::{LeaderEpoch, ProducerSequence};

use self::cluster::{Cluster, send_to};
use self::world::{A, B, id};
use super::*;
use crate::partition::RoleChange;

const PARTITIONS: u32 = 2;

/// Two nodes with a lossy network.
async fn start(seed: u64) -> Cluster {
    let cluster = Cluster::start_with(2, PARTITIONS, &[("segment.bytes", "1048576")], Some(seed)).await;
    cluster
        .disks
        .iter()
        .for_each(|disk| disk.set_plan(FaultPlan { sync_delay: Duration::from_micros(300), ..FaultPlan::default() }));
    cluster
}

impl Cluster {
    /// Appends record `n` of a writer, if the broker believes that it leads the partition.
    async fn append(&self, node: usize, writer: usize, n: usize) -> Result<(), Error> {
        let producer =
            ProducerSequence { id: NAMED_IDS | writer as i64, epoch: 0, sequence: i32::try_from(n).unwrap() };
        let partition = self.brokers[node].partitions().get(self.topic.id, partition_of(writer))?;
        send_to(&self.brokers[node], &partition, &format!("{writer} {n}"), Some(producer), Acks::All)?
            .wait(LONG)
            .await
            .map(|_| ())
    }
}

fn partition_of(writer: usize) -> PartitionIndex {
    PartitionIndex::new(u32::try_from(writer).unwrap() % PARTITIONS)
}

/// A partition that has lost its leadership refuses appends that are not written yet, says of the others that they may
/// have been written, and reports its new role. An older epoch changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_leader_refuses_appends() {
    let cluster = start(9).await;
    let index = PartitionIndex::new(0);
    let mut roles = cluster.brokers[0].role_changes(&cluster.topic.name);
    let role = async |roles: &mut crate::RoleChanges| loop {
        if let (of, role) = tokio::time::timeout(LONG, roles.next()).await.expect("the role changes")
            && of == index
        {
            return role;
        }
    };
    assert_eq!(role(&mut roles).await, RoleChange::Leading { epoch: LeaderEpoch::ZERO });
    cluster.append(0, 0, 0).await.unwrap();
    // Without its follower the leader acknowledges nothing.
    cluster.network.brokers.lock().clear();
    let partition = cluster.partition(0, index);
    let written = cluster.write_to_leader(A, "unknown", Acks::All).await;
    cluster.shared.move_leadership(index, B);
    assert_eq!(written.wait(LONG).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    let following = RoleChange::Following { leader: Some(id(B)), epoch: LeaderEpoch::new(1) };
    assert_eq!(role(&mut roles).await, following);
    let late = || send_to(&cluster.brokers[A], &partition, "late", None, Acks::All).unwrap().wait(LONG);
    assert!(matches!(late().await, Err(Error::NotLeader { leader }) if leader == id(B)));
    partition.set_role(crate::partition::Assignment::sole_leader(LeaderEpoch::ZERO)).await;
    assert!(matches!(late().await, Err(Error::NotLeader { .. })));
    assert_eq!(partition.offsets().role, following);
    cluster.stop().await;
}
