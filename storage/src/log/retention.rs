//! Retention deletes a log's oldest segments according to the topic's configs. A pure function selects the segments,
//! and a trim (advancing the log start offset) deletes them.
//!
//! A segment is deleted if any of these applies:
//! - It ends before the log start offset, because a trim has advanced that offset.
//! - Its last append is older than `retention.ms`, plus the extra time of a [`RetentionHold`] if one applies.
//! - The log would still have at least `retention.bytes` without it.
//!
//! However, a segment is always kept if the previous segment is kept, or if it extends beyond the high watermark.
//!
//! The active segment is deleted only when it and all other segments are too old. The log then rolls first and
//! continues in an empty segment. As a result, `retention.bytes` never deletes the latest records, whereas
//! `retention.ms` can empty the log. Record timestamps are ignored: a record is kept for `retention.ms` after its
//! arrival ([`crate::segment::arrivals`]).

use std::sync::Arc;

use tidegate_types::{Moment, Offset, Timestamp, TopicConfig};

use super::trim::RemovedSegments;
use super::{PartitionLog, SegmentList};
use crate::Error;
use crate::reader::LogReader;

/// The retention rules of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RetentionPolicy {
    /// How long records are kept after their arrival (`retention.ms`); `None` means no limit.
    pub ms: Option<i64>,
    /// How many bytes of the newest records are always kept (`retention.bytes`); `None` means no limit.
    pub bytes: Option<u64>,
    /// An extension of `retention.ms` for records that a reader, such as a queue, still needs.
    pub hold: Option<RetentionHold>,
}

/// Extends time-based retention for records that a reader still needs. `retention.bytes` can still delete them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionHold {
    /// The first offset whose retention is extended.
    pub from: Offset,
    /// The time that is added to `retention.ms`.
    pub ms: i64,
}

/// Reads the retention limits from a topic's configs. There are no limits unless `cleanup.policy` includes `delete`.
impl From<&TopicConfig> for RetentionPolicy {
    fn from(config: &TopicConfig) -> Self {
        if !config.cleanup_policy.delete {
            return Self::default();
        }
        Self { ms: config.retention_ms, bytes: config.retention_bytes, hold: None }
    }
}

impl RetentionPolicy {
    /// Whether a segment has exceeded its retention time. `end` is the offset after the segment.
    fn is_too_old(&self, segment: &SegmentAge, end: Offset, now: Timestamp) -> bool {
        let longer = self.hold.filter(|hold| hold.from < end).map_or(0, |hold| hold.ms);
        segment.last_arrival > i64::MIN
            && self.ms.is_some_and(|ms| now.millis().saturating_sub(segment.last_arrival) > ms.saturating_add(longer))
    }

    fn is_too_much(&self, left: u64) -> bool {
        self.bytes.is_some_and(|bytes| left >= bytes)
    }
}

/// The facts about a segment that retention needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SegmentAge {
    base: Offset,
    bytes: u64,
    /// The time of the segment's last append, in ms; `i64::MIN` if it has none.
    last_arrival: i64,
}

/// The facts about a log that retention needs.
#[derive(Debug, Clone)]
struct RetentionInput {
    /// The log's segments, oldest first. The last one is the active segment.
    segments: Vec<SegmentAge>,
    log_start: Offset,
    log_end: Offset,
    /// The high watermark. Retention never deletes records at or above it.
    high_watermark: Offset,
}

/// A summary of the segments that retention deletes. Each segment is counted once, under the first reason that applies:
/// `trimmed`, `by_age`, then `by_size`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiredSegments {
    /// The log start offset after the deletion.
    pub start: Offset,
    /// The total size of the deleted segments.
    pub bytes: u64,
    /// The number of segments deleted because they end before the log start offset.
    pub trimmed: usize,
    /// The number of segments deleted because they are older than `retention.ms`.
    pub by_age: usize,
    /// The number of segments deleted because the log exceeds `retention.bytes`.
    pub by_size: usize,
    /// Whether the active segment is deleted too, in which case the log must roll first.
    rolls: bool,
}

impl ExpiredSegments {
    /// The total number of segments that retention deletes.
    pub fn segments(&self) -> usize {
        self.trimmed + self.by_age + self.by_size
    }
}

