//! Regression tests for the bugs that were found with the simulator.
//!
//! A seed reproduces a failure only until the code changes, so each scenario scripts the steps that mattered. It runs
//! on three healthy nodes without random faults, and the seed varies only the configuration and the timing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::membership::controller::MemberChange;
use tidegate_cluster::{
    Gateway, LogPosition, NewTopic, Principal, ProduceOptions, QueueChange, ReceiveRequest, RequestIdentity,
    TopicChange, TopicCursor,
};
use tidegate_model::metadata::command::RequestedElection;
use tidegate_model::security::{AuditKind, AuditedRequest, Resource};
use tidegate_storage::io::Crash;
use tidegate_types::{ErrorCode, GroupId, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName};
use tokio::time::sleep;

use crate::checks::{eventually, until_healthy};
use crate::client::{Failure, new_record, request, request_to, retry};
use crate::disk::Disk;
use crate::network::{Effect, Rule};
use crate::workloads::Workload;
use crate::world::world;
use crate::{os, settings};

macro_rules! scenarios {
    ($($name:ident,)*) => { &[$(Workload { name: stringify!($name), run: || Box::pin($name()) },)*] };
}

const ALL: &[Workload] = scenarios![
    a_replaced_leader_reports_no_sequence_gap,
    an_election_does_not_wait_for_an_empty_store,
    a_backlog_of_audit_events_is_written,
    a_damaged_replica_costs_a_queue_no_record,
    a_cursor_keeps_the_position_of_a_new_partition,
    a_restored_voter_renews_no_lease,
    coordinators_do_not_spin_after_the_metadata_store_fails,
    a_truncation_keeps_the_producers_of_deleted_records,
    a_replica_forgets_the_producers_of_unreplicated_records,
];

/// Node 1 bootstraps the cluster, so it is the first controller.
const A: NodeId = NodeId::new(1);
const B: NodeId = NodeId::new(2);
const C: NodeId = NodeId::new(3);

const TOPIC: &str = "scenario";

/// The scenario that `SCENARIO` names. With `SCENARIO=all`, consecutive seeds play the scenarios in turn.
pub fn chosen(seed: u64) -> Option<Workload> {
    let all = if settings::text("SCENARIO")? == "all" { ALL.to_vec() } else { settings::choices("SCENARIO", ALL)? };
    all.get((seed as usize).checked_rem(all.len())?).copied()
}

/// Creates the topic with one partition, and waits until all nodes know it.
async fn create_topic_on(replicas: &[NodeId]) {
    let name = TopicName::new(TOPIC).unwrap();
    let new =
        NewTopic { name, partitions: None, replication_factor: Some(replicas.len() as u16), config: BTreeMap::new() };
    let replicas = vec![replicas.to_vec()];
    request("create topic", |gateway| async { Ok(gateway.create_topic_on(new, Some(replicas)).await?) }).await.unwrap();
    until("all nodes know the topic", || world().gateways().all(|gateway| gateway.topic(TOPIC).is_ok())).await;
}

async fn produce(gateway: &Gateway, sequence: i32) -> Result<u64, Failure> {
    append(gateway, RequestIdentity::Sequence { producer: "producer".to_owned(), epoch: 0, sequence }, 1).await
}

/// Writes one batch, and returns its first offset.
async fn append(gateway: &Gateway, identity: RequestIdentity, records: usize) -> Result<u64, Failure> {
    let options = ProduceOptions { identity, partition: Some(PartitionIndex::new(0)), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options)?;
    for _ in 0..records {
        produce.push(&new_record(None, Some(b"a value with more than twenty bytes")))?;
    }

    let mut response = produce.submit()?.wait(Duration::from_secs(4)).await?;
    Ok(response.partitions.remove(0).receipt.unwrap().base_offset.get())
}

async fn trim(before: u64) {
    let trim = |gateway: &'static Gateway| async move {
        Ok(gateway.trim(&*gateway.topic(TOPIC)?, PartitionIndex::new(0), before).await?)
    };
    retry("trim", trim).await.unwrap();
}

/// Restarts the topic's first replica, and waits until it leads the partition again.
async fn restart_as_leader(node: NodeId) {
    restart(node);
    until_healthy().await;

    let elect = async |gateway: &'static Gateway| Ok(gateway.elect_leaders(RequestedElection::Preferred, None).await?);
    retry("elect", elect).await.unwrap();
    let knows_leader = |gateway: &Gateway| gateway.topic(TOPIC).unwrap().partitions[0].leader == Some(node);
    until("the node leads", || world().gateways().all(knows_leader)).await;
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    eventually(|| if condition() { Ok(()) } else { Err(format!("waiting until {what}")) }).await;
}

