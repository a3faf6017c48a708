//! Group membership for Kafka clients. Only the group's coordinator serves these operations; on any other node they
//! fail with [`Error::LeaderUnavailable`].

use std::ops::RangeInclusive;

use futures_util::future::join_all;
use tidegate_machines::groups::{
    CONSUMER, ClassicJoin, ClassicProtocol, ClassicSync, ClassicSynced, ConsumerHeartbeat, ConsumerState,
    ConsumerSubscription, GroupCall, GroupReply, JoinOutcome, KafkaCall, KafkaGroup, KafkaGroupDescription,
    KafkaMember, KafkaReply, OFFSETS_TOPIC,
};
use tidegate_model::error::{CommitError, Error, MemberError};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::limits::GROUP_NAME_CHARACTERS_MAX;
use tidegate_types::{GroupId, MemberId};
use uuid::Uuid;

use super::unexpected;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

/// The allowed session timeouts, which are the same as for HTTP members.
const SESSION_TIMEOUT_MS: RangeInclusive<i32> = 1_000..=1_800_000;
/// The maximum number of assignors that a classic member can offer.
const PROTOCOLS_MAX: usize = 32;
/// The maximum number of members that one request can remove.
const LEAVING_MAX: usize = 10_000;
/// The maximum length of a subscription pattern. It is generous because clients combine all their patterns into one.
const REGEX_CHARACTERS_MAX: usize = 10_000;
/// The maximum length of the client-supplied prefix of a member id. A dash and a UUID follow it.
const PREFIX_CHARACTERS_MAX: usize = GROUP_NAME_CHARACTERS_MAX - 37;

impl Gateway {
    /// Handles `JoinGroup` for a new or rejoining member of a classic group. Waits until the other members have joined.
    ///
    /// # Errors
    /// [`Error::Member`], [`Error::Invalid`], [`Error::Overloaded`], and write errors.
    pub async fn classic_join(&self, group: &GroupId, mut join: ClassicJoin) -> Result<JoinOutcome, Error> {
        self.authorize_member(group, [])?;
        self.check_is_no_queue(group)?;
        let member = &mut join.member;
        if !SESSION_TIMEOUT_MS.contains(&member.session_timeout_ms) {
            return Err(MemberError::InvalidSessionTimeout.into());
        }
        if join.protocol_type.is_empty() || member.protocols.len() > PROTOCOLS_MAX {
            return Err(MemberError::InconsistentProtocol.into());
        }
        let names = member.protocols.iter().map(|protocol| &protocol.name).chain([&join.protocol_type]);
        check_names(names.chain(&member.instance_id))?;
        if join.protocol_type == CONSUMER && !self.is_trusted() {
            self.authorize_subscriptions(&member.protocols).await?;
        }

        member.client_id = shortened(&member.client_id, GROUP_NAME_CHARACTERS_MAX);
        let prefix = shortened(member.instance_id.as_ref().unwrap_or(&member.client_id), PREFIX_CHARACTERS_MAX);
        let new_id = MemberId::new(&format!("{prefix}-{}", Uuid::new_v4())).map_err(|_| MemberError::Unnamed)?;
        match self.ask_as_kafka(group, KafkaCall::Join { join, new_id }).await? {
            KafkaReply::Joined(joined) => Ok(JoinOutcome::Joined(joined)),
            KafkaReply::Offered(id) => Ok(JoinOutcome::Offered(id)),
            _ => Err(unexpected()),
        }
    }

