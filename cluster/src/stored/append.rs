//! Types that a partition shares with its callers: an append, and its result.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_model::error::Error;
use tidegate_model::marker::Marker;
use tidegate_model::verification::VerificationGuard;
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::topic_config::Durability;
use tidegate_types::{BatchBuilder, Key, Offset, ProducerSequence, RecordBatch, RecordSet, Timestamp};
use tokio::sync::oneshot;

use super::streams::StreamAppend;
use crate::limits::Permits;

/// When a produce request is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Acks {
    /// As soon as the append is queued. The write may still fail.
    None,
    /// After the leader's write, before any sync.
    Leader,
    /// When the high watermark has passed the records. With `durability=fsync` they are then on the disk of every
    /// in-sync replica.
    #[default]
    All,
}

/// The records of one request for one partition. They stay together in the log.
#[derive(Debug)]
pub(crate) enum Payload {
    /// Records that are not in a record batch yet. If they have no producer id, they may share a batch with other
    /// requests' records.
    Records {
        set: RecordSet,
        /// The producer id, epoch and sequence by which a retry is recognised.
        producer: Option<ProducerSequence>,
    },
    /// Validated record batches, which are not merged with other requests' records. Either all are written or none.
    Batches(Vec<RecordBatch>),
    /// A commit or abort marker. The leader writes a control batch for it only if its transaction is still open in this
    /// partition.
    Marker(Marker),
    /// A request for a stream. The leader builds its records, because they contain the stream's next state.
    Stream(Box<StreamAppend>),
}

impl Payload {
    /// The producer id, epoch and sequence of each idempotent batch, with its number of records.
    pub(crate) fn sequences(&self) -> impl Iterator<Item = (ProducerSequence, u32)> + '_ {
        let count = |records: u64| u32::try_from(records).unwrap_or(u32::MAX);
        let (records, batches) = match self {
            Self::Records { set, producer } => (producer.map(|producer| (producer, count(set.len() as u64))), &[][..]),
            Self::Batches(batches) => (None, batches.as_slice()),
            Self::Marker(_) => (None, &[][..]),
            Self::Stream(stream) => (stream.attempt.id.map(|id| (id, count(self.offset_count()))), &[][..]),
        };
        records
            .into_iter()
            .chain(batches.iter().filter_map(move |batch| Some((batch.producer()?, count(batch.record_count())))))
    }

    /// The original offset that batches copied from another log must keep; `None` for other payloads.
    pub(crate) fn required_offset(&self) -> Option<Offset> {
        match self {
            Self::Records { .. } | Self::Marker(_) | Self::Stream(_) => None,
            Self::Batches(batches) => batches.first().and_then(RecordBatch::kept_offset),
        }
    }

    /// Converts the payload into record batches, without merging it with the records of other requests.
    pub(crate) fn into_batches(self) -> Vec<RecordBatch> {
        let (set, producer) = match self {
            Self::Records { set, producer } => (set, producer),
            Self::Batches(batches) => return batches,
            Self::Marker(_) | Self::Stream(_) => unreachable!("markers and streams have their own calls"),
        };
        let mut builder = BatchBuilder::with_capacity(set.bytes());
        builder.push(&set);
        vec![match producer {
            Some(producer) => builder.finish_for(producer),
            None => builder.finish(),
        }]
    }

    /// An upper bound on the payload's size in the log.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Records { set, .. } => set.bytes() + BATCH_HEADER_BYTES,
            Self::Batches(batches) => batches.iter().map(RecordBatch::len).sum(),
            Self::Marker(_) => 0,
            Self::Stream(stream) => stream.attempt.request.batch_bytes(),
        }
    }

    /// The number of offsets that the payload takes.
    pub(crate) fn offset_count(&self) -> u64 {
        match self {
            Self::Records { set, .. } => set.len() as u64,
            Self::Batches(batches) => batches.iter().map(RecordBatch::offset_count).sum(),
            Self::Marker(_) => 0,
            Self::Stream(stream) => stream.attempt.request.record_count() as u64,
        }
    }
}

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendReceipt {
    /// Offset of the first record. The others follow without a gap.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// The timestamp assigned to the records, if the topic uses `LogAppendTime`.
    pub append_time: Option<Timestamp>,
    /// The topic's durability. If it changed between the write and the acknowledgement, this is the weaker one.
    pub durability: Durability,
    /// Whether this request wrote the records or was a duplicate.
    pub origin: DuplicateStatus,
    /// How long the partition remembers the request's idempotency key, in ms; `None` if the request has none.
    pub key_window_ms: Option<i64>,
}

