//! Read-only queries of queues: statistics, and peeking at open (unfinished) records and dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_machines::queues::calls::{Call, Description, QueueCall, Reply, SourceRef, Summary};
use tidegate_model::error::Error;
use tidegate_model::log_state::{LogState, LogStates};
use tidegate_model::metadata::queue::{Order, QueueDefinition, QueueId};
use tidegate_model::queues::{Counts, End, OpenRecord, RecordState, Totals};
use tidegate_types::record::schedule::Schedule;
use tidegate_types::{GroupId, Offset, Timestamp, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::read::{QueueRecord, Reader};
use super::settings::within;
use super::{key_hash, unexpected};
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;
use crate::limits::Permit;
use crate::node::rates::{QueuePace, QueueReading, QueueReadings};
use crate::{PushStatus, ShareMember, Stall, StallCause};

/// How long a list request waits for the queues' coordinators, and how long a describe request waits for record reads.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of records and bytes that one peek returns. The first record may exceed the byte limit.
pub(super) const PEEK_RECORDS_MAX: usize = 1_000;
const PEEK_BYTES_MAX: usize = 4 << 20;

/// A queue with its statistics.
#[derive(Debug, Clone)]
pub struct QueueOverview {
    pub queue: Arc<QueueDefinition>,
    /// The queue's statistics; `None` if its coordinator has not responded.
    pub stats: Option<QueueStats>,
}

/// A queue's backlog and progress.
#[derive(Debug, Clone)]
pub struct QueueStats {
    /// The number of unfinished records in each state.
    pub counts: Counts,
    /// The number of offsets that the queue has not scanned yet, including records that its filter will skip.
    pub unread: u64,
    /// The number of dead letters that have been neither queued for redelivery (redriven) nor discarded.
    pub dead: u64,
    /// Running totals of finished records.
    pub totals: Totals,
    /// The age of the oldest record that is next in line for delivery, measured from its timestamp or its scheduled
    /// delivery time.
    pub oldest_ready: Option<Duration>,
    /// The number of receive requests that are waiting for records.
    pub waiting_workers: usize,
    /// The number of Kafka share consumers that read the queue.
    pub members: usize,
    /// The queue's background tasks that are failing, such as scanning or dead-lettering, with the reasons.
    pub stalls: Vec<Stall>,
}

/// The detailed state of one queue, as returned by a describe request.
#[derive(Debug, Clone)]
pub struct QueueDescription {
    pub queue: Arc<QueueDefinition>,
    pub stats: QueueStats,
    /// The keys with the longest backlogs: each key's first record and its record count. Empty unless the caller may
    /// see the queue's records.
    pub longest_keys: Vec<(PeekedRecord, usize)>,
    /// The status of the queue's webhook (push) deliveries.
    pub push: Option<PushStatus>,
    /// Since when the push endpoint has accepted no record.
    pub pushes_failing_since: Option<Timestamp>,
    /// The Kafka share consumers that read the queue.
    pub members: Vec<ShareMember>,
}

/// A record that the queue has not finished, as returned by a peek (a read that does not lease it).
#[derive(Debug, Clone)]
pub struct PeekedRecord {
    /// The record's delivery state.
    pub open: OpenRecord,
    pub record: QueueRecord,
}

/// The records that a peek has read from a queue without leasing them.
#[derive(Debug)]
pub struct Peeked<R> {
    /// The records, except any that are no longer in their log.
    pub records: Vec<R>,
    /// Counts the records against the caller's memory limit.
    pub memory: Permit,
}

impl<R> Peeked<R> {
    /// Adds a record with this many `bytes`, unless the response is full. Returns whether it was added.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn push(&mut self, bytes: usize, record: R) -> Result<bool, Error> {
        if !self.records.is_empty() && self.memory.amount() + bytes > PEEK_BYTES_MAX {
            return Ok(false);
        }
        self.memory.grow(bytes)?;
        self.records.push(record);
        Ok(true)
    }
}

impl Gateway {
    /// Lists the queues that pass `is_wanted` and that the caller may describe, ordered by name.
    pub async fn list_queues(&self, is_wanted: impl Fn(&QueueDefinition) -> bool) -> Vec<QueueOverview> {
        let image = self.metadata().image;
        let queues = image.queues.values().filter(|queue| self.sees_group(&queue.name) && is_wanted(queue));
        let queues = Vec::from_iter(queues.cloned());
        let mut summaries = self.queue_summaries(&queues).await;

        let logs = self.logs_of_queues(queues.iter().filter_map(|queue| summaries.get(&queue.id))).await;
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let mut overviews = Vec::new();
        for queue in queues {
            let mut stats = None;
            if let Some(summary) = summaries.remove(&queue.id) {
                stats = Some(self.queue_stats(&queue, summary, &logs, deadline).await);
            }
            overviews.push(QueueOverview { queue, stats });
        }
        overviews
    }

