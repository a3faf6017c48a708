//! Reads and moves a queue's positions in its topics, and redrives or discards dead letters.

use std::ops::Range;
use std::sync::Arc;

use tidegate_machines::queues::calls::{Position, QueueCall, Reply, SourceLog};
use tidegate_model::error::{Error, QueueError, RangeReason};
use tidegate_model::log_state::{LogState, PartitionRef};
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::queue::{QueueDefinition, Start};
use tidegate_model::queues::DeadLetterChoice;
use tidegate_types::{GroupId, Offset, PartitionIndex, TopicName, TopicPartition};

use super::settings::{QueueStart, within};
use super::unexpected;
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::topics::restore::check_restored;
use crate::gateway::topics::violation;
use crate::subscription::{OffsetReset, ReadBound, StartPosition, resolve};

/// The maximum number of unfinished offset ranges reported for a queue, in addition to one per partition.
const RANGES_MAX: usize = 10_000;

/// A queue's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuePosition {
    pub partition: TopicPartition,
    /// The first offset that the queue has not read yet.
    pub next_offset: Offset,
    /// The offset ranges before `next_offset` that the queue has not finished, in ascending order. In the dead-letter
    /// topic, a record counts as finished once it was discarded, or was redelivered and then finished.
    pub open: Vec<Range<Offset>>,
}

/// The position from which a queue continues after a seek.
#[derive(Debug, Clone)]
pub enum SeekTarget {
    /// The same starting point in every partition of one topic, or of all the queue's topics.
    Start(QueueStart, Option<TopicName>),
    /// An explicit position for each partition: the next offset to read, and the unfinished ranges before it. In the
    /// dead-letter topic, earlier dead letters outside those ranges are discarded.
    Positions(Vec<QueuePosition>),
}

/// Selects the dead letters to redeliver or discard, by their offsets in the dead-letter topic.
#[derive(Debug, Clone)]
pub enum DeadLetters {
    /// All dead letters before this offset, or all existing ones with `None`.
    Before(Option<u64>),
    /// The dead letters at exactly these offsets.
    At(Vec<u64>),
}

impl Gateway {
    /// Returns a queue's positions. If there are more than 10,000 unfinished ranges, the closest ranges are merged, so
    /// some finished offsets are reported as unfinished.
    ///
    /// # Errors
    /// [`QueueError::NotFound`], [`Error::LeaderUnavailable`].
    pub async fn queue_positions(&self, name: &GroupId) -> Result<Vec<QueuePosition>, Error> {
        let queue = self.queue(name)?;
        let Reply::Unfinished(all) = self.call_queue(&queue, QueueCall::Unfinished { most: RANGES_MAX }).await? else {
            return Err(unexpected());
        };

        let settings = &queue.settings;
        let is_shown = |topic: &TopicName| {
            let is_current = settings.topics.contains(topic) || settings.dead_letter_topic.as_ref() == Some(topic);
            is_current && self.sees_topic(topic.as_str())
        };
        let shown = all.into_iter().filter(|position| is_shown(&position.of.topic));
        Ok(shown
            .map(|it| QueuePosition { partition: it.of.name(), next_offset: it.next.offset, open: it.open })
            .collect())
    }

