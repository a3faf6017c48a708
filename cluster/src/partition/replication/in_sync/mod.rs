//! The followers of a leader: how much each has copied, and which should be in sync.
//!
//! The leader proposes a change, and the controller makes it. Until the metadata shows a new partition epoch, the high
//! watermark waits for both the leaving and the joining followers: the controller may elect either.
//!
//! After an election, and after the controller has taken a replica out, the leader confirms the others before it
//! acknowledges anything. So the metadata knows which replicas were in sync when the partition last took writes.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidegate_model::metadata::command::{InSyncChange, PartitionId};
use tidegate_model::metadata::election::LogEnd;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_types::topic_config::Durability;
use tidegate_types::{NodeId, Offset};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::partition::role::{Assignment, FollowerReport, OnlineNode};
use crate::peer::replication::LogEnds;

/// The most changes in one command.
const CHANGES_MAX: usize = 2_000;

/// What a review depends on. Neither is used for a partition without followers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InSyncContext<'a> {
    pub(crate) now: fn() -> Instant,
    pub(crate) metadata: &'a watch::Receiver<VersionedImage>,
}

/// A change of the in-sync replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Proposal {
    partition_epoch: u32,
    leaving: Vec<NodeId>,
    joining: Vec<OnlineNode>,
    /// With a confirmation: the end of the leader's log at its election, which all replicas that stay have reached.
    pub(crate) confirmed: Option<Offset>,
}

/// The offsets of the leader's log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnOffsets {
    pub(crate) high_watermark: Offset,
    /// The end of the log when the epoch began.
    pub(crate) role_start: Offset,
    pub(crate) log_end: Offset,
    /// Whether appends wait to be written.
    pub(crate) has_appends: bool,
}

/// What a leader knows about all its followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FollowerOffsets {
    /// The smallest end of their logs.
    pub(crate) slowest_end: Offset,
    /// The followers that may be elected have deleted the records before this offset.
    pub(crate) log_start: u64,
    /// The version of the replicas that the leader knows.
    pub(crate) partition_epoch: u32,
}

#[derive(Debug, Clone, Copy, Default)]
struct FollowerState {
    is_in_sync: bool,
    /// Whether a proposal adds it.
    is_joining: bool,
    /// As [`Assignment::added_by`]. A report that does not name it may be of an earlier replica on the same node, whose
    /// log has been deleted.
    added_by: Option<u64>,
    reported: Option<LastReport>,
    /// Whether it has made no progress since it was proposed to leave. Its last report may still reach a high watermark
    /// that cannot move.
    is_stuck: bool,
    /// Whether its disk has no space for records.
    is_full: bool,
    /// It has deleted the records before this offset.
    log_start: u64,
    behind: Option<CatchUpTarget>,
}

/// A start and an end of the leader's log that a follower has not both reached.
#[derive(Debug, Clone, Copy)]
struct CatchUpTarget {
    log_start: u64,
    log_end: Offset,
    since: Instant,
}

/// A follower's latest report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastReport {
    ends: LogEnds,
    /// The metadata entry that had put its node online at that time.
    online_since: u64,
    added_by: Option<u64>,
}

impl FollowerState {
    fn end(&self, durability: Durability) -> Offset {
        self.reported.map_or(Offset::ZERO, |reported| counted(reported.ends, durability))
    }
}

fn counted(ends: LogEnds, durability: Durability) -> Offset {
    match durability {
        Durability::Fsync => ends.synced_end,
        Durability::Replicated => ends.log_end,
    }
}

/// The followers of one leader in one epoch.
#[derive(Debug, Default)]
pub(crate) struct InSync {
    followers: BTreeMap<NodeId, FollowerState>,
    in_sync_min: usize,
    partition_epoch: u32,
    is_unconfirmed: bool,
    /// Whether a proposal was made in this partition epoch.
    has_proposed: bool,
    /// The start of the leader's log.
    pub(crate) log_start: u64,
}

impl InSync {
    /// Takes the replicas from the metadata.
    pub(crate) fn assign(&mut self, assignment: &Assignment) {
        self.has_proposed &= assignment.partition_epoch == self.partition_epoch;
        let follower = |node: &NodeId| {
            let known = self.followers.get(node).copied().unwrap_or_default();
            (
                *node,
                FollowerState {
                    is_in_sync: assignment.in_sync.contains(node),
                    is_joining: known.is_joining && self.has_proposed,
                    added_by: assignment.added_by(*node),
                    ..known
                },
            )
        };
        self.followers = assignment.followers.iter().map(follower).collect();
        self.in_sync_min = assignment.in_sync_min;
        self.partition_epoch = assignment.partition_epoch;
        self.is_unconfirmed = assignment.is_unconfirmed;
    }

    /// Takes the ends that a follower has reported. A node that is no replica changes nothing.
    pub(crate) fn report(
        &mut self,
        OnlineNode { node, online_since }: OnlineNode,
        FollowerReport { ends, log_start, is_full, added_by }: FollowerReport,
    ) {
        if let Some(follower) = self.followers.get_mut(&node) {
            let reported = Some(LastReport { ends, online_since, added_by });
            follower.is_stuck &= follower.reported == reported && log_start <= follower.log_start;
            follower.reported = reported;
            follower.log_start = log_start;
            follower.is_full = is_full;
        }
    }

    /// A follower that has reported nothing yet is taken to end at `role_start`.
    pub(crate) fn offsets(&self, durability: Durability, role_start: Offset) -> Option<FollowerOffsets> {
        let end = |follower: &FollowerState| {
            follower.reported.map_or(role_start, |reported| counted(reported.ends, durability))
        };
        let log_start = self.electable().map(|(_, follower)| follower.log_start).min().unwrap_or(u64::MAX);
        Some(FollowerOffsets {
            slowest_end: self.followers.values().map(end).min()?,
            log_start,
            partition_epoch: self.partition_epoch,
        })
    }

