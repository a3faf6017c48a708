//! The operations of a consumer group member: joining, sending heartbeats, polling for records, and leaving.

pub(super) mod admin;
mod kafka;
mod kafka_offsets;
pub(super) mod lag;
mod long_poll;
pub(super) mod member;
pub(super) mod reset;
pub(super) mod transactional;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_machines::coordinator::StateMachine as _;
use tidegate_machines::groups::{
    CursorPosition, GroupCall, GroupCoordinator, GroupCursor, GroupReply, GroupSubscription, MemberState,
    OFFSETS_TOPIC, Position, Progress,
};
use tidegate_model::error::{Error, RangeReason};
use tidegate_model::log_state::{LogStates, PartitionRef, Seen};
use tidegate_types::{GroupId, MemberId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use tokio::time::Instant;

use self::long_poll::DisconnectGuard;
use self::member::{GroupMember, MemberPosition};
use super::Gateway;
use crate::forward::LeaderWait;
use crate::subscription::{FetchLimits, Fetched, OffsetReset, ReadBound, StartPosition, Subscription};

/// The longest wait of a poll while one of its partitions has no leader.
const UNAVAILABLE_WAIT: Duration = Duration::from_millis(500);

type Positions = BTreeMap<(TopicId, PartitionIndex), CursorPosition>;

/// Where a group begins in topics that it has not read before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupStart {
    /// At the earliest record.
    Earliest,
    /// At the last stable offset at the time when the group first subscribes to the topic.
    #[default]
    Latest,
}

/// The options of a poll.
#[derive(Debug, Clone)]
pub struct GroupPoll {
    /// Whether the member has processed all records from its earlier polls, so that this poll commits their offsets.
    pub acknowledges: bool,
    /// Whether the member sends heartbeats while it processes the records. If so, the session timeout applies after the
    /// response instead of the processing timeout.
    pub sends_heartbeats: bool,
    /// Offsets to continue from, which override the cursor for these partitions.
    pub seek: Vec<(TopicPartition, Offset)>,
    /// Partitions from which no records are returned.
    pub paused: BTreeSet<TopicPartition>,
    /// How much to read, and how long to wait.
    pub limits: FetchLimits,
}

/// Reads records from a member's partitions, skipping any partition that fails.
async fn read(log: &mut Subscription, limits: FetchLimits) -> Result<Vec<Fetched>, Error> {
    let deadline = Instant::now() + limits.max_wait;
    loop {
        let max_wait = deadline.saturating_duration_since(Instant::now());
        match log.next(FetchLimits { max_wait, ..limits }).await {
            // The failed partition is skipped from now on, so that the others can still be read.
            Err(error) if error.partition.is_some() => {}
            // The node is stopping. The client polls again with the returned cursor.
            Err(error) if matches!(error.error, Error::Draining) => return Ok(Vec::new()),
            fetched => return Ok(fetched?),
        }
    }
}

impl Gateway {
    /// Adds a member to a group, which need not exist yet.
    ///
    /// An existing member can change its subscription and keep its partitions by sending its cursor (the token with its
    /// epoch and positions). A join without a cursor can replace an active member with the same instance id.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Member`], [`Error::LeaderUnavailable`], and write errors.
    pub async fn join_group(
        &self,
        group: &GroupId,
        member: &MemberId,
        subscription: GroupSubscription,
        start: GroupStart,
        cursor: Option<&GroupCursor>,
        takes_over: bool,
    ) -> Result<GroupMember, Error> {
        self.authorize_member(group, [])?;
        self.check_is_no_queue(group)?;
        self.authorize_reading(subscription.topics.iter().map(TopicName::as_str))?;
        if let Some(pattern) = subscription.topic_regex.clone() {
            self.authorize_pattern(pattern).await?;
        }
        let coordinator = self.coordinator(group).await?;
        let id = group;
        let group = group.clone();
        let member = member.clone();
        let presented = cursor.map(|cursor| cursor.presented);
        let prepare = GroupCall::Prepare { group: group.clone(), member: member.clone() };
        let GroupReply::Prepared(known) = self.broker.groups().call(&coordinator, prepare).await? else {
            return Err(unexpected());
        };
        let starts = self.starts(&subscription, start, &known).await?;
        let join = GroupCall::Join {
            group,
            member,
            presented,
            subscription,
            starts,
            takes_over,
            caller: self.owner(),
            credential: self.credential().map(Box::new),
        };
        let state = self.ask_member(&coordinator, join).await?;
        // The member may still own partitions of its earlier subscription.
        self.authorize_member(id, state.owned.iter().map(|owned| owned.topic.as_str()))?;
        let known = cursor.map(|cursor| cursor.positions.clone()).unwrap_or_default();
        let logs = self.logs_of(&state, &known).await;
        Ok(self.member(state, &known, &logs))
    }

