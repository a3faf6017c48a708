//! Members of consumer groups: joining, reading, leaving.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_types::{GroupId, MemberId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition};
use tokio::time::Instant;

use super::Gateway;
use super::group_member::{GroupMember, MemberPosition};
use super::topics::violation;
use crate::error::{Error, RangeReason};
use crate::groups::{Coordinator, CoordinatorHandle, CursorPosition, GroupCursor, GroupSubscription, Position, Silence, Step, compile};
use crate::metadata::image::{MetadataImage, Topic};
use crate::subscription::{FetchLimits, Fetched, OffsetReset, ReadBound, StartPosition, Subscription};

/// Where a group begins in topics that it has not read before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupStart {
    /// At the earliest record.
    Earliest,
    /// At the end, as it is when the group first gets the topic.
    #[default]
    Latest,
}

/// What a poll returns.
#[derive(Debug, Clone)]
pub struct GroupPoll {
    /// Whether all records before the cursor are processed, so that the group commits their offsets.
    pub acknowledges: bool,
    /// Offsets at which partitions go on, instead of those in the cursor.
    pub seek: Vec<(TopicPartition, Offset)>,
    /// Partitions of which no records are returned.
    pub paused: BTreeSet<TopicPartition>,
    /// The limits of the records.
    pub limits: FetchLimits,
}

/// Tells the coordinator that the client has disconnected during a call: from now on its session timeout runs.
struct DisconnectGuard {
    coordinator: CoordinatorHandle,
    /// The group, the member and the number of its call.
    call: Option<(GroupId, MemberId, u64)>,
}

impl DisconnectGuard {
    /// Ends the call with an answer.
    fn answer(mut self, has_records: bool) {
        if let Some((group, member, call)) = self.call.take().filter(|_| has_records) {
            self.coordinator.notify(move |groups, step| groups.end_call(step.now, &group, &member, call, Silence::Processing));
        }
    }
}

impl Drop for DisconnectGuard {
    fn drop(&mut self) {
        if let Some((group, member, call)) = self.call.take() {
            let silence = Silence::Session { wait: Duration::ZERO };
            self.coordinator.notify(move |groups, step| groups.end_call(step.now, &group, &member, call, silence));
        }
    }
}

/// Reads the partitions that can be read.
async fn read(log: &mut Subscription, limits: FetchLimits) -> Result<Vec<Fetched>, Error> {
    let deadline = Instant::now() + limits.max_wait;
    loop {
        let max_wait = deadline.saturating_duration_since(Instant::now());
        match log.next(FetchLimits { max_wait, ..limits }).await {
            // It is left out from now on, and does not keep the others from being read.
            Err(error) if error.partition.is_some() => {}
            // The node is stopping. The client calls again, with the cursor that it gets.
            Err(error) if matches!(error.error, Error::Draining) => return Ok(Vec::new()),
            fetched => return Ok(fetched?),
        }
    }
}

impl Gateway {
    /// Adds a member to a group, which need not exist. With a cursor, the member goes on with its partitions and gets another subscription.
    /// Without one, it can take the place of an active member with the same instance id.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Member`], [`Error::LeaderUnavailable`], and the errors of a write.
    pub async fn join_group(
        &self,
        group: &GroupId,
        member: &MemberId,
        subscription: GroupSubscription,
        start: GroupStart,
        cursor: Option<&GroupCursor>,
        takes_over: bool,
    ) -> Result<GroupMember, Error> {
        if let Some(Err(error)) = subscription.topic_regex.as_deref().map(compile) {
            return Err(violation("/topic_regex", "invalid-pattern", error.to_string()));
        }
        let coordinator = self.coordinator(group).await?;
        let ids = (group.clone(), member.clone());
        let (known, is_full) = coordinator.run(move |groups, _| (groups.known_topics(&ids.0), groups.is_full(&ids.0, &ids.1))).await?;
        if is_full {
            return Err(Error::Overloaded { what: "members and offsets of groups" });
        }
        let starts = self.starts(&subscription, start, &known)?;
        let (ids, presented) = ((group.clone(), member.clone()), cursor.map(|cursor| cursor.presented));
        let join = move |groups: &mut Coordinator, step: &mut Step| {
            let ids = (&ids.0, &ids.1);
            if takes_over && presented.is_none() {
                groups.take_over(step, ids, &subscription)?;
            }
            groups.join(step, ids, presented, &subscription, &starts)
        };
        let joined = coordinator.run(join).await?;
        Ok(self.member(joined?, &cursor.map(|cursor| cursor.positions.clone()).unwrap_or_default()))
    }

