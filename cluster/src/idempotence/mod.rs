//! Deduplicates retries by deciding whether an append is new, a duplicate, or out of order. This module uses no log
//! files and no tasks.
//!
//! | file | subject |
//! |---|---|
//! | `identity` | deriving a producer id, epoch and sequence from an idempotency key or a producer name |
//! | `producer_ids` | assigning producer ids, and binding names to them |
//! | `reorder_buffer` | appends that arrived before earlier ones of their producer |
//! | `first_sequences` | the first sequence to accept from an unknown producer that sends in order |
//! | `memory_limit` | the node's limit on the memory for producers and keys |

mod first_sequences;
mod identity;
mod memory_limit;
mod producer_ids;
mod reorder_buffer;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::BoundEpochs;
use tidegate_storage::DuplicateCheck;
use tidegate_storage::producer_state::PlannedState;
use tidegate_types::{Offset, ProducerId, ProducerSequence};
use tokio::time::Instant;

pub(crate) use self::first_sequences::FirstSequences;
pub use self::identity::ContentHash;
pub(crate) use self::identity::{KeyScope, partition_of_producer, producer_of_key, producer_of_name};
pub(crate) use self::memory_limit::{MemoryLimit, MemoryUsage};
pub use self::producer_ids::ProducerIdentity;
pub(crate) use self::producer_ids::{ProducerIds, check_assigned};
pub(crate) use self::reorder_buffer::{ReorderBuffer, SequenceGap};
use crate::stored::append::{Append, Payload};

/// The result of the leader's duplicate and sequence check, which determines what happens to an append.
#[derive(Debug)]
pub(crate) enum Decision {
    /// The append is new and is written.
    Write,
    /// The append retries a request that a crash left partly written. Its first `written` batches are already in the
    /// log, starting at offset `first`, so only the remaining batches are written.
    Resume {
        first: Offset,
        written: usize,
    },
    /// The append is a duplicate. The original has these first and last offsets.
    Duplicate(Offset, Offset),
    /// The append is a duplicate, but the original's exact offsets are unknown or not consecutive. They lie below this
    /// offset.
    Forgotten {
        below: Offset,
    },
    /// Earlier records from the producer are missing and may still arrive, so the append waits in the reorder buffer.
    Buffer(SequenceGap),
    Refuse(Error),
}

impl Decision {
    /// Adjusts the result of the sequence check for a producer that sends its batches in order on one connection. A
    /// batch that follows a sequence gap is rejected instead of buffered, because the producer might wait for this
    /// batch's response before it resends the missing batch.
    pub(crate) fn in_order(self, producer: ProducerSequence, first: &FirstSequences, now: Instant) -> Self {
        match self {
            Self::Buffer(gap) if gap.expected.is_some() => Self::Refuse(gap.into()),
            Self::Buffer(_) if first.note(producer, now) => Self::Write,
            Self::Buffer(_) => Self::Refuse(Error::LeaderUnavailable),
            // Remember sequence 0 too, because this batch can still be rejected or its write can fail.
            Self::Write if producer.sequence == 0 => {
                first.note(producer, now);
                Self::Write
            }
            other => other,
        }
    }
}

/// Checks an append's producer sequences, and decides whether it is written, buffered, rejected or reported as a
/// duplicate. `state` is the producer state after all preceding appends.
pub(crate) fn decide(append: &Append, state: &PlannedState<'_>, bound_epochs: &BoundEpochs) -> Decision {
    // The producer's name may have been bound to a new epoch while the append waited.
    if let Some(current) = append.sequences.last().and_then(|(producer, _)| bound_epochs.fence(*producer)) {
        return Decision::Refuse(Error::ProducerFenced { current });
    }
    if is_unbound(append, bound_epochs) {
        // The name was unbound while the append waited. The client's retry gets the specific error.
        return Decision::Refuse(Error::LeaderUnavailable);
    }
    match append.sequences.as_slice() {
        [] => Decision::Write,
        [(producer, records)] => decide_one(*producer, *records, append.was_buffered, state),
        sequences => decide_all(sequences, state),
    }
}

/// Whether the append's producer id is reserved for named producers, but no producer name is registered for it.
fn is_unbound(append: &Append, bound_epochs: &BoundEpochs) -> bool {
    let Some(Payload::Records { producer: Some(producer), .. }) = append.payload else { return false };
    matches!(ProducerId::from_i64(producer.id), Some(ProducerId::Assigned(_))) && !bound_epochs.contains(producer.id)
}

fn decide_one(producer: ProducerSequence, records: u32, was_buffered: bool, state: &PlannedState<'_>) -> Decision {
    match state.check(producer, records) {
        DuplicateCheck::New => Decision::Write,
        DuplicateCheck::Written { offset } => Decision::Duplicate(offset, last_offset(offset, records)),
        DuplicateCheck::Forgotten { below } => Decision::Forgotten { below },
        DuplicateCheck::Fenced { current } => Decision::Refuse(Error::ProducerFenced { current: current.into() }),
        DuplicateCheck::Reused => Decision::Refuse(Error::IdempotencyKeyReused),
        // An unknown producer may begin with any sequence, because its earlier records may have expired.
        DuplicateCheck::Unknown if was_buffered => Decision::Write,
        DuplicateCheck::Unknown => Decision::Buffer(SequenceGap { producer, expected: None }),
        DuplicateCheck::Gap { expected } => {
            let gap = SequenceGap { producer, expected: Some(expected) };
            if was_buffered { Decision::Refuse(gap.into()) } else { Decision::Buffer(gap) }
        }
    }
}

