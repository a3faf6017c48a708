//! Replicas whose leader epochs are wrong, lost, or hidden by compaction.

use std::time::Duration;

use tidegate_cluster::{Acks, FaultKind, Gateway, TopicChange};
use tidegate_storage::io::{Io as _, write_atomically};
use tidegate_types::NodeId;
use tokio::time::sleep;

use super::damage::*;
use super::steps::*;
use crate::checks::until_healthy;
use crate::client::{decode, request_to, retry};
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    a_wrong_epoch_wins_no_election,
    a_wrong_epoch_is_not_copied,
    a_copy_of_a_compacted_log_knows_where_epochs_end,
    wrong_epochs_of_a_leader_make_no_replicas_differ,
    a_follower_with_wrong_epochs_gets_in_sync,
    the_only_replica_in_sync_has_wrong_epochs,
    a_compacted_log_without_its_epochs_is_re_replicated,
];

/// The first replica's list of epochs assigns its records to a later epoch.
async fn a_wrong_epoch_wins_no_election() {
    place(TOPIC, &[A, B, C], &[]).await;
    write(TOPIC, 0..3).await;
    move_to(TOPIC, &[B, A, C]).await;
    move_to(TOPIC, &[A, B, C]).await;
    let epoch = current_epoch();

    kill(&[A, B, C]);
    write_epochs(A, TOPIC, &[Entry { epoch, start: 0 }]);
    restart(A);
    restart(B);
    until_fault(B, |fault| fault.kind == FaultKind::ReplicaDamaged && fault.node == Some(A)).await;

    restart_all().await;
    write(TOPIC, 3..4).await;
    assert_values(TOPIC, 0..4).await;
}

/// The leader's last batch has a later epoch than it was written in. A new replica rejects that batch.
async fn a_wrong_epoch_is_not_copied() {
    /// The position of the leader epoch in a batch.
    const EPOCH_AT: u64 = 12;
    let segment = first_segment(TOPIC);
    let header = |node| read_file(node, &segment).first_chunk::<16>().copied();
    place(TOPIC, &[A, B], &[]).await;
    write(TOPIC, 0..1).await;
    move_to(TOPIC, &[B, A]).await;
    move_to(TOPIC, &[A, B]).await;

    let intact = header(B).unwrap();
    let file = world().machine(A).disk().files.open(segment.as_ref()).unwrap();
    file.write_all_at(&[&current_epoch().to_be_bytes()], EPOCH_AT).unwrap();
    assert_ne!(header(A), Some(intact));

    move_to(TOPIC, &[A, B, C]).await;
    assert_eq!(header(C), Some(intact));
}

/// C stops at the end of an epoch. Compaction removes the records on both sides of that end, and then B copies the log
/// and leads.
async fn a_copy_of_a_compacted_log_knows_where_epochs_end() {
    let config = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("min.insync.replicas", "1")];
    place(TOPIC, &[C, A], &config).await;
    write(TOPIC, 0..3).await;
    stop(C).await;

    // Compaction keeps the last batch of a segment, so the epoch must end within a segment.
    write(TOPIC, 3..6).await;
    let roll_often = async |gateway: &'static Gateway| {
        let config = [("segment.ms".to_owned(), Some("100".to_owned()))].into();
        Ok(gateway.alter_topic(TOPIC, TopicChange { partitions: None, config }).await?)
    };
    retry("alter topic", roll_often).await.unwrap();
    while read_on_leader(TOPIC).await[0].offset <= 4 {
        write_and_pause().await;
    }

    reassign(TOPIC, &[B, C]).await;
    until("B is in sync", || partition(TOPIC).in_sync.contains(&B)).await;
    drain(A, true).await;
    until("B leads", || partition(TOPIC).leader == Some(B)).await;
    drain(A, false).await;

    restart_all().await;
    assert_eq!(partition(TOPIC).replicas, [B, C]);
}

/// A dies as the leader, with a record that no follower has copied. When A returns, B leads with wrong epochs.
async fn wrong_epochs_of_a_leader_make_no_replicas_differ() {
    const TOPICS: [&str; 3] = ["late", "early", "lost"];
    for topic in TOPICS {
        place(topic, &[A, B, C], &[]).await;
        write(topic, 0..2).await;
    }

    kill(&[B, C]);
    for topic in TOPICS {
        request_to(A, "produce", |gateway| send(gateway, topic, "key", Some(99), Acks::Leader)).await.unwrap();
    }
    kill(&[A]);
    restart(B);
    restart(C);
    for topic in TOPICS {
        write(topic, 2..5).await;
    }

    stop(B).await;
    change_last_epoch(B, "late", |entry| entry.start += 1);
    change_last_epoch(B, "early", |entry| entry.start -= 1);
    remove_epochs(B, "lost");
    restart(B);
    until("B has started", || world().machine(B).gateway().is_some()).await;
    drain(C, true).await;
    until("B leads", || TOPICS.iter().all(|topic| partition(topic).leader == Some(B))).await;

    restart(A);
    until("all replicas are in sync", || TOPICS.iter().all(|topic| partition(topic).in_sync.len() == 3)).await;
    drain(C, false).await;
    for topic in TOPICS {
        move_to(topic, &[A, B, C]).await;
        assert_values(topic, 0..5).await;
    }
}

