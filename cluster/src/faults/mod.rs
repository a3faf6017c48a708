//! Tracks the faults that the health report lists: this node's faults, and partition faults visible in the metadata.
//!
//! ```text
//!   opening a log ──┐                              ┌──> the node's heartbeats, and from there the health on all nodes
//!   partition tasks ┼─ raise, clear ──> Faults ────┤
//!   compaction ─────┘                     ^        └──> metrics, set once a second
//!   disk, links, metadata ────────────────┘
//! ```
//!
//! A fault is recorded before the failed request returns, so a client that gets an error can look up its cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tidegate_model::metadata::election::ElectionDecision;
use tidegate_model::metadata::image::{MetadataImage, PartitionState};
use tidegate_model::metadata::name_nodes;
use tidegate_types::{Clock, NodeId, PartitionIndex, Timestamp, TopicId, TopicPartition};

/// The kinds of health problem that are reported to operators, ordered from most to least severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// The node serves no requests, because the metadata quorum has not renewed its lease (its permission to serve
    /// clients).
    NodeLeaseExpired,
    /// Two nodes have different metadata at the same metadata version.
    MetadataDiffers,
    /// The node cannot reach a controller, so no leaders are elected and the other nodes' health is unknown.
    NoController,
    /// Another node does not respond but is not fenced yet, so its partitions are waiting for it.
    NodeUnresponsive,
    /// The partition's log could not be opened: it can be neither read nor written.
    PartitionOffline,
    /// The partition has no leader, because none of the replicas that are eligible to lead it is online. It can be
    /// neither read nor written.
    NoLeader,
    /// A write or a sync has failed: the partition can be read, but accepts no records.
    PartitionReadOnly,
    /// The partition has too few in-sync replicas to accept writes with `acks=all`.
    NotEnoughReplicas,
    /// A follower holds acknowledged records that its leader lacks. The follower keeps them and stops replicating.
    ReplicaDiverged,
    /// A replica's files are damaged. It is re-replicated as soon as another replica is in sync.
    ReplicaDamaged,
    /// The node cannot reach another node, although that node can reach the controller.
    PeerUnreachable,
    /// A disk write for a replicated partition has not finished within `replica.lag.time.max.ms`.
    DiskStalled,
    /// The node's disk is full, so none of its partitions accepts records.
    DiskFull,
    /// A follower is out of sync and copies nothing, although its leader is online.
    ReplicaStalled,
    /// One of the node's resource limits has kept work waiting for at least 30 s.
    LimitExhausted,
    /// The partition cannot be compacted. It can still be read and written.
    CompactionFailed,
    /// A fault kind that only a newer release knows.
    #[serde(other)]
    Unknown,
}

