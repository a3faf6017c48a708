//! Describes partition logs and opens them for reading, whether their leader is this node or another node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use tidegate_model::error::Error;
use tidegate_model::log_state::{Generation, LogState, LogStates, PartitionRef, Seen};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::quorum::MetadataQuorum;
use tidegate_types::{Key, LeaderEpoch, NodeId, Offset, Timestamp, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::answers::state_of;
use super::answers::{search, tail};
use super::leaders::{LeaderAndEpoch, Leaders, Retry, state_in};
use super::messages::{PartitionCall, Search, markers_end};
use super::remote_error::RemoteError;
use super::routed_log::{RoutedLog, RoutedLogs};
use crate::limits::Limit;
use crate::partition::{Found, Partition, PartitionOffsets};
use crate::stored::keys::{KeyBatches, KeyRead, KeySelection};
use crate::stored::{Batches, ReadRange};

/// When a leader may have been replaced, a read asks the controller to confirm that this node's metadata is current.
/// This is how long the read waits for the response.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request that asks a leader for its partitions' offsets and leader epochs.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a request with `LeaderWait::Brief` waits for a newly elected leader to start serving. The wait is short,
/// because most leadership transfers take milliseconds.
const NEW_LEADER_WAIT: Duration = Duration::from_secs(1);

/// How long a request waits when a partition has no responsive leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderWait {
    /// If the metadata names a leader, the request waits up to [`NEW_LEADER_WAIT`] for that leader to respond, and then
    /// fails with [`Error::LeaderUnavailable`]. If the metadata names no leader, the request fails immediately.
    Brief,
    /// The request waits up to 10 s for a leader to be elected and respond.
    Full,
}

/// A read handle for a partition's log, whether this node or another node leads the partition.
#[derive(Debug, Clone)]
pub(crate) enum Log {
    /// This node was the partition's leader when the log was opened.
    Local(Arc<Partition>),
    Routed(Arc<RoutedLog>),
}

/// Gives read access to the log of any partition in the cluster.
#[derive(Debug)]
pub(crate) struct Logs {
    leaders: Arc<Leaders>,
    quorum: Arc<dyn MetadataQuorum>,
    routed: Arc<RoutedLogs>,
}

impl Logs {
    pub(crate) fn new(leaders: Arc<Leaders>, quorum: Arc<dyn MetadataQuorum>) -> Self {
        Self { leaders, quorum, routed: Arc::default() }
    }

    /// Fetches the offsets and leader epochs of partitions, with one request per leader. If [`LogState::known_end`]
    /// returns an offset, every record that was acknowledged before this call lies below that offset.
    pub(crate) async fn describe(&self, mut wanted: Vec<TopicPartition>, leader_wait: LeaderWait) -> LogStates {
        let mut states = LogStates::default();
        let mut retry = Retry::new();
        let handed_over = Instant::now() + NEW_LEADER_WAIT;
        loop {
            self.describe_once(wanted, &mut states).await;
            let missing = states.0.iter().filter(|(_, state)| matches!(state, Err(Error::LeaderUnavailable)));
            wanted = missing.map(|(partition, _)| partition.clone()).collect();
            if leader_wait == LeaderWait::Brief {
                let has_leader = |partition: &TopicPartition| {
                    self.leaders.find(partition).is_ok_and(|of| self.leaders.of(&of).is_ok())
                };
                wanted.retain(|partition| Instant::now() < handed_over && has_leader(partition));
            }
            if wanted.is_empty() || !retry.again(&self.leaders).await {
                return states;
            }
        }
    }

    /// Fetches the offsets and leader epochs of a reader's partitions. If the reader has already `seen` a later offset
    /// or epoch than a leader reports, that leader may have been replaced. In a multi-node cluster, its partition is
    /// then reported as unavailable.
    pub(crate) async fn describe_for(
        &self,
        wanted: Vec<TopicPartition>,
        seen: impl Fn(&TopicPartition) -> Seen,
    ) -> LogStates {
        let mut states = self.describe(wanted, LeaderWait::Brief).await;
        if !self.leaders.is_alone() {
            states.0.retain(|at, state| !state.as_ref().is_ok_and(|log| seen(at).is_ahead_of(log.epoch, log.log_end)));
        }
        states
    }

