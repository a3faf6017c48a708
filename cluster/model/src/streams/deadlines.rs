//! Remembers where in a log streams can have expired, so that a search reads the states of only those streams.
//!
//! The key index has no times, and a timer for each stream would need unbounded memory. The log is therefore divided
//! into a bounded number of ranges, each with the earliest deadline of the streams whose last record is in it.

use std::collections::BTreeMap;

use tidegate_types::{Offset, Timestamp};

/// A log has at most `2^RANGE_BITS` ranges.
const RANGE_BITS: u32 = 12;

/// The result of the searches of one log. The default stands for a log that has not been searched.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deadlines {
    /// The streams whose last record is below this offset have been seen.
    searched_end: Offset,
    /// A range has `2^shift` offsets.
    shift: u32,
    earliest: BTreeMap<u64, Timestamp>,
}

impl Deadlines {
    /// Whether a search of the log up to `end` could find anything.
    pub fn has_work(&self, end: Offset, now: Timestamp) -> bool {
        end > self.searched_end || self.earliest.values().any(|deadline| *deadline <= now)
    }

    /// Whether a search has to read the state of the stream whose last record ends at `key_end`.
    pub fn selects(&self, key_end: Offset, now: Timestamp) -> bool {
        let is_due = self.earliest.get(&(key_end.get() >> self.shift)).is_some_and(|deadline| *deadline <= now);
        is_due || key_end > self.searched_end
    }

    /// Begins the result of a search up to `end`. It is complete once each selected stream that has not expired has
    /// been passed to [`Deadlines::note`].
    #[must_use]
    pub fn next(&self, end: Offset, now: Timestamp) -> Self {
        let shift = (u64::BITS - end.get().leading_zeros()).saturating_sub(RANGE_BITS).max(self.shift);
        let mut next = Self { searched_end: end, shift, earliest: BTreeMap::new() };
        for (range, deadline) in self.earliest.iter().filter(|(_, deadline)| **deadline > now) {
            next.note_range(range >> (shift - self.shift), *deadline);
        }
        next
    }

    pub fn note(&mut self, key_end: Offset, deadline: Timestamp) {
        self.note_range(key_end.get() >> self.shift, deadline);
    }

    fn note_range(&mut self, range: u64, deadline: Timestamp) {
        let earliest = self.earliest.entry(range).or_insert(deadline);
        *earliest = deadline.min(*earliest);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each search selects all overdue streams, also after the ranges have been merged.
        #[test]
        fn no_overdue_stream_is_skipped(rounds in prop::collection::vec((1..9_000_u64, 0..40_i64), 1..60)) {
            let mut live = BTreeMap::new();
            let mut deadlines = Deadlines::default();
            let mut end = Offset::ZERO;
            for (now, (written, ttl)) in (0..).zip(rounds) {
                end = end.checked_add(written).unwrap();
                live.insert(end, Timestamp::from_millis(now + ttl));

                let now = Timestamp::from_millis(now);
                let mut next = deadlines.next(end, now);
                live.retain(|key_end, deadline| *deadline > now || !deadlines.selects(*key_end, now));
                for (key_end, deadline) in live.iter().filter(|(key_end, _)| deadlines.selects(**key_end, now)) {
                    next.note(*key_end, *deadline);
                }
                deadlines = next;
                prop_assert!(live.values().all(|deadline| *deadline > now));
                prop_assert!(!deadlines.has_work(end, now) && deadlines.earliest.len() <= 1 << RANGE_BITS);
            }
        }
    }
}
