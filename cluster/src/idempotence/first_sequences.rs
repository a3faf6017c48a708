//! Determines the first sequence to accept from an unknown producer that sends its batches in order.
//!
//! A first sequence above 0 is ambiguous: either the producer's state has expired here, or its earlier batches were
//! rejected and will be retried. Such a producer retries its oldest batch first. The sequence is therefore rejected
//! once, and accepted if it arrives again before any lower sequence does.

use std::collections::VecDeque;
use std::time::Duration;

use tidegate_types::ProducerSequence;
use tidegate_types::producer_id::sequences_behind;
use tokio::time::Instant;

/// The maximum number of unknown producers whose first sequence number a partition remembers while it waits for their
/// retry. Beyond that, the oldest entry is dropped, and its producer must retry once more.
const PRODUCERS_MAX: usize = 256;
/// How long a partition waits for an unknown producer to retry its rejected first batch. After that, the batch is
/// assumed to be abandoned.
const RETRY_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct FirstSequences {
    lowest: VecDeque<LowestSequence>,
}

#[derive(Debug)]
struct LowestSequence {
    producer: ProducerSequence,
    seen_at: Instant,
}

impl FirstSequences {
    /// Records a batch from an unknown producer. Returns whether it is a retry of the lowest sequence seen so far.
    pub(crate) fn note(&mut self, producer: ProducerSequence, now: Instant) -> bool {
        let seen = LowestSequence { producer, seen_at: now };
        let is_same =
            |known: &&mut LowestSequence| (known.producer.id, known.producer.epoch) == (producer.id, producer.epoch);
        let Some(known) = self.lowest.iter_mut().find(is_same) else {
            if producer.sequence > 0 {
                if self.lowest.len() == PRODUCERS_MAX {
                    self.lowest.pop_front();
                }
                self.lowest.push_back(seen);
            }
            return false;
        };

        let is_repeated = known.producer == producer;
        if sequences_behind(producer.sequence, known.producer.sequence).is_some() || known.seen_at + RETRY_TIME <= now {
            *known = seen;
        }
        is_repeated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lowest_sequence_begins() {
        let start = Instant::now();
        let mut sequences = FirstSequences::default();
        let mut note = |id, sequence, now| sequences.note(ProducerSequence { id, epoch: 0, sequence }, now);

        assert_eq!([7, 8, 8, 7].map(|sequence| note(1, sequence, start)), [false, false, false, true]);
        assert_eq!([7, 6, 7, 6].map(|sequence| note(2, sequence, start)), [false, false, false, true]);
        assert_eq!([7, 0, 7, 7].map(|sequence| note(3, sequence, start)), [false; 4]);
        assert_eq!([7, 7].map(|sequence| note(3, sequence, start + RETRY_TIME)), [false, true]);

        (4..1_000).for_each(|id| _ = note(id, 1, start));
        assert_eq!(sequences.lowest.len(), PRODUCERS_MAX);
    }
}
