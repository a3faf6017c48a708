//! The log format of classic members: Kafka's `GroupMetadataValue` and `ClassicMemberMetadata`.

use bytes::Bytes;
use tidegate_types::{MemberId, Timestamp};

use crate::coordinator::wire::{Reader, WireError, Writer};
use crate::groups::barrier::Generation;
use crate::groups::kafka_calls::{ClassicMember, ClassicProtocol, GenerationMember, MemberProtocol};
use crate::groups::state::GroupSubscription;

/// The version of `GroupMetadataValue` that Kafka writes. It has no tagged fields.
pub(super) const GENERATION_VERSION: i16 = 3;

/// The byte that precedes a nullable structure when the structure is present.
const PRESENT: i8 = 1;

pub(super) fn encode_generation(generation: &Generation) -> Vec<u8> {
    let mut value = Writer::new(GENERATION_VERSION);
    value.string(&generation.protocol_type);
    value.i32(generation.number);
    value.nullable_string(generation.protocol.as_deref());
    value.nullable_string(generation.leader.as_ref().map(MemberId::as_str));
    value.i64(generation.stored_at.millis());

    value.count(generation.members.len());
    for stored in &generation.members {
        value.string(stored.id.as_str());
        value.nullable_string(stored.member.instance_id.as_deref());
        value.string(&stored.member.client_id);
        value.string(&stored.member.client_host);
        value.i32(stored.member.rebalance_timeout_ms);
        value.i32(stored.member.session_timeout_ms);
        value.bytes(&stored.metadata());
        value.bytes(&stored.assignment);
    }
    value.finish()
}

pub(super) fn decode_generation(mut value: Reader<'_>) -> Result<Box<Generation>, WireError> {
    let member_id = |text: &str| MemberId::new(text).map_err(|_| WireError::OutOfRange);
    let mut generation = Generation {
        protocol_type: value.string()?.to_owned(),
        number: value.i32()?,
        protocol: value.nullable_string()?.map(str::to_owned),
        leader: value.nullable_string()?.map(member_id).transpose()?,
        stored_at: Timestamp::from_millis(value.i64()?),
        members: Vec::new(),
    };

    for _ in 0..value.i32()? {
        let id = member_id(value.string()?)?;
        let name = generation.protocol.clone().unwrap_or_default();
        let member = ClassicMember {
            instance_id: value.nullable_string()?.map(str::to_owned),
            client_id: value.string()?.to_owned(),
            client_host: value.string()?.to_owned(),
            rebalance_timeout_ms: value.i32()?,
            session_timeout_ms: value.i32()?,
            protocols: vec![ClassicProtocol { name, metadata: Bytes::copy_from_slice(value.bytes()?) }],
        };
        generation.members.push(GenerationMember { id, member, assignment: Bytes::copy_from_slice(value.bytes()?) });
    }
    Ok(generation.into())
}

pub(super) fn encode_member(subscription: &GroupSubscription) -> Vec<u8> {
    let mut field = Writer::default();
    field.i8(PRESENT);
    field.i32(subscription.session_timeout_ms);

    field.array(subscription.classic_protocols.len());
    for protocol in &subscription.classic_protocols {
        field.compact_string(Some(&protocol.name));
        field.compact_bytes(&protocol.metadata);
        field.tags(&[]);
    }
    field.tags(&[]);
    field.finish()
}

pub(super) fn decode_member(mut field: Reader<'_>, subscription: &mut GroupSubscription) -> Result<(), WireError> {
    if field.i8()? != PRESENT {
        return Ok(());
    }
    subscription.protocol = MemberProtocol::Classic;
    subscription.session_timeout_ms = field.i32()?;

    for _ in 0..field.array()? {
        let name = field.compact_string()?.unwrap_or_default().to_owned();
        let metadata = Bytes::copy_from_slice(field.compact_bytes()?);
        subscription.classic_protocols.push(ClassicProtocol { name, metadata });
        field.tags(|_, _| Ok(()))?;
    }
    Ok(())
}
