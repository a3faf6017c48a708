//! Every node reports the faults of all nodes, and the remaining replicas and coordinators serve what they safely can.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_cluster::{
    Fault, FaultKind, FetchRequest, Gateway, GroupPoll, GroupStart, GroupSubscription, Isolation, NewMove, NewTopic,
    OffsetCommit, OffsetReset, PartitionName, ProduceOptions, StartPosition, TransactionOptions,
};
use tidegate_model::metadata::command::RequestedElection;
use tidegate_model::security::Resource;
use tidegate_storage::io::{Crash, Io as _};
use tidegate_types::{ErrorCode, GroupId, MemberId, Offset, PartitionIndex, TopicName};
use tokio::time::sleep;

use super::damage::{elect, kill, place, restart_all};
use super::steps::*;
use crate::checks::{PROBE_TOPIC, until_healthy};
use crate::client::{Failure, decode, fetch_limits, new_record, request_to, retry};
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    the_last_of_two_replicas_serves_reads,
    the_last_of_two_coordinators_returns_no_older_commit,
    latest_is_before_an_open_transaction,
    all_nodes_count_the_same_faults,
    health_names_silent_nodes_and_a_missing_controller,
    the_next_coordinator_removes_only_the_dead_member,
];

fn new_topic() -> NewTopic {
    NewTopic {
        name: TopicName::new(TOPIC).unwrap(),
        partitions: None,
        replication_factor: None,
        config: BTreeMap::new(),
    }
}

fn names_topic(fault: &Fault) -> bool {
    fault.partition.as_ref().is_some_and(|it| it.topic.as_str() == TOPIC)
}

fn group() -> GroupId {
    GroupId::new("group").unwrap()
}

/// The new leader has all records, but cannot acknowledge new ones.
async fn the_last_of_two_replicas_serves_reads() {
    create_topic_on(&[C, B]).await;
    for sequence in 0..3 {
        retry("produce", |gateway| produce(gateway, sequence)).await.unwrap();
    }
    kill_until_fenced(C).await;
    until_fault(A, |it| it.kind == FaultKind::NotEnoughReplicas && names_topic(it)).await;

    // The follower may not have heard that the last record was acknowledged.
    for offset in 0..2 {
        let offsets = retry_on(A, |gateway| fetch_from(gateway, StartPosition::Offset(offset))).await.unwrap();
        assert_eq!(offsets.first(), Some(&offset));
    }
    let ensure = async |gateway: &'static Gateway| {
        let config = BTreeMap::from([("min.insync.replicas".to_owned(), "1".to_owned())]);
        Ok(gateway.ensure_topic(NewTopic { config, ..new_topic() }).await?)
    };
    assert_eq!(retry_on(A, ensure).await.unwrap_err().code(), Some(ErrorCode::TopicDiffers));
    restart(C);
}

/// The only replica left has restarted, and has forgotten that the last commit was acknowledged.
async fn the_last_of_two_coordinators_returns_no_older_commit() {
    const OFFSETS: &str = "__consumer_offsets";
    create_topic_on(&[A]).await;
    for sequence in 0..2 {
        retry("produce", |gateway| produce(gateway, sequence)).await.unwrap();
    }
    let commit = async |gateway: &'static Gateway, next| {
        let partition = gateway.topic(TOPIC)?.partition_names().next().unwrap();
        let next_offset = Offset::new(next).unwrap();
        let commit =
            OffsetCommit { partition, next_offset, leader_epoch: None, metadata: String::new(), expected: None };
        Ok(gateway.commit_offsets(&group(), None, vec![commit]).await?)
    };
    retry_on(A, |gateway| commit(gateway, 1)).await.unwrap();

    // Without the drain, the controller would give the partition three replicas again.
    retry_on(A, async |gateway| Ok(gateway.drain_node(A, true).await?)).await.unwrap();
    let index = group().partition(world().metadata().topic(OFFSETS).unwrap().partition_count());
    let name = move || PartitionName { topic: OFFSETS.to_owned(), partition: PartitionIndex::new(index) };
    let state = || world().metadata().topic(OFFSETS).map(|topic| topic.partitions[index as usize].clone());
    let elect =
        |kind| retry_on(B, move |gateway| async move { Ok(gateway.elect_leaders(kind, Some(&[name()])).await?) });
    let reassign = |gateway: &'static Gateway| async move {
        Ok(gateway.reassign(&[NewMove { partition: name(), replicas: vec![C, B] }], None).await?)
    };
    retry_on(A, reassign).await.unwrap();
    until("the partition has moved", || state().unwrap().replicas == [C, B]).await;
    until_healthy().await;
    elect(RequestedElection::Preferred).await.unwrap();
    until("C coordinates the group", || state().unwrap().leader == Some(C)).await;
    retry_on(A, |gateway| commit(gateway, 2)).await.unwrap();

    world().machine(A).crash(Crash::Kill, Duration::ZERO);
    world().machine(B).crash(Crash::Kill, Duration::ZERO);
    world().machine(C).crash(Crash::Kill, Duration::MAX);
    until("A and B serve clients", || world().gateways().filter(|it| it.readiness().is_online).count() == 2).await;
    until("the partition is offline", || state().unwrap().leader.is_none()).await;
    elect(RequestedElection::Unclean).await.unwrap();
    until("B coordinates the group", || state().unwrap().leader == Some(B)).await;
    until_fault(A, |it| it.kind == FaultKind::NotEnoughReplicas).await;

    match request_to(A, "describe group", async |gateway| Ok(gateway.describe_group(&group()).await?)).await {
        Ok(description) => assert_eq!(description.offsets[0].1.next_offset.get(), 2),
        Err(failure) => assert!(failure.is_transient(), "{failure}"),
    }
    restart(C);
}

