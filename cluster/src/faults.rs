//! The faults of a node: of its partitions, and of its disk.
//!
//! ```text
//!   opening a log ──┐                              ┌──> GET /v1/cluster, /v1/topics/{topic}, /readyz?verbose
//!   partition tasks ┼─ raise, clear ──> Faults ────┤
//!   compaction ─────┘                     ^        └──> metrics, set once a second
//!   free disk space ──────────────────────┘
//! ```
//!
//! A fault is reported before the failed call is answered, so that a client that gets an error can read its cause here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tidegate_types::{Clock, PartitionIndex, Timestamp, TopicId, TopicPartition};

use crate::metadata::image::MetadataImage;

/// A kind of fault, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The partition's log could not be opened: it can be neither read nor written.
    PartitionOffline,
    /// No replica that can be elected is online: the partition can be neither read nor written.
    NoLeader,
    /// A write or a sync has failed: the partition can be read, but accepts no records.
    PartitionReadOnly,
    /// A write to a replicated partition does not finish.
    DiskStalled,
    /// The disk has no space for records: no partition accepts any.
    DiskFull,
    /// The partition cannot be compacted. It can still be read and written.
    CompactionFailed,
}

impl FaultKind {
    /// The name in the API. It never changes.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::PartitionOffline => "partition-offline",
            Self::NoLeader => "no-leader",
            Self::PartitionReadOnly => "partition-read-only",
            Self::DiskStalled => "disk-stalled",
            Self::DiskFull => "disk-full",
            Self::CompactionFailed => "compaction-failed",
        }
    }

    /// What an operator can do about the fault.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::PartitionOffline => {
                "repair the file that the detail names (for a damaged log, run `tidegate log repair` on the stopped node); a running node retries every 30 seconds"
            }
            Self::NoLeader => "start a node with all records; if none can return, an unclean election goes on without the missing records",
            Self::PartitionReadOnly => {
                "check the disk and the kernel's log; the node copies the partition's last segment, and then accepts records again"
            }
            Self::DiskStalled => "check the disk and the kernel's log; the replica catches up when the write has finished",
            Self::DiskFull => {
                "free space on the disk: lower retention, trim or delete topics, or grow the disk; records are taken again by themselves"
            }
            Self::CompactionFailed => "check the files with `tidegate log verify`, then restart the node",
        }
    }
}

/// One fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The affected partition; `None` if the whole node is affected.
    pub partition: Option<TopicPartition>,
    /// When the fault was found.
    pub since: Timestamp,
    /// The cause, with the path of the file.
    pub detail: String,
}

/// The faults of a node, or of one topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// The faults, the worst first, at most [`FAULTS_SHOWN`].
    pub faults: Vec<Fault>,
    /// The number of all faults, including those that are not listed.
    pub fault_count: usize,
}

impl Health {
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
    /// It can be read and written.
    Online,
    /// It can be read, but accepts no records.
    ReadOnly,
    /// It can be neither read nor written.
    Offline,
}

impl Availability {
    /// The name in the API and in metrics. It never changes.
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
    /// When the disk was first found full, and the cause.
    disk_full: Option<(Timestamp, String)>,
}

