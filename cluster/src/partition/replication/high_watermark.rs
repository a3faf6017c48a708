//! Computes the high watermark, the offset below which records are acknowledged and can be read.
//!
//! ```text
//!   log_start ≤ last_stable ≤ high_watermark ≤ log_end
//! ```
//!
//! The high watermark is the smallest log end among the in-sync replicas. With `durability=fsync`, only the synced part
//! of each log counts; with `durability=replicated`, the whole log counts. The high watermark does not advance while
//! fewer than `min.insync.replicas` replicas are in sync.

use tidegate_storage::{LogReader, StableEnds};
use tidegate_types::topic_config::Durability;
use tidegate_types::{LeaderEpoch, NodeId, Offset};
use tokio::time::Instant;

use super::in_sync::{FollowerOffsets, InSync, InSyncContext, OwnOffsets, Proposal};
use crate::partition::role::{Assignment, FollowerReport, OnlineNode, RoleChange};
use crate::peer::replication::LogEnds;

/// A partition's offsets, and whether this node's replica is the leader or a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PartitionOffsets {
    /// Records below this offset can be read.
    pub(crate) high_watermark: Offset,
    /// The last stable offset: every transaction with records below it has its marker below the high watermark.
    pub(crate) last_stable: Offset,
    /// The offset after the last non-transactional or committed record below `last_stable`.
    pub(crate) records_end: Offset,
    /// The offset after the last batch that `read_committed` readers must receive. They can skip from here to the last
    /// stable offset. In a log without transactions, empty batches count too, because older clients expect every offset
    /// to be covered by a batch.
    pub(crate) batches_end: Offset,
    /// The offset at which a reader that asks for `latest` starts. Normally this is the last stable offset. On a new
    /// leader, it is the value that the last stable offset will have once the followers have caught up.
    pub(crate) latest_start: Offset,
    /// The offset of the next record.
    pub(crate) log_end: Offset,
    /// Records below this offset are on the disk.
    pub(crate) synced_end: Offset,
    pub(crate) role: RoleChange,
    /// The log end offset when this replica became leader or follower in the current epoch.
    pub(crate) role_start: Offset,
    /// How many times recovery from a disk error has truncated the log since it was opened. Readers may have read the
    /// removed records.
    pub(crate) repairs: u32,
    /// Whether this follower has removed the records that its current leader does not have.
    pub(crate) is_matched: bool,
    /// Whether this leader has confirmed its ISR to the controller in its epoch. Until then, a replica with records
    /// that this leader lacks can still be elected.
    pub(crate) is_confirmed: bool,
    /// Whether this leader was replaced while its disk is stalled, so that it can neither finish replicating its log
    /// nor become a follower yet.
    pub(crate) is_abandoned: bool,
    /// Whether this node leads the partition with too few in-sync replicas; see [`Assignment::is_under_min_isr`].
    pub(crate) is_under_min_isr: bool,
    /// A summary of the followers' progress; `None` unless this node leads the partition and has followers.
    pub(crate) followers: Option<FollowerOffsets>,
}

impl PartitionOffsets {
    /// Checks the invariants of a replica's offsets, and of their change since `before`.
    pub(crate) fn assert_follows(&self, before: &Self) {
        assert!(self.high_watermark <= self.log_end, "only records in the log are readable");
        assert!(self.synced_end <= self.log_end, "only records in the log are synced");
        assert!(
            self.role.epoch().is_none_or(|epoch| Some(epoch) >= before.role.epoch()),
            "the leader epoch never goes back"
        );

        if matches!(self.role, RoleChange::Leading { .. }) && self.role == before.role {
            assert!(self.high_watermark >= before.high_watermark, "a leader's high watermark never goes back");
            assert!(self.last_stable <= self.high_watermark, "only acknowledged records are stable");
        }
    }

    /// Fills in the last stable offset and the other offsets that depend on the transactions in `log`.
    pub(crate) fn with_stable_ends(self, log: &LogReader) -> Self {
        let StableEnds { last_stable, records_end } = log.stable_ends(self.high_watermark);
        let batches_end = if records_end < last_stable && log.has_transactions() { records_end } else { last_stable };
        let latest_start =
            if self.known_end().is_some() { last_stable } else { log.stable_ends(self.log_end).last_stable };
        Self { last_stable, records_end, batches_end, latest_start, ..self }
    }

