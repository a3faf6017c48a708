//! The node's clock, which keeps a wrong system clock from expiring data early.
//!
//! After the system clock jumps, either the old or the new time may be correct, so for a while the node keeps both as
//! lower and upper bounds on the true time. In a cluster, the node uses the medians of all members' bounds.
//! `docs/decisions/retention-and-clocks.md` explains the design.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tidegate_types::time::TimeBounds;
use tidegate_types::{Clock, Moment, NodeId, Timestamp};

/// Two clocks that differ by less than this many ms are treated as agreeing.
const TOLERANCE_MS: u64 = 1_000;
const UPDATE_INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait before a jump of the system clock is trusted. For a jump smaller than this limit, the wait equals
/// the jump: a ten-minute jump is trusted after ten minutes.
const PROBATION_MAX: Duration = Duration::from_hours(1);
/// How long the time last reported by another node is still used to estimate the true time.
const REPORT_LIFETIME: Duration = Duration::from_hours(24);
/// For this long after the clock jumps forward, the jump is subtracted when the age of data is computed, so that the
/// data does not expire early.
const STEP_MEMORY: Duration = Duration::from_hours(30 * 24);
/// The group and transaction coordinators expire nothing by age for this long after startup, so that NTP has time to
/// correct the clock.
const START_GRACE: Duration = Duration::from_mins(10);

/// Bounds on the true time, as offsets in ms from the monotonic clock.
#[derive(Debug, Clone, Copy)]
struct ClockBounds {
    earliest: i64,
    latest: i64,
}

/// A wrapper around the system clock that detects jumps and compares the time with other members.
#[derive(Debug)]
pub struct SteadyClock {
    system: Arc<dyn Clock>,
    state: RwLock<State>,
}

/// The clock's mutable state. All instants in it refer to the monotonic clock.
#[derive(Debug)]
struct State {
    updated_at: Duration,
    /// The latest measured difference between the system clock and the monotonic clock, in ms. `system_since` is the
    /// time since which the clocks have had this difference.
    system: i64,
    system_since: Duration,
    /// The last trusted offset of the system clock from the monotonic clock. After a clock jump, this field keeps its
    /// old value until the jump has lasted long enough to be trusted.
    accepted: i64,
    reports: BTreeMap<NodeId, (ClockBounds, Duration)>,
    agreed: ClockBounds,
    /// The upper limit on the current time that partition logs use, in ms relative to the monotonic clock. Each node
    /// reports the latest time that it considers possible, and this field is the lower median of those reports.
    latest_for_logs: i64,
    /// How far the cluster's agreed time has recently jumped forward, in ms. It is subtracted when ages are computed.
    stepped_ms: i64,
    stepped_at: Duration,
}

fn differ(one: i64, other: i64) -> bool {
    one.abs_diff(other) > TOLERANCE_MS
}

impl ClockBounds {
    /// The system time, clamped to these bounds.
    fn limit(self, now: Moment) -> Timestamp {
        let bounds = self.at(now);
        now.wall.min(bounds.latest).max(bounds.earliest)
    }

    fn at(self, now: Moment) -> TimeBounds {
        let system = now.clock_difference_ms();
        let time = |offset: i64| {
            let correction = if differ(offset, system) { offset.saturating_sub(system) } else { 0 };
            Timestamp::from_millis(now.wall.millis().saturating_add(correction))
        };
        TimeBounds { earliest: time(self.earliest), latest: time(self.latest) }
    }
}

impl State {
    fn own(&self) -> ClockBounds {
        ClockBounds { earliest: self.accepted.min(self.system), latest: self.accepted.max(self.system) }
    }

    fn update(&mut self, now: Moment) {
        let system = now.clock_difference_ms();
        if differ(system, self.system) {
            let seconds = system.saturating_sub(self.system) / 1_000;
            tracing::warn!(seconds, "the system clock has jumped; expiry will use the new time only after a delay");
            self.system_since = now.monotonic;
        }
        self.system = system;
        self.updated_at = now.monotonic;

        let probation = Duration::from_millis(system.abs_diff(self.accepted)).min(PROBATION_MAX);
        if !differ(system, self.accepted) || now.monotonic >= self.system_since + probation {
            self.accepted = system;
        }

        self.reports.retain(|_, (_, at)| now.monotonic < *at + REPORT_LIFETIME);
        let mut all = Vec::from_iter(self.reports.values().map(|(offsets, _)| *offsets).chain([self.own()]));
        let count = all.len();
        let earliest = all.select_nth_unstable_by_key((count - 1) / 2, |it| it.earliest).1.earliest;
        let latest = all.select_nth_unstable_by_key(count / 2, |it| it.latest).1.latest;

        self.latest_for_logs = all.select_nth_unstable_by_key((count - 1) / 2, |it| it.latest).1.latest;

        if differ(earliest, self.agreed.earliest) {
            self.stepped_ms = self.stepped_ms.saturating_add(earliest.saturating_sub(self.agreed.earliest)).max(0);
            self.stepped_at = now.monotonic;
        } else if now.monotonic >= self.stepped_at + STEP_MEMORY {
            self.stepped_ms = 0;
        }
        self.agreed = ClockBounds { earliest, latest };

        let error_ms = system.abs_diff(earliest).max(system.abs_diff(latest));
        metrics::gauge!("tidegate_clock_skew_seconds").set(Duration::from_millis(error_ms));
    }
}

impl SteadyClock {
    /// Creates a clock that wraps `system` and initially trusts its time.
    pub fn new(system: Arc<dyn Clock>) -> Self {
        let now = system.moment();
        let offset = now.clock_difference_ms();
        let state = State {
            updated_at: now.monotonic,
            system: offset,
            system_since: now.monotonic,
            accepted: offset,
            reports: BTreeMap::new(),
            agreed: ClockBounds { earliest: offset, latest: offset },
            latest_for_logs: offset,
            stepped_ms: 0,
            stepped_at: now.monotonic,
        };
        Self { system, state: RwLock::new(state) }
    }