/// The new leader does not know the partition's end. A reader that began after its whole log would get only the later
/// steps of the transaction.
async fn latest_is_before_an_open_transaction() {
    const FIRST: PartitionIndex = PartitionIndex::new(0);
    place(TOPIC, &[C, B], &[]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    let begin = async |gateway: &'static Gateway| {
        let options = TransactionOptions { timeout: Some(Duration::from_secs(60)), name: None };
        Ok(gateway.begin_transaction(options).await?.id)
    };
    let id = retry("begin", begin).await.unwrap();
    let write_step = |gateway: &'static Gateway| async move {
        let mut step = gateway.transaction_step()?;
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, ProduceOptions::default())?;
        produce.push(&new_record(None, Some(b"open")))?;
        step.add_part(produce)?;
        Ok(gateway.write_step(id, 0, step).await?)
    };
    retry("write step", write_step).await.unwrap();
    retry("produce", |gateway| produce(gateway, 1)).await.unwrap();

    // Without its checkpoint, B has forgotten that the records were acknowledged.
    kill(&[A, B, C]);
    world().machine(B).disk().files.remove_file("/data/replication-offset-checkpoint".as_ref()).unwrap();
    restart(A);
    restart(B);
    until_fault(A, |it| it.kind == FaultKind::NoLeader && names_topic(it)).await;
    until("B has reported its log end", || partition(TOPIC).election.reports.contains_key(&B)).await;

    // A stream that starts at `latest` while the partition has no leader keeps this position.
    let start_stream = async |gateway: &'static Gateway| {
        Ok(gateway.open_or_await_log(&*gateway.topic(TOPIC)?, FIRST).await?.position(Offset::MAX))
    };
    let waiting = retry_on(A, start_stream).await.unwrap();
    elect(TOPIC, RequestedElection::Unclean).await;
    until_fault(A, |it| it.kind == FaultKind::NotEnoughReplicas && names_topic(it)).await;

    let starts = |gateway: &'static Gateway| async move {
        let topic = gateway.topic(TOPIC)?;
        let stream = gateway.open_log(&topic, FIRST).await?.resume_at(waiting)?;

        let limits = fetch_limits(Duration::ZERO);
        let position = StartPosition::Latest;
        let request = FetchRequest { position, reset: OffsetReset::Error, limits, isolation: Isolation::Committed };
        let fetched = gateway.fetch(&topic, FIRST, request).await?;

        let group = GroupId::new(&format!("new-{}", gateway.node_id())).unwrap();
        let subscription = subscription(TOPIC);
        gateway.join_group(&group, &MemberId::new("m").unwrap(), subscription, GroupStart::Latest, None, false).await?;
        let committed = gateway.describe_group(&group).await?.offsets[0].1.next_offset;
        Ok([stream, fetched.next_offset, committed].map(Offset::get))
    };
    for node in [A, B] {
        assert_eq!(retry_on(node, starts).await.unwrap(), [1; 3], "node {node}");
    }

    restart_all().await;
    retry("abort", |gateway| async move { Ok(gateway.abort_transaction(id).await?) }).await.unwrap();
}

