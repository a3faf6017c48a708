//! Measures the replication lag of the partitions that this node leads. The leader measures the lag, because a stalled
//! follower cannot measure its own.

use std::collections::HashMap;
use std::time::Duration;

use tidegate_model::metadata::command::PartitionId;
use tidegate_types::Offset;
use tokio::time::Instant;

/// Tracks the replication lag of each partition that this node leads and that has a lagging follower.
#[derive(Debug, Default)]
pub(super) struct ReplicaLag(HashMap<PartitionId, LagSample>);

/// A sampled end offset of the leader's log that the slowest follower has not reached yet. The age of the sample is the
/// replication lag, measured in time.
#[derive(Debug, Clone, Copy)]
struct LagSample {
    end: Offset,
    since: Instant,
}

impl ReplicaLag {
    /// Samples the log ends of each leader and its slowest follower. Returns the largest lag, in records and in time.
    pub(super) fn sample(
        &mut self,
        ends: impl Iterator<Item = (PartitionId, Offset, Offset)>,
        now: Instant,
    ) -> (u64, Duration) {
        let mut records = 0;
        let before = std::mem::take(&mut self.0);
        for (id, leader, follower) in ends.filter(|(_, leader, follower)| follower < leader) {
            records = records.max(leader.since(follower));
            let earlier = before.get(&id).copied().filter(|unreached| follower < unreached.end);
            self.0.insert(id, earlier.unwrap_or(LagSample { end: leader, since: now }));
        }
        (records, self.0.values().map(|unreached| now - unreached.since).max().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{PartitionIndex, TopicId};

    use super::*;

    /// A follower that is always slightly behind has no time lag, but a stalled follower does.
    #[test]
    fn time_counts_while_an_earlier_end_is_not_reached() {
        let mut lag = ReplicaLag::default();
        let start = Instant::now();
        let id = (TopicId::new(uuid::Uuid::nil()), PartitionIndex::new(0));
        let samples = [(10, 8, (2, 0)), (20, 15, (5, 0)), (30, 15, (15, 1)), (30, 19, (11, 2)), (30, 30, (0, 0))];
        for (second, (leader, follower, expected)) in (0..).zip(samples) {
            let ends = (id, Offset::new(leader).unwrap(), Offset::new(follower).unwrap());
            let (records, time) = lag.sample([ends].into_iter(), start + Duration::from_secs(second));
            assert_eq!((records, time.as_secs()), expected, "second {second}");
        }
    }
}
