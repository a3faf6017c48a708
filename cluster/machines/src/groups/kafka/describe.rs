//! Describes groups for Kafka's admin requests, and the members of classic groups for the HTTP API.

use bytes::Bytes;
use tidegate_types::{Assignor, GroupId, MemberId};

use crate::groups::admin::{GroupState, MemberDescription};
use crate::groups::all_groups::GroupCoordinator;
use crate::groups::assignor::Assignment;
use crate::groups::barrier::consumer_protocol::ConsumerAssignment;
use crate::groups::barrier::{Barrier, Participant, Phase};
use crate::groups::kafka_calls::{
    AssignedTopic, CONSUMER, ConsumerDescription, ConsumerHeartbeat, KafkaGroup, KafkaGroupDescription, KafkaMember,
};
use crate::groups::state::{Group, GroupSubscription};

impl GroupCoordinator {
    /// An assignment without the topics that were deleted.
    pub(crate) fn assigned_topics(&self, assignment: &Assignment) -> Vec<AssignedTopic> {
        let topics = assignment.iter().filter_map(|(id, partitions)| {
            let topic = self.image.topic(self.name(*id)?.as_str())?;
            Some(AssignedTopic { id: topic.public_id(), name: topic.name.clone(), partitions: partitions.clone() })
        });
        topics.collect()
    }

    pub(crate) fn list_for_kafka(&self) -> Vec<KafkaGroup> {
        self.groups.iter().map(|(id, group)| summary(id, group)).collect()
    }

    pub(super) fn describe_for_kafka(&self, id: &GroupId) -> Option<KafkaGroupDescription> {
        let group = self.groups.get(id)?;
        let stable = group.barrier.as_ref().filter(|barrier| barrier.phase == Phase::Stable);
        let mut classic_members = group.barrier.as_deref().map(Barrier::generation_members).unwrap_or_default();
        if stable.is_none() {
            for one in &mut classic_members {
                one.member.protocols.clear();
                one.assignment = Bytes::new();
            }
        }

        let assignor = match group.assignor() {
            _ if group.is_classic() => stable.and_then(|barrier| barrier.protocol.as_deref()).unwrap_or_default(),
            Assignor::Sticky | Assignor::CooperativeSticky => "uniform",
            other => other.name(),
        };
        let consumers = group.subscriptions.iter().map(|(member, to)| self.describe_consumer(group, member, to));
        Some(KafkaGroupDescription {
            summary: summary(id, group),
            epoch: group.epoch.unwrap_or(0),
            assignor: assignor.to_owned(),
            classic_members,
            consumers: consumers.collect(),
        })
    }

    fn describe_consumer(&self, group: &Group, id: &MemberId, to: &GroupSubscription) -> ConsumerDescription {
        let GroupSubscription { instance_id, rack, client_id, client_host, topics, topic_regex, .. } = to.clone();
        let ownership = group.ownerships.get(id).cloned().unwrap_or_default();
        let member = KafkaMember { member_id: id.to_string(), instance_id, generation: ownership.epoch };
        let topics = Some(topics);
        let stated =
            ConsumerHeartbeat { member, client_id, client_host, rack, topics, topic_regex, ..Default::default() };

        let target = group.targets.get(id).map(|target| self.assigned_topics(target)).unwrap_or_default();
        let assignment = if ownership.is_away() { target.clone() } else { self.assigned_topics(&ownership.assigned) };
        ConsumerDescription { stated, protocol: to.protocol, assignment, target }
    }

    /// Describes the members of a classic group. Only consumers have topics and partitions.
    pub(crate) fn describe_barrier(&self, barrier: &Barrier) -> Vec<MemberDescription> {
        let describe = |(member, participant): (&MemberId, &Participant)| {
            let wanted = barrier.subscription_of(participant, &self.image);
            let given =
                wanted.as_ref().and_then(|_| ConsumerAssignment::decode(&participant.assignment, &self.image).ok());
            MemberDescription {
                member: member.clone(),
                epoch: participant.generation.unwrap_or(0),
                subscription: participant.member.subscribed_to(&wanted.unwrap_or_default()),
                assignment: self.partition_names(&given.unwrap_or_default().partitions),
                revoking: Vec::new(),
                is_away: false,
                chosen_assignor: barrier.protocol_of(participant).map(|protocol| protocol.name.clone()),
            }
        };
        barrier.members.iter().map(describe).collect()
    }
}

fn summary(id: &GroupId, group: &Group) -> KafkaGroup {
    let state = match (group.state(), group.barrier.as_ref().map(|barrier| barrier.phase)) {
        (GroupState::Empty, _) => "Empty",
        (GroupState::Stable, _) => "Stable",
        (GroupState::Reconciling, None) => "Reconciling",
        (GroupState::Reconciling, Some(Phase::Completing)) => "CompletingRebalance",
        (GroupState::Reconciling, Some(_)) => "PreparingRebalance",
    };
    let protocol_type = match &group.barrier {
        Some(barrier) => barrier.protocol_type.as_str(),
        None if group.is_classic() => "",
        None => CONSUMER,
    };
    KafkaGroup { group: id.clone(), is_classic: group.is_classic(), state, protocol_type: protocol_type.to_owned() }
}
