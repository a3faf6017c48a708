//! Tracks each follower's progress on the leader, and decides which followers belong in the in-sync replicas.
//!
//! The leader proposes a change, and the controller applies it. Until the metadata shows a new partition epoch, the
//! high watermark waits for both leaving and joining followers, because the controller could elect either.
//!
//! After an election, and after the controller has removed a replica, the leader confirms the remaining in-sync
//! replicas before it acknowledges anything. The metadata therefore records which replicas were in sync when the
//! partition last accepted writes.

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

/// The maximum number of in-sync replica changes in one metadata command.
const CHANGES_MAX: usize = 2_000;

/// The inputs for deciding which followers leave or join the in-sync replicas. Unused if there are no followers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InSyncContext<'a> {
    pub(crate) now: fn() -> Instant,
    pub(crate) metadata: &'a watch::Receiver<VersionedImage>,
}

/// A change of the in-sync replicas that the leader asks the controller to make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Proposal {
    partition_epoch: u32,
    leaving: Vec<NodeId>,
    joining: Vec<OnlineNode>,
    /// The leader's log end offset at its election. This field is set if the proposal confirms to the controller that
    /// all remaining in-sync replicas have reached this offset.
    pub(crate) confirmed: Option<Offset>,
}

/// The offsets of the leader's log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnOffsets {
    pub(crate) high_watermark: Offset,
    /// The log end offset at the start of the current leader epoch.
    pub(crate) role_start: Offset,
    pub(crate) log_end: Offset,
    /// Whether appends wait to be written.
    pub(crate) has_appends: bool,
}

/// A leader's summary of its followers' replication progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FollowerOffsets {
    /// The smallest log end among the followers.
    pub(crate) slowest_end: Offset,
    /// The offset before which every follower that could be elected leader has deleted its records.
    pub(crate) log_start: u64,
    /// The version of the partition's replica set and in-sync replicas that the leader last saw in the metadata.
    pub(crate) partition_epoch: u32,
}

#[derive(Debug, Clone, Copy, Default)]
struct FollowerState {
    is_in_sync: bool,
    /// Whether a pending proposal adds this follower to the in-sync replicas.
    is_joining: bool,
    /// The id of the running reassignment that added this follower ([`Assignment::added_by`]). A report without this id
    /// may come from an earlier replica on the same node, whose log has since been deleted.
    added_by: Option<u64>,
    reported: Option<LastReport>,
    /// Whether the follower has made no progress since the leader proposed removing it from the ISR for lagging. While
    /// this is set, the follower cannot rejoin. Without this flag, a stalled follower would appear to have caught up if
    /// the high watermark has not moved either.
    is_stuck: bool,
    /// Whether the follower's disk is full.
    is_full: bool,
    /// The follower has deleted the records before this offset.
    log_start: u64,
    behind: Option<CatchUpTarget>,
}

/// The log start offset and log end offset that the leader had at an earlier time. A follower must reach both to count
/// as caught up to that time.
#[derive(Debug, Clone, Copy)]
struct CatchUpTarget {
    log_start: u64,
    log_end: Offset,
    since: Instant,
}

/// The progress that a follower reported with its latest fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastReport {
    ends: LogEnds,
    /// The index of the metadata entry that last put the follower's node online, as of this report. If the node has
    /// been fenced since, the report cannot make the follower join the in-sync replicas.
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

/// Tracks the followers' progress during one leader epoch, to decide which of them are in sync.
#[derive(Debug, Default)]
pub(crate) struct InSync {
    followers: BTreeMap<NodeId, FollowerState>,
    in_sync_min: usize,
    partition_epoch: u32,
    is_unconfirmed: bool,
    /// Whether the partition is still being moved although all of its targets are in sync. That happens when the only
    /// target joins the in-sync replicas by being elected. The controller finishes such a move when it receives the
    /// leader's next proposal, so that a leader that must resign does so while the other replicas still exist.
    is_move_ready: bool,
    /// Whether the leader has already proposed a change of the in-sync replicas in this partition epoch.
    has_proposed: bool,
    /// The start of the leader's log.
    pub(crate) log_start: u64,
}