/// A follower's list ends in an epoch that has not begun, with or without records, or the list is outdated.
async fn a_follower_with_wrong_epochs_gets_in_sync() {
    const TOPICS: [&str; 3] = ["future", "empty", "older"];
    let mut older = Vec::new();
    for topic in TOPICS {
        place(topic, &[A, B, C], &[]).await;
        write(topic, 0..1).await;
        older = read_epochs(C, topic);
        move_to(topic, &[B, A, C]).await;
        write(topic, 1..3).await;
    }

    stop(C).await;
    change_last_epoch(C, "future", |entry| entry.epoch = 99);
    let mut entries = read_epochs(C, "empty");
    entries.push(Entry { epoch: 99, start: 3 });
    write_epochs(C, "empty", &entries);
    assert!(older.len() < read_epochs(C, "older").len());
    write_epochs(C, "older", &older);

    restart_all().await;
    for topic in TOPICS {
        move_to(topic, &[C, A, B]).await;
        assert_values(topic, 0..3).await;
    }
}

/// The operator removes the file as the guide describes, and the node reads the epochs from the log.
async fn the_only_replica_in_sync_has_wrong_epochs() {
    place(TOPIC, &[B, A], &[("min.insync.replicas", "1")]).await;
    write(TOPIC, 0..1).await;
    kill_until_fenced(B).await;
    write(TOPIC, 1..3).await;

    kill(&[A]);
    change_last_epoch(A, TOPIC, |entry| entry.start += 1);
    restart(A);
    restart(B);
    until_fault(C, |fault| fault.kind == FaultKind::ReplicaDamaged && fault.node == Some(A)).await;

    stop(A).await;
    remove_epochs(A, TOPIC);
    restart_all().await;
    move_to(TOPIC, &[B, A]).await;
    assert_values(TOPIC, 0..3).await;
}

/// The remaining batches do not show where the epochs of a compacted log begin.
async fn a_compacted_log_without_its_epochs_is_re_replicated() {
    place(TOPIC, &[A, B, C], COMPACTED).await;
    for _ in 0..3 {
        write_and_pause().await;
    }
    let first_offset = || Some(decode(&read_file(C, &first_segment(TOPIC)).into(), 0).first()?.offset);
    while first_offset().is_none_or(|offset| offset == 0) {
        write_and_pause().await;
    }

    stop(C).await;
    remove_epochs(C, TOPIC);
    restart(C);
    while !world().machine(C).disk().paths("").iter().any(|path| path.to_string_lossy().ends_with("damaged")) {
        sleep(Duration::from_millis(5)).await;
    }
    until_healthy().await;
}

fn current_epoch() -> u32 {
    partition(TOPIC).leader_epoch.to_string().parse().unwrap()
}

/// A line of the file `leader-epoch-checkpoint`.
struct Entry {
    epoch: u32,
    start: u64,
}

fn epochs_file(topic: &str) -> String {
    format!("/data/{topic}-0/leader-epoch-checkpoint")
}

fn read_epochs(node: NodeId, topic: &str) -> Vec<Entry> {
    let text = String::from_utf8(read_file(node, &epochs_file(topic))).unwrap();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.map(|(epoch, start)| Entry { epoch: epoch.parse().unwrap(), start: start.parse().unwrap() }).collect()
}

fn write_epochs(node: NodeId, topic: &str, entries: &[Entry]) {
    let lines = String::from_iter(entries.iter().map(|entry| format!("{} {}\n", entry.epoch, entry.start)));
    let text = format!("0\n{}\n{lines}", entries.len());
    write_atomically(&world().machine(node).disk().files, epochs_file(topic).as_ref(), text.as_bytes()).unwrap();
}

fn change_last_epoch(node: NodeId, topic: &str, change: impl FnOnce(&mut Entry)) {
    let mut entries = read_epochs(node, topic);
    change(entries.last_mut().unwrap());
    write_epochs(node, topic, &entries);
}

fn remove_epochs(node: NodeId, topic: &str) {
    world().machine(node).disk().files.remove_file(epochs_file(topic).as_ref()).unwrap();
}
