//! I/O errors on the files that a node's partitions share, and while the node creates or removes directories.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::{Acks, Gateway, NewTopic, Principal};
use tidegate_model::security::{AUDIT_TOPIC, AuditKind, AuditedCall, AuditedRequest};
use tidegate_storage::io::{Crash, Io as _};
use tidegate_types::TopicName;
use tokio::time::sleep;

use super::log::{Log, append};
use super::{configure, disk, fail, find, kill, kill_and_start, start, stop, until_logged};
use crate::checks::until_healthy;
use crate::client::{read_all, request, request_to, retry};
use crate::disk::Access::{Create, MeasureSpace, Read, Remove, Rename, Sync, Write};
use crate::disk::{DATA_DIRECTORY, FileErrors};
use crate::scenarios::damage::send;
use crate::scenarios::steps::{A, B, C, idle, read_file, until};
use crate::workloads::Workload;
use crate::world::world;
use crate::{os, trace};

pub const ALL: &[Workload] = scenarios![
    a_node_that_cannot_save_how_it_ended_assumes_the_worse_case,
    a_failed_journal_replay_loses_nothing,
    the_journal_forgets_a_topic_that_was_deleted,
    the_journal_is_erased_within_a_compaction_deadline,
    the_next_start_removes_what_a_deletion_has_left,
    a_damaged_replica_is_replaced_despite_errors,
    logs_are_created_despite_errors,
    a_node_serves_clients_after_a_slow_start_and_without_its_free_space,
    only_account_events_outlast_an_unwritable_audit_topic,
    a_leader_with_a_stalled_disk_stops_without_losing_records,
];

/// A log that stays in one segment, so that only the journal makes its records durable.
const ONE_SEGMENT: &[(&str, &str)] = &[("segment.ms", "3600000")];

/// The entries of C's data directory whose names start with the topic's name.
fn directories_of(topic: &str) -> usize {
    disk().paths("").iter().filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with(topic)).count()
}

async fn a_node_that_cannot_save_how_it_ended_assumes_the_worse_case() {
    let mut log = Log::filled("ended", &[]).await;
    let errors = fail(Create, ".kafka_cleanshutdown");
    stop(C).await;
    start(C).await;
    until_logged(&["failed to record the clean shutdown", "the previous process was killed"]).await;
    drop(errors);

    let errors = fail(Create, "boot-id");
    world().machine(C).crash(Crash::LoseAll, Duration::MAX);
    start(C).await;
    until_logged(&["could not save the machine's boot id"]).await;
    drop(errors);

    log.verify_after_kill().await;
    until_logged(&["the machine went down unexpectedly"]).await;
}

/// After the power failure, only the journal has the last record. The node loses power again before it can recover.
async fn a_failed_journal_replay_loses_nothing() {
    let cases = [
        ("points", Create, "recovery-point-offset-checkpoint", "the recovery points were not raised"),
        ("emptied", Create, "journal/checkpoint", "the journal was not emptied after its replay"),
        ("replayed", Read, "replayed-0/00000000000000000000.log", "could not replay the journal into a log"),
    ];
    configure(|config| config.journal_bytes = 1 << 20).await;
    for (topic, access, suffix, message) in cases {
        let mut log = Log::create(topic, &[C], ONE_SEGMENT).await;
        log.fill().await;

        world().machine(C).crash(Crash::LoseAll, Duration::MAX);
        let errors = fail(access, suffix);
        start(C).await;
        until_logged(&[message]).await;

        world().machine(C).crash(Crash::LoseAll, Duration::MAX);
        drop(errors);
        start(C).await;
        log.verify_recovery().await;
    }
}

/// The journal has records of a log whose directory is gone. They must not appear in the next topic of that name.
async fn the_journal_forgets_a_topic_that_was_deleted() {
    configure(|config| config.journal_bytes = 1 << 20).await;
    let mut log = Log::create("deleted", &[C], ONE_SEGMENT).await;
    log.fill().await;
    kill(C);
    disk().files.remove_dir_all("/data/deleted-0".as_ref()).unwrap();
    log.delete().await;

    let errors = fail(Create, "journal/checkpoint");
    start(C).await;
    until_logged(&["discarding the journal's records", "the journal still has records of removed partitions"]).await;
    drop(errors);

    let mut log = Log::create("deleted", &[C], ONE_SEGMENT).await;
    log.write().await;
    log.verify_after_kill().await;
}

