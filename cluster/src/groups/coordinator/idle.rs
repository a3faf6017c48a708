//! Keeps in the log whether a member may be processing records. The next coordinator takes the member's time limit from
//! that.

use std::time::Duration;

use tidegate_types::{GroupId, MemberId};

use super::{GroupCoordinator, Step};
use crate::groups::member_state::MemberTimeout;
use crate::groups::state::{GroupRecord, Ownership};
use crate::metadata::version;

/// A member is idle if it has got no records for this long after a call. So the polls of a busy member cause no further
/// writes.
const IDLE_AFTER: Duration = Duration::from_secs(2);

impl GroupCoordinator {
    /// Whether the log allows that the member is processing the records of a poll.
    pub(super) fn may_be_processing(&self, group: &GroupId, member: &MemberId) -> bool {
        let ownership = self.groups.get(group).and_then(|group| group.ownerships.get(member));
        ownership.is_some_and(|ownership| !ownership.is_idle && !ownership.is_held())
    }

    /// Writes at once that a member has got records. That it has none is written after [`IDLE_AFTER`].
    pub(super) fn note_timeout(&mut self, step: &mut Step, group: &GroupId, member: &MemberId, timeout: MemberTimeout) {
        let may_be_processing = self.may_be_processing(group, member);
        let Some(session) = self.sessions.get_mut(&(group.clone(), member.clone())) else { return };

        if timeout == MemberTimeout::Processing {
            session.idle_at = None;
            self.set_idle(step, group, member, false);
        } else if may_be_processing {
            let idle_at = *session.idle_at.get_or_insert(step.now + IDLE_AFTER);
            self.next_check = Some(self.next_check.map_or(idle_at, |at| at.min(idle_at)));
        }
    }

    /// Writes which members have become idle.
    pub(super) fn note_idle_members(&mut self, step: &mut Step) {
        let mut idle = Vec::new();
        for (names, session) in &mut self.sessions {
            if session.idle_at.take_if(|at| *at <= step.now).is_some() {
                idle.push(names.clone());
            }
        }

        for (group, member) in idle {
            self.set_idle(step, &group, &member, true);
        }
    }

    /// No partition moves, so this does without [`GroupCoordinator::change`], which would look at all members of the
    /// group.
    pub(super) fn set_idle(&mut self, step: &mut Step, id: &GroupId, member: &MemberId, is_idle: bool) {
        // An older program would leave the mark on a member that gets records.
        if is_idle && self.image.cluster_version < version::OWNERS {
            return;
        }
        let Some(group) = self.groups.get_mut(id) else { return };
        let Some(ownership) = group.ownerships.get(member).filter(|ownership| ownership.is_idle != is_idle) else {
            return;
        };

        let record =
            GroupRecord::Ownership { member: member.clone(), value: Some(Ownership { is_idle, ..ownership.clone() }) };
        group.apply(&record);
        group.note_time(&record, step.wall);
        step.records.push((id.clone(), record));
    }
}
