//! Describes and opens the logs of partitions, wherever they are led.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_types::{LeaderEpoch, NodeId, Offset, Timestamp, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::answers::search;
use super::leaders::{Leaders, Retry};
use super::log_state::{LogState, LogStates};
use super::messages::{PartitionCall, PartitionRef, Search};
use super::remote_error::RemoteError;
use super::routed_log::{RoutedLog, RoutedLogs};
use crate::admission::Admission;
use crate::error::Error;
use crate::partition::{Partition, PartitionOffsets};
use crate::peer::message::Kind;
use crate::subscription::{Batches, read};

/// How long a leader may take to describe its logs.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an overview waits for a node that the metadata names as the leader. Most hand-overs take milliseconds.
const NEW_LEADER_WAIT: Duration = Duration::from_secs(1);

/// What happens if a partition has no leader that answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    /// It gets [`Error::LeaderUnavailable`], after up to [`NEW_LEADER_WAIT`] if the metadata names a leader.
    None,
    /// The request waits for a leader for some seconds.
    Wait,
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
    routed: Arc<RoutedLogs>,
}

impl Logs {
    pub(crate) fn new(leaders: Arc<Leaders>) -> Self {
        Self { leaders, routed: Arc::default() }
    }

    /// Describes logs, with one call to each leader. Every record that was acknowledged before is below its high watermark.
    pub(crate) async fn describe(&self, mut wanted: Vec<TopicPartition>, patience: Patience) -> LogStates {
        let (mut states, mut retry) = (LogStates::default(), Retry::new());
        let handed_over = Instant::now() + NEW_LEADER_WAIT;
        loop {
            self.describe_once(wanted, &mut states).await;
            let missing = states.0.iter().filter(|(_, state)| matches!(state, Err(Error::LeaderUnavailable)));
            wanted = missing.map(|(partition, _)| partition.clone()).collect();
            if patience == Patience::None {
                let has_leader = |partition: &TopicPartition| self.find(partition).is_ok_and(|of| self.leaders.of(&of).is_ok());
                wanted.retain(|partition| Instant::now() < handed_over && has_leader(partition));
            }
            if wanted.is_empty() || !retry.again(&self.leaders).await {
                return states;
            }
        }
    }

    async fn describe_once(&self, wanted: Vec<TopicPartition>, states: &mut LogStates) {
        let mut remote = BTreeMap::<NodeId, (LeaderEpoch, Vec<PartitionRef>)>::new();
        for partition in wanted {
            match self.find(&partition).and_then(|of| Ok((self.leaders.of(&of)?, of))) {
                Ok(((node, epoch), of)) if !self.leaders.is_me(node) => remote.entry(node).or_insert((epoch, Vec::new())).1.push(of),
                found => _ = states.0.insert(partition, found.and_then(|(_, of)| self.leaders.own.describe(&of))),
            }
        }
        let calls = remote.into_iter().map(|(node, (epoch, partitions))| self.ask((node, epoch), partitions));
        states.0.extend(join_all(calls.collect::<Vec<_>>()).await.into_iter().flatten());
    }

    /// Asks another node. `leader` is that of the first partition.
    async fn ask(&self, leader: (NodeId, LeaderEpoch), partitions: Vec<PartitionRef>) -> Vec<(TopicPartition, Result<LogState, Error>)> {
        let call = PartitionCall::Describe { partitions: partitions.clone() };
        let asked = self.leaders.call_node::<Vec<Result<LogState, RemoteError>>>(&partitions[0], leader, Kind::Partition, &call);
        let mut states = timeout(DESCRIBE_TIMEOUT, asked).await.into_iter().flatten().flat_map(|(states, _)| states);
        partitions.iter().map(|of| (of.name(), states.next().unwrap_or(Err(RemoteError::NotLeading)).map_err(Error::from))).collect()
    }

    fn find(&self, partition: &TopicPartition) -> Result<PartitionRef, Error> {
        let topic = partition.topic.as_str();
        let found = self.leaders.metadata.borrow().image.topic(topic).map(|topic| PartitionRef::new(topic, partition.partition));
        found.ok_or_else(|| Error::TopicNotFound(topic.to_owned()))
    }

