//! Decides when a log is compacted, and which of its segments are included.

use std::ops::Range;

use tidegate_types::{Offset, Timestamp, TopicConfig};

use crate::segment::arrivals::Arrivals;

/// The topic configs for compaction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionPolicy {
    /// `min.cleanable.dirty.ratio`: the fraction of a log that must be dirty (not yet compacted) before compaction
    /// runs.
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`: how long after its last append a segment becomes eligible for compaction.
    pub lag_ms_min: i64,
    /// `max.compaction.lag.ms`: the log is compacted, whatever its dirty ratio, once this time has passed since the
    /// first append to the oldest dirty segment.
    pub lag_ms_max: i64,
    /// `delete.retention.ms`: how long tombstones stay after they were first compacted.
    pub delete_retention_ms: i64,
    /// Tombstones at or above this offset are kept even after `delete.retention.ms`, because another replica may still
    /// have the values that they delete.
    pub tombstones_from: Offset,
    /// `segment.bytes`: the largest size of a compacted segment.
    pub segment_bytes: u64,
    /// `index.interval.bytes`: the bytes of log data between two entries of the offset index.
    pub index_interval_bytes: u64,
    /// `key.index=history`: a record is removed only if a tombstone of its key follows it.
    pub keeps_history: bool,
    /// `key.idle.ms`. Keys expire by the age of their last record's segment, so compaction must not merge a segment
    /// that has yet to expire with much older ones.
    pub key_idle_ms: Option<i64>,
}

impl From<&TopicConfig> for CompactionPolicy {
    fn from(config: &TopicConfig) -> Self {
        Self {
            dirty_ratio_min: config.dirty_ratio_min,
            lag_ms_min: config.compaction_lag_ms_min,
            lag_ms_max: config.compaction_lag_ms_max,
            delete_retention_ms: config.delete_retention_ms,
            tombstones_from: Offset::MAX,
            segment_bytes: config.segment_bytes,
            index_interval_bytes: config.index_interval_bytes,
            keeps_history: config.key_index.keeps_history(),
            key_idle_ms: config.key_idle_ms,
        }
    }
}

/// The properties of a segment that are needed to plan a compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentSummary {
    pub(crate) base: Offset,
    pub(crate) bytes: u64,
    pub(crate) arrivals: Arrivals,
}

/// Counts the leading segments that may be compacted: sealed segments below the high watermark, up to the first one
/// that is younger than `min.compaction.lag.ms`. The last of `segments` is the active segment.
pub(crate) fn compactable(
    segments: &[SegmentSummary],
    high_watermark: Offset,
    now: Timestamp,
    policy: &CompactionPolicy,
) -> usize {
    let youngest = now.millis().saturating_sub(policy.lag_ms_min);
    let may = |pair: &&[SegmentSummary]| pair[1].base <= high_watermark && pair[0].arrivals.last <= youngest;
    segments.windows(2).take_while(may).count()
}

/// How urgently a log needs compaction: how much of it is uncompacted, and whether compaction is overdue.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct DirtyRatio {
    /// The fraction of the bytes that have never been compacted, from 0 to 1.
    pub ratio: f64,
    /// Whether `max.compaction.lag.ms` has been exceeded.
    pub is_overdue: bool,
}

/// Returns the dirty ratio of the first `end` segments, or `None` if compaction is not due. A segment is dirty if it
/// has offsets at or above `first_dirty`.
pub(crate) fn dirt(
    segments: &[SegmentSummary],
    end: usize,
    first_dirty: Offset,
    now: Timestamp,
    policy: &CompactionPolicy,
) -> Option<DirtyRatio> {
    let dirty = dirty(segments, end, first_dirty);
    let bytes = |range: Range<usize>| segments[range].iter().map(|segment| segment.bytes).sum::<u64>();
    let dirty_bytes = bytes(dirty.clone());
    let all_bytes = bytes(0..end);
    if dirty_bytes == 0 {
        return None;
    }
    // An `f64` represents integers below 2^53 exactly.
    #[expect(clippy::cast_precision_loss, reason = "a ratio needs no more digits")]
    let ratio = dirty_bytes as f64 / all_bytes as f64;
    let oldest = segments[dirty]
        .iter()
        .map(|segment| segment.arrivals)
        .filter(|arrivals| arrivals.is_known())
        .map(|known| known.first)
        .min();
    let is_overdue = oldest.is_some_and(|oldest| now.millis().saturating_sub(oldest) > policy.lag_ms_max);
    (ratio > policy.dirty_ratio_min || is_overdue).then_some(DirtyRatio { ratio, is_overdue })
}

/// Returns the index range of the dirty (not yet compacted) segments among the first `end` segments. A segment is dirty
/// if it has offsets at or above `first_dirty`.
pub(crate) fn dirty(segments: &[SegmentSummary], end: usize, first_dirty: Offset) -> Range<usize> {
    let clean = segments[..segments.len().min(end + 1)]
        .partition_point(|segment| segment.base <= first_dirty)
        .saturating_sub(1);
    clean.min(end)..end
}

/// Divides the first `end` segments into groups of adjacent segments. Each group's size and offset range fit into one
/// segment.
pub(crate) fn groups(
    segments: &[SegmentSummary],
    end: usize,
    now: Timestamp,
    policy: &CompactionPolicy,
) -> Vec<Range<usize>> {
    let delays_expiry = |segment: &SegmentSummary| {
        policy.key_idle_ms.is_some_and(|idle_ms| now.millis().saturating_sub(segment.arrivals.last) <= idle_ms)
    };
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut bytes = 0_u64;
    for (i, segment) in segments[..end].iter().enumerate() {
        let next_base = segments.get(i + 1).map_or(segment.base, |next| next.base);
        bytes += segment.bytes;
        match groups.last_mut() {
            Some(group)
                if bytes <= policy.segment_bytes
                    && !delays_expiry(segment)
                    && next_base.since(segments[group.start].base) <= u64::from(i32::MAX.unsigned_abs()) =>
            {
                group.end = i + 1;
            }
            _ => {
                groups.push(i..i + 1);
                bytes = segment.bytes;
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn policy() -> CompactionPolicy {
        CompactionPolicy { segment_bytes: 100, ..CompactionPolicy::from(&TopicConfig::default()) }
    }

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    /// Segments of 40 bytes at the offsets 0, 10, 20 and 30, and the active one at 40. Their last appends came at 100,
    /// 200, 300, 400 and 500 ms. Each segment's first append came 50 ms before its last.
    fn five() -> Vec<SegmentSummary> {
        let arrivals = |n: i64| Arrivals { first: n * 100 + 50, last: n * 100 + 100 };
        (0..5)
            .map(|n| SegmentSummary { base: offset(n * 10), bytes: 40, arrivals: arrivals(n.cast_signed()) })
            .collect()
    }

    fn millis(n: i64) -> Timestamp {
        Timestamp::from_millis(n)
    }

    /// The active segment is never compacted, and neither are segments above the high watermark, segments that are too
    /// young, and those after them.
    #[test]
    fn compactable_segments() {
        for (high_watermark, now, lag, may) in [
            (45, 1000, 0, 4),
            (40, 1000, 0, 4),
            (39, 1000, 0, 3),
            (9, 1000, 0, 0),
            (45, 400, 0, 4),
            (45, 399, 0, 3),
            (45, 1000, 600, 4),
            (45, 1000, 701, 2),
            (45, 1000, i64::MAX, 0),
            (45, i64::MIN, 1, 0),
        ] {
            let policy = CompactionPolicy { lag_ms_min: lag, ..policy() };
            assert_eq!(
                compactable(&five(), offset(high_watermark), millis(now), &policy),
                may,
                "{high_watermark} {now} {lag}"
            );
        }
        assert_eq!(compactable(&five()[..1], offset(40), millis(1000), &policy()), 0);
    }

    /// A log is compacted when its dirty ratio is above the limit, or when its oldest dirty segment is overdue; never
    /// when nothing is dirty.
    #[test]
    fn logs_are_compacted_when_dirty_or_overdue() {
        for (first_dirty, end, ratio, max_lag, found) in [
            (0, 4, 0.5, i64::MAX, Some((1.0, false))),
            (10, 4, 0.5, i64::MAX, Some((0.75, false))),
            (15, 4, 0.5, i64::MAX, Some((0.75, false))),
            (20, 4, 0.5, i64::MAX, None),
            (20, 4, 0.5, 750, None),
            (20, 4, 0.5, 749, Some((0.5, true))),
            (10, 4, 0.8, 749, Some((0.75, true))),
            (40, 4, 0.0, 0, None),
            (45, 4, 0.0, 0, None),
            (20, 2, 0.0, 0, None),
            (0, 0, 0.0, 0, None),
            (30, 4, 0.0, i64::MAX, Some((0.25, false))),
        ] {
            let policy = CompactionPolicy { dirty_ratio_min: ratio, lag_ms_max: max_lag, ..policy() };
            let dirt = dirt(&five(), end, offset(first_dirty), millis(1000), &policy);
            assert_eq!(dirt.map(|dirt| (dirt.ratio, dirt.is_overdue)), found, "{first_dirty} {end} {ratio} {max_lag}");
        }
    }

    /// A segment whose keys have yet to expire is not merged with older segments, whose keys would then expire late.
    #[test]
    fn segments_that_have_yet_to_expire_are_not_merged() {
        for (key_idle_ms, ends) in
            [(None, vec![2, 4]), (Some(599), vec![2, 4]), (Some(600), vec![2, 3, 4]), (Some(800), vec![1, 2, 3, 4])]
        {
            let found = groups(&five(), 4, millis(1000), &CompactionPolicy { key_idle_ms, ..policy() });
            assert_eq!(Vec::from_iter(found.iter().map(|group| group.end)), ends, "{key_idle_ms:?}");
        }
    }

    proptest! {
        /// Groups follow one another without a gap, and each group of several segments fits into one segment.
        #[test]
        fn groups_fit(sizes in proptest::collection::vec((1_u64..3_000_000_000, 0_u64..150), 1..30)) {
            let mut base = 0;
            let segments: Vec<_> = sizes.iter().map(|(offsets, bytes)| {
                base += offsets;
                SegmentSummary { base: offset(base - offsets), bytes: *bytes, arrivals: Arrivals { first: 0, last: 0 } }
            }).collect();
            let end = segments.len() - 1;
            let groups = groups(&segments, end, Timestamp::from_millis(0), &policy());
            prop_assert_eq!(groups.iter().cloned().flatten().collect::<Vec<_>>(), (0..end).collect::<Vec<_>>());
            let fits = |group: &Range<usize>| {
                let bytes: u64 = segments[group.clone()].iter().map(|segment| segment.bytes).sum();
                bytes <= 100
                    && segments[group.end].base.since(segments[group.start].base) <= u64::from(i32::MAX.unsigned_abs())
            };
            for (i, group) in groups.iter().enumerate() {
                prop_assert!(group.len() == 1 || fits(group));
                if let Some(next) = groups.get(i + 1) {
                    prop_assert!(!fits(&(group.start..next.start + 1)), "no group ends early");
                }
            }
        }
    }
}
