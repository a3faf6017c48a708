//! The records of `__consumer_offsets`, in the format of Kafka 4.4.0.
//!
//! A key begins with its record type, a value with its version. A null value deletes the entry. Kafka's schemas are the
//! files `OffsetCommit*.json`, `GroupMetadata*.json` and `ConsumerGroup*.json` in its module `group-coordinator`.

mod classic;

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::marker::Marker;
use tidegate_model::security::principal::Principal;
use tidegate_types::{
    Assignor, GroupId, LeaderEpoch, MemberId, Offset, PartitionIndex, ProducerSequence, Timestamp, TopicId, TopicName,
};

use super::assignor::Assignment;
use super::kafka_calls::MemberProtocol;
pub(crate) use super::state::GroupRecord;
use super::state::{AwaitedTopic, AwaitedTopics, CommittedOffset, GroupSubscription, Ownership, nearest_offset};
use crate::coordinator::wire::{Reader, WireError, Writer};

/// Kafka's numbers of record types.
mod kind {
    pub(super) const OFFSET: i16 = 1;
    pub(super) const BARRIER: i16 = 2;
    pub(super) const EPOCH: i16 = 3;
    pub(super) const SUBSCRIPTION: i16 = 5;
    pub(super) const TARGET_EPOCH: i16 = 6;
    pub(super) const TARGET: i16 = 7;
    pub(super) const OWNERSHIP: i16 = 8;
}

/// The schema version of an offset commit record's value, as Kafka writes it since release 4.1. The values of KIP-848
/// group records use version 0 instead.
const OFFSET_VERSION: i16 = 4;
const VERSION: i16 = 0;

/// The tag under which Tidegate stores fields that Kafka's schemas lack. Kafka's decoders skip it.
const OWN_TAG: usize = 1_000;
/// The tag of a subscription's `join_id`, a Tidegate field that detects retries of a join.
const JOIN_ID_TAG: usize = 1_001;
/// The tag of an empty field in a member's current assignment record. The field is present if the member is not
/// processing records.
const IDLE_TAG: usize = 1_010;
/// The tag of a field in an offset commit record. The field stores when the group stopped reading the topic, in
/// milliseconds since the Unix epoch.
const DROPPED_AT_TAG: usize = 1_011;
/// The tag of the field that lists the topics whose creation the group is waiting for. The group will read those topics
/// once they are created. Each entry has a type (0 for a topic name, 1 for a pattern), the name or pattern, and a
/// timestamp in milliseconds.
const AWAITED_TAG: usize = 1_012;
/// The tag of the field that says which request (step) of a transaction wrote an offset. The field is omitted for step
/// 0.
const STEP_TAG: usize = 1_013;
/// The tag of an empty field that marks an offset as committed by a Kafka client.
const FROM_KAFKA_TAG: usize = 1_030;
/// Kafka's tag for the topic id in an offset value.
const TOPIC_ID_TAG: usize = 0;
/// The tag of a KIP-848 member's session timeout, in milliseconds.
const CONSUMER_TAG: usize = 1_020;
/// Kafka's tag for a classic member's fields in a subscription.
const CLASSIC_TAG: usize = 0;
/// Kafka's tag for the epochs in which a topic's partitions were assigned to a member.
const ASSIGNED_IN_TAG: usize = 0;

type AssignedIn = BTreeMap<(TopicId, PartitionIndex), i32>;

/// Kafka's states of a member.
const STABLE: i8 = 0;
const UNREVOKED_PARTITIONS: i8 = 1;

/// One entry in the coordinator's log. Each entry occupies one offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogEntry {
    Plain(GroupId, GroupRecord),
    /// An offset commit in an open transaction. `number` identifies the request (step) within the transaction.
    Pending {
        producer_sequence: ProducerSequence,
        number: u32,
        group: GroupId,
        record: GroupRecord,
    },
    Marker {
        marker: Marker,
        timestamp: Timestamp,
    },
}

