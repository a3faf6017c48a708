//! Holds appends that arrive before earlier ones of their producer: requests on several connections can overtake each
//! other.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_types::ProducerSequence;
use tidegate_types::producer_id::sequences_behind;
use tokio::time::Instant;

use crate::stored::append::Append;

/// The longest time for which an append is held.
const REORDER_TIMEOUT: Duration = Duration::from_secs(1);
/// The most appends that are held for one producer.
const PER_PRODUCER_MAX: usize = 4;
/// The most appends that are held in one partition. They use up the partition's limit on waiting requests.
const ALL_MAX: usize = 256;

/// Records of a producer that arrived before earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SequenceGap {
    /// The stamp of the records.
    pub(crate) producer: ProducerSequence,
    /// The sequence that the partition expects; `None` if it does not know the producer.
    pub(crate) expected: Option<i32>,
}

impl From<SequenceGap> for Error {
    fn from(gap: SequenceGap) -> Self {
        Self::SequenceGap { expected: gap.expected.unwrap_or(0), received: gap.producer.sequence }
    }
}

/// The appends that a partition holds.
#[derive(Debug, Default)]
pub(crate) struct ReorderBuffer {
    /// In the order of `until`.
    buffered: Vec<BufferedAppend>,
}

#[derive(Debug)]
struct BufferedAppend {
    append: Append,
    gap: SequenceGap,
    until: Instant,
    /// Lookups of the same request. They are decided after the append.
    lookups: Vec<Append>,
}

impl BufferedAppend {
    /// The append with its lookups, for the partition's queue.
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
    /// Holds an append until the missing sequence arrives. A retry replaces the copy that is already held. If the
    /// producer has too many appends here, the one with the highest sequence is refused. A lookup is held only together
    /// with a copy of its request.
    pub(crate) fn insert(&mut self, append: Append, gap: SequenceGap, now: Instant) {
        let is_full = self.buffered.len() >= ALL_MAX;
        let copy = self.buffered.iter_mut().find(|buffered| buffered.gap.producer == gap.producer);
        match (copy, append.payload.is_some()) {
            (Some(copy), false) => return copy.lookups.push(append),
            (None, false) => return append.reply.send_not_found(),
            // The retry is held no longer than the first copy, or further retries could hold it for ever.
            (Some(copy), true) => {
                return std::mem::replace(&mut copy.append, append).reply.send(Err(Error::WriteTimeout));
            }
            (None, true) if is_full => {
                return append.reply.send(Err(Error::Overloaded { what: "requests that wait for those before them" }));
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

    /// Removes the append with this stamp, whose turn has come, with the lookups of its request.
    pub(crate) fn take_next(&mut self, producer: ProducerSequence) -> Vec<Append> {
        let place = self.buffered.iter().position(|buffered| buffered.gap.producer == producer);
        place.map(|place| self.buffered.remove(place).release(false).collect()).unwrap_or_default()
    }

    /// When the next append has been held long enough.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.buffered.first().map(|buffered| buffered.until)
    }

    /// Removes the appends that have been held long enough, for a second and last decision.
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

    /// Refuses all held appends: the partition is being closed.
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

/// The number of records from the sequence of `from` to that of `to`; negative if `to` comes first.
fn distance(from: ProducerSequence, to: ProducerSequence) -> i64 {
    match sequences_behind(to.sequence, from.sequence) {
        Some(behind) => -i64::from(behind),
        None => sequences_behind(from.sequence, to.sequence).map_or(i64::MAX, i64::from),
    }
}