    /// Moves a queue to new offsets in some partitions. The queue forgets its unfinished records in those partitions,
    /// including leased ones.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::OffsetOutOfRange`] beyond the end of a log, [`QueueError::NotFound`], and write
    /// errors.
    pub async fn seek_queue(&self, name: &GroupId, target: SeekTarget) -> Result<(), Error> {
        let queue = self.queue_to_manage(name)?;
        let mut positions = Vec::new();
        let mut discarded = Vec::new();
        match target {
            SeekTarget::Start(from, Some(topic)) => {
                positions = self.positions_at(&*self.topic_read_by(&queue, &topic)?, from).await?;
            }
            SeekTarget::Start(from, None) => {
                for topic in queue.settings.topics.iter().filter_map(|name| self.broker.topic(name.as_str()).ok()) {
                    positions.extend(self.positions_at(&topic, from).await?);
                }
            }
            SeekTarget::Positions(mut wanted) => {
                wanted.iter().try_for_each(check_ranges)?;
                within("/positions", wanted.iter().map(|it| it.open.len().saturating_sub(1)).sum(), 0..=RANGES_MAX)?;
                let is_dead_letter =
                    |it: &mut QueuePosition| queue.settings.dead_letter_topic.as_ref() == Some(&it.partition.topic);
                discarded = wanted.extract_if(.., is_dead_letter).flat_map(|position| finished(&position)).collect();
                positions = self.checked_positions(&queue, wanted).await?;
            }
        }

        if !discarded.is_empty() {
            let log = self.dead_letter_log(&queue).await?;
            discarded.iter().try_for_each(|offsets| check_end(offsets.end.get(), &log.state).map(drop))?;
            self.call_queue(&queue, QueueCall::Choose { log, offsets: discarded, choice: DeadLetterChoice::Discard })
                .await?;
        }
        self.call_queue(&queue, QueueCall::Seek { positions }).await.map(drop)
    }

    /// Queues dead letters for redelivery (redrives them) or discards them, and returns how many were affected. A dead
    /// letter that was already redriven or discarded is left unchanged.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::OffsetOutOfRange`], [`Error::TopicNotFound`], [`QueueError`], and write errors.
    pub async fn choose_dead_letters(
        &self,
        name: &GroupId,
        letters: &DeadLetters,
        choice: DeadLetterChoice,
    ) -> Result<u64, Error> {
        let queue = self.queue_to_manage(name)?;
        let log = self.dead_letter_log(&queue).await?;
        let offsets = match letters {
            DeadLetters::Before(end) => {
                Vec::from_iter([Offset::ZERO..check_end(end.unwrap_or(log.state.last_stable.get()), &log.state)?])
            }
            DeadLetters::At(offsets) => {
                within("/offsets", offsets.len(), 1..=RANGES_MAX)?;
                let single = |&offset: &u64| match check_end(offset.saturating_add(1), &log.state) {
                    Err(Error::OffsetOutOfRange { earliest, latest, reason, .. }) => {
                        Err(Error::OffsetOutOfRange { requested: offset, earliest, latest, reason })
                    }
                    end => end.map(|end| end.saturating_sub(1)..end),
                };
                offsets.iter().map(single).collect::<Result<_, _>>()?
            }
        };
        match self.call_queue(&queue, QueueCall::Choose { log, offsets, choice }).await? {
            Reply::Count(count) => Ok(count),
            _ => Err(unexpected()),
        }
    }

    /// Returns the partition that holds a queue's dead letters, after checking that the caller may read it.
    pub(super) async fn dead_letter_log(&self, queue: &QueueDefinition) -> Result<SourceLog, Error> {
        let missing = || QueueError::Refused("the queue has no dead-letter topic".to_owned());
        let name = queue.settings.dead_letter_topic.as_ref().ok_or_else(missing)?;
        self.authorize_reading([name.as_str()])?;

        self.source_log(&*self.topic(name.as_str())?, PartitionIndex::new(0), true).await
    }

    /// Asks the leader of a partition that a queue reads for the state of its log.
    pub(super) async fn source_log(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        has_dead_letters: bool,
    ) -> Result<SourceLog, Error> {
        check_restored(topic)?;
        let of = PartitionRef::new(topic, partition);
        let state = self.broker.logs().describe(vec![of.name()], LeaderWait::Full).await.get(&of.name())?.clone();
        Ok(SourceLog { of, has_dead_letters, state })
    }

