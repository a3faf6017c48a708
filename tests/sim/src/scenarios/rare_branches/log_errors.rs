//! I/O errors on one kind of file in a partition's directory.

use std::time::Duration;

use tidegate_cluster::{ClientConnection, Gateway, KafkaProducer, ProduceOptions, QueueChange, ReceiveRequest};
use tidegate_model::security::Resource;
use tidegate_types::{GroupId, Outcome, TopicName, TransactionalId};

use super::log::{COMPACTED, Log, append};
use super::{configure, disk, fail, find, kill, kill_and_start, start, stop, until_logged};
use crate::checks::until_healthy;
use crate::client::{new_record, read_all, request, request_to, retry};
use crate::disk::Access::{Create, Read, Remove, Rename, SetModified, Sync};
use crate::network::{Effect, Rule};
use crate::scenarios::steps::{A, B, C, until};
use crate::workloads::Workload;
use crate::world::world;
use crate::{os, random, trace};

pub const ALL: &[Workload] = scenarios![
    a_log_works_without_the_files_that_it_can_rebuild,
    a_large_segment_works_without_its_checkpoint,
    a_trim_succeeds_although_its_cleanup_fails,
    retention_resumes_after_an_error,
    compaction_survives_errors,
    a_restart_finishes_a_failed_truncation,
    a_segment_is_rewritten_after_a_failed_sync,
    a_failed_sync_ahead_of_a_roll_is_repaired,
    a_retry_succeeds_although_its_timestamps_are_unreadable,
    a_queue_reports_an_unreadable_log_and_then_continues,
    a_transaction_ends_only_when_its_partition_is_back,
];

/// The error lasts while the log rolls, while the node stops, and while it starts again.
async fn a_log_works_without_the_files_that_it_can_rebuild() {
    let cases: [(_, _, _, &[&str]); 5] = [
        ("index", Create, ".index", &["could not write a segment's indexes", "the log was not closed cleanly"]),
        (
            "segments",
            Create,
            "segment-checkpoint",
            &["could not add the first records", "could not update segment-check", "could not write segment-check"],
        ),
        ("producers", Create, ".idempotency", &["could not save the producer state"]),
        ("old-producers", Remove, ".idempotency", &["could not remove an old producer state file"]),
        ("aborts", Create, ".txnindex", &["could not write the aborted transaction index"]),
    ];
    for (topic, access, suffix, messages) in cases {
        let mut log = Log::create(topic, &[C], &[]).await;
        let errors = fail(access, suffix);
        log.fill().await;
        log.write_aborted().await;
        log.fill().await;
        stop(C).await;
        start(C).await;
        until_logged(messages).await;
        log.verify().await;

        drop(errors);
        log.verify_after_kill().await;
    }
}

/// The active segment is added to `segment-checkpoint` after each 64 MiB.
async fn a_large_segment_works_without_its_checkpoint() {
    let config = [("segment.bytes", "1000000000"), ("segment.ms", "3600000")];
    let mut log = Log::create("large", &[C], &config).await;
    log.write().await;
    disk().speed_up();

    let errors = fail(Create, "large-0/segment-checkpoint");
    let write = async |gateway: &'static Gateway| {
        let mut produce = gateway.produce(&*gateway.topic("large")?, ProduceOptions::default())?;
        produce.push(&new_record(None, Some(&vec![0; 250_000])))?;
        Ok(produce.submit()?.wait(Duration::from_secs(4)).await?)
    };
    while !trace::has_logged("could not write segment-checkpoint") {
        request_to(C, "produce", write).await.unwrap();
    }
    log.write().await;

    // The last record is still there after the whole segment was scanned.
    kill_and_start(C).await;
    drop(errors);
    log.trim(1).await;
    log.verify().await;
    log.delete().await;
}

/// The deleted records stay deleted, and the next start removes the files that are left.
async fn a_trim_succeeds_although_its_cleanup_fails() {
    let cases = [
        ("epochs", Create, "leader-epoch-checkpoint", 2, "the leader epochs of deleted records were not removed"),
        ("segments", Create, "segment-checkpoint", 2, "could not remove trimmed segments from segment-checkpoint"),
        ("files", Remove, ".log", 2, "files of deleted segments were not removed"),
        ("last", Create, ".log", 3, "the last segment of a trimmed log stays on the disk"),
    ];
    for (topic, access, suffix, before, message) in cases {
        let mut log = Log::filled(topic, &[]).await;
        let errors = fail(access, suffix);
        log.trim(before).await;
        until_logged(&[message]).await;
        log.verify().await;

        kill(C);
        drop(errors);
        start(C).await;
        assert_eq!(find(&log.directory(), ".log").len(), 1, "{topic}");
        log.verify_recovery().await;
    }
}

