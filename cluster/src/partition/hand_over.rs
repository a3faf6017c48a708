//! Decides when a replica takes its next role. It has no clock and does no I/O.
//!
//! If the leadership moves away from a node that is online, that node takes no more appends, but leads until its followers have its whole
//! log. They follow it until then. So the appends that it has written are acknowledged, and the next leader has them.
//!
//! This is safe, because any node may learn of a new leader late.

use std::time::Duration;

use tidegate_types::{LeaderEpoch, NodeId};
use tokio::time::Instant;

use super::high_watermark::PartitionOffsets;
use super::role::{Assignment, RoleChange};

/// The longest time for which a role is put off.
pub(crate) const HAND_OVER_MAX: Duration = Duration::from_secs(1);

/// The assignment that a replica has not taken yet.
#[derive(Debug, Default)]
pub(super) struct HandOver {
    next: Option<Assignment>,
    deadline: Option<Instant>,
    /// The epoch whose leader this replica cannot copy now, or has no more to give.
    pub(super) interrupted: Option<LeaderEpoch>,
}

impl HandOver {
    /// Takes an assignment, unless one of a later epoch waits.
    pub(super) fn push(&mut self, assignment: Assignment) {
        self.next = Some(self.next.take().filter(|next| next.role.is_later_than(assignment.role)).unwrap_or(assignment));
    }

    /// The assignment, if its time has come. `is_fenced` gets the current leader, or `None` if that is this node.
    pub(super) fn take(
        &mut self,
        offsets: &PartitionOffsets,
        is_fenced: impl Fn(Option<NodeId>) -> bool,
        now: Instant,
    ) -> Option<Assignment> {
        let next = self.next.as_ref()?.role;
        let has_leader = !matches!(next, RoleChange::Following { leader: None, .. });
        let waits = match offsets.role {
            role if !(has_leader && next.is_later_than(role)) => false,
            RoleChange::Leading { .. } => {
                next.refusal().is_some() && offsets.is_ready() && offsets.high_watermark < offsets.log_end && !is_fenced(None)
            }
            RoleChange::Following { leader: Some(leader), epoch } => self.interrupted != Some(epoch) && !is_fenced(Some(leader)),
            RoleChange::Following { leader: None, .. } | RoleChange::Removed => false,
        };
        if waits && now < *self.deadline.get_or_insert(now + HAND_OVER_MAX) {
            return None;
        }
        self.deadline = None;
        self.next.take()
    }

    /// The role that is put off, and until when at most.
    pub(super) fn waiting(&self) -> Option<(RoleChange, Instant)> {
        Some((self.next.as_ref()?.role, self.deadline?))
    }
}
