//! Read-only queries of queues: statistics, and peeking at open (unfinished) records and dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_machines::queues::calls::{Call, Description, QueueCall, Reply, SourceRef, SourceRefs, Summary};
use tidegate_model::error::Error;
use tidegate_model::log_state::{LogState, LogStates};
use tidegate_model::metadata::queue::{Order, QueueDefinition};
use tidegate_model::queues::{Address, Counts, OpenRecord, RecordState, Totals};
use tidegate_types::record::schedule::Schedule;
use tidegate_types::{GroupId, Offset, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::read::{QueueRecord, Reader};
use super::settings::within;
use super::{key_hash, unexpected};
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;
use crate::limits::Permit;
use crate::{PushStatus, ShareMember, Stall, StallCause};

/// How long a list request waits for the queues' coordinators, and how long a describe request waits for record reads.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of records and bytes that one peek returns. The first record may exceed the byte limit.
const PEEK_RECORDS_MAX: usize = 1_000;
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

/// A record in the dead-letter topic that has been neither queued for redelivery (redriven) nor discarded.
#[derive(Debug, Clone)]
pub struct PeekedDeadLetter {
    /// The dead letter's offset in the dead-letter topic.
    pub offset: Offset,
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

impl Gateway {
    /// Lists the queues that pass `is_wanted` and that the caller may describe, ordered by name.
    pub async fn list_queues(&self, is_wanted: impl Fn(&QueueDefinition) -> bool) -> Vec<QueueOverview> {
        let image = self.metadata().image;
        let queues = image.queues.values().filter(|queue| self.sees_group(&queue.name) && is_wanted(queue));
        let queues = Vec::from_iter(queues.cloned());
        let deadline = Instant::now() + QUERY_TIMEOUT;

        let coordinators = BTreeSet::from_iter(queues.iter().filter_map(|queue| self.coordinator_of_queue(queue).ok()));
        let calls = coordinators.iter().map(|at| timeout_at(deadline, self.broker.queues().call(at, Call::Summaries)));
        let mut summaries = BTreeMap::new();
        for reply in join_all(Vec::from_iter(calls)).await {
            if let Ok(Ok(Reply::Summaries(of_one))) = reply {
                summaries.extend(of_one.into_iter().map(|summary| (summary.id, summary)));
            }
        }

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
        let Description { summary, longest_keys: mut keys, push, members } = *description;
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
        Ok(QueueDescription { queue, stats, longest_keys, push, members })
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
        let wanted = records.into_iter().map(|open| (open.address, open));
        self.read_all(&queue, &sources, wanted, |open, record| PeekedRecord { open, record }).await
    }

    /// Reads a queue's dead letters starting at an offset, omitting those that were already queued for redelivery
    /// (redriven) or discarded.
    ///
    /// # Errors
    /// As [`Gateway::choose_dead_letters`].
    pub async fn peek_dead_letters(
        &self,
        name: &GroupId,
        from: u64,
        most: usize,
    ) -> Result<Peeked<PeekedDeadLetter>, Error> {
        let queue = self.queue_to_manage(name)?;
        within("?max_records", most, 1..=PEEK_RECORDS_MAX)?;
        let (of, log) = self.dead_letter_log(&queue).await?;
        let Reply::Describe(description) = self.call_queue(&queue, QueueCall::Describe).await? else {
            return Err(unexpected());
        };

        let summary = &description.summary;
        let known = summary.sources.iter().find(|(_, source)| source.has_dead_letters && source.of == of);
        let (&source, _) = known.ok_or(Error::LeaderUnavailable)?;
        let ranges = unchosen(&summary.marks[&source], &log).into_iter();
        let offsets =
            ranges.flat_map(|offsets| offsets.start.get().max(from)..offsets.end.get()).filter_map(Offset::new);

        let sources = SourceRefs::from([(source, SourceRef { of, epoch: log.epoch, has_dead_letters: true })]);
        let wanted = Vec::from_iter(offsets.take(most).map(|offset| (Address { source, offset }, offset)));
        self.read_all(&queue, &sources, wanted.into_iter(), |offset, record| PeekedDeadLetter { offset, record }).await
    }

    async fn read_all<K, R>(
        &self,
        queue: &QueueDefinition,
        sources: &SourceRefs,
        wanted: impl Iterator<Item = (Address, K)>,
        combine: impl Fn(K, QueueRecord) -> R,
    ) -> Result<Peeked<R>, Error> {
        self.authorize_sources(queue, sources)?;
        let mut reader = Reader::new(self, queue, sources);
        let mut peeked = Peeked { records: Vec::new(), memory: self.response_memory().admit(0)? };
        for (address, known) in wanted {
            let Ok(record) = reader.get(address).await? else { continue };
            let bytes = record.record.get().content_bytes();
            if !peeked.records.is_empty() && peeked.memory.amount() + bytes > PEEK_BYTES_MAX {
                break;
            }
            peeked.memory.grow(bytes)?;
            peeked.records.push(combine(known, record));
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
        let mut unread = 0;
        let mut dead = 0;
        for (index, source) in &summary.sources {
            let Some((log, marks)) = logs.get(&source.of.name()).ok().zip(summary.marks.get(index)) else { continue };
            let within_log =
                |offsets: &Range<Offset>| offsets.end.min(log.records_end).since(offsets.start.max(log.log_start));
            unread +=
                marks.iter().filter(|(_, is_unread)| *is_unread).map(|(offsets, _)| within_log(offsets)).sum::<u64>();
            if source.has_dead_letters && queue.settings.dead_letter_topic.as_ref() == Some(&source.of.topic) {
                dead += unchosen(marks, log).iter().map(within_log).sum::<u64>();
            }
        }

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

/// The offset ranges of a dead-letter topic that have been neither queued for redelivery (redriven) nor discarded.
fn unchosen(marks: &[(Range<Offset>, bool)], log: &LogState) -> Vec<Range<Offset>> {
    let starts = [Offset::ZERO].into_iter().chain(marks.iter().map(|(offsets, _)| offsets.end));
    let ends = marks.iter().map(|(offsets, _)| offsets.start).chain([Offset::MAX]);
    starts.zip(ends).map(|(start, end)| start.max(log.log_start)..end.min(log.records_end)).collect()
}