    /// The log of a partition that this node leads.
    fn local(&self, partition: &TopicPartition) -> Option<Log> {
        let of = self.find(partition).ok().filter(|of| self.leaders.of(of).is_ok_and(|(node, _)| self.leaders.is_me(node)))?;
        self.leaders.own.get(&of).ok().map(Log::Local)
    }

    /// Opens logs for one request. Returns the result of each, in their order.
    pub(crate) async fn open(&self, wanted: &[TopicPartition]) -> Vec<Result<Log, Error>> {
        let local: Vec<_> = wanted.iter().map(|partition| self.local(partition)).collect();
        let others: Vec<_> = wanted.iter().zip(&local).filter(|(_, log)| log.is_none()).map(|(partition, _)| partition.clone()).collect();
        let states = if others.is_empty() { LogStates::default() } else { Box::pin(self.describe(others, Patience::Wait)).await };
        wanted.iter().zip(local).map(|(partition, log)| log.map_or_else(|| self.described(partition, &states), Ok)).collect()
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
        let states = self.describe(vec![partition.clone()], Patience::Wait).await;
        if self.leaders.is_alone() { self.described(partition, &states) } else { self.routed(partition, &states) }
    }

    fn routed(&self, partition: &TopicPartition, states: &LogStates) -> Result<Log, Error> {
        let state = states.get(partition)?;
        Ok(Log::Routed(self.routed.open(&self.leaders, self.find(partition)?, state)))
    }
}

impl Log {
    pub(crate) fn id(&self) -> &TopicPartition {
        match self {
            Self::Local(partition) => partition.id(),
            Self::Routed(log) => &log.id,
        }
    }

    /// As [`Partition::marks`].
    pub(crate) fn marks(&self) -> PartitionOffsets {
        match self {
            Self::Local(partition) => partition.marks(),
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
        self.marks().role.epoch().unwrap_or(LeaderEpoch::ZERO)
    }

    /// A leader epoch and a number of repairs. While they stay the same, each offset keeps its record. `None` if that is not known.
    pub(crate) fn generation(&self) -> Option<(LeaderEpoch, u32)> {
        match self {
            Self::Local(partition) => Some(partition.marks()).and_then(|marks| Some((marks.role.epoch()?, marks.repairs))),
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

    /// As [`Partition::resume_at`].
    pub(crate) fn resume_at(&self, next: Offset, epoch: Option<LeaderEpoch>) -> Offset {
        match self {
            Self::Local(partition) => partition.resume_at(next, epoch),
            Self::Routed(log) => log.state().resume_at(next, epoch),
        }
    }

    /// Counts what was sent to a reader. A node without a replica counts nothing.
    pub(crate) fn count_read(&self, records: u64, bytes: u64) {
        match self {
            Self::Local(partition) => partition.counts().read(records, bytes),
            Self::Routed(log) => log.replica().into_iter().for_each(|replica| replica.counts().read(records, bytes)),
        }
    }

    /// As [`read`].
    pub(crate) async fn read<T: Batches>(
        &self,
        from: Offset,
        to: Offset,
        max_bytes: usize,
        in_flight: &Admission,
    ) -> Result<Option<(T, Offset)>, Error> {
        match self {
            Self::Local(partition) => read(partition.reader(), from, to, max_bytes, in_flight).await,
            Self::Routed(log) => {
                let found = Box::pin(log.read(from, to, max_bytes)).await?;
                found.map(|(batches, next)| Ok((T::of_memory(batches).ok_or(Error::LeaderUnavailable)?, next))).transpose()
            }
        }
    }

    /// Finds a record below `end`.
    pub(crate) async fn search(&self, wanted: Search, end: Offset) -> Result<Option<(Offset, Timestamp)>, Error> {
        match self {
            Self::Local(partition) => search(partition, wanted, end).await,
            Self::Routed(log) => Box::pin(log.search(wanted, end)).await,
        }
    }
}