    /// Returns the log to use for a reader. If the reader's position is ahead of `log`, the leader may have changed, so
    /// the node refreshes its metadata and reopens the log.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the controller does not respond; else as [`Logs::open`].
    pub(crate) async fn for_reader(&self, log: Log, seen: Seen) -> Result<Log, Error> {
        if !log.is_behind(seen) || self.leaders.is_alone() {
            return Ok(log);
        }

        if !self.confirm_metadata().await {
            return Err(Error::LeaderUnavailable);
        }
        Box::pin(self.open(std::slice::from_ref(log.id()))).await.pop().unwrap_or(Err(Error::LeaderUnavailable))
    }

    /// Makes sure that this node's metadata is current. Returns false if the controller does not respond in time.
    pub(crate) async fn confirm_metadata(&self) -> bool {
        self.leaders.is_alone() || matches!(timeout(CONFIRM_TIMEOUT, self.quorum.barrier()).await, Ok(Ok(_)))
    }

    async fn describe_once(&self, wanted: Vec<TopicPartition>, states: &mut LogStates) {
        let mut remote = BTreeMap::<NodeId, (LeaderAndEpoch, Vec<PartitionRef>)>::new();
        for partition in wanted {
            match self.leaders.find(&partition).and_then(|of| Ok((self.leaders.of(&of)?, of))) {
                Ok((leader, of)) if !self.leaders.is_me(leader.node) => {
                    let (_, partitions) = remote.entry(leader.node).or_insert((leader, Vec::new()));
                    partitions.push(of);
                }
                found => _ = states.0.insert(partition, found.and_then(|(_, of)| self.leaders.own.describe(&of))),
            }
        }
        let calls = remote.into_values().map(|(leader, partitions)| self.ask(leader, partitions));
        states.0.extend(join_all(calls.collect::<Vec<_>>()).await.into_iter().flatten());
    }

    /// Asks another node for the offsets and leader epochs of partitions that it leads. `leader` is the first
    /// partition's leader and epoch.
    fn ask(
        &self,
        leader: LeaderAndEpoch,
        partitions: Vec<PartitionRef>,
    ) -> BoxFuture<'_, Vec<(TopicPartition, Result<LogState, Error>)>> {
        Box::pin(async move {
            let call = PartitionCall::Describe { partitions: partitions.clone() };
            let reply = timeout(DESCRIBE_TIMEOUT, self.leaders.call_node(&partitions[0], leader, &call, &[])).await;
            let states = reply.ok().and_then(|reply| reply.ok()?.read::<Vec<Result<LogState, RemoteError>>>().ok());
            let mut states = states.into_iter().flat_map(|(states, _)| states);
            partitions
                .iter()
                .map(|of| (of.name(), states.next().unwrap_or(Err(RemoteError::NotLeading)).map_err(Error::from)))
                .collect()
        })
    }

    /// The log of a partition that this node leads.
    fn local(&self, partition: &TopicPartition) -> Option<Log> {
        let of = self.leaders.find(partition).ok()?;
        self.leaders.own.get(&of).ok().map(Log::Local)
    }

    /// Opens read handles for the duration of one request. Returns one result per partition, in the order of `wanted`.
    pub(crate) async fn open(&self, wanted: &[TopicPartition]) -> Vec<Result<Log, Error>> {
        let local: Vec<_> = wanted.iter().map(|partition| self.local(partition)).collect();
        let others: Vec<_> = wanted
            .iter()
            .zip(&local)
            .filter(|(_, log)| log.is_none())
            .map(|(partition, _)| partition.clone())
            .collect();
        let states = if others.is_empty() {
            LogStates::default()
        } else {
            Box::pin(self.describe(others, LeaderWait::Full)).await
        };
        wanted
            .iter()
            .zip(local)
            .map(|(partition, log)| log.map_or_else(|| self.described(partition, &states), Ok))
            .collect()
    }

    /// Opens a read handle for one request, using the offsets that were just fetched into `states`.
    ///
    /// # Errors
    /// The error from fetching this partition's offsets.
    pub(crate) fn described(&self, partition: &TopicPartition, states: &LogStates) -> Result<Log, Error> {
        self.local(partition).map_or_else(|| self.routed(partition, states), Ok)
    }

    /// Opens a log for a reader that continues across leader changes.
    ///
    /// # Errors
    /// The error from describing the log.
    pub(crate) async fn follow(&self, partition: &TopicPartition) -> Result<Log, Error> {
        let states = self.describe(vec![partition.clone()], LeaderWait::Full).await;
        if self.leaders.is_alone() { self.described(partition, &states) } else { self.routed(partition, &states) }
    }

    /// Opens the log of a leaderless partition, and returns it with the last leader's epoch. The log appears empty
    /// until a new leader is elected. Returns `None` if the partition has a leader.
    pub(crate) fn await_leader(&self, partition: &TopicPartition) -> Option<(Log, LeaderEpoch)> {
        let of = self.leaders.find(partition).ok().filter(|_| !self.leaders.is_alone())?;
        let epoch = state_in(&self.leaders.metadata.borrow().image, &of)
            .ok()
            .filter(|state| state.leader.is_none())?
            .leader_epoch;
        Some((Log::Routed(self.routed.begin(&self.leaders, of, &LogState::unknown(epoch))), epoch))
    }

    /// Returns a read handle for a partition whose leader currently cannot open its log. The log appears empty until
    /// the leader has opened it.
    pub(crate) fn await_opening(&self, partition: &TopicPartition) -> Result<(Log, LeaderEpoch), Error> {
        let of = self.leaders.find(partition)?;
        let before = LeaderEpoch::new(state_in(&self.leaders.metadata.borrow().image, &of)?.leader_epoch.get() - 1);
        Ok((Log::Routed(self.routed.begin(&self.leaders, of, &LogState::unknown(before))), before))
    }

    fn routed(&self, partition: &TopicPartition, states: &LogStates) -> Result<Log, Error> {
        let state = states.get(partition)?;
        Ok(Log::Routed(self.routed.open(&self.leaders, self.leaders.find(partition)?, state)))
    }
}