    /// Asks the coordinators of these queues for their statistics. Those that do not respond in time are left out.
    pub(super) async fn queue_summaries(&self, queues: &[Arc<QueueDefinition>]) -> BTreeMap<QueueId, Summary> {
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let coordinators = BTreeSet::from_iter(queues.iter().filter_map(|queue| self.coordinator_of_queue(queue).ok()));
        let calls = coordinators.iter().map(|at| timeout_at(deadline, self.broker.queues().call(at, Call::Summaries)));
        let mut summaries = BTreeMap::new();
        for reply in join_all(Vec::from_iter(calls)).await {
            if let Ok(Ok(Reply::Summaries(of_one))) = reply {
                summaries.extend(of_one.into_iter().map(|summary| (summary.id, summary)));
            }
        }
        summaries
    }

    /// Reads the counts of all queues for their history.
    pub(crate) async fn read_queues(&self) -> QueueReadings {
        let queues = Vec::from_iter(self.metadata().image.queues.values().cloned());
        let summaries = self.queue_summaries(&queues).await;
        let logs = self.logs_of_queues(summaries.values()).await;

        let read = |queue: &QueueDefinition| {
            let summary = summaries.get(&queue.id)?;
            let (unread, _) = unread_and_dead(queue, summary, &logs);
            let total = |end| summary.totals.get(&end).copied().unwrap_or(0);
            Some(QueueReading {
                ready: unread.saturating_add(summary.counts.ready as u64),
                blocked: summary.counts.blocked as u64,
                acknowledged: total(End::Acknowledged),
                dead_lettered: total(End::Dead),
            })
        };
        queues.iter().map(|queue| (queue.id, read(queue))).collect()
    }

    /// Returns the last hour's samples of a queue's backlog and rates, oldest first.
    ///
    /// # Errors
    /// As [`Gateway::queue`].
    pub fn queue_history(&self, name: &GroupId) -> Result<Vec<(Timestamp, QueuePace)>, Error> {
        let queue = self.queue(name)?;
        Ok(self.broker.rates().queue_paces(queue.id))
    }

    /// Whether this node coordinates a queue.
    pub fn coordinates(&self, queue: &QueueDefinition) -> bool {
        self.coordinator_of_queue(queue).is_ok_and(|at| self.broker.queues().is_local(&at))
    }

    /// Describes a queue.
    ///
    /// # Errors
    /// [`QueueError`](crate::QueueError), [`Error::LeaderUnavailable`].
    pub async fn describe_queue(&self, name: &GroupId) -> Result<QueueDescription, Error> {
        let queue = self.queue(name)?;
        let Reply::Describe(description) = self.call_queue(&queue, QueueCall::Describe).await? else {
            return Err(unexpected());
        };
        let Description { summary, longest_keys: mut keys, push, pushes_failing_since, members } = *description;
        let deadline = Instant::now() + QUERY_TIMEOUT;

        // Omit keys with a single record that has never failed, because they block nothing.
        let is_known = |it: &SourceRef| it.has_dead_letters || queue.settings.topics.contains(&it.of.topic);
        let may_manage = self.may_manage(&queue) && summary.sources.values().all(is_known);
        keys.retain(|(first, length)| may_manage && (*length > 1 || first.failures > 0));
        let mut reader = Reader::new(self, &queue, &summary.sources);
        let mut longest_keys = Vec::new();
        for (open, length) in keys {
            if let Ok(Ok(Ok(record))) = timeout_at(deadline, reader.get(open.address)).await {
                longest_keys.push((PeekedRecord { open, record }, length));
            }
        }

        let logs = self.logs_of_queues([&summary].into_iter()).await;
        let stats = self.queue_stats(&queue, summary, &logs, deadline).await;
        Ok(QueueDescription { queue, stats, longest_keys, push, pushes_failing_since, members })
    }

    /// Returns unfinished records without leasing them, selected by state, by key, or both.
    ///
    /// # Errors
    /// As [`Gateway::receive`]; [`Error::Invalid`] for a key unless the queue orders by keys.
    pub async fn peek_queue(
        &self,
        name: &GroupId,
        state: Option<RecordState>,
        key: Option<&[u8]>,
        most: usize,
    ) -> Result<Peeked<PeekedRecord>, Error> {
        let queue = self.queue_to_manage(name)?;
        within("?max_records", most, 1..=PEEK_RECORDS_MAX)?;
        if key.is_some() && queue.settings.rules.order != Order::Key {
            return Err(violation("?key", "needs-order", "looking up a key requires a queue with the order 'key'"));
        }

        let topics = &queue.settings.topics;
        let keys = key.map(|key| topics.iter().map(|topic| key_hash(topic.as_str(), key)).collect());
        let Reply::Peek { records, sources } = self.call_queue(&queue, QueueCall::Peek { state, keys, most }).await?
        else {
            return Err(unexpected());
        };
        self.authorize_sources(&queue, &sources)?;

        let mut reader = Reader::new(self, &queue, &sources);
        let mut peeked = Peeked { records: Vec::new(), memory: self.response_memory().admit(0)? };
        for open in records {
            let Ok(record) = reader.get(open.address).await? else { continue };
            if !peeked.push(record.record.get().content_bytes(), PeekedRecord { open, record })? {
                break;
            }
        }
        Ok(peeked)
    }

