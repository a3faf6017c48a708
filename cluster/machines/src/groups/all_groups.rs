//! All groups of one partition of `__consumer_offsets`, and the time limits of their members. No I/O: [`CallBatch`] has the
//! time and collects the records to write.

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

/// The estimated bytes of a coordinator's groups. One user gets only an eighth, because a node can have all 50
/// coordinators.
pub type GroupMemory = StateLimit<{ 256 << 20 }, { 32 << 20 }>;

/// The groups, as if all records of the current [`CallBatch`] were written.
#[derive(Debug, Default)]
pub struct GroupCoordinator {
    pub(super) groups: BTreeMap<GroupId, Group>,
    sessions: HashMap<(GroupId, MemberId), MemberSession>,
    pub(super) memory: GroupMemory,
    pub(super) producers: Producers,
    pub(super) image: Arc<MetadataImage>,
    names: HashMap<TopicId, TopicName>,
    /// No session ends before this time.
    next_check: Option<Instant>,
    /// When to look for groups that are no longer used.
    next_cleaning: Option<Instant>,
    /// No time limit of a barrier ends before this time.
    pub(super) next_barrier_check: Option<Instant>,
    pub(super) waiting: PendingReplies,
    /// The credentials that members have last presented to this coordinator. A revocation removes its members.
    pub(super) credentials: BTreeMap<(GroupId, MemberId), Credential>,
}

/// How often sessions are checked at most. A node may have many thousands.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often to look for groups that are no longer used.
const CLEANING_INTERVAL: Duration = Duration::from_mins(1);

/// If a check is this late, the node was suspended or could not write, and members could not call.
pub(super) const STALL: Duration = Duration::from_secs(5);

/// The time limit of a member, and the way to wake its waiting request.
#[derive(Debug)]
struct MemberSession {
    deadline: Instant,
    /// When to write that the member is idle, unless it gets records before.
    idle_at: Option<Instant>,
    /// The state that a Kafka client has to leave, and when its rebalance timeout ends.
    rebalance: Option<(MemberEpoch, Instant)>,
    /// The number of the member's last call.
    call: u64,
    /// Whether the member comes from the log, and this coordinator has not heard of it since.
    is_inherited: bool,
    /// Waiting requests go on when it is dropped.
    news: watch::Sender<()>,
    /// Has seen the news before the member's last call.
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

    /// Ends a replay. The time limit of each member begins anew.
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

    /// Takes a new image of the topics: groups get new partitions, and offsets of deleted topics are removed.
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

    /// Removes the members that were silent for too long, and the groups and offsets that were not used for too long.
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
            tracing::info!(%group, %member, "a member was silent for too long and leaves its group");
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

    /// Adds a member, or changes the subscription of a member that presents its state. In topics that are new to it,
    /// the group begins at `starts`. These offsets are stored, so that nothing is skipped until the first poll.
    ///
    /// # Errors
    /// As [`GroupChange::join`] and [`GroupChange::resubscribe`].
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

        // Kafka's members have no offset before their first commit. A start could lie after the records that they read.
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
            // A waiting poll of another client with this name ends, before it returns records.
            self.sessions.insert((group.clone(), member.clone()), MemberSession::begin(batch.now, subscription));
            self.set_idle(batch, group, member, true);
        }
        self.set_timeout(batch, group, member, MemberTimeout::Session { wait: Duration::ZERO });
        self.member_state(batch.now, group, member, Vec::new())
    }

    /// Handles a heartbeat or a poll. Positions that the member acknowledges are committed first.
    ///
    /// # Errors
    /// [`MemberError::Unknown`], [`MemberError::Fenced`]. Nothing was committed.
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

    /// Sets how long a member may be silent after the answer to a call. Has no effect if the member has called again
    /// since: the end of an old connection may be noticed late.
    ///
    /// # Errors
    /// [`MemberError::Unknown`] if the member has left since the call, or another client has its name.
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
        // A poll that began under the previous coordinator has a number of that one.
        let is_inherited_poll = session.is_inherited && timeout == MemberTimeout::Processing;
        if session.call == call || is_inherited_poll {
            self.set_timeout(batch, group, member, timeout);
        }
        Ok(())
    }

    /// Changes when a member has news since its last call. `None` if its session has not had the call with this number.
    pub(super) fn news(&self, group: GroupId, member: MemberId, call: u64) -> Option<watch::Receiver<()>> {
        self.sessions.get(&(group, member)).filter(|session| session.call >= call).map(|session| session.seen.clone())
    }

    /// The name of a topic, if it exists.
    pub(super) fn name(&self, topic: TopicId) -> Option<&TopicName> {
        self.names.get(&topic)
    }

    /// Sets how long a member may be silent from now on.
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

    /// Begins or renews the session of a Kafka client. If it `must_act`, it has its rebalance timeout for that.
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

    /// Ends a member, but keeps its share of the partitions for its session timeout. Returns whether it was there.
    pub fn mark_away(&mut self, batch: &mut CallBatch, group: &GroupId, member: &MemberId) -> bool {
        let is_known = self.groups.contains_key(group) && self.change(group, batch, |change| change.mark_away(member));
        if let Some(session) = self.sessions.get_mut(&(group.clone(), member.clone())) {
            // Ends the waiting requests of the member.
            session.news = watch::Sender::new(());
        }
        self.set_timeout(batch, group, member, MemberTimeout::Session { wait: Duration::ZERO });
        is_known
    }

    /// Lets a member join although another one with its instance id is active: the other one is held, so the next join
    /// replaces it.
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

    /// Removes a member. Returns whether it was there.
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
            // An HTTP member may get its first partition from one of Kafka's clients.
            change.begin_http_topics(&image, wall);
            has_left
        });
        if has_left {
            self.return_to_barrier(batch, group);
        }
        has_left || self.leave_barrier(batch, group, member)
    }

    /// Changes a group, and wakes the members that have news of it.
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

    /// Wakes the members that have a partition to give up, or can get one.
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

/// A member is idle if it has got no records for this long after a call. So the polls of a busy member cause no further
/// writes.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Keeps in the log whether a member may be processing records. The next coordinator takes the member's time limit from
/// that.
impl GroupCoordinator {
    /// Whether the log allows that the member is processing the records of a poll.
    fn may_be_processing(&self, group: &GroupId, member: &MemberId) -> bool {
        let group = self.groups.get(group).filter(|group| group.is_http(member));
        let ownership = group.and_then(|group| group.ownerships.get(member));
        ownership.is_some_and(|ownership| !ownership.is_idle && !ownership.is_away())
    }

    /// Writes at once that a member has got records. That it has none is written after [`IDLE_AFTER`].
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

    /// Writes which members have become idle.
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

    /// No partition moves, so this does without [`GroupCoordinator::change`], which would look at all members of the
    /// group.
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
