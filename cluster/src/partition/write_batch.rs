//! Combines several appends into one write. Records that arrived during the previous write are merged into as few
//! batches as possible.
//!
//! An append is never split across writes, and an append without a producer id is never split across batches.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use tidegate_model::error::Error;
use tidegate_storage::{PartitionLog, WriteMode};
use tidegate_types::topic_config::{KeyIndexMode, TimestampType};
use tidegate_types::{BatchBuilder, LeaderEpoch, Offset, RecordBatch, SequencedBatch, Timestamp, TopicConfig, limits};
use tokio::sync::Notify;

use super::counts::Counts;
use crate::stored::append::{Append, AppendReceipt, AppendReply, Payload};

/// The maximum size of one write, unless a single append is larger. This is enough for full disk throughput, and does
/// not delay later appends for long.
const WRITE_BYTES_MAX: usize = 4 << 20;

/// The minimum size of a write whose sync may overlap with the next write. Overlapping a smaller write gains nothing.
const OVERLAP_BYTES_MIN: usize = 64 << 10;

/// The maximum size of a batch that several appends share in an indexed topic, where a read by key reads the whole
/// batch for one record.
const INDEXED_BYTES_MAX: usize = 16 << 10;

/// The batches that one write appends to a log.
#[derive(Debug)]
pub(super) struct WriteBatch {
    config: Arc<TopicConfig>,
    epoch: LeaderEpoch,
    /// The time for records of a `LogAppendTime` topic; `None` for other topics.
    append_time: Option<Timestamp>,
    start: Offset,
    end: Offset,
    bytes: usize,
    batches: Vec<RecordBatch>,
    /// The open batch into which records without a producer id are merged, even if they come from different requests.
    shared: Option<BatchBuilder>,
    /// Appends that are acknowledged after the write, without waiting for a sync.
    unsynced_replies: Vec<(AppendReply, AppendReceipt)>,
}

impl WriteBatch {
    /// Begins a write at `start`, the end of the log.
    pub(super) fn new(start: Offset, epoch: LeaderEpoch, config: &Arc<TopicConfig>, now: Timestamp) -> Self {
        Self {
            config: Arc::clone(config),
            epoch,
            append_time: (config.timestamp_type == TimestampType::LogAppendTime).then_some(now),
            start,
            end: start,
            bytes: 0,
            batches: Vec::new(),
            shared: None,
            unsynced_replies: Vec::new(),
        }
    }

    /// The end of the log before the write.
    pub(super) fn start(&self) -> Offset {
        self.start
    }

    /// The end of the log after the write.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn append_time(&self) -> Option<Timestamp> {
        self.append_time
    }

    /// Whether there is nothing to write.
    pub(super) fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// Whether the append `next` fits into this disk write: the write is empty, or stays within `WRITE_BYTES_MAX`.
    /// Batches copied from another log with their original offsets always get their own write, because they may span a
    /// whole segment's offset range.
    pub(super) fn has_room(&self, next: &Append) -> bool {
        let is_copy = || {
            let required_offset = next.payload.as_ref().and_then(Payload::required_offset);
            required_offset.or_else(|| self.batches.first()?.kept_offset()).is_some()
        };
        self.is_empty() || (self.bytes + next.bytes <= WRITE_BYTES_MAX && !is_copy())
    }

    /// Adds the records of an append. `following` are the appends behind it, from which the size of a shared batch is
    /// estimated.
    ///
    /// # Errors
    /// [`Error::Internal`] if the partition has no offsets left.
    pub(super) fn push(&mut self, payload: Payload, bytes: usize, following: &VecDeque<Append>) -> Result<(), Error> {
        self.end =
            self.end.checked_add(payload.offset_count()).ok_or_else(|| Error::Internal(NO_OFFSETS.to_owned()))?;
        self.bytes += bytes;
        match payload {
            Payload::Records { set, producer: Some(producer) } => {
                self.finish_shared();
                let mut builder = BatchBuilder::with_capacity(set.bytes());
                builder.push(&set);
                self.batches.push(builder.finish_for(producer));
            }
            Payload::Records { set, producer: None } => {
                let batch_bytes_max = self.shared_bytes_max();
                if self.shared.as_ref().is_some_and(|builder| builder.len() + set.bytes() > batch_bytes_max) {
                    self.finish_shared();
                }
                let capacity = || set.bytes() + bytes_to_share(following, batch_bytes_max.saturating_sub(set.bytes()));
                self.shared.get_or_insert_with(|| BatchBuilder::with_capacity(capacity())).push(&set);
            }
            Payload::Batches(batches) => {
                self.finish_shared();
                self.batches.extend(batches);
            }
            Payload::Marker(_) | Payload::Stream(_) => unreachable!("the leader makes their records"),
        }
        Ok(())
    }

    fn shared_bytes_max(&self) -> usize {
        let is_indexed = self.config.key_index != KeyIndexMode::None;
        self.config.batch_bytes_max.min(if is_indexed { INDEXED_BYTES_MAX } else { limits::COALESCE_BYTES_MAX })
    }

    /// Adds an append that is acknowledged after the write, without waiting for a sync.
    pub(super) fn reply_unsynced(&mut self, reply: AppendReply, receipt: AppendReceipt) {
        self.unsynced_replies.push((reply, receipt));
    }

    /// Takes the appends that [`WriteBatch::run`] has not acknowledged, because it failed.
    pub(super) fn take_unanswered(&mut self) -> Vec<(AppendReply, AppendReceipt)> {
        std::mem::take(&mut self.unsynced_replies)
    }

    fn finish_shared(&mut self) {
        self.batches.extend(self.shared.take().map(BatchBuilder::finish));
    }

    /// Chooses which thread runs this write, and whether the next write may start while this one is being synced. That
    /// overlap is allowed only if this write has at least `OVERLAP_BYTES_MIN` bytes and the caller passes a notifier in
    /// `synced`. The notifier is then signalled when the sync finishes.
    pub(super) fn mode(&self, log: &PartitionLog, synced: Option<&Arc<Notify>>) -> WriteMode {
        if self.config.compression.is_none() && log.is_quick_append(self.bytes as u64, self.end, self.epoch) {
            return WriteMode::Quick;
        }
        let synced = synced.filter(|_| self.bytes >= OVERLAP_BYTES_MIN).cloned();
        synced.map_or(WriteMode::Plain, |synced| WriteMode::Overlapped(Box::new(move || synced.notify_one())))
    }

    /// Writes the batches. This blocks, so call it on a disk thread.
    ///
    /// # Errors
    /// [`Error::WriteOutcomeUnknown`] if the failure left the log read-only, in which case the records may be in the
    /// log. After any other error, nothing was written.
    pub(super) fn run(&mut self, log: &mut PartitionLog, counts: &Counts) -> Result<(), Error> {
        let was_writable = log.is_writable();
        let written = self.write(log, counts);
        let written = written
            .map_err(|error| if was_writable && !log.is_writable() { Error::WriteOutcomeUnknown } else { error });
        if written.is_ok() {
            let keys = log.producers().keys();
            for (reply, receipt) in self.take_unanswered() {
                reply.send(Ok(receipt.with_key_window(|| keys.remembered_ms())));
            }
        }
        written
    }

    fn write(&mut self, log: &mut PartitionLog, counts: &Counts) -> Result<(), Error> {
        self.finish_shared();
        if self.batches.is_empty() {
            return Ok(());
        }
        let batches = std::mem::take(&mut self.batches);
        let batches = sequence(batches, self.start, self.epoch, &self.config, self.append_time)?;
        let start = Instant::now();
        log.begin_epoch(self.epoch)?;
        log.append(&batches)?;
        counts.appended(&batches, start.elapsed());
        Ok(())
    }
}

