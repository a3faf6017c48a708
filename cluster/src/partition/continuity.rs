//! Decides whether a follower may go on copying a compacted log, or has to begin again. It has no clock and does no I/O.
//!
//! The leader removes a tombstone after `delete.retention.ms`. A follower that was away for longer may have the value and never get the
//! tombstone. It cannot tell which records it has missed, so it copies the whole log again. No replica removes tombstones while
//! another one is online and out of sync, so a slow copy misses none.

use std::time::Duration;

use tidegate_types::{BatchHeader, Offset};
use tokio::time::Instant;

/// How long a replica can be sure that it gets the tombstones of all its values. After a start it cannot.
#[derive(Debug, Default)]
pub(super) struct Continuity {
    sure_until: Option<Instant>,
    /// It is also sure while its node stays online under this metadata entry.
    sure_while: Option<u64>,
}

impl Continuity {
    /// Notes a fetch before which the replica was sure. `delete_retention` is given if it has had no records, or now has all.
    pub(super) fn renew(&mut self, online_since: Option<u64>, delete_retention: Option<Duration>, now: Instant) {
        self.sure_while = online_since;
        self.sure_until = delete_retention.map_or(self.sure_until, |retention| now.checked_add(retention));
    }

    pub(super) fn is_sure(&self, online_since: Option<u64>, now: Instant) -> bool {
        self.sure_until.is_some_and(|until| now <= until) || (online_since.is_some() && online_since == self.sure_while)
    }
}

/// Whether compaction has removed records from the batches that follow `log_end`. Only those below the leader's high watermark count,
/// so a replica that is in sync never finds any.
pub(super) fn lacks_records<'b>(headers: impl IntoIterator<Item = &'b BatchHeader>, log_end: Offset, high_watermark: Offset) -> bool {
    let mut next = log_end;
    for header in headers {
        if next >= high_watermark {
            return false;
        }

        let offsets = header.last_offset().since(header.first_offset()) + 1;
        if header.first_offset() > next || u64::try_from(header.record_count) != Ok(offsets) {
            return true;
        }
        next = header.last_offset().checked_add(1).unwrap_or(Offset::MAX);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The replica has all records at the start, and is behind from then on. Its node is fenced at some time, and goes online again.
    #[test]
    fn fetches_of_a_replica_that_is_behind_gain_no_time() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut continuity = Continuity::default();
        assert!(!continuity.is_sure(None, start));

        continuity.renew(Some(7), Some(Duration::from_secs(10)), start);
        continuity.renew(Some(7), None, at(9));
        for (online_since, seconds, is_sure) in [(7, 1_000, true), (8, 10, true), (8, 11, false)] {
            assert_eq!(continuity.is_sure(Some(online_since), at(seconds)), is_sure);
        }
    }
}
