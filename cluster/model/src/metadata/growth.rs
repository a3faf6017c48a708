//! Remembers the partition counts that a topic had before partitions were added.
//!
//! The count determines a record's partition, so a retry with an `Idempotency-Key` must use the same count as its first
//! attempt. A queue that is ordered by key needs the counts to read a key's records in order.

use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;
use tidegate_types::time::TimeBounds;

/// How long a topic's earlier partition count is used beyond the idempotency window, because nodes learn of a change
/// late and their clocks differ.
const MARGIN_MS: i64 = 60_000;

/// A topic's earlier partition counts, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Growth(Vec<EarlierCount>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct EarlierCount {
    partitions: u32,
    until: Timestamp,
}

impl EarlierCount {
    fn is_recent(self, now: Timestamp, window_ms: i64) -> bool {
        now.millis().saturating_sub(self.until.millis()) <= window_ms.saturating_add(MARGIN_MS)
    }
}

impl Growth {
    /// Records the partition count that a topic had before partitions were added at `now`. If the time is
    /// uncertain, the latest possible time is used. The list is never longer than the list of partitions.
    pub fn note(&mut self, partitions: u32, now: TimeBounds) {
        self.0.push(EarlierCount { partitions, until: now.latest });
    }

    /// The topic's original partition count; `None` if no partitions were added.
    pub fn first(&self) -> Option<u32> {
        self.0.first().map(|earlier| earlier.partitions)
    }

    /// The earlier partition count that followed `partitions`; `None` if the current count followed it.
    pub fn after(&self, partitions: u32) -> Option<u32> {
        self.0.iter().map(|earlier| earlier.partitions).find(|count| *count > partitions)
    }

    /// The partition counts that the topic has had during the idempotency window, excluding the current count.
    ///
    /// The first attempt of a retried produce request may have used any of them to choose its partitions.
    pub fn recent(&self, now: Timestamp, window_ms: i64) -> impl Iterator<Item = u32> {
        self.0.iter().filter(move |earlier| earlier.is_recent(now, window_ms)).map(|earlier| earlier.partitions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_recent_for_the_window_of_keys() {
        let window = 4 * MARGIN_MS;
        let minute = |n| Timestamp::from_millis(n * MARGIN_MS);
        let between = |earliest, latest| TimeBounds { earliest: minute(earliest), latest: minute(latest) };
        let mut growth = Growth::default();
        growth.note(2, between(0, 0));
        growth.note(3, between(-60, 1));
        assert_eq!(Vec::from_iter(growth.recent(minute(5), window)), [2, 3]);
        assert_eq!(Vec::from_iter(growth.recent(minute(6), window)), [3]);

        growth.note(5, between(7, 7));
        assert_eq!([2, 3, 5].map(|count| growth.after(count)), [Some(3), Some(5), None]);
    }
}
