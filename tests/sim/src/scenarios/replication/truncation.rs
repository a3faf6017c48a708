//! Logs that diverge or lose records unless followers truncate by leader epoch, as in Kafka's KIP-279 and KAFKA-20961,
//! and logs whose oldest records are deleted.

use tidegate_cluster::StartPosition;
use tidegate_model::error::Error;
use tidegate_types::Offset;

use super::*;
use crate::disk::Access;
use crate::scenarios::steps::stop;
use crate::trace::has_logged;
use crate::workloads::Workload;

pub const ALL: &[Workload] = scenarios![
    fast_failovers_do_not_leave_different_logs,
    epochs_without_records_are_kept,
    files_that_are_being_sent_get_no_other_records,
    compacted_and_trimmed_logs_are_copied,
    a_trim_waits_for_the_followers,
    an_interrupted_follower_still_copies_the_producers,
    a_follower_copies_the_records_that_its_repair_has_removed,
    a_follower_drops_the_batches_that_arrive_during_its_repair,
    a_reader_skips_no_record_during_the_repair_of_a_follower,
    a_reader_skips_no_record_during_the_repair_of_the_leader,
    a_forwarded_read_skips_no_record_during_the_repair_of_the_leader,
    a_timestamp_lookup_skips_no_record_during_the_repair_of_the_leader,
    a_follower_that_has_lost_records_in_a_repair_does_not_lead,
    a_follower_that_restarts_after_its_repair_does_not_lead,
];

/// A position in a segment file.
const WITHIN_FIRST_BATCH: u64 = 65;

/// KIP-279: the leadership changes again before the follower has truncated, so each log has epochs that the other one
/// lacks. With more changes, the follower needs several rounds to find the last common one. The elections are unclean,
/// because a new leader otherwise accepts no append before its follower has truncated.
async fn fast_failovers_do_not_leave_different_logs() {
    lengthen_sessions().await;
    for changes in 2..6 {
        start(&[B, D], &[ALONE]).await;
        assert_eq!(write(B, "m1").await, Ok(0));
        cut(B, D);
        cut(D, B);

        let mut logs = [vec!["m1".to_owned()], vec!["m1".to_owned()]];
        for epoch in 0..=changes {
            let [leader, other] = if epoch % 2 == 0 { [B, D] } else { [D, B] };
            if epoch > 0 {
                kill_until_fenced(other).await;
                request_election(RequestedElection::Unclean, leader).await;
                restart_until_online(other).await;
            }
            for record in 0..=epoch % 3 {
                let value = format!("{epoch}.{record}");
                assert_eq!(write_with_leader_ack(leader, &value).await, Ok(logs[epoch % 2].len() as u64));
                logs[epoch % 2].push(value);
            }
        }
        assert_eq!(converged().await, logs[changes % 2], "{changes} changes");
        finish_case().await;
    }
}

/// A follower whose last epoch has no records, and one without any epoch, find their place without a further write.
async fn epochs_without_records_are_kept() {
    start(&[B, C, D], &[]).await;
    assert_eq!(write(B, "m1").await, Ok(0));
    for leader in [C, D, B, C] {
        elect(leader).await;
        assert_eq!(converged().await, ["m1"]);
    }

    kill_until_fenced(D).await;
    remove_log(D);
    restart(D);
    assert_eq!(converged().await, ["m1"]);

    elect(D).await;
    assert_eq!(write(B, "m2").await, Ok(1));
    assert_eq!(converged().await, ["m1", "m2"]);
}

/// Files are read while they are sent. A leader is replaced in between, and copies another record of the same size to
/// the same offset.
async fn files_that_are_being_sent_get_no_other_records() {
    let [old, new] = ["old", "new"].map(|word| word.repeat(20_000));
    start(&[B, C, D], &[]).await;
    lengthen_sessions().await;
    assert_eq!(write(B, "m1").await, Ok(0));
    cut(C, B);
    assert_eq!(write_with_leader_ack(B, "a").await, Ok(1));
    until_stored(D, "a").await;

    disturb(D, B, Effect::HoldFiles);
    assert_eq!(write_with_leader_ack(B, &old).await, Ok(2));
    until_files_are_held().await;

    hold_metadata(D);
    elect(C).await;
    configure("replica.lag.time.max.ms", 1_000).await;
    assert_eq!([write_with_leader_ack(C, "b").await, write_with_leader_ack(C, &new).await], [Ok(1), Ok(2)]);
    until("B has the log of C", || stored(B) == stored(C)).await;

    restore(D, B);
    sleep(A_WHILE).await;
    assert!(stored(D).iter().all(|(_, record)| value_of(record) != new), "D has records of two leaders");
    assert!(converged().await == ["m1", "b", &new]);
}

