//! The records of `__transaction_state`. They have the key of version 0 and the value of version 1 of Apache Kafka 4.4
//! (`TransactionLogKey.json`, `TransactionLogValue.json`). Kafka's tools skip the tags from 10,000 on.
//!
//! | tag | fields |
//! |---|---|
//! | 0, 1 | i64: the previous and the next producer id, if the id changes with this transaction |
//! | 2 | i16 2, if the end of the transaction has raised the epoch |
//! | 10,000 | a request with a key: i64 and i32 hashes of key and body, its results |
//! | 10,001 | the holder: i64 epoch (0 for a slot, −1 for Kafka's clients), user |
//! | 10,002 | the transaction: i16 epoch, user, i8 reason of the abort (−1 for none), i32 steps, i8 flags |
//! | 10,003 | for each partition: the id of its topic, i64 first offset and i64 end of the records (−1 for none) |
//! | 10,004 | i64 and i16: the id and epoch that the client had before the current ones |
//! | 10,005 | i64: the hash of the scope with which the transaction began |
//! | 10,006 | the credential of an open transaction, as JSON |

use std::time::Duration;

use tidegate_model::error::AbortReason;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::principal::Principal;
use tidegate_types::topic_config::Durability;
use tidegate_types::{
    Offset, Outcome, PartitionIndex, ProducerEpoch, Timestamp, TopicName, TopicPartition, TransactionId,
    TransactionalId,
};

use super::calls::RequestKey;
use super::state::{Holder, Participant, Phase, Producer, Transaction};
use crate::coordinator::wire::{Reader, WireError, Writer};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

const EMPTY: i8 = 0;
const ONGOING: i8 = 1;
const PREPARE_COMMIT: i8 = 2;
const PREPARE_ABORT: i8 = 3;
const COMPLETE_COMMIT: i8 = 4;
const COMPLETE_ABORT: i8 = 5;

const PREVIOUS_ID_TAG: usize = 0;
const NEXT_ID_TAG: usize = 1;
const CLIENT_VERSION_TAG: usize = 2;
const KEY_TAG: usize = 10_000;
const HOLDER_TAG: usize = 10_001;
const TRANSACTION_TAG: usize = 10_002;
const PARTITIONS_TAG: usize = 10_003;
const REPLACED_TAG: usize = 10_004;
const SCOPE_TAG: usize = 10_005;
const CREDENTIAL_TAG: usize = 10_006;

const SINGLE_REQUEST_FLAG: i8 = 1;
const UNSYNCED_FLAG: i8 = 2;
const VISIBLE_FLAG: i8 = 4;

/// An encoded record.
#[derive(Debug, Clone)]
pub struct LogRecord {
    pub(super) key: Vec<u8>,
    /// The encoded state of the transactional id; `None` is a tombstone that deletes the id.
    pub(super) value: Option<Vec<u8>>,
}

pub(super) fn encode(name: &str, producer: Option<&Producer>) -> LogRecord {
    let mut key = Writer::new(KEY_VERSION);
    key.string(name);
    LogRecord { key: key.finish(), value: producer.map(encode_value) }
}

fn encode_value(producer: &Producer) -> Vec<u8> {
    let transaction = producer.transaction.as_ref();
    // A decision record stores the producer id and epoch with which its markers are written.
    let stored = transaction.filter(|it| it.phase == Phase::Ending).map_or(producer.current, |ending| ProducerEpoch {
        epoch: ending.id.producer.epoch.saturating_add(i16::from(!ending.keeps_epoch)),
        ..ending.id.producer
    });

    let mut value = Writer::new(VALUE_VERSION);
    value.i64(stored.id);
    value.i16(stored.epoch);
    value.i32(i32::try_from(producer.timeout.as_millis()).unwrap_or(i32::MAX));
    value.i8(transaction.map_or(EMPTY, state_of));
    match transaction {
        Some(transaction) => encode_partitions(&mut value, transaction),
        None => value.null_array(),
    }
    value.i64(producer.updated_at.millis());
    value.i64(transaction.map_or(-1, |transaction| transaction.id.begun_at.millis()));
    value.tags(&encode_tags(producer, stored));
    value.finish()
}

