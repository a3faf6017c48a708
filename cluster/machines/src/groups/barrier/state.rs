//! The state of a barrier.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::MemberError;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::{MemberId, Timestamp, TopicId};
use tokio::time::Instant;

use super::consumer_protocol::ConsumerSubscription;
use crate::groups::kafka_calls::{
    CLASSIC_MEMBER_BYTES, CONSUMER, ClassicMember, ClassicProtocol, GenerationMember, KafkaMember, KafkaResult,
};

/// The bytes of all members of a barrier. They are one record, and one answer to the leader.
const BYTES_MAX: usize = 8 << 20;

/// What the log has of a barrier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    pub protocol_type: String,
    /// If it is below the group's epoch, a rebalance is under way.
    pub number: i32,
    pub protocol: Option<String>,
    pub leader: Option<MemberId>,
    pub(crate) stored_at: Timestamp,
    pub members: Vec<GenerationMember>,
}

impl Generation {
    pub fn bytes(&self) -> usize {
        self.members.iter().map(|stored| stored.member.bytes() + stored.assignment.len()).sum()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Empty,
    /// The members have to join again.
    Preparing,
    /// The leader has to assign.
    Completing,
    Stable,
}

/// How far a member is in a rebalance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its join waits.
    Joining,
    /// It has to ask for its assignment.
    Joined,
    /// It waits for its assignment.
    Syncing,
    Synced,
}

/// A member of a barrier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Participant {
    pub member: ClassicMember,
    /// Its last assignment, also during a rebalance.
    pub assignment: Bytes,
    /// The oldest generation that it may know; `None` before its first one.
    pub generation: Option<i32>,
    pub(super) stage: Stage,
    pub(super) heard_at: Instant,
}

impl Participant {
    pub(crate) fn new(member: ClassicMember, assignment: Bytes, generation: Option<i32>, now: Instant) -> Self {
        Self { member, assignment, generation, stage: Stage::Synced, heard_at: now }
    }

    /// When its session ends. A member cannot send heartbeats while its request waits.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let is_waiting = matches!(self.stage, Stage::Joining | Stage::Syncing);
        (!is_waiting).then(|| self.heard_at + millis(self.member.session_timeout_ms))
    }
}

/// The first rebalance of a group waits for members that start at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct InitialDelay {
    pub(super) delay: Duration,
    pub(super) latest: Instant,
    /// Whether a member has come during the present delay.
    pub(super) has_grown: bool,
}

/// The members of a classic group, and their rebalance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Barrier {
    pub protocol_type: String,
    pub generation: i32,
    pub protocol: Option<String>,
    pub(crate) phase: Phase,
    pub members: BTreeMap<MemberId, Participant>,
    pub(super) leader: Option<MemberId>,
    /// Ids that clients have got and not used yet, each with its end.
    pub(super) offers: BTreeMap<MemberId, Instant>,
    /// The time by which the members have to join, or to ask for their assignments.
    pub(super) deadline: Option<Instant>,
    pub(super) initial_delay: Option<InitialDelay>,
}

/// The time of a decision, and what follows from it.
#[derive(Debug)]
pub(crate) struct Progress {
    pub now: Instant,
    /// The member whose request begins to wait.
    pub waits: Option<MemberId>,
    /// Replies to requests that wait, which may include that one.
    pub replies: Vec<(MemberId, KafkaResult)>,
    /// Whether the barrier has to be stored before they leave.
    pub(crate) must_store: bool,
}

impl Progress {
    pub(crate) fn at(now: Instant) -> Self {
        Self { now, waits: None, replies: Vec::new(), must_store: false }
    }
}

impl Barrier {
    /// Goes on from the log, in which the group has this epoch.
    pub(crate) fn load(stored: &Generation, epoch: i32, now: Instant) -> Self {
        let participant = |GenerationMember { id, member, assignment }| {
            (id, Participant::new(member, assignment, Some(stored.number), now))
        };
        let members = stored.members.iter().cloned().map(participant).collect();

        let mut barrier = Self::preparing(stored.protocol_type.clone(), epoch.max(stored.number), members, now);
        barrier.leader.clone_from(&stored.leader);
        if barrier.phase == Phase::Preparing && epoch == stored.number {
            barrier.phase = Phase::Stable;
            barrier.deadline = None;
        }
        barrier
    }

    /// A barrier whose members, if it has any, have to join again.
    pub(crate) fn preparing(
        protocol_type: String,
        generation: i32,
        members: BTreeMap<MemberId, Participant>,
        now: Instant,
    ) -> Self {
        let mut barrier = Self { protocol_type, generation, members, ..Self::default() };
        if !barrier.members.is_empty() {
            barrier.phase = Phase::Preparing;
            barrier.protocol = barrier.vote();
            barrier.deadline = Some(now + barrier.rebalance_timeout());
        }
        barrier
    }