impl AppendReceipt {
    /// Sets `key_window_ms` to the time for which the partition now remembers idempotency keys. The value has to be
    /// refreshed because any write may shorten that time. Does nothing if the request has no idempotency key.
    #[must_use]
    pub(crate) fn with_key_window(self, window_ms: impl FnOnce() -> i64) -> Self {
        Self { key_window_ms: self.key_window_ms.map(|_| window_ms()), ..self }
    }
}

/// Whether the records of an [`AppendReceipt`] were written by this request or by an earlier copy of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DuplicateStatus {
    /// This request wrote the records.
    Written,
    /// The request is a duplicate. The receipt has the original's offsets.
    Replayed,
    /// The request is a duplicate, but the original's offsets are no longer known or are not consecutive. The receipt's
    /// offsets are meaningless.
    Forgotten,
}

/// The pending result of one append. The append runs to its end whether or not the result is awaited.
#[derive(Debug)]
#[must_use = "use `detach` if the result of an append does not matter"]
pub struct PendingAppend {
    result: oneshot::Receiver<AppendResult>,
}

impl PendingAppend {
    pub(crate) fn new(result: oneshot::Receiver<AppendResult>) -> Self {
        Self { result }
    }

    /// Waits for the result, for at most `timeout`.
    ///
    /// # Errors
    /// [`Error::WriteTimeout`] if there is no result by then: the records may still be written. Otherwise the error of
    /// the append.
    pub async fn wait(self, timeout: Duration) -> Result<AppendReceipt, Error> {
        match tokio::time::timeout(timeout, self.result).await {
            // Only a lookup has no receipt.
            Ok(Ok(result)) => result?.ok_or(Error::WriteTimeout),
            // The partition was closed before the append completed: the records may have been written.
            Ok(Err(_)) | Err(_) => Err(Error::WriteTimeout),
        }
    }

    /// Ignores the result (`acks=none`).
    pub fn detach(self) {}
}

/// The result of an append or a duplicate lookup. `Ok(None)` means that a lookup found nothing.
pub(crate) type AppendResult = Result<Option<AppendReceipt>, Error>;

/// The producer id, epoch and sequence of each idempotent batch, with its number of records. Empty if a retry of the
/// request cannot be recognised.
pub(crate) type BatchSequences = Vec<(ProducerSequence, u32)>;

/// What the leader must check before it writes an append, apart from the producer's state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Conditions {
    /// The log must have reached this offset, and must have no record at or after it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expected_offset: Option<Offset>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keys: Vec<KeyCondition>,
    /// The generation of the key index for which the records' keys were validated, if the topic had one. A leader
    /// whose topic has another index rejects the append, because the check of the older records would miss it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_index: Option<u32>,
}

impl Conditions {
    /// Whether the append depends on the records in the log.
    pub(crate) fn can_fail(&self) -> bool {
        self.expected_offset.is_some() || !self.keys.is_empty()
    }
}

/// Requires that a key has no record in another open transaction, and optionally that it ends at an offset.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct KeyCondition {
    pub(crate) key: Key,
    pub(crate) expected: Option<Offset>,
    /// The index of the record in its request, for the error.
    pub(crate) index: u32,
}