    /// Shows that a member is alive, and commits its positions if `acknowledges`. Waits until the member's partitions change, for at most
    /// `max_wait`.
    ///
    /// # Errors
    /// [`Error::Member`], [`Error::LeaderUnavailable`], and the errors of a write.
    pub async fn heartbeat(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: &GroupCursor,
        acknowledges: bool,
        max_wait: Duration,
    ) -> Result<GroupMember, Error> {
        let limits = FetchLimits { max_bytes: 0, min_bytes: usize::MAX, max_wait };
        let poll = GroupPoll { acknowledges, seek: Vec::new(), paused: BTreeSet::new(), limits };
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

    /// Removes a member. Others get its partitions at once, or with `holds` after its session timeout if it does not come back. With a
    /// cursor, its positions are committed first. Returns whether the member was there.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`], and the errors of a write.
    pub async fn leave_group(&self, group: &GroupId, member: &MemberId, cursor: Option<&GroupCursor>, holds: bool) -> Result<bool, Error> {
        let coordinator = self.coordinator(group).await?;
        let (group, member, gateway) = (group.clone(), member.clone(), self.clone());
        let last = cursor.map(|cursor| (cursor.presented, positions(cursor)));
        coordinator
            .run(move |groups, step| {
                if let Some((presented, acknowledged)) = last {
                    // A member that is fenced has nothing to commit, and another client may go on under its name.
                    let resume_at = |topic: &_, partition, at| gateway.resume_at(topic, partition, at);
                    let called = groups.call(step, (&group, &member), presented, (&acknowledged, &resume_at), Duration::ZERO);
                    if called.is_err() && !groups.is_held(&group, &member) {
                        return false;
                    }
                }
                if holds { groups.hold(step, &group, &member) } else { groups.leave(step, &group, &member) }
            })
            .await
    }

    async fn call(
        &self,
        group: &GroupId,
        member: &MemberId,
        cursor: &GroupCursor,
        poll: &GroupPoll,
    ) -> Result<(GroupMember, Vec<Fetched>), Error> {
        let limits = poll.limits;
        let deadline = Instant::now() + limits.max_wait;
        let coordinator = self.coordinator(group).await?;
        let mut acknowledged = if poll.acknowledges { positions(cursor) } else { Vec::new() };
        let mut rejected = Vec::new();
        let (mut known, mut before) = (cursor.positions.clone(), None);
        for (at, next_offset) in &poll.seek {
            let topic = self.topic(at.topic.as_str())?;
            let (earliest, end) =
                self.broker.partition(&topic, at.partition).map(|open| (open.reader().log_start(), open.marks().log_end))?;
            if *next_offset > end {
                let (requested, reason) = (next_offset.get(), RangeReason::Future);
                return Err(Error::OffsetOutOfRange { requested, earliest, latest: end, reason });
            }
            known.insert((topic.id, at.partition), CursorPosition { next_offset: *next_offset, leader_epoch: None });
        }
        let mut guard = DisconnectGuard { coordinator: coordinator.clone(), call: None };
        loop {
            let wait = deadline.saturating_duration_since(Instant::now());
            let (ids, presented, positions) = ((group.clone(), member.clone()), cursor.presented, std::mem::take(&mut acknowledged));
            let gateway = self.clone();
            let resume_at = move |topic: &_, partition, at| gateway.resume_at(topic, partition, at);
            let called =
                coordinator.run(move |groups, step| groups.call(step, (&ids.0, &ids.1), presented, (&positions, &resume_at), wait)).await;
            let state = match (called, before.take()) {
                (Ok(Ok(state)), _) => state,
                // The positions are committed, so this call has succeeded. The next one returns the error.
                (Ok(Err(_)), Some(before)) => return Ok((GroupMember { assignment: Vec::new(), ..before }, Vec::new())),
                (Err(_), Some(before)) => return Ok((before, Vec::new())),
                (called, None) => called??,
            };
            guard.call = Some((group.clone(), member.clone(), state.call));
            rejected.extend(state.rejected.iter().copied());
            let mut news = state.news.clone();
            let mut now = self.member(state, &known);
            now.rejected = self.names(&rejected);
            now.reject_foreign(poll.seek.iter().map(|(at, _)| at));
            // A client that has to give up partitions confirms that with its next call, so it gets the answer at once.
            let has_to_confirm = now.presented.revocation != 0 && now.presented.revocation != cursor.presented.revocation;
            let is_heartbeat = limits.max_bytes == 0;
            let has_changed = !now.assignment.iter().map(MemberPosition::key).eq(cursor.positions.keys().copied());
            let max_wait = if has_to_confirm || has_changed || !now.gaps.is_empty() { Duration::ZERO } else { wait };
            let mut log = self.positions_of(&now, |at| !is_heartbeat && !poll.paused.contains(at)).await?;
            let fetched = tokio::select! {
                biased;
                changed = news.changed(), if !max_wait.is_zero() => {
                    // Without the sender the member was removed, which the next call reports.
                    let _ = changed;
                    known = now.cursor().positions;
                    before = Some(now);
                    continue;
                }
                fetched = read(&mut log, FetchLimits { max_wait, ..limits }) => fetched?,
            };
            now.note_gaps(&fetched);
            guard.answer(!fetched.is_empty());
            return Ok((now, fetched));
        }
    }

    /// Where a group begins in the topics of a subscription, without those in `known`.
    ///
    /// # Errors
    /// If a partition is not available and its end is needed.
    fn starts(
        &self,
        subscription: &GroupSubscription,
        start: GroupStart,
        known: &HashSet<TopicId>,
    ) -> Result<Vec<(Position, TopicName)>, Error> {
        let image = self.metadata().image;
        let mut starts = Vec::new();
        for topic in subscription.topics_in(&image).filter(|topic| !known.contains(&topic.id)) {
            for index in (0..topic.partition_count()).map(PartitionIndex::new) {
                let partition = self.broker.partition(topic, index);
                let leader_epoch = partition.as_ref().ok().map(|partition| partition.epoch());
                let next_offset = match start {
                    GroupStart::Earliest => partition.map_or(Offset::ZERO, |partition| partition.reader().log_start()),
                    GroupStart::Latest => partition?.marks().high_watermark,
                };
                starts.push((Position { topic: topic.id, partition: index, next_offset, leader_epoch }, topic.name.clone()));
            }
        }
        Ok(starts)
    }

    /// Reads on at the positions of a member. Partitions that are not available now are left out.
    async fn positions_of(&self, member: &GroupMember, is_read: impl Fn(&TopicPartition) -> bool) -> Result<Subscription, Error> {
        let open = |position: &&MemberPosition| {
            let topic = self.topic(position.partition.topic.as_str()).ok()?;
            let partition = self.broker.partition(&topic, position.partition.partition).ok()?;
            Some((partition, StartPosition::Offset(position.next_offset.get())))
        };
        let positions: Vec<_> = member.assignment.iter().filter(|position| is_read(&position.partition)).collect();
        let mut readable: Vec<_> = positions.iter().filter_map(open).collect();
        if readable.len() < positions.len() {
            // A new partition can be assigned before it is open.
            self.broker.partitions().wait_for_version(self.metadata().version).await;
            readable = positions.iter().filter_map(open).collect();
        }
        let context = Arc::clone(self.broker.fetch_context());
        Ok(Subscription::new(context, readable, OffsetReset::Earliest, ReadBound::HighWatermark).await?.begin_by_offsets())
    }
}

impl GroupSubscription {
    /// The topics that exist now.
    fn topics_in<'i>(&self, image: &'i MetadataImage) -> impl Iterator<Item = &'i Arc<Topic>> + use<'i> {
        let ids: BTreeSet<TopicId> = self.topic_ids(image);
        image.topics.values().filter(move |topic| ids.contains(&topic.id))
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