async fn retention_resumes_after_an_error() {
    let errors = fail(Create, "log-start-offset-checkpoint");
    let log = Log::filled("expiring", &[("retention.ms", "1000")]).await;
    until_logged(&["retention failed"]).await;
    log.verify().await;

    drop(errors);
    until("the segments are deleted", || find(&log.directory(), ".log").len() == 1).await;
    assert!(read_all(log.topic, 0).await.len() <= 1);
}

async fn compaction_survives_errors() {
    let mut log = Log::create("compacted", &[C], COMPACTED).await;
    let errors = [fail(Create, ".index"), fail(SetModified, "compacted-0")];
    log.roll_until(|| trace::has_logged(" compacted partition=")).await;
    until_logged(&["could not set the modification time"]).await;
    drop(errors);
    log.verify_after_kill().await;

    // The old segments are removed, but the new one does not get its name.
    let errors = fail(Rename, ".log.swap");
    log.roll_until(|| !find("compacted-0", ".log.swap").is_empty()).await;
    kill(C);
    drop(errors);
    start(C).await;
    until_logged(&["finished an interrupted compaction"]).await;
    log.verify_recovery().await;

    // Only `max.compaction.lag.ms` seals the segment of this idle log.
    let config = [COMPACTED, &[("segment.ms", "3600000"), ("max.compaction.lag.ms", "1000")]].concat();
    let mut log = Log::create("idle", &[C], &config).await;
    log.write().await;
    let errors = fail(Create, ".log");
    log.write().await;
    until_logged(&["a segment was not sealed for its compaction"]).await;
    drop(errors);
    until_logged(&[" compacted partition=idle-0"]).await;
    assert_eq!(read_all(log.topic, 0).await.len(), 1);
    log.verify_recovery().await;
}

/// Only C has a record of its last epoch. It removes the record, but cannot remove `truncation-checkpoint`.
async fn a_restart_finishes_a_failed_truncation() {
    let mut log = Log::create("truncated", &[C, A, B], &[("segment.ms", "3600000")]).await;
    log.write().await;
    let until_time = os::now() + Duration::from_secs(6);
    world().network.lock().push(Rule { from: [A, B].into(), to: [C].into(), effect: Effect::Drop, until: until_time });
    request_to(C, "produce", |gateway| append(gateway, "truncated", 99)).await.unwrap_err();
    kill(C);
    log.write().await;

    let errors = fail(Remove, "truncation-checkpoint");
    start(C).await;
    until("the truncation has begun", || !find("truncated-0", "truncation-checkpoint").is_empty()).await;
    kill(C);
    drop(errors);
    start(C).await;
    until_logged(&["finished an interrupted truncation"]).await;
    log.verify_recovery().await;
}

/// Without a journal, each write syncs its segment.
async fn a_segment_is_rewritten_after_a_failed_sync() {
    configure(|config| config.journal_bytes = 0).await;
    let mut log = Log::create("unsynced", &[C], &[("segment.ms", "3600000")]).await;
    log.write().await;

    // The running node remembers the failure without the marker file.
    let errors = [fail(Sync, "unsynced-0"), fail(Create, "sync-failed")];
    log.write_in_vain().await;
    until_logged(&["could not write the sync-failed marker", "automatic repair failed"]).await;
    drop(errors);
    log.write().await;
    until_logged(&["the log accepts writes again"]).await;
    log.verify().await;

    let errors = fail(Sync, "unsynced-0");
    log.write_in_vain().await;
    kill(C);
    drop(errors);
    let _errors = fail(SetModified, "unsynced-0");
    start(C).await;
    until_logged(&["rewriting the segment because", "could not preserve the file's modification time"]).await;
    log.write().await;
    log.verify_recovery().await;
}