/// A heartbeat lists only the worst faults of its node.
async fn all_nodes_count_the_same_faults() {
    const PARTITIONS: usize = 120;
    let create = async |gateway: &'static Gateway| {
        let new = NewTopic { partitions: Some(PARTITIONS as u32), replication_factor: Some(1), ..new_topic() };
        Ok(gateway.create_topic_on(new, Some(vec![vec![C]; PARTITIONS])).await?)
    };
    request_to(A, "create topic", create).await.unwrap();
    let open = async |gateway: &'static Gateway| Ok(gateway.describe_topic(TOPIC).await?.partitions);
    while !retry_on(A, open).await.unwrap().iter().all(|partition| partition.latest.is_some()) {
        sleep(Duration::from_millis(500)).await;
    }
    kill_until_fenced(C).await;
    for partition in 0..PARTITIONS {
        let path = format!("/data/{TOPIC}-{partition}/partition.metadata");
        world().machine(C).disk().files.flip_bit(path.as_ref(), 0, 0).unwrap();
    }

    restart(C);
    let counts_all = |gateway: &&Gateway| {
        let health = gateway.describe_cluster().health;
        health.fault_count == PARTITIONS && health.faults.iter().all(|it| it.kind == FaultKind::PartitionOffline)
    };
    until("all nodes count the faults", || world().gateways().filter(counts_all).count() == 3).await;
    retry_on(A, async |gateway| Ok(gateway.delete_topic(TOPIC).await?)).await.unwrap();
}

/// Without a majority, the silent nodes are never fenced.
async fn health_names_silent_nodes_and_a_missing_controller() {
    for node in [B, C] {
        world().machine(node).process().unwrap().pid.pause(Duration::from_secs(20));
    }
    until_fault(A, |it| it.kind == FaultKind::NoController).await;
    let detail = "this node gets no response from nodes 2, 3";
    until_fault(A, |it| it.kind == FaultKind::NodeUnresponsive && it.detail == detail).await;
}

fn subscription(topic: &str) -> GroupSubscription {
    let topics = [TopicName::new(topic).unwrap()].into();
    GroupSubscription { topics, session_timeout_ms: 6_000, max_poll_interval_ms: 300_000, ..Default::default() }
}

/// Joins the group as a member that is named after its topic.
async fn join(gateway: &Gateway, topic: &str) -> Result<tidegate_cluster::GroupCursor, Failure> {
    let subscription = subscription(topic);
    let member = MemberId::new(topic).unwrap();
    Ok(gateway.join_group(&group(), &member, subscription, GroupStart::Earliest, None, false).await?.cursor())
}

/// The next coordinator removes an idle member after its session timeout, and keeps one that is processing records.
/// Then each node can delete the offsets of the topic that nobody reads.
async fn the_next_coordinator_removes_only_the_dead_member() {
    create_topic_on(&[A, B, C]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();
    let find =
        async |gateway: &'static Gateway| Ok(gateway.find_coordinator(Resource::group(group().as_str())).await?);
    let coordinator = retry("find coordinator", find).await.unwrap().unwrap();
    let poll = async |gateway: &'static Gateway| {
        let cursor = join(gateway, TOPIC).await?;
        let limits = fetch_limits(Duration::from_secs(1));
        let poll = GroupPoll {
            acknowledges: true,
            sends_heartbeats: false,
            seek: Vec::new(),
            paused: BTreeSet::new(),
            limits,
        };
        Ok(gateway.poll_group(&group(), &MemberId::new(TOPIC).unwrap(), &cursor, &poll).await?.1)
    };
    assert_eq!(decode(&retry_on(coordinator, poll).await.unwrap()[0].batches, 0).len(), 1);
    retry_on(coordinator, |gateway| join(gateway, PROBE_TOPIC)).await.unwrap();
    kill_until_fenced(coordinator).await;

    let members = async |gateway: &'static Gateway| Ok(gateway.describe_group(&group()).await?.members);
    for node in [A, B, C].into_iter().filter(|node| *node != coordinator) {
        while retry_on(node, members).await.unwrap().len() > 1 {
            sleep(Duration::from_millis(500)).await;
        }
        assert_eq!(retry_on(node, members).await.unwrap()[0].member.as_str(), TOPIC);
        let delete = |topic: &'static str| {
            retry_on(node, move |gateway| async move {
                Ok(gateway.delete_offsets(&group(), TopicName::new(topic).unwrap()).await?)
            })
        };
        assert_eq!(delete(TOPIC).await.unwrap_err().code(), Some(ErrorCode::GroupNotEmpty));
        delete(PROBE_TOPIC).await.unwrap();
    }
    restart(coordinator);
}
