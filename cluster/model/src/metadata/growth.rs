//! Remembers the partition counts that a topic had before partitions were added.
//!
//! The count determines a record's partition, so a retry with an `Idempotency-Key` must use the same count as its first
//! attempt. A queue that is ordered by key needs the counts to read a key's records in order.

use serde::{Deserialize, Serialize};
use tidegate_types::time::TimeBounds;
use tidegate_types::{Offset, PartitionIndex, Timestamp};

/// How long a topic's earlier partition count is used beyond the idempotency window, because nodes learn of a change
/// late and their clocks differ.
const MARGIN_MS: i64 = 60_000;
/// Only this many of the latest counts keep their end offsets, so that the list does not grow quadratically.
const COUNTS_WITH_ENDS: usize = 4;

/// A topic's earlier partition counts, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Growth(Vec<EarlierCount>);

/// A partition count that a topic had until partitions were added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierCount {
    pub partitions: u32,
    pub until: Timestamp,
    /// The end offset of each partition shortly before the addition. It is zero or missing if it is not known.
    pub ends: Vec<Offset>,
}

impl EarlierCount {
    fn is_recent(&self, now: Timestamp, window_ms: i64) -> bool {
        now.millis().saturating_sub(self.until.millis()) <= window_ms.saturating_add(MARGIN_MS)
    }
}

impl Growth {
    /// Records the partition count that a topic had before partitions were added at `now`. If the time is
    /// uncertain, the latest possible time is used. The list is never longer than the list of partitions.
    pub fn note(&mut self, partitions: u32, now: TimeBounds, ends: Vec<Offset>) {
        self.push(EarlierCount { partitions, until: now.latest, ends });
    }

    fn push(&mut self, earlier: EarlierCount) {
        self.0.push(earlier);
        if let Some(old) = self.0.iter_mut().rev().nth(COUNTS_WITH_ENDS) {
            old.ends = Vec::new();
        }
    }

    /// The earlier counts, oldest first.
    pub fn counts(&self) -> &[EarlierCount] {
        &self.0
    }

    /// Whether a topic with this many `partitions` can have had these counts.
    pub fn is_valid(&self, partitions: u32) -> bool {
        let counts = [0].into_iter().chain(self.0.iter().map(|earlier| earlier.partitions)).chain([partitions]);
        counts.is_sorted_by(|one, next| one < next)
            && self.0.iter().all(|earlier| earlier.ends.len() <= earlier.partitions as usize)
    }

    /// The offset below which all records of a partition were written while the topic had at most `count` partitions.
    pub fn end(&self, count: u32, partition: PartitionIndex) -> Offset {
        let earlier = self.0.iter().find(|earlier| earlier.partitions == count);
        earlier.and_then(|earlier| earlier.ends.get(partition.get() as usize)).copied().unwrap_or(Offset::ZERO)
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

impl FromIterator<EarlierCount> for Growth {
    fn from_iter<I: IntoIterator<Item = EarlierCount>>(counts: I) -> Self {
        let mut growth = Self::default();
        counts.into_iter().for_each(|earlier| growth.push(earlier));
        growth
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
        growth.note(2, between(0, 0), Vec::new());
        growth.note(3, between(-60, 1), Vec::new());
        assert_eq!(Vec::from_iter(growth.recent(minute(5), window)), [2, 3]);
        assert_eq!(Vec::from_iter(growth.recent(minute(6), window)), [3]);

        growth.note(5, between(7, 7), Vec::new());
        assert_eq!([2, 3, 5].map(|count| growth.after(count)), [Some(3), Some(5), None]);
    }

    #[test]
    fn only_the_latest_counts_keep_their_ends() {
        let count = |partitions| EarlierCount { partitions, until: Timestamp::from_millis(0), ends: vec![Offset::MAX] };
        let growth = Growth::from_iter((1..=5).map(count));
        assert_eq!([1, 2].map(|count| growth.end(count, PartitionIndex::new(0))), [Offset::ZERO, Offset::MAX]);

        assert_eq!([5, 6].map(|partitions| growth.is_valid(partitions)), [false, true]);
        assert!(!Growth::from_iter([2, 1].map(count)).is_valid(3) && !Growth::from_iter([count(0)]).is_valid(3));
    }
}