    /// The followers that the high watermark waits for.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.electable().map(|(node, _)| *node)
    }

    /// The followers that the controller may elect.
    fn electable(&self) -> impl Iterator<Item = (&NodeId, &FollowerState)> {
        self.followers.iter().filter(|(_, follower)| follower.is_in_sync || follower.is_joining)
    }

    pub(crate) fn has_any(&self) -> bool {
        !self.followers.is_empty()
    }

    /// The number of in-sync replicas and their minimum, if there are too few.
    pub(crate) fn shortage(&self) -> Option<(usize, usize)> {
        let in_sync = 1 + self.followers.values().filter(|follower| follower.is_in_sync).count();
        (in_sync < self.in_sync_min).then_some((in_sync, self.in_sync_min))
    }

    /// Whether the high watermark stands still until the metadata changes.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_unconfirmed || self.shortage().is_some()
    }

    /// The offset below which the leader and all followers that may be elected have the records; `None` if it must not
    /// be used.
    pub(crate) fn replicated(&self, own: LogEnds, durability: Durability) -> Option<Offset> {
        let ends = self.electable().map(|(_, follower)| follower.end(durability));
        (!self.is_blocked()).then(|| ends.fold(counted(own, durability), Offset::min))
    }

    /// A follower leaves if it has not reached for `replica.lag.time.max.ms` what were the start and the end of the
    /// leader's log. With a full disk it leaves at once, if enough others stay. A follower joins if its node is online
    /// and it has all acknowledged records.
    ///
    /// Also returns when to ask again, unless something happens before.
    pub(crate) fn review(
        &mut self,
        review: InSyncContext<'_>,
        durability: Durability,
        own: OwnOffsets,
    ) -> (Option<Proposal>, Option<Instant>) {
        if self.followers.is_empty() || self.has_proposed {
            return (None, None);
        }
        let now = (review.now)();
        let published = review.metadata.borrow();
        let complete = own.high_watermark.max(own.role_start);
        let mut staying = 1 + self.followers.values().filter(|follower| follower.is_in_sync).count();

        let mut proposal = Proposal {
            partition_epoch: self.partition_epoch,
            leaving: Vec::new(),
            joining: Vec::new(),
            confirmed: None,
        };
        let mut next = None::<Instant>;
        let mut have_epoch_start = true;
        for (node, follower) in &mut self.followers {
            let end = follower.end(durability);
            let lacks = |behind: &CatchUpTarget| follower.log_start < behind.log_start || end < behind.log_end;
            let present = CatchUpTarget { log_start: self.log_start, log_end: own.log_end, since: now };
            let behind = follower.behind.filter(lacks).or(Some(present).filter(lacks));
            follower.behind = behind.filter(|_| follower.is_in_sync);

            let deadline =
                follower.behind.map(|behind| behind.since + published.image.controller_config.replica_lag_max);
            let lags = deadline.is_some_and(|deadline| deadline <= now);
            let online = follower
                .reported
                .filter(|reported| reported.added_by >= follower.added_by)
                .map(|reported| reported.online_since)
                .filter(|since| published.image.online_since(*node) == Some(*since));
            if lags || (follower.is_in_sync && follower.is_full && staying > self.in_sync_min) {
                follower.is_stuck = lags;
                proposal.leaving.push(*node);
                staying -= 1;
            } else if follower.is_in_sync {
                next = next.into_iter().chain(deadline).min();
                have_epoch_start &= follower.reported.is_some() && end >= own.role_start;
            } else if let Some(since) = online.filter(|_| !follower.is_stuck && !follower.is_full && end >= complete) {
                follower.is_joining = true;
                proposal.joining.push(OnlineNode { node: *node, online_since: since });
            }
        }

        // An idle partition confirms nothing, so that the replicas that are away stay eligible.
        let in_sync = staying + proposal.joining.len();
        let is_change = !(proposal.leaving.is_empty() && proposal.joining.is_empty());
        let has_records = own.has_appends || own.high_watermark < own.log_end;
        let is_whole = in_sync > self.followers.len();
        let is_due = (self.is_unconfirmed || is_change) && (has_records || is_whole);
        let confirms = have_epoch_start && in_sync >= self.in_sync_min && is_due;
        proposal.confirmed = confirms.then_some(own.role_start);

        self.has_proposed = is_change || confirms;
        if self.has_proposed { (Some(proposal), None) } else { (None, next) }
    }
}

/// The proposals of a node's partitions that wait for the controller: at most one for each partition.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    waiting: Mutex<BTreeMap<PartitionId, InSyncChange>>,
    added: Notify,
}

impl Proposals {
    /// `epoch_start` is the tip of the log at [`Proposal::confirmed`].
    pub(crate) fn add(&self, partition: PartitionId, proposal: Proposal, epoch_start: Option<LogEnd>) {
        let Proposal { partition_epoch, leaving, joining, .. } = proposal;
        let joining = joining.into_iter().map(|online| (online.node, online.online_since)).collect();
        let change = InSyncChange { partition, partition_epoch, leaving, joining, epoch_start };
        self.waiting.lock().insert(partition, change);
        self.added.notify_one();
    }

    /// Waits for proposals, and takes as many as one command can have.
    pub(crate) async fn take(&self) -> Vec<InSyncChange> {
        loop {
            let changes: Vec<_> = {
                let mut waiting = self.waiting.lock();
                std::iter::from_fn(|| waiting.pop_first()).take(CHANGES_MAX).map(|(_, change)| change).collect()
            };
            if !changes.is_empty() {
                return changes;
            }
            self.added.notified().await;
        }
    }
}

#[cfg(test)]
mod tests;
