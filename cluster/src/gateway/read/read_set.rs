//! Tracks the partitions that one connection fetches from their leader across requests, like a Kafka fetch session.
//! Each partition has its own result.
//!
//! ```text
//!   a new position, a log change, unread records ─> due ─> read ─> enough data, an error, or the deadline ─> response
//! ```
//!
//! Only partitions that are due are read, so idle partitions cost nothing. Between requests, the set holds no log or
//! file open.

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

/// The memory charged for each partition and each topic in a fetch session. A topic's name is charged in addition.
const ENTRY_BYTES: usize = 768;
/// A fetch session keeps the entries of removed partitions, because clients often add them again. They are freed once
/// the number of entries exceeds twice the number of partitions being fetched, plus this margin.
const REMOVED_KEPT: usize = 1_024;
/// All fetch responses share one limit on open files. That limit divided by this number is roughly what a single
/// response may use, so that a few slow readers cannot exhaust the limit.
const FILES_DIVISOR: usize = 16;
/// Added to a fetch's maximum wait. Clients round their remaining time down, so the wait would otherwise end just
/// before their own deadline.
const WAIT_MARGIN: Duration = Duration::from_millis(2);

/// How a fetch request identifies a topic: by name or by id.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TopicRef {
    /// The topic name as the client sent it, not validated.
    Name(Arc<str>),
    /// The topic id that clients see.
    Id(TopicId),
}

/// A handle to a topic in a [`ReadSet`], valid until the next [`ReadSet::begin`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicKey(usize);

/// The fetch result for one partition.
#[derive(Debug)]
pub struct ReadResponse {
    pub topic: TopicKey,
    pub partition: PartitionIndex,
    pub result: Result<PartitionRead, LeaderError>,
    slot: usize,
    counts: Option<Counts>,
}

impl ReadResponse {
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
    /// The partition's fetch position; `None` after the client has removed the partition from the session.
    position: Option<ReadPosition>,
    /// The log offsets reported in the last response.
    reported: Option<ReadEnds>,
    /// The index of this partition's result in the current request.
    answer: Option<usize>,
    is_due: bool,
    is_watched: bool,
}

/// A fetch session: one consumer's partitions and fetch positions. A position changes only when the consumer sends a
/// new one.
#[derive(Debug, Default)]
pub struct ReadSet {
    keys: HashMap<TopicRef, TopicKey>,
    topics: Vec<TopicSlots>,
    slots: Vec<Slot>,
    /// The number of partitions that the client currently fetches, excluding removed ones.
    wanted: usize,
    /// The indexes in `slots` of the partitions that need reading, in the order in which they get space in the
    /// response.
    due: VecDeque<usize>,
    changes: LogChanges,
    /// The metadata version and isolation level of the last read. If either changes, all partitions are read again.
    read_with: Option<(u64, Isolation)>,
    memory: Option<Permit>,
}

/// The state of one fetch request.
struct FetchRound<'g> {
    gateway: &'g Gateway,
    isolation: Isolation,
    max_bytes: u64,
    answers: Vec<ReadResponse>,
    bytes: u64,
    /// The number of sealed segment files that the results keep open.
    files: usize,
    /// Whether a batch did not fit into the response.
    is_full: bool,
    /// Whether to respond now instead of waiting for `min_bytes`, for example because a partition has an error.
    is_urgent: bool,
    leader_check: LeaderCheck,
}

/// Whether this node has confirmed that it is still the leader. It must do so before it reports a fetch offset beyond
/// the end of its log as out of range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaderCheck {
    Unchecked,
    Needed,
    Confirmed,
    Doubtful,
}

impl ReadSet {
    /// Starts a fetch request.
    ///
    /// `continues` is true for an incremental fetch, which keeps the partitions of the previous request. It is false
    /// for a full fetch, which must list all its partitions and gets a result for each.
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

    /// Adds a topic to the set, and returns the handle with which its partitions are added.
    ///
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
    /// [`Error::Overloaded`] beyond the caller's per-user limit of [`LimitKind::Subscriptions`].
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

    /// Removes the given partitions, ignoring any that are not in the set.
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

    /// Waits for a total of `min_bytes`. Returns results, grouped by topic, for the partitions that have batches, an
    /// error or new offsets. Only the first batch may exceed `max_bytes`. If this call is cancelled, the set cannot be
    /// used again.
    pub async fn read(&mut self, gateway: &Gateway, limits: FetchLimits, isolation: Isolation) -> Vec<ReadResponse> {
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
        // Bound the loop by the number of partitions, so that constant changes cannot keep it running.
        for _ in 0..self.slots.len() {
            let Some(change) = self.changes.next_now() else { break };
            self.note(change);
        }

        // A metadata change can affect leaders and permissions.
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
                Some(round.put(place, ReadResponse { topic, partition, result, slot: index, counts }));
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

    /// Drops the results that have no batches, no error and the same log offsets as in the last response. Also marks
    /// the partitions that the next fetch must read.
    fn finish(&mut self, mut answers: Vec<ReadResponse>) -> Vec<ReadResponse> {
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

        // For fairness, partitions that returned data come last in the next request.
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
    /// Reads as much of a partition as fits into the fetch response. `had_room` is true if the same fetch has read this
    /// partition before and gave it space in the response. The partition is then read even if the response has since
    /// been marked as full.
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

    /// Counts a read's segment files against the caller's open-file limit, and returns whether they fit. If not, the
    /// batches are left for a later fetch.
    fn count_files(&mut self, read: &mut PartitionRead) -> bool {
        let ReadContent::Batches(batches) = &mut read.content else { return true };
        let limit = self.gateway.limit(LimitKind::ResponseFiles);
        let Ok(files) = batches.count_files(limit) else { return false };

        self.files += files;
        self.is_full |= self.files > limit.whole().size() / FILES_DIVISOR;
        true
    }

    /// Adds a result, or replaces the one at index `place`. Returns its index.
    fn put(&mut self, place: Option<usize>, response: ReadResponse) -> usize {
        self.bytes += response.bytes();
        self.is_urgent |= match &response.result {
            // An empty response would only make the reader ask again at once.
            Ok(read) => read.is_cut && self.bytes > 0,
            // Keep waiting: no other node could serve the read, and the partition signals when its end is known.
            Err(error) => !matches!(error, LeaderError::UnknownEnd),
        };

        match place {
            Some(place) => self.answers[place] = response,
            None => self.answers.push(response),
        }
        place.unwrap_or(self.answers.len() - 1)
    }
}
