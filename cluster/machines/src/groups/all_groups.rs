//! Manages all groups of one `__consumer_offsets` partition, and the timeouts of their members.
//!
//! This module does no I/O: [`CallBatch`] supplies the time and collects the records to write.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::MemberError;
use tidegate_model::metadata::image::{MetadataImage, Topic};
use tidegate_model::security::Credential;
use tidegate_types::{GroupId, MemberId, Timestamp, TopicId, TopicName};
use tokio::sync::watch;
use tokio::time::Instant;

use super::barrier::{PendingReplies, millis};
use super::cursor::CursorPosition;
use super::log_record::{GroupRecord, LogEntry};
use super::member_state::{MemberState, MemberTimeout, OwnedPartition, Position, ResumeAt};
use super::membership::{GroupChange, MemberEpoch};
use super::state::{Group, GroupSubscription, Ownership, has, partitions};
use crate::coordinator::{Producers, StateLimit};

pub(super) type CallBatch = crate::coordinator::CallBatch<LogEntry>;

/// The limit on the estimated memory of one coordinator's groups: 256 MiB in total, and 32 MiB for one user.
///
/// The per-user limit is low because it applies to each coordinator separately, and a single node can run all 50
/// coordinators.
pub type GroupMemory = StateLimit<{ 256 << 20 }, { 32 << 20 }>;

/// The state of all groups in one partition. The state already reflects the records of the current [`CallBatch`],
/// although they have not been written yet.
#[derive(Debug, Default)]
pub struct GroupCoordinator {
    pub(super) groups: BTreeMap<GroupId, Group>,
    sessions: HashMap<(GroupId, MemberId), MemberSession>,
    pub(super) memory: GroupMemory,
    pub(super) producers: Producers,
    pub(super) image: Arc<MetadataImage>,
    names: HashMap<TopicId, TopicName>,
    /// When to check for expired member sessions next. None expires before this time.
    next_check: Option<Instant>,
    /// When to look for groups and offsets whose retention time has expired.
    next_cleaning: Option<Instant>,
    /// When to check the timeouts of classic groups next. None expires before this time.
    pub(super) next_barrier_check: Option<Instant>,
    pub(super) waiting: PendingReplies,
    /// The credential that each member last presented to this coordinator. A member is removed when its credential is
    /// revoked.
    pub(super) credentials: BTreeMap<(GroupId, MemberId), Credential>,
}

/// The minimum interval between checks for expired sessions. A node may have many thousands of sessions.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often to look for groups and offsets whose retention time has expired.
const CLEANING_INTERVAL: Duration = Duration::from_mins(1);

/// If the check for expired sessions runs more than this late, the node was suspended or unable to write. Members could
/// not send heartbeats meanwhile, so the coordinator extends their deadlines instead of removing them.
pub(super) const STALL: Duration = Duration::from_secs(5);

/// A member's session deadline, and the channel that wakes its waiting request.
#[derive(Debug)]
struct MemberSession {
    deadline: Instant,
    /// When to record in the log that the member is idle (not processing records). Cancelled if the member receives
    /// records before then.
    idle_at: Option<Instant>,
    /// The deadline by which a Kafka client must respond to a rebalance, with the version of its assignment when that
    /// deadline was set.
    rebalance: Option<(MemberEpoch, Instant)>,
    /// The number that the coordinator gave to the member's latest heartbeat or poll. Later requests get higher
    /// numbers.
    call: u64,
    /// Whether the member was loaded from the log and has not contacted this coordinator yet.
    is_inherited: bool,
    /// Notifies the member's waiting requests of an assignment change. Dropping the sender also wakes them.
    news: watch::Sender<()>,
    /// A receiver of `news` that reports only the assignment changes since the member's last request.
    seen: watch::Receiver<()>,
}

impl MemberSession {
    fn begin(now: Instant, subscription: &GroupSubscription) -> Self {
        let (news, seen) = watch::channel(());
        let deadline = now + session_timeout(subscription);
        Self { deadline, idle_at: None, rebalance: None, call: 0, is_inherited: false, news, seen }
    }
}

