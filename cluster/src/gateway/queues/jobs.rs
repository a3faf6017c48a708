//! Looks up, cancels, retries and resends single jobs, and ends the backoff of all failed jobs.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use tidegate_machines::queues::calls::{QueueCall, Reply, SourceLog};
use tidegate_model::error::{Error, QueueError};
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_model::queues::{Address, BackoffEnd, JobAction, JobState};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::record::schedule::Schedule;
use tidegate_types::{GroupId, Offset, PartitionIndex, TopicName, TopicPartition};
use tokio::time::sleep;

use super::dead_letter_search::{DeadLetterQuery, PeekedDeadLetter};
use super::read::{ONLY_SOURCE, QueueRecord, Reader, only_source};
use super::unexpected;
use crate::gateway::Gateway;

/// A delayed job can be made due only after the queue has read it, which happens shortly after it is written. These
/// are the pauses between the attempts, in ms.
const UNREAD_PAUSES_MS: [u64; 5] = [10, 40, 150, 400, 1_400];

/// Identifies a job in a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobHandle {
    /// The position that the producer was told, written as `orders-0@17`.
    Position {
        /// The job's topic and partition.
        partition: TopicPartition,
        /// The job's offset.
        offset: Offset,
    },
    /// The id that a worker or a push endpoint has received. It ends with the job's partition and offset.
    Id(String),
}

impl JobHandle {
    fn position(&self) -> Option<(PartitionIndex, Offset)> {
        match self {
            Self::Position { partition, offset } => Some((partition.partition, *offset)),
            Self::Id(id) => {
                let (rest, offset) = id.rsplit_once('-')?;
                let (_, partition) = rest.split_once('-')?;
                Some((PartitionIndex::new(partition.parse().ok()?), Offset::new(offset.parse().ok()?)?))
            }
        }
    }

    fn is_of(&self, record: &QueueRecord) -> bool {
        match self {
            Self::Position { partition, offset } => {
                record.partition == *partition && record.record.get().offset == *offset
            }
            Self::Id(id) => record.id == *id,
        }
    }
}

impl FromStr for JobHandle {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let position = || {
            let (rest, offset) = text.split_once('@')?;
            let (topic, partition) = rest.rsplit_once('-')?;
            let partition = PartitionIndex::new(partition.parse().ok()?);
            let partition = TopicPartition { topic: TopicName::new(topic).ok()?, partition };
            Some(Self::Position { partition, offset: Offset::new(offset.parse().ok()?)? })
        };
        let id = || Some(Self::Id(text.to_owned())).filter(|id| text.len() <= 64 && id.position().is_some());
        position().or_else(id).ok_or("a job is named by its id, or by its position, such as orders-0@17")
    }
}

impl fmt::Display for JobHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Position { partition, offset } => write!(f, "{partition}@{offset}"),
            Self::Id(id) => f.write_str(id),
        }
    }
}

/// A job and its state.
#[derive(Debug, Clone)]
pub struct FoundJob {
    /// The job's id; `None` if its record has been deleted.
    pub id: Option<String>,
    /// The partition to which the job was written.
    pub partition: TopicPartition,
    pub offset: Offset,
    /// The offset of the job's dead letter, if `state` is the state of that copy.
    pub dead_letter_offset: Option<Offset>,
    pub state: JobState,
}

/// The original record of a job or its dead letter, with the log that has it.
struct Located {
    job: FoundJob,
    log: SourceLog,
    /// Whether the record's producer has delayed it until a time that has not come yet.
    is_scheduled: bool,
}

impl Gateway {
    /// Looks up a job. If the queue has finished the original record, the newest dead letters are searched for a copy,
    /// provided that the caller may read them.
    ///
    /// # Errors
    /// [`QueueError::JobNotFound`], and the errors of [`Gateway::peek_queue`].
    pub async fn find_job(&self, name: &GroupId, handle: &JobHandle) -> Result<FoundJob, Error> {
        let queue = self.queue_to_manage(name)?;
        Ok(self.locate(&queue, handle).await?.job)
    }

