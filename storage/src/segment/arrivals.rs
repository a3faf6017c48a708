//! The times at which records arrived. Retention and compaction count a record's age from its arrival in this log,
//! never from its timestamp, which the producer chooses.
//!
//! A log keeps the time of the first and the last append of each segment, and `segment-checkpoint` stores these times.
//! If they are lost, they are estimated from the file's time ([`ArrivalHints`]). An estimate is never earlier than the
//! known arrivals before it, so records live longer after a loss, never shorter. The only exception are a few seconds
//! after a power cut, when the file's time may be old.
//!
//! Arrivals are wall-clock times, since they must outlive the process. The wall clock may jump; the monotonic clock
//! shows by how much ([`LogClock`]). A jump never makes a segment older: after a jump forward, all arrivals move
//! forward by the same amount; after a jump back, only those that would lie in the future move.
//!
//! Two cases cannot be detected. A clock that is far ahead when the node starts, and stays so until retention runs,
//! looks like a machine that was off for a long time. If the clock is ahead when records arrive and is set right while
//! the node is stopped, these records live longer by as much as it was ahead.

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
    /// For a segment without appends, or with unknown arrivals.
    pub(crate) const NONE: Self = Self { first: i64::MIN, last: i64::MIN };

    pub(crate) fn is_known(self) -> bool {
        self.last > i64::MIN
    }

    /// These arrivals and one more append, at `now`.
    fn with(self, now: i64) -> Self {
        Self { first: if self.is_known() { self.first } else { now }, last: self.last.max(now) }
    }

    /// The arrivals of two segments that become one.
    pub(crate) fn join(self, other: Self) -> Self {
        match (self.is_known(), other.is_known()) {
            (true, true) => Self { first: self.first.min(other.first), last: self.last.max(other.last) },
            (false, _) => other,
            (true, false) => self,
        }
    }

    /// These arrivals after the wall clock has jumped by `jump` ms to `now`.
    fn after_jump(self, jump: i64, now: i64) -> Self {
        let moved = |at: i64| if jump > 0 || at > now { at.saturating_add(jump).min(now) } else { at };
        if self.is_known() { Self { first: moved(self.first), last: moved(self.last) } } else { self }
    }
}

/// The arrivals of a segment, shared with its readers. Only the log's writer changes them.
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

/// The information from which unknown arrivals are estimated. All times are in ms.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ArrivalHints {
    /// The known arrivals, which may cover only the beginning of the segment.
    pub(crate) known: Arrivals,
    /// When the file was last changed. `None` if the system does not say.
    pub(crate) modified: Option<i64>,
    /// The timestamp of the first batch, if it was read.
    pub(crate) first_timestamp: Option<i64>,
    pub(crate) max_timestamp: i64,
    /// The last arrival in the previous segment.
    pub(crate) before: i64,
}

impl ArrivalHints {
    /// The estimated arrivals. The file's time decides, but the last append is not earlier than any known time before
    /// it, and not earlier than the timestamps of its records: tools that unpack archives may set any file time.
    pub(crate) fn arrivals(self, now: i64) -> Arrivals {
        let made = |timestamp: &i64| *timestamp <= now;
        let floor = Some(self.max_timestamp).filter(made).unwrap_or(i64::MIN).max(self.before).max(self.known.last);
        let last = self.modified.unwrap_or(now).max(floor).min(now);
        // If this is too early, only the next segment begins early.
        let first = self.first_timestamp.filter(made).unwrap_or(i64::MIN).max(self.before);
        let first = if self.known.is_known() { self.known.first } else { first };
        Arrivals { first: if first > i64::MIN { first.min(last) } else { last }, last }
    }
}

/// Detects jumps of the wall clock. Shared with the log's readers.
#[derive(Debug)]
pub(crate) struct LogClock {
    /// The wall clock minus the monotonic clock, in ms, when the time was last set.
    difference: AtomicI64,
    /// Whether arrivals were changed after a jump, and the disk still has the old ones.
    is_unsaved: AtomicBool,
}

impl LogClock {
    pub(crate) fn new(now: Moment) -> Self {
        Self { difference: AtomicI64::new(now.clock_difference_ms()), is_unsaved: AtomicBool::new(false) }
    }

    /// The number of ms by which the wall clock has jumped since the time was set; 0 for less than a second.
    fn jump(&self, now: Moment) -> i64 {
        let jump = now.clock_difference_ms().saturating_sub(self.difference.load(Ordering::Acquire));
        if jump.saturating_abs() > JUMP_MS { jump } else { 0 }
    }

    /// The time to compare the log's arrivals with: the wall clock, minus a jump that the arrivals do not include yet.
    pub(crate) fn time(&self, now: Moment) -> Timestamp {
        Timestamp::from_millis(now.wall.millis().saturating_sub(self.jump(now)))
    }

    /// Whether a jump has made the arrivals on the disk wrong.
    pub(crate) fn needs_save(&self, now: Moment) -> bool {
        self.is_unsaved.load(Ordering::Acquire) || self.jump(now) != 0
    }

    /// Sets the time. If the wall clock has jumped, returns how the arrivals must be changed.
    pub(crate) fn tell(&self, now: Moment) -> Option<impl Fn(Arrivals) -> Arrivals + use<>> {
        let jump = self.jump(now);
        self.difference.store(now.clock_difference_ms(), Ordering::Release);
        if jump == 0 {
            return None;
        }
        self.is_unsaved.store(true, Ordering::Release);
        Some(move |arrivals: Arrivals| arrivals.after_jump(jump, now.wall.millis()))
    }

    /// Whether arrivals must be saved. The caller saves them, so the next call returns false.
    pub(crate) fn take_unsaved(&self) -> bool {
        self.is_unsaved.swap(false, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: i64 = 1_000;

    /// Lost arrivals are estimated from the file's time, but never later than now or earlier than the known arrivals
    /// before them.
    #[test]
    fn lost_arrivals_are_estimated() {
        let none = Arrivals::NONE;
        let none_before = i64::MIN;
        let known = Arrivals { first: 300, last: 400 };
        for (known, modified, timestamps, before, (first, last)) in [
            (none, Some(700), (600, 650), none_before, (600, 700)),
            // Old timestamps do not make arrivals old.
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