impl GroupCoordinator {
    /// Applies a record of the log, which was written at `written`.
    pub fn apply(&mut self, group: GroupId, record: &GroupRecord, written: Timestamp) {
        let state = self.groups.entry(group).or_default();
        state.apply(record);
        state.note_time(record, written);
    }

    /// Completes the replay, and restarts every member's timeout.
    pub fn begin(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        self.groups.retain(|_, group| !group.is_deleted());
        self.groups.values().for_each(|group| self.memory.add(group.principal.as_ref(), group.bytes()));
        self.next_cleaning = Some(batch.now);
        self.begin_barriers(batch);
        self.begin_sessions(batch.now);
        self.refresh(image, batch);
    }

    fn begin_sessions(&mut self, now: Instant) {
        let members = self
            .groups
            .iter()
            .flat_map(|(id, group)| group.subscriptions.iter().map(move |(member, to)| (id, member, to)));
        let session = |(group, member, subscription): (&GroupId, &MemberId, &GroupSubscription)| {
            let mut session = MemberSession { is_inherited: true, ..MemberSession::begin(now, subscription) };
            if self.may_be_processing(group, member) {
                session.deadline = session.deadline.max(now + millis(subscription.max_poll_interval_ms));
            }
            ((group.clone(), member.clone()), session)
        };
        self.sessions = members.map(session).collect();
        self.next_check = Some(now + CHECK_INTERVAL);
    }

