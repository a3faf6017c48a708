//! Scenarios about the replicas of one partition, and the steps that they share.
//!
//! The replicas are on B, C and D, so that cutting the links between them separates no node from the controller A.

pub mod failures;
pub mod forwarding;
pub mod moves;
pub mod progress;
pub mod transactions;
pub mod truncation;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_cluster::peer::message::Kind;
use tidegate_cluster::{
    Acks, AppendReceipt, FetchLimits, FetchRequest, Fetched, Gateway, Isolation, NewMove, NewTopic, OffsetReset,
    PartitionName, PartitionState, ProduceOptions, RequestIdentity, StartPosition,
};
use tidegate_model::metadata::command::RequestedElection;
use tidegate_storage::io::{Crash, FaultPlan, Io as _};
use tidegate_types::{ErrorCode, NodeId, PartitionIndex, StoredBatch, StoredBatches, TopicName};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::steps::{
    A, B, C, TOPIC, drain, gateway_of, kill_until_fenced, partition, partition_name, read_file, restart, until,
    until_fault,
};
use crate::checks::until_healthy;
use crate::client::{Failure, Record, decode, new_record, read_all};
use crate::network::{Effect, HAS_HELD_FILES, Rule};
use crate::os;
use crate::world::world;

const D: NodeId = NodeId::new(4);
const FIRST: PartitionIndex = PartitionIndex::new(0);
const LONG: Duration = Duration::from_secs(30);
/// How long an old leader may wait for its followers during a planned change of the leader.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);
/// How long a scenario watches for something that must not happen. It would take a few round trips and syncs.
const A_WHILE: Duration = Duration::from_secs(1);
/// Lets one of two replicas accept writes alone.
const ALONE: (&str, &str) = ("min.insync.replicas", "1");

type PendingWrite = JoinHandle<Result<AppendReceipt, Failure>>;

/// Creates the topic. No follower leaves the in-sync replicas because of its lag, and leaders are not rebalanced.
async fn start(replicas: &[NodeId], config: &[(&str, &str)]) {
    if replicas.contains(&D) {
        restart(D);
    }
    until_healthy().await;
    configure("replica.lag.time.max.ms", 3_600_000).await;
    configure("leader.imbalance.check.interval.seconds", 3_600).await;
    create(TOPIC, 1, replicas, config).await.unwrap();
    until_applied().await;
    converged().await;
}

/// Deletes the topic, so that a scenario can start its next case.
async fn finish_case() {
    spawn(A, |gateway| gateway.delete_topic(TOPIC)).await.unwrap().unwrap();
    let has_no_files = || world().in_service().all(|it| it.disk().paths(&format!("{TOPIC}-0")).is_empty());
    until("the topic's files are removed", has_no_files).await;
}