    /// What to store.
    pub(crate) fn stored(&self, stored_at: Timestamp) -> Generation {
        let is_rebalancing = matches!(self.phase, Phase::Preparing | Phase::Completing);
        Generation {
            protocol_type: self.protocol_type.clone(),
            number: self.generation - i32::from(is_rebalancing),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            stored_at,
            members: self.generation_members(),
        }
    }

    /// The members, with no protocol but the chosen one.
    pub(crate) fn generation_members(&self) -> Vec<GenerationMember> {
        let one = |(id, participant): (&MemberId, &Participant)| {
            let protocols = Vec::from_iter(self.protocol_of(participant).cloned());
            let member = ClassicMember { protocols, ..participant.member.clone() };
            GenerationMember { id: id.clone(), member, assignment: participant.assignment.clone() }
        };
        self.members.iter().map(one).collect()
    }

    /// The chosen protocol of a member, or else its preferred one.
    pub(crate) fn protocol_of<'p>(&self, participant: &'p Participant) -> Option<&'p ClassicProtocol> {
        let chosen = self.protocol.as_ref().and_then(|name| participant.member.protocol(name));
        chosen.or(participant.member.protocols.first())
    }

    /// What a member reads; `None` if it is no consumer.
    pub(crate) fn subscription_of(
        &self,
        participant: &Participant,
        image: &MetadataImage,
    ) -> Option<ConsumerSubscription> {
        let protocol = self.protocol_of(participant).filter(|_| self.protocol_type == CONSUMER)?;
        ConsumerSubscription::decode(&protocol.metadata, image).ok()
    }

    /// The topics that the members read; `None` if that is unknown.
    pub(crate) fn topics(&self, image: &MetadataImage) -> Option<HashSet<TopicId>> {
        let mut topics = HashSet::new();
        for participant in self.members.values() {
            let names = self.subscription_of(participant, image)?.topics;
            topics.extend(names.iter().filter_map(|name| image.topic(name.as_str())).map(|topic| topic.id));
        }
        Some(topics)
    }

    /// Of the protocols that all members have, the one that most of them prefer.
    pub(super) fn vote(&self) -> Option<String> {
        let members = || self.members.values().map(|participant| &participant.member);
        let names = members().next()?.protocols.iter().map(|protocol| protocol.name.as_str());
        let common: Vec<_> = names.filter(|name| members().all(|member| member.protocol(name).is_some())).collect();

        let mut votes = BTreeMap::<&str, usize>::new();
        for member in members() {
            let preferred = member.protocols.iter().find(|protocol| common.contains(&protocol.name.as_str()))?;
            *votes.entry(&preferred.name).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name.to_owned())
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        millis(self.members.values().map(|participant| participant.member.rebalance_timeout_ms).max().unwrap_or(0))
    }

    /// The static member with this instance id.
    pub(crate) fn holder(&self, instance_id: &str) -> Option<&MemberId> {
        let mut members = self.members.iter();
        members.find(|(_, it)| it.member.instance_id.as_deref() == Some(instance_id)).map(|(id, _)| id)
    }

    /// Checks the names and the generation of a request, and renews the member's session.
    pub(crate) fn hear(&mut self, named: &KafkaMember, now: Instant) -> Result<MemberId, MemberError> {
        let id = named.id(|instance| self.holder(instance))?;
        let participant = self.members.get_mut(&id).ok_or_else(|| named.unknown())?;
        if !participant.generation.is_some_and(|oldest| (oldest..=self.generation).contains(&named.generation)) {
            return Err(MemberError::IllegalGeneration);
        }

        participant.heard_at = now;
        Ok(id)
    }

    /// About its memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let members = self.members.values().map(|it| it.member.bytes() + it.assignment.len());
        members.sum::<usize>() + self.offers.len() * CLASSIC_MEMBER_BYTES
    }

    /// # Errors
    /// [`MemberError::GroupFull`] if it cannot take `more` bytes.
    pub(crate) fn check_room(&self, more: usize) -> Result<(), MemberError> {
        if self.bytes() + more <= BYTES_MAX { Ok(()) } else { Err(MemberError::GroupFull) }
    }

    /// When its next time limit ends.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        let sessions = self.members.values().filter_map(Participant::deadline);
        sessions.chain(self.offers.values().copied()).chain(self.deadline).min()
    }
}

/// A negative time counts as 0.
pub(crate) fn millis(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}
