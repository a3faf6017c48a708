//! Tests that replication and role changes keep making progress while the node has a backlog or bulk work.

use super::super::*;
use super::cluster::{Cluster, FIRST, send_to, until};
use super::world::{A, B, id};
use crate::FaultKind;
use crate::partition::{PartitionOffsets, RoleChange};
use crate::peer::message::{Kind, json, unframe};
use crate::peer::replication::{CallResult, Credit, Exchange, ReplicaCall, ReplicaRequest, ReplicaResponse, SessionId};
use crate::replica_manager::stalls::Progress;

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

/// Creates a topic with one partition on all nodes, without waiting for its logs.
fn begin_topic(cluster: &Cluster, name: &str) -> tidegate_types::TopicId {
    let id = tidegate_types::TopicId::new(Uuid::new_v4());
    cluster.shared.decide(Command::CreateTopic {
        id,
        name: TopicName::new(name).unwrap(),
        created_at: cluster.brokers[A].now(),
        assignments: vec![cluster.topic.partitions[0].replicas.clone()],
        replication_factor: cluster.topic.replication_factor,
        overrides: BTreeMap::new(),
        saved_id: None,
        owner: None,
    });
    id
}

/// B's disk completes no sync, so B is still opening the log of a new topic. That topic is deleted and created again
/// meanwhile, so the log is obsolete when it is open.
#[tokio::test(flavor = "multi_thread")]
async fn roles_change_while_logs_are_opened() {
    let cluster = Cluster::start(2, &[]).await;
    cluster.write(A, "first").await.unwrap();
    cluster.converged().await;

    cluster.disks[B].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    let steps = cluster.disks[B].steps();
    let deleted = begin_topic(&cluster, "u");
    let has_begun = async {
        while cluster.disks[B].steps() == steps {
            tokio::task::yield_now().await;
        }
    };
    until("B opens the log", has_begun).await;
    cluster.shared.decide(Command::DeleteTopic { id: deleted });
    let created = begin_topic(&cluster, "u");

    cluster.shared.move_leadership(FIRST, B);
    let leading = RoleChange::Leading { epoch: cluster.state().leader_epoch };
    let mut offsets = cluster.partition(B, FIRST).watch();
    let leads = tokio::time::timeout(LONG, offsets.wait_for(|now| now.role == leading)).await.is_ok();
    cluster.disks[B].set_plan(FaultPlan::default());
    assert!(leads);

    let partitions = cluster.brokers[B].partitions();
    until("B has its logs", partitions.wait_for_roles(cluster.brokers[B].metadata().version)).await;
    assert_eq!([deleted, created].map(|id| partitions.replica(id, FIRST).is_some()), [false, true]);
    assert_eq!(cluster.write(B, "second").await, Ok(1));
    cluster.stop().await;
}

/// Simulates the node's stall check `seconds` from now. Returns whether it finds a fault of this kind.
fn finds(broker: &Broker, progress: &mut Progress, seconds: u64, kind: FaultKind) -> bool {
    broker.partitions().find_stalls(progress, tokio::time::Instant::now() + Duration::from_secs(seconds));
    broker.health().faults.iter().any(|fault| fault.kind == kind)
}