    /// Resolves `from` to an offset in each partition of a topic.
    pub(super) async fn find_starts(&self, topic: &Topic, from: QueueStart) -> Result<Vec<Start>, Error> {
        check_restored(topic)?;
        let position = match from {
            QueueStart::Earliest => StartPosition::Earliest,
            QueueStart::Latest => StartPosition::Latest,
            QueueStart::Timestamp(millis) => StartPosition::Timestamp(millis),
        };

        let mut starts = Vec::new();
        for log in self.broker.logs().open(&Vec::from_iter(topic.partition_names())).await {
            let log = log?;
            let epoch = log.epoch();
            let offset = resolve(&log, position, OffsetReset::Error, ReadBound::LastStable, self.now()).await?;
            starts.push(Start { offset, epoch });
        }
        Ok(starts)
    }

    async fn positions_at(&self, topic: &Topic, from: QueueStart) -> Result<Vec<Position>, Error> {
        let starts = (0..).map(PartitionIndex::new).zip(self.find_starts(topic, from).await?);
        Ok(starts
            .map(|(index, next)| Position { of: PartitionRef::new(topic, index), next, open: Vec::new() })
            .collect())
    }

    /// Validates the positions of a seek against the logs. An offset below the log start is moved up to the log start,
    /// because the queue would otherwise count the already deleted records as lost.
    async fn checked_positions(
        &self,
        queue: &QueueDefinition,
        wanted: Vec<QueuePosition>,
    ) -> Result<Vec<Position>, Error> {
        let topics = wanted.iter().map(|position| self.topic_read_by(queue, &position.partition.topic));
        let topics = topics.collect::<Result<Vec<_>, _>>()?;
        let names = wanted.iter().map(|position| position.partition.clone()).collect();
        let logs = self.broker.logs().describe(names, LeaderWait::Full).await;

        let checked = |(QueuePosition { partition, next_offset, open }, topic): (QueuePosition, Arc<Topic>)| {
            let log = logs.get(&partition)?;
            let next = Start { offset: check_end(next_offset.get(), log)?.max(log.log_start), epoch: log.epoch };
            let open = open.into_iter().map(|offsets| offsets.start.max(log.log_start)..offsets.end).collect();
            Ok(Position { of: PartitionRef::new(&topic, partition.partition), next, open })
        };
        wanted.into_iter().zip(topics).map(checked).collect()
    }

    fn topic_read_by(&self, queue: &QueueDefinition, name: &TopicName) -> Result<Arc<Topic>, Error> {
        if !queue.settings.topics.contains(name) {
            return Err(violation("/topic", "not-read", format!("the queue does not read the topic '{name}'")));
        }
        let topic = self.topic(name.as_str())?;
        check_restored(&topic).map(|()| topic)
    }
}

/// Checks that an offset is not beyond the high watermark.
fn check_end(requested: u64, log: &LogState) -> Result<Offset, Error> {
    let latest = log.high_watermark;
    let beyond = || Error::OffsetOutOfRange { requested, earliest: log.log_start, latest, reason: RangeReason::Future };
    match Offset::new(requested).filter(|offset| *offset <= latest) {
        Some(offset) => Ok(offset),
        None => Err(log.known_end().map_or(Error::LeaderUnavailable, |_| beyond())),
    }
}

fn check_ranges(position: &QueuePosition) -> Result<(), Error> {
    let bounds = position.open.iter().flat_map(|offsets| [offsets.start, offsets.end]);
    if bounds.chain([position.next_offset]).is_sorted() {
        return Ok(());
    }
    let detail = format!(
        "invalid queue position for {}: the ranges of unfinished offsets (`open`) must be ascending, and end before \
         next_offset",
        position.partition
    );
    Err(violation("/positions", "not-ascending", detail))
}

/// The finished offset ranges, which lie between the unfinished ones.
fn finished(position: &QueuePosition) -> Vec<Range<Offset>> {
    let starts = [Offset::ZERO].into_iter().chain(position.open.iter().map(|offsets| offsets.end));
    let ends = position.open.iter().map(|offsets| offsets.start).chain([position.next_offset]);
    starts.zip(ends).map(|(start, end)| start..end).filter(|offsets| !offsets.is_empty()).collect()
}