    /// Whether the replica is ready to act as leader or follower. A new leader is ready once its high watermark covers
    /// all records that earlier leaders acknowledged. A leader with too few in-sync replicas to reach that point also
    /// counts as ready, and serves the records below its current high watermark.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_complete() || self.is_under_min_isr
    }

    /// Whether the replica is ready and, if it is the leader, can serve all records that earlier leaders acknowledged.
    /// Unlike [`PartitionOffsets::is_ready`], this makes no exception for a leader with too few in-sync replicas.
    pub(crate) fn is_complete(&self) -> bool {
        !matches!(self.role, RoleChange::Leading { .. }) || self.known_end().is_some()
    }

    /// The leader's high watermark, or `None` until it has reached the log end offset that the leader had when elected.
    /// Until then, records that an earlier leader acknowledged may lie above it.
    pub(crate) fn known_end(&self) -> Option<Offset> {
        (self.high_watermark >= self.role_start).then_some(self.high_watermark)
    }

    /// Whether this node leads the partition, and no other node has a replica.
    pub(crate) fn is_sole_replica(&self) -> bool {
        self.followers.is_none() && self.role.refusal().is_none()
    }

    /// Whether this replica is in leader epoch `epoch`, and is known to have the same records as that epoch's leader up
    /// to the offset `end`.
    pub(crate) fn has_records(&self, epoch: LeaderEpoch, end: Offset) -> bool {
        self.role.epoch() == Some(epoch) && (self.is_matched || self.is_serving()) && self.log_end >= end
    }

    /// Whether this replica serves fetches from followers as the leader of `epoch`.
    pub(super) fn is_source(&self, epoch: LeaderEpoch) -> bool {
        self.role == RoleChange::Leading { epoch } && !self.is_abandoned
    }

    /// Whether this node leads the partition and is ready.
    pub(crate) fn is_serving(&self) -> bool {
        matches!(self.role, RoleChange::Leading { .. }) && self.is_ready()
    }
}

/// Calculates a partition's high watermark from the log end offsets of its replicas.
#[derive(Debug)]
pub(crate) struct HighWatermark {
    durability: Durability,
    /// The value that [`HighWatermark::counted_end`] had just before the durability was last set, lowered to the log
    /// end if the log has since shrunk. It keeps that offset from moving backwards when the durability changes to
    /// `fsync`.
    counted_before: Offset,
    offsets: PartitionOffsets,
    followers: InSync,
    /// Whether a request is waiting for the leader to confirm its ISR, although nothing has to be written.
    is_confirmation_wanted: bool,
}

impl HighWatermark {
    /// Creates the high watermark for a log that is fully synced to disk. If there are other replicas, the high
    /// watermark advances once they have reported their log end offsets.
    pub(crate) fn synced(durability: Durability, assignment: &Assignment, log_start: Offset, log_end: Offset) -> Self {
        let role = assignment.role;
        let role_start = log_end;
        let offsets = PartitionOffsets {
            high_watermark: log_start,
            last_stable: log_start,
            records_end: log_start,
            batches_end: log_start,
            latest_start: log_start,
            log_end,
            synced_end: log_end,
            role,
            role_start,
            repairs: 0,
            is_matched: false,
            is_confirmed: false,
            is_abandoned: false,
            is_under_min_isr: false,
            followers: None,
        };
        let mut high_watermark = Self {
            durability,
            counted_before: Offset::ZERO,
            offsets,
            followers: InSync::default(),
            is_confirmation_wanted: false,
        };
        high_watermark.set_log_start(log_start);
        high_watermark.set_replicas(assignment);
        high_watermark
    }

