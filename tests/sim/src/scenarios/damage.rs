//! Recovery of a replica that has an older copy of its disk, has lost or damaged files, or has missed removed records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tidegate_cluster::peer::message::Kind;
use tidegate_cluster::{
    Acks, BrokerConfig, ElectionOutcome, FaultKind, FetchRequest, Gateway, Isolation, NewMove, NewTopic, OffsetReset,
    PartitionState, ProduceOptions, RequestIdentity, StartPosition, TopicChange,
};
use tidegate_model::metadata::command::RequestedElection;
use tidegate_storage::io::{Crash, Io as _};
use tidegate_types::{ErrorCode, NodeId, PartitionIndex, TopicName};
use tokio::time::sleep;

use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{Failure, Record, decode, fetch_limits, new_record, request_to, retry};
use crate::disk::Disk;
use crate::network::{Effect, Rule};
use crate::trace::times_logged;
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    older_logs_of_one_node_lose_nothing,
    an_older_copy_and_a_lagging_voter_elect_no_controller,
    an_older_copy_of_a_follower_ends_no_other_node,
    one_restarted_replica_waits_for_a_second_replica,
    a_replica_that_has_missed_a_tombstone_forgets_the_key,
    a_new_replica_knows_the_idempotency_keys_of_its_leader,
    a_new_replica_knows_the_idempotency_keys_of_a_formerly_compacted_log,
    a_killed_follower_copies_its_lost_directories,
    a_lost_only_replica_does_not_begin_again,
    wrong_bytes_are_repaired,
    a_damaged_leader_is_repaired_while_the_other_nodes_are_drained,
    a_cancelled_move_keeps_a_second_copy,
];

pub const COMPACTED: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "1"),
    ("segment.ms", "100"),
    ("min.cleanable.dirty.ratio", "0"),
];

/// The leader's logs are restored from a copy, but its metadata is current. C stays away at first.
async fn older_logs_of_one_node_lose_nothing() {
    place(TOPIC, &[A, B, C], &[]).await;
    write(TOPIC, 0..3).await;
    let copy = copy_disk(A);
    write(TOPIC, 3..10).await;
    until_same_metadata().await;

    kill(&[A, B, C]);
    world().machine(A).state.lock().disk.files = copy.files;
    restart(A);
    restart(B);
    assert_values(TOPIC, 0..10).await;
    restart_all().await;
    move_to(TOPIC, &[A, B, C]).await;
    assert_values(TOPIC, 0..10).await;
}

/// The older copy and a node that has missed the same changes are a majority. C starts a moment after them.
async fn an_older_copy_and_a_lagging_voter_elect_no_controller() {
    place(TOPIC, &[A, B, C], &[]).await;
    write(TOPIC, 0..3).await;
    let copy = copy_disk(B);
    kill_until_fenced(A).await;
    write(TOPIC, 3..10).await;

    kill(&[B, C]);
    world().machine(B).state.lock().disk = copy;
    restart(A);
    restart(B);
    sleep(Duration::from_secs(2)).await;
    restart_all().await;
    assert_values(TOPIC, 0..10).await;
    until_same_metadata().await;
}

/// The controller stays up, and finds that a follower has lost entries which it had acknowledged.
async fn an_older_copy_of_a_follower_ends_no_other_node() {
    assert_eq!(world().machine(A).gateway().unwrap().describe_cluster().controller, Some(A));
    let others = [A, C].map(|node| world().machine(node).process().unwrap());
    let copy = copy_disk(B);
    place(TOPIC, &[B, C], &[]).await;
    write(TOPIC, 0..3).await;

    kill(&[B]);
    world().machine(B).state.lock().disk = copy;
    restart_all().await;
    move_to(TOPIC, &[B, C]).await;
    assert_values(TOPIC, 0..3).await;
    assert!(others.iter().all(|process| !process.ended.is_cancelled()), "another node has exited");
}