impl FaultKind {
    /// The fault kind's stable name in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NodeLeaseExpired => "node-lease-expired",
            Self::MetadataDiffers => "metadata-differs",
            Self::NoController => "no-controller",
            Self::NodeUnresponsive => "node-unresponsive",
            Self::PartitionOffline => "partition-offline",
            Self::NoLeader => "no-leader",
            Self::PartitionReadOnly => "partition-read-only",
            Self::NotEnoughReplicas => "not-enough-replicas",
            Self::ReplicaDiverged => "replica-diverged",
            Self::ReplicaDamaged => "replica-damaged",
            Self::PeerUnreachable => "peer-unreachable",
            Self::DiskStalled => "disk-stalled",
            Self::DiskFull => "disk-full",
            Self::ReplicaStalled => "replica-stalled",
            Self::LimitExhausted => "limit-exhausted",
            Self::CompactionFailed => "compaction-failed",
            Self::Unknown => "unknown",
        }
    }

    /// What an operator can do about the fault.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::NodeLeaseExpired => {
                "use another node; check this node's network, and that a majority of the voters is running"
            }
            Self::MetadataDiffers => {
                "copy all data directories first, because the node that differs may be the only one with the latest changes; see the guide on clusters"
            }
            Self::NoController => "check that a majority of the voters is running, with working disks and network",
            Self::NodeUnresponsive => {
                "check that node and its network; the controller will fence it, and other replicas will take over"
            }
            Self::PartitionOffline => {
                "repair the file that the detail names (for a damaged log, run `tidegate log repair` on the stopped node); a running node retries every 30 seconds"
            }
            Self::NoLeader => {
                "start the nodes that the detail names; if they cannot return, `tidegate partition elect TOPIC PARTITION --unclean` elects a leader anyway and loses the missing records"
            }
            Self::NotEnoughReplicas => {
                "start the nodes that are down; writes with acks=all are accepted once enough replicas are in sync"
            }
            Self::ReplicaDiverged => {
                "copy the partition's directory on that node if you need its records; `tidegate partition elect TOPIC PARTITION --unclean` removes them"
            }
            Self::ReplicaDamaged => {
                "check the disk and the kernel's log; the log is re-replicated once another replica is in sync"
            }
            Self::PeerUnreachable => {
                "check the network between the two nodes; the controller fences one of them until they reach each other"
            }
            Self::PartitionReadOnly => {
                "check the disk and the kernel's log; the node copies the partition's last segment, and then accepts records again"
            }
            Self::DiskStalled => {
                "check the disk and the kernel's log; the replica catches up when the write has finished"
            }
            Self::DiskFull => {
                "free space on the disk: lower retention, trim or delete topics, or grow the disk; writes then resume automatically"
            }
            Self::ReplicaStalled => {
                "check the network to the partition's leader, and the logs of both nodes; if they show no cause, restart this node"
            }
            Self::LimitExhausted => {
                "`tidegate quota usage` shows who is using the resource; look for a slow disk, a slow follower, or clients that do not read"
            }
            Self::CompactionFailed => "check the files with `tidegate log verify`, then restart the node",
            Self::Unknown => "request the health report from that node, because it runs a newer release",
        }
    }
}

/// A problem that the health report shows to operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// The node that has the problem; `None` for a problem found in the cluster metadata, such as a partition without a
    /// leader.
    pub node: Option<NodeId>,
    /// The affected partition; `None` if the whole node is affected.
    pub partition: Option<TopicPartition>,
    /// When the fault was found.
    pub since: Timestamp,
    /// A description of the cause, including the path of any affected file.
    pub detail: String,
}

/// The current health problems of the cluster or of one topic, such as offline partitions and full disks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// The health problems, most severe first. At most [`FAULTS_SHOWN`] are listed.
    pub faults: Vec<Fault>,
    /// The total number of health problems, including those that did not fit into `faults`.
    pub fault_count: usize,
}

impl Health {
    /// Builds a health report that lists the most severe of the given problems. `unlisted` is the number of further
    /// problems, which is added to the report's total.
    pub(crate) fn of(mut faults: Vec<Fault>, unlisted: usize) -> Self {
        faults.sort_by(|a, b| (a.kind, &a.partition, a.node).cmp(&(b.kind, &b.partition, b.node)));
        let fault_count = faults.len().saturating_add(unlisted);
        faults.truncate(FAULTS_SHOWN);
        Self { faults, fault_count }
    }

    /// Whether there are no faults.
    pub fn is_healthy(&self) -> bool {
        self.fault_count == 0
    }
}

/// The maximum number of faults that [`Health`] lists.
pub const FAULTS_SHOWN: usize = 100;

/// Whether a partition can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Availability {
    /// The partition can be read and written.
    Online,
    /// The partition can be read, but accepts no records.
    ReadOnly,
    /// The partition can be neither read nor written.
    Offline,
}

impl Availability {
    /// The availability state's stable name in the API and in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::ReadOnly => "read-only",
            Self::Offline => "offline",
        }
    }
}

#[derive(Debug)]
struct Entry {
    partition: TopicPartition,
    since: Timestamp,
    detail: String,
}

#[derive(Debug, Default)]
struct State {
    partitions: BTreeMap<(FaultKind, TopicId, PartitionIndex), Entry>,
    /// The health problems that affect the whole node, such as a full disk.
    node: BTreeMap<FaultKind, NodeEntry>,
}

#[derive(Debug)]
struct NodeEntry {
    since: Timestamp,
    cause: String,
}

