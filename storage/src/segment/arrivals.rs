//! Tracks when records arrived. Retention and compaction measure a record's age from its arrival in this log, never
//! from its timestamp, which the producer chooses.
//!
//! A log keeps the times of each segment's first and last append, and stores them in `segment-checkpoint`. If they are
//! lost, they are estimated from the file's modification time ([`ArrivalHints`]). An estimate is never earlier than the
//! known arrival times before it, so such a loss can only lengthen retention. The one exception is a power cut, after
//! which the modification time may be a few seconds too early.
//!
//! Arrival times use the wall clock, because they must survive a restart. If the wall clock jumps, the monotonic clock
//! shows by how much ([`LogClock`]). A jump never makes a segment older: after a forward jump, all arrival times move
//! forward by the same amount; after a backward jump, only those that would lie in the future move.
//!
//! Two clock errors cannot be detected. If the clock is far ahead at startup and still is when retention runs, the
//! machine appears to have been off for a long time. And if the clock is ahead when records arrive and is corrected
//! while the node is stopped, those records are kept longer by the size of the error.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use tidegate_types::{Moment, Timestamp};

use crate::producer_state::JUMP_MS;

/// The times of the first and the last append to a segment, in ms of the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Arrivals {
    pub(crate) first: i64,
    pub(crate) last: i64,
}

impl Arrivals {
    /// The value for a segment without appends, or with unknown arrival times.
    pub(crate) const NONE: Self = Self { first: i64::MIN, last: i64::MIN };

    pub(crate) fn is_known(self) -> bool {
        self.last > i64::MIN
    }

    /// Returns the arrival times after one more append at `now`.
    fn with(self, now: i64) -> Self {
        Self { first: if self.is_known() { self.first } else { now }, last: self.last.max(now) }
    }

    /// Combines the arrival times of two segments that are merged.
    pub(crate) fn join(self, other: Self) -> Self {
        match (self.is_known(), other.is_known()) {
            (true, true) => Self { first: self.first.min(other.first), last: self.last.max(other.last) },
            (false, _) => other,
            (true, false) => self,
        }
    }

    /// Returns the append times adjusted after the wall clock has jumped by `jump` ms. `now` is the time after the
    /// jump.
    fn after_jump(self, jump: i64, now: i64) -> Self {
        let moved = |at: i64| if jump > 0 || at > now { at.saturating_add(jump).min(now) } else { at };
        if self.is_known() { Self { first: moved(self.first), last: moved(self.last) } } else { self }
    }
}

/// The times of a segment's first and last append, shared with its readers. Only the log's writer changes them.
#[derive(Debug)]
pub(crate) struct SharedArrivals {
    first: AtomicI64,
    last: AtomicI64,
}

impl SharedArrivals {
    pub(crate) fn new(arrivals: Arrivals) -> Self {
        Self { first: AtomicI64::new(arrivals.first), last: AtomicI64::new(arrivals.last) }
    }

    pub(crate) fn get(&self) -> Arrivals {
        Arrivals { first: self.first.load(Ordering::Acquire), last: self.last.load(Ordering::Acquire) }
    }

    pub(crate) fn set(&self, arrivals: Arrivals) {
        self.first.store(arrivals.first, Ordering::Release);
        self.last.store(arrivals.last, Ordering::Release);
    }

    pub(crate) fn note(&self, now: i64) {
        self.set(self.get().with(now));
    }
}

/// The information from which the times of a segment's first and last append are estimated when they are unknown. All
/// times are in ms.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ArrivalHints {
    /// The known arrival times, which may cover only the beginning of the segment.
    pub(crate) known: Arrivals,
    /// The file's modification time, if it is available.
    pub(crate) modified: Option<i64>,
    /// The timestamp of the first batch, if it was read.
    pub(crate) first_timestamp: Option<i64>,
    pub(crate) max_timestamp: i64,
    /// The time of the last append to the previous segment, which is a lower bound for the estimate.
    pub(crate) before: i64,
}

impl ArrivalHints {
    /// Estimates the times of the segment's first and last append from the file's modification time. The modification
    /// time can be too early if the file was extracted from an archive. Known append times and the records' timestamps
    /// are therefore used as lower bounds for the last append.
    pub(crate) fn arrivals(self, now: i64) -> Arrivals {
        let made = |timestamp: &i64| *timestamp <= now;
        let floor = Some(self.max_timestamp).filter(made).unwrap_or(i64::MIN).max(self.before).max(self.known.last);
        let last = self.modified.unwrap_or(now).max(floor).min(now);
        // An estimate that is too early only makes the log roll early.
        let first = self.first_timestamp.filter(made).unwrap_or(i64::MIN).max(self.before);
        let first = if self.known.is_known() { self.known.first } else { first };
        Arrivals { first: if first > i64::MIN { first.min(last) } else { last }, last }
    }
}

/// Detects jumps of the wall clock. Shared with the log's readers.
#[derive(Debug)]
pub(crate) struct LogClock {
    /// The wall clock minus the monotonic clock, in ms, when the time was last set. A change in this difference reveals
    /// a wall clock jump.
    difference: AtomicI64,
    /// Whether the segments' append times were adjusted for a wall clock jump and have not been saved since.
    is_unsaved: AtomicBool,
}

