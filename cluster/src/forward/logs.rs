//! Describes and opens the logs of partitions, wherever they are led.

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
use tidegate_types::{LeaderEpoch, NodeId, Offset, Timestamp, TopicPartition};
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
use crate::stored::{Batches, ReadRange};

/// How long a read waits for the controller to confirm a leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a leader may take to describe its logs.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an overview waits for a node that the metadata names as the leader. Most hand-overs take milliseconds.
const NEW_LEADER_WAIT: Duration = Duration::from_secs(1);

/// What happens if a partition has no leader that answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderWait {
    /// It gets [`Error::LeaderUnavailable`], after up to [`NEW_LEADER_WAIT`] if the metadata names a leader.
    Brief,
    /// The request waits for a leader for some seconds.
    Full,
}

/// The log of a partition, for reading.
#[derive(Debug, Clone)]
pub(crate) enum Log {
    /// This node led it when it was opened.
    Local(Arc<Partition>),
    Routed(Arc<RoutedLog>),
}

/// The logs of the cluster.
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

    /// Describes logs, with one call to each leader. Every record that was acknowledged before is below
    /// [`LogState::known_end`].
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

    /// Describes logs for a reader. A log is unavailable if the reader has seen more of it.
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

    /// The log that serves a reader. If the reader has seen more than `log` has, the node makes sure that its metadata
    /// is current, and opens the log again.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the controller does not answer; else as [`Logs::open`].
    pub(crate) async fn for_reader(&self, log: Log, seen: Seen) -> Result<Log, Error> {
        if !log.is_behind(seen) || self.leaders.is_alone() {
            return Ok(log);
        }

        if !self.confirm_metadata().await {
            return Err(Error::LeaderUnavailable);
        }
        Box::pin(self.open(std::slice::from_ref(log.id()))).await.pop().unwrap_or(Err(Error::LeaderUnavailable))
    }

    /// Makes sure that this node's metadata is current. Returns false if the controller does not answer in time.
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

    /// Asks another node. `leader` is that of the first partition.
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

    /// Opens logs for one request. Returns the result of each, in their order.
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

    /// Opens a log that has just been described, for one request.
    ///
    /// # Errors
    /// Why it was not described.
    pub(crate) fn described(&self, partition: &TopicPartition, states: &LogStates) -> Result<Log, Error> {
        self.local(partition).map_or_else(|| self.routed(partition, states), Ok)
    }

    /// Opens a log for a reader that goes on when the leader changes.
    ///
    /// # Errors
    /// Why it was not described.
    pub(crate) async fn follow(&self, partition: &TopicPartition) -> Result<Log, Error> {
        let states = self.describe(vec![partition.clone()], LeaderWait::Full).await;
        if self.leaders.is_alone() { self.described(partition, &states) } else { self.routed(partition, &states) }
    }

    /// Opens the log of a partition without a leader, and returns the epoch of its last one. The log is empty until it
    /// has the next. `None` if the partition has a leader.
    pub(crate) fn await_leader(&self, partition: &TopicPartition) -> Option<(Log, LeaderEpoch)> {
        let of = self.leaders.find(partition).ok().filter(|_| !self.leaders.is_alone())?;
        let epoch = state_in(&self.leaders.metadata.borrow().image, &of)
            .ok()
            .filter(|state| state.leader.is_none())?
            .leader_epoch;
        Some((Log::Routed(self.routed.begin(&self.leaders, of, &LogState::unknown(epoch))), epoch))
    }

    /// As [`Logs::await_leader`], for a log that its leader has not been able to open since its epoch began.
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

    /// As [`Partition::offsets`].
    pub(crate) fn offsets(&self) -> PartitionOffsets {
        match self {
            Self::Local(partition) => partition.offsets(),
            Self::Routed(log) => *log.offsets.borrow(),
        }
    }

    /// As [`Partition::watch`].
    pub(crate) fn watch(&self) -> watch::Receiver<PartitionOffsets> {
        match self {
            Self::Local(partition) => partition.watch(),
            Self::Routed(log) => log.offsets.clone(),
        }
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.offsets().role.epoch().unwrap_or(LeaderEpoch::ZERO)
    }

    /// As [`Seen::is_ahead_of`].
    pub(crate) fn is_behind(&self, seen: Seen) -> bool {
        let offsets = self.offsets();
        seen.is_ahead_of(offsets.role.epoch().unwrap_or(LeaderEpoch::ZERO), offsets.log_end)
    }

    /// Whether the log outlasts its leaders, and has none in `image`.
    pub(crate) fn is_offline_in(&self, image: &MetadataImage) -> bool {
        matches!(self, Self::Routed(log) if log.is_offline_in(image))
    }

    /// While the generation stays the same, each offset keeps its record. `None` if it is not known.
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

    /// The bytes from `next` to the end. For a routed log this is an estimate.
    pub(crate) fn bytes_from(&self, next: Offset) -> u64 {
        match self {
            Self::Local(partition) => partition.reader().bytes_from(next),
            Self::Routed(log) => log.bytes_from(next),
        }
    }

    /// As [`LogState::resume_at`].
    pub(crate) fn resume_at(&self, next: Offset, epoch: Option<LeaderEpoch>) -> Offset {
        match self {
            Self::Local(partition) => match partition.offsets() {
                // Most readers are in the present epoch, and a description looks at every segment.
                offsets if epoch >= offsets.role.epoch() => next.min(offsets.log_end),
                _ => state_of(partition).resume_at(next, epoch),
            },
            Self::Routed(log) => log.state().resume_at(next, epoch),
        }
    }

    /// Counts what was sent to a reader.
    pub(crate) fn count_read(&self, records: u64, bytes: u64) {
        match self {
            Self::Local(partition) => partition.counts().read(records, bytes),
            Self::Routed(log) => log.count_read(records, bytes),
        }
    }

    /// As [`Partition::read`]. Records that are damaged on the leader come from a follower. The batches count in
    /// `memory`.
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

    /// The offset from which the log has `count` records below `end`. Markers and aborted records do not count.
    pub(crate) async fn tail(&self, count: u64, end: Offset) -> Result<Offset, Error> {
        let latest_possible = end.saturating_sub(count);
        let found = match self {
            _ if count == 0 || latest_possible <= self.log_start() => latest_possible,
            Self::Local(partition) => tail(partition, count, end).await?,
            Self::Routed(log) => Box::pin(log.tail(count, end)).await?,
        };
        Ok(found.max(self.log_start()))
    }

    /// Finds a record below `end`.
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