/// All faults of this node.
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
        // Code that holds this lock never panics half-way through a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the reporter of one partition.
    pub(crate) fn reporter(self: &Arc<Self>, topic: TopicId, partition: TopicPartition) -> Reporter {
        Reporter { faults: Arc::clone(self), topic, partition }
    }

    /// Removes the faults of a deleted topic.
    pub(crate) fn forget(&self, topic: TopicId) {
        self.lock().partitions.retain(|(_, id, _), _| *id != topic);
    }

    /// Removes the faults of this kind, except those of the given partitions. Returns how many are left.
    pub(crate) fn retain(&self, kind: FaultKind, partitions: &BTreeSet<(TopicId, PartitionIndex)>) -> usize {
        let mut state = self.lock();
        state.partitions.retain(|(of, topic, partition), _| *of != kind || partitions.contains(&(*topic, *partition)));
        state.partitions.keys().filter(|(of, ..)| *of == kind).count()
    }

    /// Whether a partition has a fault of this kind.
    pub(crate) fn has(&self, kind: FaultKind, topic: TopicId, partition: PartitionIndex) -> bool {
        self.lock().partitions.contains_key(&(kind, topic, partition))
    }

    /// Sets why the disk has no space for records; `None` if it has space.
    pub(crate) fn set_disk_full(&self, cause: Option<String>) {
        let full = &mut self.lock().disk_full;
        *full = cause.map(|cause| (full.as_ref().map_or_else(|| self.clock.wall(), |(since, _)| *since), cause));
    }

    /// Sets the partitions without a leader to those of `image`.
    pub(crate) fn set_leaderless(&self, image: &MetadataImage) {
        let leaderless = Vec::from_iter(image.partitions().filter(|(.., state)| state.leader.is_none()));
        self.retain(FaultKind::NoLeader, &leaderless.iter().map(|(topic, index, _)| (topic.id, *index)).collect());
        let (since, mut state) = (self.clock.wall(), self.lock());
        for (topic, index, of) in leaderless {
            let nodes = Vec::from_iter(of.eligible.iter().map(ToString::to_string)).join(", ");
            let detail =
                if nodes.is_empty() { "no replica has all records".to_owned() } else { format!("nodes with all records: {nodes}") };
            let new = || Entry { partition: TopicPartition { topic: topic.name.clone(), partition: index }, since, detail: String::new() };
            state.partitions.entry((FaultKind::NoLeader, topic.id, index)).or_insert_with(new).detail = detail;
        }
    }

    /// Whether a partition that has a leader can be used.
    pub(crate) fn availability(&self, topic: TopicId, partition: PartitionIndex) -> Availability {
        if self.has(FaultKind::PartitionOffline, topic, partition) {
            Availability::Offline
        } else if self.has(FaultKind::PartitionReadOnly, topic, partition) {
            Availability::ReadOnly
        } else {
            Availability::Online
        }
    }

    /// The faults of the topics in `image` and of the disk. With `only`, the faults of the other topics are left out.
    pub(crate) fn health(&self, image: &MetadataImage, only: Option<TopicId>) -> Health {
        let state = self.lock();
        // Compaction may report a fault of a topic that was deleted meanwhile.
        let exists = |id: TopicId, entry: &Entry| image.topic(entry.partition.topic.as_str()).is_some_and(|topic| topic.id == id);
        let concerned = state.partitions.iter().filter(|((_, id, _), entry)| only.is_none_or(|only| only == *id) && exists(*id, entry));
        let of_partition = |((kind, ..), entry): (&(FaultKind, TopicId, PartitionIndex), &Entry)| Fault {
            kind: *kind,
            partition: Some(entry.partition.clone()),
            since: entry.since,
            detail: entry.detail.clone(),
        };
        let of_disk = state.disk_full.iter().map(|(since, cause)| Fault {
            kind: FaultKind::DiskFull,
            partition: None,
            since: *since,
            detail: cause.clone(),
        });
        let mut faults: Vec<_> = concerned.map(of_partition).chain(of_disk).collect();
        drop(state);
        faults.sort_by(|a, b| a.kind.cmp(&b.kind).then_with(|| a.partition.cmp(&b.partition)));
        let fault_count = faults.len();
        faults.truncate(FAULTS_SHOWN);
        Health { faults, fault_count }
    }

    /// The numbers of partitions in `image` that are online, read-only and offline, in this order.
    pub(crate) fn count(&self, image: &MetadataImage) -> [(Availability, usize); 3] {
        let topics = || image.topics.values();
        let all: usize = topics().map(|topic| topic.partitions.len()).sum();
        let leaderless = topics().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader.is_none()).count();
        let ids: BTreeSet<_> = topics().map(|topic| topic.id).collect();
        let state = self.lock();
        let with = |kind| state.partitions.keys().filter(|(of, topic, _)| *of == kind && ids.contains(topic)).count();
        let (offline, read_only) = (leaderless + with(FaultKind::PartitionOffline), with(FaultKind::PartitionReadOnly));
        let online = all.saturating_sub(offline + read_only);
        [(Availability::Online, online), (Availability::ReadOnly, read_only), (Availability::Offline, offline)]
    }
}