/// The topic with the deadline is deleted, and nothing more is written. The journal has the only synced copy of another
/// topic's record.
async fn the_journal_is_erased_within_a_compaction_deadline() {
    const KEY: &str = "personal-key";
    let is_in_journal = || {
        let has_key = |path: &PathBuf| memchr::memmem::find(&read_file(C, path.to_str().unwrap()), KEY.as_bytes());
        find("journal", "").iter().any(|path| has_key(path).is_some())
    };
    configure(|config| config.journal_bytes = 1 << 20).await;
    let mut kept = Log::create("kept", &[C], ONE_SEGMENT).await;
    let config = [ONE_SEGMENT, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "600000")]].concat();
    let erased = Log::create("erased", &[C], &config).await;
    while !is_in_journal() {
        retry("produce", |gateway| send(gateway, "erased", KEY, Some(0), Acks::All)).await.unwrap();
    }
    erased.delete().await;
    kept.fill().await;

    idle(Duration::from_secs(290)).await;
    assert!(is_in_journal(), "the journal is erased more often than necessary");
    until("the journal is erased", || !is_in_journal()).await;

    world().machine(C).crash(Crash::LoseAll, Duration::MAX);
    start(C).await;
    kept.verify_recovery().await;
}

async fn the_next_start_removes_what_a_deletion_has_left() {
    // The checkpoints sync the same directory, so the syncs fail only after the rename.
    let sync_after_rename = || {
        let is_renamed = || !find("", "-delete").is_empty();
        disk().fail_when(move |access, path| {
            (access == Sync && path == Path::new(DATA_DIRECTORY) && is_renamed()).then_some(ErrorKind::Other)
        })
    };
    let cases: [(fn() -> FileErrors, _); 4] = [
        (|| fail(Create, "replication-offset-checkpoint"), "the checkpoint entries of removed partitions were not"),
        (|| fail(Rename, "deleted-0"), "could not remove the partition's files"),
        (sync_after_rename, "the files of partitions were not removed"),
        (|| fail(Remove, "-delete"), "the files of a log were not removed"),
    ];

    // Each case also checks that the previous topic's log start offset is not applied to the new topic.
    let mut log = Log::filled("deleted", &[]).await;
    for (inject, message) in cases {
        log.trim(1).await;
        let errors = inject();
        log.delete().await;
        until_logged(&[message]).await;
        assert_eq!(directories_of("deleted"), 1, "{message}");

        kill(C);
        drop(errors);
        start(C).await;
        assert_eq!(directories_of("deleted"), 0, "{message}");
        log = Log::filled("deleted", &[]).await;
        log.verify().await;
    }
}

async fn a_damaged_replica_is_replaced_despite_errors() {
    let mut log = Log::create("damaged", &[A, B, C], &[]).await;
    log.fill().await;
    kill(C);
    disk().files.flip_bit("/data/damaged-0/partition.metadata".as_ref(), 0, 0).unwrap();

    let errors = fail(Rename, "damaged-0");
    start(C).await;
    until_logged(&["the damaged replica was not set aside"]).await;

    let removal_errors = fail(Remove, "-damaged");
    drop(errors);
    until_logged(&["the files of damaged replicas were not removed"]).await;
    log.verify_recovery().await;

    drop(removal_errors);
    kill_and_start(C).await;
    until("the damaged files are removed", || directories_of("damaged") == 1).await;
}