fn state_of(transaction: &Transaction) -> i8 {
    match (transaction.phase, transaction.outcome()) {
        (Phase::Open, _) => ONGOING,
        (Phase::Ending, Outcome::Commit) => PREPARE_COMMIT,
        (Phase::Ending, Outcome::Abort) => PREPARE_ABORT,
        (Phase::Ended, Outcome::Commit) => COMPLETE_COMMIT,
        (Phase::Ended, Outcome::Abort) => COMPLETE_ABORT,
    }
}

fn encode_partitions(value: &mut Writer, transaction: &Transaction) {
    let partitions = Vec::from_iter(transaction.partitions.keys());
    let topics = Vec::from_iter(partitions.chunk_by(|one, other| one.topic == other.topic));
    value.array(topics.len());
    for of_topic in topics {
        value.compact_string(Some(of_topic[0].topic.as_str()));
        value.array(of_topic.len());
        of_topic.iter().for_each(|of| value.i32(of.partition.get().cast_signed()));
        value.tags(&[]);
    }
}

fn encode_tags(producer: &Producer, stored: ProducerEpoch) -> Vec<(usize, Vec<u8>)> {
    let mut tags = Vec::new();
    let mut add = |tag, write: &dyn Fn(&mut Writer)| {
        let mut field = Writer::default();
        write(&mut field);
        tags.push((tag, field.finish()));
    };

    add(HOLDER_TAG, &|field| {
        field.i64(match producer.holder {
            Holder::Slot => 0,
            Holder::Kafka => -1,
            Holder::Http { epoch } => epoch,
        });
        field.compact_string(producer.owner.as_ref().map(Principal::name));
    });
    if let Some(replaced) = producer.replaced {
        add(REPLACED_TAG, &|field| {
            field.i64(replaced.id);
            field.i16(replaced.epoch);
        });
    }
    let Some(transaction) = &producer.transaction else { return tags };

    for (tag, id) in [(PREVIOUS_ID_TAG, transaction.id.producer.id), (NEXT_ID_TAG, producer.current.id)] {
        if id != stored.id {
            add(tag, &|field| field.i64(id));
        }
    }
    if transaction.phase != Phase::Open && !transaction.keeps_epoch {
        add(CLIENT_VERSION_TAG, &|field| field.i16(2));
    }
    if let Some(key) = transaction.key {
        add(KEY_TAG, &|field| {
            field.i64(key.id);
            field.i32(key.content);
            field.compact_string(Some(&transaction.results));
        });
    }
    if let Some(scope) = transaction.scope {
        add(SCOPE_TAG, &|field| field.i64(scope));
    }
    if let Some(credential) = &transaction.credential {
        add(CREDENTIAL_TAG, &|field| field.compact_string(serde_json::to_string(credential).ok().as_deref()));
    }
    add(TRANSACTION_TAG, &|field| {
        let reason = (0..).zip(AbortReason::ALL).find(|(_, reason)| transaction.reason == Some(*reason));
        field.i16(transaction.id.producer.epoch);
        field.compact_string(transaction.owner.as_ref().map(Principal::name));
        field.i8(reason.map_or(-1, |(number, _)| number));
        field.i32(transaction.steps.cast_signed());
        field.i8(SINGLE_REQUEST_FLAG * i8::from(transaction.id.is_single_request)
            + UNSYNCED_FLAG * i8::from(transaction.durability != Durability::Fsync)
            + VISIBLE_FLAG * i8::from(transaction.is_visible));
    });
    add(PARTITIONS_TAG, &|field| {
        for (of, participant) in &transaction.partitions {
            field.topic_id(of.id);
            field.i64(participant.first_offset.map_or(-1, Offset::to_i64));
            field.i64(participant.records_end.map_or(-1, Offset::to_i64));
        }
    });
    tags.sort_unstable();
    tags
}

/// Returns the transactional id and its producer. The producer is `None` for a tombstone.
pub(super) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<(TransactionalId, Option<Producer>), WireError> {
    let name = TransactionalId::new(after_version(key, KEY_VERSION)?.string()?).map_err(|_| WireError::OutOfRange)?;
    Ok((name, value.map(decode_value).transpose()?))
}

fn after_version(bytes: &[u8], known: i16) -> Result<Reader<'_>, WireError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    if version == known { Ok(reader) } else { Err(WireError::Version(version)) }
}

