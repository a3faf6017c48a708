//! Decides whether a follower can continue replicating a compacted log or must start over. It uses no clock and does no
//! I/O.
//!
//! The leader removes a tombstone after `delete.retention.ms`. A follower that was offline for longer may hold the
//! deleted value and never receive its tombstone. The follower cannot tell which records it missed, so it re-replicates
//! the whole log. No replica removes tombstones while another replica is online and out of sync, so a slow follower
//! misses none.

use std::time::Duration;

use tidegate_model::metadata::history::Tombstone;
use tidegate_types::{BatchHeader, LeaderEpoch, Offset};
use tokio::time::Instant;

/// Tracks whether a follower of a compacted log may have missed a tombstone. A follower misses a tombstone if
/// compaction on the leader removes it before the follower has copied it. This state is kept only in memory, so a
/// restarted follower starts by assuming that it may have missed one.
#[derive(Debug, Default)]
pub(crate) struct Continuity {
    sure_until: Option<Instant>,
    /// Identifies the uninterrupted online period of this node in which the replica was last known not to have missed a
    /// tombstone. It cannot miss one as long as that period lasts, because the other replicas keep the tombstones that
    /// an online replica still needs. The value is the index of the metadata entry that put the node online.
    sure_while: Option<u64>,
    /// The leader epoch in which this replica started copying the log from scratch, if it has not caught up yet. The
    /// replica must catch up in that epoch, because another leader may have compacted further.
    copying_in: Option<LeaderEpoch>,
    /// The last tombstone that compaction on any replica had already removed at a time when this replica's log was
    /// empty. Missing that tombstone is harmless, because this replica never received the value that it deleted.
    pub(super) copied_after: Option<Tombstone>,
}

/// A replica's state when a fetch response arrives.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fetch {
    pub(super) at: Instant,
    pub(super) epoch: LeaderEpoch,
    pub(super) online_since: Option<u64>,
    pub(super) is_empty: bool,
    /// Whether the replica has reached the leader's high watermark.
    pub(super) has_all: bool,
}

impl Continuity {
    /// Records a fetch response. Returns whether the leader still has every tombstone that this replica has yet to
    /// copy.
    pub(super) fn note(&mut self, fetch: Fetch, delete_retention: Duration) -> bool {
        if fetch.is_empty || fetch.has_all {
            self.sure_until = fetch.at.checked_add(delete_retention);
            self.copying_in = (!fetch.has_all).then_some(fetch.epoch);
        } else if !self.holds_for(fetch) {
            return false;
        }

        self.sure_while = fetch.online_since;
        true
    }

    fn holds_for(&self, fetch: Fetch) -> bool {
        let is_recent = self.sure_until.is_some_and(|until| fetch.at <= until);
        let has_stayed_online = fetch.online_since.is_some() && fetch.online_since == self.sure_while;
        (is_recent || has_stayed_online) && self.copying_in.is_none_or(|epoch| epoch == fetch.epoch)
    }
}

/// Whether the fetched batches, which should continue this replica's log at `log_end`, skip any offsets because
/// compaction has removed records. Only batches below the leader's high watermark are checked. An in-sync replica
/// already has those, so for it the result is always false.
pub(super) fn lacks_records<'b>(
    headers: impl IntoIterator<Item = &'b BatchHeader>,
    log_end: Offset,
    high_watermark: Offset,
) -> bool {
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

    const RETENTION: Duration = Duration::from_secs(10);

    fn behind() -> Fetch {
        Fetch { at: Instant::now(), epoch: LeaderEpoch::ZERO, online_since: Some(7), is_empty: false, has_all: false }
    }

    /// The replica has all records at the start, and is behind from then on. Its node is fenced at some time, and goes
    /// online again.
    #[test]
    fn fetches_of_a_replica_that_is_behind_gain_no_time() {
        let first = behind();
        let after = |seconds| Fetch { at: first.at + Duration::from_secs(seconds), ..first };
        for (online_since, seconds, is_sure) in [(7, 1_000, true), (8, 10, true), (8, 11, false)] {
            let mut continuity = Continuity::default();
            assert!(!continuity.note(first, RETENTION));
            assert!(continuity.note(Fetch { has_all: true, ..first }, RETENTION));
            assert!(continuity.note(after(9), RETENTION));
            assert_eq!(
                continuity.note(Fetch { online_since: Some(online_since), ..after(seconds) }, RETENTION),
                is_sure
            );
        }
    }

    /// The first leader still has a value, and the second one has removed it with its tombstone.
    #[test]
    fn a_first_copy_needs_one_leader() {
        for has_ended in [false, true] {
            let mut continuity = Continuity::default();
            assert!(continuity.note(Fetch { is_empty: true, ..behind() }, RETENTION));
            assert!(continuity.note(Fetch { has_all: has_ended, ..behind() }, RETENTION));
            assert_eq!(continuity.note(Fetch { epoch: LeaderEpoch::new(1), ..behind() }, RETENTION), has_ended);
        }
    }
}