const NO_OFFSETS: &str = "cannot append: the partition has no offsets left below the largest possible offset";

/// The total size, up to `max`, of the queued records that will be merged into one batch. The size is used to allocate
/// the batch once, because growing a batch copies it.
fn bytes_to_share(queue: &VecDeque<Append>, max: usize) -> usize {
    let mut total = 0;
    for next in queue {
        match &next.payload {
            Some(Payload::Records { set, producer: None }) if total + set.bytes() <= max => total += set.bytes(),
            Some(Payload::Stream(stream)) if stream.attempt.id.is_none() => return max.min(total + 4 * next.bytes),
            _ => break,
        }
    }
    total
}

/// Compresses batches with the topic's codec, and assigns their timestamp, offsets and leader epoch.
fn sequence(
    batches: Vec<RecordBatch>,
    start: Offset,
    epoch: LeaderEpoch,
    config: &TopicConfig,
    append_time: Option<Timestamp>,
) -> Result<Vec<SequencedBatch>, Error> {
    let mut next = start;
    let mut sequenced = Vec::with_capacity(batches.len());
    // A client's compressed batch may be far larger when decompressed. Beyond this many bytes, batches keep their
    // codec.
    let mut decompressed_bytes_max = limits::BODY_BYTES_DEFAULT;
    for mut batch in batches {
        if let Some(codec) = config.compression {
            let recompressed = batch.recompress(codec, config.batch_bytes_max.min(decompressed_bytes_max));
            batch = recompressed.map_err(|error| Error::Internal(format!("failed to compress a batch: {error}")))?;
        }
        decompressed_bytes_max = decompressed_bytes_max.saturating_sub(batch.len());
        if let Some(now) = append_time {
            batch = batch.with_append_time(now);
        }
        let end = next.checked_add(batch.offset_count());
        sequenced.push(batch.sequence(next, epoch).ok_or_else(|| Error::Internal(NO_OFFSETS.to_owned()))?);
        next = end.ok_or_else(|| Error::Internal(NO_OFFSETS.to_owned()))?;
    }
    Ok(sequenced)
}

#[cfg(test)]
mod tests {
    use tidegate_types::{Encoding, Limits, RecordSetBuilder};

    use super::*;

    /// Records that would exceed the last offset are refused. Smaller appends still fit.
    #[test]
    fn offsets_do_not_wrap_around() {
        let records = |count| {
            let limits = Limits::default();
            let mut set = RecordSetBuilder::with_capacity(&limits, count, 0);
            (0..count).for_each(|_| {
                set.push(Timestamp::from_millis(1), Encoding::Bytes, None, Some(b"v"), [].into_iter()).unwrap()
            });
            Payload::Records { set: set.finish(), producer: None }
        };
        let last = Offset::MAX.saturating_sub(1);
        let mut write = WriteBatch::new(last, LeaderEpoch::ZERO, &Arc::default(), Timestamp::from_millis(1));
        assert!(write.push(records(3), 1, &VecDeque::new()).is_err() && write.is_empty());
        assert!(write.push(records(1), 1, &VecDeque::new()).is_ok());
        assert_eq!(write.end(), Offset::MAX);
    }
}