/// Tracks this node's current health problems (faults), such as failed logs and a full disk.
#[derive(Debug)]
pub(crate) struct Faults {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

impl Faults {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { clock, state: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Creates the handle with which one partition reports and clears its health problems.
    pub(crate) fn reporter(self: &Arc<Self>, topic: TopicId, partition: TopicPartition) -> Reporter {
        Reporter { faults: Arc::clone(self), topic, partition }
    }

    /// Removes a deleted topic's problems from the health report.
    pub(crate) fn forget(&self, topic: TopicId) {
        self.lock().partitions.retain(|(_, id, _), _| *id != topic);
    }

    /// Clears one kind of health problem from all partitions except the given ones. Returns how many partitions still
    /// have it.
    pub(crate) fn retain(&self, kind: FaultKind, partitions: &BTreeSet<(TopicId, PartitionIndex)>) -> usize {
        let mut state = self.lock();
        state.partitions.retain(|(of, topic, partition), _| *of != kind || partitions.contains(&(*topic, *partition)));
        state.partitions.keys().filter(|(of, ..)| *of == kind).count()
    }

    /// Whether a partition currently has this kind of health problem.
    pub(crate) fn has(&self, kind: FaultKind, topic: TopicId, partition: PartitionIndex) -> bool {
        self.lock().partitions.contains_key(&(kind, topic, partition))
    }

    /// Whether any partition has a health problem of a kind for which `is_wanted` returns true.
    pub(crate) fn has_any(&self, is_wanted: impl Fn(FaultKind) -> bool) -> bool {
        self.lock().partitions.keys().any(|(kind, ..)| is_wanted(*kind))
    }

    /// The partitions that currently have this kind of health problem.
    pub(crate) fn partitions_with(&self, kind: FaultKind) -> Vec<(TopicId, PartitionIndex)> {
        self.lock()
            .partitions
            .keys()
            .filter(|(of, ..)| *of == kind)
            .map(|(_, topic, partition)| (*topic, *partition))
            .collect()
    }

    /// Reports a node-wide health problem, such as a full disk, or clears it if `cause` is `None`.
    pub(crate) fn set(&self, kind: FaultKind, cause: Option<String>) {
        let faults = &mut self.lock().node;
        let since = faults.remove(&kind).map(|entry| entry.since);
        faults
            .extend(cause.map(|cause| (kind, NodeEntry { since: since.unwrap_or_else(|| self.clock.wall()), cause })));
    }

    /// Updates the health report with the partitions that have no leader or too few in-sync replicas in the metadata
    /// `image`.
    pub(crate) fn set_shown_by(&self, image: &MetadataImage) {
        let now = self.clock.wall();
        let mut state = self.lock();
        let before: BTreeMap<_, _> =
            state.partitions.extract_if(.., |(kind, ..), _| is_shown_by_metadata(*kind)).collect();

        for (topic, index, of) in image.partitions() {
            let needed = of.in_sync_min(&topic.config);
            let (kind, detail) = match (of.leader, of.in_sync.len()) {
                (None, _) => (FaultKind::NoLeader, why_no_leader(of)),
                (_, in_sync) if in_sync < needed => {
                    (FaultKind::NotEnoughReplicas, format!("replicas in sync: {in_sync}, needed: {needed}"))
                }
                _ => continue,
            };
            let key = (kind, topic.id, index);
            let since = before.get(&key).map_or(now, |entry| entry.since);
            state.partitions.insert(
                key,
                Entry { partition: TopicPartition { topic: topic.name.clone(), partition: index }, since, detail },
            );
        }
    }

    /// Whether a partition that has a leader is online, read-only or offline, judging by its reported health problems.
    pub(crate) fn availability(&self, topic: TopicId, partition: PartitionIndex) -> Availability {
        if self.has(FaultKind::PartitionOffline, topic, partition) {
            Availability::Offline
        } else if self.has(FaultKind::PartitionReadOnly, topic, partition) {
            Availability::ReadOnly
        } else {
            Availability::Online
        }
    }

