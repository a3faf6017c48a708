//! Reads queue records from their logs. A coordinator refers to a record only by its address: a source partition and an
//! offset.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::sync::Arc;

use tidegate_machines::queues::calls::{SourceLog, SourceRef, SourceRefs};
use tidegate_model::cursor::LogPosition;
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_model::queues::{Address, End, SourceIndex};
use tidegate_types::record::schedule::decimal;
use tidegate_types::{ErrorCode, Offset, OwnedRecord, PartitionIndex, Record, Timestamp, TopicName, TopicPartition};

use super::{HASH_KIND, PUBLIC_HASH};
use crate::forward::Log;
use crate::gateway::topics::restore::check_restored;
use crate::gateway::{Gateway, Work};
use crate::limits::LimitKind;
use crate::subscription::LogHandle;
use crate::subscription::chunks::Chunk;

/// The size of one log read for a worker. It reads ahead, because the following records are likely to be needed next.
const READ_BYTES: usize = 128 << 10;
const ID_BYTES_MAX: usize = 64;

/// The headers of a dead letter. The first six are Kafka's (KIP-1191).
pub(super) mod header {
    pub(crate) const TOPIC: &str = "__dlq.errors.topic";
    pub(crate) const PARTITION: &str = "__dlq.errors.partition";
    pub(crate) const OFFSET: &str = "__dlq.errors.offset";
    pub(crate) const QUEUE: &str = "__dlq.errors.group";
    pub(crate) const DELIVERIES: &str = "__dlq.errors.delivery.count";
    pub(crate) const MESSAGE: &str = "__dlq.errors.message";
    pub(crate) const REASON: &str = "tg-reason";
    pub(crate) const ID: &str = "tg-id";
    pub(crate) const TIMESTAMP: &str = "tg-timestamp";
    pub(crate) const ALL: [&str; 9] = [TOPIC, PARTITION, OFFSET, QUEUE, DELIVERIES, MESSAGE, REASON, ID, TIMESTAMP];

    /// The value of the [`REASON`] header in a dead letter that is only a notice that the queue has lost records.
    pub(crate) const LOST: &str = "lost";
}

/// A record as a queue delivers it. A record from the dead-letter topic is presented as the original record, with the
/// dead-letter headers added.
#[derive(Debug, Clone)]
pub struct QueueRecord {
    /// The record's id, which stays the same in every delivery, even from the dead-letter topic. It has only letters,
    /// digits and `-`.
    pub id: String,
    pub partition: TopicPartition,
    /// The record. If it has no encoding of its own, the topic's encoding is filled in.
    pub record: OwnedRecord,
    /// When the queue wrote the dead letter from which this record was read.
    pub dead_at: Option<Timestamp>,
}

/// The index of the only partition in [`only_source`].
pub(super) const ONLY_SOURCE: SourceIndex = SourceIndex(0);

/// The sources for a [`Reader`] of one log that the caller has looked up itself.
pub(super) fn only_source(SourceLog { of, has_dead_letters, state }: &SourceLog) -> SourceRefs {
    [(ONLY_SOURCE, SourceRef { of: of.clone(), epoch: state.epoch, has_dead_letters: *has_dead_letters })].into()
}

/// Returns the value of the record's last header with this name.
pub(super) fn header_of<'r>(record: &Record<'r>, name: &str) -> Option<&'r [u8]> {
    record.headers.iter().filter(|header| header.name == name).last()?.value
}

pub(super) fn text_header<'r>(record: &Record<'r>, name: &str) -> Option<&'r str> {
    std::str::from_utf8(header_of(record, name)?).ok()
}

/// Reads records of one queue. It checks no permissions.
pub(super) struct Reader<'r> {
    gateway: &'r Gateway,
    queue: &'r QueueDefinition,
    sources: &'r SourceRefs,
    open: BTreeMap<SourceIndex, OpenSource>,
}

struct OpenSource {
    topic: Arc<Topic>,
    log: LogHandle,
    /// The readable offsets whose records have not been deleted or truncated since the queue scanned them.
    kept: Range<Offset>,
    chunk: Option<Arc<Chunk>>,
}

impl<'r> Reader<'r> {
    pub(super) fn new(gateway: &'r Gateway, queue: &'r QueueDefinition, sources: &'r SourceRefs) -> Self {
        Self { gateway, queue, sources, open: BTreeMap::new() }
    }