/// The segments to delete; `None` if there are none.
fn select(log: &RetentionInput, policy: &RetentionPolicy, now: Timestamp) -> Option<ExpiredSegments> {
    let (active, sealed) = log.segments.split_last()?;
    let ends = log.segments.iter().skip(1).map(|next| next.base);
    let mut left: u64 = log.segments.iter().map(|segment| segment.bytes).sum();
    let mut expired =
        ExpiredSegments { start: log.log_start, bytes: 0, trimmed: 0, by_age: 0, by_size: 0, rolls: false };
    for (segment, end) in sealed.iter().zip(ends) {
        let why = if end > log.high_watermark {
            break;
        } else if end <= log.log_start {
            &mut expired.trimmed
        } else if policy.is_too_old(segment, end, now) {
            &mut expired.by_age
        } else if policy.is_too_much(left - segment.bytes) {
            &mut expired.by_size
        } else {
            break;
        };
        *why += 1;
        left -= segment.bytes;
        expired.bytes += segment.bytes;
        expired.start = expired.start.max(end);
    }
    let all_too_old = log.segments.iter().all(|segment| policy.is_too_old(segment, log.log_end, now));
    if expired.segments() == sealed.len() && all_too_old && active.bytes > 0 && log.log_end <= log.high_watermark {
        expired.rolls = true;
        expired.by_age += 1;
        expired.bytes += active.bytes;
        expired.start = log.log_end;
    }
    (expired.segments() > 0).then_some(expired)
}

impl SegmentList {
    pub(super) fn expired(
        &self,
        log_end: Offset,
        high_watermark: Offset,
        policy: &RetentionPolicy,
        now: Timestamp,
    ) -> Option<ExpiredSegments> {
        let segments = self.segments.load();
        let facts = |segment: &Arc<crate::segment::Segment>| SegmentAge {
            base: segment.base,
            bytes: segment.bytes(),
            last_arrival: segment.arrivals.get().last,
        };
        let log = RetentionInput {
            segments: segments.iter().map(facts).collect(),
            log_start: self.log_start(),
            log_end,
            high_watermark,
        };
        select(&log, policy, now)
    }
}

impl LogReader {
    /// Whether retention ([`PartitionLog::expire`]) has work to do: deleting segments, or saving the segments' append
    /// times after a wall clock jump. The result may be stale, because the writer may be changing the log.
    pub fn has_expired(&self, log_end: Offset, high_watermark: Offset, policy: &RetentionPolicy, now: Moment) -> bool {
        let clock = &self.shared.clock;
        clock.needs_save(now) || self.shared.expired(log_end, high_watermark, policy, clock.time(now)).is_some()
    }

    /// The offset below which all records arrived more than `age_ms` ago, as far as whole segments tell.
    pub fn end_older_than(&self, age_ms: i64, log_end: Offset, now: Moment) -> Offset {
        let now = self.shared.clock.time(now).millis();
        let is_recent = |last: i64| last == i64::MIN || now.saturating_sub(last) <= age_ms;
        let segments = self.segments();
        let recent = segments.iter().find(|segment| segment.bytes() > 0 && is_recent(segment.arrivals.get().last));
        recent.map_or(log_end, |segment| segment.base.min(log_end))
    }

    /// The log start offset that retention would leave; `None` if it would delete no segment.
    pub fn start_after_retention(
        &self,
        log_end: Offset,
        high_watermark: Offset,
        policy: &RetentionPolicy,
        now: Moment,
    ) -> Option<Offset> {
        Some(self.shared.expired(log_end, high_watermark, policy, self.shared.clock.time(now))?.start)
    }
}