fn decode_value(value: &[u8]) -> Result<Producer, WireError> {
    let mut value = after_version(value, VALUE_VERSION)?;
    let mut producer = Producer::new(ProducerEpoch { id: value.i64()?, epoch: value.i16()? });
    producer.timeout = Duration::from_millis(value.i32()?.unsigned_abs().into());
    let state = value.i8()?;
    let partitions = decode_partitions(&mut value)?;
    producer.updated_at = Timestamp::from_millis(value.i64()?);

    let begun_at = Timestamp::from_millis(value.i64()?);
    let id = TransactionId { begun_at, producer: producer.current, is_single_request: false };
    let mut transaction = Transaction { keeps_epoch: state != ONGOING, ..Transaction::new(id) };
    transaction.phase = match state {
        ONGOING => Phase::Open,
        PREPARE_COMMIT | PREPARE_ABORT => Phase::Ending,
        _ => Phase::Ended,
    };

    value.tags(|tag, field| decode_tag(tag, field, &partitions, &mut producer, &mut transaction))?;
    if state != EMPTY {
        if state != state_of(&transaction) || partitions.len() != transaction.partitions.len() {
            return Err(WireError::OutOfRange);
        }
        producer.transaction = Some(transaction);
    }
    Ok(producer)
}

fn decode_partitions(value: &mut Reader<'_>) -> Result<Vec<TopicPartition>, WireError> {
    let mut partitions = Vec::new();
    for _ in 0..value.array()? {
        let topic = TopicName::new(value.compact_string()?.unwrap_or_default()).map_err(|_| WireError::OutOfRange)?;
        for _ in 0..value.array()? {
            let partition = PartitionIndex::new(value.i32()?.cast_unsigned());
            partitions.push(TopicPartition { topic: topic.clone(), partition });
        }
        value.tags(|_, _| Ok(()))?;
    }
    Ok(partitions)
}

fn decode_tag(
    tag: usize,
    mut field: Reader<'_>,
    partitions: &[TopicPartition],
    producer: &mut Producer,
    transaction: &mut Transaction,
) -> Result<(), WireError> {
    match tag {
        PREVIOUS_ID_TAG => transaction.id.producer.id = field.i64()?,
        NEXT_ID_TAG => producer.current = ProducerEpoch { id: field.i64()?, epoch: 0 },
        CLIENT_VERSION_TAG => transaction.keeps_epoch = field.i16()? < 2,
        REPLACED_TAG => producer.replaced = Some(ProducerEpoch { id: field.i64()?, epoch: field.i16()? }),
        SCOPE_TAG => transaction.scope = Some(field.i64()?),
        CREDENTIAL_TAG => {
            let text = field.compact_string()?.unwrap_or_default();
            transaction.credential = Some(serde_json::from_str(text).map_err(|_| WireError::OutOfRange)?);
        }
        KEY_TAG => {
            transaction.key = Some(RequestKey { id: field.i64()?, content: field.i32()? });
            transaction.results = field.compact_string()?.unwrap_or_default().into();
        }
        HOLDER_TAG => {
            producer.holder = match field.i64()? {
                0 => Holder::Slot,
                ..0 => Holder::Kafka,
                epoch => Holder::Http { epoch },
            };
            producer.owner = field.compact_string()?.and_then(Principal::parse);
        }
        TRANSACTION_TAG => {
            transaction.id.producer.epoch = field.i16()?;
            transaction.owner = field.compact_string()?.and_then(Principal::parse);
            transaction.reason = usize::try_from(field.i8()?).ok().and_then(|at| AbortReason::ALL.get(at).copied());
            transaction.steps = field.i32()?.cast_unsigned();

            let flags = field.i8()?;
            transaction.id.is_single_request = flags & SINGLE_REQUEST_FLAG != 0;
            transaction.is_visible = flags & VISIBLE_FLAG != 0;
            if flags & UNSYNCED_FLAG != 0 {
                transaction.durability = Durability::Replicated;
            }
        }
        PARTITIONS_TAG => {
            for TopicPartition { topic, partition } in partitions.iter().cloned() {
                let of = PartitionRef { topic, id: field.topic_id()?, partition };
                let first_offset = Offset::from_i64(field.i64()?);
                let records_end = Offset::from_i64(field.i64()?);
                transaction.partitions.insert(of, Participant { first_offset, records_end, next_sequence: 0 });
            }
        }
        _ => {}
    }
    Ok(())
}
