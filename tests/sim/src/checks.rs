//! The checks that apply to the whole cluster. Each workload checks its own guarantees in addition.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tidegate_cluster::{Gateway, Limit, LimitKind, MetadataImage, NodeState, PartitionState, ProduceOptions, Topic};
use tidegate_storage::io::{Crash, read_small};
use tidegate_types::{NodeId, Offset, Outcome, PartitionIndex, StoredBatches};
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::client::{self, Record, live_offsets, new_record};
use crate::faults::FaultKind;
use crate::node::Machine;
use crate::os;
use crate::world::world;

/// How long the cluster and the workloads may take to recover after the faults have ended.
pub const RECOVERY_MAX: Duration = Duration::from_secs(150);

/// The topic on which availability is measured. It has one partition for each node.
pub const PROBE_TOPIC: &str = "probe";

/// Whether the topic is configured so that faults may lose its records or take it offline.
pub fn may_lose_records(topic: &Topic) -> bool {
    topic.name.as_str().starts_with("scratch")
}

/// Checks during the whole run that all nodes go through the same metadata, and that it changes only in valid ways.
pub async fn watch_metadata() {
    let mut versions = BTreeMap::new();
    loop {
        sleep(Duration::from_millis(25)).await;
        for gateway in world().gateways() {
            let node = gateway.node_id();
            let published = gateway.metadata();
            let version = published.version;
            if versions.insert(node, version) == Some(version) {
                continue;
            }

            let mut history = world().history.lock();
            if let Some((_, before)) = history.last_key_value().filter(|(newest, _)| **newest < version) {
                check_change(version, before, &published.image);
            }
            let known = history.entry(version).or_insert_with(|| published.image.clone());
            assert!(*known == published.image, "node {node} has different metadata at version {version}");
        }
    }
}

fn check_change(version: u64, before: &MetadataImage, after: &MetadataImage) {
    for (topic, index, new) in after.partitions() {
        let name = &topic.name;
        let old = before.topic_by_id(topic.id).and_then(|topic| topic.partition(index));
        if old == Some(new) {
            continue;
        }

        tracing::debug!("version {version}: {name}-{index} {}", describe(new));
        let Some(old) = old else { continue };
        assert!(new.leader_epoch >= old.leader_epoch, "the leader epoch of {name}-{index} went back");
        let has_new_leader = new.leader.is_some() && new.leader != old.leader;
        assert!(!has_new_leader || new.leader_epoch > old.leader_epoch, "{name}-{index} has two leaders in one epoch");
    }
}

fn describe(state: &PartitionState) -> String {
    let PartitionState { leader, leader_epoch, replicas, in_sync, eligible, election, .. } = state;
    let ids = |nodes: &[NodeId]| Vec::from_iter(nodes.iter().map(|node| node.get()));
    format!(
        "leader={:?} epoch={leader_epoch} replicas={:?} in_sync={:?} eligible={:?} unconfirmed={} risks={:?} reports={:?}",
        ids(leader.as_slice()),
        ids(replicas),
        ids(in_sync),
        ids(eligible),
        election.is_unconfirmed,
        election.loss_risks,
        election.reports,
    )
}

/// Checks that every partition of the probe topic keeps accepting writes while one node has a fault.
pub async fn stays_available(kind: FaultKind, faulty: NodeId) {
    let outage_max = Duration::from_secs(match kind {
        FaultKind::Kill | FaultKind::LostFiles => 5,
        FaultKind::StalledDisk | FaultKind::FullDisk => 20,
        FaultKind::PowerCut | FaultKind::Pause | FaultKind::Isolate => 8,
        _ => 12,
    });
    let write = async |partition| loop {
        let node = world().random_node();
        let produce = |gateway: &'static Gateway| async move {
            let options = ProduceOptions { partition: Some(PartitionIndex::new(partition)), ..Default::default() };
            let mut produce = gateway.produce(&*gateway.topic(PROBE_TOPIC)?, options)?;
            produce.push(&new_record(None, Some(b"probe")))?;
            Ok(produce.submit()?.wait(Duration::from_secs(1)).await?)
        };
        if node != faulty
            && let Ok(mut response) = client::request_to(node, "probe", produce).await
        {
            let offset = response.partitions.remove(0).receipt.unwrap().last_offset;
            tokio::task::spawn_local(check_not_stale(faulty, PartitionIndex::new(partition), offset));
            return;
        }
    };
    let probe = async |partition| loop {
        let is_written = timeout(outage_max, write(partition)).await.is_ok();
        assert!(
            is_written,
            "{PROBE_TOPIC}-{partition} accepted no write for {outage_max:?} during {kind:?} on node {faulty}"
        );
        sleep(Duration::from_secs(1)).await;
    };
    join_all((0..world().plan.nodes as u32).map(probe)).await;
}