/// Decides what to do with a multi-batch request that has an idempotency key.
fn decide_all(sequences: &[(ProducerSequence, u32)], state: &PlannedState<'_>) -> Decision {
    let mut found = Vec::with_capacity(sequences.len());
    for (producer, records) in sequences {
        match state.check(*producer, *records) {
            DuplicateCheck::Written { offset } => found.push(Some((offset, last_offset(offset, *records)))),
            DuplicateCheck::Reused => return Decision::Refuse(Error::IdempotencyKeyReused),
            _ => found.push(None),
        }
    }
    let written = found.iter().take_while(|batch| batch.is_some()).count();
    // If a retry completed the request, other records may lie between its batches.
    let has_gap =
        found.windows(2).any(|pair| matches!(pair, [Some((_, last)), Some((first, _))] if last.next() != *first));
    match (found.first().copied().flatten(), found.last().copied().flatten()) {
        (Some(_), Some((_, last))) if written == found.len() && has_gap => Decision::Forgotten { below: last.next() },
        (Some((first, _)), Some((_, last))) if written == found.len() => Decision::Duplicate(first, last),
        (None, None) if found.iter().all(Option::is_none) => Decision::Write,
        // The oldest keys expire first, so the request was complete. A crash would have lost the last batches.
        (None, Some((_, last))) => Decision::Forgotten { below: last.next() },
        (Some((first, _)), None) if found[written..].iter().all(Option::is_none) => Decision::Resume { first, written },
        _ => Decision::Refuse(Error::Internal("retry failed: the original is only partly stored".to_owned())),
    }
}

/// The offset of the last of `records` records.
fn last_offset(first: Offset, records: u32) -> Offset {
    first.checked_add(u64::from(records).saturating_sub(1)).unwrap_or(Offset::MAX)
}

#[cfg(test)]
mod tests {
    use tidegate_storage::{LogConfig, ProducerState};
    use tidegate_types::producer_id::{FIRST_ASSIGNED_EPOCH, IDEMPOTENCY_KEY_IDS, NAMED_IDS};
    use tidegate_types::{Moment, TopicConfig};

    use super::*;
    use crate::stored::append::{Acks, AppendReply};

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    /// Expects a decision on batches of two records each, after the batches in `written`.
    fn expect(
        written: &[(ProducerSequence, u64)],
        sequences: &[ProducerSequence],
        was_buffered: bool,
        epochs: &BoundEpochs,
        expected: &Decision,
    ) {
        let producers = ProducerState::new(LogConfig::from(&TopicConfig::default()).keys, Moment::default());
        let mut state = producers.plan();
        written.iter().for_each(|(producer, at)| state.write(*producer, 2, offset(*at)));
        let lookup = Append::lookup(
            sequences.iter().map(|producer| (*producer, 2)).collect(),
            AppendReply::new(Acks::All, crate::Permits::default()).0,
        );
        let decision = decide(&Append { was_buffered, ..lookup }, &state, epochs);
        assert_eq!(format!("{decision:?}"), format!("{expected:?}"), "{written:?} {sequences:?} {was_buffered}");
    }

    /// Consecutive sequences are written, earlier ones are duplicates, and later ones are buffered once. A bound epoch
    /// fences earlier epochs.
    #[test]
    fn numbered_records_are_written_once_and_in_order() {
        let producer = |sequence| ProducerSequence { id: NAMED_IDS | 1, epoch: 0, sequence };
        let gap = SequenceGap { producer: producer(5), expected: Some(2) };
        let mut epochs = BoundEpochs::default();
        for (sequence, was_buffered, expected) in [
            (2, false, Decision::Write),
            (0, false, Decision::Duplicate(offset(4), offset(5))),
            (5, false, Decision::Buffer(gap)),
            (5, true, Decision::Refuse(gap.into())),
        ] {
            expect(&[(producer(0), 4)], &[producer(sequence)], was_buffered, &epochs, &expected);
        }
        expect(&[], &[producer(5)], false, &epochs, &Decision::Buffer(SequenceGap { expected: None, ..gap }));
        expect(&[], &[producer(5)], true, &epochs, &Decision::Write);
        let current = FIRST_ASSIGNED_EPOCH | 2;
        epochs.insert(NAMED_IDS | 1, current);
        expect(
            &[(producer(0), 4)],
            &[producer(2)],
            false,
            &epochs,
            &Decision::Refuse(Error::ProducerFenced { current }),
        );
    }

    /// If a crash has cut a request short, the missing batches are written. If only its first keys have expired,
    /// nothing is written.
    #[test]
    fn requests_of_several_batches_are_completed() {
        let producer = |id: i64| ProducerSequence { id: IDEMPOTENCY_KEY_IDS | id, epoch: 0, sequence: 7 };
        let torn = || Decision::Refuse(Error::Internal("retry failed: the original is only partly stored".to_owned()));
        for (written, expected) in [
            (&[][..], Decision::Write),
            (&[(1, 10), (2, 12)], Decision::Resume { first: offset(10), written: 2 }),
            (&[(1, 10), (2, 12), (3, 14)], Decision::Duplicate(offset(10), offset(15))),
            (&[(1, 10), (2, 12), (3, 20)], Decision::Forgotten { below: offset(22) }),
            (&[(2, 12), (3, 14)], Decision::Forgotten { below: offset(16) }),
            (&[(2, 12)], torn()),
        ] {
            let written: Vec<_> = written.iter().map(|(id, at)| (producer(*id), *at)).collect();
            expect(&written, &[producer(1), producer(2), producer(3)], false, &BoundEpochs::default(), &expected);
        }
        let other = ProducerSequence { sequence: 8, ..producer(1) };
        expect(
            &[(producer(1), 0)],
            &[other],
            false,
            &BoundEpochs::default(),
            &Decision::Refuse(Error::IdempotencyKeyReused),
        );
    }
}
