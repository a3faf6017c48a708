//! A consumer group whose members join, leave and fail while its topic gets records and partitions. Checks that no
//! record is skipped, that a partition has one owner, that commits are durable, and that fenced members cannot commit.

mod http;
mod kafka;
mod ledger;
mod offsets;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::{Gateway, MemberProtocol, ProduceOptions, TopicChange};
use tidegate_types::{Assignor, ErrorCode, PartitionIndex};
use tokio::time::sleep;
use tracing::debug;

use self::ledger::{Ledger, TOPIC, group_id, partition_count};
use crate::client::{self, Failure, new_record, request, retry};
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

pub async fn run() {
    let standalone = async {
        client::create_topic(offsets::TOPIC, 1, &[]).await;
        retry("produce", |gateway| append(gateway, offsets::TOPIC, 0, offsets::LOG_END)).await.unwrap();
        offsets::run().await;
    };
    tokio::join!(standalone, run_group());
}

async fn run_group() {
    use MemberProtocol::{Classic, Consumer, Http};
    let protocols: &[_] = pick(&[&[Http][..], &[Http], &[Http, Consumer, Classic], &[Classic, Classic, Consumer]]);
    let session_timeout_ms = pick(&[2_000, 4_000, 7_000]);
    let assignor = pick(&Assignor::ALL);
    tracing::info!("the group uses {protocols:?}, {assignor:?} and a session timeout of {session_timeout_ms} ms");

    client::create_topic(TOPIC, pick(&[1, 3, 4]), &[]).await;
    let configure = |gateway: &'static Gateway| async move {
        let config = [("consumer.session.timeout.ms", session_timeout_ms), ("consumer.heartbeat.interval.ms", 500)];
        let config = BTreeMap::from(config.map(|(name, value)| (name.to_owned(), Some(value.to_string()))));
        Ok(gateway.alter_group_config(&group_id(), config).await?)
    };
    retry("configure group", configure).await.unwrap();

    let ledger = &Ledger::new(session_timeout_ms);
    let members = (0..pick(&[2, 3])).map(|_| async move {
        while !ledger.is_finished() {
            match pick(protocols) {
                Http => http::run(ledger, assignor).await,
                protocol => kafka::run(ledger, protocol).await,
            }
            sleep(random::millis(..500)).await;
        }
    });
    let monitor = async {
        while world().finishing.run_until_cancelled(sleep(random::millis(..1_500))).await.is_some() {
            inspect(ledger).await;
        }
    };
    tokio::join!(join_all(members), produce(ledger), monitor);

    inspect(ledger).await;
}

async fn produce(ledger: &Ledger) {
    let partitions_max = partition_count() + pick(&[0, 2]);
    while world().is_running() {
        if partition_count() < partitions_max && !world().healed.is_cancelled() && one_in(40) {
            add_partition().await;
        }
        write(random::number(..u64::from(partition_count())) as u32).await;

        // Long pauses let the members become idle.
        let pause_max_ms = if one_in(30) { 5_000 } else { 500 };
        world().finishing.run_until_cancelled(sleep(random::millis(..pause_max_ms))).await;
    }

    ledger.finish_at(join_all((0..partition_count()).map(write)).await);
}

async fn add_partition() {
    let add = |gateway: &'static Gateway| async move {
        let partitions = Some(gateway.topic(TOPIC)?.partition_count() + 1);
        Ok(gateway.alter_topic(TOPIC, TopicChange { partitions, ..TopicChange::default() }).await?)
    };
    match request("add partition", add).await {
        Ok(topic) => debug!("the group's topic has grown to {} partitions", topic.partition_count()),
        Err(failure) => {
            let is_concurrent = failure.code() == Some(ErrorCode::ValidationFailed);
            assert!(failure.is_transient() || is_concurrent, "adding a partition failed with {failure}");
        }
    }
}

/// Writes some records, possibly more than once, and returns the offset after them.
async fn write(partition: u32) -> u64 {
    loop {
        match retry("produce", |gateway| append(gateway, TOPIC, partition, random::number(1..4))).await {
            Ok(end) => return end,
            Err(failure) => assert_eq!(failure.code(), Some(ErrorCode::PartitionNotFound), "{failure}"),
        }
    }
}

async fn append(gateway: &Gateway, topic: &str, partition: u32, count: u64) -> Result<u64, Failure> {
    let options = ProduceOptions { partition: Some(PartitionIndex::new(partition)), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
    for _ in 0..count {
        produce.push(&new_record(None, Some(b"")))?;
    }

    let mut response = produce.submit()?.wait(Duration::from_secs(4)).await?;
    Ok(response.partitions.remove(0).receipt.expect("a write with acks=all has offsets").last_offset.get() + 1)
}

/// Checks the owners and the committed offsets in the group's description.
async fn inspect(ledger: &Ledger) {
    let sent_at = os::now();
    let describe = |gateway: &'static Gateway| async move { Ok(gateway.describe_group(&group_id()).await?) };
    let group = match retry("describe group", describe).await {
        Ok(group) => group,
        Err(failure) => {
            let is_new = failure.code() == Some(ErrorCode::GroupNotFound) && !ledger.has_commits(sent_at);
            return assert!(is_new, "describing the group failed with {failure}");
        }
    };

    let mut owned = BTreeSet::new();
    for partition in group.members.iter().flat_map(|member| member.assignment.iter().chain(&member.revoking)) {
        assert!(owned.insert(partition), "{partition} has two owners: {:?}", group.members);
    }

    for partition in 0..partition_count() {
        let committed = group.offsets.iter().find(|(at, _)| at.partition.get() == partition);
        ledger.check_committed(partition, committed.map_or(0, |(_, it)| it.next_offset.get()), sent_at);
    }
}
