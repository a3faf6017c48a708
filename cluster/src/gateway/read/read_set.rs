//! The partitions that one connection reads from their leader, request after request. Each has its own result.
//!
//! ```text
//!   a new position, a change of the log, unread records ─> due ─> read ─> enough, an error, or the deadline ─> answer
//! ```
//!
//! A partition that is not due costs nothing. Between two requests, the set holds no log and no file.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_storage::Isolation;
use tidegate_types::{PartitionIndex, TopicId};
use tokio::time::{Instant, sleep_until};

use super::leader::{LeaderError, LedPartition};
use super::partition_read::{PartitionRead, ReadContent, ReadEnds, ReadPosition};
use crate::forward::Log;
use crate::gateway::Gateway;
use crate::limits::{LimitKind, Permit};
use crate::partition::Counts;
use crate::stored::ReadOwner;
use crate::subscription::fetch_wait::FetchWait;
use crate::subscription::{FetchLimits, LogChanges};

/// The memory of a partition with its watcher and its answer, or of a topic without its name.
const ENTRY_BYTES: usize = 768;
/// Partitions that the reader has removed stay while they are few, because many come back.
const REMOVED_KEPT: usize = 1_024;
/// One response takes about this part of the files of all responses, so that a few slow readers cannot take all.
const FILES_DIVISOR: usize = 16;
/// Clients round their waiting time down. With this margin, a wait ends after their own deadline.
const WAIT_MARGIN: Duration = Duration::from_millis(2);

/// A topic as a reader names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TopicRef {
    /// Its name, which may be invalid.
    Name(Arc<str>),
    /// Its public id.
    Id(TopicId),
}

/// A topic of a [`ReadSet`], until [`ReadSet::begin`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicKey(usize);

/// The answer for one partition.
#[derive(Debug)]
pub struct ReadAnswer {
    /// The topic.
    pub topic: TopicKey,
    /// The partition.
    pub partition: PartitionIndex,
    /// What was read.
    pub result: Result<PartitionRead, LeaderError>,
    slot: usize,
    counts: Option<Counts>,
}

impl ReadAnswer {
    fn bytes(&self) -> u64 {
        self.result.as_ref().map_or(0, PartitionRead::bytes)
    }
}

#[derive(Debug)]
struct TopicSlots {
    topic: TopicRef,
    slots: HashMap<PartitionIndex, usize>,
}

#[derive(Debug)]
struct Slot {
    topic: TopicKey,
    partition: PartitionIndex,
    /// `None` after the reader has removed the partition.
    position: Option<ReadPosition>,
    /// What the last answer has said.
    reported: Option<ReadEnds>,
    /// Its place among the answers of the current request.
    answer: Option<usize>,
    is_due: bool,
    is_watched: bool,
}

/// The partitions of one reader, with their positions. Only the reader moves these.
#[derive(Debug, Default)]
pub struct ReadSet {
    keys: HashMap<TopicRef, TopicKey>,
    topics: Vec<TopicSlots>,
    slots: Vec<Slot>,
    /// The number of slots with a position.
    wanted: usize,
    /// The slots to read, in the order in which they get room.
    due: VecDeque<usize>,
    changes: LogChanges,
    /// The version of the metadata and the isolation with which the other slots were read.
    read_with: Option<(u64, Isolation)>,
    memory: Option<Permit>,
}

/// One request.
struct FetchRound<'g> {
    gateway: &'g Gateway,
    isolation: Isolation,
    max_bytes: u64,
    answers: Vec<ReadAnswer>,
    bytes: u64,
    /// The files of sealed segments that the answers keep open.
    files: usize,
    /// Whether a batch has found no room.
    is_full: bool,
    /// Whether the reader gains nothing by waiting.
    is_urgent: bool,
    leader_check: LeaderCheck,
}

/// An offset beyond the end is wrong only if this node still leads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaderCheck {
    Unchecked,
    Needed,
    Confirmed,
    Doubtful,
}