impl LogClock {
    pub(crate) fn new(now: Moment) -> Self {
        Self { difference: AtomicI64::new(now.clock_difference_ms()), is_unsaved: AtomicBool::new(false) }
    }

    /// The number of ms by which the wall clock has jumped relative to the monotonic clock since the last call of
    /// [`LogClock::tell`]. A jump of a second or less is returned as 0.
    fn jump(&self, now: Moment) -> i64 {
        let jump = now.clock_difference_ms().saturating_sub(self.difference.load(Ordering::Acquire));
        if jump.saturating_abs() > JUMP_MS { jump } else { 0 }
    }

    /// Returns the time against which retention measures the age of segments. This is normally the wall clock time. If
    /// the wall clock has jumped and the segments' append times have not been adjusted for the jump yet, returns the
    /// time that the clock would show without the jump.
    pub(crate) fn time(&self, now: Moment) -> Timestamp {
        Timestamp::from_millis(now.wall.millis().saturating_sub(self.jump(now)))
    }

    /// Whether the segments' append times must be saved again because the wall clock has jumped.
    pub(crate) fn needs_save(&self, now: Moment) -> bool {
        self.is_unsaved.load(Ordering::Acquire) || self.jump(now) != 0
    }

    /// Updates the clock. If the wall clock has jumped, returns a function that adjusts arrival times for the jump.
    pub(crate) fn tell(&self, now: Moment) -> Option<impl Fn(Arrivals) -> Arrivals + use<>> {
        let jump = self.jump(now);
        self.difference.store(now.clock_difference_ms(), Ordering::Release);
        if jump == 0 {
            return None;
        }
        self.is_unsaved.store(true, Ordering::Release);
        Some(move |arrivals: Arrivals| arrivals.after_jump(jump, now.wall.millis()))
    }

    /// Returns whether adjusted arrival times must be saved, and clears that flag. The caller must then save them.
    pub(crate) fn take_unsaved(&self) -> bool {
        self.is_unsaved.swap(false, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: i64 = 1_000;

    /// Lost arrival times are estimated from the file's time, but never later than now or earlier than the known
    /// arrival times before them.
    #[test]
    fn lost_arrivals_are_estimated() {
        let none = Arrivals::NONE;
        let none_before = i64::MIN;
        let known = Arrivals { first: 300, last: 400 };
        for (known, modified, timestamps, before, (first, last)) in [
            (none, Some(700), (600, 650), none_before, (600, 700)),
            // Old timestamps do not make arrival times old.
            (none, Some(700), (5, 6), none_before, (5, 700)),
            (none, Some(700), (5, 6), 650, (650, 700)),
            // The file's time is in the future, unknown, or from an archive.
            (none, Some(5_000), (600, 650), none_before, (600, NOW)),
            (none, None, (600, 650), none_before, (600, NOW)),
            (none, Some(0), (600, 650), none_before, (600, 650)),
            (none, Some(0), (5, 6), 500, (500, 500)),
            // Timestamps in the future are ignored.
            (none, Some(700), (5_000, 6_000), none_before, (700, 700)),
            (known, Some(700), (5, 6), 200, (300, 700)),
            (known, Some(0), (5, 6), 200, (300, 400)),
            (known, Some(0), (5, 2_000), 5_000, (300, NOW)),
        ] {
            let first_timestamp = Some(timestamps.0);
            let max_timestamp = timestamps.1;
            let traces = ArrivalHints { known, modified, first_timestamp, max_timestamp, before };
            assert_eq!(traces.arrivals(NOW), Arrivals { first, last }, "{traces:?}");
        }
    }

    /// A jump of the wall clock makes no segment older, and leaves no arrival in the future. Ages stay the same
    /// wherever possible.
    #[test]
    fn a_jump_makes_nothing_older() {
        let at = |wall: i64, monotonic: u64| Moment {
            wall: Timestamp::from_millis(wall),
            monotonic: Duration::from_millis(monotonic),
        };
        let clock = LogClock::new(at(100_000, 0));
        assert!(clock.tell(at(110_900, 10_000)).is_none(), "the clock is corrected little by little");
        let known = Arrivals { first: 50_000, last: 90_000 };
        for (wall, monotonic, expected) in [
            (1_110_900, 10_000, Arrivals { first: 1_050_000, last: 1_090_000 }),
            (70_900, 10_000, Arrivals { first: 50_000, last: 50_000 }),
            (10_900, 10_000, Arrivals { first: -50_000, last: -10_000 }),
        ] {
            let clock = LogClock::new(at(110_900, 10_000));
            let now = at(wall, monotonic);
            assert!(clock.needs_save(now) && clock.time(now) == Timestamp::from_millis(110_900));
            let change = clock.tell(now).unwrap();
            assert_eq!((change(known), change(Arrivals::NONE)), (expected, Arrivals::NONE), "{wall}");
            assert!(clock.needs_save(now) && clock.take_unsaved() && !clock.needs_save(now));
        }
    }
}
