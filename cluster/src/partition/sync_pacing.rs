//! How often a busy node syncs its journal.
//!
//! A sync takes as much processor time as two small requests. If many appends are under way, they wait for the
//! processors anyway, and fewer syncs get them through sooner. With few appends a sync takes longer than the interval,
//! so none is delayed.

use std::num::NonZeroU32;
use std::time::Duration;

use tidegate_storage::SyncObserver;

use super::counts::Counts;
use crate::limits::Limit;

/// About half of the processor time that the smallest produce takes.
const INTERVAL_PER_APPEND: Duration = Duration::from_micros(16);
const INTERVAL_MAX: Duration = Duration::from_millis(1);

/// Counts the node's syncs, and paces those of its journal.
#[derive(Debug)]
pub(crate) struct SyncPacing {
    pub(crate) counts: Counts,
    /// The appends that the node's partitions have not answered yet.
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