    /// Keeps a member's session alive, and commits its positions if `acknowledges` is set. Waits up to `max_wait` for
    /// the member's assignment to change.
    ///
    /// # Errors
    /// [`Error::Member`], [`Error::LeaderUnavailable`], and write errors.
    pub async fn heartbeat(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: &GroupCursor,
        acknowledges: bool,
        max_wait: Duration,
    ) -> Result<GroupMember, Error> {
        let limits = FetchLimits { max_bytes: 0, min_bytes: usize::MAX, max_wait, max_offsets: None };
        let poll =
            GroupPoll { acknowledges, sends_heartbeats: false, seek: Vec::new(), paused: BTreeSet::new(), limits };
        Ok(self.call(group, member, cursor, &poll).await?.0)
    }

    /// As [`Gateway::heartbeat`], and returns records of the member's partitions. Waits until there are `min_bytes`.
    ///
    /// # Errors
    /// As [`Gateway::heartbeat`], [`Error::Overloaded`], and [`Error::TopicNotFound`], [`Error::PartitionNotFound`] and
    /// [`Error::OffsetOutOfRange`] for [`GroupPoll::seek`].
    pub async fn poll_group(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: &GroupCursor,
        poll: &GroupPoll,
    ) -> Result<(GroupMember, Vec<Fetched>), Error> {
        self.call(group, member, cursor, poll).await
    }

    /// Removes a member from its group, and returns whether it existed. If the member sends a cursor with its
    /// positions, they are committed first.
    ///
    /// The member's partitions are normally reassigned immediately. With `keeps_partitions`, they stay reserved for it
    /// until its session timeout expires.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`], and write errors.
    pub async fn leave_group(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: Option<&GroupCursor>,
        keeps_partitions: bool,
    ) -> Result<bool, Error> {
        self.authorize_cursor(group, cursor)?;
        let coordinator = self.coordinator(group).await?;
        let progress = match cursor {
            Some(cursor) => Some(self.progress(cursor, true).await),
            None => None,
        };
        let leave = GroupCall::Leave { group: group.clone(), member: member.clone(), progress, keeps_partitions };
        if let GroupReply::Left(was_there) = self.broker.groups().call(&coordinator, leave).await? {
            Ok(was_there)
        } else {
            Err(unexpected())
        }
    }

    /// Checks that the caller may commit the group's offsets in the topics for which the member's `cursor` has
    /// positions.
    fn authorize_cursor(&self, group: &GroupId, cursor: Option<&GroupCursor>) -> Result<(), Error> {
        let names =
            cursor.filter(|_| !self.is_trusted()).map(|cursor| self.names(&positions(cursor))).unwrap_or_default();
        self.authorize_member(group, names.iter().map(|at| at.topic.as_str()))
    }

    async fn ask_member(&self, coordinator: &PartitionRef, call: GroupCall) -> Result<MemberState, Error> {
        // A node that is cut off would otherwise wait for the coordinator until the end of a long poll.
        let reply = tokio::select! {
            biased;
            reply = self.broker.groups().call(coordinator, call) => reply?,
            () = self.until_lease_expires() => return Err(Error::NodeLeaseExpired),
        };
        if let GroupReply::Member(state) = reply { Ok(*state) } else { Err(unexpected()) }
    }

    /// Converts the positions in a member's cursor into the form that is sent to the group coordinator.
    async fn progress(&self, cursor: &GroupCursor, acknowledges: bool) -> Progress {
        let acknowledged = if acknowledges { positions(cursor) } else { Vec::new() };
        let logs = self.current_logs(self.names(&acknowledged), &cursor.positions).await;
        Progress { presented: cursor.presented, acknowledged, logs }
    }

    async fn logs_of(&self, state: &MemberState, known: &Positions) -> LogStates {
        let owned =
            state.owned.iter().map(|owned| TopicPartition { topic: owned.topic.clone(), partition: owned.partition });
        self.current_logs(owned.collect(), known).await
    }

    /// Fetches the offsets and leader epochs of a member's partitions. A partition counts as unavailable if the member
    /// has already seen a later leader epoch than this node knows.
    async fn current_logs(&self, wanted: Vec<TopicPartition>, known: &Positions) -> LogStates {
        let epoch =
            |at: &TopicPartition| known.get(&(self.topic(at.topic.as_str()).ok()?.id, at.partition))?.leader_epoch;
        self.broker.logs().describe_for(wanted, |at| epoch(at).map_or(Seen::Nothing, Seen::Epoch)).await
    }