    /// Applies new metadata: assigns new partitions to the groups, and removes the offsets of deleted topics.
    pub fn refresh(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        let old = std::mem::replace(&mut self.image, image);
        if !self.image.accounts.revision.is(&old.accounts.revision) {
            self.remove_revoked(batch);
        }
        if self.image.has_topics_of(&old) {
            return;
        }
        self.names = self.image.topics.values().map(|topic| (topic.id, topic.name.clone())).collect();
        let wall = batch.wall;
        let image = Arc::clone(&self.image);
        let is_new = |topic: &&Topic| old.topic(topic.name.as_str()).is_none_or(|before| before.id != topic.id);
        let new: Vec<_> = image.topics.values().map(Arc::as_ref).filter(is_new).collect();

        for id in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.change(&id, batch, |change| {
                change.drop_deleted_topics(&image, wall);
                change.begin_awaited(&new, wall);
                if !change.group.subscriptions.is_empty() {
                    change.retarget(&image, false);
                    change.follow_members(&image, wall);
                }
            });
            self.complete_offsets(batch, &id);
        }
    }

    /// Removes the members that have timed out, and the groups and offsets whose retention time has expired.
    pub fn expire(&mut self, batch: &mut CallBatch) {
        self.expire_members(batch);
        self.expire_barriers(batch);
        if self.next_cleaning.is_some_and(|at| at <= batch.now) {
            self.remove_revoked(batch);
            self.expire_groups(batch);
            self.next_cleaning = Some(batch.now + CLEANING_INTERVAL);
        }
    }

    fn expire_members(&mut self, batch: &mut CallBatch) {
        let Some(check) = self.next_check.filter(|at| *at <= batch.now) else { return };
        if batch.now - check > STALL {
            for ((group, member), session) in &mut self.sessions {
                let subscription = self.groups.get(group).and_then(|group| group.subscriptions.get(member));
                session.rebalance = None;
                session.deadline =
                    session.deadline.max(batch.now + subscription.map_or(Duration::ZERO, session_timeout));
            }
            self.next_check = Some(batch.now + CHECK_INTERVAL);
            return;
        }
        let late = self.sessions.iter().filter(|(_, session)| session.deadline <= batch.now);
        let late: Vec<_> = late.map(|(key, _)| key.clone()).collect();
        for (group, member) in late {
            tracing::info!(%group, %member, "a member timed out and was removed from its group");
            self.leave(batch, &group, &member);
        }
        self.note_idle_members(batch);
        let earliest =
            self.sessions.values().flat_map(|session| session.idle_at.into_iter().chain([session.deadline])).min();
        self.next_check = earliest.map(|at| at.max(batch.now + CHECK_INTERVAL));
    }

    /// When [`GroupCoordinator::expire`] has to be called next.
    pub fn next_check(&self) -> Option<Instant> {
        self.next_check.into_iter().chain(self.next_barrier_check).chain(self.next_cleaning).min()
    }

    /// Adds a member to a group. If `presented` (the member's epoch) is set, changes an existing member's subscription
    /// instead.
    ///
    /// `starts` has the start offsets for topics that are new to the group. They are committed immediately, so that
    /// records written before the first poll are not skipped.
    ///
    /// # Errors
    /// See [`GroupChange::join`] and [`GroupChange::resubscribe`].
    pub fn join(
        &mut self,
        batch: &mut CallBatch,
        (group, member): (&GroupId, &MemberId),
        presented: Option<MemberEpoch>,
        subscription: &GroupSubscription,
        starts: &[(Position, TopicName)],
    ) -> Result<MemberState, MemberError> {
        if presented.is_none() && self.groups.get(group).is_some_and(|group| group.has_joined(member, subscription)) {
            return self.member_state(batch.now, group, member, Vec::new());
        }

        // Ignore `starts` in topics that are already in use. A Kafka member has no offset until its first commit, so a
        // start offset could be ahead of the records that it is reading.
        let in_use = self.groups.get(group).map(|group| group.topics_in_use(&self.image)).unwrap_or_default();
        if presented.is_none() {
            self.end_barrier(batch, group)?;
        }

        let image = Arc::clone(&self.image);
        let wall = batch.wall;
        self.change(group, batch, |change| {
            match presented {
                Some(presented) => change.resubscribe(member, presented, subscription.clone(), &image)?,
                None => change.join(member, subscription.clone(), &image)?,
            }
            for (start, topic) in starts.iter().filter(|(start, _)| !in_use.contains(&start.topic)) {
                change.begin_at(topic, *start, wall);
            }
            change.follow_members(&image, wall);
            Ok(())
        })?;
        if presented.is_none() {
            // If another client with this member id has a waiting poll, end that poll before it returns records.
            self.sessions.insert((group.clone(), member.clone()), MemberSession::begin(batch.now, subscription));
            self.set_idle(batch, group, member, true);
        }
        self.set_timeout(batch, group, member, MemberTimeout::Session { wait: Duration::ZERO });
        self.member_state(batch.now, group, member, Vec::new())
    }

    /// Handles an HTTP member's heartbeat or poll. First commits the offsets in `acknowledged`, skipping those for
    /// partitions that the member does not own.
    ///
    /// # Errors
    /// [`MemberError::Unknown`] or [`MemberError::Fenced`]. In either case, no offsets are committed.
    pub fn call(
        &mut self,
        batch: &mut CallBatch,
        (group, member): (&GroupId, &MemberId),
        presented: MemberEpoch,
        (acknowledged, resume_at): (&[Position], ResumeAt<'_>),
        wait: Duration,
    ) -> Result<MemberState, MemberError> {
        let Some(state) = self.groups.get(group) else { return Err(MemberError::Unknown(member.clone())) };
        // A partition that the member gives up with this call can still be committed.
        let before = state.ownerships.get(member).cloned().unwrap_or_default();
        let mut accepted = Vec::new();
        let mut rejected = Vec::new();
        for position in acknowledged {
            let is_owned =
                [&before.assigned, &before.revoking].iter().any(|owned| has(owned, position.topic, position.partition));
            match self.names.get(&position.topic).filter(|_| is_owned) {
                Some(name) => accepted.push((name.clone(), *position)),
                None => rejected.push(*position),
            }
        }
        let wall = batch.wall;
        self.change(group, batch, |change| {
            change.group.check(member, presented)?;
            for (topic, position) in accepted {
                change.acknowledge(&topic, position, resume_at, wall);
            }
            change.call(member, presented)
        })?;
        self.set_timeout(batch, group, member, MemberTimeout::Session { wait });
        if let Some(session) = self.sessions.get_mut(&(group.clone(), member.clone())) {
            session.call += 1;
            session.seen = session.news.subscribe();
        }
        self.member_state(batch.now, group, member, rejected)
    }

    /// Starts the timeout for a member's next request, once the response to its poll or heartbeat has been sent. Has no
    /// effect if the member has already made a newer request. That can happen when the node is late to notice that the
    /// old request's connection has closed.
    ///
    /// # Errors
    /// [`MemberError::Unknown`] if the member has left since the call, or another client has taken over its member id.
    pub(crate) fn end_call(
        &mut self,
        batch: &mut CallBatch,
        group: &GroupId,
        member: &MemberId,
        call: u64,
        timeout: MemberTimeout,
    ) -> Result<(), MemberError> {
        let session = self
            .sessions
            .get(&(group.clone(), member.clone()))
            .filter(|session| session.is_inherited || session.call >= call);
        let session =
            session.filter(|_| !self.is_away(group, member)).ok_or_else(|| MemberError::Unknown(member.clone()))?;
        // A poll that started under the previous coordinator carries a call number from that coordinator.
        let is_inherited_poll = session.is_inherited && timeout == MemberTimeout::Processing;
        if session.call == call || is_inherited_poll {
            self.set_timeout(batch, group, member, timeout);
        }
        Ok(())
    }

    /// Returns a channel that signals when the member's assignment changes, so that a long poll can end early.
    ///
    /// The coordinator numbers a member's heartbeats and polls, and `call` is the number of the waiting request.
    /// Returns `None` if the member has no session, or if `call` is higher than the number of the member's latest
    /// request.
    pub(super) fn news(&self, group: GroupId, member: MemberId, call: u64) -> Option<watch::Receiver<()>> {
        self.sessions.get(&(group, member)).filter(|session| session.call >= call).map(|session| session.seen.clone())
    }

    /// The name of a topic, if it exists.
    pub(super) fn name(&self, topic: TopicId) -> Option<&TopicName> {
        self.names.get(&topic)
    }

    /// Sets the deadline for a member's next heartbeat or poll. A member that misses it is removed from the group.
    fn set_timeout(&mut self, batch: &mut CallBatch, group: &GroupId, member: &MemberId, timeout: MemberTimeout) {
        let Some(subscription) = self.groups.get(group).and_then(|group| group.subscriptions.get(member)) else {
            return;
        };
        let allowed = match timeout {
            MemberTimeout::Session { wait } => session_timeout(subscription) + wait,
            MemberTimeout::Processing => millis(subscription.max_poll_interval_ms),
        };
        if let Some(session) = self.sessions.get_mut(&(group.clone(), member.clone())) {
            session.deadline = batch.now + allowed;
            session.is_inherited = false;
            self.next_check = Some(self.next_check.map_or(session.deadline, |at| at.min(session.deadline)));
        }
        self.note_timeout(batch, group, member, timeout);
    }

    /// Starts or renews a Kafka client's session. If `must_act` is set, the client must also respond to the rebalance
    /// within its rebalance timeout.
    pub(super) fn renew(&mut self, now: Instant, id: &GroupId, member: &MemberId, must_act: bool) {
        let Some(group) = self.groups.get(id) else { return };
        let Some((subscription, owned)) = group.subscriptions.get(member).zip(group.ownerships.get(member)) else {
            return;
        };
        let session = self.sessions.entry((id.clone(), member.clone()));
        let session = session.or_insert_with(|| MemberSession::begin(now, subscription));

        let state = MemberEpoch { epoch: owned.epoch, revocation: owned.revocation };
        let running = session.rebalance.filter(|(since, _)| *since == state);
        session.rebalance =
            must_act.then(|| running.unwrap_or((state, now + millis(subscription.rebalance_timeout_ms))));

        let silent_at = now + session_timeout(subscription);
        session.deadline = session.rebalance.map_or(silent_at, |(_, end)| end.min(silent_at));
        self.next_check = Some(self.next_check.map_or(session.deadline, |at| at.min(session.deadline)));
    }

    /// Marks a member as temporarily away: it keeps its partitions until its session times out. Returns whether the
    /// member existed.
    pub fn mark_away(&mut self, batch: &mut CallBatch, group: &GroupId, member: &MemberId) -> bool {
        let is_known = self.groups.contains_key(group) && self.change(group, batch, |change| change.mark_away(member));
        if let Some(session) = self.sessions.get_mut(&(group.clone(), member.clone())) {
            // Ends the waiting requests of the member.
            session.news = watch::Sender::new(());
        }
        self.set_timeout(batch, group, member, MemberTimeout::Session { wait: Duration::ZERO });
        is_known
    }

    /// Lets a joining static member replace an active member that has the same instance id. The active member is marked
    /// as having left temporarily, so that the new member inherits its partitions when it joins.
    ///
    /// # Errors
    /// [`MemberError::InconsistentAssignor`].
    pub(crate) fn take_over(
        &mut self,
        batch: &mut CallBatch,
        (group, member): (&GroupId, &MemberId),
        to: &GroupSubscription,
    ) -> Result<(), MemberError> {
        self.change(group, batch, |change| change.take_over(member, to))
    }

    /// Removes a member. Returns whether the member existed.
    pub fn leave(&mut self, batch: &mut CallBatch, group: &GroupId, member: &MemberId) -> bool {
        self.sessions.remove(&(group.clone(), member.clone()));
        if !self.groups.contains_key(group) {
            return false;
        }
        let image = Arc::clone(&self.image);
        let wall = batch.wall;
        let has_left = self.change(group, batch, |change| {
            change.await_topics_of(member, &image, wall);
            let has_left = change.leave(member, &image);
            // An HTTP member may inherit its first partition from a Kafka client.
            change.begin_http_topics(&image, wall);
            has_left
        });
        if has_left {
            self.return_to_barrier(batch, group);
        }
        has_left || self.leave_barrier(batch, group, member)
    }

    /// Changes a group, and wakes the members whose assignment is affected.
    pub(super) fn change<T>(
        &mut self,
        id: &GroupId,
        batch: &mut CallBatch,
        change: impl FnOnce(&mut GroupChange<'_>) -> T,
    ) -> T {
        let mut records = Vec::new();
        let group = self.groups.entry(id.clone()).or_default();
        let owner_before = group.principal.clone();
        let bytes_before = group.bytes();
        let result = change(&mut GroupChange { group, records: &mut records });
        if group.bytes() != bytes_before || group.principal != owner_before {
            self.memory.remove(owner_before.as_ref(), bytes_before);
            self.memory.add(group.principal.as_ref(), group.bytes());
        }

        for record in &records {
            group.note_time(record, batch.wall);
            if let GroupRecord::Subscription { member, value: None } = record {
                self.sessions.remove(&(id.clone(), member.clone()));
            }
        }
        if group.is_deleted() {
            self.groups.remove(id);
        }

        if records.iter().any(|record| !matches!(record, GroupRecord::Offset { .. })) {
            self.wake_members(id);
        }
        batch.records.extend(records.into_iter().map(|record| LogEntry::Plain(id.clone(), record)));
        result
    }

    /// Ends the long polls of the members that must give up a partition or can receive one, so that they learn of the
    /// change.
    pub(super) fn wake_members(&self, id: &GroupId) {
        let Some(group) = self.groups.get(id) else { return };
        for member in group.subscriptions.keys().filter(|member| group.is_http(member) && group.has_news(member)) {
            if let Some(session) = self.sessions.get(&(id.clone(), member.clone())) {
                session.news.send_replace(());
            }
        }
    }

    fn member_state(
        &self,
        now: Instant,
        id: &GroupId,
        member: &MemberId,
        rejected: Vec<Position>,
    ) -> Result<MemberState, MemberError> {
        let unknown = || MemberError::Unknown(member.clone());
        let group = self.groups.get(id).ok_or_else(unknown)?;
        let (ownership, subscription) =
            group.ownerships.get(member).zip(group.subscriptions.get(member)).ok_or_else(unknown)?;
        let session = self.sessions.get(&(id.clone(), member.clone())).ok_or_else(unknown)?;
        // A deleted topic has no name any more, and nothing to read.
        let owned = partitions(&ownership.assigned).filter_map(|(id, partition)| {
            let topic = self.names.get(&id)?.clone();
            let committed = group.committed(&topic, id, partition).map(CursorPosition::from);
            Some(OwnedPartition { id, topic, partition, committed })
        });
        Ok(MemberState {
            presented: MemberEpoch { epoch: ownership.epoch, revocation: ownership.revocation },
            owned: owned.collect(),
            rejected,
            news: Some(session.news.subscribe()),
            call: session.call,
            subscription: subscription.clone(),
            idle_in: session.idle_at.map_or(Duration::ZERO, |at| at - now),
        })
    }
}

fn session_timeout(subscription: &GroupSubscription) -> Duration {
    millis(subscription.session_timeout_ms)
}

/// How long a member must receive no records before the log marks it as idle (not processing records). The delay keeps
/// a busy member's polls from causing extra writes to the log.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Records in the log whether each member may be processing records. After a failover, the new coordinator uses this to
/// choose the member's timeout.
impl GroupCoordinator {
    /// Whether, according to the log, the member may be processing the records of a poll.
    fn may_be_processing(&self, group: &GroupId, member: &MemberId) -> bool {
        let group = self.groups.get(group).filter(|group| group.is_http(member));
        let ownership = group.and_then(|group| group.ownerships.get(member));
        ownership.is_some_and(|ownership| !ownership.is_idle && !ownership.is_away())
    }

    /// Records in the log whether the member is processing records, so that a new coordinator can choose its timeout.
    /// "Processing" is written immediately, and "idle" only after [`IDLE_AFTER`] without records.
    fn note_timeout(&mut self, batch: &mut CallBatch, group: &GroupId, member: &MemberId, timeout: MemberTimeout) {
        let may_be_processing = self.may_be_processing(group, member);
        let Some(session) = self.sessions.get_mut(&(group.clone(), member.clone())) else { return };

        if timeout == MemberTimeout::Processing {
            session.idle_at = None;
            self.set_idle(batch, group, member, false);
        } else if may_be_processing {
            let idle_at = *session.idle_at.get_or_insert(batch.now + IDLE_AFTER);
            self.next_check = Some(self.next_check.map_or(idle_at, |at| at.min(idle_at)));
        }
    }

    /// Records in the log which members have become idle, meaning that they are not processing records.
    fn note_idle_members(&mut self, batch: &mut CallBatch) {
        let mut idle = Vec::new();
        for (names, session) in &mut self.sessions {
            if session.idle_at.take_if(|at| *at <= batch.now).is_some() {
                idle.push(names.clone());
            }
        }

        for (group, member) in idle {
            self.set_idle(batch, &group, &member, true);
        }
    }

    /// Records in the log whether a member is idle (not processing records).
    fn set_idle(&mut self, batch: &mut CallBatch, id: &GroupId, member: &MemberId, is_idle: bool) {
        let Some(group) = self.groups.get_mut(id) else { return };
        let Some(ownership) = group.ownerships.get(member).filter(|ownership| ownership.is_idle != is_idle) else {
            return;
        };

        let record =
            GroupRecord::Ownership { member: member.clone(), value: Some(Ownership { is_idle, ..ownership.clone() }) };
        group.apply(&record);
        group.note_time(&record, batch.wall);
        batch.records.push(LogEntry::Plain(id.clone(), record));
    }
}
