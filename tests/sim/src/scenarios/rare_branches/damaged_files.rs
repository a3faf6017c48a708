//! A node starts with a file that is damaged, unreadable or unexpected.

use std::io::ErrorKind;
use std::path::Path;

use tidegate_cluster::{Fault, FaultKind};
use tidegate_storage::io::{Crash, Io as _, read_small, write_atomically};

use super::log::{COMPACTED, Log};
use super::{disk, find, kill, start, stop, until_logged};
use crate::client::read_all;
use crate::disk::Access;
use crate::scenarios::steps::{A, B, C, until};
use crate::trace;
use crate::workloads::Workload;
use crate::world::world;

pub const ALL: &[Workload] = scenarios![
    damaged_files_are_rebuilt_from_the_log,
    damaged_checkpoints_of_a_node_are_replaced,
    a_replica_with_unreadable_transactions_is_copied_again,
    directories_of_unknown_topics_are_kept,
    a_follower_keeps_the_records_that_its_leader_has_lost,
];

async fn damaged_files_are_rebuilt_from_the_log() {
    let cases = [
        (".timeindex", "the index is lost or damaged"),
        (".txnindex", "the index is lost or damaged"),
        (".idempotency", "the producer state is rebuilt from the log"),
        ("segment-checkpoint", "the file is damaged; scanning the log instead"),
        ("leader-epoch-checkpoint", "the epochs are read from the log"),
    ];
    let mut log = Log::filled("rebuilt", &[]).await;
    log.write_aborted().await;
    log.roll().await;

    for (suffix, message) in cases {
        stop(C).await;
        for path in find("rebuilt-0", suffix) {
            disk().files.flip_bit(&path, 0, 6).unwrap();
        }
        start(C).await;
        log.verify_recovery().await;
        until_logged(&[message, suffix]).await;
    }

    // A bad sector makes a file unreadable.
    stop(C).await;
    let _errors = disk().fail(Access::Read, "rebuilt-0/segment-checkpoint", ErrorKind::InvalidData);
    start(C).await;
    until_logged(&["could not read the file; scanning the log"]).await;
    log.verify_recovery().await;
}

/// The compacted log has offset gaps, which recovery accepts only because `cleaner-offset-checkpoint` lists the log.
async fn damaged_checkpoints_of_a_node_are_replaced() {
    let cases = [
        ("/data/replication-offset-checkpoint", "the checkpoint is damaged; a new one replaces it"),
        ("/data/cleaner-offset-checkpoint", "the checkpoint is damaged; its offsets are reset to 0"),
    ];
    let mut log = Log::filled("compacted", COMPACTED).await;
    for (path, message) in cases {
        log.roll_until(|| trace::has_logged(" compacted partition=")).await;
        stop(C).await;
        disk().damage_checksum(path.as_ref()).unwrap();
        start(C).await;
        until_logged(&[message]).await;
        log.verify_recovery().await;

        stop(C).await;
        start(C).await;
        assert!(!trace::has_logged(message), "{path} is still damaged");
    }
}

/// C has lost its producer state, and cannot read the batch headers from which it would rebuild it.
async fn a_replica_with_unreadable_transactions_is_copied_again() {
    let mut log = Log::create("aborted", &[C, A, B], &[]).await;
    log.write_aborted().await;
    log.roll().await;
    log.roll().await;
    stop(C).await;

    let magic_byte = 16;
    disk().files.flip_bit(&find("aborted-0", ".log")[0], magic_byte, 6).unwrap();
    find("aborted-0", ".idempotency").iter().for_each(|path| disk().files.remove_file(path).unwrap());
    start(C).await;
    until_logged(&[
        "could not read producer state from a segment",
        "the outcomes of transactions cannot be read",
        "re-replicating the damaged replica",
    ])
    .await;
    log.verify_recovery().await;
}

/// An operator may still need their records.
async fn directories_of_unknown_topics_are_kept() {
    let mut log = Log::create("replaced", &[A, B, C], &[]).await;
    log.fill().await;
    stop(C).await;

    let files = disk().files;
    let segments = find("replaced-0", ".log").len();
    let other_id = read_small(&files, "/data/probe-0/partition.metadata".as_ref()).unwrap().unwrap();
    write_atomically(&files, "/data/replaced-0/partition.metadata".as_ref(), &other_id).unwrap();
    files.create_dir_all("/data/unknown-0".as_ref()).unwrap();
    start(C).await;
    until_logged(&["the partition directory has another topic's id", "the metadata knows no such partition"]).await;
    log.verify_recovery().await;

    assert_eq!(find("", "unknown-0").len(), 1);
    assert_eq!(find(find("", "-stray")[0].to_str().unwrap(), ".log").len(), segments);
}

/// Two replicas return with older logs, which is more than the guarantees cover. C has the only copy of some records.
async fn a_follower_keeps_the_records_that_its_leader_has_lost() {
    let mut log = Log::create("diverged", &[A, B, C], &[("segment.ms", "3600000")]).await;
    log.write().await;
    let copies = [A, B].map(|node| (node, world().machine(node).disk().after(Crash::Kill)));
    log.fill().await;
    stop(C).await;
    let segment = || read_small(&disk().files, Path::new(&format!("/data/diverged-0/{:020}.log", 0))).unwrap();
    let before = segment();

    for (node, copy) in copies {
        kill(node);
        world().machine(node).state.lock().disk.files = copy.files;
    }
    tokio::join!(start(A), start(B));
    assert_eq!(read_all("diverged", 0).await.len(), 1);
    start(C).await;
    until_logged(&["the leader lacks the acknowledged records"]).await;

    let is_diverged = |fault: &Fault| fault.kind == FaultKind::ReplicaDiverged && fault.node == Some(C);
    let all_report = || world().gateways().all(|it| it.describe_cluster().health.faults.iter().any(is_diverged));
    until("all nodes report the replica", all_report).await;
    assert!(segment() == before, "the follower has changed its log");
    log.delete().await;
}