/// A node with a fault may reject a read, but must not report that the probe topic ends before an acknowledged record.
async fn check_not_stale(node: NodeId, partition: PartitionIndex, acknowledged: Offset) {
    let read = |gateway: &'static Gateway| async move {
        Ok(gateway.offsets(&*gateway.topic(PROBE_TOPIC)?, partition, None).await?)
    };
    if let Ok(offsets) = client::request_to(node, "read probe", read).await {
        assert!(offsets.latest > acknowledged, "node {node} reports a stale end of {PROBE_TOPIC}-{partition}");
    }
}

/// Checks that a value that was just acknowledged would survive a power failure on `min.insync.replicas` machines.
pub fn check_synced(partition: &str, value: &[u8]) {
    let plan = &world().plan;
    let has_copy = |machine: &&Machine| {
        let disk = machine.disk().after(Crash::LoseAll);
        let contains =
            |path: &PathBuf| memchr::memmem::find(&read_small(&disk.files, path).unwrap().unwrap(), value).is_some();
        let may_be_destroyed =
            machine.id == plan.unreliable_node && plan.faults.iter().any(|it| it.kind.destroys_data());
        may_be_destroyed || [partition, "journal"].iter().any(|directory| disk.paths(directory).iter().any(contains))
    };

    let needed = plan.nodes.min(2) as usize;
    let copies = world().machines.iter().filter(has_copy).take(needed).count();
    assert_eq!(copies, needed, "{partition}: an acknowledged record is synced on too few disks");
}

/// Waits until `check` passes, and fails the run if that takes longer than [`RECOVERY_MAX`].
pub async fn eventually(check: impl Fn() -> Result<(), String>) {
    let start = os::now();
    while let Err(problem) = check() {
        let waited = os::now() - start;
        assert!(waited < RECOVERY_MAX, "no recovery: {problem}");
        sleep(Duration::from_millis(200) + waited / 20).await;
    }
}

pub async fn until_healthy() {
    let start = os::now();
    eventually(|| {
        // The workloads can saturate the slowest disks, and a follower on such a disk never reaches the high watermark.
        if os::now() - start > RECOVERY_MAX / 3 {
            world().machines.iter().for_each(|machine| machine.disk().speed_up());
        }
        is_healthy()
    })
    .await;
    info!("the cluster is healthy");
}

pub fn is_healthy() -> Result<(), String> {
    let image = world().metadata();
    for machine in world().in_service() {
        let id = machine.id;
        let gateway = machine.gateway().ok_or_else(|| format!("node {id} has not started"))?;
        let cluster = gateway.describe_cluster();
        if let Some(fault) = cluster.health.faults.first() {
            return Err(format!("node {id} reports {fault:?}"));
        }
        if gateway.is_draining()
            || !gateway.readiness().is_online
            || image.nodes.get(&id).is_none_or(|node| node.state != NodeState::Online)
        {
            return Err(format!("node {id} is not online"));
        }
        if (cluster.voters.len() as u64) < world().plan.voters {
            return Err(format!("the voters are only {:?}", cluster.voters));
        }
    }

    let lags =
        |state: &PartitionState| state.leader.is_none() || state.in_sync != state.replicas || state.moving.is_some();
    match image.partitions().find(|(.., state)| lags(state)) {
        Some((topic, index, state)) => Err(format!("{}-{index} has {}", topic.name, describe(state))),
        None => Ok(()),
    }
}

