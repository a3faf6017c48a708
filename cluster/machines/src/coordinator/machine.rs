//! The interface between a coordinator's state machine and the task that runs it.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::marker::Marker;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::security::{Accounts, Credential};
use tidegate_types::{
    BatchHeader, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerSequence, Record, Timestamp,
};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::wire::WireError;
use crate::coordinator::Message;

/// The state of one partition of an internal topic. It has no clock and does no I/O.
///
/// Each change of the state adds records to the [`CallBatch`], and a replay of these records gives the same state.
pub trait StateMachine: Default + Send + Sync + 'static {
    /// The internal topic that stores the machine's records.
    const TOPIC: InternalTopic;
    /// The name of the coordinator's request queue. It appears in [`Error::Overloaded`] when that queue is full.
    const QUEUE: &'static str;
    /// Whether the node must catch up with the cluster metadata before [`StateMachine::begin`]. This keeps a new
    /// coordinator from acting on older metadata than its predecessor saw.
    const NEEDS_CURRENT_METADATA: bool = false;

    type Call: Clone + Message + Send + Sync;
    type Reply: Message + Send;
    type Record: Send + Sync;
    /// Work that the state machine needs done outside its own partition, such as writing transaction markers. The state
    /// machine receives the result as a request.
    type Effect;

    /// Creates the empty machine for a partition that this node leads in the given leader epoch. The log is replayed
    /// next.
    fn leading(_partition: PartitionIndex, _epoch: LeaderEpoch) -> Self {
        Self::default()
    }

    /// Encodes a record as its key and value. A value of `None` is a tombstone.
    fn encode(record: &Self::Record) -> (Vec<u8>, Option<Vec<u8>>);

    /// The approximate size of a log record in bytes, or 0 for record types that are always small. The coordinator uses
    /// the size to limit the size of one log write.
    fn large_bytes(_record: &Self::Record) -> usize {
        0
    }

    /// Whether a record is written in a plain batch, in a transactional batch, or as a transaction marker.
    fn batch_kind(_record: &Self::Record) -> BatchKind {
        BatchKind::Plain
    }

    /// Tells the machine at which offsets `records` were written, once the write is acknowledged. The offsets are
    /// consecutive and start at `first`.
    fn note_written(&mut self, _records: &[Self::Record], _first: Offset) {}

    /// Called before the replay with the latest epoch of every producer that the partition knows.
    fn note_producers(&mut self, _producers: Vec<ProducerEpoch>) {}

    /// Applies one record from the log, which may be a control record. Below the last stable offset, the caller skips
    /// aborted records and passes committed records as non-transactional.
    fn replay(&mut self, batch: &BatchHeader, record: &Record<'_>) -> Result<(), WireError>;

    /// Called after the log has been replayed, before the first request is handled.
    fn begin(&mut self, _image: Arc<MetadataImage>, _batch: &mut CallBatch<Self::Record>) {}

    /// Called when the cluster metadata has changed.
    fn refresh(&mut self, _image: Arc<MetadataImage>, _batch: &mut CallBatch<Self::Record>) {}

    /// Whether the state machine holds nothing that a metadata change could affect. If so, it need not be told of new
    /// metadata until its next request.
    fn is_empty(&self) -> bool {
        false
    }

    /// Handles one request to the coordinator, and adds the resulting log records to `batch`. The reply or error is
    /// sent only after all of the batch's records have been written and acknowledged.
    fn answer(
        &mut self,
        call: Self::Call,
        batch: &mut CallBatch<Self::Record>,
    ) -> Result<CallResponse<Self::Reply>, Error>;

    /// Returns the follow-up work that the latest requests have caused, such as sending transaction markers. The work
    /// starts once the log records of those requests are acknowledged, and is cancelled if the coordinator stops.
    fn take_effects(&mut self) -> Vec<Self::Effect> {
        Vec::new()
    }

    /// Whether the call is idempotent: a retry has the same result as the first attempt.
    fn is_repeatable(call: &Self::Call) -> bool;

    /// Handles expired timeouts. Runs after each batch of requests, unless more requests are waiting.
    fn expire(&mut self, _batch: &mut CallBatch<Self::Record>) {}

    /// Called after the coordinator has handled a batch of calls, before their records are written to the log.
    fn finish(&mut self, _batch: &mut CallBatch<Self::Record>) {}

    /// When [`StateMachine::expire`] has to run at the latest.
    fn next_check(&self) -> Option<Instant> {
        None
    }
}

/// The kind of record batch in which a record is written. The partition does not check the producers of these batches,
/// because the state machine has already checked them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchKind {
    Plain,
    /// A transactional batch. Consecutive records with the same producer id, epoch and sequence are never split across
    /// batches.
    Transactional(ProducerSequence),
    /// The record represents a transaction marker. [`StateMachine::encode`] is not called for it.
    Marker {
        marker: Marker,
        timestamp: Timestamp,
    },
}

/// A topic that stores coordinator state. The cluster creates it on first use.
#[derive(Debug, Clone, Copy)]
pub struct InternalTopic {
    pub name: &'static str,
    pub partitions: u32,
    pub config: &'static [(&'static str, &'static str)],
}

/// The context shared by the requests that a coordinator processes together: the current time, and the log records that
/// they have produced. The records are written in one append.
#[derive(Debug)]
pub struct CallBatch<R> {
    pub now: Instant,
    /// An upper bound on the current wall-clock time, because the node's clock may be wrong. Stored timestamps use this
    /// bound, so that nothing looks older than it is.
    pub wall: Timestamp,
    /// A lower bound on the current wall-clock time, because the node's clock may be wrong. Deadlines are compared with
    /// this bound, so that none expires early.
    pub earliest: Timestamp,
    /// The time to use as "now" when computing how old stored data is; see
    /// [`Clock::time_for_ages`](tidegate_types::Clock::time_for_ages).
    pub time_for_ages: Timestamp,
    /// The current users, tokens and ACLs with their metadata version, used to detect revoked credentials.
    pub accounts: Option<(Arc<Accounts>, u64)>,
    pub records: Vec<R>,
}

impl<R> CallBatch<R> {
    /// Creates an empty context for a batch of calls. It assumes no clock uncertainty around `wall` and has no accounts
    /// to check credentials against.
    pub fn new(now: Instant, wall: Timestamp) -> Self {
        Self { now, wall, earliest: wall, time_for_ages: wall, accounts: None, records: Vec::new() }
    }

    /// Whether `credential` has been revoked. Returns false for `None`.
    pub(crate) fn is_revoked(&self, credential: Option<&Credential>) -> bool {
        let known = credential.zip(self.accounts.as_ref());
        known.is_some_and(|(credential, (accounts, version))| credential.is_revoked(accounts, *version, self.earliest))
    }
}

/// A coordinator's reply to a request, and when to send it. No reply is sent before the state changes made so far have
/// been written to the log and acknowledged.
#[derive(Debug)]
pub enum CallResponse<R> {
    Now(R),
    /// A long poll. The reply is sent when `change` is notified or closed, or after `at_most`.
    After {
        change: watch::Receiver<()>,
        at_most: Duration,
        reply: R,
    },
    /// The machine sends the reply later, when the work that it waits for completes. If that takes longer than
    /// `at_most`, the caller receives `otherwise`.
    Later {
        reply: oneshot::Receiver<R>,
        at_most: Duration,
        otherwise: R,
    },
}