impl Log {
    pub(crate) fn id(&self) -> &TopicPartition {
        match self {
            Self::Local(partition) => partition.id(),
            Self::Routed(log) => &log.id,
        }
    }

    /// The partition's current offsets; see [`Partition::offsets`].
    pub(crate) fn offsets(&self) -> PartitionOffsets {
        match self {
            Self::Local(partition) => partition.offsets(),
            Self::Routed(log) => *log.offsets.borrow(),
        }
    }

    /// Subscribes to changes of the partition's offsets; see [`Partition::watch`].
    pub(crate) fn watch(&self) -> watch::Receiver<PartitionOffsets> {
        match self {
            Self::Local(partition) => partition.watch(),
            Self::Routed(log) => log.offsets.clone(),
        }
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.offsets().role.epoch().unwrap_or(LeaderEpoch::ZERO)
    }

    /// Whether a reader has already seen a later offset or leader epoch than this log has; see [`Seen::is_ahead_of`].
    pub(crate) fn is_behind(&self, seen: Seen) -> bool {
        let offsets = self.offsets();
        seen.is_ahead_of(offsets.role.epoch().unwrap_or(LeaderEpoch::ZERO), offsets.log_end)
    }

    /// Whether the metadata `image` shows no leader for the partition. Always false for a handle that does not follow
    /// leader changes.
    pub(crate) fn is_offline_in(&self, image: &MetadataImage) -> bool {
        matches!(self, Self::Routed(log) if log.is_offline_in(image))
    }

    /// Returns the log's generation: its leader epoch, and the number of times that a disk repair has shortened the
    /// log. As long as the generation stays the same, no offset is reused for a different record. Returns `None` if the
    /// generation is unknown.
    pub(crate) fn generation(&self) -> Option<Generation> {
        match self {
            Self::Local(partition) => {
                let offsets = partition.offsets();
                Some(Generation { epoch: offsets.role.epoch()?, repairs: offsets.repairs })
            }
            Self::Routed(log) => log.offsets.has_changed().is_ok().then_some(log.generation),
        }
    }

    pub(crate) fn log_start(&self) -> Offset {
        match self {
            Self::Local(partition) => partition.reader().log_start(),
            Self::Routed(log) => log.state().log_start,
        }
    }

    /// The log's size in bytes from offset `next` to its end. It is only an estimate unless this is a `Log::Local`.
    pub(crate) fn bytes_from(&self, next: Offset) -> u64 {
        match self {
            Self::Local(partition) => partition.reader().bytes_from(next),
            Self::Routed(log) => log.bytes_from(next),
        }
    }

    /// The offset at which a reader resumes after reaching `next` in `epoch`. It is below `next` if the log has since
    /// been truncated; see [`LogState::resume_at`].
    pub(crate) fn resume_at(&self, next: Offset, epoch: Option<LeaderEpoch>) -> Offset {
        match self {
            Self::Local(partition) => match partition.offsets() {
                // A shortcut: most readers are in the current epoch, and describing the log visits every segment.
                offsets if epoch >= offsets.role.epoch() => next.min(offsets.log_end),
                _ => state_of(partition).resume_at(next, epoch),
            },
            Self::Routed(log) => log.state().resume_at(next, epoch),
        }
    }

