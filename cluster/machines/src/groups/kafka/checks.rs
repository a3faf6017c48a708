//! Looks up the member in a Kafka request, and checks whether it may commit or fetch offsets.

use tidegate_model::error::{CommitError, Error, MemberError};
use tidegate_types::{GroupId, MemberId, PartitionIndex, TopicId};
use tokio::time::Instant;

use crate::groups::all_groups::GroupCoordinator;
use crate::groups::barrier::Phase;
use crate::groups::kafka_calls::{KafkaMember, MemberProtocol};
use crate::groups::state::{Group, GroupSubscription, Ownership};

/// A group member that is a Kafka client and whose partitions are assigned by the coordinator.
pub(super) struct FoundMember<'g> {
    pub(super) id: MemberId,
    pub(super) group: &'g Group,
    pub(super) subscription: &'g GroupSubscription,
    pub(super) ownership: &'g Ownership,
}

impl FoundMember<'_> {
    fn stale(&self, is_transactional: bool) -> MemberError {
        let is_classic = self.subscription.protocol == MemberProtocol::Classic;
        if is_classic || is_transactional { MemberError::IllegalGeneration } else { MemberError::StaleEpoch }
    }
}

impl GroupCoordinator {
    /// Finds the Kafka member that a request names, without checking the epoch in the request. A member that has left
    /// temporarily counts as unknown.
    pub(super) fn find(&self, id: &GroupId, named: &KafkaMember) -> Result<FoundMember<'_>, MemberError> {
        let group = self.groups.get(id).ok_or_else(|| named.unknown())?;
        let id = named.id(|instance| group.holder(instance))?;
        let subscription = group.subscriptions.get(&id).filter(|subscription| !subscription.protocol.is_http());
        let ownership = group.ownerships.get(&id).filter(|ownership| !ownership.is_away());

        let (subscription, ownership) = subscription.zip(ownership).ok_or_else(|| named.unknown())?;
        Ok(FoundMember { id, group, subscription, ownership })
    }

    /// Checks that a Kafka client may commit offsets. In a classic group, the commit also counts as a heartbeat.
    ///
    /// # Errors
    /// [`Error::Member`]. [`CommitError::GroupNotFound`] if a non-transactional commit specifies a generation but the
    /// group does not exist.
    pub(crate) fn check_kafka_commit(
        &mut self,
        now: Instant,
        id: &GroupId,
        named: &KafkaMember,
        is_transactional: bool,
        partitions: impl IntoIterator<Item = (TopicId, PartitionIndex)> + Clone,
    ) -> Result<(), Error> {
        // Kafka lets a client commit any partition, but an HTTP member relies on nobody else committing its partitions.
        let has_http_owner = self.groups.get(id).is_some_and(|group| {
            let mut owners = partitions.clone().into_iter().filter_map(|(topic, index)| group.owner(topic, index));
            owners.any(|owner| group.is_http(owner))
        });
        // Producers from before KIP-447 do not name their consumer.
        let is_old_producer = is_transactional && named.is_outsider();
        match self.groups.get(id).map(Group::member_count) {
            None | Some(0) if named.generation < 0 => return Ok(()),
            None if is_transactional => return Err(MemberError::IllegalGeneration.into()),
            None => return Err(CommitError::GroupNotFound(id.clone()).into()),
            Some(_) if is_old_producer && !has_http_owner => return Ok(()),
            Some(_) => {}
        }

        if let Some(barrier) = self.barrier(id) {
            barrier.hear(named, now)?;
            let is_early = barrier.phase == Phase::Completing && !is_transactional;
            return if is_early { Err(MemberError::Rebalancing.into()) } else { Ok(()) };
        }

        // KIP-1251: an older epoch is valid for the partitions that the member has owned since that epoch.
        let found = self.find(id, named)?;
        let Ownership { epoch, assigned_in, .. } = found.ownership;
        let is_kept = |at| assigned_in.get(&at).is_some_and(|since| (*since..*epoch).contains(&named.generation));
        if !has_http_owner && (named.generation == *epoch || partitions.into_iter().all(is_kept)) {
            return Ok(());
        }
        Err(found.stale(is_transactional).into())
    }

    /// Checks the member that asks for committed offsets, if the request names one.
    ///
    /// # Errors
    /// [`Error::Member`].
    pub(crate) fn check_kafka_fetch(&self, id: &GroupId, named: &KafkaMember) -> Result<(), Error> {
        if named.is_outsider() || self.groups.get(id).is_none_or(Group::is_classic) {
            return Ok(());
        }

        let found = self.find(id, named)?;
        if found.ownership.epoch == named.generation { Ok(()) } else { Err(found.stale(false).into()) }
    }
}