/// With `durability=replicated`, leaders and followers sync a half-full segment in the background.
async fn a_failed_sync_ahead_of_a_roll_is_repaired() {
    let cases: [(_, &[_]); 2] = [("led", &[C]), ("followed", &[A, B, C])];
    for (topic, replicas) in cases {
        let mut log = Log::create(topic, replicas, &[("durability", "replicated"), ("segment.ms", "3600000")]).await;
        log.write().await;

        let errors = fail(Sync, &format!("{topic}-0/{:020}.log", 0));
        let write = |gateway: &'static Gateway| async move {
            let mut produce = gateway.produce(&*gateway.topic(topic)?, ProduceOptions::default())?;
            produce.push(&new_record(None, Some(&vec![0; 200_000])))?;
            Ok(produce.submit()?.wait(Duration::from_secs(4)).await?)
        };
        for _ in 0..3 {
            retry("produce", write).await.unwrap();
        }
        until_logged(&["the log rejects writes until"]).await;

        drop(errors);
        until_healthy().await;
        log.write().await;
        log.trim(1).await;
        log.verify_after_kill().await;
    }
}

async fn a_retry_succeeds_although_its_timestamps_are_unreadable() {
    Log::filled("retried", &[]).await;
    kill_and_start(C).await;
    let repeat = async |gateway: &'static Gateway| {
        let mut response = append(gateway, "retried", 1).await?;
        gateway.add_written_timestamps(&*gateway.topic("retried")?, &mut response).await;
        let result = response.partitions.remove(0);
        Ok((result.receipt.unwrap().base_offset.get(), Vec::from_iter(result.timestamps.into_keys())))
    };

    let errors = fail(Read, &format!("retried-0/{:020}.log", 1));
    assert_eq!(retry("produce", repeat).await.unwrap(), (1, vec![]));
    until_logged(&["could not read the original timestamps"]).await;
    drop(errors);
    assert_eq!(retry("produce", repeat).await.unwrap(), (1, vec![1]));
}

async fn a_queue_reports_an_unreadable_log_and_then_continues() {
    let queue: &GroupId = Box::leak(Box::new(GroupId::new("queue").unwrap()));
    let log = Log::filled("jobs", &[]).await;
    kill_and_start(C).await;
    let errors = fail(Read, &format!("jobs-0/{:020}.log", 0));
    let topics = Some([TopicName::new(log.topic).unwrap()].into());
    let change = QueueChange { topics, ..QueueChange::default() };
    request("create queue", |gateway| async move { Ok(gateway.ensure_queue(queue, &change).await?) }).await.unwrap();
    until_logged(&["a queue is stalled"]).await;

    drop(errors);
    let receive = |gateway: &'static Gateway| async move {
        let request = ReceiveRequest { max_wait: Duration::from_secs(2), ..ReceiveRequest::new("worker") };
        Ok(gateway.receive(queue, &request, Vec::new()).await?.jobs.len())
    };
    while retry("receive", receive).await.unwrap() == 0 {}
}

/// The producer keeps its epoch (it predates KIP-890), so each partition must first block the producer's late batches.
async fn a_transaction_ends_only_when_its_partition_is_back() {
    let mut log = Log::filled("guarded", &[]).await;
    let (name, coordinator) = loop {
        let name: &str = random::number(..).to_string().leak();
        let find = |gateway: &'static Gateway| async move {
            Ok(gateway.find_coordinator(Resource::transactional_id(name)).await?)
        };
        if let Some(node) = retry("find coordinator", find).await.unwrap().filter(|node| *node != C) {
            break (TransactionalId::new(name).unwrap(), node);
        }
    };
    until_healthy().await;

    let begin = |gateway: &'static Gateway| async move {
        let producer = gateway.init_transactions(&name, Duration::from_mins(2), None).await?;
        let client = KafkaProducer { producer, name, keeps_epoch: true };
        let connection = ClientConnection { number: 1, accepted_at: tokio::time::Instant::now() };
        let partitions = Vec::from_iter(gateway.topic("guarded")?.partition_names());
        gateway.add_to_transaction(&client, &partitions, None, connection).await?;
        Ok((client, connection))
    };
    let (client, connection) = request_to(coordinator, "begin", begin).await.unwrap();
    let commit = |gateway: &'static Gateway| {
        let client = client.clone();
        async move { Ok(gateway.end_transaction(&client, Outcome::Commit, connection).await?) }
    };

    kill(C);
    while !trace::has_logged("could not revoke a transaction's verification guard") {
        assert!(request_to(coordinator, "commit", commit).await.unwrap_err().is_transient());
    }
    start(C).await;
    while let Err(failure) = request_to(coordinator, "commit", commit).await {
        assert!(failure.is_transient(), "{failure}");
    }
    log.verify_recovery().await;
}
