//! The records of a partition of `__queue_state`, their replay, and the checkpoints that keep the log short.
//!
//! ```text
//!   key:  kind (1) │ id of the queue (8, big-endian)
//! ```
//!
//! | kind | value | meaning |
//! |---|---|---|
//! | 0 | [`Events`] | changes of the queue |
//! | 1 | empty | a checkpoint begins: it captures the state at this position in the log |
//! | 2 | [`Events`] | a piece of that checkpoint. Changes can appear between the pieces |
//! | 3 | empty | the checkpoint is complete |
//! | 4 | empty | a transaction has acknowledged records. Only this record belongs to the transaction |
//!
//! Every queue starts with an empty checkpoint, so changes with no checkpoint before or after them mean that the log is
//! damaged.

use std::collections::{HashMap, VecDeque};

use tidegate_model::marker::Marker;
use tidegate_model::metadata::queue::QueueId;
use tidegate_model::queues::State;
pub(crate) use tidegate_model::queues::{Events, InvalidEvent};
use tidegate_types::{Offset, ProducerSequence, Timestamp};

use crate::coordinator::wire::WireError;

/// The minimum growth of the coordinator's log, in bytes, before it writes new checkpoints (full copies of its queues'
/// state).
pub(super) const LOG_BYTES_MIN: usize = 8 << 20;
/// How many bytes of checkpoint data are added to one write of the coordinator's log. Client requests in the same write
/// must wait until that data is written, so a large checkpoint is spread over several writes.
const STEP_BYTES: usize = 1 << 20;
/// Visiting this many entries of a queue takes about as long as replaying one byte of the log.
const VISITS_PER_BYTE: usize = 20;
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

/// Encodes a queue's whole state as log records (a checkpoint), which make its earlier records obsolete.
pub(super) fn checkpoint(queue: QueueId, state: &State) -> impl Iterator<Item = LogRecord> {
    let record = move |kind, value| LogRecord::Plain { kind, queue, value };
    let pieces = state.checkpoint().map(move |piece| record(Kind::Piece, piece.encode()));
    [record(Kind::Begin, Vec::new())].into_iter().chain(pieces).chain([record(Kind::Complete, Vec::new())])
}

/// The queue states that are being rebuilt from the log.
#[derive(Debug, Default)]
pub(super) struct Replay {
    queues: HashMap<QueueId, Replayed>,
}

#[derive(Debug, Default)]
struct Replayed {
    /// The queue's state as replayed so far; `None` before its first change or complete checkpoint.
    state: Option<Result<State, InvalidEvent>>,
    /// The size of the last complete checkpoint.
    checkpoint_bytes: usize,
    next: Option<Unfinished>,
}

/// A checkpoint of which the replay has read only some of the records so far.
#[derive(Debug)]
struct Unfinished {
    state: Result<State, InvalidEvent>,
    bytes: usize,
    /// The changes logged since the checkpoint started.
    changes: Vec<Vec<u8>>,
}

impl Replay {
    /// Replays one record of the coordinator's log. If the record's events do not fit the state of their queue, only
    /// that queue is stopped, and no error is returned.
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

/// Decides when the coordinator writes a checkpoint (a full copy of the state) of each of its queues, so that the part
/// of its log before those checkpoints can be deleted.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The offset after the last record.
    end: Offset,
    /// The bytes appended to the log since the coordinator last started to checkpoint all its queues.
    log_bytes: usize,
    /// The total size of the queues' latest checkpoints.
    pub(super) state_bytes: usize,
    round: Option<Round>,
}

#[derive(Debug)]
struct Round {
    /// The log end offset when the coordinator started to write a checkpoint of every queue. Once all of them are
    /// written, the log before this offset can be deleted.
    from: Offset,
    queues: Vec<QueueId>,
    /// The rest of the checkpoint that is being written.
    records: VecDeque<LogRecord>,
}

impl Checkpoints {
    /// Adds one record to the tracked log size, which determines when checkpoints are due.
    pub(super) fn note(&mut self, offset: Offset, value_bytes: usize) {
        self.end = offset.next();
        self.log_bytes += RECORD_BYTES + value_bytes;
    }

    /// Adds newly written records to the tracked log size, which determines when checkpoints are due.
    pub(super) fn note_all(&mut self, first: Offset, records: &[LogRecord]) {
        self.end = first.checked_add(records.len() as u64).unwrap_or(Offset::MAX);
        self.log_bytes += records.iter().map(LogRecord::bytes).sum::<usize>();
    }

    /// Notes a change that is small in the log, but whose replay visits this many entries of a queue. Without this, a
    /// day of such changes could delay a failover by minutes.
    pub(super) fn note_slow_change(&mut self, visits: usize) {
        self.log_bytes += visits / VISITS_PER_BYTE;
    }

    /// Whether the coordinator should write, or continue writing, checkpoints (full copies of its queues' state). New
    /// ones are due when the log has grown by three times the size of the previous ones, and by at least
    /// `LOG_BYTES_MIN`.
    pub(super) fn is_due(&self) -> bool {
        self.round.is_some() || self.log_bytes > LOG_BYTES_MIN.max(3 * self.state_bytes)
    }

    /// Appends the next portion of the queues' checkpoints to `records`, which must already contain all state changes
    /// so far.
    ///
    /// After the last portion, returns the offset below which the log is obsolete. That part may be deleted once
    /// `records` are acknowledged.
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
            // A checkpoint's first record is written in the same call batch that captured the state.
            if let Some(record) = round.records.pop_front() {
                bytes += record.bytes();
                self.state_bytes += record.bytes();
                records.push(record);
            }
        }
        None
    }
}
