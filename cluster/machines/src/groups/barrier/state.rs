//! The state of a classic group: its members, its rebalance phase, and the part that is stored in the log.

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

/// The maximum total size of a classic group's members. They must all fit into one record, and into one response to the
/// group leader.
const BYTES_MAX: usize = 8 << 20;

/// The part of a classic group's state that is stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Generation {
    pub protocol_type: String,
    /// The generation id. If it is below the group's epoch, a rebalance is in progress.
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
    /// A rebalance has started, and the group is waiting for each member's `JoinGroup`.
    Preparing,
    /// The group is waiting for its leader's assignment.
    Completing,
    Stable,
}

/// How far a member is in a rebalance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The member's `JoinGroup` is waiting for the other members.
    Joining,
    /// The member has yet to send its `SyncGroup`.
    Joined,
    /// The member's `SyncGroup` is waiting for the leader's assignment.
    Syncing,
    Synced,
}

/// A member of a classic group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Participant {
    pub member: ClassicMember,
    /// The member's last assignment, which is kept during a rebalance.
    pub assignment: Bytes,
    /// The oldest generation that the client may still be using; `None` until it has joined a generation.
    pub generation: Option<i32>,
    pub(super) stage: Stage,
    pub(super) heard_at: Instant,
}

impl Participant {
    pub(crate) fn new(member: ClassicMember, assignment: Bytes, generation: Option<i32>, now: Instant) -> Self {
        Self { member, assignment, generation, stage: Stage::Synced, heard_at: now }
    }

    /// When the member's session expires. `None` while its request is waiting, because it cannot send heartbeats then.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let is_waiting = matches!(self.stage, Stage::Joining | Stage::Syncing);
        (!is_waiting).then(|| self.heard_at + millis(self.member.session_timeout_ms))
    }
}

/// The initial rebalance delay, during which a group waits for members that start at about the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct InitialDelay {
    pub(super) delay: Duration,
    pub(super) latest: Instant,
    /// Whether a member has joined during the current delay.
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
    /// The member ids that were returned with `MEMBER_ID_REQUIRED`, each with its expiry time. Their clients have not
    /// rejoined yet.
    pub(super) offers: BTreeMap<MemberId, Instant>,
    /// When the current rebalance phase times out: members must send their `JoinGroup` or `SyncGroup` by then.
    pub(super) deadline: Option<Instant>,
    pub(super) initial_delay: Option<InitialDelay>,
}

/// The current time and the outputs of one operation on a classic group.
#[derive(Debug)]
pub(crate) struct Progress {
    pub now: Instant,
    /// The member whose `JoinGroup` or `SyncGroup` must now wait for the other members.
    pub waits: Option<MemberId>,
    /// Replies to waiting requests, possibly including the request in `waits`.
    pub replies: Vec<(MemberId, KafkaResult)>,
    /// Whether the group must be written to the log before the replies are sent.
    pub(crate) must_store: bool,
}

impl Progress {
    pub(crate) fn at(now: Instant) -> Self {
        Self { now, waits: None, replies: Vec::new(), must_store: false }
    }
}

impl Barrier {
    /// Restores a classic group from the log. `epoch` is the group's stored epoch.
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

    /// Creates a classic group that is preparing a rebalance: its members, if any, must rejoin.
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

    /// Returns the state to write to the log.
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

    /// The members, each with only the protocol that the group has chosen.
    pub(crate) fn generation_members(&self) -> Vec<GenerationMember> {
        let one = |(id, participant): (&MemberId, &Participant)| {
            let protocols = Vec::from_iter(self.protocol_of(participant).cloned());
            let member = ClassicMember { protocols, ..participant.member.clone() };
            GenerationMember { id: id.clone(), member, assignment: participant.assignment.clone() }
        };
        self.members.iter().map(one).collect()
    }

    /// The member's protocol (assignor name and metadata) for the assignor that the group has chosen. If the group has
    /// not chosen an assignor, or the member does not support it, returns the member's preferred protocol.
    pub(crate) fn protocol_of<'p>(&self, participant: &'p Participant) -> Option<&'p ClassicProtocol> {
        let chosen = self.protocol.as_ref().and_then(|name| participant.member.protocol(name));
        chosen.or(participant.member.protocols.first())
    }

    /// A member's subscription; `None` if the member is not a consumer.
    pub(crate) fn subscription_of(
        &self,
        participant: &Participant,
        image: &MetadataImage,
    ) -> Option<ConsumerSubscription> {
        let protocol = self.protocol_of(participant).filter(|_| self.protocol_type == CONSUMER)?;
        ConsumerSubscription::decode(&protocol.metadata, image).ok()
    }

    /// The existing topics that the members subscribe to; `None` if any member's metadata is not a consumer
    /// subscription.
    pub(crate) fn topics(&self, image: &MetadataImage) -> Option<HashSet<TopicId>> {
        let mut topics = HashSet::new();
        for participant in self.members.values() {
            let names = self.subscription_of(participant, image)?.topics;
            topics.extend(names.iter().filter_map(|name| image.topic(name.as_str())).map(|topic| topic.id));
        }
        Some(topics)
    }

    /// Chooses, among the protocols that all members support, the one that most members prefer.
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

    /// Validates a request's member id, instance id and generation, and renews the member's session.
    pub(crate) fn hear(&mut self, named: &KafkaMember, now: Instant) -> Result<MemberId, MemberError> {
        let id = named.id(|instance| self.holder(instance))?;
        let participant = self.members.get_mut(&id).ok_or_else(|| named.unknown())?;
        if !participant.generation.is_some_and(|oldest| (oldest..=self.generation).contains(&named.generation)) {
            return Err(MemberError::IllegalGeneration);
        }

        participant.heard_at = now;
        Ok(id)
    }

    /// The group's estimated memory usage.
    pub(crate) fn bytes(&self) -> usize {
        let members = self.members.values().map(|it| it.member.bytes() + it.assignment.len());
        members.sum::<usize>() + self.offers.len() * CLASSIC_MEMBER_BYTES
    }

    /// Checks the size limit of a classic group.
    ///
    /// # Errors
    /// [`MemberError::GroupFull`] if the group cannot grow by `more` bytes.
    pub(crate) fn check_room(&self, more: usize) -> Result<(), MemberError> {
        if self.bytes() + more <= BYTES_MAX { Ok(()) } else { Err(MemberError::GroupFull) }
    }

    /// When the group's next timeout expires.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        let sessions = self.members.values().filter_map(Participant::deadline);
        sessions.chain(self.offers.values().copied()).chain(self.deadline).min()
    }
}

/// Converts milliseconds to a duration. A negative value becomes zero.
pub(crate) fn millis(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}
