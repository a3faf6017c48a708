//! Handles joins, syncs, departures and timeouts in a classic group. A rejected request changes no member.

use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::MemberError;
use tidegate_types::MemberId;
use tokio::time::Instant;

use super::state::{Barrier, InitialDelay, Participant, Phase, Progress, Stage, millis};
use crate::groups::kafka_calls::{ClassicJoin, ClassicJoined, ClassicSync, ClassicSynced, KafkaReply};

impl Barrier {
    /// The existing member that a join replaces: the same client, or an earlier instance of a static member.
    fn predecessor(&self, join: &ClassicJoin) -> Option<&MemberId> {
        match &join.member.instance_id {
            Some(instance) => self.holder(instance),
            None => self.members.get_key_value(join.member_id.as_str()).map(|(id, _)| id),
        }
    }

    /// Validates a `JoinGroup`. Returns the number of bytes that it would add to the group.
    pub(crate) fn check_join(&self, join: &ClassicJoin) -> Result<usize, MemberError> {
        let before = self.predecessor(join);
        let others = || self.members.iter().filter(|(id, _)| Some(*id) != before).map(|(_, other)| &other.member);
        let is_common = |name: &str| others().all(|other| other.protocol(name).is_some());
        let has_type = self.members.is_empty() || self.protocol_type == join.protocol_type;
        if !has_type || !join.member.protocols.iter().any(|protocol| is_common(&protocol.name)) {
            return Err(MemberError::InconsistentProtocol);
        }

        if !join.member_id.is_empty() {
            let id = join.named().id(|instance| self.holder(instance))?;
            if before.is_none() && !self.offers.contains_key(&id) {
                return Err(MemberError::Unknown(id));
            }
        }

        let held = before.and_then(|id| self.members.get(id)).map_or(0, |before| before.member.bytes());
        let more = join.member.bytes().saturating_sub(held);
        self.check_room(more).map(|()| more)
    }

    /// Handles a join that has passed [`Barrier::check_join`]. `delay` is `group.initial.rebalance.delay.ms`.
    pub(crate) fn join(&mut self, join: ClassicJoin, id: MemberId, delay: Duration, progress: &mut Progress) {
        progress.waits = Some(id.clone());
        if join.needs_offer() {
            self.offers.insert(id.clone(), progress.now + millis(join.member.session_timeout_ms));
            return progress.replies.push((id.clone(), Ok(KafkaReply::Offered(id))));
        }

        self.offers.remove(&id);
        let before = self.predecessor(&join).cloned().and_then(|before| self.members.remove_entry(&before));
        let joined = if let Some((old_id, before)) = before {
            let is_unchanged = before.member.protocols == join.member.protocols;
            self.members.insert(id.clone(), Participant { member: join.member, heard_at: progress.now, ..before });
            if old_id == id {
                // The leader joins again when its topics have changed.
                let is_follower = self.phase == Phase::Stable && self.leader.as_ref() != Some(&id);
                (is_unchanged && (is_follower || self.phase == Phase::Completing)).then(|| self.joined(&id))
            } else {
                self.succeed(old_id, &id, join.can_skip_assignment, progress)
            }
        } else {
            self.protocol_type = join.protocol_type;
            self.members.insert(id.clone(), Participant::new(join.member, Bytes::new(), None, progress.now));
            self.gather(delay, progress.now);
            None
        };

        if let Some(joined) = joined {
            self.set_stage(&id, Stage::Joined);
            return progress.replies.push((id, Ok(KafkaReply::Joined(joined))));
        }
        self.set_stage(&id, Stage::Joining);
        self.leader.get_or_insert(id);
        self.prepare(progress);
    }

    fn set_stage(&mut self, id: &MemberId, stage: Stage) {
        if let Some(participant) = self.members.get_mut(id) {
            participant.stage = stage;
        }
    }

    /// Starts the initial rebalance delay (`group.initial.rebalance.delay.ms`) when a member joins an empty group. If
    /// the delay is already running, notes that the group has grown during it.
    fn gather(&mut self, delay: Duration, now: Instant) {
        if let Some(initial_delay) = &mut self.initial_delay {
            initial_delay.has_grown = true;
        } else if self.phase == Phase::Empty && !delay.is_zero() {
            self.initial_delay = Some(InitialDelay { delay, latest: now + self.rebalance_timeout(), has_grown: false });
        }
    }

