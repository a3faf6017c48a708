//! Converts a group between client-side assignment (a classic group) and assignment by the coordinator. Classic members
//! keep their partitions.
//!
//! The classic group's record is written first and deleted last, so that record still exists if the log ends in the
//! middle of a conversion.

use std::collections::{BTreeMap, HashSet};

use tidegate_model::error::MemberError;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::{GroupId, MemberId};

use crate::groups::all_groups::{CallBatch, GroupCoordinator};
use crate::groups::assignor::Assignment;
use crate::groups::barrier::consumer_protocol::ConsumerAssignment;
use crate::groups::barrier::{Barrier, Participant};
use crate::groups::kafka_calls::{CONSUMER, ClassicMember, MemberProtocol};
use crate::groups::state::{GroupRecord, GroupSubscription, Ownership, partitions};

/// A classic member, converted to the form that is used when the coordinator assigns partitions.
struct Converted {
    member: MemberId,
    subscription: GroupSubscription,
    ownership: Ownership,
}

impl GroupCoordinator {
    /// If the group is classic, converts it to assignment by the coordinator. Called before a member of another
    /// protocol joins.
    ///
    /// # Errors
    /// [`MemberError::AssignedByClients`]. Nothing was changed.
    pub(crate) fn end_barrier(&mut self, batch: &mut CallBatch, id: &GroupId) -> Result<(), MemberError> {
        let Some(barrier) = self.groups.get(id).and_then(|group| group.barrier.as_ref()) else { return Ok(()) };
        let converted = convert(barrier, &self.image).ok_or(MemberError::AssignedByClients)?;
        for member in barrier.members.keys() {
            self.waiting.decide(id, member.clone(), Err(MemberError::Rebalancing));
        }

        let members: Vec<_> = converted.iter().map(|converted| converted.member.clone()).collect();
        self.change(id, batch, |change| {
            for Converted { member, subscription, ownership } in converted {
                change.emit(GroupRecord::Subscription { member: member.clone(), value: Some(subscription) });
                change.emit(GroupRecord::Target { member: member.clone(), value: Some(ownership.assigned.clone()) });
                change.emit(GroupRecord::Ownership { member, value: Some(ownership) });
            }
            change.emit(GroupRecord::Barrier(None));
        });
        for member in members {
            self.renew(batch.now, id, &member, false);
        }
        Ok(())
    }

    /// Converts the group back to a classic group if all its members are classic and fit into one record.
    pub(crate) fn return_to_barrier(&mut self, batch: &mut CallBatch, id: &GroupId) {
        let Some(group) = self.groups.get(id).filter(|group| !group.subscriptions.is_empty()) else { return };
        if group.subscriptions.values().any(|subscription| subscription.protocol != MemberProtocol::Classic) {
            return;
        }

        let mut members = BTreeMap::new();
        for (member, subscription) in &group.subscriptions {
            let Some(ownership) = group.ownerships.get(member).filter(|it| !it.is_away()) else { continue };
            let assignment = ConsumerAssignment::encode(&self.assigned_topics(&ownership.assigned));
            let participant = Participant::new(classic(subscription), assignment, Some(ownership.epoch), batch.now);
            members.insert(member.clone(), participant);
        }

        let next = Barrier::preparing(CONSUMER.to_owned(), group.epoch.unwrap_or(0), members, batch.now);
        if next.check_room(0).is_ok() {
            self.change_barrier(batch, id, |barrier, _| *barrier = next);
            self.change(id, batch, |change| change.remove_all());
        }
    }
}

/// Converts a classic group's members for server-side assignment. Members that have never completed a join are skipped.
/// Returns `None` in these cases:
///
/// - A subscription or an assignment cannot be decoded.
/// - Two members have the same partition.
/// - The clients use an assignor that the coordinator cannot replace.
fn convert(barrier: &Barrier, image: &MetadataImage) -> Option<Vec<Converted>> {
    let mut converted = Vec::new();
    let mut taken = HashSet::new();
    for (member, participant) in &barrier.members {
        let wanted = barrier.subscription_of(participant, image)?;
        let given = ConsumerAssignment::decode(&participant.assignment, image).ok()?;
        let has_user_data = wanted.has_user_data || given.has_user_data;
        let is_exclusive = partitions(&given.partitions).all(|partition| taken.insert(partition));
        if !is_exclusive || !barrier.protocol_of(participant)?.is_replaceable(has_user_data) {
            return None;
        }

        let Some(epoch) = participant.generation else { continue };
        let subscription = participant.member.subscribed_to(&wanted);
        let mut assigned = given.partitions;
        let mut revoking = wanted.owned;

        // Only subscribed topics have been authorized. Assigning other topics would reveal which partitions exist.
        let subscribed =
            HashSet::<_>::from_iter(wanted.topics.iter().filter_map(|name| Some(image.topic(name.as_str())?.id)));
        for (topic, indexes) in assigned.extract_if(.., |topic, _| !subscribed.contains(topic)) {
            indexes.iter().for_each(|index| _ = taken.remove(&(topic, *index)));
            revoking.entry(topic).or_default().extend(indexes);
        }

        let ownership = Ownership { epoch, previous_epoch: epoch, assigned, revoking, ..Ownership::default() };
        converted.push(Converted { member: member.clone(), subscription, ownership });
    }

    // In a cooperative rebalance, a member still uses the partitions that the leader has given to nobody.
    for Converted { ownership, .. } in &mut converted {
        let mut revoking = Assignment::new();
        for (topic, partition) in partitions(&ownership.revoking).filter(|partition| taken.insert(*partition)) {
            revoking.entry(topic).or_default().insert(partition);
        }
        ownership.revocation = if revoking.is_empty() { 0 } else { barrier.generation };
        ownership.revoking = revoking;
        ownership.note_epochs();
        // The member may know any generation up to this one.
        ownership.epoch = barrier.generation;
    }
    Some(converted)
}

fn classic(subscription: &GroupSubscription) -> ClassicMember {
    ClassicMember {
        instance_id: subscription.instance_id.clone(),
        client_id: subscription.client_id.clone(),
        client_host: subscription.client_host.clone(),
        rebalance_timeout_ms: subscription.rebalance_timeout_ms,
        session_timeout_ms: subscription.session_timeout_ms,
        protocols: subscription.classic_protocols.clone(),
    }
}