/// The key and value of a record. A value of `None` is a tombstone.
pub(crate) fn encode(group: &GroupId, record: &GroupRecord) -> (Vec<u8>, Option<Vec<u8>>) {
    encode_in_step(group, record, 0)
}

/// Like [`encode`], but also stores which request (step) of a transaction wrote the record.
pub(super) fn encode_in_step(group: &GroupId, record: &GroupRecord, number: u32) -> (Vec<u8>, Option<Vec<u8>>) {
    let key = |kind, member: Option<&MemberId>| {
        let mut key = Writer::new(kind);
        key.string(group.as_str());
        if let Some(member) = member {
            key.string(member.as_str());
        }
        key.finish()
    };
    match record {
        GroupRecord::Offset { topic, partition, value } => {
            let mut key = Writer::new(kind::OFFSET);
            key.string(group.as_str());
            key.string(topic.as_str());
            key.i32(partition.get().cast_signed());
            (key.finish(), value.as_ref().map(|offset| encode_offset(offset, number)))
        }
        GroupRecord::Epoch { value, owner } => {
            (key(kind::EPOCH, None), value.map(|epoch| encode_epoch(epoch, owner.as_ref())))
        }
        GroupRecord::TargetEpoch { value, awaited } => {
            (key(kind::TARGET_EPOCH, None), value.map(|epoch| encode_target_epoch(epoch, awaited)))
        }
        GroupRecord::Subscription { member, value } => {
            (key(kind::SUBSCRIPTION, Some(member)), value.as_ref().map(encode_subscription))
        }
        GroupRecord::Barrier(value) => (key(kind::BARRIER, None), value.as_deref().map(classic::encode_generation)),
        GroupRecord::Target { member, value } => (key(kind::TARGET, Some(member)), value.as_ref().map(encode_target)),
        GroupRecord::Ownership { member, value } => {
            (key(kind::OWNERSHIP, Some(member)), value.as_ref().map(encode_ownership))
        }
    }
}

/// Decodes a record. Returns `None` for types that this version does not know.
///
/// # Errors
/// The record is malformed, or its value has an unknown version.
pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<(GroupId, GroupRecord)>, WireError> {
    let mut key = Reader::new(key);
    let kind = key.i16()?;
    if !matches!(
        kind,
        kind::OFFSET
            | kind::BARRIER
            | kind::EPOCH
            | kind::SUBSCRIPTION
            | kind::TARGET_EPOCH
            | kind::TARGET
            | kind::OWNERSHIP
    ) {
        return Ok(None);
    }
    let group = GroupId::new(key.string()?).map_err(|_| WireError::OutOfRange)?;
    let member = |key: &mut Reader<'_>| MemberId::new(key.string()?).map_err(|_| WireError::OutOfRange);
    let versioned = |expected: i16| {
        let value = value.map(|value| {
            let mut value = Reader::new(value);
            let version = value.i16()?;
            if version == expected { Ok(value) } else { Err(WireError::Version(version)) }
        });
        value.transpose()
    };
    let record = match kind {
        kind::OFFSET => GroupRecord::Offset {
            topic: TopicName::new(key.string()?).map_err(|_| WireError::OutOfRange)?,
            partition: partition(key.i32()?)?,
            value: versioned(OFFSET_VERSION)?.map(decode_offset).transpose()?.map(|(offset, _)| offset),
        },
        kind::BARRIER => {
            GroupRecord::Barrier(versioned(classic::GENERATION_VERSION)?.map(classic::decode_generation).transpose()?)
        }
        kind::EPOCH => decode_epoch(versioned(VERSION)?)?,
        kind::TARGET_EPOCH => decode_target_epoch(versioned(VERSION)?)?,
        kind::SUBSCRIPTION => GroupRecord::Subscription {
            member: member(&mut key)?,
            value: versioned(VERSION)?.map(decode_subscription).transpose()?,
        },
        kind::TARGET => GroupRecord::Target {
            member: member(&mut key)?,
            value: versioned(VERSION)?.map(|mut value| assignment(&mut value, &mut AssignedIn::new())).transpose()?,
        },
        _ => GroupRecord::Ownership {
            member: member(&mut key)?,
            value: versioned(VERSION)?.map(decode_ownership).transpose()?,
        },
    };
    Ok(Some((group, record)))
}

