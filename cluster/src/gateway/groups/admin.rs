//! Administration of consumer groups: listing and describing them, reporting lag, and changing offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_machines::groups::{
    CommittedOffset, GroupCall, GroupCursor, GroupDescription, GroupReply, GroupSummary, OFFSETS_TOPIC, OffsetCommit,
};
use tidegate_model::error::{CommitError, Error};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{GroupId, MemberId, Offset, TopicId, TopicName, TopicPartition};

use super::unexpected;
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

/// A group's committed offset and lag in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionLag {
    pub partition: TopicPartition,
    /// The committed offset; `None` if the group has committed none.
    pub committed: Option<CommittedOffset>,
    /// The last stable offset; `None` if the partition is not available.
    pub latest: Option<Offset>,
    /// The lag: the number of unread records that the log still has. `None` if the partition is not available.
    pub records: Option<u64>,
    /// The age of the first unread record, by its timestamp. `None` if the record cannot be read.
    pub age: Option<Duration>,
    /// The member that reads the partition.
    pub member: Option<MemberId>,
}

impl Gateway {
    /// Lists the groups that the caller may describe, ordered by name.
    ///
    /// # Errors
    /// Fails rather than return an incomplete list. The error is [`Error::LeaderUnavailable`] if a group coordinator is
    /// not available. In a single-node cluster, it can also be the failure that stopped a partition of the internal
    /// offsets topic.
    pub async fn list_groups(&self) -> Result<Vec<GroupSummary>, Error> {
        let mut all: Vec<_> =
            self.groups_by_coordinator().await?.into_iter().flatten().filter(|it| self.sees_group(&it.group)).collect();
        if !self.sees_cluster() {
            all.iter_mut().for_each(|group| group.owner = None);
        }
        all.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(all)
    }

    /// The groups of each coordinator, regardless of the caller's permissions.
    pub(crate) async fn groups_by_coordinator(&self) -> Result<Vec<Vec<GroupSummary>>, Error> {
        let mut all = Vec::new();
        let Ok(topic) = self.broker.topic(OFFSETS_TOPIC) else { return Ok(all) };
        if let Some(error) = self.broker.partitions().first_failure(&topic).filter(|_| self.broker.leaders().is_alone())
        {
            return Err(error);
        }
        let coordinators = self.coordinators();
        for listed in join_all(
            coordinators
                .iter()
                .map(|coordinator| self.broker.groups().call(coordinator, GroupCall::List))
                .collect::<Vec<_>>(),
        )
        .await
        {
            let GroupReply::Listed(groups) = listed? else { return Err(unexpected()) };
            all.push(groups);
        }
        Ok(all)
    }

    /// Describes a group, without the topics that the caller may not describe.
    ///
    /// # Errors
    /// [`CommitError::GroupNotFound`], [`Error::LeaderUnavailable`].
    pub async fn describe_group(&self, group: &GroupId) -> Result<GroupDescription, Error> {
        self.authorize(Operation::Describe, Resource::group(group.as_str()))?;
        let not_found = || Error::Commit(CommitError::GroupNotFound(group.clone()));
        if self.broker.topic(OFFSETS_TOPIC).is_err() {
            return Err(not_found());
        }
        let described = self
            .broker
            .groups()
            .call(&self.coordinator(group).await?, GroupCall::Describe { group: group.clone() })
            .await?;
        let GroupReply::Described(description) = described else { return Err(unexpected()) };
        let mut description = description.ok_or_else(not_found)?;
        description.summary.owner.take_if(|_| !self.sees_cluster());
        description.offsets.retain(|(at, _)| self.sees_topic(at.topic.as_str()));
        for member in &mut description.members {
            member.assignment.retain(|at| self.sees_topic(at.topic.as_str()));
            member.revoking.retain(|at| self.sees_topic(at.topic.as_str()));
            member.subscription.topics.retain(|topic| self.sees_topic(topic.as_str()));
        }
        Ok(description)
    }

    /// Returns a group's lag in each partition that it reads or has committed offsets for.
    pub async fn group_lag(&self, description: &GroupDescription) -> Vec<PartitionLag> {
        let owners = description
            .members
            .iter()
            .flat_map(|member| member.assignment.iter().map(|partition| (partition, &member.member)));
        let owners: BTreeMap<_, _> = owners.collect();
        let committed: BTreeMap<_, _> =
            description.offsets.iter().map(|(partition, offset)| (partition, offset)).collect();
        let mut all: BTreeSet<&TopicPartition> = owners.keys().copied().collect();
        all.extend(committed.keys().copied());
        let logs = self.broker.logs().describe(all.iter().copied().cloned().collect(), LeaderWait::Brief).await;
        let lag = async |partition: &TopicPartition| {
            let topic = self.topic(partition.topic.as_str()).ok()?;
            let index = partition.partition;
            let log = logs.get(partition).ok().filter(|log| log.known_end().is_some());
            let latest = log.map(|log| log.last_stable);
            let committed = committed.get(partition).map(|offset| (*offset).clone());
            let next_offset = committed
                .as_ref()
                .map_or(Offset::ZERO, |at| logs.resume_at(&topic.name, index, at.next_offset, at.leader_epoch));
            let records = log.map(|log| log.unread(next_offset));
            let age = match records {
                Some(1..) => self.unread_age(&topic, index, next_offset).await,
                _ => records.map(|_| Duration::ZERO),
            };
            let member = owners.get(partition).map(|member| (*member).clone());
            Some(PartitionLag { partition: partition.clone(), committed, latest, records, age, member })
        };
        join_all(all.into_iter().map(lag)).await.into_iter().flatten().collect()
    }

