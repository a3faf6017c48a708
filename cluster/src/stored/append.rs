//! Types that a partition shares with its callers: an append, and its result.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_model::error::Error;
use tidegate_model::marker::Marker;
use tidegate_model::verification::VerificationGuard;
use tidegate_types::topic_config::Durability;
use tidegate_types::{BatchBuilder, Offset, ProducerSequence, RecordBatch, RecordSet, Timestamp};
use tokio::sync::oneshot;

use crate::limits::Permits;

/// When a produce is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Acks {
    /// When it is queued. The write may still fail.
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
pub enum Payload {
    /// Records that have no batch yet. Records without a producer share batches with those of other requests.
    Records {
        /// The records.
        set: RecordSet,
        /// How a retry is recognised.
        producer: Option<ProducerSequence>,
    },
    /// Validated batches. They are written as they are, all or none.
    Batches(Vec<RecordBatch>),
    /// The end of a transaction. The leader makes its batch, if it needs one.
    Marker(Marker),
}

impl Payload {
    /// The stamp of each batch that has one, with its number of records.
    pub(crate) fn sequences(&self) -> impl Iterator<Item = (ProducerSequence, u32)> + '_ {
        let count = |records: u64| u32::try_from(records).unwrap_or(u32::MAX);
        let (records, batches) = match self {
            Self::Records { set, producer } => (producer.map(|producer| (producer, count(set.len() as u64))), &[][..]),
            Self::Batches(batches) => (None, batches.as_slice()),
            Self::Marker(_) => (None, &[][..]),
        };
        records
            .into_iter()
            .chain(batches.iter().filter_map(move |batch| Some((batch.producer()?, count(batch.record_count())))))
    }

    /// The offset at which copied batches have to be written; `None` for other payloads.
    pub(crate) fn required_offset(&self) -> Option<Offset> {
        match self {
            Self::Records { .. } | Self::Marker(_) => None,
            Self::Batches(batches) => batches.first().and_then(RecordBatch::kept_offset),
        }
    }

    /// The batches that a leader would write if no other request shared them.
    pub(crate) fn into_batches(self) -> Vec<RecordBatch> {
        let (set, producer) = match self {
            Self::Records { set, producer } => (set, producer),
            Self::Batches(batches) => return batches,
            Self::Marker(_) => unreachable!("markers have their own call"),
        };
        let mut builder = BatchBuilder::with_capacity(set.bytes());
        builder.push(&set);
        vec![match producer {
            Some(producer) => builder.finish_for(producer),
            None => builder.finish(),
        }]
    }

    /// The number of offsets that the payload takes.
    pub(crate) fn offset_count(&self) -> u64 {
        match self {
            Self::Records { set, .. } => set.len() as u64,
            Self::Batches(batches) => batches.iter().map(RecordBatch::offset_count).sum(),
            Self::Marker(_) => 0,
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
    /// The time that the records were stamped with, if the topic is `LogAppendTime`.
    pub append_time: Option<Timestamp>,
    /// The topic's durability when the records were written. Its config may have changed since the request arrived.
    pub durability: Durability,
    /// Which request has written the records.
    pub origin: DuplicateStatus,
    /// How long the partition remembers the request's key, in ms; `None` if the request has no key.
    pub key_window_ms: Option<i64>,
}

impl AppendReceipt {
    /// The receipt with the current window of keys, if the request has a key. Each write may shorten the window.
    #[must_use]
    pub(crate) fn with_key_window(self, window_ms: impl FnOnce() -> i64) -> Self {
        Self { key_window_ms: self.key_window_ms.map(|_| window_ms()), ..self }
    }
}

/// Which request has written the records of an [`AppendReceipt`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DuplicateStatus {
    /// This request.
    Written,
    /// An earlier copy of the request. The offsets are those of the copy.
    Replayed,
    /// An earlier copy, whose offsets the partition no longer knows or which are not consecutive. The offsets of the
    /// receipt mean nothing.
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
            // The partition was closed before the append was answered: the records may have been written.
            Ok(Err(_)) | Err(_) => Err(Error::WriteTimeout),
        }
    }

    /// Ignores the result (`acks=none`).
    pub fn detach(self) {}
}

/// `Ok(None)` only answers a lookup that has found nothing.
pub(crate) type AppendResult = Result<Option<AppendReceipt>, Error>;

/// The stamp of each batch that has one, with its number of records. Empty if a retry of the request cannot be
/// recognised.
pub(crate) type BatchSequences = Vec<(ProducerSequence, u32)>;

/// An append in the queue of a partition.
#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) sequences: BatchSequences,
    /// `None` is a lookup: it finds an earlier copy of the request, and writes nothing.
    pub(crate) payload: Option<Payload>,
    /// The size of the payload.
    pub(crate) bytes: usize,
    /// Whether the append has waited long enough for earlier records of its producer.
    pub(crate) was_buffered: bool,
    /// Whether its producer sends all batches for the partition on one connection.
    pub(crate) is_in_order: bool,
    /// The number of the topic's partitions that the gateway has known, if the way of a retry depends on it.
    pub(crate) known_partitions: Option<u32>,
    /// The condition: the log has reached this offset, and has no record from there on.
    pub(crate) expected_offset: Option<Offset>,
    /// Comes with a transactional batch of one of Kafka's clients.
    pub(crate) guard: Option<VerificationGuard>,
    pub(crate) reply: AppendReply,
    pub(crate) redirect: Option<Box<dyn Redirect>>,
}

/// Takes an append that a partition has not written when its leadership ends.
pub(crate) trait Redirect: std::fmt::Debug + Send {
    fn forward(self: Box<Self>, payload: Payload, bytes: usize, expected_offset: Option<Offset>, reply: AppendReply);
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
            expected_offset: None,
            guard: None,
            reply,
            redirect: None,
        }
    }

    /// The batch of a transaction, which is an append of its own. Appends without stamps are not checked.
    pub(crate) fn transactional_batch(&self) -> Option<&RecordBatch> {
        let Some(Payload::Batches(batches)) = &self.payload else { return None };
        batches.first().filter(|batch| batch.is_transactional() && !self.sequences.is_empty())
    }

    /// Passes the append on to the next leader if it may be, or else answers it with `error`.
    pub(crate) fn turn_away(self, error: &Error) {
        match self.redirect.zip(self.payload) {
            Some((redirect, payload)) => redirect.forward(payload, self.bytes, self.expected_offset, self.reply),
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
            expected_offset: None,
            guard: None,
            reply,
            redirect: None,
        }
    }
}

/// The way back to the caller of an append. Dropping it returns what the partition and the node have admitted for the
/// append.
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

    /// Sends the result. The caller may no longer wait for it.
    pub(crate) fn send(self, result: Result<AppendReceipt, Error>) {
        let _ = self.result.send(result.map(Some));
    }

    /// Answers a lookup: the partition does not have the request.
    pub(crate) fn send_not_found(self) {
        let _ = self.result.send(Ok(None));
    }
}