    async fn logs_of_queues(&self, summaries: impl Iterator<Item = &Summary>) -> LogStates {
        let sources = summaries.flat_map(|summary| summary.sources.values());
        let names: BTreeSet<TopicPartition> = sources.map(|source| source.of.name()).collect();
        self.broker.logs().describe(Vec::from_iter(names), LeaderWait::Brief).await
    }

    async fn queue_stats(
        &self,
        queue: &QueueDefinition,
        summary: Summary,
        logs: &LogStates,
        deadline: Instant,
    ) -> QueueStats {
        let (unread, dead) = unread_and_dead(queue, &summary, logs);
        let oldest_ready = timeout_at(deadline, self.oldest(queue, &summary)).await.ok().flatten();
        let Summary { counts, totals, mut stalls, waiting_workers, members, .. } = summary;
        let missing = queue.settings.topics.iter().filter(|topic| self.broker.topic(topic.as_str()).is_err());
        stalls.extend(
            missing.map(|name| Stall { cause: StallCause::Scan, detail: format!("there is no topic '{name}'") }),
        );
        if !queue.settings.topics.iter().all(|topic| self.sees_topic(topic.as_str())) {
            stalls.iter_mut().for_each(|stall| {
                stall.detail = "to see why the queue is stalled, you need the describe permission on all of the \
                                queue's topics"
                    .to_owned()
            });
        }
        if let Some(reason) = &queue.disabled_because {
            let detail = format!("the endpoint is disabled until the queue is resumed, because {reason}");
            stalls.retain(|stall| stall.cause != StallCause::Push);
            stalls.push(Stall { cause: StallCause::Push, detail });
        }
        if self.has_credential_ended(queue) {
            let (cause, setting) = match queue.settings.push {
                Some(_) => (StallCause::Push, "push"),
                None => (StallCause::DeadLetters, "dead_letter_topic"),
            };
            stalls.retain(|stall| stall.cause != cause);
            stalls.push(Stall {
                cause,
                detail: format!(
                    "the credential that configured the queue has expired or was revoked; set {setting} again"
                ),
            });
        }
        QueueStats { counts, unread, dead, totals, oldest_ready, waiting_workers, members, stalls }
    }

    async fn oldest(&self, queue: &QueueDefinition, summary: &Summary) -> Option<Duration> {
        let mut reader = Reader::new(self, queue, &summary.sources);
        if self.read_filter().is_some_and(|filter| queue.settings.filter != Some(filter)) {
            return None;
        }

        let mut oldest = None;
        for address in &summary.next_ready {
            let Ok(Ok(QueueRecord { record, .. })) = reader.get(*address).await else { continue };
            let record = record.get();
            let due = Schedule::of(record.headers).ok().and_then(|schedule| schedule.deliver_at);
            let age_ms = self.now().millis().saturating_sub(due.unwrap_or(record.timestamp).millis());
            oldest = oldest.max(Some(Duration::from_millis(u64::try_from(age_ms).unwrap_or(0))));
        }
        oldest
    }
}

/// Counts the offsets that a queue has not read yet, and its dead letters that are neither redriven nor discarded.
fn unread_and_dead(queue: &QueueDefinition, summary: &Summary, logs: &LogStates) -> (u64, u64) {
    let mut unread = 0;
    let mut dead = 0;
    for (index, source) in &summary.sources {
        let Some((log, marks)) = logs.get(&source.of.name()).ok().zip(summary.marks.get(index)) else { continue };
        let within_log =
            |offsets: &Range<Offset>| offsets.end.min(log.records_end).since(offsets.start.max(log.log_start));
        unread += marks.iter().filter(|(_, is_unread)| *is_unread).map(|(offsets, _)| within_log(offsets)).sum::<u64>();
        if source.has_dead_letters && queue.settings.dead_letter_topic.as_ref() == Some(&source.of.topic) {
            dead += unchosen(marks, log).iter().map(within_log).sum::<u64>();
        }
    }
    (unread, dead)
}

/// The offset ranges of a dead-letter topic that have been neither queued for redelivery (redriven) nor discarded.
pub(super) fn unchosen(marks: &[(Range<Offset>, bool)], log: &LogState) -> Vec<Range<Offset>> {
    let starts = [Offset::ZERO].into_iter().chain(marks.iter().map(|(offsets, _)| offsets.end));
    let ends = marks.iter().map(|(offsets, _)| offsets.start).chain([Offset::MAX]);
    starts.zip(ends).map(|(start, end)| start.max(log.log_start)..end.min(log.records_end)).collect()
}