    /// Adds the records and bytes that were sent to a reader to the topic's traffic metrics.
    pub(crate) fn count_read(&self, records: u64, bytes: u64) {
        match self {
            Self::Local(partition) => partition.counts().read(records, bytes),
            Self::Routed(log) => log.count_read(records, bytes),
        }
    }

    /// Reads batches like [`Partition::read`], falling back to a follower if the leader's copy is damaged. The batches
    /// count against the `memory` limit.
    pub(crate) async fn read<T: Batches>(
        &self,
        range: ReadRange,
        leaders: &Leaders,
        memory: &Limit,
    ) -> Result<Option<Found<T>>, Error> {
        let found = match self {
            Self::Local(partition) => match partition.read(range, memory).await {
                Err(error) if error.is_damage() => {
                    Some(Box::pin(read_elsewhere(partition, range, leaders, memory)).await.ok_or(error)?)
                }
                found => return found,
            },
            Self::Routed(log) => Box::pin(log.read(range, memory)).await?,
        };
        let Some((batches, next)) = found else { return Ok(None) };
        Ok(Some(Found { batches: T::of_memory(batches).ok_or(Error::LeaderUnavailable)?, next, is_verified: false }))
    }

    /// Reads a key's records up to the log's current high watermark, and returns them with that high watermark; `None`
    /// if the requested offset has been deleted. The records count against the `memory` limit.
    ///
    /// # Errors
    /// As [`Partition::read_key`]; [`Error::LeaderUnavailable`] if no leader with a known high watermark responds.
    pub(crate) async fn read_key(
        &self,
        key: &Key,
        selection: KeySelection,
        leaders: &Leaders,
        memory: &Limit,
    ) -> Result<Option<(KeyBatches, PartitionOffsets)>, Error> {
        let generation = self.generation();
        let mut retry = Retry::new();
        loop {
            let offsets = self.offsets();
            let KeySelection { window, max_records, max_bytes } = selection;
            let read = KeyRead { key: key.clone(), window, max_records, max_bytes, ends: offsets.readable_ends() };
            let found = match self {
                // A new leader may not know yet which records are acknowledged, and could return an outdated value.
                _ if offsets.known_end().is_none() => Err(Error::LeaderUnavailable),
                Self::Local(_) if !offsets.is_serving() => return Err(Error::LeaderUnavailable),
                Self::Local(partition) => partition.read_key(&read, memory).await,
                Self::Routed(log) => Box::pin(log.read_key(read, memory)).await,
            };

            match found {
                _ if generation.is_none() || self.generation() != generation => return Err(Error::LeaderUnavailable),
                Err(Error::LeaderUnavailable) if self.offsets() != offsets || retry.again(leaders).await => {}
                found => return Ok(found?.map(|found| (found, offsets))),
            }
        }
    }

    /// Identifies this handle and its clones while one of them exists.
    pub(crate) fn address(&self) -> usize {
        match self {
            Self::Local(partition) => Arc::as_ptr(partition).addr(),
            Self::Routed(log) => Arc::as_ptr(log).addr(),
        }
    }

    /// The offset at which the last `count` records before `end` start. Markers and aborted records are not counted.
    pub(crate) async fn tail(&self, count: u64, end: Offset) -> Result<Offset, Error> {
        let latest_possible = end.saturating_sub(count);
        let found = match self {
            _ if count == 0 || latest_possible <= self.log_start() => latest_possible,
            Self::Local(partition) => tail(partition, count, end).await?,
            Self::Routed(log) => Box::pin(log.tail(count, end)).await?,
        };
        Ok(found.max(self.log_start()))
    }

    /// Looks up a record below offset `end` by timestamp, and returns its offset and timestamp.
    pub(crate) async fn search(&self, wanted: Search, end: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        match self {
            Self::Local(partition) => search(partition, wanted, end).await,
            Self::Routed(log) => Box::pin(log.search(wanted, end)).await,
        }
    }
}

/// Reads the records of a damaged log from a follower.
async fn read_elsewhere(
    partition: &Partition,
    range: ReadRange,
    leaders: &Leaders,
    memory: &Limit,
) -> Option<(Bytes, Offset)> {
    let of = leaders.find(partition.id()).ok()?;
    let generation = Generation { epoch: partition.epoch(), repairs: partition.offsets().repairs };
    let call =
        PartitionCall::read(of.clone(), generation, range, markers_end(range, partition.offsets().high_watermark));

    let (batches, next) = leaders.read_from_followers(&of, &call).await?;
    let permit = memory.admit(batches.len()).ok()?;
    Some((batches.counted(permit), next))
}