/// A restarted replica is not elected alone. The health report names the other replica, and an operator can continue
/// without it.
async fn one_restarted_replica_waits_for_a_second_replica() {
    place(TOPIC, &[A, B], &[]).await;
    write(TOPIC, 0..3).await;
    kill(&[A, B, C]);
    restart(A);
    restart(C);
    until_fault(C, |it| it.kind == FaultKind::NoLeader && it.detail == "the leader election waits for node 2").await;
    let refused = request_to(C, "produce", |gateway| send(gateway, TOPIC, "key", Some(3), Acks::Leader)).await;
    assert_eq!(refused.unwrap_err().code(), Some(ErrorCode::LeaderUnavailable));

    elect(TOPIC, RequestedElection::Unclean).await;
    until("A leads", || partition(TOPIC).leader == Some(A)).await;
    restart_all().await;
    assert_values(TOPIC, 0..3).await;
}

/// The leader removes a value and its tombstone while a follower is down.
async fn a_replica_that_has_missed_a_tombstone_forgets_the_key() {
    place(TOPIC, &[A, B, C], COMPACTED).await;
    retry("produce", |gateway| send(gateway, TOPIC, "anna", Some(0), Acks::All)).await.unwrap();
    assert_eq!(values_of("anna").await, [Some(0)]);

    stop(C).await;
    delete_and_compact("anna").await;

    restart_all().await;
    move_to(TOPIC, &[C, A, B]).await;
    assert_eq!(values_of("anna").await, [], "the deleted key has returned");
}

/// The batch of the first request is deleted before the partition moves.
async fn a_new_replica_knows_the_idempotency_keys_of_its_leader() {
    let produce = |gateway| append(gateway, RequestIdentity::Key("key".to_owned()), 1);
    place(TOPIC, &[A], &[]).await;
    retry("produce", produce).await.unwrap();
    trim(1).await;

    move_to(TOPIC, &[B]).await;
    assert_eq!(retry("produce", produce).await.unwrap(), 0, "a retry was written again");
    assert_eq!(read_on_leader(TOPIC).await, []);
}

/// The log starts at offset 0 and is no longer compacted, but still lacks the batch of the first request.
async fn a_new_replica_knows_the_idempotency_keys_of_a_formerly_compacted_log() {
    let produce = async |gateway: &'static Gateway| {
        let options = ProduceOptions { identity: RequestIdentity::Key("key".to_owned()), ..ProduceOptions::default() };
        let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options)?;
        produce.push(&new_record(Some(b"anna"), Some(&0_u64.to_be_bytes())))?;
        let response = produce.submit()?.wait(Duration::from_secs(4)).await?;
        Ok::<_, Failure>(response.partitions[0].receipt.as_ref().unwrap().base_offset.get())
    };
    place(TOPIC, &[A], COMPACTED).await;
    retry("produce", produce).await.unwrap();
    delete_and_compact("anna").await;

    let alter = async |gateway: &'static Gateway| {
        let config = BTreeMap::from([("cleanup.policy".to_owned(), Some("delete".to_owned()))]);
        Ok(gateway.alter_topic(TOPIC, TopicChange { partitions: None, config }).await?)
    };
    retry("alter", alter).await.unwrap();
    move_to(TOPIC, &[B]).await;
    assert_eq!(retry("produce", produce).await.unwrap(), 0, "a retry was written again");
}

/// If the node has a journal, it contains records of both partitions.
async fn a_killed_follower_copies_its_lost_directories() {
    const TOPICS: [&str; 2] = ["removed", "emptied"];
    for topic in TOPICS {
        place(topic, &[A, B, C], &[]).await;
    }
    for topic in TOPICS {
        write(topic, 0..5).await;
    }

    kill(&[C]);
    let files = world().machine(C).disk().files;
    TOPICS.iter().for_each(|topic| files.remove_dir_all(format!("/data/{topic}-0").as_ref()).unwrap());
    files.create_dir_all("/data/emptied-0".as_ref()).unwrap();
    restart_all().await;
    for topic in TOPICS {
        until("the log is copied", || !read_file(C, &first_segment(topic)).is_empty()).await;
        move_to(topic, &[C, A, B]).await;
        assert_values(topic, 0..5).await;
    }
}