/// Starts a request that has no client timeout, so that it can stay pending during the next steps.
fn spawn<F>(node: NodeId, handler: impl FnOnce(&'static Gateway) -> F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let process = world().machine(node).process().unwrap();
    process.requests.spawn_on(handler(gateway_of(node)), process.runtime())
}

fn create(name: &str, partitions: usize, replicas: &[NodeId], config: &[(&str, &str)]) -> JoinHandle<()> {
    // A segment roll needs a sync, so it would block writes while a scenario stalls the syncs.
    let config = [config, &[("segment.ms", "3600000")]].concat();
    let new = NewTopic {
        name: TopicName::new(name).unwrap(),
        partitions: Some(partitions as u32),
        replication_factor: Some(replicas.len() as u16),
        config: config.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
    };
    let replicas = vec![replicas.to_vec(); partitions];
    spawn(A, |gateway| async { drop(gateway.create_topic_on(new, Some(replicas)).await.unwrap()) })
}

async fn configure(name: &str, value: u64) {
    let change = BTreeMap::from([(name.to_owned(), Some(value.to_string()))]);
    spawn(A, |gateway| async move { gateway.alter_cluster_config(&change).await }).await.unwrap().unwrap();
    until_applied().await;
}

/// Keeps a node online, and its lease valid, while one of its links is down or its metadata is old.
async fn lengthen_sessions() {
    configure("broker.session.timeout.ms", 120_000).await;
}

/// Waits until the nodes have the newest metadata, except those whose metadata is held back.
async fn until_applied() {
    let version = world().gateways().map(|it| it.metadata().version).max().unwrap();
    let is_held = |node| {
        world()
            .network
            .lock()
            .iter()
            .any(|rule| rule.effect == Effect::Hold(Kind::RaftAppend) && rule.to.contains(&node))
    };
    let is_done = |it: &Gateway| it.metadata().version >= version || is_held(it.node_id());
    until("all nodes have the metadata", || world().gateways().all(is_done)).await;
}

fn state() -> PartitionState {
    partition(TOPIC)
}

async fn reassign(replicas: &[NodeId]) {
    reassign_topic(TOPIC, replicas, None).await;
}

/// Moves all of a topic's partitions. The throttle is in bytes per second.
async fn reassign_topic(topic: &str, replicas: &[NodeId], throttle: Option<u64>) {
    let move_of = |index| NewMove {
        partition: PartitionName { partition: PartitionIndex::new(index), ..partition_name(topic) },
        replicas: replicas.to_vec(),
    };
    let moves = Vec::from_iter((0..gateway_of(A).topic(topic).unwrap().partition_count()).map(move_of));
    spawn(A, |gateway| async move { gateway.reassign(&moves, throttle).await }).await.unwrap().unwrap();
    until_applied().await;
}

/// Moves the leadership to an in-sync replica, and waits until all nodes know of that.
async fn elect(node: NodeId) {
    let mut replicas = state().replicas;
    replicas.sort_by_key(|replica| *replica != node);
    reassign(&replicas).await;
    request_election(RequestedElection::Preferred, node).await;
}

async fn request_election(kind: RequestedElection, winner: NodeId) {
    spawn(A, |gateway| async move { gateway.elect_leaders(kind, Some(&[partition_name(TOPIC)])).await.unwrap() });
    while state().leader != Some(winner) {
        sleep(Duration::from_millis(5)).await;
    }
    until_applied().await;
}

fn disturb(from: NodeId, to: NodeId, effect: Effect) {
    world().network.lock().push(Rule { from: [from].into(), to: [to].into(), effect, until: Duration::MAX });
}

/// Ends all faults of the connections that one node opens to another.
fn restore(from: NodeId, to: NodeId) {
    world().network.lock().retain(|rule| !(rule.from.contains(&from) && rule.to.contains(&to)));
}

/// Keeps new metadata from a node. The controller needs B or C for a majority.
fn hold_metadata(node: NodeId) {
    disturb(A, node, Effect::Hold(Kind::RaftAppend));
    disturb(A, node, Effect::Hold(Kind::RaftSnapshot));
}

async fn release_metadata(node: NodeId) {
    restore(A, node);
    until_applied().await;
}

/// Stops a follower's replication from one leader, without breaking a connection.
fn hold_replication(follower: NodeId, leader: NodeId) {
    disturb(follower, leader, Effect::Hold(Kind::Replicate));
}

async fn until_files_are_held() {
    until("the leader sends batches from its files", || HAS_HELD_FILES.load(Ordering::Relaxed)).await;
}

/// Gets a node fenced without its knowledge. The controller does not wait for the lease of a node that refuses
/// connections, so the node keeps serving clients.
async fn fence_unnoticed(node: NodeId) {
    hold_metadata(node);
    cut(A, node);
    until_fenced(node).await;
}

/// Gets a node fenced that keeps running and voting for metadata changes, but cannot go online again.
async fn fence_running(node: NodeId) {
    disturb(node, A, Effect::Hold(Kind::Heartbeat));
    disturb(node, A, Effect::Hold(Kind::Propose));
    until_fenced(node).await;
}

async fn until_fenced(node: NodeId) {
    until("the node is fenced", || world().metadata().online_since(node).is_none()).await;
    until_applied().await;
}

/// Refuses and breaks the connections that one node opens to another. After some seconds, one of them is fenced.
fn cut(from: NodeId, to: NodeId) {
    disturb(from, to, Effect::Refuse);
    disturb(from, to, Effect::Break(1));
}

async fn cut_power(node: NodeId) {
    world().machine(node).crash(Crash::LoseAll, Duration::MAX);
    kill_until_fenced(node).await;
}

async fn restart_until_online(node: NodeId) {
    restart(node);
    until("the node is online", || world().machine(node).gateway().is_some_and(|it| it.readiness().is_online)).await;
}

fn disturb_disk(node: NodeId, plan: FaultPlan) {
    world().machine(node).disk().files.set_plan(plan);
}

fn remove_log(node: NodeId) {
    world().machine(node).disk().files.remove_dir_all(format!("/data/{TOPIC}-0").as_ref()).unwrap();
}

/// Blocks all operations on a node's files for two seconds.
fn stall_disk(node: NodeId) {
    world().machine(node).disk().behaviour.lock().stalled_until = os::now() + Duration::from_secs(2);
}

fn stall_syncs(node: NodeId) {
    disturb_disk(node, FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
}

/// Ends all faults of the network and the disks.
fn heal() {
    world().network.lock().clear();
    world().in_service().for_each(|machine| disturb_disk(machine.id, FaultPlan::default()));
}

fn options() -> ProduceOptions {
    ProduceOptions { partition: Some(FIRST), timeout: Some(LONG), ..ProduceOptions::default() }
}

fn submit_to(node: NodeId, topic: &'static str, value: &str, options: ProduceOptions) -> PendingWrite {
    let value = value.to_owned();
    spawn(node, |gateway| async move {
        let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
        produce.push(&new_record(Some(b"key"), Some(value.as_bytes())))?;
        Ok(produce.submit()?.wait(LONG).await?.partitions.remove(0).receipt.unwrap())
    })
}

fn submit(node: NodeId, value: &str) -> PendingWrite {
    submit_to(node, TOPIC, value, options())
}

fn submit_numbered(node: NodeId, sequence: i32) -> PendingWrite {
    let identity = RequestIdentity::Sequence { producer: "p".to_owned(), epoch: 0, sequence };
    submit_to(node, TOPIC, &sequence.to_string(), ProduceOptions { identity, ..options() })
}

async fn offset_of(pending: PendingWrite) -> Result<u64, ErrorCode> {
    pending.await.unwrap().map(|receipt| receipt.base_offset.get()).map_err(|failure| failure.code().unwrap())
}

async fn write(node: NodeId, value: &str) -> Result<u64, ErrorCode> {
    offset_of(submit(node, value)).await
}

async fn write_with_leader_ack(node: NodeId, value: &str) -> Result<u64, ErrorCode> {
    offset_of(submit_to(node, TOPIC, value, ProduceOptions { acks: Acks::Leader, ..options() })).await
}

async fn fetch(node: NodeId, position: StartPosition, max_wait: Duration) -> Result<Fetched, ErrorCode> {
    let request = FetchRequest {
        isolation: Isolation::Committed,
        position,
        reset: OffsetReset::Error,
        limits: FetchLimits { max_bytes: 100_000, min_bytes: 1, max_wait, max_offsets: None },
    };
    let fetch = |it: &'static Gateway| async move { it.fetch(&it.topic(TOPIC).unwrap(), FIRST, request).await };
    spawn(node, fetch).await.unwrap().map_err(|error| error.code())
}

/// Returns the committed values from an offset on, without waiting for any.
async fn read(node: NodeId, offset: u64) -> Result<Vec<String>, ErrorCode> {
    fetch(node, StartPosition::Offset(offset), Duration::ZERO).await.map(values_of)
}

fn values_of(fetched: Fetched) -> Vec<String> {
    decode(&fetched.batches, fetched.start.get()).iter().map(value_of).collect()
}

fn value_of(record: &Record) -> String {
    String::from_utf8(record.value.as_deref().unwrap().to_vec()).unwrap()
}

/// The intact batches in the segment files of one of the topic's partitions.
fn stored_batches(node: NodeId, partition: u32) -> Vec<StoredBatch> {
    let paths = world().machine(node).disk().paths(&format!("{TOPIC}-{partition}"));
    let segments = paths.iter().filter_map(|path| path.to_str()).filter(|path| path.ends_with(".log"));
    let batches = segments.flat_map(|path| StoredBatches::new(read_file(node, path).into()).map_while(Result::ok));
    batches.filter(|batch| batch.verify().is_ok()).collect()
}

/// The records in a node's segment files, each with its leader epoch.
fn stored(node: NodeId) -> Vec<(i32, Record)> {
    let mut records = Vec::new();
    for batch in stored_batches(node, 0) {
        records.extend(decode(batch.bytes(), 0).into_iter().map(|record| (batch.header.leader_epoch, record)));
    }
    records
}

async fn until_stored(node: NodeId, value: &str) {
    until(&format!("node {node} has {value}"), || stored(node).iter().any(|(_, it)| value_of(it) == value)).await;
}

/// Ends all faults, waits until the replicas are in sync and equal, and returns their values.
async fn converged() -> Vec<String> {
    heal();
    until_healthy().await;
    let leader = state().leader.unwrap();
    until("the replicas are equal", || state().replicas.iter().all(|node| stored(*node) == stored(leader))).await;
    while read_all(TOPIC, 0).await.len() != stored(leader).len() {}
    stored(leader).iter().map(|(_, record)| value_of(record)).collect()
}