impl ReadSet {
    /// Begins a request. Unless it `continues` the last one, it names all its partitions, and each gets an answer.
    ///
    /// # Errors
    /// As [`ReadSet::set`].
    pub fn begin(&mut self, gateway: &Gateway, continues: bool) -> Result<(), Error> {
        if self.slots.len().max(self.topics.len()) > 2 * self.wanted + REMOVED_KEPT {
            let Self { topics, slots, memory, .. } = std::mem::take(self);
            drop(memory);
            for Slot { topic: TopicKey(topic), partition, position, .. } in slots {
                let Some(position) = position else { continue };
                let topic = self.add_topic(gateway, topics[topic].topic.clone())?;
                self.set(gateway, topic, partition, position)?;
            }
        }

        if !continues {
            for slot in &mut self.slots {
                *slot = Slot { position: None, is_due: false, ..*slot };
            }
            self.due.clear();
            self.wanted = 0;
        }
        Ok(())
    }

    /// # Errors
    /// As [`ReadSet::set`].
    pub fn add_topic(&mut self, gateway: &Gateway, topic: TopicRef) -> Result<TopicKey, Error> {
        if let Some(key) = self.keys.get(&topic) {
            return Ok(*key);
        }
        self.count_memory(gateway, ENTRY_BYTES + if let TopicRef::Name(name) = &topic { 2 * name.len() } else { 0 })?;

        let key = TopicKey(self.topics.len());
        self.keys.insert(topic.clone(), key);
        self.topics.push(TopicSlots { topic, slots: HashMap::new() });
        Ok(key)
    }

    /// The topic as the reader has named it.
    pub fn topic(&self, TopicKey(index): TopicKey) -> &TopicRef {
        &self.topics[index].topic
    }

    /// Adds a partition, or moves its position.
    ///
    /// # Errors
    /// [`Error::Overloaded`] beyond the caller's share of [`LimitKind::Subscriptions`].
    pub fn set(
        &mut self,
        gateway: &Gateway,
        topic: TopicKey,
        partition: PartitionIndex,
        position: ReadPosition,
    ) -> Result<(), Error> {
        let TopicKey(place) = topic;
        let index = self.topics[place].slots.get(&partition).copied().unwrap_or(self.slots.len());
        if index == self.slots.len() {
            self.count_memory(gateway, ENTRY_BYTES)?;
            self.topics[place].slots.insert(partition, index);
            self.slots.push(Slot {
                topic,
                partition,
                position: None,
                reported: None,
                answer: None,
                is_due: false,
                is_watched: false,
            });
        }

        let slot = &mut self.slots[index];
        if slot.position.replace(position).is_none() {
            slot.reported = None;
            self.wanted += 1;
        }
        self.mark(index);
        Ok(())
    }

    /// Removes those of the partitions that the set has.
    pub fn remove(&mut self, topic: &TopicRef, partitions: impl Iterator<Item = PartitionIndex>) {
        let Some(&TopicKey(place)) = self.keys.get(topic) else { return };
        for index in partitions.filter_map(|partition| self.topics[place].slots.get(&partition)) {
            self.wanted -= usize::from(self.slots[*index].position.take().is_some());
        }
    }

    /// Whether the reader has no partition.
    pub fn is_empty(&self) -> bool {
        self.wanted == 0
    }