/// Neither a journal nor a saved offset shows that the logs had a record.
async fn a_lost_only_replica_does_not_begin_again() {
    reconfigure(C, |config| {
        config.journal_bytes = 0;
        config.checkpoint_interval = Duration::from_secs(3_600);
    })
    .await;
    for topic in ["removed", "emptied"] {
        place(topic, &[C], &[]).await;
        write(topic, 0..1).await;
    }

    kill(&[C]);
    let files = world().machine(C).disk().files;
    files.remove_dir_all("/data/removed-0".as_ref()).unwrap();
    files.open(first_segment("emptied").as_ref()).unwrap().set_len(0).unwrap();
    restart(C);

    for (topic, kind) in [("removed", FaultKind::NoLeader), ("emptied", FaultKind::PartitionOffline)] {
        until_fault(C, |it| it.kind == kind && it.partition.as_ref().is_some_and(|it| it.topic.as_str() == topic))
            .await;
        let result = request_to(C, "produce", |gateway| send(gateway, topic, "key", Some(1), Acks::All)).await;
        assert!(result.unwrap_err().is_transient(), "{topic}");
        retry("delete topic", |gateway| async move { Ok(gateway.delete_topic(topic).await?) }).await.unwrap();
    }
}

/// A read finds the damage on the leader, and the background scan finds it on a follower. Both replicas are
/// re-replicated.
async fn wrong_bytes_are_repaired() {
    const KEY: &str = "the damaged record";
    reconfigure(C, |config| config.scan_pause = Duration::from_secs(3_600)).await;
    place(TOPIC, &[C, B, A], &[]).await;
    write(TOPIC, 0..5).await;
    retry("produce", |gateway| send(gateway, TOPIC, KEY, Some(5), Acks::All)).await.unwrap();
    write(TOPIC, 6..10).await;

    for (repairs, node) in (1..).zip([C, B]) {
        let find = || memchr::memmem::find(&read_file(node, &first_segment(TOPIC)), KEY.as_bytes());
        until("the record is in its segment", || find().is_some()).await;
        world().machine(node).disk().files.flip_bit(first_segment(TOPIC).as_ref(), find().unwrap() as u64, 5).unwrap();

        if node == C {
            let fetched = request_to(C, "fetch", |gateway| fetch_from(gateway, StartPosition::Offset(5))).await;
            assert_eq!(fetched.unwrap().first(), Some(&5));
        }
        until("the record is intact again", || find().is_some()).await;
        until_healthy().await;
        assert_eq!(times_logged("re-replicating the damaged replica"), repairs);
    }

    move_to(TOPIC, &[B, C, A]).await;
    assert_values(TOPIC, 0..10).await;
}

/// The controller prefers C to the drained nodes, so it elects C again as soon as C is in sync.
async fn a_damaged_leader_is_repaired_while_the_other_nodes_are_drained() {
    const KEY: &str = "the damaged record";
    place(TOPIC, &[C, B, A], &[]).await;
    retry("produce", |gateway| send(gateway, TOPIC, KEY, Some(0), Acks::All)).await.unwrap();
    drain(A, true).await;
    drain(B, true).await;

    let find = || memchr::memmem::find(&read_file(C, &first_segment(TOPIC)), KEY.as_bytes());
    until("the record is in its segment", || find().is_some()).await;
    let epoch = partition(TOPIC).leader_epoch.get();
    world().machine(C).disk().files.flip_bit(first_segment(TOPIC).as_ref(), find().unwrap() as u64, 5).unwrap();
    assert_values(TOPIC, 0..1).await;
    until("the record is intact again", || find().is_some()).await;
    until("C leads again", || partition(TOPIC).leader == Some(C)).await;

    // C resigns, its replica is discarded, and C is elected again.
    assert_eq!(partition(TOPIC).leader_epoch.get(), epoch + 3);
    drain(A, false).await;
    drain(B, false).await;
}