    /// Returns the record at a partition and offset, or the reason why it no longer exists.
    ///
    /// # Errors
    /// The log cannot be read now, or is damaged.
    pub(super) async fn get(&mut self, Address { source, offset }: Address) -> Result<Result<QueueRecord, End>, Error> {
        let named = self.sources.get(&source).ok_or(Error::LeaderUnavailable)?;
        if self.open.get(&source).is_none_or(|open| offset >= open.kept.end) {
            let opened = Box::pin(self.gateway.open_source(named, offset)).await?;
            self.open.insert(source, opened);
        }
        let Some(open) = self.open.get_mut(&source).filter(|open| open.kept.contains(&offset)) else {
            return Ok(Err(End::Lost));
        };

        if !open.chunk.as_ref().is_some_and(|chunk| chunk.offsets.contains(&offset)) {
            open.chunk = Box::pin(self.gateway.chunk_at(&open.log, offset, READ_BYTES)).await?;
        }
        let Some(chunk) = &open.chunk else { return Ok(Err(End::Lost)) };
        let Some(record) = chunk.records_from(offset).next().filter(|record| record.offset == offset) else {
            return Ok(Err(End::Compacted));
        };

        open.log.count_read(1, record.content_bytes() as u64);
        let record = Record { encoding: record.encoding.or(open.topic.config.value_encoding), ..record };
        let original = named.has_dead_letters.then(|| original_of(&record)).flatten();
        let found = original.unwrap_or_else(|| plain(self.queue, &open.topic, named.of.partition, &record));
        Ok(Ok(QueueRecord { dead_at: named.has_dead_letters.then_some(record.timestamp), ..found }))
    }
}

/// Wraps a log record as a queue record, and derives its id. The id covers the timestamp too, because a different
/// record can reuse an offset after a log truncation.
fn plain(queue: &QueueDefinition, topic: &Topic, partition: PartitionIndex, record: &Record<'_>) -> QueueRecord {
    let topic_id = topic.public_id().get();
    let timestamp = record.timestamp.millis().to_be_bytes();
    let hash = PUBLIC_HASH.derive_id(HASH_KIND, &[queue.name.as_str().as_bytes(), topic_id.as_bytes(), &timestamp]);
    let mut id = String::with_capacity(ID_BYTES_MAX);
    // Writing to a string cannot fail.
    let _ = write!(id, "{hash:016x}-{partition}-{}", record.offset);
    QueueRecord {
        id,
        partition: TopicPartition { topic: topic.name.clone(), partition },
        record: record.into(),
        dead_at: None,
    }
}

/// Reconstructs the original record from a dead letter. `None` if the dead letter is not a copy that a queue wrote.
fn original_of(letter: &Record<'_>) -> Option<QueueRecord> {
    let is_id =
        |id: &&str| id.len() <= ID_BYTES_MAX && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let id = text_header(letter, header::ID).filter(is_id)?.to_owned();
    let topic = TopicName::new(text_header(letter, header::TOPIC)?).ok()?;
    let partition = PartitionIndex::new(decimal(header_of(letter, header::PARTITION))?);
    let offset = Offset::new(decimal(header_of(letter, header::OFFSET))?)?;
    let timestamp = text_header(letter, header::TIMESTAMP)?.parse().map(Timestamp::from_millis).ok()?;

    let record = OwnedRecord::from(&Record { offset, timestamp, ..*letter });
    Some(QueueRecord { id, partition: TopicPartition { topic, partition }, record, dead_at: None })
}

impl Gateway {
    /// Adds the ranges within `offsets` that have no committed record to `gaps`, in ascending order. Stops early after
    /// reading `max_bytes`, or when `gaps` has `max_gaps` entries.
    pub(super) async fn find_gaps(
        &self,
        source: &SourceRef,
        mut offsets: Range<Offset>,
        (max_bytes, max_gaps): (usize, usize),
        gaps: &mut Vec<Range<Offset>>,
    ) -> Result<(), Error> {
        let open = self.open_source(source, offsets.start).await?;
        offsets.end = offsets.end.min(open.kept.end);

        let mut bytes = 0;
        while !offsets.is_empty() && bytes < max_bytes && gaps.len() < max_gaps {
            let Some(chunk) = self.chunk_at(&open.log, offsets.start, READ_BYTES).await? else { break };
            let end = chunk.offsets.end.min(offsets.end);
            let present = chunk.records_from(offsets.start).map(|record| record.offset).take_while(|it| *it < end);
            for offset in present.chain([end]) {
                gaps.extend(Some(offsets.start..offset).filter(|gap| !gap.is_empty()));
                offsets.start = offset.next().min(end);
            }
            bytes += chunk.bytes;
        }
        Ok(())
    }