    /// Waits for `min_bytes` in all partitions together. Answers for those with batches, an error or new offsets, by
    /// topic. Only the first batch may exceed `max_bytes`. The set cannot be used after a cancelled call.
    pub async fn read(&mut self, gateway: &Gateway, limits: FetchLimits, isolation: Isolation) -> Vec<ReadAnswer> {
        let node_limits = &gateway.broker.config().limits;
        let max_wait = limits.max_wait.min(Duration::from_millis(node_limits.max_wait_ms));
        let deadline = Instant::now() + max_wait;
        let mut round = FetchRound {
            gateway,
            isolation,
            max_bytes: limits.max_bytes.min(node_limits.max_bytes) as u64,
            answers: Vec::with_capacity(self.due.len()),
            bytes: 0,
            files: 0,
            is_full: false,
            is_urgent: self.is_empty() || max_wait.is_zero(),
            leader_check: LeaderCheck::Unchecked,
        };

        let mut waiting = None;
        let mut ended = pin!(async {
            tokio::select! {
                () = sleep_until(deadline + WAIT_MARGIN) => {}
                () = gateway.until_draining() => {}
                () = gateway.until_lease_expires() => {}
            }
        });
        loop {
            self.read_due(&mut round).await;
            if round.leader_check == LeaderCheck::Needed {
                let is_current = Box::pin(gateway.broker.logs().confirm_metadata()).await;
                round.leader_check = if is_current { LeaderCheck::Confirmed } else { LeaderCheck::Doubtful };
                self.read_with = None;
                continue;
            }
            if round.is_urgent || round.bytes >= limits.min_bytes as u64 {
                return self.finish(round.answers);
            }

            waiting.get_or_insert_with(FetchWait::begin);
            tokio::select! {
                biased;
                () = &mut ended => round.is_urgent = true,
                change = poll_fn(|context| self.changes.poll_next(context)) => self.note(change),
            }
        }
    }

    async fn read_due(&mut self, round: &mut FetchRound<'_>) {
        // One change each at most: partitions that change all the time must not keep this busy.
        for _ in 0..self.slots.len() {
            let Some(change) = self.changes.next_now() else { break };
            self.note(change);
        }

        // The metadata has the leaders and the rights.
        let metadata = round.gateway.metadata();
        let read_with = Some((metadata.version, round.isolation));
        if std::mem::replace(&mut self.read_with, read_with) != read_with {
            (0..self.slots.len()).for_each(|index| self.mark(index));
        }

        while let Some(index) = self.due.pop_front() {
            self.slots[index].is_due = false;
            let Slot { topic, partition, position: Some(position), answer: place, .. } = self.slots[index] else {
                continue;
            };
            let earlier_bytes = place.map_or(0, |place| round.answers[place].bytes());
            round.bytes -= earlier_bytes;

            let (result, counts) = match self.open(round.gateway, &metadata.image, index, position) {
                Ok(led) => {
                    let result = round.read(&led, position, earlier_bytes > 0).await;
                    let has_batches = result.as_ref().is_ok_and(|read| read.bytes() > 0);
                    (result, has_batches.then(|| led.replica.counts().clone()))
                }
                Err(error) => (Err(error), None),
            };
            self.slots[index].answer =
                Some(round.put(place, ReadAnswer { topic, partition, result, slot: index, counts }));
            tokio::task::consume_budget().await;
        }
    }

    fn open(
        &mut self,
        gateway: &Gateway,
        image: &MetadataImage,
        index: usize,
        position: ReadPosition,
    ) -> Result<LedPartition, LeaderError> {
        let (name, topic) = match self.topic(self.slots[index].topic) {
            TopicRef::Name(name) => (&**name, image.topic(name)),
            TopicRef::Id(id) => {
                let topic = image.topic_by_id(*id).ok_or(LeaderError::UnknownTopicId)?;
                (topic.name.as_str(), Some(topic))
            }
        };
        gateway.authorize_reading([name])?;
        // The error has no copy of the name, which can be long.
        let topic = topic.ok_or(Error::TopicNotFound(String::new()))?;

        let slot = &mut self.slots[index];
        gateway.open_led(topic, slot.partition, position.epoch, |replica| {
            if !std::mem::replace(&mut slot.is_watched, true) {
                self.changes.add_log(index, &Log::Local(Arc::clone(replica)));
            }
        })
    }