/// A node without a log copies one that has been trimmed and compacted, and can lead it.
async fn compacted_and_trimmed_logs_are_copied() {
    start(&[B, A], &[("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0")]).await;
    for offset in 0..20 {
        assert_eq!(write(B, &format!("{offset:060000}")).await, Ok(offset));
    }
    assert_eq!(trim(3).await.unwrap(), 3);
    until("B has compacted its first segment", || stored_batches(B, 0).len() < 10).await;

    reassign(&[B, A, C]).await;
    until("C is in sync", || state().in_sync.len() == 3).await;
    assert!(stored(C) == stored(B));

    elect(C).await;
    assert_eq!(write(C, "next").await, Ok(20));
    assert_eq!(read(C, 2).await, Err(ErrorCode::OffsetOutOfRange));
}

/// A trim returns when the followers have deleted the records too, so no later leader brings them back.
async fn a_trim_waits_for_the_followers() {
    start(&[B, C], &[]).await;
    lengthen_sessions().await;
    assert_eq!([write(B, "m1").await, write(B, "m2").await], [Ok(0), Ok(1)]);
    assert_eq!(trim(1).await.unwrap(), 1);
    assert!(starts_at(C, 1));

    cut(C, B);
    let pending = trim(2);
    until("B has trimmed", || starts_at(B, 2)).await;
    assert!(!pending.is_finished());

    elect(C).await;
    assert_eq!(pending.await.unwrap(), 2);
    assert!(starts_at(C, 2));
    heal();
}

/// C loses its connection after it has skipped the deleted record. Its old metadata says that it is still in sync.
async fn an_interrupted_follower_still_copies_the_producers() {
    start(&[B, C, D], &[]).await;
    lengthen_sessions().await;
    configure("replica.lag.time.max.ms", 1_000).await;
    hold_metadata(C);
    hold_replication(C, B);
    let keyed = || ProduceOptions { identity: RequestIdentity::Key("key".to_owned()), ..options() };
    assert_eq!(write(B, "m1").await, Ok(0));
    assert_eq!(offset_of(submit_to(B, TOPIC, "m2", keyed())).await, Ok(1));
    assert_eq!(trim(2).await.unwrap(), 2);

    let disk = world().machine(C).disk();
    disk.behaviour.lock().restructure = Duration::from_millis(200);
    restore(C, B);
    let is_truncating = || disk.paths(&format!("{TOPIC}-0")).iter().any(|path| path.ends_with("truncation-checkpoint"));
    until("C empties its log", is_truncating).await;
    cut(C, B);
    disk.speed_up();
    sleep(Duration::from_secs(1)).await;

    restore(C, B);
    until("C is in sync", || state().in_sync.contains(&C)).await;
    heal();
    elect(C).await;
    assert_eq!(offset_of(submit_to(C, TOPIC, "m2", keyed())).await, Ok(1));
}

/// Starts a trim on B, which returns the new log start offset.
fn trim(before: u64) -> JoinHandle<u64> {
    spawn(B, |gateway| async move { gateway.trim(&gateway.topic(TOPIC).unwrap(), FIRST, before).await.unwrap().get() })
}

/// Whether a node has saved this log start offset.
fn starts_at(node: NodeId, offset: u64) -> bool {
    let checkpoint = String::from_utf8(read_file(node, "/data/log-start-offset-checkpoint")).unwrap();
    checkpoint.lines().any(|line| line == format!("{TOPIC} 0 {offset}"))
}

/// C acknowledges a record without a sync. The later sync fails and tears the record, so the repair removes it.
async fn lose_a_record_on_c(replicas: [NodeId; 3]) {
    start(&replicas, &[("durability", "replicated"), ("flush.ms", "300")]).await;
    let disk = world().machine(C).disk();
    let errors = disk.fail(Access::Sync, &format!("{TOPIC}-0/{:020}.log", 0), std::io::ErrorKind::Other);
    assert_eq!(write(replicas[0], "m1").await, Ok(0));

    disk.files.flip_bit(format!("/data/{TOPIC}-0/{:020}.log", 0).as_ref(), WITHIN_FIRST_BATCH, 0).unwrap();
    while !has_logged("the log rejects writes") {
        sleep(Duration::from_millis(5)).await;
    }
    drop(errors);
}

/// The partition is idle, so the fetch that C has sent before the repair would wait forever.
async fn a_follower_copies_the_records_that_its_repair_has_removed() {
    lose_a_record_on_c([B, C, A]).await;
    until("C has repaired its log", || has_logged("the log accepts writes again")).await;
    assert_eq!(converged().await, ["m1"]);
}

