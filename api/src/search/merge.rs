//! Merges search results across partitions. Within a partition, records are in offset order. Across partitions, the
//! next record is the oldest (or newest) by timestamp. If that record is not yet known to match, its partition is
//! scanned further.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use serde::Deserialize;
use tidegate_types::{Offset, Timestamp};
use utoipa::ToSchema;

use crate::filter::FilterCounts;

/// Whether a search returns the oldest or the newest records first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Order {
    #[default]
    Oldest,
    Newest,
}

/// A matching record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Hit {
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    /// The size of key, value and headers.
    pub(super) bytes: usize,
    /// Counts of the non-matching records between the previous match and this one.
    pub(super) passed: FilterCounts,
}

/// The result of scanning some offsets.
#[derive(Debug)]
pub(super) struct Scanned {
    pub(super) offsets: Range<Offset>,
    /// The matching records, in the direction of the search.
    pub(super) hits: Vec<Hit>,
    /// Counts of the non-matching records after the last match.
    pub(super) passed: FilterCounts,
    /// The timestamp of the last record scanned, if any.
    pub(super) last: Option<Timestamp>,
}

/// A search's next action. `part` is a partition's index in the list passed to [`Merge::new`].
#[derive(Debug)]
pub(super) enum Step {
    /// Scan part of `offsets` in the direction of the search, and then call [`Merge::scanned`].
    Scan {
        part: usize,
        offsets: Range<Offset>,
        is_first: bool,
    },
    /// This match is the next search result. Call [`Merge::take`] to consume it.
    Take(usize, Hit),
    End,
}

#[derive(Debug)]
struct PartitionScan {
    unscanned: Range<Offset>,
    hits: VecDeque<Hit>,
    /// Counts of the non-matching records after the last match.
    passed: FilterCounts,
    last: Option<Timestamp>,
    is_new: bool,
}

/// A partition's entry in the heap that merges search results by timestamp. If timestamps are equal, the partition with
/// the lower index comes first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HeapEntry {
    rank: i128,
    index: Reverse<usize>,
}

#[derive(Debug)]
pub(super) struct Merge {
    order: Order,
    parts: Vec<PartitionScan>,
    /// The partitions that are not fully searched yet. The one on top is processed next.
    heap: BinaryHeap<HeapEntry>,
    /// Counts of the matches returned so far and of the non-matching records that precede them in the direction of the
    /// search.
    tally: FilterCounts,
}

impl Merge {
    pub(super) fn new(order: Order, ranges: Vec<Range<Offset>>) -> Self {
        let part = |unscanned| PartitionScan {
            unscanned,
            hits: VecDeque::new(),
            passed: FilterCounts::default(),
            last: None,
            is_new: true,
        };
        let mut merge = Self {
            order,
            parts: ranges.into_iter().map(part).collect(),
            heap: BinaryHeap::new(),
            tally: FilterCounts::default(),
        };
        (0..merge.parts.len()).for_each(|index| merge.queue(index));
        merge
    }

    fn queue(&mut self, index: usize) {
        let part = &self.parts[index];
        let millis = part.hits.front().map(|hit| hit.timestamp).or(part.last).map(|at| i128::from(at.millis()));
        let unknown = if part.is_new { i128::MAX } else { i128::MAX - 1 };
        let rank = millis.map_or(unknown, |millis| if self.order == Order::Newest { millis } else { -millis });
        if !part.hits.is_empty() || !part.unscanned.is_empty() {
            self.heap.push(HeapEntry { rank, index: Reverse(index) });
        }
    }

    pub(super) fn peek(&self) -> Step {
        let Some(&HeapEntry { index: Reverse(index), .. }) = self.heap.peek() else { return Step::End };
        let part = &self.parts[index];
        let scan = || Step::Scan { part: index, offsets: part.unscanned.clone(), is_first: part.is_new };
        part.hits.front().map_or_else(scan, |hit| Step::Take(index, *hit))
    }

    pub(super) fn take(&mut self) {
        let Some(HeapEntry { index: Reverse(index), .. }) = self.heap.pop() else { return };
        if let Some(hit) = self.parts[index].hits.pop_front() {
            self.tally = self.tally + hit.passed + FilterCounts { scanned: 1, errors: 0 };
        }
        self.queue(index);
    }

