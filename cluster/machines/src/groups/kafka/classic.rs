//! Connects classic groups to the coordinator: writes their records, checks their timeouts, and replies to their
//! waiting requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_model::error::{Error, MemberError};
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId, cluster_config};
use tokio::time::Instant;

use crate::groups::all_groups::{CHECK_INTERVAL, CallBatch, GroupCoordinator, STALL};
use crate::groups::barrier::{Barrier, Phase, Progress};
use crate::groups::kafka_calls::{ClassicJoin, ClassicSync, KafkaMember, KafkaReply};
use crate::groups::log_record::GroupRecord;
use crate::groups::owners::Growth;

/// The factor for estimating a classic group's memory. The group keeps each member twice, in the current state and in
/// the stored state.
const COPIES: usize = 2;

impl GroupCoordinator {
    pub(super) fn barrier(&mut self, id: &GroupId) -> Option<&mut Barrier> {
        self.groups.get_mut(id)?.barrier.as_deref_mut()
    }

    pub(super) fn join_barrier(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        member: MemberId,
        join: ClassicJoin,
        caller: Option<Principal>,
    ) -> Result<KafkaReply, Error> {
        let bytes = COPIES * self.barrier(id).unwrap_or(&mut Barrier::default()).check_join(&join)?;
        let delay = cluster_config::initial_rebalance_delay(self.image.config.as_ref());
        self.with_growth(batch, id, &Growth { caller, is_join: true, bytes }, |groups, batch| {
            // A new barrier is stored without its first member, which may never learn its id.
            if groups.barrier(id).is_none() {
                groups.change_barrier(batch, id, |_, _| {});
            }
            Ok(groups.change_barrier(batch, id, |barrier, progress| barrier.join(join, member, delay, progress)))
        })
    }

    pub(super) fn sync_barrier(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        sync: ClassicSync,
        caller: Option<Principal>,
    ) -> Result<KafkaReply, Error> {
        let (member, more) = self.barrier(id).ok_or_else(|| sync.member.unknown())?.check_sync(&sync, batch.now)?;
        self.with_growth(batch, id, &Growth { caller, is_join: false, bytes: COPIES * more }, |groups, batch| {
            Ok(groups.change_barrier(batch, id, |barrier, progress| barrier.sync(member, sync, progress)))
        })
    }

    pub(super) fn heartbeat_barrier(
        &mut self,
        now: Instant,
        id: &GroupId,
        named: &KafkaMember,
    ) -> Result<KafkaReply, MemberError> {
        let barrier = self.barrier(id).ok_or_else(|| named.unknown())?;
        barrier.hear(named, now)?;
        if barrier.phase == Phase::Preparing { Err(MemberError::Rebalancing) } else { Ok(KafkaReply::Done) }
    }

    /// Removes a member from a classic group. Returns whether the member existed.
    pub(crate) fn leave_barrier(&mut self, batch: &mut CallBatch, id: &GroupId, member: &MemberId) -> bool {
        let is_known = self.barrier(id).is_some_and(|barrier| barrier.knows(member));
        if is_known {
            self.change_barrier(batch, id, |barrier, progress| barrier.leave(member, progress));
        }
        is_known
    }

    /// Runs `decide` on a classic group's rebalance state, which is created if the group has none. Returns a deferred
    /// reply if the request must wait for other members, and `Done` if not.
    pub(super) fn change_barrier(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        decide: impl FnOnce(&mut Barrier, &mut Progress),
    ) -> KafkaReply {
        let mut progress = Progress::at(batch.now);
        let next_check = self.change(id, batch, |change| {
            let epoch = change.group.epoch;
            let barrier = change.group.barrier.get_or_insert_with(|| {
                progress.must_store = true;
                Barrier::preparing(String::new(), epoch.unwrap_or(0), BTreeMap::new(), progress.now).into()
            });
            decide(barrier, &mut progress);

            let next_check = barrier.next_check();
            let value = Some(barrier.generation);
            if value != epoch {
                change.emit(GroupRecord::Epoch { value, owner: change.group.principal.clone() });
            }
            next_check
        });
        self.next_barrier_check = self.next_barrier_check.into_iter().chain(next_check).min();
        if progress.must_store {
            self.store_barrier(batch, id);
        }

        let reply = progress.waits.map_or(KafkaReply::Done, |member| self.waiting.add(id, member));
        for (member, reply) in progress.replies {
            self.waiting.decide(id, member, reply);
        }
        reply
    }

    fn store_barrier(&mut self, batch: &mut CallBatch, id: &GroupId) {
        let image = Arc::clone(&self.image);
        let wall = batch.wall;
        self.change(id, batch, |change| {
            change.emit(GroupRecord::Barrier(change.group.barrier.as_ref().map(|it| it.stored(wall).into())));
            change.follow_members(&image, wall);
        });
    }

    /// Rebuilds the groups that use Kafka's classic rebalance protocol, after the log has been replayed. A group whose
    /// conversion to server-side assignment was interrupted stays classic.
    pub(crate) fn begin_barriers(&mut self, batch: &mut CallBatch) {
        let classic = self.groups.iter().filter_map(|(id, group)| {
            Some((id.clone(), Barrier::load(group.generation.as_ref()?, group.epoch.unwrap_or(0), batch.now)))
        });
        for (id, barrier) in classic.collect::<Vec<_>>() {
            self.next_barrier_check = self.next_barrier_check.into_iter().chain(barrier.next_check()).min();
            self.change(&id, batch, |change| {
                change.group.barrier = Some(barrier.into());
                change.remove_all();
            });
        }
    }

    pub(crate) fn expire_barriers(&mut self, batch: &mut CallBatch) {
        let now = batch.now;
        let Some(check) = self.next_barrier_check.filter(|at| *at <= now) else { return };

        let mut due = Vec::new();
        for (id, group) in &mut self.groups {
            let Some(barrier) = &mut group.barrier else { continue };
            if now - check > STALL {
                barrier.postpone(now - check, now);
            } else if barrier.next_check().is_some_and(|at| at <= now) {
                due.push(id.clone());
            }
        }
        for group in due {
            let _span = tracing::info_span!("barrier", %group).entered();
            self.change_barrier(batch, &group, Barrier::expire);
        }

        let earliest = self.groups.values().filter_map(|group| group.barrier.as_ref()?.next_check()).min();
        self.next_barrier_check = earliest.map(|at| at.max(now + CHECK_INTERVAL));
    }
}
