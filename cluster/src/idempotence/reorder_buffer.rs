//! Buffers appends that arrive ahead of earlier sequences from the same producer. This happens because requests on
//! different connections can overtake each other.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_types::ProducerSequence;
use tidegate_types::producer_id::sequences_behind;
use tokio::time::Instant;

use crate::stored::append::Append;

/// The maximum time that an append waits in the buffer.
const REORDER_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of buffered appends per producer.
const PER_PRODUCER_MAX: usize = 4;
/// The maximum number of buffered appends per partition. They count against the partition's limit on waiting requests.
const ALL_MAX: usize = 256;

/// A gap in a producer's sequence numbers, which means that an append has overtaken an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SequenceGap {
    /// The producer id, epoch and sequence that arrived.
    pub(crate) producer: ProducerSequence,
    /// The sequence that the partition expects; `None` if it does not know the producer.
    pub(crate) expected: Option<i32>,
}

impl From<SequenceGap> for Error {
    fn from(gap: SequenceGap) -> Self {
        Self::SequenceGap { expected: gap.expected.unwrap_or(0), received: gap.producer.sequence }
    }
}

/// A partition's out-of-order appends, which are waiting for earlier sequences.
#[derive(Debug, Default)]
pub(crate) struct ReorderBuffer {
    /// The waiting appends, ordered by the time at which they time out.
    buffered: Vec<BufferedAppend>,
}

#[derive(Debug)]
struct BufferedAppend {
    append: Append,
    gap: SequenceGap,
    until: Instant,
    /// Queries that only ask whether the buffered append's request has already been written. They are answered after
    /// the append has been processed.
    lookups: Vec<Append>,
}

impl BufferedAppend {
    /// Returns the buffered append, followed by the queries that are waiting to learn whether it was written, so that
    /// all of them can rejoin the partition's append queue.
    fn release(mut self, was_buffered: bool) -> impl Iterator<Item = Append> {
        self.append.was_buffered = was_buffered;
        std::iter::once(self.append).chain(self.lookups)
    }

    fn refuse(self, error: Error) {
        self.append.reply.send(Err(error));
        self.lookups.into_iter().for_each(|lookup| lookup.reply.send_not_found());
    }
}

impl ReorderBuffer {
    /// Buffers an out-of-order append until its producer's missing sequence arrives. A retry replaces its buffered
    /// original. If the producer has too many buffered appends, the one with the highest sequence is rejected.
    ///
    /// An `append` without a payload only asks whether a request was already written. It waits here only if that
    /// request is itself in the buffer.
    pub(crate) fn insert(&mut self, append: Append, gap: SequenceGap, now: Instant) {
        let is_full = self.buffered.len() >= ALL_MAX;
        let copy = self.buffered.iter_mut().find(|buffered| buffered.gap.producer == gap.producer);
        match (copy, append.payload.is_some()) {
            (Some(copy), false) => return copy.lookups.push(append),
            (None, false) => return append.reply.send_not_found(),
            // The retry keeps the original's deadline. Otherwise retries could keep the append buffered forever.
            (Some(copy), true) => {
                return std::mem::replace(&mut copy.append, append).reply.send(Err(Error::WriteTimeout));
            }
            (None, true) if is_full => {
                return append.reply.send(Err(Error::Overloaded { what: "requests waiting for earlier sequences" }));
            }
            (None, true) => {
                self.buffered.push(BufferedAppend { append, gap, until: now + REORDER_TIMEOUT, lookups: Vec::new() })
            }
        }
        let producer = gap.producer;
        let of_producer =
            || self.buffered.iter().enumerate().filter(|(_, buffered)| buffered.gap.producer.id == producer.id);
        if of_producer().count() > PER_PRODUCER_MAX
            && let Some((last, _)) = of_producer()
                .max_by_key(|(_, buffered)| (buffered.gap.producer.epoch, distance(producer, buffered.gap.producer)))
        {
            let last = self.buffered.remove(last);
            let error = last.gap.into();
            last.refuse(error);
        }
    }

    /// Removes and returns the buffered append that has the producer id, epoch and sequence in `producer`, followed by
    /// the queries that are waiting to learn whether that append was written. The result is empty if no such append is
    /// buffered.
    pub(crate) fn take_next(&mut self, producer: ProducerSequence) -> Vec<Append> {
        let place = self.buffered.iter().position(|buffered| buffered.gap.producer == producer);
        place.map(|place| self.buffered.remove(place).release(false).collect()).unwrap_or_default()
    }

    /// When the next buffered append times out.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.buffered.first().map(|buffered| buffered.until)
    }

    /// Removes the appends that have timed out, so that the leader can finally accept or reject them.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<Append> {
        let mut due = Vec::new();
        while self.buffered.first().is_some_and(|buffered| buffered.until <= now) {
            let first = self.buffered.remove(0);
            let producer = first.gap.producer;
            let is_unknown = first.gap.expected.is_none();
            let mut released = vec![first];
            if is_unknown {
                // The partition accepts any first sequence of an unknown producer. So the lowest one has to be decided
                // first.
                let same = |buffered: &mut BufferedAppend| {
                    (buffered.gap.producer.id, buffered.gap.producer.epoch) == (producer.id, producer.epoch)
                };
                released.extend(self.buffered.extract_if(.., same));
                released.sort_by_key(|buffered| distance(producer, buffered.gap.producer));
            }
            for (place, buffered) in released.into_iter().enumerate() {
                let was_buffered = place == 0 || buffered.until <= now;
                due.extend(buffered.release(was_buffered));
            }
        }
        due
    }

    /// Rejects all buffered appends because the partition is closing.
    pub(crate) fn refuse_all(&mut self) {
        self.buffered.drain(..).for_each(|buffered| {
            buffered
                .lookups
                .into_iter()
                .chain([buffered.append])
                .for_each(|append| append.turn_away(&Error::LeaderUnavailable));
        });
    }
}

/// The number of records between the sequences `from` and `to`; negative if `to` comes first.
fn distance(from: ProducerSequence, to: ProducerSequence) -> i64 {
    match sequences_behind(to.sequence, from.sequence) {
        Some(behind) => -i64::from(behind),
        None => sequences_behind(from.sequence, to.sequence).map_or(i64::MAX, i64::from),
    }
}