/// The move cannot finish, because B is down. Only A and the new replica have the records.
async fn a_cancelled_move_keeps_a_second_copy() {
    place(TOPIC, &[A, B], &[]).await;
    kill_until_fenced(B).await;
    let reassign = |gateway: &'static Gateway| async move {
        Ok(gateway.reassign(&[NewMove { partition: partition_name(TOPIC), replicas: vec![C, B] }], None).await?)
    };
    let id = retry("reassign", reassign).await.unwrap().id;
    until("C is in sync", || partition(TOPIC).in_sync.contains(&C)).await;
    write(TOPIC, 0..3).await;

    retry("cancel", |gateway| async move { Ok(gateway.cancel_reassignment(id).await?) }).await.unwrap();
    until_same_metadata().await;
    assert_eq!(partition(TOPIC).replicas, [A, C]);
    restart_all().await;
    move_to(TOPIC, &[C, B]).await;
    assert_values(TOPIC, 0..3).await;
}

/// Creates a topic with one partition. The log stays in one segment unless `config` sets `segment.ms`.
pub async fn place(topic: &'static str, replicas: &'static [NodeId], config: &[(&str, &str)]) {
    let config = [("segment.ms", "3600000")].iter().chain(config);
    let config = BTreeMap::from_iter(config.map(|(name, value)| (name.to_string(), value.to_string())));
    let name = TopicName::new(topic).unwrap();
    let new = NewTopic { name, partitions: None, replication_factor: Some(replicas.len() as u16), config };
    let create =
        |gateway: &'static Gateway| async { Ok(gateway.create_topic_on(new, Some(vec![replicas.to_vec()])).await?) };
    request_to(A, "create topic", create).await.unwrap();
    until_same_metadata().await;
}

pub async fn reassign(topic: &'static str, replicas: &'static [NodeId]) {
    let reassign = |gateway: &'static Gateway| async move {
        Ok(gateway.reassign(&[NewMove { partition: partition_name(topic), replicas: replicas.to_vec() }], None).await?)
    };
    retry("reassign", reassign).await.unwrap();
}

pub async fn elect(topic: &'static str, kind: RequestedElection) -> ElectionOutcome {
    let elect = |gateway: &'static Gateway| async move {
        Ok(gateway.elect_leaders(kind, Some(&[partition_name(topic)])).await?)
    };
    retry("elect", elect).await.unwrap()[0].outcome
}

/// Moves the partition, and waits until all replicas are in sync and the first one leads.
pub async fn move_to(topic: &'static str, replicas: &'static [NodeId]) {
    reassign(topic, replicas).await;
    let is_placed = |it: PartitionState| {
        it.replicas == replicas && it.in_sync.len() == replicas.len() && it.leader == Some(replicas[0])
    };
    while !is_placed(partition(topic)) {
        elect(topic, RequestedElection::Preferred).await;
        sleep(Duration::from_millis(200)).await;
    }
    until_same_metadata().await;
}

