//! Resets a group's offsets in two steps: it plans the new offsets, and then commits them atomically.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_machines::groups::OffsetCommit;
use tidegate_model::error::{CommitError, Error};
use tidegate_types::{GroupId, Offset, TopicName, TopicPartition};

use crate::gateway::Gateway;
use crate::gateway::topics::violation;
use crate::subscription::{OffsetReset, ReadBound, StartPosition, resolve};

/// The maximum number of partitions in one reset, whose offsets are written as one batch.
const PARTITIONS_MAX: usize = 10_000;

/// Where a group continues in each partition. An out-of-range offset is clamped to the start or end of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResetTarget {
    /// An absolute position, such as an offset, a timestamp, or the start or end of the log.
    At(StartPosition),
    /// The group's current position plus this number of offsets, which may be negative.
    Shift(i64),
}

/// A group's offset in one partition before and after a reset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetChange {
    pub partition: TopicPartition,
    /// The committed offset, if there is one.
    pub before: Option<Offset>,
    /// The new offset.
    pub after: Offset,
}

impl Gateway {
    /// Plans new offsets in `topics` or, if that is empty, in all topics for which the group has offsets. Changes
    /// nothing.
    ///
    /// # Errors
    /// [`CommitError::GroupNotFound`] if `topics` is empty and the group does not exist; [`Error::TopicNotFound`];
    /// [`Error::Invalid`] for too many partitions; or the error that makes a partition unavailable.
    pub async fn plan_reset(
        &self,
        group: &GroupId,
        mut topics: BTreeSet<TopicName>,
        to: ResetTarget,
    ) -> Result<Vec<OffsetChange>, Error> {
        let committed: BTreeMap<_, _> = match self.describe_group(group).await {
            // Offsets can be set before the first member joins.
            Err(Error::Commit(CommitError::GroupNotFound(_))) if !topics.is_empty() => BTreeMap::new(),
            described => described?.offsets.into_iter().collect(),
        };
        if topics.is_empty() {
            topics.extend(committed.keys().map(|at| at.topic.clone()));
        }
        let mut plan = Vec::new();
        for name in topics {
            let topic = self.topic(name.as_str())?;
            if plan.len() + topic.partitions.len() > PARTITIONS_MAX {
                return Err(violation(
                    "/topics",
                    "out-of-range",
                    format!("a reset can change at most {PARTITIONS_MAX} partitions; reset fewer topics at a time"),
                ));
            }
            for open in self.broker.logs().open(&Vec::from_iter(topic.partition_names())).await {
                let open = open?;
                let earliest = open.log_start();
                let offsets = open.offsets();
                let latest = offsets.known_end().map(|_| offsets.last_stable).ok_or(Error::LeaderUnavailable)?;
                let before = committed.get(open.id());
                let within = |offset: u64| Offset::new(offset).unwrap_or(latest).min(latest).max(earliest);
                let after = match to {
                    ResetTarget::At(StartPosition::Offset(offset)) => within(offset),
                    ResetTarget::At(position) => {
                        resolve(&open, position, OffsetReset::Error, ReadBound::LastStable, self.now()).await?
                    }
                    ResetTarget::Shift(by) => {
                        let next =
                            before.map_or(earliest, |at| open.resume_at(at.next_offset, at.leader_epoch).max(earliest));
                        within(next.get().saturating_add_signed(by))
                    }
                };
                plan.push(OffsetChange {
                    partition: open.id().clone(),
                    before: before.map(|at| at.next_offset),
                    after,
                });
            }
        }
        Ok(plan)
    }

    /// Commits all offsets of a plan, or none.
    ///
    /// # Errors
    /// As [`Gateway::commit_offsets`]: the group has members, or an offset has changed since the plan.
    pub async fn apply_reset(&self, group: &GroupId, plan: &[OffsetChange]) -> Result<(), Error> {
        let commit = |change: &OffsetChange| OffsetCommit {
            partition: change.partition.clone(),
            next_offset: change.after,
            leader_epoch: None,
            metadata: String::new(),
            expected: change.before,
        };
        self.commit_offsets(group, None, plan.iter().map(commit).collect()).await
    }
}
