//! Handles classic consumers in a group whose partitions the coordinator assigns. Such a group has no leader, and
//! members do not wait for each other.
//!
//! `JoinGroup` reports the partitions that the member owns, `SyncGroup` returns its assignment, and `Heartbeat` tells
//! the member when to rejoin. The member epoch serves as the generation.

use tidegate_model::error::{Error, MemberError};
use tidegate_model::security::principal::Principal;
use tidegate_types::{Assignor, GroupId, MemberId};
use tokio::time::Instant;

use super::checks::FoundMember;
use crate::groups::all_groups::{CallBatch, GroupCoordinator};
use crate::groups::barrier::consumer_protocol::{ConsumerAssignment, ConsumerSubscription};
use crate::groups::kafka_calls::{
    CONSUMER, ClassicJoin, ClassicJoined, ClassicMember, ClassicProtocol, ClassicSync, ClassicSynced, KafkaMember,
    KafkaReply, MemberProtocol,
};
use crate::groups::state::{Group, GroupSubscription};

impl ClassicProtocol {
    /// Whether the coordinator can take over partition assignment from this client-side assignor. This is possible if
    /// the assignor sends no user data. It is also possible for a standard assignor, which uses that data only to keep
    /// partitions with their previous owners.
    pub(super) fn is_replaceable(&self, has_user_data: bool) -> bool {
        !has_user_data || Assignor::from_name(&self.name).is_some()
    }
}

impl ClassicMember {
    pub(super) fn subscribed_to(&self, to: &ConsumerSubscription) -> GroupSubscription {
        GroupSubscription {
            instance_id: self.instance_id.clone(),
            rack: to.rack.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics: to.topics.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            max_poll_interval_ms: self.rebalance_timeout_ms,
            protocol: MemberProtocol::Classic,
            classic_protocols: self.protocols.clone(),
            ..GroupSubscription::default()
        }
    }
}

impl GroupSubscription {
    fn offers(&self, name: &str) -> bool {
        self.classic_protocols.iter().any(|protocol| protocol.name == name)
    }
}

impl Group {
    /// The first protocol in `join` that all other classic members support. The members need a common protocol if the
    /// group becomes classic again.
    fn common_protocol<'j>(&self, member: &MemberId, join: &'j ClassicJoin) -> Option<&'j ClassicProtocol> {
        let replaced = join.member.instance_id.as_ref().and_then(|instance| self.holder(instance)).unwrap_or(member);
        let others =
            self.subscriptions.iter().filter(|(id, it)| *id != replaced && it.protocol == MemberProtocol::Classic);
        join.member.protocols.iter().find(|protocol| others.clone().all(|(_, other)| other.offers(&protocol.name)))
    }
}

impl GroupCoordinator {
    pub(super) fn join_mixed(
        &mut self,
        batch: &mut CallBatch,
        id: &GroupId,
        member: MemberId,
        join: &ClassicJoin,
        caller: Option<Principal>,
    ) -> Result<KafkaReply, Error> {
        let protocol = self.groups.get(id).and_then(|group| group.common_protocol(&member, join));
        let protocol = protocol.filter(|_| join.protocol_type == CONSUMER).ok_or(MemberError::InconsistentProtocol)?;
        let wanted = ConsumerSubscription::decode(&protocol.metadata, &self.image).ok();
        let wanted = wanted.filter(|it| protocol.is_replaceable(it.has_user_data));
        let wanted = wanted.ok_or(MemberError::InconsistentProtocol)?;

        // Joins never wait here, so no member id is offered in advance. An unknown id therefore always belongs to a
        // member that the group has removed.
        let named = KafkaMember { member_id: member.to_string(), ..join.named() };
        let epoch = match self.find(id, &named) {
            Err(error) if !join.member_id.is_empty() => return Err(error.into()),
            found => found.ok().map(|found| found.ownership.epoch),
        };
        self.subscribe(batch, (id, &member), &join.member.subscribed_to(&wanted), epoch.is_none(), caller)?;
        if let Some(epoch) = epoch {
            self.change(id, batch, |change| change.report(&member, epoch, Some(&wanted.owned)));
        }

        let now = self.find(id, &named)?.ownership;
        let generation = now.epoch;
        self.renew(batch.now, id, &member, !now.revoking.is_empty());
        // A static member may have replaced the last member of another protocol.
        self.return_to_barrier(batch, id);

        Ok(KafkaReply::Joined(ClassicJoined {
            member,
            generation,
            protocol: protocol.name.clone(),
            leader: None,
            skips_assignment: false,
            members: Vec::new(),
        }))
    }

    pub(super) fn sync_mixed(
        &mut self,
        now: Instant,
        id: &GroupId,
        sync: ClassicSync,
    ) -> Result<KafkaReply, MemberError> {
        let FoundMember { id: member, subscription, ownership, .. } = self.find_classic(id, &sync.member)?;
        let has_type = sync.protocol_type.is_none_or(|name| name == CONSUMER);
        if !has_type || sync.protocol.as_ref().is_some_and(|name| !subscription.offers(name)) {
            return Err(MemberError::InconsistentProtocol);
        }

        let assignment = ConsumerAssignment::encode(&self.assigned_topics(&ownership.assigned));
        self.renew(now, id, &member, !ownership.revoking.is_empty());
        Ok(KafkaReply::Synced(ClassicSynced { protocol_type: CONSUMER.into(), protocol: sync.protocol, assignment }))
    }

    pub(super) fn heartbeat_mixed(
        &mut self,
        now: Instant,
        id: &GroupId,
        named: &KafkaMember,
    ) -> Result<KafkaReply, MemberError> {
        let FoundMember { id: member, group, ownership, .. } = self.find_classic(id, named)?;
        // If the group becomes classic again, sticky assignors distrust the partitions claimed by a member with an old
        // generation.
        let is_behind = named.generation != group.target_epoch;
        let must_join = is_behind || !ownership.revoking.is_empty() || group.has_news(&member);

        self.renew(now, id, &member, must_join);
        if must_join { Err(MemberError::Rebalancing) } else { Ok(KafkaReply::Done) }
    }

    fn find_classic(&self, id: &GroupId, named: &KafkaMember) -> Result<FoundMember<'_>, MemberError> {
        match self.find(id, named)? {
            found if found.subscription.protocol != MemberProtocol::Classic => Err(named.unknown()),
            found if !found.ownership.accepts(named.generation) => Err(MemberError::IllegalGeneration),
            found => Ok(found),
        }
    }
}