    pub(super) fn scanned(&mut self, scanned: Scanned) {
        let Some(HeapEntry { index: Reverse(index), .. }) = self.heap.pop() else { return };
        let part = &mut self.parts[index];
        match self.order {
            Order::Oldest => part.unscanned.start = scanned.offsets.end,
            Order::Newest => part.unscanned.end = scanned.offsets.start,
        }
        part.hits.extend(
            scanned.hits.into_iter().map(|hit| Hit { passed: hit.passed + std::mem::take(&mut part.passed), ..hit }),
        );
        part.passed = part.passed + scanned.passed;
        part.last = scanned.last.or(part.last);
        part.is_new = false;
        self.queue(index);
    }

    /// Returns each partition's remaining offset range, and the counts of the records covered so far.
    pub(super) fn rest(&self) -> (Vec<Range<Offset>>, FilterCounts) {
        let range = |part: &PartitionScan| match (part.hits.front(), self.order) {
            (None, _) => part.unscanned.clone(),
            (Some(hit), Order::Oldest) => hit.offset..part.unscanned.end,
            (Some(hit), Order::Newest) => part.unscanned.start..hit.offset.next(),
        };
        let passed = self.parts.iter().map(|part| part.hits.front().map_or(part.passed, |hit| hit.passed));
        (self.parts.iter().map(range).collect(), passed.fold(self.tally, |sum, passed| sum + passed))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A test partition: each record's timestamp, and whether the record matches.
    type Log = Vec<(i64, bool)>;

    fn offset(index: usize) -> Offset {
        Offset::new(index as u64).unwrap()
    }

    fn scan(log: &Log, offsets: Range<Offset>, order: Order, count: usize) -> Scanned {
        let start = usize::try_from(offsets.start.get()).unwrap();
        let end = usize::try_from(offsets.end.get()).unwrap();
        let range = if order == Order::Oldest {
            start..end.min(start + count)
        } else {
            end.saturating_sub(count).max(start)..end
        };
        let mut scanned = Scanned {
            offsets: offset(range.start)..offset(range.end),
            hits: Vec::new(),
            passed: FilterCounts::default(),
            last: None,
        };
        for index in if order == Order::Oldest { range.collect::<Vec<_>>() } else { range.rev().collect() } {
            let timestamp = *scanned.last.insert(Timestamp::from_millis(log[index].0));
            if log[index].1 {
                scanned.hits.push(Hit {
                    offset: offset(index),
                    timestamp,
                    bytes: 0,
                    passed: std::mem::take(&mut scanned.passed),
                });
            } else {
                scanned.passed.scanned += 1;
            }
        }
        scanned
    }

    proptest! {
        /// Searches that continue each other find each matching record once, and count each record once. If the
        /// timestamps of each partition are in order, so is the result.
        #[test]
        fn continued_searches_find_each_record_once(
            mut logs in prop::collection::vec(prop::collection::vec((0..40_i64, any::<bool>()), 0..30), 1..5),
            (is_sorted, is_newest, steps, count) in (any::<bool>(), any::<bool>(), 5..12, 1..9_usize),
        ) {
            logs.iter_mut().filter(|_| is_sorted).for_each(|log| log.sort_by_key(|record| record.0));
            let order = if is_newest { Order::Newest } else { Order::Oldest };
            let mut ranges: Vec<_> = logs.iter().map(|log| offset(0)..offset(log.len())).collect();
            let mut found = Vec::new();
            let mut scanned = 0;
            while ranges.iter().any(|range| !range.is_empty()) {
                let mut merge = Merge::new(order, ranges);
                for _ in 0..steps {
                    match merge.peek() {
                        Step::Scan { part, offsets, .. } => merge.scanned(scan(&logs[part], offsets, order, count)),
                        Step::Take(part, hit) => {
                            found.push((hit.timestamp, part, hit.offset));
                            merge.take();
                        }
                        Step::End => {}
                    }
                }
                let rest = merge.rest();
                ranges = rest.0;
                scanned += rest.1.scanned;
            }
            if is_newest {
                found.reverse();
            }
            for (part, log) in logs.iter().enumerate() {
                let matching: Vec<_> = (0..log.len()).filter(|index| log[*index].1).map(offset).collect();
                let in_part: Vec<_> = found.iter().filter(|hit| hit.1 == part).map(|hit| hit.2).collect();
                prop_assert_eq!(in_part, matching);
            }
            prop_assert_eq!(scanned, logs.iter().map(|log| log.len() as u64).sum::<u64>());
            prop_assert!(!is_sorted || found.is_sorted_by_key(|hit| hit.0));
        }
    }
}