impl InSync {
    /// Updates the replica set from the metadata.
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

        let is_in_sync = |node| self.followers.get(node).is_none_or(|follower| follower.is_in_sync);
        self.is_move_ready = assignment.moving.as_ref().is_some_and(|moving| moving.target.iter().all(is_in_sync));
    }

    /// Records the log ends that a follower has reported. Reports from nodes that are not replicas are ignored.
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

    /// Summarizes the followers' offsets. A follower that has not reported yet is assumed to end at `role_start`.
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

    /// The followers that the high watermark waits for: those that are in sync or are being added to the ISR.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.electable().map(|(node, _)| *node)
    }

    /// The followers that the controller may elect: those that are in sync or are being added to the ISR.
    fn electable(&self) -> impl Iterator<Item = (&NodeId, &FollowerState)> {
        self.followers.iter().filter(|(_, follower)| follower.is_in_sync || follower.is_joining)
    }

    pub(crate) fn has_any(&self) -> bool {
        !self.followers.is_empty()
    }

    /// The actual and the required number of in-sync replicas, if there are too few.
    pub(crate) fn shortage(&self) -> Option<(usize, usize)> {
        let in_sync = 1 + self.followers.values().filter(|follower| follower.is_in_sync).count();
        (in_sync < self.in_sync_min).then_some((in_sync, self.in_sync_min))
    }

    /// Whether the high watermark cannot advance. It stops while too few replicas are in sync. It also stops after an
    /// election or an ISR shrink, until the leader has confirmed its ISR to the controller.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_unconfirmed || self.shortage().is_some()
    }

    /// The offset below which the leader and all in-sync or joining followers have every record. `None` if too few
    /// replicas are in sync, or the leader has yet to confirm them to the controller.
    pub(crate) fn replicated(&self, own: LogEnds, durability: Durability) -> Option<Offset> {
        let ends = self.electable().map(|(_, follower)| follower.end(durability));
        (!self.is_blocked()).then(|| ends.fold(counted(own, durability), Offset::min))
    }

    /// Decides which followers leave or join the in-sync replicas, and returns when the next check is due.
    ///
    /// A follower leaves if its log start or end offset lags the leader's by more than `replica.lag.time.max.ms`, or
    /// if appends have waited that long for its first report. A follower with a full disk leaves immediately if
    /// `min.insync.replicas` is met without it.
    ///
    /// A follower joins if it is online, has all acknowledged records, and has disk space. If it was removed for
    /// lagging, it must also have made progress since.
    pub(crate) fn review(
        &mut self,
        review: InSyncContext<'_>,
        durability: Durability,
        own: OwnOffsets,
    ) -> (Option<Proposal>, Option<Instant>) {
        if (self.followers.is_empty() && !self.is_move_ready) || self.has_proposed {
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
            let delays_appends = self.is_unconfirmed && own.has_appends && follower.reported.is_none();
            let lacks = |behind: &CatchUpTarget| {
                delays_appends || follower.log_start < behind.log_start || end < behind.log_end
            };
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

        self.has_proposed = is_change || confirms || self.is_move_ready;
        if self.has_proposed { (Some(proposal), None) } else { (None, next) }
    }
}

/// The changes of in-sync replicas that this node has yet to send to the controller, at most one per partition.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    waiting: Mutex<BTreeMap<PartitionId, InSyncChange>>,
    added: Notify,
}

impl Proposals {
    /// Queues a change of the in-sync replicas for the controller. `epoch_start` is where the leader's log ended when
    /// it was elected; see [`Proposal::confirmed`].
    pub(crate) fn add(&self, partition: PartitionId, proposal: Proposal, epoch_start: Option<LogEnd>) {
        let Proposal { partition_epoch, leaving, joining, .. } = proposal;
        let joining = joining.into_iter().map(|online| (online.node, online.online_since)).collect();
        let change = InSyncChange { partition, partition_epoch, leaving, joining, epoch_start };
        self.waiting.lock().insert(partition, change);
        self.added.notify_one();
    }

    /// Waits for queued changes of in-sync replicas, and takes as many as fit into one metadata command.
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