async fn logs_are_created_despite_errors() {
    let errors = fail(Create, "replication-offset-checkpoint");
    let mut log = Log::create("unlisted", &[C], &[]).await;
    until_logged(&["failed to checkpoint new logs"]).await;
    log.write_in_vain().await;
    drop(errors);
    log.write().await;
    log.verify_after_kill().await;

    // A node creates this many logs together. Only its first attempt to create one of their segments fails.
    const PARTITIONS: usize = 256;
    const FALLBACK: &str = "new logs are created one by one";
    let _errors = disk().fail_when(|access, path| {
        let is_meant = access == Create && path.starts_with("/data/many-7") && path.extension()? == "log";
        (is_meant && !trace::has_logged(FALLBACK)).then_some(ErrorKind::Other)
    });
    disk().speed_up();
    let create = async |gateway: &'static Gateway| {
        let new = NewTopic {
            name: TopicName::new("many").unwrap(),
            partitions: Some(PARTITIONS as u32),
            replication_factor: Some(1),
            config: BTreeMap::new(),
        };
        Ok(gateway.create_topic_on(new, Some(vec![vec![C]; PARTITIONS])).await?)
    };
    request_to(C, "create topic", create).await.unwrap();

    let describe = async |gateway: &'static Gateway| Ok(gateway.describe_topic("many").await?.partitions);
    while !request_to(C, "describe", describe).await.unwrap().iter().all(|partition| partition.latest.is_some()) {
        sleep(Duration::from_millis(500)).await;
    }
    assert!(trace::has_logged(FALLBACK));
}

async fn a_node_serves_clients_after_a_slow_start_and_without_its_free_space() {
    let mut log = Log::filled("slow", &[]).await;
    kill(C);
    let delay = disk().fail_when(|access, path| {
        if access == Read && path.ends_with("slow-0/segment-checkpoint") {
            std::thread::sleep(Duration::from_secs(6));
        }
        None
    });
    start(C).await;
    until_logged(&["opening the logs"]).await;
    drop(delay);
    log.verify_recovery().await;

    let _errors = fail(MeasureSpace, DATA_DIRECTORY);
    until_logged(&["the free disk space could not be measured"]).await;
    log.write().await;
    log.verify_recovery().await;
}

/// No replica has space for an event for more than a minute. Other events are queued only in memory, and are dropped.
async fn only_account_events_outlast_an_unwritable_audit_topic() {
    let audit = async |operation: &'static str| {
        let queue = |gateway: &'static Gateway| async move {
            let call = AuditedCall {
                operation,
                path: "/",
                request_id: "",
                host: Ipv4Addr::LOCALHOST.into(),
                caller: None,
                error: None,
                body: None,
                created: None,
            };
            gateway.audit(AuditKind::Change, &call);
            Ok(())
        };
        request_to(A, "audit", queue).await.unwrap();
    };
    let until_written = async |text: &str| loop {
        let records = read_all(AUDIT_TOPIC, AuditKind::Change as u32).await;
        let events = String::from_iter(records.iter().map(|it| str::from_utf8(it.value.as_ref().unwrap()).unwrap()));
        if events.contains(text) {
            return events;
        }
    };
    trace::forget_messages();
    audit("first-event").await;
    until("all nodes know the audit topic", || world().gateways().all(|it| it.topic(AUDIT_TOPIC).is_ok())).await;
    until_written("first-event").await;

    let directory = format!("{AUDIT_TOPIC}-0");
    let errors = [A, B, C].map(|node| world().machine(node).disk().fail(Write, &directory, ErrorKind::StorageFull));
    audit("dropped-event").await;
    let create_user = async |gateway: &'static Gateway| {
        let audited = AuditedRequest::new(AuditKind::Change, |_| [("account-event", 1)].into_iter().collect());
        Ok(gateway.for_request(Arc::new(audited)).put_user(Principal::user("alice").unwrap(), None, None).await?)
    };
    request("create user", create_user).await.unwrap();
    until_logged(&["the audit topic cannot be written", "audit events are dropped"]).await;

    drop(errors);
    until_healthy().await;
    audit("last-event").await;
    until_written("account-event").await;
    assert!(!until_written("last-event").await.contains("dropped-event"));
}

/// A write is in progress, so C cannot hand the partition over.
async fn a_leader_with_a_stalled_disk_stops_without_losing_records() {
    let mut log = Log::create("stalled", &[C, A, B], &[]).await;
    log.fill().await;
    disk().behaviour.lock().stalled_until = os::now() + Duration::from_secs(12);

    // This is the request that `Log::write` retries.
    let pending = tokio::task::spawn_local(request_to(C, "produce", |gateway| append(gateway, "stalled", 3)));
    sleep(Duration::from_millis(100)).await;
    stop(C).await;
    until_logged(&["stopping before all partitions are handed over"]).await;
    assert!(pending.await.unwrap().is_err());

    log.write().await;
    start(C).await;
    log.verify_recovery().await;
}
