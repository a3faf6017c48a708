//! The records of a partition of `__queue_state`, their replay, and the checkpoints that keep the log short.
//!
//! ```text
//!   key:  kind (1) │ id of the queue (8, big-endian)
//! ```
//!
//! | kind | value | meaning |
//! |---|---|---|
//! | 0 | [`Events`] | changes of the queue |
//! | 1 | empty | a checkpoint begins: it has the state at this place of the log |
//! | 2 | [`Events`] | a piece of that checkpoint. Changes can stand between the pieces |
//! | 3 | empty | the checkpoint is complete |
//! | 4 | empty | a transaction has acknowledged records. Only this record belongs to the transaction |
//!
//! A queue begins with an empty checkpoint. So changes without a checkpoint before or after them show a damaged log.

use std::collections::{HashMap, VecDeque};

use tidegate_model::marker::Marker;
use tidegate_model::metadata::queue::QueueId;
use tidegate_model::queues::State;
pub(crate) use tidegate_model::queues::{Events, InvalidEvent};
use tidegate_types::{Offset, ProducerSequence, Timestamp};

use crate::coordinator::wire::WireError;

/// The size of a log that needs no checkpoint.
pub(super) const LOG_BYTES_MIN: usize = 8 << 20;
/// The pieces of one step. Calls wait for them.
const STEP_BYTES: usize = 1 << 20;
/// The size of a record without its value.
const RECORD_BYTES: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    Changes = 0,
    Begin = 1,
    Piece = 2,
    Complete = 3,
    Transaction = 4,
}

#[derive(Debug, Clone)]
pub enum LogRecord {
    Plain { kind: Kind, queue: QueueId, value: Vec<u8> },
    Transaction { queue: QueueId, producer_sequence: ProducerSequence },
    Marker { marker: Marker, timestamp: Timestamp },
}

impl LogRecord {
    pub(super) fn changes(queue: QueueId, events: &Events) -> Option<Self> {
        (!events.is_empty()).then(|| Self::Plain { kind: Kind::Changes, queue, value: events.encode() })
    }

    pub(super) fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let key = |kind: Kind, QueueId(id): QueueId| [[kind as u8].as_slice(), &id.to_be_bytes()].concat();
        match self {
            Self::Plain { kind, queue, value } => (key(*kind, *queue), Some(value.clone())),
            Self::Transaction { queue, .. } => (key(Kind::Transaction, *queue), Some(Vec::new())),
            Self::Marker { .. } => (Vec::new(), None),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        RECORD_BYTES + if let Self::Plain { value, .. } = self { value.len() } else { 0 }
    }
}

/// The records of a checkpoint.
pub(super) fn checkpoint(queue: QueueId, state: &State) -> impl Iterator<Item = LogRecord> {
    let record = move |kind, value| LogRecord::Plain { kind, queue, value };
    let pieces = state.checkpoint().map(move |piece| record(Kind::Piece, piece.encode()));
    [record(Kind::Begin, Vec::new())].into_iter().chain(pieces).chain([record(Kind::Complete, Vec::new())])
}

/// The queues of a log that is being read.
#[derive(Debug, Default)]
pub(super) struct Replay {
    queues: HashMap<QueueId, Replayed>,
}

#[derive(Debug, Default)]
struct Replayed {
    /// `None` before the first change or complete checkpoint.
    state: Option<Result<State, InvalidEvent>>,
    /// The size of the last complete checkpoint.
    checkpoint_bytes: usize,
    next: Option<Unfinished>,
}

/// A checkpoint whose last piece has not come yet.
#[derive(Debug)]
struct Unfinished {
    state: Result<State, InvalidEvent>,
    bytes: usize,
    /// The changes since its begin.
    changes: Vec<Vec<u8>>,
}

