//! Tests of the metadata quorum that run within one process.

mod traps;

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{CommittedLeaderId, Entry, EntryPayload, LogId, Membership, Vote};
use tempfile::TempDir;
use tidegate_cluster::peer::NoPeers;
use tidegate_model::metadata::command::CommandRejection;
use tidegate_model::metadata::image::NodeProcess;
use tidegate_types::{Timestamp, TopicId, TopicName};
use uuid::Uuid;

use super::*;
use crate::quorum::{RaftSnapshotPolicy, RaftTimeouts};

fn cluster_id(n: u128) -> ClusterId {
    ClusterId::new(Uuid::from_u128(n))
}

fn new_cluster(n: u128) -> RaftConfig {
    RaftConfig {
        peer_address: None,
        first_start: Bootstrap::NewCluster { cluster_id: cluster_id(n), secret: ClusterSecret::new([9; 32]) },
        timings: RaftTimeouts::default(),
        compaction: RaftSnapshotPolicy::default(),
    }
}

fn open(directory: &TempDir, node: u64) -> Arc<KvStore> {
    Arc::new(
        KvStore::open(&directory.path().join("metadata"), NodeId::new(node), Uuid::from_u128(u128::from(node)))
            .unwrap(),
    )
}

async fn start_alone(directory: &TempDir, config: RaftConfig) -> RaftQuorum {
    RaftQuorum::start(config, open(directory, 1), Arc::new(NoPeers)).await.unwrap()
}

fn register(node: u64) -> Command {
    Command::RegisterNode {
        node_id: NodeId::new(node),
        client_address: "127.0.0.1:8080".to_owned(),
        peer_address: None,
        rack: None,
        directory_id: Uuid::from_u128(1),
        process: NodeProcess::new(Uuid::nil()),
    }
}

fn create(n: u128, name: &str) -> Command {
    Command::CreateTopic {
        id: TopicId::new(Uuid::from_u128(n)),
        name: TopicName::new(name).unwrap(),
        created_at: Timestamp::from_millis(0),
        assignments: vec![vec![NodeId::new(1)]; 4],
        replication_factor: 1,
        overrides: BTreeMap::new(),
        saved_id: None,
        owner: None,
    }
}

fn delete(n: u128) -> Command {
    Command::DeleteTopic { id: TopicId::new(Uuid::from_u128(n)) }
}

fn image(quorum: &RaftQuorum) -> Arc<MetadataImage> {
    Arc::clone(&quorum.watch().borrow().image)
}

async fn done(quorum: &RaftQuorum, command: Command) -> u64 {
    match quorum.propose(command).await.unwrap() {
        CommandResult::Done { version } => version,
        CommandResult::Refused(refusal) => panic!("refused: {refusal}"),
    }
}

/// When a command is answered, the image on this node contains it. A rejected command returns the rejection.
#[tokio::test(flavor = "multi_thread")]
async fn an_answer_is_in_the_image() {
    let directory = tempfile::tempdir().unwrap();
    let quorum = start_alone(&directory, new_cluster(1)).await;
    assert_eq!(image(&quorum).cluster_id, Some(cluster_id(1)));
    let version = done(&quorum, register(1)).await;
    assert_eq!(image(&quorum).nodes[&NodeId::new(1)].broker_epoch, version);
    for n in 0..50 {
        let version = done(&quorum, create(n, &format!("topic{n}"))).await;
        assert!(image(&quorum).topic(&format!("topic{n}")).is_some());
        assert!(quorum.watch().borrow().version >= version);
    }
    assert_eq!(
        quorum.propose(create(99, "topic7")).await.unwrap(),
        CommandResult::Refused(CommandRejection::TopicExists)
    );
    assert_eq!(quorum.barrier().await.unwrap(), quorum.metrics().last_log_index.unwrap());
    assert_eq!((quorum.membership().voters, quorum.membership().learners), (vec![NodeId::new(1)], vec![]));
    assert_eq!((quorum.metrics().role, quorum.metrics().leader), (QuorumRole::Leader, Some(NodeId::new(1))));
    quorum.shutdown().await;
    assert!(matches!(quorum.propose(register(1)).await, Err(QuorumError::Stopped(_))));
}

/// A restart keeps the cluster id, the secret, the nodes and the topics, although the configuration offers another id.
#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_everything() {
    let directory = tempfile::tempdir().unwrap();
    let quorum = start_alone(&directory, new_cluster(1)).await;
    done(&quorum, register(1)).await;
    done(&quorum, create(5, "flights")).await;
    let before = quorum.watch().borrow().clone();
    quorum.shutdown().await;
    for round in 2..5 {
        let quorum = start_alone(&directory, new_cluster(round)).await;
        let after = quorum.watch().borrow().clone();
        assert_eq!(after.image, before.image);
        assert!(after.version >= before.version);
        quorum.shutdown().await;
    }
}