    /// Resumes after an automatic repair, which leaves the log fully synced but possibly shorter. A leader resigns if
    /// the repair removed records that a follower or a reader may have seen.
    pub(crate) fn reset(&mut self, log_end: Offset) {
        let high_watermark = self.offsets.high_watermark.min(log_end);
        let role_start = self.offsets.role_start.min(log_end);
        // Followers or readers may have seen the removed records, so their offsets may be reused only in a new epoch.
        let seen_end = if self.followers.has_any() { self.offsets.log_end } else { self.offsets.high_watermark };
        let role = match self.offsets.role {
            RoleChange::Leading { epoch } if log_end < seen_end => RoleChange::Following { leader: None, epoch },
            role => role,
        };
        let repairs = self.offsets.repairs + u32::from(log_end < self.offsets.log_end);
        self.offsets = PartitionOffsets {
            high_watermark,
            log_end,
            synced_end: log_end,
            role,
            role_start,
            repairs,
            ..self.offsets
        };
        self.update();
    }

    /// Makes the replica leader or follower as `assignment` says, or starts a new leader epoch.
    pub(crate) fn begin(&mut self, assignment: &Assignment) {
        self.offsets = PartitionOffsets {
            role: assignment.role,
            role_start: self.offsets.log_end,
            is_matched: false,
            is_confirmed: false,
            ..self.offsets
        };
        let log_start = std::mem::take(&mut self.followers).log_start;
        self.followers.log_start = log_start;
        self.is_confirmation_wanted = false;
        self.set_replicas(assignment);
    }

    /// Updates the replica set from the metadata when the leadership has not changed.
    pub(crate) fn set_replicas(&mut self, assignment: &Assignment) {
        self.followers.assign(assignment);
        self.offsets.is_under_min_isr = assignment.is_under_min_isr && assignment.role.refusal().is_none();
        self.offsets.is_confirmed |= !assignment.is_unconfirmed && assignment.role.refusal().is_none();
        self.update();
    }

    /// Makes the leader confirm its ISR in this epoch, which an idle partition does not do while a replica is away.
    pub(crate) fn request_confirmation(&mut self) {
        self.is_confirmation_wanted = true;
    }

    /// Records the log ends that a follower has reported.
    pub(crate) fn set_replica(&mut self, follower: OnlineNode, report: FollowerReport) {
        self.followers.report(follower, report);
        self.update();
    }

    /// The actual and the required number of in-sync replicas, if there are too few.
    pub(crate) fn shortage(&self) -> Option<(usize, usize)> {
        self.followers.shortage()
    }

    /// Whether the high watermark cannot advance. It stops while too few replicas are in sync. It also stops after an
    /// election or an ISR shrink, until the leader has confirmed its ISR to the controller.
    pub(crate) fn is_blocked(&self) -> bool {
        self.followers.is_blocked()
    }