/// An append in the queue of a partition.
#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) sequences: BatchSequences,
    /// The records to write; `None` for a duplicate lookup, which only searches for an earlier copy of the request.
    pub(crate) payload: Option<Payload>,
    /// The size of the payload.
    pub(crate) bytes: usize,
    /// Whether the append was already held back once to wait for its producer's batches with lower sequence numbers,
    /// which did not arrive. Such an append must not wait again.
    pub(crate) was_buffered: bool,
    /// Whether the producer sends all its batches for this partition on one connection, so that they arrive in order.
    pub(crate) is_in_order: bool,
    /// The topic's partition count when the records were routed. The count is given if adding partitions could send a
    /// retry to a different partition.
    pub(crate) known_partitions: Option<u32>,
    pub(crate) conditions: Conditions,
    /// For a transactional batch from a Kafka client, the proof that the coordinator has this partition in the open
    /// transaction (KIP-890).
    pub(crate) guard: Option<VerificationGuard>,
    pub(crate) reply: AppendReply,
    pub(crate) redirect: Option<Box<dyn Redirect>>,
}

/// Forwards an unwritten append to the next leader when this node loses the leadership.
pub(crate) trait Redirect: std::fmt::Debug + Send {
    fn forward(self: Box<Self>, payload: Payload, bytes: usize, conditions: Conditions, reply: AppendReply);
}

impl Append {
    pub(crate) fn new(payload: Payload, bytes: usize, reply: AppendReply) -> Self {
        Self {
            sequences: payload.sequences().collect(),
            payload: Some(payload),
            bytes,
            was_buffered: false,
            is_in_order: false,
            known_partitions: None,
            conditions: Conditions::default(),
            guard: None,
            reply,
            redirect: None,
        }
    }

    /// The keys whose states the leader needs to decide the append.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        let stream = if let Some(Payload::Stream(stream)) = &self.payload { Some(stream.keys()) } else { None };
        self.conditions.keys.iter().map(|condition| &condition.key).chain(stream.into_iter().flatten())
    }

    /// Returns the batch that the leader must check against its producer's open transaction. A transactional append has
    /// exactly one. Returns `None` for non-transactional appends and for a coordinator's own appends, which are not
    /// checked.
    pub(crate) fn transactional_batch(&self) -> Option<&RecordBatch> {
        let Some(Payload::Batches(batches)) = &self.payload else { return None };
        batches.first().filter(|batch| batch.is_transactional() && !self.sequences.is_empty())
    }

    /// Forwards the append to the next leader if it has both a payload and a `redirect`. Fails any other append with
    /// `error`.
    pub(crate) fn turn_away(self, error: &Error) {
        match self.redirect.zip(self.payload) {
            Some((redirect, payload)) => redirect.forward(payload, self.bytes, self.conditions, self.reply),
            None => self.reply.send(Err(error.clone())),
        }
    }

    pub(crate) fn lookup(sequences: BatchSequences, reply: AppendReply) -> Self {
        Self {
            sequences,
            payload: None,
            bytes: 0,
            was_buffered: false,
            is_in_order: false,
            known_partitions: None,
            conditions: Conditions::default(),
            guard: None,
            reply,
            redirect: None,
        }
    }
}

/// The channel for an append's result. Dropping it releases the append's permits in the partition and on the node.
#[derive(Debug)]
pub(crate) struct AppendReply {
    pub(crate) acks: Acks,
    result: oneshot::Sender<AppendResult>,
    _admitted: Permits,
}

impl AppendReply {
    pub(crate) fn new(acks: Acks, admitted: Permits) -> (Self, oneshot::Receiver<AppendResult>) {
        let (sender, result) = oneshot::channel();
        (Self { acks, result: sender, _admitted: admitted }, result)
    }

    /// Sends the append's result. The result is discarded if the receiver has stopped waiting.
    pub(crate) fn send(self, result: Result<AppendReceipt, Error>) {
        let _ = self.result.send(result.map(Some));
    }

    /// Completes a duplicate lookup that found nothing.
    pub(crate) fn send_not_found(self) {
        let _ = self.result.send(Ok(None));
    }
}
