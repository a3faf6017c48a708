//! The steps that several scenarios use.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::{
    Fault, FetchRequest, Gateway, Isolation, NewTopic, OffsetReset, PartitionName, PartitionState, ProduceOptions,
    RequestIdentity, StartPosition, TopicChange,
};
use tidegate_controller::tasks::MemberStatus;
use tidegate_model::metadata::command::RequestedElection;
use tidegate_storage::io::{Crash, read_small};
use tidegate_types::{NodeId, PartitionIndex, TopicName};
use tokio::time::sleep;

use crate::checks::{eventually, until_healthy};
use crate::client::{Failure, decode, fetch_limits, new_record, read_all, request, request_to, retry};
use crate::network::{Effect, Rule};
use crate::world::world;
use crate::{os, random};

/// Node 1 bootstraps the cluster, so it is the first controller.
pub const A: NodeId = NodeId::new(1);
pub const B: NodeId = NodeId::new(2);
pub const C: NodeId = NodeId::new(3);

pub const TOPIC: &str = "scenario";

/// Creates the topic with one partition, and waits until all nodes know it.
pub async fn create_topic_on(replicas: &[NodeId]) {
    let name = TopicName::new(TOPIC).unwrap();
    let new =
        NewTopic { name, partitions: None, replication_factor: Some(replicas.len() as u16), config: BTreeMap::new() };
    let replicas = vec![replicas.to_vec()];
    request("create topic", |gateway| async { Ok(gateway.create_topic_on(new, Some(replicas)).await?) }).await.unwrap();
    until("all nodes know the topic", || world().gateways().all(|gateway| gateway.topic(TOPIC).is_ok())).await;
}

pub async fn produce(gateway: &Gateway, sequence: i32) -> Result<u64, Failure> {
    append(gateway, RequestIdentity::Sequence { producer: "producer".to_owned(), epoch: 0, sequence }, 1).await
}

/// Writes one batch, and returns its first offset.
pub async fn append(gateway: &Gateway, identity: RequestIdentity, records: usize) -> Result<u64, Failure> {
    let options = ProduceOptions { identity, partition: Some(PartitionIndex::new(0)), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options)?;
    for _ in 0..records {
        produce.push(&new_record(None, Some(b"a value with more than twenty bytes")))?;
    }

    let mut response = produce.submit()?.wait(Duration::from_secs(4)).await?;
    Ok(response.partitions.remove(0).receipt.unwrap().base_offset.get())
}

pub async fn trim(before: u64) {
    let trim = |gateway: &'static Gateway| async move {
        Ok(gateway.trim(&*gateway.topic(TOPIC)?, PartitionIndex::new(0), before).await?)
    };
    retry("trim", trim).await.unwrap();
}

/// Restarts the topic's first replica, and waits until it leads the partition again.
pub async fn restart_as_leader(node: NodeId) {
    restart(node);
    until_healthy().await;

    let elect = async |gateway: &'static Gateway| Ok(gateway.elect_leaders(RequestedElection::Preferred, None).await?);
    retry("elect", elect).await.unwrap();
    let knows_leader = |gateway: &Gateway| gateway.topic(TOPIC).unwrap().partitions[0].leader == Some(node);
    until("the node leads", || world().gateways().all(knows_leader)).await;
}

pub async fn until(what: &str, condition: impl Fn() -> bool) {
    eventually(|| if condition() { Ok(()) } else { Err(format!("waiting until {what}")) }).await;
}

/// Waits for a timer of the product, and extends the scenario's time limit by as much.
pub async fn idle(time: Duration) {
    *world().idle_time.lock() += time;
    sleep(time).await;
}

pub fn disturb_inbound(node: NodeId, effect: Effect, time: Duration) {
    world().network.lock().push(Rule { from: [A, B, C].into(), to: [node].into(), effect, until: os::now() + time });
}

pub async fn kill_until_fenced(node: NodeId) {
    world().machine(node).crash(Crash::Kill, Duration::MAX);
    until("the node is fenced", || world().gateways().all(|it| it.metadata().image.online_since(node).is_none())).await;
}

pub fn restart(node: NodeId) {
    world().machine(node).state.lock().down_until = os::now();
}

pub fn gateway_of(node: NodeId) -> &'static Gateway {
    world().machine(node).gateway().unwrap()
}

/// Repeats a request on one node until it succeeds or fails with an error that is not transient.
pub async fn retry_on<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
    node: NodeId,
    handler: impl Fn(&'static Gateway) -> F,
) -> Result<T, Failure> {
    loop {
        match request_to(node, "request", &handler).await {
            Err(failure) if failure.is_transient() => {}
            result => return result,
        }
    }
}

/// Writes a record without a key, whose value repeats the letter `x`.
pub async fn write_value(gateway: &Gateway, topic: &str, bytes: usize) -> Result<(), Failure> {
    let mut produce = gateway.produce(&*gateway.topic(topic)?, ProduceOptions::default())?;
    produce.push(&new_record(None, Some(&vec![b'x'; bytes])))?;
    produce.submit()?.wait(Duration::from_secs(4)).await?;
    Ok(())
}