/// The batches start after the removed record, whose offset must not pass for a gap from compaction.
async fn a_follower_drops_the_batches_that_arrive_during_its_repair() {
    lose_a_record_on_c([B, C, A]).await;
    world().machine(C).disk().behaviour.lock().sync = Duration::from_millis(200);
    let until_the_repair_runs = Duration::from_millis(150);
    sleep(until_the_repair_runs).await;

    assert_eq!(write(B, "m2").await, Ok(1));
    world().machine(C).disk().speed_up();
    assert_eq!(converged().await, ["m1", "m2"]);
}

/// Returns while the repair is still running, so C's offsets still include the record. An earlier read would find the
/// torn record, and mark the replica as damaged.
async fn until_the_repair_has_removed_the_record() {
    world().machine(C).disk().behaviour.lock().restructure = Duration::from_millis(200);
    let is_empty = |gateway: &'static Gateway| async move {
        gateway.topic_stats().iter().any(|stats| stats.topic.as_str() == TOPIC && stats.size_bytes == 0)
    };

    // The repair's last file operation takes a random time, which can be as short as 2 ms.
    while !spawn(C, is_empty).await.unwrap() {
        sleep(Duration::from_millis(1)).await;
    }
    assert!(!has_logged("the log accepts writes again"));
}

/// A reader must not take the removed offset for a gap from compaction, because the other replicas have the record.
async fn read_during_the_repair(reader: NodeId) {
    until_the_repair_has_removed_the_record().await;

    let read = spawn(reader, |gateway| async move {
        let log = gateway.open_or_await_log(&gateway.topic(TOPIC).unwrap(), FIRST).await.unwrap();
        log.read(Offset::ZERO, 1_000, gateway.response_memory()).await
    });
    match read.await.unwrap() {
        Ok(found) => assert_eq!(decode(&found.unwrap().0, 0).len(), 1),
        Err(error) => assert!(matches!(error, Error::LeaderUnavailable), "{error}"),
    }

    heal();
    assert_eq!(converged().await, ["m1"]);
}

async fn a_reader_skips_no_record_during_the_repair_of_a_follower() {
    lose_a_record_on_c([B, C, A]).await;
    read_during_the_repair(C).await;
}

/// C stays the leader, because its request to resign does not reach the controller.
async fn lose_a_record_on_the_leader() {
    lengthen_sessions().await;
    lose_a_record_on_c([C, B, D]).await;
    cut(C, A);
}

async fn a_reader_skips_no_record_during_the_repair_of_the_leader() {
    lose_a_record_on_the_leader().await;
    read_during_the_repair(C).await;
}

async fn a_forwarded_read_skips_no_record_during_the_repair_of_the_leader() {
    lose_a_record_on_the_leader().await;
    read_during_the_repair(A).await;
}

/// The log's end would be the wrong answer, because a reader that starts there misses the record.
async fn a_timestamp_lookup_skips_no_record_during_the_repair_of_the_leader() {
    lose_a_record_on_the_leader().await;
    until_the_repair_has_removed_the_record().await;

    let lookup = spawn(C, |gateway| async move {
        let log = gateway.open_or_await_log(&gateway.topic(TOPIC).unwrap(), FIRST).await.unwrap();
        log.resolve(StartPosition::Timestamp(0)).await
    });
    let found = lookup.await.unwrap();
    assert!(matches!(found, Err(Error::LeaderUnavailable)), "{found:?}");
    heal();
}

/// C is still in sync when the leader dies, so the controller elects it.
async fn a_follower_that_has_lost_records_in_a_repair_does_not_lead() {
    lose_a_record_on_c([B, C, A]).await;
    hold_replication(C, B);
    until("C has repaired its log", || has_logged("the log accepts writes again")).await;

    kill_until_fenced(B).await;
    until("A leads", || state().leader == Some(A)).await;
    restart(B);
    assert_eq!(converged().await, ["m1"]);
}

/// C remembers its loss only in memory. That is enough, because the controller compares the logs of restarted replicas.
async fn a_follower_that_restarts_after_its_repair_does_not_lead() {
    lose_a_record_on_c([B, C, D]).await;
    hold_replication(C, B);
    until("C has repaired its log", || has_logged("the log accepts writes again")).await;

    kill_until_fenced(D).await;
    stop(C).await;
    restart_until_online(C).await;
    kill_until_fenced(B).await;
    sleep(A_WHILE).await;
    assert_eq!(state().leader, None);

    restart(D);
    until("D leads", || state().leader == Some(D)).await;
    restart(B);
    assert_eq!(converged().await, ["m1"]);
}
