//! A queue keeps its guarantees while its topic and its coordinator change.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use tidegate_cluster::{Gateway, ProduceOptions, QueueChange, ReceiveRequest, RecordAck, RequestIdentity, TopicChange};
use tidegate_model::queues::{AckType, Order};
use tidegate_types::{GroupId, TopicName};

use super::steps::*;
use crate::client::{Failure, create_topic, new_record, retry};
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![keys_keep_their_order_across_added_partitions_and_a_failover,];

/// More keys than the queue reads ahead.
const KEYS: u32 = 12_000;
/// These keys get a further record each time that partitions are added.
const LAST_KEYS: Range<u32> = KEYS - 20..KEYS;
/// The topic's partition count in each round of writes.
const PARTITION_COUNTS: [u32; 3] = [1, 2, 6];

fn queue_name() -> GroupId {
    GroupId::new("ordered").unwrap()
}

/// The coordinator is killed while the queue has stopped in the new partitions and is still reading the first one.
async fn keys_keep_their_order_across_added_partitions_and_a_failover() {
    create_topic(TOPIC, 1, &[]).await;
    for first in (0..KEYS).step_by(200) {
        retry("produce", |gateway| write_round(gateway, first..first + 200, 0)).await.unwrap();
    }
    for (round, count) in (0..).zip(PARTITION_COUNTS).skip(1) {
        grow_to(count).await;
        retry("produce", |gateway| write_round(gateway, LAST_KEYS, round)).await.unwrap();
    }

    let create = |gateway: &'static Gateway| async move {
        let topics = Some([TopicName::new(TOPIC).unwrap()].into());
        let change = QueueChange { topics, order: Some(Order::Key), lease_ms: Some(5_000), ..QueueChange::default() };
        Ok(gateway.ensure_queue(&queue_name(), &change).await?)
    };
    retry("create queue", create).await.unwrap();
    until("all nodes know the queue", || world().gateways().all(|it| it.queue(&queue_name()).is_ok())).await;

    let mut delivered = BTreeSet::new();
    while delivered.is_empty() {
        work(&mut delivered).await;
    }
    let is_coordinator = |gateway: &Gateway| gateway.coordinates(&gateway.queue(&queue_name()).unwrap());
    let coordinator = [A, B, C].into_iter().find(|node| is_coordinator(gateway_of(*node))).unwrap();
    kill_until_fenced(coordinator).await;

    work(&mut delivered).await;
    restart(coordinator);
    while delivered.len() < KEYS as usize + LAST_KEYS.len() * (PARTITION_COUNTS.len() - 1) {
        work(&mut delivered).await;
    }
}

async fn grow_to(count: u32) {
    let alter = |gateway: &'static Gateway| async move {
        Ok(gateway.alter_topic(TOPIC, TopicChange { partitions: Some(count), config: BTreeMap::new() }).await?)
    };
    retry("add partitions", alter).await.unwrap();

    let knows_count = |gateway: &Gateway| gateway.topic(TOPIC).unwrap().partition_count() == count;
    until("all nodes know the partitions", || world().gateways().all(knows_count)).await;
}

/// Writes one record for each key. Its value repeats the round's number, so that one read cannot cover the backlog.
async fn write_round(gateway: &Gateway, keys: Range<u32>, round: u8) -> Result<(), Failure> {
    let identity = RequestIdentity::Key(format!("{round}-{}", keys.start));
    let topic = gateway.topic(TOPIC)?;
    let options = gateway.route(&topic, ProduceOptions { identity, ..ProduceOptions::default() }).await?;
    let mut produce = gateway.produce(&topic, options)?;
    for key in keys {
        produce.push(&new_record(Some(key.to_string().as_bytes()), Some(&[round; 200])))?;
    }
    produce.submit()?.wait(Duration::from_secs(4)).await?;
    Ok(())
}

/// A delivered record.
struct Delivered {
    key: Vec<u8>,
    round: u8,
    receipt: String,
}

/// Receives and acknowledges one batch. `delivered` has the key and the round of each record so far.
async fn work(delivered: &mut BTreeSet<(Vec<u8>, u8)>) {
    let batch = retry("receive", receive).await.unwrap();
    for Delivered { key, round, .. } in &batch {
        let is_next = *round == 0 || delivered.contains(&(key.clone(), round - 1));
        assert!(is_next, "round {round} of key {} has overtaken the round before it", key.escape_ascii());
        delivered.insert((key.clone(), *round));
    }

    let settle = |gateway: &'static Gateway| {
        let ack = |it: &Delivered| RecordAck { receipt: it.receipt.clone(), ack_type: AckType::Ack, error: None };
        let acks = Vec::from_iter(batch.iter().map(ack));
        async move { Ok(gateway.settle(&queue_name(), acks).await?) }
    };
    if !batch.is_empty() {
        retry("settle", settle).await.unwrap();
    }
}

async fn receive(gateway: &'static Gateway) -> Result<Vec<Delivered>, Failure> {
    let request =
        ReceiveRequest { max_records: 1_000, max_wait: Duration::from_secs(2), ..ReceiveRequest::new("worker") };
    let received = gateway.receive(&queue_name(), &request, Vec::new()).await?;
    let batch = received.jobs.iter().map(|job| {
        let record = job.record.record.get();
        Delivered { key: record.key.unwrap().to_vec(), round: record.value.unwrap()[0], receipt: job.receipt.clone() }
    });
    Ok(batch.collect())
}
