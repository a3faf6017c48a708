//! Clocks and timestamps. Only this file reads the system's clocks; all other code gets the time as an argument.

pub mod event;

use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// Milliseconds since 1970-01-01 UTC, as in Kafka.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(i64);

impl Timestamp {
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// The time that is `duration` later.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)))
    }

    pub const fn millis(self) -> i64 {
        self.0
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A reading of both the wall clock and the monotonic clock. The default is zero on both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Moment {
    /// The wall clock, which may jump.
    pub wall: Timestamp,
    /// The monotonic clock: the time since the clock was created.
    pub monotonic: Duration,
}

impl Moment {
    /// The wall clock minus the monotonic one, in ms. It changes only when the wall clock is set.
    pub fn clock_difference_ms(&self) -> i64 {
        self.wall.millis().saturating_sub(i64::try_from(self.monotonic.as_millis()).unwrap_or(i64::MAX))
    }
}

/// The earliest and latest value that the current time can have. They differ only if the node suspects that a clock is
/// wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeBounds {
    /// The earliest that the current time can be.
    pub earliest: Timestamp,
    /// The latest that the current time can be.
    pub latest: Timestamp,
}

/// The wall clock and the monotonic clock. Records are timestamped with the wall clock. Leases and deadlines use the
/// monotonic clock, so that a jump of the wall clock does not make them expire.
pub trait Clock: Send + Sync + fmt::Debug {
    /// The wall clock.
    fn wall(&self) -> Timestamp;
    /// The time since the clock was created. Never decreases.
    fn monotonic(&self) -> Duration;
    /// Returns the earliest and latest possible current time, allowing for a clock that may be wrong. Data may be
    /// deleted only if it has expired even at the `earliest` bound.
    fn bounds(&self) -> TimeBounds {
        let wall = self.wall();
        TimeBounds { earliest: wall, latest: wall }
    }
    /// The current time to use when computing the age of a stored timestamp. An implementation may subtract recent
    /// forward jumps of the clock, so that such a jump does not make data expire early.
    fn time_for_ages(&self) -> Timestamp {
        self.wall()
    }
    /// Reads both the wall clock and the monotonic clock.
    fn moment(&self) -> Moment {
        Moment { wall: self.wall(), monotonic: self.monotonic() }
    }
}

/// The system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// Creates a system clock whose monotonic time starts at zero.
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn wall(&self) -> Timestamp {
        let millis = match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_millis()).unwrap_or(i64::MAX),
            // A time before 1970 is wrong, but the node can run with it.
            Err(_) => 0,
        };
        Timestamp(millis)
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

/// A clock for tests, which changes only when it is told to.
#[derive(Debug, Default)]
pub struct ManualClock {
    wall_ms: AtomicI64,
    monotonic_ms: AtomicI64,
}

impl ManualClock {
    /// Creates a test clock whose wall time is `wall` and whose monotonic time is zero.
    pub fn at(wall: Timestamp) -> Self {
        Self { wall_ms: AtomicI64::new(wall.0), monotonic_ms: AtomicI64::new(0) }
    }

    /// Advances both clocks.
    pub fn advance(&self, by: Duration) {
        let millis = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        self.wall_ms.fetch_add(millis, Ordering::SeqCst);
        self.monotonic_ms.fetch_add(millis, Ordering::SeqCst);
    }

    /// Sets only the wall clock, as an operator or NTP does.
    pub fn set_wall(&self, wall: Timestamp) {
        self.wall_ms.store(wall.0, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn wall(&self) -> Timestamp {
        Timestamp(self.wall_ms.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.monotonic_ms.load(Ordering::SeqCst).unsigned_abs())
    }
}
