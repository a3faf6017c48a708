//! Administration of consumer groups: listing, describing and deleting groups, and setting or deleting their offsets.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_model::error::{CommitError, Error, TransactionError};
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, LeaderEpoch, MemberId, Offset, Timestamp, TopicId, TopicName, TopicPartition};

use super::all_groups::{CallBatch, GroupCoordinator};
use super::assignor::Assignment;
use super::barrier::Phase;
use super::cursor::CursorPosition;
use super::log_record::GroupRecord;
use super::member_state::Position;
use super::membership::MemberEpoch;
use super::offsets_by_topic::OffsetsByTopic;
use super::state::{CommittedOffset, Group, GroupSubscription, Ownership, partitions};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupState {
    /// The group has offsets but no members.
    Empty,
    /// Partitions are moving between members.
    Reconciling,
    /// Every member has received its target assignment.
    Stable,
}

/// One entry in a list of groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSummary {
    pub group: GroupId,
    pub state: GroupState,
    /// The number of members.
    pub members: usize,
    /// The user whose memory limit the group counts against, if any. Shown only to callers that may describe the
    /// cluster.
    #[serde(default)]
    pub owner: Option<Principal>,
    /// The group's estimated memory usage.
    #[serde(default)]
    pub bytes: usize,
}

/// A group with its members and offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupDescription {
    pub summary: GroupSummary,
    pub epoch: i32,
    /// The members, by name.
    pub members: Vec<MemberDescription>,
    /// The committed offsets, by partition.
    pub offsets: Vec<(TopicPartition, CommittedOffset)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDescription {
    pub member: MemberId,
    pub epoch: i32,
    pub subscription: GroupSubscription,
    /// The partitions that the member may read.
    pub assignment: Vec<TopicPartition>,
    /// The partitions that the member has been asked to give up.
    pub revoking: Vec<TopicPartition>,
    /// Whether the member has left temporarily and keeps its partitions (static membership).
    pub is_away: bool,
    /// The assignor in use, if the member is a Kafka client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen_assignor: Option<String>,
}

/// An offset to commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetCommit {
    pub partition: TopicPartition,
    /// The offset of the next record to read.
    pub next_offset: Offset,
    /// The leader epoch of the last record that was read.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Free-form text that the client stores with the offset.
    pub metadata: String,
    /// If set, the commit succeeds only if the currently committed offset equals this value.
    pub expected: Option<Offset>,
}

impl Group {
    pub(super) fn state(&self) -> GroupState {
        let is_settled = |member| {
            !self.has_news(member) && self.ownerships.get(member).is_some_and(|owned| owned.revoking.is_empty())
        };
        match self.barrier.as_ref().map(|barrier| barrier.phase) {
            _ if self.member_count() == 0 => GroupState::Empty,
            Some(Phase::Stable) => GroupState::Stable,
            None if self.subscriptions.keys().all(is_settled) => GroupState::Stable,
            _ => GroupState::Reconciling,
        }
    }

    /// Checks that `member` has a valid member epoch and owns every partition in `commits`. A partition that is being
    /// revoked from the member still counts as owned. A commit without a member is allowed only if the group is empty.
    pub(super) fn check_committer(
        &self,
        member: Option<&(MemberId, MemberEpoch)>,
        commits: &[(TopicId, OffsetCommit)],
    ) -> Result<(), CommitError> {
        let Some((member, presented)) = member else {
            let members = self.member_count();
            return if members == 0 { Ok(()) } else { Err(CommitError::GroupNotEmpty { members }) };
        };
        self.check(member, *presented)?;

        let foreign =
            commits.iter().find(|(topic, commit)| self.owner(*topic, commit.partition.partition) != Some(member));
        foreign.map_or(Ok(()), |(_, commit)| Err(CommitError::NotAssigned { partition: commit.partition.clone() }))
    }
}

impl GroupCoordinator {
    /// All groups of this coordinator, by name.
    pub fn list(&self) -> Vec<GroupSummary> {
        self.groups.iter().map(|(id, group)| summary(id, group)).collect()
    }

    /// The committed offsets of all groups.
    pub fn offsets(&self) -> OffsetsByTopic {
        let mut offsets = OffsetsByTopic::default();
        for (id, group) in &self.groups {
            let committed: Vec<_> = group.offsets.iter().collect();
            for of_topic in committed.chunk_by(|((one, _), _), ((other, _), _)| one == other) {
                let [((topic, _), _), ..] = of_topic else { continue };
                let positions =
                    of_topic.iter().map(|((_, partition), offset)| (*partition, CursorPosition::from(*offset)));
                offsets.add(topic.clone(), id.clone(), positions);
            }
        }
        offsets
    }

