//! Reduces how often a busy node syncs its journal.
//!
//! A sync takes as much CPU time as two small requests. When many appends are in flight, they are waiting for the CPU
//! anyway, so saving CPU time with fewer syncs completes them sooner. With few appends in flight, a sync takes longer
//! than the minimum interval between syncs, so nothing is delayed.

use std::num::NonZeroU32;
use std::time::Duration;

use tidegate_storage::SyncObserver;

use super::counts::Counts;
use crate::limits::Limit;

/// The minimum interval between syncs of the write-ahead log is this value times the number of appends in flight per
/// CPU core. For example, 40 appends on 4 cores give 160 µs. The value is about half the CPU time of the smallest
/// produce request.
const INTERVAL_PER_APPEND: Duration = Duration::from_micros(16);
const INTERVAL_MAX: Duration = Duration::from_millis(1);

/// Counts the node's disk syncs, and spaces out the syncs of its write-ahead log to save CPU time under load.
#[derive(Debug)]
pub(crate) struct SyncPacing {
    pub(crate) counts: Counts,
    /// Counts the unfinished appends of all partitions.
    pub(crate) appends: Limit,
    pub(crate) cores: NonZeroU32,
}

impl SyncObserver for SyncPacing {
    fn synced(&self, time: Duration) {
        self.counts.synced(time);
    }

    fn journal_interval(&self) -> Duration {
        INTERVAL_MAX
            .min(INTERVAL_PER_APPEND * u32::try_from(self.appends.used()).unwrap_or(u32::MAX) / self.cores.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::LimitKind;

    /// The interval grows with the appends for each core, up to a millisecond.
    #[test]
    fn a_busy_node_syncs_less_often() {
        let interval = |(appends, cores)| {
            let counts = Counts::new();
            let cores = NonZeroU32::new(cores).unwrap();
            let pacing = SyncPacing { counts, appends: Limit::new(LimitKind::Requests, usize::MAX), cores };
            let _under_way = pacing.appends.admit(appends).unwrap();
            pacing.journal_interval().as_micros()
        };
        assert_eq!([(0, 2), (1, 2), (64, 2), (64, 16), (usize::MAX, 1)].map(interval), [0, 8, 512, 64, 1_000]);
    }
}