    /// The earliest and latest possible current time according to this node alone, which it reports to the other nodes.
    pub fn own_bounds(&self) -> TimeBounds {
        self.read(|state, now| state.own().at(now))
    }

    /// Records another node's estimate of the time ([`SteadyClock::own_bounds`]). A response that took more than 500 ms
    /// is imprecise, and is used only if there is no earlier report from that node.
    pub fn note_report(&self, node: NodeId, bounds: TimeBounds, round_trip: Duration) {
        let mut state = self.state.write();
        if round_trip <= Duration::from_millis(TOLERANCE_MS / 2) || !state.reports.contains_key(&node) {
            let now = self.system.moment();
            let offset = |wall| Moment { wall, ..now }.clock_difference_ms();
            let offsets =
                ClockBounds { earliest: offset(bounds.earliest), latest: offset(bounds.latest.after(round_trip)) };
            state.reports.insert(node, (offsets, now.monotonic));
            state.update(now);
        }
    }

    fn read<T>(&self, result: impl FnOnce(&State, Moment) -> T) -> T {
        let now = self.system.moment();
        let state = self.state.read();
        if now.monotonic < state.updated_at + UPDATE_INTERVAL && !differ(now.clock_difference_ms(), state.system) {
            return result(&state, now);
        }
        drop(state);

        let mut state = self.state.write();
        let now = self.system.moment();
        state.update(now);
        result(&state, now)
    }
}

impl Clock for SteadyClock {
    /// The system time, clamped to the earliest and latest time that the cluster's nodes agree on. A wrong clock on
    /// this node is therefore overruled by the majority.
    fn wall(&self) -> Timestamp {
        self.read(|state, now| state.agreed.limit(now))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }

    /// The current time for partition logs. Elsewhere, a jump of the system clock is trusted only after a waiting
    /// period. That period does not apply here, because logs compensate for jumps by adjusting their records' arrival
    /// times.
    fn moment(&self) -> Moment {
        self.read(|state, now| Moment {
            wall: ClockBounds { latest: state.latest_for_logs, ..state.agreed }.limit(now),
            ..now
        })
    }

    fn bounds(&self) -> TimeBounds {
        self.read(|state, now| state.agreed.at(now))
    }

    fn time_for_ages(&self) -> Timestamp {
        self.read(|state, now| {
            let millis = state.agreed.at(now).earliest.millis().saturating_sub(state.stepped_ms);
            Timestamp::from_millis(if now.monotonic < START_GRACE { 0 } else { millis })
        })
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::time::ManualClock;

    use super::*;

    const START: i64 = 1_800_000_000_000;
    const DAY: i64 = 86_400_000;

    struct Node {
        system: Arc<ManualClock>,
        clock: SteadyClock,
    }

    impl Node {
        fn started_with_error(days: i64) -> Self {
            let system = Arc::new(ManualClock::at(Timestamp::from_millis(START + days * DAY)));
            let clock = SteadyClock::new(Arc::clone(&system) as _);
            assert_eq!(clock.time_for_ages().millis(), 0);
            system.advance(START_GRACE);
            Self { system, clock }
        }

        fn time(&self, days: i64) -> Timestamp {
            Timestamp::from_millis(START + days * DAY).after(self.system.monotonic())
        }

        /// The errors in days of the time for ages, the earliest time, the wall clock and the latest time.
        fn errors(&self) -> [i64; 4] {
            let TimeBounds { earliest, latest } = self.clock.bounds();
            let times = [self.clock.time_for_ages(), earliest, self.clock.wall(), latest];
            times.map(|time| (time.millis() - self.time(0).millis()) / DAY)
        }
    }

    #[test]
    fn a_jump_that_is_corrected_ages_nothing() {
        for (days, meanwhile, afterwards) in [(8, [0, 0, 8, 8], [0; 4]), (-8, [-8, -8, -8, 0], [-8, 0, 0, 0])] {
            let node = Node::started_with_error(0);
            node.system.set_wall(node.time(days));
            assert_eq!(node.errors(), meanwhile);

            node.system.advance(PROBATION_MAX / 2);
            assert_eq!(node.errors(), meanwhile);

            node.system.set_wall(node.time(0));
            assert_eq!(node.errors(), afterwards);
        }
    }

    #[test]
    fn a_jump_that_lasts_is_accepted() {
        let node = Node::started_with_error(-8);
        node.system.set_wall(node.time(0));
        assert_eq!(node.errors(), [-8, -8, 0, 0]);
        assert_eq!(node.clock.moment().wall, node.time(0), "a restart would find new records old");

        node.system.advance(PROBATION_MAX);
        assert_eq!(node.errors(), [-8, 0, 0, 0]);

        node.system.advance(STEP_MEMORY);
        assert_eq!(node.errors(), [0; 4]);
    }

    #[test]
    fn one_wrong_member_ages_nothing() {
        for (own, others, errors) in [
            (8, &[0, 0][..], [0; 4]),
            (0, &[8, 0], [0; 4]),
            (0, &[0, -8], [0; 4]),
            (-8, &[0, 0], [-8, 0, 0, 0]),
            (8, &[0], [0, 0, 8, 8]),
            (0, &[-8], [-8, -8, 0, 0]),
        ] {
            let node = Node::started_with_error(own);
            for (id, days) in (1..).map(NodeId::new).zip(others) {
                node.clock.note_report(id, Node::started_with_error(*days).clock.own_bounds(), Duration::ZERO);
            }
            assert_eq!(node.errors(), errors, "{own} {others:?}");
        }
    }
}
