//! A retry with an idempotency key finds its first attempt although partitions were added in between.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::{Gateway, ProduceOptions, RequestIdentity, TopicChange};
use tidegate_types::partitioner::partition_for_key;
use tidegate_types::{Offset, PartitionIndex};

use super::damage::{hold_replication_from_c, kill, restart_all, until_same_metadata};
use super::regressions::make_c_unsure_of_the_time;
use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{Failure, new_record, read_all, request_to, retry};
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    partitions_added_by_a_node_with_a_wrong_clock_repeat_no_request,
    a_first_attempt_that_returns_with_its_leader_is_not_repeated,
    an_idle_partition_with_a_new_leader_delays_no_keyed_request,
];

async fn grow(gateway: &Gateway, partitions: u32) -> Result<(), Failure> {
    gateway.alter_topic(TOPIC, TopicChange { partitions: Some(partitions), config: BTreeMap::new() }).await?;
    Ok(())
}

/// Writes one record, always with the same idempotency key. Of two partitions, the record belongs to the second.
async fn write(gateway: &Gateway) -> Result<(PartitionIndex, Offset), Failure> {
    let key = (0..=u8::MAX).map(|byte| [byte]).find(|key| partition_for_key(key, 2).get() == 1).unwrap();
    let topic = gateway.topic(TOPIC)?;
    let options = ProduceOptions { identity: RequestIdentity::Key("key".to_owned()), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&topic, gateway.route(&topic, options).await?)?;
    produce.push(&new_record(Some(&key), Some(b"value")))?;

    let written = produce.submit()?.wait(Duration::from_secs(4)).await?.partitions.remove(0);
    Ok((written.partition, written.receipt.unwrap().base_offset))
}

/// The time of each change decides how long nodes look for a request's first attempt in the earlier partitions.
async fn partitions_added_by_a_node_with_a_wrong_clock_repeat_no_request() {
    create_topic_on(&[A]).await;
    retry_on(A, |gateway| grow(gateway, 2)).await.unwrap();
    let first_attempt = retry_on(A, write).await.unwrap();

    for (offset_days, partitions) in [(-10, 3), (10, 4)] {
        make_c_unsure_of_the_time(offset_days).await;
        retry_on(C, move |gateway| grow(gateway, partitions)).await.unwrap();
    }
    restart(B);
    until_healthy().await;
    assert_eq!(retry_on(B, write).await.unwrap(), first_attempt);
}

/// Only C has the first attempt. B leads without it for a while, but C is elected again, because its log is longer.
async fn a_first_attempt_that_returns_with_its_leader_is_not_repeated() {
    hold_replication_from_c().await;
    request_to(C, "produce", write).await.unwrap_err();
    kill_until_fenced(C).await;
    until_same_metadata().await;

    retry_on(A, |gateway| grow(gateway, 2)).await.unwrap();
    let _ = request_to(A, "produce", write).await;

    kill(&[B]);
    world().network.lock().clear();
    restart_all().await;
    retry("produce", write).await.unwrap();
    let records = [read_all(TOPIC, 0).await, read_all(TOPIC, 1).await];
    assert_eq!(records.iter().flatten().filter(|record| record.key.is_some()).count(), 1);
}

/// The search for the key needs a confirmed leader, but nothing is written to the first partition, and C stays away.
async fn an_idle_partition_with_a_new_leader_delays_no_keyed_request() {
    create_topic_on(&[C, A, B]).await;
    retry_on(A, |gateway| grow(gateway, 2)).await.unwrap();
    kill_until_fenced(C).await;

    assert_eq!(retry_on(A, write).await.unwrap().0.get(), 1);
    restart(C);
}