    /// Replaces a static member's old member id when the member rejoins, and fences the old id. Returns the `JoinGroup`
    /// response if no rebalance is needed, which is the case if the group is stable and its assignor stays the same.
    fn succeed(
        &mut self,
        old_id: MemberId,
        id: &MemberId,
        can_skip_assignment: bool,
        progress: &mut Progress,
    ) -> Option<ClassicJoined> {
        // If the leader's client cannot skip the assignment, report its old id as the leader, so that it acts as a
        // follower.
        let as_follower = self.joined(id);
        let leads = self.leader.as_ref() == Some(&old_id);
        if leads {
            self.leader = Some(id.clone());
        }
        progress.replies.push((old_id, Err(MemberError::InstanceFenced)));
        if self.phase != Phase::Stable || self.vote() != self.protocol {
            return None;
        }

        progress.must_store = true;
        let skips_assignment = leads && can_skip_assignment;
        Some(if skips_assignment { ClassicJoined { skips_assignment, ..self.joined(id) } } else { as_follower })
    }

    fn joined(&self, id: &MemberId) -> ClassicJoined {
        ClassicJoined {
            member: id.clone(),
            generation: self.generation,
            protocol: self.protocol.clone().unwrap_or_default(),
            leader: self.leader.clone(),
            skips_assignment: false,
            members: if self.leader.as_ref() == Some(id) { self.generation_members() } else { Vec::new() },
        }
    }

    /// Begins a rebalance, unless one is being prepared.
    fn prepare(&mut self, progress: &mut Progress) {
        if self.phase != Phase::Preparing {
            self.phase = Phase::Preparing;
            let wait = self.initial_delay.map_or_else(|| self.rebalance_timeout(), |initial_delay| initial_delay.delay);
            self.deadline = Some(progress.now + wait);
            self.answer_syncs(progress);
        }
        self.complete_if_ready(progress);
    }

    fn complete_if_ready(&mut self, progress: &mut Progress) {
        let expects_more = !self.members.is_empty() && (self.initial_delay.is_some() || !self.offers.is_empty());
        let have_joined = self.members.values().all(|participant| participant.stage == Stage::Joining);
        if self.phase == Phase::Preparing && have_joined && !expects_more {
            self.complete(progress);
        }
    }

    /// Ends the join phase, and starts the next generation with the members that have rejoined. Static members that
    /// have not rejoined stay until their sessions expire.
    fn complete(&mut self, progress: &mut Progress) {
        self.members.retain(|_, it| it.stage == Stage::Joining || it.member.instance_id.is_some());
        self.initial_delay = None;
        self.deadline = (!self.members.is_empty()).then(|| progress.now + self.rebalance_timeout());

        let joining = self.members.iter().filter(|(_, participant)| participant.stage == Stage::Joining);
        let joining: Vec<_> = joining.map(|(id, _)| id.clone()).collect();
        if joining.is_empty() && !self.members.is_empty() {
            return;
        }

        self.leader = self.leader.take().filter(|leader| joining.contains(leader)).or(joining.first().cloned());
        self.generation = self.generation.saturating_add(1);
        self.protocol = self.vote();
        self.phase = if self.members.is_empty() { Phase::Empty } else { Phase::Completing };
        progress.must_store |= self.members.is_empty();

        for participant in self.members.values_mut() {
            if participant.stage == Stage::Joining {
                participant.heard_at = progress.now;
            }
            participant.stage = Stage::Joined;
            participant.generation = Some(self.generation);
            // The next coordinator would fence a static member whose new id it does not know.
            progress.must_store |= participant.member.instance_id.is_some();
        }
        for id in joining {
            let joined = self.joined(&id);
            progress.replies.push((id, Ok(KafkaReply::Joined(joined))));
        }
    }

    fn is_assigning(&self, id: &MemberId) -> bool {
        self.phase == Phase::Completing && self.leader.as_ref() == Some(id)
    }