fn partition(number: i32) -> Result<PartitionIndex, WireError> {
    u32::try_from(number).map(PartitionIndex::new).map_err(|_| WireError::OutOfRange)
}

fn encode_epoch(epoch: i32, owner: Option<&Principal>) -> Vec<u8> {
    let tag = owner.map(|owner| {
        let mut field = Writer::default();
        field.compact_string(Some(owner.name()));
        (OWN_TAG, field.finish())
    });
    let mut value = Writer::new(VERSION);
    value.i32(epoch);
    value.tags(tag.as_slice());
    value.finish()
}

fn decode_epoch(value: Option<Reader<'_>>) -> Result<GroupRecord, WireError> {
    let Some(mut value) = value else { return Ok(GroupRecord::Epoch { value: None, owner: None }) };
    let epoch = value.i32()?;
    let mut owner = None;
    value.tags(|tag, mut field| {
        if tag == OWN_TAG {
            owner = field.compact_string()?.and_then(Principal::parse);
        }
        Ok(())
    })?;
    Ok(GroupRecord::Epoch { value: Some(epoch), owner })
}

fn encode_target_epoch(epoch: i32, awaited: &AwaitedTopics) -> Vec<u8> {
    let mut field = Writer::default();
    field.array(awaited.len());
    for (topic, since) in awaited {
        field.i8(matches!(topic, AwaitedTopic::Pattern(_)).into());
        field.compact_string(Some(topic.text()));
        field.i64(since.millis());
    }

    let tag = (!awaited.is_empty()).then(|| (AWAITED_TAG, field.finish()));
    let mut value = Writer::new(VERSION);
    value.i32(epoch);
    value.tags(tag.as_slice());
    value.finish()
}

fn decode_target_epoch(value: Option<Reader<'_>>) -> Result<GroupRecord, WireError> {
    let mut awaited = AwaitedTopics::new();
    let Some(mut value) = value else { return Ok(GroupRecord::TargetEpoch { value: None, awaited }) };
    let epoch = value.i32()?;
    value.tags(|tag, mut field| {
        let count = if tag == AWAITED_TAG { field.array()? } else { 0 };
        for _ in 0..count {
            let topic = match (field.i8()?, field.compact_string()?) {
                (0, Some(name)) => AwaitedTopic::Name(TopicName::new(name).map_err(|_| WireError::OutOfRange)?),
                (1, Some(pattern)) => AwaitedTopic::Pattern(pattern.to_owned()),
                _ => return Err(WireError::OutOfRange),
            };
            awaited.insert(topic, Timestamp::from_millis(field.i64()?));
        }
        Ok(())
    })?;
    Ok(GroupRecord::TargetEpoch { value: Some(epoch), awaited })
}

fn encode_offset(offset: &CommittedOffset, batch: u32) -> Vec<u8> {
    let mut value = Writer::new(OFFSET_VERSION);
    value.i64(offset.as_committed());
    value.i32(offset.leader_epoch.map_or(-1, LeaderEpoch::get));
    value.compact_string(Some(&offset.metadata));
    value.i64(offset.committed_at.millis());
    let mut tags = vec![(TOPIC_ID_TAG, offset.topic_id.get().as_bytes().to_vec())];
    tags.extend(offset.dropped_at.map(|at| (DROPPED_AT_TAG, at.millis().to_be_bytes().to_vec())));
    tags.extend((batch > 0).then(|| (STEP_TAG, batch.to_be_bytes().to_vec())));
    tags.extend(offset.kafka_offset.map(|_| (FROM_KAFKA_TAG, Vec::new())));
    value.tags(&tags);
    value.finish()
}

/// Reads from an encoded offset commit which request (step) of a transaction wrote it.
pub(super) fn decode_step(value: &[u8]) -> Result<u32, WireError> {
    let mut value = Reader::new(value);
    let _version = value.i16()?;
    decode_offset(value).map(|(_, batch)| batch)
}