    /// Whether writes are waiting only for the leader to confirm its ISR to the controller. That confirmation is
    /// required after an election, and after a replica leaves the ISR.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        self.is_blocked() && self.shortage().is_none()
    }

    /// Restores the high watermark that was saved before the node restarted.
    pub(crate) fn restore(&mut self, high_watermark: Offset) {
        self.offsets.high_watermark = self.offsets.high_watermark.max(high_watermark);
    }

    /// The followers that the high watermark waits for: those that are in sync or are being added to the ISR.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.followers.awaited()
    }

    /// Decides whether followers should leave or join the in-sync replicas. Also returns when the next review is due.
    pub(crate) fn review(
        &mut self,
        review: InSyncContext<'_>,
        has_appends: bool,
    ) -> (Option<Proposal>, Option<Instant>) {
        let PartitionOffsets { high_watermark, log_end, role, role_start, .. } = self.offsets;
        if role.refusal().is_some() {
            return (None, None);
        }
        let has_appends = has_appends || (self.is_confirmation_wanted && !self.offsets.is_confirmed);
        self.followers.review(
            review,
            self.durability,
            OwnOffsets { high_watermark, role_start: role_start.min(log_end), log_end, has_appends },
        )
    }

    /// On a follower, raises the high watermark to the leader's, capped at the local log end. Call this only after
    /// truncating the records that the leader lacks.
    ///
    /// Also marks the follower's log as matching the leader's log, but only once the follower has deleted its records
    /// below the leader's `log_start`. The leader no longer has those offsets, so the follower's records there may
    /// differ from what the leader had.
    pub(crate) fn set_leaders(&mut self, log_start: Offset, high_watermark: Offset) {
        self.offsets.is_matched |= self.followers.log_start >= log_start.get();
        self.offsets.high_watermark = self.offsets.high_watermark.max(high_watermark.min(self.offsets.log_end));
    }

    /// The offset below which this replica's records have been acknowledged, or may count towards an acknowledgement.
    /// With `durability=replicated`, this is the log end. With `durability=fsync`, it is normally the end of the synced
    /// records.
    pub(crate) fn counted_end(&self) -> Offset {
        match self.durability {
            Durability::Fsync => self.offsets.synced_end.max(self.offsets.high_watermark).max(self.counted_before),
            Durability::Replicated => self.offsets.log_end,
        }
    }

    pub(crate) fn get(&self) -> Offset {
        self.offsets.high_watermark
    }

    pub(crate) fn offsets(&self) -> PartitionOffsets {
        let is_leading = matches!(self.offsets.role, RoleChange::Leading { .. });
        PartitionOffsets {
            followers: self.followers.offsets(self.durability, self.offsets.role_start).filter(|_| is_leading),
            is_under_min_isr: is_leading && self.offsets.is_under_min_isr,
            ..self.offsets
        }
    }

    /// Whether the topic has `durability=fsync` and some written records are not synced to disk yet, for example
    /// because the durability has just been changed.
    pub(crate) fn needs_sync(&self) -> bool {
        self.durability == Durability::Fsync && self.offsets.synced_end < self.offsets.log_end
    }

    /// Records the local log's new end and synced end. Only a follower's log may shrink.
    pub(crate) fn advance(&mut self, log_end: Offset, synced_end: Offset) {
        let before = self.offsets;
        let has_grown = before.log_end <= log_end && before.synced_end <= synced_end && synced_end <= log_end;
        assert!(has_grown || before.role.refusal().is_some(), "a leader's log only grows");
        let high_watermark = before.high_watermark.min(log_end);
        self.offsets = PartitionOffsets { high_watermark, log_end, synced_end, ..before };
        self.update();
    }

    /// Records the local log's start offset.
    pub(crate) fn set_log_start(&mut self, log_start: Offset) {
        self.followers.log_start = log_start.get();
    }

    /// Applies the topic's new durability. Records that were readable stay readable.
    pub(crate) fn set_durability(&mut self, durability: Durability) {
        self.counted_before = self.counted_end();
        self.durability = durability;
        self.update();
    }

    fn update(&mut self) {
        self.counted_before = self.counted_before.min(self.offsets.log_end);
        if self.offsets.role.refusal().is_some() {
            return;
        }
        let own = LogEnds { log_end: self.offsets.log_end, synced_end: self.offsets.synced_end };
        let Some(replicated) = self.followers.replicated(own, self.durability) else { return };
        self.offsets.high_watermark = self.offsets.high_watermark.max(replicated);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tidegate_types::NodeId;

    use super::*;

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    fn assignment(role: RoleChange, in_sync: &[NodeId]) -> Assignment {
        Assignment::all_in_sync(role, in_sync)
    }

    fn alone(durability: Durability, log_end: Offset) -> HighWatermark {
        HighWatermark::synced(durability, &Assignment::sole_leader(LeaderEpoch::ZERO), Offset::ZERO, log_end)
    }

    /// The high watermark waits for each in-sync follower, and for no other node. It never moves back when the leader
    /// changes.
    #[test]
    fn in_sync_followers_count() {
        let ends = |log_end, synced_end| LogEnds { log_end: offset(log_end), synced_end: offset(synced_end) };
        let [two, three, four] = [2, 3, 4].map(NodeId::new);
        let mut replicated = alone(Durability::Fsync, offset(5));
        replicated.begin(&assignment(RoleChange::Leading { epoch: LeaderEpoch::new(1) }, &[two, three]));
        replicated.advance(offset(9), offset(9));
        let mut after = |follower, ends| {
            let follower = OnlineNode { node: follower, online_since: 1 };
            replicated.set_replica(follower, FollowerReport { ends, log_start: 0, is_full: false, added_by: None });
            replicated.get().get()
        };
        assert_eq!(
            [after(two, ends(9, 7)), after(four, ends(9, 9)), after(three, ends(9, 8)), after(two, ends(99, 99))],
            [5, 5, 7, 8]
        );
        replicated.set_replicas(&assignment(RoleChange::Leading { epoch: LeaderEpoch::new(1) }, &[two]));
        assert_eq!(replicated.get(), offset(9));
        replicated.begin(&assignment(RoleChange::Following { leader: Some(two), epoch: LeaderEpoch::new(2) }, &[]));
        replicated.advance(offset(12), offset(12));
        replicated.set_leaders(Offset::ZERO, offset(20));
        assert_eq!(replicated.get(), offset(12), "a follower has no more than its log");
        replicated.begin(&assignment(RoleChange::Leading { epoch: LeaderEpoch::new(3) }, &[two]));
        assert_eq!((replicated.get(), replicated.offsets().is_ready()), (offset(12), true));
    }

    /// A leader whose log a repair has shortened resigns if a follower or a reader can have the removed records.
    #[test]
    fn a_shortened_log_ends_the_epoch() {
        let epoch = LeaderEpoch::new(1);
        let leading = RoleChange::Leading { epoch };
        let resigned = RoleChange::Following { leader: None, epoch };
        for (followers, log_end, role) in [(&[][..], 5, leading), (&[], 3, resigned), (&[NodeId::new(2)], 5, resigned)]
        {
            let mut repaired = alone(Durability::Fsync, offset(5));
            repaired.begin(&assignment(leading, followers));
            repaired.reset(offset(5));
            assert_eq!(repaired.offsets().role, leading);

            repaired.advance(offset(9), offset(5));
            repaired.reset(offset(log_end));
            assert_eq!((repaired.offsets().role, repaired.offsets().is_ready()), (role, true));
        }
    }

    /// With `fsync` unsynced records cannot be read; with `replicated` they can.
    #[test]
    fn durability_decides_what_can_be_read() {
        let mut fsync = alone(Durability::Fsync, offset(5));
        fsync.advance(offset(9), offset(5));
        assert_eq!((fsync.get(), fsync.needs_sync()), (offset(5), true));
        fsync.advance(offset(9), offset(9));
        assert_eq!((fsync.get(), fsync.needs_sync()), (offset(9), false));
        let mut replicated = alone(Durability::Replicated, offset(5));
        replicated.advance(offset(9), offset(5));
        assert_eq!(replicated.get(), offset(9));
    }

    /// Another leader may have acknowledged the unsynced records before the topic was changed to `fsync`.
    #[test]
    fn records_that_have_counted_still_count_after_a_change_of_the_durability() {
        let mut follower = alone(Durability::Replicated, offset(5));
        follower.begin(&assignment(RoleChange::Following { leader: None, epoch: LeaderEpoch::new(1) }, &[]));
        follower.advance(offset(9), offset(5));
        follower.set_durability(Durability::Fsync);
        follower.advance(offset(12), offset(5));
        assert_eq!(follower.counted_end(), offset(9));

        follower.advance(offset(7), offset(5));
        follower.advance(offset(12), offset(5));
        assert_eq!(follower.counted_end(), offset(7), "truncated records no longer count");
    }

    proptest! {
        /// The high watermark never decreases and never exceeds the log's end, whatever is written, synced and
        /// configured.
        #[test]
        fn the_high_watermark_never_decreases(
            steps in proptest::collection::vec((0_u64..5, 0_u64..5, any::<bool>()), 0..50),
        ) {
            let mut high_watermark = alone(Durability::Fsync, Offset::ZERO);
            let mut end = 0;
            let mut synced = 0;
            for (written, sync, fsync) in steps {
                end += written;
                synced = (synced + sync).min(end);
                let before = high_watermark.get();
                high_watermark.advance(offset(end), offset(synced));
                high_watermark.set_durability(if fsync { Durability::Fsync } else { Durability::Replicated });
                prop_assert!(before <= high_watermark.get() && high_watermark.get() <= offset(end));
            }
        }
    }
}