    /// Returns a group's committed offsets for export.
    ///
    /// If a log was truncated below a committed offset, the truncation point is returned instead. This correction must
    /// be made now, because detecting a truncation needs the offset's leader epoch, which the export does not contain.
    ///
    /// # Errors
    /// As [`Gateway::describe_group`].
    pub async fn export_offsets(&self, group: &GroupId) -> Result<Vec<(TopicPartition, CommittedOffset)>, Error> {
        let mut offsets = self.describe_group(group).await?.offsets;
        let logs =
            self.broker.logs().describe(offsets.iter().map(|(at, _)| at.clone()).collect(), LeaderWait::Brief).await;
        for (at, committed) in &mut offsets {
            committed.next_offset =
                logs.resume_at(&at.topic, at.partition, committed.next_offset, committed.leader_epoch);
        }
        Ok(offsets)
    }

    /// Commits a group's offsets atomically. A member identifies itself with the cursor (the token with its epoch and
    /// positions) from its last response. Without a cursor, the group must have no members.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::PartitionNotFound`], [`Error::Invalid`] for an offset after the end of its
    /// partition, [`Error::Commit`], and write errors.
    pub async fn commit_offsets(
        &self,
        group: &GroupId,
        member: Option<(MemberId, GroupCursor)>,
        commits: Vec<OffsetCommit>,
    ) -> Result<(), Error> {
        let checked = self.check_commits(group, member.as_ref().map(|(_, cursor)| cursor), commits, "").await?;
        let member = member.map(|(member, cursor)| (member, cursor.presented));
        // The groups of all users would exceed the per-user limit of whoever restores them. A restored group therefore
        // gets its owner only when its first member joins.
        let is_restoring =
            |at: &TopicPartition| self.topic(at.topic.as_str()).is_ok_and(|topic| topic.history.is_restoring);
        let is_restore =
            checked.iter().all(|(_, commit)| is_restoring(&commit.partition)) && self.authorize_administrator().is_ok();
        let caller = self.owner().filter(|_| !is_restore);

        let commit = GroupCall::Commit { group: group.clone(), member, commits: checked, caller };
        self.broker.groups().call(&self.coordinator(group).await?, commit).await.map(|_| ())
    }

    /// Checks permissions and offset ranges, and resolves the topic ids. `pointer` is the JSON pointer of the object
    /// that contains the offsets.
    pub(super) async fn check_commits(
        &self,
        group: &GroupId,
        cursor: Option<&GroupCursor>,
        commits: Vec<OffsetCommit>,
        pointer: &str,
    ) -> Result<Vec<(TopicId, OffsetCommit)>, Error> {
        self.authorize_member(group, [])?;
        self.check_is_no_queue(group)?;
        self.authorize_reading(commits.iter().map(|commit| commit.partition.topic.as_str()))?;
        let mut checked = Vec::with_capacity(commits.len());
        let logs = self
            .broker
            .logs()
            .describe(commits.iter().map(|commit| commit.partition.clone()).collect(), LeaderWait::Full)
            .await;
        for (index, mut commit) in commits.into_iter().enumerate() {
            let topic = self.topic(commit.partition.topic.as_str())?;
            let open = logs.get(&commit.partition)?;
            let end = open.log_end;
            // If the log has lost records that the member read, the offset refers to the lost records, not to the new
            // records at the same offsets.
            let read = cursor.and_then(|cursor| cursor.positions.get(&(topic.id, commit.partition.partition)));
            let lost_in = read
                .filter(|at| open.resume_at(at.next_offset, at.leader_epoch) < at.next_offset)
                .and_then(|at| at.leader_epoch);
            commit.leader_epoch = commit.leader_epoch.or(lost_in).or(Some(open.epoch));
            if commit.next_offset > end {
                let detail = format!("cannot commit beyond the log end: {} ends at offset {end}", commit.partition);
                return Err(violation(&format!("{pointer}/offsets/{index}/next_offset"), "out-of-range", detail));
            }
            checked.push((topic.id, commit));
        }
        Ok(checked)
    }

    /// Deletes a group's offsets in a topic. No member of the group may be reading the topic.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::Commit`], and write errors.
    pub async fn delete_offsets(&self, group: &GroupId, topic: TopicName) -> Result<(), Error> {
        self.authorize(Operation::Delete, Resource::group(group.as_str()))?;
        self.authorize(Operation::Describe, Resource::topic(topic.as_str()))?;
        self.topic(topic.as_str())?;
        if self.broker.topic(OFFSETS_TOPIC).is_err() {
            return Err(CommitError::GroupNotFound(group.clone()).into());
        }

        let call = GroupCall::DeleteOffsets { group: group.clone(), topic };
        self.broker.groups().call(&self.coordinator(group).await?, call).await.map(|_| ())
    }

    /// Deletes a group and its offsets. The group must have no members.
    ///
    /// # Errors
    /// [`Error::Commit`], and write errors.
    pub async fn delete_group(&self, group: &GroupId) -> Result<(), Error> {
        self.authorize(Operation::Delete, Resource::group(group.as_str()))?;
        let id = group.clone();
        if self.broker.topic(OFFSETS_TOPIC).is_err() {
            return Err(CommitError::GroupNotFound(id).into());
        }
        self.broker.groups().call(&self.coordinator(group).await?, GroupCall::Delete { group: id }).await.map(|_| ())
    }
}
