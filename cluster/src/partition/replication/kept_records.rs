//! Decides which records a follower must keep. A follower normally keeps all acknowledged records. If it may have
//! missed tombstones that compaction has since removed, the follower discards its log and copies the leader's log
//! again.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::metadata::election::LogEnd;
use tidegate_model::metadata::history::Tombstone;
use tidegate_types::{LeaderEpoch, Offset, TopicPartition};
use tokio::time::Instant;

use super::continuity::Fetch;
use crate::partition::Partition;

/// A follower's latest leader epoch, from two sources: its last record, and its log's list of leader epochs. If an
/// epoch has no records, its entry in the list cannot be checked against a batch, and so may be wrong.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LastEpochs {
    /// The leader epoch of the last record.
    pub(super) written: Option<LeaderEpoch>,
    /// The last entry in the log's leader epoch list that is not later than the partition's current leader epoch.
    pub(super) begun: Option<LeaderEpoch>,
}

impl LastEpochs {
    pub(super) fn of(listed: &[(LeaderEpoch, Offset)], log_end: Offset, current: LeaderEpoch) -> Self {
        let begun = listed.iter().map(|(epoch, _)| *epoch).rfind(|epoch| *epoch <= current);
        Self { written: LogEnd::below(log_end, listed).epoch, begun }
    }
}

impl Partition {
    /// The offset below which this follower refuses to truncate its log. Normally this is the high watermark, which
    /// protects acknowledged records. The offset is 0 if an unclean election happened after the replica's `last_epoch`,
    /// because that election may have discarded acknowledged records.
    pub(super) fn kept_below(&self, last_epoch: Option<LeaderEpoch>) -> Offset {
        if self.unclean_epoch() > last_epoch { Offset::ZERO } else { self.offsets().high_watermark }
    }

    /// The leader epoch of the last unclean election.
    pub(super) fn unclean_epoch(&self) -> Option<LeaderEpoch> {
        let image = Arc::clone(&self.context.metadata.borrow().image);
        image.topic(self.id.topic.as_str())?.partition(self.id.partition)?.election.unclean_epoch
    }

    /// Whether this follower may have unacknowledged records that it cannot compare with the leader's log, because the
    /// leader has deleted those offsets. When the follower discards such records, it must also discard their
    /// idempotency keys and producer sequences. Otherwise, if it later became the leader, it would treat a retry of
    /// those records as a duplicate, and acknowledge the retry without writing it.
    pub(super) fn has_unverifiable_records(&self, leaders_log_start: Offset) -> bool {
        let own = self.offsets();
        let verified_end = own.high_watermark.max(self.reader.log_start());

        // A leader deletes only acknowledged records, and a replica that can be elected has those.
        let image = &self.context.metadata.borrow().image;
        let me = self.context.links.node().node_id;
        let state = image.topic(self.id.topic.as_str()).and_then(|topic| topic.partition(self.id.partition));
        let is_electable = state.is_none_or(|state| state.in_sync.contains(&me) || state.eligible.contains(&me));
        !is_electable && !own.is_matched && verified_end < own.log_end && own.log_end <= leaders_log_start
    }

    pub(super) fn is_out_of_sync(&self) -> bool {
        let image = &self.context.metadata.borrow().image;
        let state = image.topic(self.id.topic.as_str()).and_then(|topic| topic.partition(self.id.partition));
        state.is_some_and(|state| !state.in_sync.contains(&self.context.links.node().node_id))
    }

    /// Records a fetch response from the leader of `epoch`. Returns whether that leader still has every tombstone that
    /// this replica has yet to copy.
    pub(super) fn note_fetch(&self, epoch: LeaderEpoch, leaders_high_watermark: Offset) -> bool {
        let log_end = self.offsets().log_end;
        let fetch = Fetch {
            at: Instant::now(),
            epoch,
            online_since: self.context.metadata.borrow().image.online_since(self.context.links.node().node_id),
            is_empty: log_end <= self.reader.log_start(),
            has_all: log_end >= leaders_high_watermark,
        };
        let retention = Duration::from_millis(self.config.get().delete_retention_ms.unsigned_abs());
        self.continuity.lock().note(fetch, retention)
    }

    /// Whether this replica may still hold deleted values, because the other replicas compacted away their tombstones
    /// while it was offline. If so, it must neither serve readers nor join the in-sync replicas.
    pub(crate) fn may_have_deleted_values(&self) -> bool {
        let Some(removed) = self.last_removed_tombstone() else { return false };
        let copied_after = &mut self.continuity.lock().copied_after;
        if self.offsets().log_end <= self.reader.log_start() {
            *copied_after = Some(removed);
        }
        *copied_after < Some(removed) && self.is_out_of_sync() && self.compactor.compacted_end() <= removed.offset
    }

    /// The last tombstone that any replica has removed, if the topic is still compacted.
    fn last_removed_tombstone(&self) -> Option<Tombstone> {
        let image = &self.context.metadata.borrow().image;
        let topic = image.topic(self.id().topic.as_str()).filter(|topic| topic.config.cleanup_policy.compact)?;
        topic.history.removed.get(&self.id().partition)?.last_tombstone
    }
}

pub(super) fn count_truncation(partition: &TopicPartition, before: Offset, after: Offset) {
    if after < before {
        tracing::info!(%partition, from = %after, to = %before, "removed records that the leader does not have");
        metrics::counter!("tidegate_log_truncations_total").increment(1);
        metrics::counter!("tidegate_log_truncated_records_total").increment(before.since(after));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An epoch from the future would hide each unclean election from the follower.
    #[test]
    fn an_epoch_that_has_not_begun_does_not_count() {
        let end = Offset::new(5).unwrap();
        let listed = [(LeaderEpoch::new(2), Offset::ZERO), (LeaderEpoch::new(3), end), (LeaderEpoch::new(99), end)];
        let expected = LastEpochs { written: Some(LeaderEpoch::new(2)), begun: Some(LeaderEpoch::new(3)) };
        assert_eq!(LastEpochs::of(&listed, end, LeaderEpoch::new(6)), expected);
    }
}
