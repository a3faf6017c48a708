//! Reads and writes `%020d.idempotency`, which holds the state of all producers and idempotency keys below the offset
//! in the file name. Recovery then reads only the batch headers after that offset. If the file is missing or damaged,
//! recovery reads all headers in the log. Kafka has no such file.
//!
//! ```text
//! i16 version = 1 │ u32 CRC-32C of everything from byte 6 on │ i64 last arrival of keys removed early, −1
//!           │ u32 producers │ u32 keys
//! producer: i64 id │ i16 epoch │ i64 arrival in ms │ i32 first sequence known, −1 │ u8 batches (0 … 5), each:
//!           i32 first sequence │ i32 last sequence │ i64 first offset │ i64 timestamp
//! key:      i64 id │ 53 bits offset, 44 bits arrival in ms, 31 bits sequence, oldest first
//! ```
//!
//! A log that has had a transaction writes version 2, which has the [transactions](crate::transactions) before the
//! first producer. Each producer then ends with `i32` coordinator epoch and `i64` timestamp of its last marker.

use tidegate_types::producer_id::{ProducerId, sequences_behind};
use tidegate_types::{Moment, Offset};

use super::ProducerState;
use super::idempotency_keys::{IdempotencyConfig, IdempotencyEntry, Packed};
use super::sequences::{BATCHES, Batch, ProducerEntry};
use crate::transactions::Transactions;

/// The extension of the file that stores a partition's producer state.
pub(crate) const SUFFIX: &str = "idempotency";

const HEADER_BYTES: usize = 22;
const CRC_START: usize = 6;
const PRODUCER_BYTES: usize = 23;
const BATCH_BYTES: usize = 24;
const KEY_BYTES: usize = size_of::<Packed>();

/// An approximate upper bound on the size of the file that stores this producer state, in bytes.
pub(crate) fn length(producers: &ProducerState) -> usize {
    let (known, keys) = producers.counts();
    let transactions = producers.transactions.read().encoded_bytes();
    HEADER_BYTES + transactions + known * (PRODUCER_BYTES + BATCHES * BATCH_BYTES) + keys * KEY_BYTES
}

pub(crate) fn encode(producers: &ProducerState) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(length(producers));
    let known = producers.sequences.sorted();
    let keys = producers.keys.read();
    let transactions = producers.transactions.read();
    let version: i16 = if transactions.is_used() { 2 } else { 1 };
    bytes.extend_from_slice(&version.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&keys.let_go().unwrap_or(-1).to_be_bytes());
    for count in [known.len(), keys.len()] {
        bytes.extend_from_slice(&u32::try_from(count).unwrap_or(u32::MAX).to_be_bytes());
    }
    if transactions.is_used() {
        transactions.encode(&mut bytes);
    }
    for (id, known) in known {
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend_from_slice(&known.epoch.to_be_bytes());
        bytes.extend_from_slice(&known.arrival.to_be_bytes());
        bytes.extend_from_slice(&known.begins.unwrap_or(-1).to_be_bytes());
        bytes.push(u8::try_from(known.batches().len()).unwrap_or_default());
        for batch in known.batches() {
            bytes.extend_from_slice(&batch.first_sequence.to_be_bytes());
            bytes.extend_from_slice(&batch.last_sequence.to_be_bytes());
            bytes.extend_from_slice(&batch.offset.to_i64().to_be_bytes());
            bytes.extend_from_slice(&batch.timestamp.to_be_bytes());
        }
        if transactions.is_used() {
            bytes.extend_from_slice(&known.coordinator_epoch.to_be_bytes());
            bytes.extend_from_slice(&known.marker_timestamp.to_be_bytes());
        }
    }
    for key in keys.packed() {
        bytes.extend(key.iter().flat_map(|word| word.to_be_bytes()));
    }
    let sum = crc32c::crc32c(&bytes[CRC_START..]);
    bytes[2..CRC_START].copy_from_slice(&sum.to_be_bytes());
    bytes
}

/// Decodes the file, or returns `None` if it is damaged. Times after `now`, which were written while the clock was
/// ahead, are clamped to `now`.
pub(crate) fn decode(bytes: &[u8], rules: IdempotencyConfig, now: Moment) -> Option<ProducerState> {
    let latest = now.wall.millis();
    let rest = &mut bytes.get(..)?;
    let version = i16::from_be_bytes(take(rest)?);
    let sum = u32::from_be_bytes(take(rest)?);
    if !matches!(version, 1 | 2) || sum != crc32c::crc32c(rest) {
        return None;
    }
    let let_go = i64::from_be_bytes(take(rest)?);
    let known = u32::from_be_bytes(take(rest)?);
    let keys = u32::from_be_bytes(take(rest)?);
    let mut producers = ProducerState::new(rules, now);
    if version == 2 {
        producers.set_transactions(Transactions::decode(rest)?);
    }
    for _ in 0..known {
        let (id, mut known) = producer(rest)?;
        if version == 2 {
            known.coordinator_epoch = i32::from_be_bytes(take(rest)?);
            known.marker_timestamp = i64::from_be_bytes(take(rest)?);
        }
        known.arrival = known.arrival.min(latest);
        producers.sequences.insert(id, known);
    }
    let (packed, tail) = rest.as_chunks::<KEY_BYTES>();
    if packed.len() != usize::try_from(keys).ok()? || !tail.is_empty() {
        return None;
    }
    {
        let mut window = producers.keys.write();
        for key in packed {
            let words = &mut key.as_slice();
            let packed =
                [u64::from_be_bytes(take(words)?), u64::from_be_bytes(take(words)?), u64::from_be_bytes(take(words)?)];
            let key = IdempotencyEntry::unpack(packed)?;
            window.push(IdempotencyEntry { arrival: key.arrival.min(latest), ..key });
        }
        window.set_let_go((let_go >= 0).then_some(let_go.min(latest)));
    }
    Some(producers)
}

fn producer(rest: &mut &[u8]) -> Option<(i64, ProducerEntry)> {
    let id = i64::from_be_bytes(take(rest)?);
    let epoch = i16::from_be_bytes(take(rest)?);
    let arrival = i64::from_be_bytes(take(rest)?);
    let begins = i32::from_be_bytes(take(rest)?);
    let [count] = take(rest)?;
    if ProducerId::from_i64(id).is_none_or(ProducerId::is_idempotency_key) || epoch < 0 || usize::from(count) > BATCHES
    {
        return None;
    }
    let mut known = ProducerEntry::new(epoch, (begins >= 0).then_some(begins), arrival);
    for _ in 0..count {
        let first_sequence = i32::from_be_bytes(take(rest)?);
        let last_sequence = i32::from_be_bytes(take(rest)?);
        let offset = Offset::from_i64(i64::from_be_bytes(take(rest)?))?;
        let timestamp = i64::from_be_bytes(take(rest)?);
        if first_sequence < 0 || last_sequence < 0 || sequences_behind(first_sequence, last_sequence).is_none() {
            return None;
        }
        known.push(Batch { first_sequence, last_sequence, offset, timestamp });
    }
    Some((id, known))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk::<N>()?;
    *rest = tail;
    Some(*head)
}