    pub(super) fn partition_names(&self, assignment: &Assignment) -> Vec<TopicPartition> {
        let name = |(topic, partition)| Some(TopicPartition { topic: self.name(topic)?.clone(), partition });
        partitions(assignment).filter_map(name).collect()
    }

    /// Describes a group, if it exists.
    pub fn describe(&self, id: &GroupId) -> Option<GroupDescription> {
        let group = self.groups.get(id)?;
        let assignor = group.assignor().name();
        let members = group.subscriptions.iter().map(|(member, subscription)| {
            let owned = group.ownerships.get(member).cloned().unwrap_or_default();
            MemberDescription {
                member: member.clone(),
                epoch: owned.epoch.max(0),
                subscription: subscription.clone(),
                assignment: self.partition_names(&owned.assigned),
                revoking: self.partition_names(&owned.revoking),
                is_away: owned.is_away(),
                chosen_assignor: (!subscription.protocol.is_http()).then(|| assignor.to_owned()),
            }
        });
        let offsets = group.offsets.iter().map(|((topic, partition), offset)| {
            (TopicPartition { topic: topic.clone(), partition: *partition }, offset.clone())
        });
        Some(GroupDescription {
            summary: summary(id, group),
            epoch: group.epoch.unwrap_or(0),
            members: members.chain(group.barrier.iter().flat_map(|barrier| self.describe_barrier(barrier))).collect(),
            offsets: offsets.collect(),
        })
    }

    /// A group's first commit in a topic may leave out some partitions. Returns a commit of offset 0 for each of those,
    /// so that the group gets an offset in every partition. Skips partitions for which an open transaction has written
    /// an offset.
    pub(super) fn left_out(&self, id: &GroupId, commits: &[(TopicId, OffsetCommit)]) -> Vec<(TopicId, OffsetCommit)> {
        let group = self.groups.get(id);
        let mut new_topics: BTreeMap<_, _> =
            commits.iter().map(|(topic_id, commit)| (*topic_id, &commit.partition.topic)).collect();
        new_topics.retain(|_, name| group.is_none_or(|group| group.offsets_in(name).next().is_none()));

        let given: HashSet<_> = commits.iter().map(|(_, commit)| &commit.partition).collect();
        let is_pending = |at: &TopicPartition| group.is_some_and(|group| group.is_pending(&at.topic, at.partition));
        let mut left_out = Vec::new();
        for (topic_id, name) in new_topics {
            let Some(topic) = self.image.topic(name.as_str()).filter(|topic| topic.id == topic_id) else { continue };
            for partition in topic.partition_names().filter(|at| !given.contains(at) && !is_pending(at)) {
                let start = OffsetCommit {
                    partition,
                    next_offset: Offset::ZERO,
                    leader_epoch: None,
                    metadata: String::new(),
                    expected: None,
                };
                left_out.push((topic_id, start));
            }
        }
        left_out
    }

    /// Commits offsets atomically, either for a member or for a group without members. Each entry of `commits` includes
    /// its topic id.
    ///
    /// # Errors
    /// Any [`CommitError`] except `GroupNotFound`. [`TransactionError::Conflict`] if a conditional commit refers to a
    /// partition that has a pending offset.
    pub fn commit_offsets(
        &mut self,
        batch: &mut CallBatch,
        (id, member): (&GroupId, Option<&(MemberId, MemberEpoch)>),
        commits: &[(TopicId, OffsetCommit)],
    ) -> Result<(), Error> {
        let wall = batch.wall;
        // No member can read a topic while it is being restored.
        let is_restoring =
            |name: &TopicName| self.image.topic(name.as_str()).is_some_and(|topic| topic.history.is_restoring);
        let is_restore = commits.iter().all(|(_, commit)| is_restoring(&commit.partition.topic));
        self.change(id, batch, |change| {
            if member.is_some() || !is_restore {
                change.group.check_committer(member, commits)?;
            }
            check_expected(change.group, commits)?;
            if change.group.epoch.is_none() {
                change.emit(GroupRecord::Epoch { value: Some(0), owner: None });
            }
            for (topic_id, commit) in commits {
                let topic = &commit.partition.topic;
                let partition = commit.partition.partition;
                let position = Position {
                    topic: *topic_id,
                    partition,
                    next_offset: commit.next_offset,
                    leader_epoch: commit.leader_epoch,
                };
                change.commit(topic, position, commit.metadata.clone(), wall);
            }
            Ok(())
        })
    }