fn decode_offset(mut value: Reader<'_>) -> Result<(CommittedOffset, u32), WireError> {
    let number = value.i64()?;
    let leader_epoch = Some(value.i32()?).filter(|epoch| *epoch >= 0).map(LeaderEpoch::new);
    let metadata = value.compact_string()?.unwrap_or_default().to_owned();
    let committed_at = Timestamp::from_millis(value.i64()?);
    let mut topic_id = None;
    let mut dropped_at = None;
    let mut batch = 0;
    let mut kafka_offset = None;
    value.tags(|tag, mut field| {
        if tag == TOPIC_ID_TAG {
            topic_id = Some(field.topic_id()?);
        } else if tag == DROPPED_AT_TAG {
            dropped_at = Some(Timestamp::from_millis(field.i64()?));
        } else if tag == FROM_KAFKA_TAG {
            kafka_offset = Some(number);
        } else if tag == STEP_TAG {
            batch = field.i32()?.cast_unsigned();
        }
        Ok(())
    })?;
    let next_offset = kafka_offset.map(nearest_offset).or(Offset::from_i64(number)).ok_or(WireError::OutOfRange)?;
    let topic_id = topic_id.ok_or(WireError::OutOfRange)?;
    Ok((
        CommittedOffset { next_offset, leader_epoch, metadata, committed_at, topic_id, dropped_at, kafka_offset },
        batch,
    ))
}

fn encode_subscription(subscription: &GroupSubscription) -> Vec<u8> {
    let mut value = Writer::new(VERSION);
    value.compact_string(subscription.instance_id.as_deref());
    value.compact_string(subscription.rack.as_deref());
    value.compact_string(Some(&subscription.client_id));
    value.compact_string(Some(&subscription.client_host));
    value.array(subscription.topics.len());
    for topic in &subscription.topics {
        value.compact_string(Some(topic.as_str()));
    }
    value.compact_string(subscription.topic_regex.as_deref());
    value.i32(subscription.rebalance_timeout_ms);
    value.compact_string(Some(subscription.assignor.name()));
    let timeouts = [subscription.session_timeout_ms, subscription.max_poll_interval_ms];
    let mut tags = vec![match subscription.protocol {
        MemberProtocol::Http => (OWN_TAG, timeouts.iter().flat_map(|timeout| timeout.to_be_bytes()).collect()),
        MemberProtocol::Consumer => (CONSUMER_TAG, subscription.session_timeout_ms.to_be_bytes().to_vec()),
        MemberProtocol::Classic => (CLASSIC_TAG, classic::encode_member(subscription)),
    }];
    if let Some(id) = &subscription.join_id {
        let mut field = Writer::new(VERSION);
        field.compact_string(Some(id));
        tags.push((JOIN_ID_TAG, field.finish()));
    }
    value.tags(&tags);
    value.finish()
}

fn decode_subscription(mut value: Reader<'_>) -> Result<GroupSubscription, WireError> {
    let text = |text: Option<&str>| text.map(str::to_owned);
    let instance_id = text(value.compact_string()?);
    let rack = text(value.compact_string()?);
    let client_id = text(value.compact_string()?).unwrap_or_default();
    let client_host = text(value.compact_string()?).unwrap_or_default();
    let mut topics = BTreeSet::new();
    for _ in 0..value.array()? {
        topics.insert(TopicName::new(value.compact_string()?.unwrap_or_default()).map_err(|_| WireError::OutOfRange)?);
    }
    let topic_regex = text(value.compact_string()?);
    let rebalance_timeout_ms = value.i32()?;
    let assignor =
        value.compact_string()?.map_or(Some(Assignor::default()), Assignor::from_name).ok_or(WireError::OutOfRange)?;

    let mut subscription = GroupSubscription {
        instance_id,
        rack,
        client_id,
        client_host,
        topics,
        topic_regex,
        rebalance_timeout_ms,
        assignor,
        // A record that Kafka has written has no session timeout.
        session_timeout_ms: 45_000,
        max_poll_interval_ms: rebalance_timeout_ms,
        protocol: MemberProtocol::Consumer,
        ..GroupSubscription::default()
    };
    value.tags(|tag, mut field| {
        if tag == OWN_TAG {
            subscription.protocol = MemberProtocol::Http;
            subscription.session_timeout_ms = field.i32()?;
            subscription.max_poll_interval_ms = field.i32()?;
        } else if tag == CONSUMER_TAG {
            subscription.session_timeout_ms = field.i32()?;
        } else if tag == CLASSIC_TAG {
            classic::decode_member(field, &mut subscription)?;
        } else if tag == JOIN_ID_TAG && field.i16()? == VERSION {
            subscription.join_id = text(field.compact_string()?);
        }
        Ok(())
    })?;
    Ok(subscription)
}

