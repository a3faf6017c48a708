//! What a state machine offers to the task that runs it.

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
    /// The topic with the records.
    const TOPIC: InternalTopic;
    /// What [`Error::Overloaded`] names if too many calls wait.
    const QUEUE: &'static str;
    /// Whether [`StateMachine::begin`] needs metadata that is at least as new as that of each earlier coordinator.
    const NEEDS_CURRENT_METADATA: bool = false;

    type Call: Clone + Message + Send + Sync;
    type Reply: Message + Send;
    type Record: Send + Sync;
    /// Work outside the machine's partition. Its result returns as a call.
    type Effect;

    /// The machine of a partition that this node leads in an epoch, before the replay.
    fn leading(_partition: PartitionIndex, _epoch: LeaderEpoch) -> Self {
        Self::default()
    }

    /// The key and the value of a record. A value of `None` is a tombstone.
    fn encode(record: &Self::Record) -> (Vec<u8>, Option<Vec<u8>>);

    /// About the size of a record that can be large. A step takes no more calls when it has many bytes.
    fn large_bytes(_record: &Self::Record) -> usize {
        0
    }

    /// The kind of batch that holds a record.
    fn batch_kind(_record: &Self::Record) -> BatchKind {
        BatchKind::Plain
    }

    /// Notes that the records of a step are acknowledged. They have consecutive offsets from `first` on.
    fn note_written(&mut self, _records: &[Self::Record], _first: Offset) {}

    /// Takes the latest epoch of each producer that the partition knows, before the replay.
    fn note_producers(&mut self, _producers: Vec<ProducerEpoch>) {}

    /// Applies a record of the log, also one of a control batch. Below the last stable offset, aborted records are left
    /// out, and committed ones are not transactional.
    fn replay(&mut self, batch: &BatchHeader, record: &Record<'_>) -> Result<(), WireError>;

    /// Ends the replay.
    fn begin(&mut self, _image: Arc<MetadataImage>, _batch: &mut CallBatch<Self::Record>) {}

    /// Takes new metadata.
    fn refresh(&mut self, _image: Arc<MetadataImage>, _batch: &mut CallBatch<Self::Record>) {}

    /// Whether new metadata can wait until the next call.
    fn is_empty(&self) -> bool {
        false
    }

    /// Decides a call. The answer or the error leaves when the records of the step are acknowledged.
    fn answer(&mut self, call: Self::Call, batch: &mut CallBatch<Self::Record>) -> Result<Answer<Self::Reply>, Error>;

    /// The effects of the last step. They begin when its records are acknowledged, and are cancelled with the machine.
    fn take_effects(&mut self) -> Vec<Self::Effect> {
        Vec::new()
    }

    /// Whether a second copy of a call has the same result as the first.
    fn is_repeatable(call: &Self::Call) -> bool;

    /// Ends what has reached its time limit. It runs after each step that leaves no call waiting.
    fn expire(&mut self, _batch: &mut CallBatch<Self::Record>) {}

    /// Ends each step, before its records are written.
    fn finish(&mut self, _batch: &mut CallBatch<Self::Record>) {}

    /// When [`StateMachine::expire`] has to run at the latest.
    fn next_check(&self) -> Option<Instant> {
        None
    }
}

/// The batch of a record. The partition checks no producer of these batches, because the machine has done that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchKind {
    Plain,
    /// Consecutive records with the same stamp are never split over batches.
    Transactional(ProducerSequence),
    /// The record stands for a marker. [`StateMachine::encode`] is not called for it.
    Marker {
        marker: Marker,
        timestamp: Timestamp,
    },
}

/// A topic that the nodes create at its first use.
#[derive(Debug, Clone, Copy)]
pub struct InternalTopic {
    pub name: &'static str,
    pub partitions: u32,
    pub config: &'static [(&'static str, &'static str)],
}

/// The time of some calls, and the records that they have made. They are written together.
#[derive(Debug)]
pub struct CallBatch<R> {
    pub now: Instant,
    /// The latest time that it can be. What is stored with it never looks older than it is.
    pub wall: Timestamp,
    /// The earliest time that it can be, by which deadlines pass.
    pub earliest: Timestamp,
    /// As [`Clock::time_for_ages`](tidegate_types::Clock::time_for_ages).
    pub time_for_ages: Timestamp,
    /// The current accounts, with the version of their metadata.
    pub accounts: Option<(Arc<Accounts>, u64)>,
    pub records: Vec<R>,
}

impl<R> CallBatch<R> {
    /// A step with a clock that is right, and without accounts.
    pub fn new(now: Instant, wall: Timestamp) -> Self {
        Self { now, wall, earliest: wall, time_for_ages: wall, accounts: None, records: Vec::new() }
    }

    /// Whether there is a credential, and it was revoked.
    pub(crate) fn is_revoked(&self, credential: Option<&Credential>) -> bool {
        let known = credential.zip(self.accounts.as_ref());
        known.is_some_and(|(credential, (accounts, version))| credential.is_revoked(accounts, *version, self.earliest))
    }
}

/// When a reply leaves, after its records are acknowledged.
#[derive(Debug)]
pub enum Answer<R> {
    Now(R),
    /// A long poll. It ends when `change` changes or is closed.
    After {
        change: watch::Receiver<()>,
        at_most: Duration,
        reply: R,
    },
    /// The machine sends the reply when an effect has ended. If that takes too long, the caller gets `otherwise`.
    Later {
        reply: oneshot::Receiver<R>,
        at_most: Duration,
        otherwise: R,
    },
}