    /// Returns the member's positions from `cursor`, overridden by the offsets in `poll.seek`.
    async fn sought(&self, cursor: &GroupCursor, poll: &GroupPoll) -> Result<Positions, Error> {
        let mut known = cursor.positions.clone();
        let logs =
            self.broker.logs().describe(poll.seek.iter().map(|(at, _)| at.clone()).collect(), LeaderWait::Full).await;
        for (at, next_offset) in &poll.seek {
            let topic = self.topic(at.topic.as_str())?;
            let log = logs.get(at)?;
            if *next_offset > log.log_end {
                let requested = next_offset.get();
                let reason = RangeReason::Future;
                return Err(Error::OffsetOutOfRange {
                    requested,
                    earliest: log.log_start,
                    latest: log.log_end,
                    reason,
                });
            }
            let tombstone_horizon = topic.history.tombstone_horizon(at.partition);
            known.insert(
                (topic.id, at.partition),
                CursorPosition { next_offset: *next_offset, leader_epoch: None, tombstone_horizon },
            );
        }
        Ok(known)
    }

    /// Handles a group member's heartbeat or poll request. Its inner futures are boxed, so that a waiting request uses
    /// little memory.
    async fn call(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: &GroupCursor,
        poll: &GroupPoll,
    ) -> Result<(GroupMember, Vec<Fetched>), Error> {
        self.authorize_cursor(group, Some(cursor))?;
        self.authorize_reading(poll.seek.iter().map(|(at, _)| at.topic.as_str()))?;
        let limits = poll.limits;
        let deadline = Instant::now() + limits.max_wait;
        let coordinator = Box::pin(self.coordinator(group)).await?;
        let mut known = Box::pin(self.sought(cursor, poll)).await?;
        let mut before = None;
        let mut rejected = Vec::new();
        let mut guard = DisconnectGuard { gateway: self, coordinator: &coordinator, group, member, call: None };
        loop {
            let progress = Box::pin(self.progress(cursor, poll.acknowledges && before.is_none())).await;
            let called_at = Instant::now();
            let wait = deadline.saturating_duration_since(called_at);
            let call = GroupCall::Call { group: group.clone(), member: member.clone(), progress, wait };
            let mut state = match (Box::pin(self.ask_member(&coordinator, call)).await, before.take()) {
                // The positions are committed, so this request succeeds. The next request returns the error.
                (Err(Error::Member(_)), Some(before)) => {
                    return Ok((GroupMember { assignment: Vec::new(), ..before }, Vec::new()));
                }
                (Err(_), Some(before)) => return self.check_lease().await.map(|()| (before, Vec::new())),
                (called, _) => called?,
            };
            guard.call = Some(state.call);
            let idle_at = called_at.checked_add(state.idle_in);
            self.authorize_member(group, state.owned.iter().map(|owned| owned.topic.as_str()))?;
            rejected.extend(state.rejected.iter().copied());
            let news = state.news.take();
            let logs = Box::pin(self.logs_of(&state, &known)).await;
            let mut now = self.member(state, &known, &logs);
            now.rejected = self.names(&rejected);
            now.reject_foreign(poll.seek.iter().map(|(at, _)| at));
            // A client confirms revoked partitions with its next request, so respond immediately.
            let has_to_confirm =
                now.presented.revocation != 0 && now.presented.revocation != cursor.presented.revocation;
            let is_heartbeat = limits.max_bytes == 0;
            let has_changed = !now.assignment.iter().map(MemberPosition::key).eq(cursor.positions.keys().copied());
            if has_changed {
                now.note_origins(cursor);
            }
            let is_read = |at: &TopicPartition| !is_heartbeat && !poll.paused.contains(at);
            let (mut log, is_whole) = Box::pin(self.positions_of(&now, logs, is_read)).await?;
            let is_urgent = has_to_confirm || has_changed || !now.gaps.is_empty();
            let max_wait = if is_urgent { Duration::ZERO } else { self.poll_wait(deadline, is_whole) };
            let fetched = tokio::select! {
                biased;
                () = guard.until_news(news), if !max_wait.is_zero() => {
                    known = now.cursor().positions;
                    before = Some(now);
                    continue;
                }
                fetched = read(&mut log, FetchLimits { max_wait, ..limits }) => fetched?,
            };
            if !poll.sends_heartbeats && fetched.iter().any(|fetched| !fetched.batches.is_empty()) {
                Box::pin(guard.allow_processing(idle_at)).await?;
            }
            // During the wait, the node lease may have expired or the caller may have lost a permission.
            self.check_lease().await?;
            self.authorize_member(group, now.assignment.iter().map(|at| at.partition.topic.as_str()))?;
            now.note_gaps(&fetched, &self.metadata().image);
            guard.call.take_if(|_| !poll.sends_heartbeats);
            return Ok((now, fetched));
        }
    }