    /// Lists the health problems of this node (`me`) and of the topics that exist in the metadata `image`.
    pub(crate) fn list(&self, image: &MetadataImage, me: NodeId) -> Vec<Fault> {
        let state = self.lock();
        // Compaction may report a fault of a topic that was deleted meanwhile.
        let exists = |id: TopicId, entry: &Entry| {
            image.topic(entry.partition.topic.as_str()).is_some_and(|topic| topic.id == id)
        };
        let of_partitions =
            state.partitions.iter().filter(|((_, id, _), entry)| exists(*id, entry)).map(|((kind, ..), entry)| Fault {
                kind: *kind,
                node: Some(me).filter(|_| !is_shown_by_metadata(*kind)),
                partition: Some(entry.partition.clone()),
                since: entry.since,
                detail: entry.detail.clone(),
            });
        let of_node = state.node.iter().map(|(kind, NodeEntry { since, cause })| Fault {
            kind: *kind,
            node: Some(me),
            partition: None,
            since: *since,
            detail: cause.clone(),
        });
        of_partitions.chain(of_node).collect()
    }

    /// The numbers of partitions in `image` that are online, read-only and offline, in this order.
    pub(crate) fn count(&self, image: &MetadataImage) -> [(Availability, usize); 3] {
        let topics = || image.topics.values();
        let all: usize = topics().map(|topic| topic.partitions.len()).sum();
        let leaderless =
            topics().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader.is_none()).count();
        let ids: BTreeSet<_> = topics().map(|topic| topic.id).collect();
        let state = self.lock();
        let with = |kind| state.partitions.keys().filter(|(of, topic, _)| *of == kind && ids.contains(topic)).count();
        let offline = leaderless + with(FaultKind::PartitionOffline);
        let read_only = with(FaultKind::PartitionReadOnly);
        let online = all.saturating_sub(offline + read_only);
        [(Availability::Online, online), (Availability::ReadOnly, read_only), (Availability::Offline, offline)]
    }
}

fn is_shown_by_metadata(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::NoLeader | FaultKind::NotEnoughReplicas)
}

fn why_no_leader(partition: &PartitionState) -> String {
    // A replica that has not restarted can be elected without a report from a second replica.
    let mut awaited = partition.eligible.clone();
    awaited.retain(|node| !partition.election.loss_risks.contains_key(node));
    if awaited.is_empty() {
        awaited = match partition.election.decide(&partition.replicas, &partition.eligible) {
            ElectionDecision::Awaits(nodes) => nodes,
            ElectionDecision::Complete(node) | ElectionDecision::Best(node) => vec![node],
            ElectionDecision::Gone => Vec::new(),
        };
    }
    if awaited.is_empty() {
        "no replica has all records".to_owned()
    } else {
        format!("the leader election waits for {}", name_nodes(&awaited))
    }
}

/// The handle with which one partition reports its health problems, such as a failed disk write.
#[derive(Debug, Clone)]
pub(crate) struct Reporter {
    faults: Arc<Faults>,
    topic: TopicId,
    partition: TopicPartition,
}

impl Reporter {
    /// Reports a health problem of the partition. If this kind of problem is already reported, only its `detail` is
    /// updated. Returns whether anything changed.
    pub(crate) fn raise(&self, kind: FaultKind, detail: String) -> bool {
        let since = self.faults.clock.wall();
        let mut state = self.faults.lock();
        let key = (kind, self.topic, self.partition.partition);
        let entry = state.partitions.entry(key).or_insert_with(|| Entry {
            partition: self.partition.clone(),
            since,
            detail: String::new(),
        });
        let is_new = entry.detail != detail;
        entry.detail = detail;
        is_new
    }

    /// Whether this kind of health problem is reported for the partition.
    pub(crate) fn has(&self, kind: FaultKind) -> bool {
        self.faults.has(kind, self.topic, self.partition.partition)
    }

    /// Marks one kind of health problem as resolved for this partition.
    pub(crate) fn clear(&self, kind: FaultKind) {
        self.faults.lock().partitions.remove(&(kind, self.topic, self.partition.partition));
    }

    /// Marks all of the partition's health problems as resolved.
    pub(crate) fn clear_all(&self) {
        let partitions = &mut self.faults.lock().partitions;
        partitions.retain(|(_, topic, partition), _| (*topic, *partition) != (self.topic, self.partition.partition));
    }

    /// Whether the disk of the node has no space for records.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.faults.lock().node.contains_key(&FaultKind::DiskFull)
    }
}

#[cfg(test)]
mod tests;