/// The node's own check runs meanwhile and clears the fault, so the test repeats its check until it sees it.
async fn until_found(broker: &Broker, progress: &mut Progress, kind: FaultKind) {
    let found = async {
        while !finds(broker, progress, 60, kind) {
            tokio::task::yield_now().await;
        }
    };
    until("the stall is reported", found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_copies_nothing_is_reported() {
    let mut cluster = Cluster::start(2, &[("min.insync.replicas", "1")]).await;
    cluster.crash(B).await;
    cluster.write(A, "missed").await.unwrap();
    cluster.cut(&[(B, A)]);
    cluster.restart(B).await;

    let mut progress = Progress::default();
    assert!(!finds(&cluster.brokers[B], &mut progress, 0, FaultKind::ReplicaStalled));
    until_found(&cluster.brokers[B], &mut progress, FaultKind::ReplicaStalled).await;

    cluster.converged().await;
    cluster.until_in_sync(B, &[A, B]).await;
    assert!(!finds(&cluster.brokers[B], &mut progress, 600, FaultKind::ReplicaStalled));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_wait_for_a_limit_is_reported() {
    let cluster = Cluster::start(2, &[]).await;
    let broker = &cluster.brokers[A];
    let limit = broker.limits().of(LimitKind::KafkaReserve);
    let all = limit.admit(limit.size()).unwrap();
    let mut permits = crate::Permits::default();
    let mut waiting = Box::pin(permits.wait(limit, 1, tokio::time::Instant::now() + LONG));
    assert!((&mut waiting).now_or_never().is_none());

    let mut progress = Progress::default();
    until_found(broker, &mut progress, FaultKind::LimitExhausted).await;
    drop(all);
    waiting.await.unwrap();
    assert!(!finds(broker, &mut progress, 600, FaultKind::LimitExhausted));
    cluster.stop().await;
}

fn reassign(cluster: &Cluster, replicas: &[usize], throttle: Option<u64>) {
    let moves = vec![((cluster.topic.id, FIRST), replicas.iter().copied().map(id).collect())];
    cluster.shared.decide(Command::Reassign { moves, throttle });
}

async fn until_applied(broker: &Broker) {
    until("the node has applied the metadata", broker.partitions().wait_for_roles(broker.metadata().version)).await;
}

/// A learns of both moves at once, and has B's report from before the first one. B has deleted its log meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_moved_away_and_back_copies_the_log_again() {
    let cluster = Cluster::start(2, &[("min.insync.replicas", "1")]).await;
    cluster.write(A, "acknowledged").await.unwrap();
    let log = cluster.read(A, FIRST);

    cluster.shared.isolate(&[A]);
    cluster.cut(&[(B, A)]);
    reassign(&cluster, &[A], None);
    until_applied(&cluster.brokers[B]).await;
    reassign(&cluster, &[B], None);
    cluster.shared.isolate(&[]);
    until_applied(&cluster.brokers[A]).await;
    cluster.until_called(B, A, 1).await;

    cluster.cut(&[]);
    cluster.until_in_sync(B, &[B]).await;
    assert_eq!(cluster.read(B, FIRST), log);
    cluster.stop().await;
}

/// B learns of both moves at once and after A, so it keeps its log. The partition stays idle.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_has_missed_its_removal_gets_in_sync_again() {
    let cluster = Cluster::start(2, &[("min.insync.replicas", "1")]).await;
    cluster.write(A, "acknowledged").await.unwrap();
    cluster.shared.isolate(&[B]);
    reassign(&cluster, &[A], None);
    reassign(&cluster, &[A, B], None);
    until_applied(&cluster.brokers[A]).await;

    assert_eq!(cluster.converged().await, ["acknowledged"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_replica_that_copies_nothing_is_reported() {
    let cluster = Cluster::start(2, &[("min.insync.replicas", "1")]).await;
    reassign(&cluster, &[A], None);
    until_applied(&cluster.brokers[B]).await;
    cluster.write(A, "missed").await.unwrap();
    cluster.cut(&[(B, A)]);
    reassign(&cluster, &[A, B], Some(1_000));
    until_applied(&cluster.brokers[B]).await;

    let mut progress = Progress::default();
    assert!(!finds(&cluster.brokers[B], &mut progress, 0, FaultKind::ReplicaStalled));
    until_found(&cluster.brokers[B], &mut progress, FaultKind::ReplicaStalled).await;
    cluster.stop().await;
}

/// Lets no sync of a disk complete until it is dropped.
struct StalledDisk(Faulty);

impl StalledDisk {
    fn new(disk: &Faulty) -> Self {
        disk.set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
        Self(disk.clone())
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        self.0.set_plan(FaultPlan::default());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_goes_online_while_a_new_log_is_opened() {
    let cluster = Cluster::start(2, &[]).await;
    let stalled = StalledDisk::new(&cluster.disks[B]);
    begin_topic(&cluster, "u");
    until("B is online", cluster.brokers[B].go_online()).await.unwrap();

    drop(stalled);
    cluster.stop().await;
}

/// Sends one exchange from B to A, in a session that replaces B's own. Each call is for the first partition of a topic.
async fn exchange(cluster: &Cluster, calls: &[(tidegate_types::TopicId, ReplicaCall)]) -> Vec<ReplicaResponse> {
    let leader_epoch = cluster.state().leader_epoch;
    let calls = calls.iter().map(|&(topic, call)| (0, ReplicaRequest { topic, partition: FIRST, leader_epoch, call }));
    let exchange = Exchange {
        session: SessionId { online_since: cluster.shared.image().online_since(id(B)).unwrap(), number: u64::MAX },
        calls: calls.collect(),
        credit: [Credit { received: 0, window: 1 << 20 }; 2],
    };

    let client = cluster.brokers[B].partitions().links().client(id(A)).unwrap();
    let response = client.call(Kind::Replicate, json(&exchange), LONG).await.unwrap();
    let (results, _): (Vec<CallResult>, _) = unframe(&response).unwrap();
    results.iter().map(|result| result.response).collect()
}

async fn next_response(cluster: &Cluster) -> ReplicaResponse {
    loop {
        if let [response] = exchange(cluster, &[]).await[..] {
            return response;
        }
    }
}

/// The producers of a compacted topic come from its log, which is busy.
#[tokio::test(flavor = "multi_thread")]
async fn an_exchange_does_not_wait_for_the_read_of_a_replica_that_catches_up() {
    let cluster = Cluster::start(2, &[("cleanup.policy", "compact")]).await;
    let (release, released) = std::sync::mpsc::channel::<()>();
    let partition = cluster.partition(A, FIRST);
    let job = tokio::task::unconstrained(partition.with_log(move |_| released.recv()));
    assert!(job.now_or_never().is_none());
    assert_eq!(exchange(&cluster, &[(cluster.topic.id, ReplicaCall::Producers)]).await, []);

    drop(release);
    assert_eq!(until("the result follows", next_response(&cluster)).await, ReplicaResponse::Producers);
    cluster.stop().await;
}

/// B calls before A has opened the topic. A's disk stalls when it has, and the later topics are still to be opened.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_waits_only_for_the_log_of_its_own_partition() {
    let cluster = Cluster::start(2, &[]).await;
    let partitions = cluster.brokers[A].partitions();
    let _stalled = StalledDisk::new(&cluster.disks[A]);
    let topics = Vec::from_iter((10..40).map(|number| begin_topic(&cluster, &format!("u{number}"))));
    assert_eq!(exchange(&cluster, &[(topics[0], ReplicaCall::Producers)]).await, []);

    cluster.disks[A].set_plan(FaultPlan { sync_delay: Duration::from_millis(10), ..FaultPlan::default() });
    let mut changes = partitions.any_role_change();
    until("A opens the topic", changes.wait_for(|_| partitions.replica(topics[0], FIRST).is_some())).await.unwrap();
    let stalled = StalledDisk::new(&cluster.disks[A]);
    until("B is told to call again", next_response(&cluster)).await;

    drop(stalled);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_failover_of_an_idle_partition_saves_no_epoch() {
    let cluster = Cluster::start(2, &[]).await;
    cluster.write(A, "first").await.unwrap();
    cluster.converged().await;
    let before = cluster.partition(B, FIRST).reader().epochs();

    let epoch = cluster.elect(B).await;
    let mut follower = cluster.partition(A, FIRST).watch();
    until("A follows", follower.wait_for(|now| now.role.epoch() == Some(epoch) && now.is_matched)).await.unwrap();
    assert_eq!(cluster.partition(B, FIRST).reader().epochs(), before);
    assert_eq!(cluster.write(B, "second").await, Ok(1));
    cluster.stop().await;
}