impl PartitionLog {
    /// Deletes the segments that the retention policy no longer keeps, in the same way as [`PartitionLog::trim_to`].
    /// Returns `None` if there is no segment to delete.
    ///
    /// `high_watermark` must not exceed the log end offset.
    ///
    /// # Errors
    /// Same as [`PartitionLog::trim_to`].
    pub fn expire(
        &mut self,
        high_watermark: Offset,
        policy: &RetentionPolicy,
        now: Moment,
    ) -> Result<Option<(ExpiredSegments, RemovedSegments)>, Error> {
        self.check_poison()?;
        self.set_time(now);
        self.save_arrivals();
        let Some(expired) = self.shared.expired(self.log_end, high_watermark, policy, now.wall) else {
            return Ok(None);
        };
        if expired.rolls {
            self.roll()?;
        }
        Ok(Some((expired, self.trim_to(expired.start)?)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: i64 = 1_000;

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    /// A log of segments with ten offsets each, given as (bytes, last arrival). All of it is readable.
    fn log_of(segments: &[(u64, i64)]) -> RetentionInput {
        let facts = |(i, (bytes, last_arrival)): (usize, &(u64, i64))| SegmentAge {
            base: offset(10 * i as u64),
            bytes: *bytes,
            last_arrival: *last_arrival,
        };
        let end = offset(10 * segments.len() as u64);
        RetentionInput {
            segments: segments.iter().enumerate().map(facts).collect(),
            log_start: Offset::ZERO,
            log_end: end,
            high_watermark: end,
        }
    }

    /// Converts the result of retention to a tuple for comparison: `(start, bytes, (trimmed, by_age, by_size), rolls)`.
    #[expect(clippy::type_complexity, reason = "a row of a table")]
    fn plain(expired: Option<ExpiredSegments>) -> Option<(u64, u64, (usize, usize, usize), bool)> {
        expired.map(|e| (e.start.get(), e.bytes, (e.trimmed, e.by_age, e.by_size), e.rolls))
    }

    /// The limits of size and age are exact to the byte and to the millisecond.
    #[test]
    fn the_rules_are_exact() {
        let ms = |ms| RetentionPolicy { ms: Some(ms), bytes: None, hold: None };
        let bytes = |bytes| RetentionPolicy { ms: None, bytes: Some(bytes), hold: None };
        let three = [(100, 100), (100, 200), (100, 300)];
        for (segments, policy, gone) in [
            (&three[..], RetentionPolicy::default(), None),
            (&three, ms(900), None),
            (&three, ms(899), Some((10, 100, (0, 1, 0), false))),
            (&three, ms(700), Some((20, 200, (0, 2, 0), false))),
            (&three, ms(699), Some((30, 300, (0, 3, 0), true))),
            (&three, ms(0), Some((30, 300, (0, 3, 0), true))),
            (&three, bytes(201), None),
            (&three, bytes(200), Some((10, 100, (0, 0, 1), false))),
            (&three, bytes(101), Some((10, 100, (0, 0, 1), false))),
            // The active segment is never deleted by size.
            (&three, bytes(0), Some((20, 200, (0, 0, 2), false))),
            (
                &three,
                RetentionPolicy { ms: Some(899), bytes: Some(100), hold: None },
                Some((20, 200, (0, 1, 1), false)),
            ),
            // Each segment matches one of the rules, but not all are too old, so the active segment is kept.
            (
                &[(100, 900), (100, 100)],
                RetentionPolicy { ms: Some(500), bytes: Some(0), hold: None },
                Some((10, 100, (0, 0, 1), false)),
            ),
            // A segment stays if the one before it stays.
            (&[(100, 900), (100, 100), (100, 100)], ms(500), None),
            // A segment from the future, or without an append, is never too old.
            (&[(100, i64::MAX), (100, 0)], ms(0), None),
            (&[(100, i64::MIN), (100, 0)], ms(0), None),
            (&[(100, 0), (100, 900)], ms(i64::MAX), None),
            // Only an empty active segment is left.
            (&[(0, i64::MIN)], ms(0), None),
            (&[(100, 0), (0, i64::MIN)], ms(0), Some((10, 100, (0, 1, 0), false))),
            (&[(100, 0)], ms(0), Some((10, 100, (0, 1, 0), true))),
            (&[], ms(0), None),
        ] {
            assert_eq!(
                plain(select(&log_of(segments), &policy, Timestamp::from_millis(NOW))),
                gone,
                "{segments:?} {policy:?}"
            );
        }
    }

    /// Segments above the high watermark are kept. Segments below the log start offset are deleted under any policy.
    #[test]
    fn log_start_and_high_watermark_are_respected() {
        let all = RetentionPolicy { ms: Some(0), bytes: Some(0), hold: None };
        for (start, high_watermark, policy, gone) in [
            (0, 30, all, Some((30, 300, (0, 3, 0), true))),
            (0, 29, all, Some((20, 200, (0, 2, 0), false))),
            (0, 20, all, Some((20, 200, (0, 2, 0), false))),
            (0, 19, all, Some((10, 100, (0, 1, 0), false))),
            (0, 9, all, None),
            (9, 30, RetentionPolicy::default(), None),
            (10, 30, RetentionPolicy::default(), Some((10, 100, (1, 0, 0), false))),
            (25, 30, RetentionPolicy::default(), Some((25, 200, (2, 0, 0), false))),
            (25, 29, all, Some((25, 200, (2, 0, 0), false))),
            (30, 30, all, Some((30, 300, (2, 1, 0), true))),
        ] {
            let mut log = log_of(&[(100, 0), (100, 0), (100, 0)]);
            log.log_start = offset(start);
            log.high_watermark = offset(high_watermark);
            assert_eq!(
                plain(select(&log, &policy, Timestamp::from_millis(NOW))),
                gone,
                "{start} {high_watermark} {policy:?}"
            );
        }
    }

    /// A retention hold keeps the segments from its offset on for the extra time, but does not override
    /// `retention.bytes`.
    #[test]
    fn a_hold_keeps_old_segments() {
        let log = log_of(&[(100, 0), (100, 500), (100, 600)]);
        for (from, ms, bytes, start) in [
            (0, 5_000, None, None),
            (9, 5_000, None, None),
            (10, 5_000, None, Some(10)),
            (29, 5_000, None, Some(20)),
            (30, 5_000, None, Some(30)),
            (0, 600, None, Some(10)),
            (0, i64::MAX, Some(100), Some(20)),
        ] {
            let policy = RetentionPolicy { ms: Some(1), bytes, hold: Some(RetentionHold { from: offset(from), ms }) };
            let expired = select(&log, &policy, Timestamp::from_millis(NOW));
            assert_eq!(expired.map(|expired| expired.start.get()), start, "{policy:?}");
        }
    }

    /// Retention applies only to topics with `delete` in their cleanup policy.
    #[test]
    fn compacted_topics_have_no_limits() {
        let policy = |cleanup: &str| {
            let overrides = [("cleanup.policy", cleanup), ("retention.bytes", "5"), ("retention.ms", "7")];
            let overrides = overrides.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            RetentionPolicy::from(&TopicConfig::from_overrides(&overrides).unwrap())
        };
        assert_eq!(policy("compact"), RetentionPolicy::default());
        for cleanup in ["delete", "compact,delete"] {
            assert_eq!(policy(cleanup), RetentionPolicy { ms: Some(7), bytes: Some(5), hold: None });
        }
    }

    /// The expected number of deleted segments: the longest prefix in which every segment matches a deletion rule.
    fn expected_count(log: &RetentionInput, policy: &RetentionPolicy, now: i64) -> usize {
        let count = log.segments.len();
        let end = |i: usize| log.segments.get(i + 1).map_or(log.log_end, |next| next.base);
        let sum = |from: usize| log.segments[from..].iter().map(|s| i128::from(s.bytes)).sum::<i128>();
        let old = |i: usize| {
            let newest = log.segments[i].last_arrival;
            policy.ms.is_some_and(|ms| newest > i64::MIN && i128::from(now) - i128::from(newest) > i128::from(ms))
        };
        let has_reason = |i: usize| {
            let beyond = policy.bytes.is_some_and(|bytes| sum(i + 1) >= i128::from(bytes));
            if i + 1 == count {
                (0..count).all(old) && log.segments[i].bytes > 0
            } else {
                old(i) || beyond || end(i) <= log.log_start
            }
        };
        (0..=count).rev().find(|gone| (0..*gone).all(|i| end(i) <= log.high_watermark && has_reason(i))).unwrap_or(0)
    }

    fn any_log() -> impl Strategy<Value = RetentionInput> {
        let segment = (
            1_u64..5,
            prop_oneof![9 => 1_u64..50, 1 => Just(0)],
            prop_oneof![9 => 0_i64..1_100, 1 => Just(i64::MIN), 1 => any::<i64>()],
        );
        (
            proptest::collection::vec(segment, 1..8),
            any::<prop::sample::Index>(),
            any::<prop::sample::Index>(),
            any::<bool>(),
        )
            .prop_map(|(segments, start, high_watermark, all_readable)| {
                let mut base = 7;
                let mut facts = Vec::new();
                for (offsets, bytes, last_arrival) in segments {
                    facts.push(SegmentAge { base: offset(base), bytes, last_arrival });
                    base += offsets;
                }
                let log_start = 7 + start.index(usize::try_from(base - 7).unwrap() + 1) as u64 / 3;
                let mark = log_start + high_watermark.index(usize::try_from(base - log_start).unwrap() + 1) as u64;
                let high_watermark = offset(if all_readable { base } else { mark });
                RetentionInput { segments: facts, log_start: offset(log_start), log_end: offset(base), high_watermark }
            })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        /// For any log and any rules, retention deletes exactly the segments that the rules name, and only the oldest
        /// ones. Its counts are right, and a second run finds nothing more.
        #[test]
        fn retention_deletes_what_the_rules_name(
            log in any_log(),
            ms in proptest::option::of(0_i64..1_100),
            bytes in proptest::option::of(0_u64..200),
            now in 0_i64..1_200,
        ) {
            let policy = RetentionPolicy { ms, bytes, hold: None };
            let expired = select(&log, &policy, Timestamp::from_millis(now));
            let gone = expected_count(&log, &policy, now);
            prop_assert_eq!(expired.map_or(0, |e| e.segments()), gone);
            let Some(expired) = expired else { return Ok(()) };
            let mut rest = log.clone();
            let removed: Vec<_> = rest.segments.drain(..gone).collect();
            prop_assert_eq!(expired.bytes, removed.iter().map(|s| s.bytes).sum::<u64>());
            prop_assert_eq!(expired.rolls, rest.segments.is_empty());
            if rest.segments.is_empty() {
                rest.segments.push(SegmentAge { base: log.log_end, bytes: 0, last_arrival: i64::MIN });
            }
            prop_assert_eq!(expired.start, log.log_start.max(rest.segments[0].base));
            prop_assert!(expired.start <= log.high_watermark);
            rest.log_start = expired.start;
            let again = select(&rest, &policy, Timestamp::from_millis(now));
            // Except for the active segment, if it is the only one left and too old.
            prop_assert!(again.is_none_or(|again| again.rolls && !expired.rolls), "{again:?}");
        }
    }
}