    /// How long a poll may wait for records: normally until `deadline`. In a multi-node cluster, the wait is capped at
    /// 500 ms while one of the member's partitions is unavailable (`is_whole` is false), so that the partition is
    /// retried soon.
    fn poll_wait(&self, deadline: Instant, is_whole: bool) -> Duration {
        let left = deadline.saturating_duration_since(Instant::now());
        if is_whole || self.broker.leaders().is_alone() { left } else { left.min(UNAVAILABLE_WAIT) }
    }

    /// Returns a group's starting positions in the subscribed topics, except the topics in `known`.
    ///
    /// # Errors
    /// Fails if `start` is `Latest` and a partition is unavailable, because its end offset is then unknown.
    async fn starts(
        &self,
        subscription: &GroupSubscription,
        start: GroupStart,
        known: &HashSet<TopicId>,
    ) -> Result<Vec<(Position, TopicName)>, Error> {
        let image = self.metadata().image;
        let new: Vec<_> = subscription.topics_in(&image).filter(|topic| !known.contains(&topic.id)).collect();
        let leader_wait = if start == GroupStart::Latest { LeaderWait::Full } else { LeaderWait::Brief };
        let logs = self
            .broker
            .logs()
            .describe(new.iter().flat_map(|topic| topic.partition_names()).collect(), leader_wait)
            .await;
        let mut starts = Vec::new();
        for (topic, at) in new.iter().flat_map(|topic| topic.partition_names().map(|at| (topic.id, at))) {
            let log = logs.get(&at);
            let leader_epoch = log.as_ref().ok().map(|log| log.epoch);
            let next_offset = match start {
                GroupStart::Earliest => log.map_or(Offset::ZERO, |log| log.log_start),
                GroupStart::Latest => log?.latest_start,
            };
            starts.push((Position { topic, partition: at.partition, next_offset, leader_epoch }, at.topic));
        }
        Ok(starts)
    }

    /// Opens a reader at a member's positions, skipping unavailable partitions. Also returns whether all partitions
    /// were available.
    async fn positions_of(
        &self,
        member: &GroupMember,
        logs: LogStates,
        is_read: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(Subscription, bool), Error> {
        let open = |position: &&MemberPosition| {
            let log = self.broker.logs().described(&position.partition, &logs).ok()?;
            // The position was validated against one leader's log. Another leader may have different records there.
            let is_checked = self.broker.leaders().is_alone()
                || logs.get(&position.partition).is_ok_and(|state| state.epoch == log.epoch());
            is_checked.then_some((log, StartPosition::Offset(position.next_offset.get())))
        };
        let positions: Vec<_> = member.assignment.iter().filter(|position| is_read(&position.partition)).collect();
        let mut readable: Vec<_> = positions.iter().filter_map(open).collect();
        if readable.len() < positions.len() {
            // A new partition can be assigned before it is open.
            for position in &positions {
                self.broker.partitions().wait_for_partition(&position.partition).await;
            }
            readable = positions.iter().filter_map(open).collect();
        }
        let context = Arc::clone(self.broker.fetch_context());
        let is_whole = readable.len() == positions.len();
        Ok((
            Subscription::new(context, self.response_memory(), readable, OffsetReset::Earliest, ReadBound::LastStable)
                .await?
                .begin_by_offsets(),
            is_whole,
        ))
    }
}

fn positions(cursor: &GroupCursor) -> Vec<Position> {
    let position = |((topic, partition), at): (&(TopicId, PartitionIndex), &CursorPosition)| Position {
        topic: *topic,
        partition: *partition,
        next_offset: at.next_offset,
        leader_epoch: at.leader_epoch,
    };
    cursor.positions.iter().map(position).collect()
}

impl Gateway {
    /// The partition whose leader coordinates a group. The topic with the groups' state is created at the first use.
    pub(super) async fn coordinator(&self, group: &GroupId) -> Result<PartitionRef, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        let topic = self.internal_topic(GroupCoordinator::TOPIC).await?;
        Ok(PartitionRef::new(&topic, PartitionIndex::new(group.partition(topic.partition_count()))))
    }

    /// The partitions of the internal group state topic. Each partition's leader is a group coordinator.
    pub(super) fn coordinators(&self) -> Vec<PartitionRef> {
        let Ok(topic) = self.broker.topic(OFFSETS_TOPIC) else { return Vec::new() };
        (0..topic.partition_count()).map(|index| PartitionRef::new(&topic, PartitionIndex::new(index))).collect()
    }
}

/// The error for a coordinator reply of the wrong type.
fn unexpected() -> Error {
    Error::Internal("the group coordinator returned a reply of the wrong type".to_owned())
}
