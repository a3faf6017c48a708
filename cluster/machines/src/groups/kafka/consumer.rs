//! Handles members that use Kafka's consumer protocol (KIP-848). They confirm a revocation by listing the partitions
//! that they still own.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, MemberError};
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId};

use crate::groups::all_groups::{CallBatch, GroupCoordinator};
use crate::groups::assignor::Assignment;
use crate::groups::kafka_calls::{ConsumerHeartbeat, ConsumerState, KafkaMember, MemberProtocol};
use crate::groups::membership::{GroupChange, MemberEpoch};
use crate::groups::owners::Growth;
use crate::groups::state::{GroupSubscription, has, partitions};

/// The maximum size of one member whose partitions are assigned by the coordinator.
const MEMBER_BYTES_MAX: usize = 4 << 20;

impl GroupCoordinator {
    pub(super) fn consumer_heartbeat(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        mut beat: ConsumerHeartbeat,
        caller: Option<Principal>,
    ) -> Result<ConsumerState, Error> {
        let named = beat.member.clone();
        if named.generation < ConsumerHeartbeat::JOIN {
            self.leave_consumer(batch, id, &named)?;
            return Ok(ConsumerState { epoch: named.generation, heartbeat_interval: Duration::ZERO, assignment: None });
        }

        let member = MemberId::new(&named.member_id).map_err(|_| MemberError::Unnamed)?;
        let is_new = named.generation == ConsumerHeartbeat::JOIN;
        let (before, had) = if is_new { Default::default() } else { self.check_consumer(id, &named)? };
        let is_full = beat.is_full();
        let owned = beat.owned.take().map(|owned| {
            let internal =
                |(public, partitions)| (self.image.topic_by_id(public).map_or(public, |it| it.id), partitions);
            owned.into_iter().map(internal).collect()
        });

        let config = self.image.group_config(id);
        self.subscribe(batch, (id, &member), &updated(before, beat, config.session_timeout), is_new, caller)?;
        if !is_new {
            self.change(id, batch, |change| change.report(&member, named.generation, owned.as_ref()));
        }

        let now = self.find(id, &named)?.ownership;
        let has_news = is_full || now.epoch != named.generation || now.assigned != had;
        let state = ConsumerState {
            epoch: now.epoch,
            heartbeat_interval: config.heartbeat_interval,
            assignment: has_news.then(|| self.assigned_topics(&now.assigned)),
        };
        self.renew(batch.now, id, &member, !now.revoking.is_empty());
        Ok(state)
    }

    /// Checks the member epoch in a `ConsumerGroupHeartbeat`. Returns the member's subscription and partitions.
    fn check_consumer(
        &self,
        id: &GroupId,
        named: &KafkaMember,
    ) -> Result<(GroupSubscription, Assignment), MemberError> {
        let found = self.find(id, named)?;
        if found.subscription.protocol != MemberProtocol::Consumer {
            return Err(named.unknown());
        }
        found.group.check(&found.id, MemberEpoch { epoch: named.generation, revocation: 0 })?;
        Ok((found.subscription.clone(), found.ownership.assigned.clone()))
    }

    fn leave_consumer(&mut self, batch: &mut CallBatch, id: &GroupId, named: &KafkaMember) -> Result<(), MemberError> {
        let group = self.groups.get(id).ok_or_else(|| named.unknown())?;
        let member = named.id(|instance| group.holder(instance))?;
        let keeps_partitions = named.generation == ConsumerHeartbeat::STATIC_LEAVE;

        let was_there =
            if keeps_partitions { self.mark_away(batch, id, &member) } else { self.leave(batch, id, &member) };
        if was_there { Ok(()) } else { Err(named.unknown()) }
    }

    /// Stores a Kafka client's subscription. `is_new` means that the member has just joined and owns no partitions.
    pub(super) fn subscribe(
        &mut self,
        batch: &mut CallBatch,
        (id, member): (&GroupId, &MemberId),
        subscription: &GroupSubscription,
        is_new: bool,
        caller: Option<Principal>,
    ) -> Result<(), Error> {
        let before = self.groups.get(id).and_then(|group| group.subscriptions.get(member));
        if !is_new && before == Some(subscription) {
            return Ok(());
        }
        if subscription.bytes() > MEMBER_BYTES_MAX {
            return Err(MemberError::GroupFull.into());
        }

        // Different topics may add partitions, so changing them requires the group's owner to be below its limit.
        let is_same =
            before.is_some_and(|it| it.topics == subscription.topics && it.topic_regex == subscription.topic_regex);
        let bytes = subscription.bytes().saturating_sub(before.map_or(0, GroupSubscription::bytes));
        let growth = Growth { caller, is_join: true, bytes: bytes.max(usize::from(!is_same)) };

        let image = Arc::clone(&self.image);
        let wall = batch.wall;
        self.with_growth(batch, id, &growth, |groups, batch| {
            groups.end_barrier(batch, id)?;
            groups.change(id, batch, |change| {
                if is_new {
                    change.join(member, subscription.clone(), &image)?;
                } else {
                    change.subscribe(member, subscription.clone(), &image)?;
                }
                change.follow_members(&image, wall);
                Ok(())
            })
        })
    }
}

impl GroupChange<'_> {
    /// Moves a member towards its target assignment. `epoch` and `owned` are the epoch and partitions that the member
    /// reported; `owned` is `None` if it sent no list.
    pub(super) fn report(&mut self, member: &MemberId, epoch: i32, owned: Option<&Assignment>) {
        self.reconcile(member, Some(MemberEpoch { epoch, revocation: 0 }));

        // The member may already have released the partitions of the next revocation too.
        while let Some(owned) = owned
            && let Some(now) = self.group.ownerships.get(member).filter(|now| !now.revoking.is_empty())
            && !partitions(&now.revoking).any(|(topic, partition)| has(owned, topic, partition))
        {
            self.release(member);
            self.reconcile(member, Some(MemberEpoch { epoch, revocation: 0 }));
        }
    }
}

/// Returns the subscription `before`, updated with the fields that the heartbeat sets.
fn updated(before: GroupSubscription, beat: ConsumerHeartbeat, session_timeout: Duration) -> GroupSubscription {
    let rebalance_timeout_ms = beat.rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms);
    GroupSubscription {
        instance_id: beat.member.instance_id.or(before.instance_id),
        rack: beat.rack.or(before.rack),
        client_id: beat.client_id,
        client_host: beat.client_host,
        topics: beat.topics.unwrap_or(before.topics),
        topic_regex: beat.topic_regex.or(before.topic_regex).filter(|pattern| !pattern.is_empty()),
        rebalance_timeout_ms,
        assignor: beat.assignor.unwrap_or(before.assignor),
        session_timeout_ms: i32::try_from(session_timeout.as_millis()).unwrap_or(i32::MAX),
        max_poll_interval_ms: rebalance_timeout_ms,
        protocol: MemberProtocol::Consumer,
        ..GroupSubscription::default()
    }
}