    /// Keeps the answers that tell the reader something, and notes which partitions the next request has to read.
    fn finish(&mut self, mut answers: Vec<ReadAnswer>) -> Vec<ReadAnswer> {
        answers.retain(|answer| {
            let read = answer.result.as_ref().ok();
            let ends = read.map(|read| read.ends);
            let slot = &mut self.slots[answer.slot];
            slot.answer = None;
            let has_moved = std::mem::replace(&mut slot.reported, ends) != ends;

            let is_empty = read.is_some_and(|read| matches!(read.content, ReadContent::Nothing));
            if answer.bytes() == 0 && (!is_empty || read.is_some_and(|read| read.is_cut)) {
                self.mark(answer.slot);
            }
            has_moved || !is_empty
        });

        // Those that have got room come last in the next request.
        for answer in &answers {
            if let (Ok(read), Some(counts)) = (&answer.result, &answer.counts) {
                counts.read(read.offset_count, read.bytes());
                self.mark(answer.slot);
            }
        }
        answers.sort_by_key(|answer| answer.topic);
        answers
    }

    fn note(&mut self, (index, is_closed): (usize, bool)) {
        self.slots[index].is_watched = !is_closed;
        self.mark(index);
    }

    fn mark(&mut self, index: usize) {
        let slot = &mut self.slots[index];
        if slot.position.is_some() && !std::mem::replace(&mut slot.is_due, true) {
            self.due.push_back(index);
        }
    }

    fn count_memory(&mut self, gateway: &Gateway, bytes: usize) -> Result<(), Error> {
        match &mut self.memory {
            Some(permit) => permit.grow(bytes),
            None => gateway.limit(LimitKind::Subscriptions).admit(bytes).map(|permit| self.memory = Some(permit)),
        }
    }
}

impl FetchRound<'_> {
    /// Reads a partition as far as the answer has room. One that `had_room` before keeps it.
    async fn read(
        &mut self,
        led: &LedPartition,
        position: ReadPosition,
        had_room: bool,
    ) -> Result<PartitionRead, LeaderError> {
        let from = position.offset.ok_or(LeaderError::OutOfRange)?;
        if from > led.offsets.log_end && self.leader_check != LeaderCheck::Confirmed {
            if self.leader_check == LeaderCheck::Unchecked {
                self.leader_check = LeaderCheck::Needed;
            }
            return Err(Error::LeaderUnavailable.into());
        }

        let room = self.max_bytes.saturating_sub(self.bytes);
        let max_bytes = position.max_bytes.min(usize::try_from(room).unwrap_or(usize::MAX));
        let owner = ReadOwner::Caller(self.gateway.limit(LimitKind::ResponseFiles).owner_key());
        let mut read = led.read(from, (had_room || !self.is_full).then_some(max_bytes), self.isolation, owner).await?;
        let fits = read.bytes() <= room || self.bytes == 0;
        self.is_full |= !fits;
        if fits && self.count_files(&mut read) {
            return Ok(read);
        }
        Ok(PartitionRead { content: ReadContent::Nothing, is_cut: true, ..read })
    }

    /// Returns whether the caller may keep the files of a read open. Otherwise a later request gets its batches.
    fn count_files(&mut self, read: &mut PartitionRead) -> bool {
        let ReadContent::Batches(batches) = &mut read.content else { return true };
        let limit = self.gateway.limit(LimitKind::ResponseFiles);
        let Ok(files) = batches.count_files(limit) else { return false };

        self.files += files;
        self.is_full |= self.files > limit.whole().size() / FILES_DIVISOR;
        true
    }

    /// Adds an answer, or replaces the one at `place`. Returns its place.
    fn put(&mut self, place: Option<usize>, answer: ReadAnswer) -> usize {
        self.bytes += answer.bytes();
        self.is_urgent |= match &answer.result {
            // An empty response would only make the reader ask again at once.
            Ok(read) => read.is_cut && self.bytes > 0,
            // No other node would answer, and the partition reports when it knows its end.
            Err(error) => !matches!(error, LeaderError::UnknownEnd),
        };

        match place {
            Some(place) => self.answers[place] = answer,
            None => self.answers.push(answer),
        }
        place.unwrap_or(self.answers.len() - 1)
    }
}