    /// When a consumer joins with the classic protocol, checks that it may describe its subscribed topics. The
    /// coordinator may later assign these topics without checking permissions. A subscription that cannot be decoded is
    /// skipped, because the coordinator assigns nothing for it.
    async fn authorize_subscriptions(&self, protocols: &[ClassicProtocol]) -> Result<(), Error> {
        let image = self.metadata().image;
        for protocol in protocols {
            for topic in ConsumerSubscription::decode(&protocol.metadata, &image).unwrap_or_default().topics {
                self.authorize(Operation::Describe, Resource::topic(topic.as_str()))?;
            }
            // Each subscription can have very many names.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Handles `SyncGroup`: waits until the group leader has sent the assignments, and returns this member's.
    ///
    /// # Errors
    /// [`Error::Member`], [`Error::Overloaded`], and write errors.
    pub async fn classic_sync(&self, group: &GroupId, sync: ClassicSync) -> Result<ClassicSynced, Error> {
        self.authorize_member(group, [])?;
        let reply = self.ask_as_kafka(group, KafkaCall::Sync(sync)).await?;
        if let KafkaReply::Synced(synced) = reply { Ok(synced) } else { Err(unexpected()) }
    }

    /// Handles a classic member's heartbeat.
    ///
    /// # Errors
    /// [`Error::Member`]; [`MemberError::Rebalancing`] tells the member to join again.
    pub async fn classic_heartbeat(&self, group: &GroupId, member: KafkaMember) -> Result<(), Error> {
        self.authorize_member(group, [])?;
        self.ask_as_kafka(group, KafkaCall::Heartbeat(member)).await.map(drop)
    }

    /// Removes members, by their ids or their instance ids. Returns a result for each.
    ///
    /// # Errors
    /// [`Error::Invalid`], and write errors.
    pub async fn remove_members(
        &self,
        group: &GroupId,
        members: Vec<KafkaMember>,
    ) -> Result<Vec<Result<(), MemberError>>, Error> {
        self.authorize_member(group, [])?;
        if members.len() > LEAVING_MAX {
            return Err(violation(
                "/members",
                "out-of-range",
                format!("at most {LEAVING_MAX} members can be removed in one request"),
            ));
        }

        let reply = self.ask_as_kafka(group, KafkaCall::Leave(members)).await?;
        if let KafkaReply::Left(results) = reply { Ok(results) } else { Err(unexpected()) }
    }

    /// Handles a KIP-848 heartbeat, with which a member joins, stays in or leaves its group.
    ///
    /// # Errors
    /// [`Error::Member`], [`Error::Invalid`], [`Error::Overloaded`], and write errors.
    pub async fn consumer_heartbeat(
        &self,
        group: &GroupId,
        mut beat: ConsumerHeartbeat,
    ) -> Result<ConsumerState, Error> {
        self.authorize_member(group, [])?;
        self.check_is_no_queue(group)?;
        for topic in beat.topics.iter().flatten() {
            self.authorize(Operation::Describe, Resource::topic(topic.as_str()))?;
        }
        check_heartbeat(&beat)?;
        if let Some(pattern) = beat.topic_regex.clone().filter(|pattern| !pattern.is_empty()) {
            self.authorize_pattern(pattern).await?;
        }

        beat.client_id = shortened(&beat.client_id, GROUP_NAME_CHARACTERS_MAX);
        let reply = self.ask_as_kafka(group, KafkaCall::Consumer(beat)).await?;
        if let KafkaReply::Consumer(state) = reply { Ok(state) } else { Err(unexpected()) }
    }

    /// Describes a group. Topics that the caller may not describe are omitted from its members.
    ///
    /// # Errors
    /// [`CommitError::GroupNotFound`].
    pub async fn describe_kafka_group(&self, group: &GroupId) -> Result<KafkaGroupDescription, Error> {
        self.authorize(Operation::Describe, Resource::group(group.as_str()))?;
        let not_found = || Error::Commit(CommitError::GroupNotFound(group.clone()));
        self.broker.topic(OFFSETS_TOPIC).map_err(|_| not_found())?;

        let reply = self.ask_as_kafka(group, KafkaCall::Describe).await?;
        let KafkaReply::Described(description) = reply else { return Err(unexpected()) };
        let mut description = description.ok_or_else(not_found)?;
        for member in &mut description.consumers {
            member.assignment.retain(|topic| self.sees_topic(topic.name.as_str()));
            member.target.retain(|topic| self.sees_topic(topic.name.as_str()));
            member.stated.topics.get_or_insert_default().retain(|topic| self.sees_topic(topic.as_str()));
        }
        Ok(description)
    }

    /// The groups that this node coordinates and that the caller may describe. Kafka clients ask each node.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if a coordinator of this node is not available.
    pub async fn list_kafka_groups(&self) -> Result<Vec<KafkaGroup>, Error> {
        let groups = self.broker.groups();
        let mut coordinators = self.coordinators();
        coordinators.retain(|at| groups.is_local(at));
        let calls: Vec<_> = coordinators.iter().map(|at| groups.call_local(at, GroupCall::ListForKafka)).collect();

        let mut all = Vec::new();
        for listed in join_all(calls).await {
            let GroupReply::ListedForKafka(listed) = listed? else { return Err(unexpected()) };
            all.extend(listed.into_iter().filter(|it| self.sees_group(&it.group)));
        }
        Ok(all)
    }

    async fn ask_as_kafka(&self, group: &GroupId, call: KafkaCall) -> Result<KafkaReply, Error> {
        let coordinator = self.coordinator(group).await?;
        let call = GroupCall::Kafka {
            group: group.clone(),
            call: call.into(),
            caller: self.owner(),
            credential: self.credential(),
        };
        let later = match self.broker.groups().call_local(&coordinator, call).await? {
            GroupReply::Kafka(KafkaReply::Later(later)) => later,
            GroupReply::Kafka(reply) => return Ok(reply),
            _ => return Err(unexpected()),
        };

        let reply = tokio::select! {
            biased;
            reply = later => reply.map_err(|_| Error::LeaderUnavailable)?,
            () = self.until_draining() => return Err(Error::Draining),
            () = self.until_lease_expires() => return Err(Error::NodeLeaseExpired),
        };
        self.authorize_member(group, [])?;
        Ok(reply?)
    }
}

fn shortened(text: &str, characters: usize) -> String {
    text.chars().filter(|character| !character.is_control()).take(characters).collect()
}

fn check_names<'n>(mut names: impl Iterator<Item = &'n String>) -> Result<(), Error> {
    if names.all(|name| name.chars().count() <= GROUP_NAME_CHARACTERS_MAX) {
        return Ok(());
    }
    let detail = format!("instance ids, racks and protocols can have at most {GROUP_NAME_CHARACTERS_MAX} characters");
    Err(violation("", "out-of-range", detail))
}

fn check_heartbeat(beat: &ConsumerHeartbeat) -> Result<(), Error> {
    let KafkaMember { member_id, instance_id, generation } = &beat.member;
    MemberId::new(member_id).map_err(|error| violation("/member_id", "out-of-range", error.to_string()))?;
    check_names(instance_id.iter().chain(&beat.rack))?;
    if beat.topic_regex.as_ref().is_some_and(|pattern| pattern.chars().count() > REGEX_CHARACTERS_MAX) {
        let detail = format!("a subscription pattern can have at most {REGEX_CHARACTERS_MAX} characters");
        return Err(violation("/topic_regex", "invalid-pattern", detail));
    }

    let detail = match *generation {
        ConsumerHeartbeat::JOIN if !beat.is_full() || beat.owned.as_ref().is_some_and(|owned| !owned.is_empty()) => {
            "a join needs a rebalance timeout, topics or a pattern, and an empty list of partitions"
        }
        ConsumerHeartbeat::STATIC_LEAVE if instance_id.is_none() => {
            "only a member with an instance id can keep its partitions when it leaves"
        }
        ..ConsumerHeartbeat::STATIC_LEAVE => "the member epoch must be at least -2",
        _ => return Ok(()),
    };
    Err(violation("/member_epoch", "out-of-range", detail))
}