pub async fn send(gateway: &Gateway, topic: &str, key: &str, value: Option<u8>, acks: Acks) -> Result<(), Failure> {
    let timeout = Some(Duration::from_secs(2));
    let options =
        ProduceOptions { acks, timeout, partition: Some(PartitionIndex::new(0)), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
    produce.push(&new_record(Some(key.as_bytes()), value.as_ref().map(std::slice::from_ref)))?;
    produce.submit()?.wait(Duration::from_secs(4)).await?;
    Ok(())
}

/// Writes each value in its own batch, all with the same key.
pub async fn write(topic: &'static str, values: Range<u8>) {
    for value in values {
        retry("produce", |gateway| send(gateway, topic, "key", Some(value), Acks::All)).await.unwrap();
    }
}

/// Writes a record, and pauses so that the next record of a compacted topic starts a new segment.
pub async fn write_and_pause() {
    write(TOPIC, 0..1).await;
    sleep(Duration::from_millis(400)).await;
}

/// Deletes a key, and writes other records until compaction has removed the tombstone.
pub async fn delete_and_compact(key: &'static str) {
    retry("produce", |gateway| send(gateway, TOPIC, key, None, Acks::All)).await.unwrap();
    while !values_of(key).await.is_empty() {
        write_and_pause().await;
    }
}

/// The values of a key in the leader's log. `None` stands for a tombstone.
pub async fn values_of(key: &str) -> Vec<Option<u8>> {
    let records = read_on_leader(TOPIC).await.into_iter().filter(|it| it.key.as_deref() == Some(key.as_bytes()));
    records.map(|record| Some(record.value?[0])).collect()
}

/// Reads all records through the leader, because another node may serve its own replica.
pub async fn read_on_leader(topic: &'static str) -> Vec<Record> {
    until("a node serves clients", || world().gateways().next().is_some()).await;
    let mut records = Vec::new();
    let mut position = StartPosition::Earliest;
    loop {
        until("the partition has a leader", || partition(topic).leader.is_some()).await;
        let limits = fetch_limits(Duration::ZERO);
        let request = FetchRequest { position, reset: OffsetReset::Error, limits, isolation: Isolation::Committed };
        let fetch = |gateway: &'static Gateway| async move {
            Ok(gateway.fetch(&*gateway.topic(topic)?, PartitionIndex::new(0), request).await?)
        };
        match request_to(partition(topic).leader.unwrap(), "fetch", fetch).await {
            Ok(fetched) => {
                records.extend(decode(&fetched.batches, fetched.start.get()));
                position = StartPosition::Offset(fetched.next_offset.get());
                if fetched.is_caught_up(fetched.next_offset) {
                    return records;
                }
            }
            Err(failure) => assert!(failure.is_transient(), "{failure}"),
        }
    }
}

/// A value that a retry has written twice counts once.
pub async fn assert_values(topic: &'static str, expected: Range<u8>) {
    let mut values = Vec::from_iter(read_on_leader(topic).await.into_iter().map(|record| record.value.unwrap()[0]));
    values.dedup();
    assert_eq!(values, Vec::from_iter(expected), "{topic}");
}

pub async fn until_same_metadata() {
    let versions = || world().gateways().map(|gateway| gateway.metadata().version);
    until("all nodes have the same metadata", || versions().min() == versions().max()).await;
}

/// Creates the topic on C and B with one record. Later records reach only C, until the network's rules are cleared.
pub async fn hold_replication_from_c() {
    create_topic_on(&[C, B]).await;
    retry("produce", |gateway| produce(gateway, 0)).await.unwrap();

    let effect = Effect::Hold(Kind::Replicate);
    world().network.lock().push(Rule {
        from: [B, C].into(),
        to: [B, C].into(),
        effect,
        until: Duration::from_secs(600),
    });
}

pub fn kill(nodes: &[NodeId]) {
    nodes.iter().for_each(|node| world().machine(*node).crash(Crash::Kill, Duration::MAX));
}

/// Restarts a node with a configuration of its own.
pub async fn reconfigure(node: NodeId, configure: fn(&mut BrokerConfig)) {
    stop(node).await;
    world().machine(node).state.lock().configure = configure;
    restart_all().await;
}

pub async fn restart_all() {
    [A, B, C].into_iter().for_each(restart);
    until_healthy().await;
}

pub fn copy_disk(node: NodeId) -> Disk {
    world().machine(node).disk().after(Crash::Kill)
}

pub fn first_segment(topic: &str) -> String {
    format!("/data/{topic}-0/{:020}.log", 0)
}