    /// Validates a `SyncGroup`. Returns the member's id, and the number of bytes that the request would add to the
    /// group.
    pub(crate) fn check_sync(&mut self, sync: &ClassicSync, now: Instant) -> Result<(MemberId, usize), MemberError> {
        let id = self.hear(&sync.member, now)?;
        if self.phase == Phase::Preparing {
            return Err(MemberError::Rebalancing);
        }
        let has_type = sync.protocol_type.as_ref().is_none_or(|name| *name == self.protocol_type);
        if !has_type || (sync.protocol.is_some() && sync.protocol != self.protocol) {
            return Err(MemberError::InconsistentProtocol);
        }
        if !self.is_assigning(&id) {
            return Ok((id, 0));
        }

        let held = self.members.values().map(|participant| participant.assignment.len()).sum();
        let more = sync.assignments.values().map(Bytes::len).sum::<usize>().saturating_sub(held);
        self.check_room(more).map(|()| (id, more))
    }

    /// Handles a `SyncGroup` that has passed [`Barrier::check_sync`].
    pub(crate) fn sync(&mut self, id: MemberId, mut sync: ClassicSync, progress: &mut Progress) {
        self.set_stage(&id, Stage::Syncing);
        if self.is_assigning(&id) {
            for (id, participant) in &mut self.members {
                participant.assignment = sync.assignments.remove(id).unwrap_or_default();
            }
            self.phase = Phase::Stable;
            progress.must_store = true;
        }
        progress.waits = Some(id);

        if self.phase == Phase::Stable {
            self.answer_syncs(progress);
            if self.members.values().all(|participant| participant.stage == Stage::Synced) {
                self.deadline = None;
            }
        }
    }

    fn answer_syncs(&mut self, progress: &mut Progress) {
        for (id, participant) in self.members.iter_mut().filter(|(_, it)| it.stage == Stage::Syncing) {
            participant.stage = Stage::Synced;
            participant.heard_at = progress.now;

            let synced = (self.phase == Phase::Stable).then(|| ClassicSynced {
                protocol_type: self.protocol_type.clone(),
                protocol: self.protocol.clone(),
                assignment: participant.assignment.clone(),
            });
            progress.replies.push((id.clone(), synced.map(KafkaReply::Synced).ok_or(MemberError::Rebalancing)));
        }
    }

    /// Whether this id belongs to a member, or was returned with `MEMBER_ID_REQUIRED` to a client that has not rejoined
    /// yet.
    pub(crate) fn knows(&self, id: &MemberId) -> bool {
        self.members.contains_key(id) || self.offers.contains_key(id)
    }

    /// Removes a member, or forgets a member id that was returned with `MEMBER_ID_REQUIRED` but not used yet.
    pub(crate) fn leave(&mut self, id: &MemberId, progress: &mut Progress) {
        self.offers.remove(id);
        if self.members.remove(id).is_none() {
            return self.complete_if_ready(progress);
        }

        progress.replies.push((id.clone(), Err(MemberError::Unknown(id.clone()))));
        self.prepare(progress);
    }

    /// Handles the timeouts that have expired.
    pub(crate) fn expire(&mut self, progress: &mut Progress) {
        let now = progress.now;
        self.offers.retain(|_, end| *end > now);

        let is_sync_over = self.phase != Phase::Preparing && self.deadline.take_if(|at| *at <= now).is_some();
        let count = self.members.len();
        self.members.retain(|member, it| {
            let is_late = it.deadline().is_some_and(|at| at <= now) || (is_sync_over && it.stage == Stage::Joined);
            if is_late {
                tracing::info!(%member, "a member timed out and was removed from its group");
            }
            !is_late
        });
        if self.members.len() < count {
            return self.prepare(progress);
        }

        if self.deadline.is_none_or(|at| at > now) {
            return self.complete_if_ready(progress);
        }
        match self.initial_delay.as_mut().filter(|initial_delay| initial_delay.has_grown && now < initial_delay.latest)
        {
            Some(initial_delay) => {
                initial_delay.has_grown = false;
                self.deadline = Some(initial_delay.latest.min(now + initial_delay.delay));
            }
            None => self.complete(progress),
        }
    }

    /// Extends the members' deadlines by `lost`, the time during which the coordinator could not receive their
    /// requests.
    pub(crate) fn postpone(&mut self, lost: Duration, now: Instant) {
        self.deadline = self.deadline.map(|at| at + lost);
        self.members.values_mut().for_each(|participant| participant.heard_at = now);
    }
}