fn disturb_inbound(node: NodeId, effect: Effect, time: Duration) {
    world().network.lock().push(Rule { from: [A, B, C].into(), to: [node].into(), effect, until: os::now() + time });
}

async fn kill_until_fenced(node: NodeId) {
    world().machine(node).crash(Crash::Kill, Duration::MAX);
    until("the node is fenced", || world().gateways().all(|it| it.metadata().image.online_since(node).is_none())).await;
}

fn restart(node: NodeId) {
    world().machine(node).state.lock().down_until = os::now();
}

/// C refuses connections, so it is replaced while its lease is still valid. It lacks the producer's second record.
async fn a_replaced_leader_reports_no_sequence_gap() {
    create_topic_on(&[C, A, B]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();

    disturb_inbound(C, Effect::Refuse, Duration::from_secs(3));
    request_to(A, "produce", |gateway| produce(gateway, 1)).await.unwrap();
    let failure = request_to(C, "produce", |gateway| produce(gateway, 2)).await.unwrap_err();
    assert!(failure.is_transient(), "{failure}");

    let real_gap = request_to(A, "produce", |gateway| produce(gateway, 9)).await.unwrap_err();
    assert_eq!(real_gap.code(), Some(ErrorCode::SequenceGap));
}

/// B was offline, so only C could confirm that A's disk is current. C returns, but with a new disk.
async fn an_election_does_not_wait_for_an_empty_store() {
    kill_until_fenced(B).await;
    world().machine(A).crash(Crash::Kill, Duration::ZERO);
    world().machine(C).crash(Crash::Kill, Duration::ZERO);
    world().machine(C).state.lock().disk = Disk::empty();
    restart(B);

    until("A and B serve clients", || world().gateways().count() == 2).await;
    let replace = async |gateway: &'static Gateway| {
        Ok(gateway.change_members(&MemberChange::Replace { node_id: C, peer_address: None }).await?)
    };
    retry("replace node", replace).await.unwrap();
}

/// More events wait in the metadata than a partition accepts appends at once.
async fn a_backlog_of_audit_events_is_written() {
    let create_user = |number: u32| {
        request("create user", move |gateway| async move {
            let audited = AuditedRequest::new(AuditKind::Change, move |_| [("number", number)].into_iter().collect());
            let user = Principal::parse(&format!("User:{number}")).unwrap();
            Ok(gateway.for_request(Arc::new(audited)).put_user(user, None, None).await?)
        })
    };
    futures_util::future::try_join_all((0..30).map(create_user)).await.unwrap();

    until("the events are written", || world().metadata().audit_outbox.count(AuditKind::Change) == 0).await;
}

/// The record is damaged on the leader, and its intact copy is on a node that is down for a while.
async fn a_damaged_replica_costs_a_queue_no_record() {
    let queue: &GroupId = Box::leak(Box::new(GroupId::new("queue").unwrap()));
    create_topic_on(&[A, B]).await;
    let topics = Some([TopicName::new(TOPIC).unwrap()].into());
    let change = QueueChange { topics, max_deliveries: Some(Some(1)), ..QueueChange::default() };
    request("create queue", |gateway| async move { Ok(gateway.ensure_queue(queue, &change).await?) }).await.unwrap();
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    kill_until_fenced(B).await;
    let describe = |gateway: &'static Gateway| async move { Ok(gateway.list_queues(|_| true).await.remove(0).stats) };
    while retry("describe queue", describe).await.unwrap().and_then(|stats| stats.oldest_ready).is_none() {
        sleep(Duration::from_millis(100)).await;
    }

    // The coordinator has the record in its cache, so the worker uses another node.
    let is_coordinator = |gateway: &Gateway| gateway.coordinates(&gateway.queue(queue).unwrap());
    let node = if world().machine(A).gateway().is_some_and(is_coordinator) { C } else { A };
    let segment = format!("/data/{TOPIC}-0/{:020}.log", 0);
    world().machine(A).disk().files.flip_bit(segment.as_ref(), 75, 0).unwrap();

    let receive = |gateway: &'static Gateway| async move {
        let request = ReceiveRequest { max_wait: Duration::from_secs(2), ..ReceiveRequest::new("worker") };
        Ok(gateway.receive(queue, &request, Vec::new()).await?.jobs.len())
    };
    assert!(!matches!(request_to(node, "receive", receive).await, Ok(1)), "the damaged record was not read");

    restart(B);
    while retry("receive", receive).await.unwrap() == 0 {}
}