/// Returns the offsets of the records that one fetch gets.
pub async fn fetch_from(gateway: &Gateway, position: StartPosition) -> Result<Vec<u64>, Failure> {
    let limits = fetch_limits(Duration::ZERO);
    let request = FetchRequest { position, reset: OffsetReset::Error, limits, isolation: Isolation::Committed };
    let fetched = gateway.fetch(&*gateway.topic(TOPIC)?, PartitionIndex::new(0), request).await?;
    Ok(decode(&fetched.batches, 0).iter().map(|record| record.offset).collect())
}

pub fn partition(topic: &str) -> PartitionState {
    world().metadata().topic(topic).unwrap().partition(PartitionIndex::new(0)).unwrap().clone()
}

pub fn partition_name(topic: &str) -> PartitionName {
    PartitionName { topic: topic.to_owned(), partition: PartitionIndex::new(0) }
}

/// Polls often, because a repair can clear a fault quickly.
pub async fn until_fault(node: NodeId, is_expected: impl Fn(&Fault) -> bool) {
    let is_reported = |gateway: &Gateway| gateway.describe_cluster().health.faults.iter().any(&is_expected);
    while !world().machine(node).gateway().is_some_and(is_reported) {
        sleep(Duration::from_millis(20)).await;
    }
}

pub async fn stop(node: NodeId) {
    let process = world().machine(node).process().unwrap();
    world().machine(node).state.lock().down_until = Duration::MAX;
    process.terminate.cancel();
    process.ended.cancelled().await;
}

/// Returns no bytes if the file is missing.
pub fn read_file(node: NodeId, path: &str) -> Vec<u8> {
    read_small(&world().machine(node).disk().files, path.as_ref()).unwrap().unwrap_or_default()
}

pub async fn drain(node: NodeId, is_drained: bool) {
    retry("drain", |gateway| async move { Ok(gateway.drain_node(node, is_drained).await?) }).await.unwrap();
}

/// A fourth node, which runs only if a scenario starts it.
pub const SPARE: NodeId = NodeId::new(4);

pub fn controller_and_others() -> [NodeId; 3] {
    let controller = gateway_of(A).describe_cluster().controller.unwrap();
    let mut nodes = [A, B, C];
    nodes.sort_by_key(|node| *node != controller);
    nodes
}

pub async fn set_cluster_config(name: &str, value: &str) {
    let alter = |gateway: &'static Gateway| {
        let change = BTreeMap::from([(name.to_owned(), Some(value.to_owned()))]);
        async move { Ok(gateway.alter_cluster_config(&change).await?) }
    };
    retry("change config", alter).await.unwrap();
}

pub async fn set_topic_config(through: NodeId, name: &str, value: &str) {
    let alter = |gateway: &'static Gateway| {
        let config = BTreeMap::from([(name.to_owned(), Some(value.to_owned()))]);
        async move { Ok(gateway.alter_topic(TOPIC, TopicChange { partitions: None, config }).await?) }
    };
    retry_on(through, alter).await.unwrap();
}

pub async fn until_online(node: NodeId) {
    let is_online = || world().machine(node).gateway().is_some_and(|gateway| gateway.readiness().is_online);
    until(&format!("node {node} is online"), is_online).await;
}

/// Waits until a starting node gives this reason for its delay. A real node shows the reason in `/readyz`.
pub async fn until_waiting(node: NodeId, reason: &str) {
    let status = || Some(world().machine(node).process()?.controller.get()?.status().borrow().clone());
    eventually(|| match status() {
        Some(MemberStatus::Waiting(given)) if given.contains(reason) => Ok(()),
        other => Err(format!("node {node} does not say '{reason}', but {other:?}")),
    })
    .await;
}

/// A producer that writes numbered records while a scenario injects faults.
#[derive(Default)]
pub struct Load {
    acknowledged: Cell<u64>,
}

impl Load {
    /// Writes until the faults have ended, and checks that each record is stored once, at its acknowledged offset.
    pub async fn during(&self, faults: impl Future<Output = ()>) {
        let is_over = Cell::new(false);
        let write = async {
            while !is_over.get() {
                let next = self.acknowledged.get();
                assert_eq!(retry("produce", |gateway| produce(gateway, next as i32)).await.unwrap(), next);
                self.acknowledged.set(next + 1);
                sleep(random::millis(..200)).await;
            }
        };
        tokio::join!(write, async {
            self.progresses().await;
            faults.await;
            until_healthy().await;
            is_over.set(true);
        });
        assert!(read_all(TOPIC, 0).await.iter().map(|record| record.offset).eq(0..self.acknowledged.get()));
    }

    pub async fn progresses(&self) {
        let before = self.acknowledged.get();
        until("more records are acknowledged", || self.acknowledged.get() > before + 1).await;
    }
}