fn put_assignment(value: &mut Writer, assignment: &Assignment, assigned_in: &AssignedIn) {
    value.array(assignment.len());
    for (topic, partitions) in assignment {
        value.topic_id(*topic);
        value.array(partitions.len());
        for partition in partitions {
            value.i32(partition.get().cast_signed());
        }

        let epochs = (!assigned_in.is_empty()).then(|| {
            let mut field = Writer::default();
            field.array(partitions.len());
            partitions.iter().for_each(|at| field.i32(assigned_in.get(&(*topic, *at)).copied().unwrap_or(0)));
            (ASSIGNED_IN_TAG, field.finish())
        });
        value.tags(epochs.as_slice());
    }
}

fn assignment(value: &mut Reader<'_>, assigned_in: &mut AssignedIn) -> Result<Assignment, WireError> {
    let mut assignment = Assignment::new();
    for _ in 0..value.array()? {
        let topic = value.topic_id()?;
        let partitions = (0..value.array()?).map(|_| partition(value.i32()?)).collect::<Result<Vec<_>, _>>()?;
        value.tags(|tag, mut field| {
            let count = if tag == ASSIGNED_IN_TAG { field.array()? } else { 0 };
            for partition in partitions.iter().take(count) {
                assigned_in.insert((topic, *partition), field.i32()?);
            }
            Ok(())
        })?;
        assignment.entry(topic).or_default().extend(partitions);
    }
    Ok(assignment)
}

fn encode_target(target: &Assignment) -> Vec<u8> {
    let mut value = Writer::new(VERSION);
    put_assignment(&mut value, target, &AssignedIn::new());
    value.tags(&[]);
    value.finish()
}

fn encode_ownership(ownership: &Ownership) -> Vec<u8> {
    let mut value = Writer::new(VERSION);
    value.i32(ownership.epoch);
    value.i32(ownership.previous_epoch);
    value.i8(if ownership.revoking.is_empty() { STABLE } else { UNREVOKED_PARTITIONS });
    put_assignment(&mut value, &ownership.assigned, &ownership.assigned_in);
    put_assignment(&mut value, &ownership.revoking, &ownership.assigned_in);
    let mut tags = vec![(OWN_TAG, ownership.revocation.to_be_bytes().to_vec())];
    tags.extend(ownership.is_idle.then(|| (IDLE_TAG, Vec::new())));
    value.tags(&tags);
    value.finish()
}

fn decode_ownership(mut value: Reader<'_>) -> Result<Ownership, WireError> {
    let epoch = value.i32()?;
    let previous_epoch = value.i32()?;
    let _state = value.i8()?;
    let mut assigned_in = AssignedIn::new();
    let assigned = assignment(&mut value, &mut assigned_in)?;
    let revoking = assignment(&mut value, &mut assigned_in)?;
    let mut revocation = 0;
    let mut is_idle = false;
    value.tags(|tag, mut field| {
        if tag == OWN_TAG {
            revocation = field.i32()?;
        } else if tag == IDLE_TAG {
            is_idle = true;
        }
        Ok(())
    })?;
    Ok(Ownership { epoch, previous_epoch, assigned, revoking, revocation, is_idle, assigned_in })
}

#[cfg(test)]
mod tests;