    /// Cancels, retries or resends a job. Returns the job with its state before the change, and whether anything has
    /// changed. The change is durable when this returns.
    ///
    /// # Errors
    /// [`QueueError::InTransaction`], [`QueueError::Refused`], write errors, and as [`Gateway::find_job`].
    pub async fn change_job(
        &self,
        name: &GroupId,
        handle: &JobHandle,
        action: JobAction,
    ) -> Result<(FoundJob, bool), Error> {
        let queue = self.queue_to_manage(name)?;
        let Located { job, log, is_scheduled } = self.locate(&queue, handle).await?;
        let offset = job.dead_letter_offset.unwrap_or(job.offset);

        let mut pauses = UNREAD_PAUSES_MS.into_iter();
        loop {
            let (state, is_changed) = self.call_job(&queue, &log, offset, Some(action)).await?;
            if !(action == JobAction::Retry && is_scheduled && state == JobState::Unread) {
                return Ok((FoundJob { state, ..job }, is_changed));
            }

            let detail = "the job cannot be made due yet, because the queue is paused or has not read that far";
            let pause = pauses.next().ok_or_else(|| QueueError::Refused(detail.to_owned()))?;
            sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Retries or dead-letters all jobs that are waiting for a retry, and returns their number.
    ///
    /// # Errors
    /// Write errors, and the errors of [`Gateway::peek_queue`].
    pub async fn end_backoffs(&self, name: &GroupId, end: BackoffEnd) -> Result<u64, Error> {
        let queue = self.queue_to_manage(name)?;
        match self.call_queue(&queue, QueueCall::EndBackoffs(end)).await? {
            Reply::Count(count) => Ok(count),
            _ => Err(unexpected()),
        }
    }

    async fn locate(&self, queue: &QueueDefinition, handle: &JobHandle) -> Result<Located, Error> {
        let original = Box::pin(self.locate_original(queue, handle)).await?;
        // Only the id tells the job from one at the same position in an earlier topic with the same name.
        let exact = original.as_ref().and_then(|it| it.job.id.clone()).map_or_else(|| handle.clone(), JobHandle::Id);
        let found = match original {
            Some(original) if original.job.state != JobState::Finished => Some(original),
            original => match Box::pin(self.locate_dead_letter(queue, &exact)).await? {
                Some(copy) if copy.job.state != JobState::Finished || original.is_none() => Some(copy),
                _ => original,
            },
        };
        Ok(found.ok_or_else(|| QueueError::JobNotFound(handle.to_string()))?)
    }

    async fn locate_original(&self, queue: &QueueDefinition, handle: &JobHandle) -> Result<Option<Located>, Error> {
        let Some((index, offset)) = handle.position() else { return Ok(None) };
        let named = if let JobHandle::Position { partition, .. } = handle { Some(&partition.topic) } else { None };
        let names = queue.settings.topics.iter().filter(|name| named.is_none_or(|named| named == *name));

        for topic in Vec::from_iter(names.filter_map(|name| self.broker.topic(name.as_str()).ok())) {
            if topic.partition(index).is_none() {
                continue;
            }
            let log = self.source_log(&topic, index, false).await?;
            if offset >= log.state.last_stable {
                log.state.known_end().ok_or(Error::LeaderUnavailable)?;
                continue;
            }

            let sources = only_source(&log);
            let record = Reader::new(self, queue, &sources).get(Address { source: ONLY_SOURCE, offset }).await;
            // A job whose record is damaged must be found, so that an operator can cancel it.
            let record = if record.as_ref().is_err_and(Error::is_damage) { None } else { record?.ok() };
            if named.is_none() && !record.as_ref().is_some_and(|record| handle.is_of(record)) {
                continue;
            }

            let (state, _) = self.call_job(queue, &log, offset, None).await?;
            let due = record.as_ref().and_then(|it| Schedule::of(it.record.get().headers).ok()?.deliver_at);
            let exists = record.is_some() || matches!(state, JobState::Open(_));
            let id = record.map(|record| record.id);
            let job = FoundJob { id, partition: log.of.name(), offset, dead_letter_offset: None, state };
            return Ok(exists.then_some(Located { job, log, is_scheduled: due > Some(self.now()) }));
        }
        Ok(None)
    }

    async fn locate_dead_letter(&self, queue: &QueueDefinition, handle: &JobHandle) -> Result<Option<Located>, Error> {
        let is_readable = |name: &TopicName| {
            self.may(Operation::Read, Resource::topic(name.as_str())) && self.broker.topic(name.as_str()).is_ok()
        };
        if !queue.settings.dead_letter_topic.as_ref().is_some_and(is_readable) {
            return Ok(None);
        }

        let log = self.dead_letter_log(queue).await?;
        log.state.known_end().ok_or(Error::LeaderUnavailable)?;
        let all = log.state.log_start..log.state.records_end;
        let newest = DeadLetterQuery { is_newest_first: true, max_records: 1, ..DeadLetterQuery::default() };
        let is_wanted = |record: &QueueRecord| handle.is_of(record);
        let mut page = self.search_dead_letters(queue, &log, std::slice::from_ref(&all), &newest, is_wanted).await?;
        let Some(PeekedDeadLetter { offset, record }) = page.letters.records.pop() else { return Ok(None) };

        let (state, _) = self.call_job(queue, &log, offset, None).await?;
        let QueueRecord { id, partition, record, .. } = record;
        let dead_letter_offset = Some(offset);
        let job = FoundJob { id: Some(id), partition, offset: record.get().offset, dead_letter_offset, state };
        Ok(Some(Located { job, log, is_scheduled: false }))
    }

    async fn call_job(
        &self,
        queue: &QueueDefinition,
        log: &SourceLog,
        offset: Offset,
        action: Option<JobAction>,
    ) -> Result<(JobState, bool), Error> {
        match self.call_queue(queue, QueueCall::Job { log: log.clone(), offset, action }).await? {
            Reply::Job { state, is_changed } => Ok((state, is_changed)),
            _ => Err(unexpected()),
        }
    }
}