/// A node whose address has changed updates its entry in the membership, once.
#[tokio::test(flavor = "multi_thread")]
async fn the_membership_learns_a_new_address() {
    let directory = tempfile::tempdir().unwrap();
    start_alone(&directory, new_cluster(1)).await.shutdown().await;
    let config = RaftConfig { peer_address: Some("h:1".to_owned()), ..new_cluster(1) };
    let quorum = start_alone(&directory, config.clone()).await;
    assert_eq!(
        quorum.membership_state().await.unwrap().2,
        Some(Member { peer_address: Some("h:1".to_owned()), store_id: quorum.me.store_id })
    );
    quorum.shutdown().await;
    let quorum = start_alone(&directory, config).await;
    let last = quorum.metrics().last_log_index;
    quorum.shutdown().await;
    let quorum = start_alone(&directory, RaftConfig { peer_address: Some("h:1".to_owned()), ..new_cluster(1) }).await;
    // Each start begins a term, with a blank entry.
    assert_eq!(
        quorum.metrics().last_log_index,
        last.map(|last| last + 1),
        "an address that stays is not written again"
    );
    quorum.shutdown().await;
}

/// Snapshots replace old entries of the log, and a restart from a snapshot gives the same state.
#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_log_gives_the_same_state() {
    let directory = tempfile::tempdir().unwrap();
    let config = RaftConfig { compaction: RaftSnapshotPolicy { snapshot_after: 500, keep: 100 }, ..new_cluster(1) };
    let quorum = start_alone(&directory, config.clone()).await;
    done(&quorum, register(1)).await;
    for n in 0..1_000 {
        done(&quorum, create(n, &format!("topic{}", n % 40))).await;
        if n >= 20 {
            done(&quorum, delete(n - 20)).await;
        }
    }
    quorum
        .raft
        .wait(Some(Duration::from_secs(20)))
        .metrics(|m| m.purged.is_some_and(|id| id.index > 1_000), "purged")
        .await
        .unwrap();
    let before = quorum.watch().borrow().clone();
    assert_eq!(before.image.topics.len(), 20);
    assert!(quorum.metrics().snapshot_index.unwrap() > 1_000);
    quorum.shutdown().await;

    let kv = open(&directory, 1);
    let first = kv.read_entries(0..u64::MAX, 1).unwrap().first().unwrap().index;
    assert!(first > 1_000, "the log begins at {first}");
    kv.close();
    let quorum = start_alone(&directory, config).await;
    assert_eq!(quorum.watch().borrow().image, before.image);
    done(&quorum, create(5_000, "after")).await;
    quorum.shutdown().await;
}

/// Entries that were synced but not applied before a crash are applied before the start returns.
#[tokio::test(flavor = "multi_thread")]
async fn what_the_log_has_is_applied_at_the_start() {
    let directory = tempfile::tempdir().unwrap();
    let kv = open(&directory, 1);
    let mut log = LogStore::new(Arc::clone(&kv));
    let member = Member { peer_address: None, store_id: kv.store_id() };
    let membership = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, member)]));
    let payloads = [
        EntryPayload::Membership(membership),
        EntryPayload::Normal(register(1)),
        EntryPayload::Normal(create(5, "flights")),
    ];
    let entries = (0..)
        .zip(payloads)
        .map(|(index, payload)| Entry { log_id: LogId::new(CommittedLeaderId::new(1, 1), index), payload });
    log.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    log.blocking_append(entries.collect::<Vec<_>>()).await.unwrap();
    let quorum = RaftQuorum::start(new_cluster(1), kv, Arc::new(NoPeers)).await.unwrap();
    assert!(image(&quorum).topic("flights").is_some());
    assert_eq!(
        image(&quorum).cluster_id,
        Some(cluster_id(1)),
        "the first start was cut short before it had bootstrapped the cluster"
    );
    quorum.shutdown().await;
}

/// A sole voter becomes the leader although its store has an uncommitted vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_sole_voter_elects_itself() {
    let directory = tempfile::tempdir().unwrap();
    start_alone(&directory, new_cluster(1)).await.shutdown().await;
    let kv = open(&directory, 1);
    LogStore::new(Arc::clone(&kv)).save_vote(&Vote::new(7, 1)).await.unwrap();
    let quorum = RaftQuorum::start(new_cluster(1), kv, Arc::new(NoPeers)).await.unwrap();
    assert!(quorum.metrics().term > 7);
    done(&quorum, register(1)).await;
    quorum.shutdown().await;
}

/// A damaged store fails the start with an error that names the damage. It neither panics nor creates an empty cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_store_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    start_alone(&directory, new_cluster(1)).await.shutdown().await;
    for damage in [b"\x02{}".as_slice(), b"", b"\x01nonsense"] {
        let kv = open(&directory, 1);
        let good = kv.vote().unwrap().unwrap();
        kv.save_vote(damage).unwrap();
        let error = RaftQuorum::start(new_cluster(1), Arc::clone(&kv), Arc::new(NoPeers)).await.unwrap_err();
        assert!(matches!(&error, QuorumError::Start(reason) if reason.contains("the vote")), "{error}");
        // A failed start has closed the store, although `kv` still exists.
        let kv = open(&directory, 1);
        kv.save_vote(&good).unwrap();
        kv.close();
    }
    start_alone(&directory, new_cluster(1)).await.shutdown().await;
}