impl Replay {
    /// Applies a record. Events that do not fit stop only their own queue.
    ///
    /// # Errors
    /// The key is invalid.
    pub(super) fn apply(&mut self, key: &[u8], value: &[u8]) -> Result<(), WireError> {
        let (&kind, id) = key.split_first().ok_or(WireError::Truncated)?;
        let id = QueueId(u64::from_be_bytes(id.try_into().map_err(|_| WireError::OutOfRange)?));
        let kinds = [Kind::Changes, Kind::Begin, Kind::Piece, Kind::Complete, Kind::Transaction];
        let kind = kinds.into_iter().find(|known| *known as u8 == kind).ok_or(WireError::Version(kind.into()))?;

        let queue = self.queues.entry(id).or_default();
        match (kind, &mut queue.next) {
            (Kind::Changes, next) => {
                apply(queue.state.get_or_insert(Err(InvalidEvent::Unfit("its checkpoint is missing"))), value);
                next.iter_mut().for_each(|next| next.changes.push(value.to_vec()));
            }
            (Kind::Begin, next) => {
                *next = Some(Unfinished { state: Ok(State::default()), bytes: 0, changes: Vec::new() })
            }
            (Kind::Piece, Some(next)) => {
                next.bytes += RECORD_BYTES + value.len();
                apply(&mut next.state, value);
            }
            (Kind::Complete, next) => {
                if let Some(Unfinished { mut state, bytes, changes }) = next.take() {
                    changes.iter().for_each(|events| apply(&mut state, events));
                    *queue = Replayed { state: Some(state), checkpoint_bytes: bytes, next: None };
                }
            }
            // A trim can leave the last pieces of an older checkpoint.
            (Kind::Piece, None) | (Kind::Transaction, _) => {}
        }
        Ok(())
    }

    /// The state of a queue; `None` if the log has none.
    pub(super) fn take(&mut self, queue: QueueId) -> Option<Result<State, InvalidEvent>> {
        self.queues.remove(&queue)?.state
    }

    pub(super) fn checkpoint_bytes(&self, queue: QueueId) -> usize {
        self.queues.get(&queue).map_or(0, |queue| queue.checkpoint_bytes)
    }
}

fn apply(state: &mut Result<State, InvalidEvent>, events: &[u8]) {
    if let Ok(known) = state
        && let Err(error) = Events::decode(events).and_then(|events| known.replay(&events))
    {
        *state = Err(error);
    }
}

/// Decides when all queues of the partition get a checkpoint, so that the log before them can be deleted.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The offset after the last record.
    end: Offset,
    /// The size of the log since the begin of the last round.
    log_bytes: usize,
    /// The size of the checkpoints of the last round.
    pub(super) state_bytes: usize,
    round: Option<Round>,
}

#[derive(Debug)]
struct Round {
    /// All its checkpoints begin at or after this offset.
    from: Offset,
    queues: Vec<QueueId>,
    /// The rest of the checkpoint that is being written.
    records: VecDeque<LogRecord>,
}

impl Checkpoints {
    /// Counts a record of the log.
    pub(super) fn note(&mut self, offset: Offset, value_bytes: usize) {
        self.end = offset.next();
        self.log_bytes += RECORD_BYTES + value_bytes;
    }

    /// Counts the records of a step.
    pub(super) fn note_all(&mut self, first: Offset, records: &[LogRecord]) {
        self.end = first.checked_add(records.len() as u64).unwrap_or(Offset::MAX);
        self.log_bytes += records.iter().map(LogRecord::bytes).sum::<usize>();
    }

    /// Whether [`Checkpoints::go_on`] has work.
    pub(super) fn is_due(&self) -> bool {
        self.round.is_some() || self.log_bytes > LOG_BYTES_MIN.max(3 * self.state_bytes)
    }

    /// Adds the next pieces to `records`, which has all changes so far. After the last piece, returns the offset before
    /// which the log can be deleted when `records` are acknowledged.
    pub(super) fn go_on<'s>(
        &mut self,
        queues: impl Iterator<Item = QueueId>,
        state_of: impl Fn(QueueId) -> Option<&'s State>,
        records: &mut Vec<LogRecord>,
    ) -> Option<Offset> {
        let round = self.round.get_or_insert_with(|| {
            self.log_bytes = 0;
            self.state_bytes = 0;
            Round { from: self.end, queues: queues.collect(), records: VecDeque::new() }
        });

        let mut bytes = 0;
        while bytes < STEP_BYTES {
            if round.records.is_empty() {
                let Some(queue) = round.queues.pop() else { return self.round.take().map(|round| round.from) };
                round.records.extend(state_of(queue).into_iter().flat_map(|state| checkpoint(queue, state)));
            }
            // The begin of a checkpoint is written in the step that has taken the state.
            if let Some(record) = round.records.pop_front() {
                bytes += record.bytes();
                self.state_bytes += record.bytes();
                records.push(record);
            }
        }
        None
    }
}