    /// Deletes the groups that have been empty for `offsets.retention.minutes`. Also deletes a group's offsets in a
    /// topic if the group has not read the topic for that long.
    pub(super) fn expire_groups(&mut self, batch: &mut CallBatch) {
        let retention = i64::try_from(self.image.offsets_retention().as_millis()).unwrap_or(i64::MAX);
        let latest = batch.time_for_ages.millis().saturating_sub(retention);
        // `changed_at` was updated when the last member left.
        let old =
            self.groups.iter().filter(|(_, group)| group.member_count() == 0 && group.changed_at.millis() <= latest);
        let old: Vec<_> = old.map(|(id, _)| id.clone()).collect();
        for group in old {
            if self.delete_group(batch, &group).is_ok() {
                tracing::info!(%group, "the group had no members for offsets.retention.minutes and is deleted");
            }
        }

        let image = Arc::clone(&self.image);
        let wall = batch.wall;
        for group in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.complete_offsets(batch, &group);
            let expired = self.change(&group, batch, |change| {
                change.forget_awaited(|_, since| since.millis() <= latest);
                change.follow_members(&image, wall);
                change.expire_dropped(Timestamp::from_millis(latest))
            });
            for topic in expired {
                tracing::info!(%group, %topic, "no member read the topic for the time of offsets.retention.minutes; its offsets are deleted");
            }
        }
    }

    /// Deletes a group's offsets in a topic that no member reads. It is not an error if there are no such offsets.
    ///
    /// # Errors
    /// [`CommitError::GroupNotFound`], [`CommitError::TopicInUse`], [`TransactionError::Conflict`].
    pub fn delete_offsets(&mut self, batch: &mut CallBatch, id: &GroupId, topic: &TopicName) -> Result<(), Error> {
        let Some(group) = self.groups.get(id) else { return Err(CommitError::GroupNotFound(id.clone()).into()) };
        if self.image.topic(topic.as_str()).is_some_and(|topic| group.topics_in_use(&self.image).contains(&topic.id)) {
            return Err(CommitError::TopicInUse(topic.clone()).into());
        }
        if group.has_pending_in(topic) {
            return Err(TransactionError::Conflict.into());
        }

        self.change(id, batch, |change| {
            change.forget_awaited(|awaited, _| awaited.matcher()(topic));
            change.delete_offsets(topic, |_| true);
        });
        Ok(())
    }

    /// Whether a member has left, but its partitions are kept for it.
    pub fn is_away(&self, group: &GroupId, member: &MemberId) -> bool {
        let ownership = self.groups.get(group).and_then(|group| group.ownerships.get(member));
        ownership.is_some_and(Ownership::is_away)
    }

    /// Deletes a group without members, with its offsets.
    ///
    /// # Errors
    /// [`CommitError::GroupNotFound`], [`CommitError::GroupNotEmpty`], [`TransactionError::Conflict`].
    pub fn delete_group(&mut self, batch: &mut CallBatch, id: &GroupId) -> Result<(), Error> {
        let Some(group) = self.groups.get(id) else { return Err(CommitError::GroupNotFound(id.clone()).into()) };
        if group.member_count() > 0 {
            return Err(CommitError::GroupNotEmpty { members: group.member_count() }.into());
        }
        if !group.pending.is_empty() {
            return Err(TransactionError::Conflict.into());
        }

        self.change(id, batch, |change| {
            for topic in change.group.topics_with_offsets() {
                change.delete_offsets(&topic, |_| true);
            }
            if change.group.barrier.is_some() {
                change.emit(GroupRecord::Barrier(None));
            }
            change.emit(GroupRecord::TargetEpoch { value: None, awaited: BTreeMap::new() });
            change.emit(GroupRecord::Epoch { value: None, owner: None });
        });
        Ok(())
    }
}

fn summary(id: &GroupId, group: &Group) -> GroupSummary {
    GroupSummary {
        group: id.clone(),
        state: group.state(),
        members: group.member_count(),
        owner: group.principal.clone(),
        bytes: group.bytes(),
    }
}

fn check_expected(group: &Group, commits: &[(TopicId, OffsetCommit)]) -> Result<(), Error> {
    for (topic_id, OffsetCommit { partition: at, next_offset, expected, .. }) in commits {
        if expected.is_some() && group.is_pending(&at.topic, at.partition) {
            return Err(TransactionError::Conflict.into());
        }

        let current = group.committed(&at.topic, *topic_id, at.partition).map(|offset| offset.next_offset);
        // A retry succeeds: the committed offset is then the one that its first attempt wrote.
        if expected.is_some() && *expected != current && current != Some(*next_offset) {
            return Err(CommitError::OffsetChanged { partition: at.clone(), current }.into());
        }
    }
    Ok(())
}