/// Reports the faults of one partition.
#[derive(Debug, Clone)]
pub(crate) struct Reporter {
    faults: Arc<Faults>,
    topic: TopicId,
    partition: TopicPartition,
}

impl Reporter {
    /// Adds a fault to the partition. A known fault keeps its start time. Returns whether anything has changed.
    pub(crate) fn raise(&self, kind: FaultKind, detail: String) -> bool {
        let since = self.faults.clock.wall();
        let mut state = self.faults.lock();
        let key = (kind, self.topic, self.partition.partition);
        let entry =
            state.partitions.entry(key).or_insert_with(|| Entry { partition: self.partition.clone(), since, detail: String::new() });
        let is_new = entry.detail != detail;
        entry.detail = detail;
        is_new
    }

    /// Removes a fault from the partition.
    pub(crate) fn clear(&self, kind: FaultKind) {
        self.faults.lock().partitions.remove(&(kind, self.topic, self.partition.partition));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidegate_types::time::ManualClock;
    use tidegate_types::{TopicConfig, TopicName};
    use uuid::Uuid;

    use super::*;
    use crate::metadata::image::Topic;

    fn topic(name: &str, id: u128) -> Arc<Topic> {
        Arc::new(Topic {
            id: TopicId::new(Uuid::from_u128(id)),
            name: TopicName::new(name).unwrap(),
            partitions: Vec::new(),
            replication_factor: 1,
            overrides: BTreeMap::new(),
            config: TopicConfig::default(),
            created_at: Timestamp::from_millis(0),
        })
    }

    /// The worst fault comes first, with the time when it was found. Faults beyond the limit are counted. A deleted topic has no faults.
    #[test]
    fn the_worst_comes_first_and_the_rest_is_counted() {
        let clock = Arc::new(ManualClock::at(Timestamp::from_millis(5)));
        let faults = Faults::new(Arc::clone(&clock) as Arc<dyn Clock>);
        let (a, gone) = (topic("a", 1), topic("gone", 2));
        let image = MetadataImage { topics: BTreeMap::from([(a.name.clone(), Arc::clone(&a))]), ..MetadataImage::default() };
        let reporter =
            |topic: &Topic, n| faults.reporter(topic.id, TopicPartition { topic: topic.name.clone(), partition: PartitionIndex::new(n) });
        for n in 0..150 {
            reporter(&a, n).raise(FaultKind::PartitionReadOnly, "sync failed".to_owned());
        }
        reporter(&gone, 0).raise(FaultKind::PartitionOffline, "gone".to_owned());
        clock.advance(Duration::from_millis(1));
        faults.set_disk_full(Some("full".to_owned()));
        reporter(&a, 149).raise(FaultKind::PartitionOffline, "no such file".to_owned());
        reporter(&a, 0).raise(FaultKind::PartitionReadOnly, "sync failed again".to_owned());
        let health = faults.health(&image, None);
        assert_eq!((health.fault_count, health.faults.len(), health.is_healthy()), (152, FAULTS_SHOWN, false));
        let summary = |fault: &Fault| (fault.kind.as_str(), fault.since.millis(), fault.detail.clone());
        assert_eq!(summary(&health.faults[0]), ("partition-offline", 6, "no such file".to_owned()));
        assert_eq!(summary(&health.faults[1]), ("partition-read-only", 5, "sync failed again".to_owned()));
        assert_eq!(faults.availability(a.id, PartitionIndex::new(149)), Availability::Offline);
        faults.forget(a.id);
        assert_eq!(faults.health(&image, Some(a.id)).faults[0].kind, FaultKind::DiskFull);
        faults.set_disk_full(None);
        assert!(faults.health(&image, None).is_healthy());
    }
}
