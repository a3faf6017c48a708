//! Tests replication between brokers with shared metadata and an in-memory transport. Leadership moves between the
//! brokers while clients write.

pub(super) mod cluster;
mod coordinator;
mod failures;
mod forwarding;
mod markers;
mod progress;
mod throttle;
mod truncation;
mod world;

use std::sync::atomic::AtomicBool;

use tidegate_types::producer_id::NAMED_IDS;
use tidegate_types::{LeaderEpoch, ProducerSequence};

use self::cluster::{Cluster, send_to};
use self::world::{A, B, id};
use super::*;
use crate::partition::RoleChange;

const PARTITIONS: u32 = 2;
const WRITERS: usize = 4;
/// The fewest changes of the leader in one run, and the fewest records that each writer appends meanwhile.
const MOVES: u32 = 30;
const RECORDS: u64 = 10;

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
    /// Moves the leadership of a partition. The brokers learn of it at different times, so both or none of them may
    /// believe that they lead.
    async fn move_leadership(&self, index: PartitionIndex, to: usize) {
        self.shared.isolate(&[usize::try_from(self.network.random.below(2)).unwrap()]);
        self.shared.move_leadership(index, to);
        self.network.random.pause(20).await;
        self.shared.isolate(&[]);
    }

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

/// While leadership moves back and forth, clients write to both brokers and repeat what was not acknowledged. In the
/// end both brokers have the same log, in which each acknowledged record is exactly once and in order, and no leader
/// has written after its epoch ended.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_under_load() {
    for seed in 0..4 {
        let cluster = Arc::new(start(seed).await);
        let stop = Arc::new(AtomicBool::new(false));
        let progress: Arc<[AtomicU64; WRITERS]> = Arc::default();
        let writers = (0..WRITERS).map(|writer| {
            let cluster = Arc::clone(&cluster);
            let stop = Arc::clone(&stop);
            let progress = Arc::clone(&progress);
            tokio::spawn(async move {
                let mut acknowledged = 0;
                while !stop.load(Ordering::Relaxed) {
                    let node = usize::try_from(cluster.network.random.below(2)).unwrap();
                    match cluster.append(node, writer, acknowledged).await {
                        Ok(()) => {
                            acknowledged += 1;
                            progress[writer].fetch_add(1, Ordering::Relaxed);
                        }
                        Err(_) => cluster.network.random.pause(2).await,
                    }
                }
                acknowledged
            })
        });
        let writers: Vec<_> = writers.collect();
        let mut turn = 0;
        let start = std::time::Instant::now();
        while turn < MOVES || progress.iter().any(|records| records.load(Ordering::Relaxed) < RECORDS) {
            assert!(start.elapsed() < LONG, "a writer is never acknowledged: {progress:?}");
            let index = PartitionIndex::new(turn % PARTITIONS);
            cluster.move_leadership(index, usize::try_from(turn / PARTITIONS + 1).unwrap() % 2).await;
            cluster.network.random.pause(100).await;
            turn += 1;
        }
        stop.store(true, Ordering::Relaxed);
        let mut acknowledged = Vec::new();
        for writer in writers {
            acknowledged.push(tokio::time::timeout(LONG, writer).await.expect("the writer is answered").unwrap());
        }
        for index in (0..PARTITIONS).map(PartitionIndex::new) {
            let leader = settled_leader(&cluster, index).await;
            let log = cluster.read(leader, index);
            assert_eq!(cluster.read(1 - leader, index), log, "seed {seed}");
            assert!(log.is_sorted_by_key(|(epoch, ..)| *epoch), "a leader has written after its epoch ended: {log:?}");
            let values: Vec<_> = log.iter().flat_map(|(.., values)| values).collect();
            for writer in (0..WRITERS).filter(|writer| partition_of(*writer) == index) {
                let written: Vec<_> = values.iter().filter(|value| value.starts_with(&format!("{writer} "))).collect();
                // The last record may have been written without an acknowledgement.
                assert!(
                    (acknowledged[writer]..=acknowledged[writer] + 1).contains(&written.len()),
                    "seed {seed}: {written:?}"
                );
                assert!(
                    written.iter().enumerate().all(|(n, value)| ***value == format!("{writer} {n}")),
                    "seed {seed}: {written:?}"
                );
            }
        }
        Arc::into_inner(cluster).unwrap().stop().await;
    }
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

/// A leader whose sync fails gives the partition to the other replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_failed_log_resigns() {
    let cluster = start(5).await;
    let index = PartitionIndex::new(0);
    cluster.append(0, 0, 0).await.unwrap();
    assert_eq!(cluster.brokers[0].partitions().resignations(), []);
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    cluster.disks[0].set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    assert_eq!(cluster.append(0, 0, 1).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    let resigning = tokio::spawn(cluster.brokers[0].clone().resign());
    let mut offsets = cluster.partition(1, index).watch();
    let leads = offsets.wait_for(|now| now.role == RoleChange::Leading { epoch: LeaderEpoch::new(1) });
    assert!(tokio::time::timeout(LONG, leads).await.expect("the other replica leads").is_ok());
    resigning.abort();
    cluster.stop().await;
}

/// Waits until both brokers have their latest role and all records. Returns the leader.
async fn settled_leader(cluster: &Cluster, index: PartitionIndex) -> usize {
    let partitions = [0, 1].map(|node| cluster.partition(node, index));
    let epoch = cluster.brokers[0].metadata().image.topic("t").unwrap().partition(index).unwrap().leader_epoch;
    for partition in &partitions {
        let has_role = partition.watch().wait_for(|now| now.role.epoch() == Some(epoch)).await.is_ok();
        assert!(has_role, "the partition is open");
    }
    let leader =
        partitions.iter().position(|partition| matches!(partition.offsets().role, RoleChange::Leading { .. })).unwrap();
    // All records are then on both brokers, and the follower has no others.
    let mut led = partitions[leader].watch();
    let mut copied = partitions[1 - leader].watch();
    let is_copied = async {
        let end = led.wait_for(|now| now.high_watermark == now.log_end).await.unwrap().log_end;
        copied.wait_for(|now| now.log_end == end).await.is_ok()
    };
    assert!(tokio::time::timeout(LONG, is_copied).await.expect("the follower copies the log"));
    leader
}