/// A reader that has read a new partition reconnects to C, which does not know that partition yet. If C ignored the
/// position, it would later read the partition from its start.
async fn a_cursor_keeps_the_position_of_a_new_partition() {
    create_topic_on(&[A, B]).await;
    disturb_inbound(C, Effect::Drop, Duration::from_secs(3));
    let change = TopicChange { partitions: Some(2), config: BTreeMap::new() };
    let grow = request_to(A, "add partition", |gateway| async { Ok(gateway.alter_topic(TOPIC, change).await?) });
    tokio::task::spawn_local(grow);
    until("the topic has grown", || world().metadata().topic(TOPIC).unwrap().partition_count() == 2).await;

    let resume = async |gateway: &'static Gateway| {
        let topic = gateway.topic(TOPIC)?;
        let position = LogPosition {
            topic: topic.id,
            partition: PartitionIndex::new(1),
            next_offset: Offset::ZERO.next(),
            epoch: LeaderEpoch::ZERO,
            tombstone_horizon: Offset::ZERO,
        };
        let cursor = TopicCursor { is_whole: true, is_in_state: false, positions: vec![position] };
        Ok(gateway.read_cursor(&cursor.encode(topic.id), &topic).await.map(drop)?)
    };
    assert_eq!(request_to(C, "resume", resume).await.unwrap_err().code(), Some(ErrorCode::LeaderUnavailable));
    request_to(A, "resume", resume).await.unwrap();
}

/// C gets no metadata, so it does not know that it is fenced. B returns from a copy that does not know either.
async fn a_restored_voter_renews_no_lease() {
    let copy = world().machine(B).disk().after(Crash::KeepAll);
    let has_lease = || world().machine(C).gateway().unwrap().readiness().is_online;
    sleep(Duration::from_secs(1)).await;
    disturb_inbound(C, Effect::Refuse, Duration::from_secs(10));
    until("the lease of C has expired", || !has_lease()).await;

    world().machine(A).crash(Crash::Kill, Duration::from_secs(5));
    world().machine(B).crash(Crash::Kill, Duration::ZERO);
    world().machine(B).state.lock().disk = copy;
    while world().machine(A).process().is_none() {
        assert!(!has_lease(), "a fenced node serves clients again");
        sleep(Duration::from_millis(100)).await;
    }
}

/// A failure of the metadata store closes the channel that coordinators watch. The scheduler detects the loop.
async fn coordinators_do_not_spin_after_the_metadata_store_fails() {
    let find = async |gateway: &'static Gateway| Ok(gateway.find_coordinator(Resource::group("group")).await?);
    retry("find coordinator", find).await.unwrap();

    for successful_writes in 0..8 {
        until_healthy().await;
        let process = world().machine(B).process().unwrap();
        world().machine(B).disk().fail_metadata_write_after(Some(successful_writes));
        while !process.ended.is_cancelled() {
            let change = |_| request_to(A, "undrain", |gateway| async { Ok(gateway.drain_node(C, false).await?) });
            futures_util::future::join_all((0..3).map(change)).await;
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// The leader's log starts within a batch. C imports the leader's producers, and then truncates to that batch's start.
async fn a_truncation_keeps_the_producers_of_deleted_records() {
    create_topic_on(&[C, A, B]).await;
    kill_until_fenced(C).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 0);
    retry("produce", |gateway| append(gateway, RequestIdentity::None, 3)).await.unwrap();
    trim(2).await;

    restart_as_leader(C).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 0, "a retry was written again");
}

/// Only C has the producer's record. The next leader writes a different record at that offset, and deletes it.
async fn a_replica_forgets_the_producers_of_unreplicated_records() {
    create_topic_on(&[C, A, B]).await;
    retry("produce", |gateway| append(gateway, RequestIdentity::None, 1)).await.unwrap();
    disturb_inbound(C, Effect::Drop, Duration::from_secs(6));
    request_to(C, "produce", |gateway| produce(gateway, 0)).await.unwrap_err();
    kill_until_fenced(C).await;
    assert_eq!(retry("produce", |gateway| append(gateway, RequestIdentity::None, 1)).await.unwrap(), 1);
    trim(2).await;

    restart_as_leader(C).await;
    assert_eq!(retry("produce", |gateway| produce(gateway, 0)).await.unwrap(), 2, "a retry was not written");
}