    /// Opens the log of one of the queue's partitions, to read the previously scanned record at `offset`.
    async fn open_source(&self, source: &SourceRef, offset: Offset) -> Result<OpenSource, Error> {
        let topic = self.topic_of(&source.of)?;
        let has_it = |log: &LogHandle| kept_offsets(log, source).is_ok_and(|kept| offset < kept.end);
        let log = match self.broker.chunks().log(&source.of).filter(has_it) {
            Some(log) => log,
            None => {
                let opened = self.broker.logs().open(&[source.of.name()]).await.pop();
                let opened = opened.unwrap_or(Err(Error::LeaderUnavailable))?;
                // Opening a log needs a request only if the log is on another node.
                let is_routed = matches!(opened, Log::Routed(_));
                let log = LogHandle::new(&topic, opened, None, Arc::clone(self.broker.fetch_context()));
                if is_routed {
                    self.broker.chunks().keep_log(&source.of, &log);
                }
                log
            }
        };

        // A new leader may not know yet that the record is acknowledged. It is lost only if a later epoch has taken
        // its offset.
        let kept = kept_offsets(&log, source)?;
        if offset >= kept.end && end_since(&log, source, offset.next())?.is_none() {
            return Err(Error::LeaderUnavailable);
        }
        Ok(OpenSource { topic, log, kept, chunk: None })
    }

    /// Returns the topic of a partition that a queue reads. If this node's metadata lacks the topic, the error is
    /// retryable, because the coordinator's metadata may be newer.
    pub(super) fn topic_of(&self, of: &PartitionRef) -> Result<Arc<Topic>, Error> {
        let topic = self.broker.topic(of.topic.as_str()).ok().filter(|topic| topic.id == of.id);
        let topic = topic.filter(|topic| topic.partition(of.partition).is_some()).ok_or(Error::LeaderUnavailable)?;
        check_restored(&topic).map(|()| topic)
    }

    /// Reads consecutive records starting at an offset; `None` if that offset was deleted.
    pub(super) async fn chunk_at(
        &self,
        log: &LogHandle,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<Option<Arc<Chunk>>, Error> {
        if let known @ Some(_) = self.broker.chunks().get(log.version(), offset) {
            return Ok(known);
        }

        // A queue gives up on a damaged record. It must wait instead while another replica may have an intact copy.
        let has_other_replica = || {
            let topic = self.broker.topic(log.id().topic.as_str());
            topic.is_ok_and(|topic| {
                topic.partition(log.id().partition).is_some_and(|state| state.settled_replicas().len() > 1)
            })
        };
        let found = match log.read(offset, max_bytes, self.limit(LimitKind::QueueReads)).await {
            Err(error) if error.is_damage() && has_other_replica() => return Err(Error::LeaderUnavailable),
            found => found?,
        };
        let Some((batches, next)) = found else {
            return Ok(None);
        };
        if next <= offset {
            return Err(Error::LeaderUnavailable);
        }

        let work = Work::on_batches(&batches);
        let chunk = self.compute(work, move || Chunk::decode(&batches, offset..next, max_bytes)).await?;
        let chunk = Arc::new(chunk.map_err(|error| Error::OnLeader {
            code: ErrorCode::CorruptLog,
            detail: format!("{}: the batch at offset {offset} cannot be read: {error}", log.id()),
        })?);
        self.broker.chunks().insert(log.version(), &chunk);
        Ok(Some(chunk))
    }
}

/// The range of readable offsets at which the log still has the same records that the queue scanned. It excludes
/// offsets that were truncated after a leader change.
fn kept_offsets(log: &LogHandle, source: &SourceRef) -> Result<Range<Offset>, Error> {
    let readable = log.readable()?;
    Ok(readable.start..end_since(log, source, readable.end)?.unwrap_or(readable.end))
}

/// Checks whether a log truncation has removed records that the queue has already scanned. `reached` is the offset up
/// to which the queue has scanned. Returns the offset at which the log was truncated if that offset is below `reached`,
/// and `None` otherwise.
pub(super) fn end_since(log: &LogHandle, source: &SourceRef, reached: Offset) -> Result<Option<Offset>, Error> {
    let now = log.position(reached);
    let end = log.resume_at(LogPosition { epoch: source.epoch, ..now });
    // A single-node cluster reports an unknown epoch as invalid.
    let end = end.map_err(|_| Error::LeaderUnavailable)?;
    Ok(Some(end).filter(|end| *end < reached && now.epoch > source.epoch))
}
