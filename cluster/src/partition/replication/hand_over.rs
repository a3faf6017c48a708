//! Delays a replica's role change so that a planned leader change fails no written appends. It uses no clock and does
//! no I/O.
//!
//! When leadership moves away from an online node, that node stops accepting appends but keeps leading until its
//! followers have its whole log. The followers keep fetching from it until then. As a result, the appends that the old
//! leader has written are acknowledged, and the next leader has them.
//!
//! The delay is safe, because the protocol already allows any node to learn of a new leader late.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_types::{LeaderEpoch, NodeId};
use tokio::time::Instant;

use super::high_watermark::PartitionOffsets;
use crate::partition::role::{Assignment, RoleChange};

/// How long a leader change may be delayed so that the followers can catch up with the old leader. The followers may
/// have to copy a 32 MiB append, which takes 2.7 s at 100 Mbit/s.
pub(crate) const HAND_OVER_MAX: Duration = Duration::from_secs(5);

/// A leader change that this replica delays until the followers have copied the old leader's whole log.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    next: Option<Assignment>,
    deadline: Option<Instant>,
    /// The leader epoch in which replication stopped because the leader is unreachable or no longer leads.
    pub(crate) interrupted: Option<LeaderEpoch>,
}

impl HandOver {
    /// Stores the replica's next assignment as leader or follower. It is ignored if an assignment from a later epoch is
    /// already pending.
    pub(crate) fn push(&mut self, assignment: Assignment) {
        self.next =
            Some(self.next.take().filter(|next| next.role.is_later_than(assignment.role)).unwrap_or(assignment));
    }

    /// Returns the replica's next assignment as leader or follower once it may take effect. Returns `None` while the
    /// followers are still copying the old leader's log.
    ///
    /// The delay ends early if the `is_fenced` callback returns true. A follower calls it with the old leader's id, to
    /// ask whether that node is fenced. The old leader calls it with `None`, to ask whether its followers can no longer
    /// acknowledge appends.
    pub(crate) fn take(
        &mut self,
        offsets: &PartitionOffsets,
        is_fenced: impl Fn(Option<NodeId>) -> bool,
        now: Instant,
    ) -> Option<Assignment> {
        let next = self.next.as_ref()?.role;
        let is_moved = next.is_later_than(offsets.role) && !matches!(next, RoleChange::Following { leader: None, .. });
        let waits = match offsets.role {
            RoleChange::Leading { .. } => {
                next.refusal().is_some()
                    && offsets.is_ready()
                    && offsets.high_watermark < offsets.log_end
                    && !is_fenced(None)
            }
            RoleChange::Following { leader: Some(leader), epoch } => {
                self.interrupted != Some(epoch) && !is_fenced(Some(leader))
            }
            RoleChange::Following { leader: None, .. } | RoleChange::Removed => false,
        };
        if waits && is_moved && now < *self.deadline.get_or_insert(now + HAND_OVER_MAX) {
            return None;
        }
        self.deadline = None;
        self.next.take()
    }

    /// The error with which new appends are rejected if this node will not be the leader after the pending change.
    pub(crate) fn refusal(&self, offsets: &PartitionOffsets) -> Option<Error> {
        self.next.as_ref().filter(|next| next.role.is_later_than(offsets.role))?.role.refusal()
    }

    /// The latest time at which the pending leader change takes effect.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::Offset;

    use super::*;

    /// A role is put off only while the earlier leader can still replicate something, and never beyond the deadline.
    #[test]
    fn roles_wait_only_for_a_leader_that_hands_over() {
        let leads = |epoch| RoleChange::Leading { epoch: LeaderEpoch::new(epoch) };
        let follows = |epoch, leader: Option<u64>| RoleChange::Following {
            leader: leader.map(NodeId::new),
            epoch: LeaderEpoch::new(epoch),
        };
        let offset = |n| Offset::new(n).unwrap();
        // The role began at offset 5, and the log ends at 9.
        for (role, high_watermark, next, is_fenced, is_interrupted, waits) in [
            (leads(1), 8, follows(2, Some(2)), false, false, true),
            (leads(1), 9, follows(2, Some(2)), false, false, false),
            (leads(1), 4, follows(2, Some(2)), false, false, false),
            (leads(1), 8, follows(2, Some(2)), true, false, false),
            (leads(1), 8, follows(1, None), false, false, false),
            (leads(1), 8, leads(1), false, false, false),
            (leads(1), 8, leads(2), false, false, false),
            (follows(1, Some(2)), 9, leads(2), false, false, true),
            (follows(1, Some(2)), 9, follows(2, Some(3)), false, false, true),
            (follows(1, Some(2)), 9, leads(2), true, false, false),
            (follows(1, Some(2)), 9, leads(2), false, true, false),
            (follows(1, None), 9, leads(2), false, false, false),
        ] {
            let high_watermark = offset(high_watermark);
            let log_end = offset(9);
            let role_start = offset(5);
            let now = Instant::now();
            let offsets = PartitionOffsets {
                high_watermark,
                last_stable: high_watermark,
                records_end: high_watermark,
                batches_end: high_watermark,
                latest_start: high_watermark,
                log_end,
                synced_end: log_end,
                role,
                role_start,
                repairs: 0,
                is_matched: true,
                is_confirmed: false,
                is_abandoned: false,
                is_under_min_isr: false,
                followers: None,
            };
            let mut hand_over =
                HandOver { interrupted: role.epoch().filter(|_| is_interrupted), ..HandOver::default() };
            hand_over.push(Assignment::all_in_sync(next, &[]));
            let taken = [now, now + HAND_OVER_MAX].map(|at| hand_over.take(&offsets, |_| is_fenced, at).is_some());
            assert_eq!((taken, hand_over.deadline()), ([!waits, waits], None), "{role:?} {next:?}");
        }
    }
}
