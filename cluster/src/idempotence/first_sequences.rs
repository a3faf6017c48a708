//! Determines the first sequence to accept from an unknown producer that sends its batches in order.
//!
//! A first sequence above 0 is ambiguous: either the producer's state has expired here, or its earlier batches were
//! rejected and will be retried. Such a producer retries its oldest batch first. The sequence is therefore rejected
//! once, and accepted if it arrives again before any lower sequence does. A lower sequence counts even if its batch is
//! rejected before it reaches the log, for example because the append queue is full.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_types::ProducerSequence;
use tidegate_types::producer_id::sequences_behind;
use tokio::time::Instant;

/// If an unknown producer starts at a sequence above 0, the partition rejects the batch once and remembers its
/// sequence, in order to accept the retry. This is the maximum number of producers remembered in this way. Beyond it,
/// the oldest entry is dropped, and that entry's producer must retry once more.
const PRODUCERS_MAX: usize = 256;
/// How long a partition waits for an unknown producer to retry its rejected first batch. After that, the batch is
/// assumed to be abandoned.
const RETRY_TIME: Duration = Duration::from_secs(60);

/// The lowest sequence that each unknown producer has sent to a partition. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct FirstSequences {
    lowest: Arc<Mutex<VecDeque<LowestSequence>>>,
}

#[derive(Debug)]
struct LowestSequence {
    producer: ProducerSequence,
    seen_at: Instant,
}

impl LowestSequence {
    fn is_of(&self, producer: ProducerSequence) -> bool {
        self.producer.id == producer.id && self.producer.epoch == producer.epoch
    }

    fn lower_to(&mut self, producer: ProducerSequence, now: Instant) {
        if sequences_behind(producer.sequence, self.producer.sequence).is_some() || self.seen_at + RETRY_TIME <= now {
            *self = Self { producer, seen_at: now };
        }
    }
}

impl FirstSequences {
    /// Remembers the sequence of a batch from a producer for which the partition has no state. Returns whether the
    /// batch repeats the lowest sequence seen from that producer so far, which identifies it as a retry.
    pub(crate) fn note(&self, producer: ProducerSequence, now: Instant) -> bool {
        let mut lowest = self.lowest.lock();
        let Some(known) = lowest.iter_mut().find(|known| known.is_of(producer)) else {
            if producer.sequence > 0 {
                if lowest.len() == PRODUCERS_MAX {
                    lowest.pop_front();
                }
                lowest.push_back(LowestSequence { producer, seen_at: now });
            }
            return false;
        };

        let is_repeated = known.producer == producer;
        known.lower_to(producer, now);
        is_repeated
    }

    /// Records a batch that was rejected before it reached the log, and that its producer will retry.
    pub(crate) fn note_rejected(&self, producer: ProducerSequence, now: Instant) {
        if let Some(known) = self.lowest.lock().iter_mut().find(|known| known.is_of(producer)) {
            known.lower_to(producer, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lowest_sequence_begins() {
        let start = Instant::now();
        let sequences = FirstSequences::default();
        let note = |id, sequence, now| sequences.note(ProducerSequence { id, epoch: 0, sequence }, now);

        assert_eq!([7, 8, 8, 7].map(|sequence| note(1, sequence, start)), [false, false, false, true]);
        assert_eq!([7, 6, 7, 6].map(|sequence| note(2, sequence, start)), [false, false, false, true]);
        assert_eq!([7, 0, 7, 7].map(|sequence| note(3, sequence, start)), [false; 4]);
        assert_eq!([7, 7].map(|sequence| note(3, sequence, start + RETRY_TIME)), [false, true]);

        (4..1_000).for_each(|id| _ = note(id, 1, start));
        assert_eq!(sequences.lowest.lock().len(), PRODUCERS_MAX);
    }
}