/// Whether all requests have ended and have released their memory.
pub fn is_idle() -> Result<(), String> {
    for machine in world().in_service() {
        let id = machine.id;
        let gateway = machine.gateway().ok_or_else(|| format!("node {id} has not started"))?;
        if machine.process().is_some_and(|process| !process.requests.is_empty()) {
            return Err(format!("a request on node {id} has not ended"));
        }

        // These limits count state that outlives a request.
        let kinds = LimitKind::ALL.iter().filter(|kind| !matches!(kind, LimitKind::Queues | LimitKind::StateIndexes));
        let _runtime = machine.process().map(|process| process.runtime().enter());
        let mut limits = kinds.map(|kind| gateway.limit(*kind).whole().clone()).chain(Limit::all_with_metrics());
        if let Some(limit) = limits.find(|limit| limit.used() > 0) {
            return Err(format!("node {id} still uses {} of the limit {:?}", limit.used(), limit.kind()));
        }
    }
    Ok(())
}

/// Whether the replicas of each partition have the same records in their segment files.
pub fn replicas_are_equal() -> Result<(), String> {
    for (topic, index, state) in world().metadata().partitions() {
        let name = format!("{}-{index}", topic.name);
        let leader = state.leader.ok_or_else(|| format!("{name} has no leader"))?;
        let expected = stored_records(leader, &name)?;
        for follower in state.replicas.iter().filter(|node| **node != leader) {
            if let Some(offset) = first_difference(topic, &expected, &stored_records(*follower, &name)?) {
                return Err(format!("{name} differs between nodes {leader} and {follower} at offset {offset}"));
            }
        }
    }
    Ok(())
}

struct StoredLog {
    start: u64,
    end: u64,
    records: BTreeMap<u64, Record>,
}

/// Compares the leader's log `a` with a follower's log `b`.
fn first_difference(topic: &Topic, a: &StoredLog, b: &StoredLog) -> Option<u64> {
    let is_compacted = topic.config.cleanup_policy.compact;
    let differs = |offset: &u64| match (a.records.get(offset), b.records.get(offset)) {
        (Some(a), Some(b)) => a != b,
        (None, None) => false,
        _ => !is_compacted || *offset >= a.end.min(b.end),
    };
    let different = (a.start..a.end.max(b.end)).find(differs);

    // Replicas compact independently, but must agree on the result.
    different.or_else(|| {
        live_offsets(a.records.values())
            .symmetric_difference(&live_offsets(b.records.values()))
            .copied()
            .find(|_| is_compacted)
    })
}

fn stored_records(node: NodeId, directory: &str) -> Result<StoredLog, String> {
    let disk = world().machine(node).disk();
    let mut log = StoredLog { start: u64::MAX, end: 0, records: BTreeMap::new() };
    let mut open_transactions = BTreeMap::<i64, Vec<u64>>::new();
    for path in disk.paths(directory).iter().filter(|path| path.extension().is_some_and(|it| it == "log")) {
        let base_offset = path.file_stem().unwrap().to_str().unwrap().parse().unwrap();
        log.start = log.start.min(base_offset);
        log.end = base_offset;

        // An active segment can end in preallocated zeros.
        let bytes = Bytes::from(read_small(&disk.files, path).unwrap().unwrap());
        for batch in StoredBatches::new(bytes).map_while(Result::ok) {
            if batch.verify().is_ok() && batch.header.first_offset().get() < log.end + 1_000_000 {
                log.end = batch.header.last_offset().get() + 1;
                let records = client::decode(batch.bytes(), 0);

                // Aborted records are left out, because each replica's compaction removes them at a different time.
                let open = open_transactions.entry(batch.header.producer_id).or_default();
                match batch.outcome() {
                    Some(Outcome::Abort) => open.drain(..).for_each(|offset| _ = log.records.remove(&offset)),
                    Some(Outcome::Commit) => open.clear(),
                    None if batch.header.is_transactional() => open.extend(records.iter().map(|it| it.offset)),
                    None => {}
                }
                log.records.extend(records.into_iter().map(|record| (record.offset, record)));
            }
        }
    }
    if log.start == u64::MAX {
        return Err(format!("node {node} has no segment of {directory}"));
    }

    // A segment can still contain records from before the log start offset.
    let checkpoint = read_small(&disk.files, "/data/log-start-offset-checkpoint".as_ref()).unwrap().unwrap_or_default();
    let entries = std::str::from_utf8(&checkpoint).unwrap().lines().filter_map(|line| line.rsplit_once(' '));
    for (_, start) in entries.filter(|(partition, _)| partition.replace(' ', "-") == directory) {
        log.start = log.start.max(start.parse().unwrap());
    }
    Ok(log)
}
