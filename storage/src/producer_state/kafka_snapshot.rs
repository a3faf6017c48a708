//! Reads and writes Kafka's producer snapshot, `%020d.snapshot`, which holds each producer's last batch below the
//! offset in the file name. Kafka's tools can read it. Recovery uses it only for batches that are no longer in the log.
//!
//! ```text
//! i16 version = 1 │ u32 CRC-32C of everything from byte 6 on │ i32 entries │ entries of 46 bytes
//! entry: i64 producer id │ i16 epoch │ i32 last sequence │ i64 last offset │ i32 last offset − first │ i64 timestamp │
//!        i32 coordinator epoch of the last marker, or −1 │ i64 first offset of the open transaction, or −1
//! ```
//!
//! After a marker with a new epoch, sequence and last offset are −1.
//!
//! Source: `ProducerStateManager.java` of Apache Kafka. The file has no idempotency keys, because Kafka has no such
//! feature.

use tidegate_types::Offset;
use tidegate_types::producer_id::{ProducerId, sequence_after};

use super::ProducerState;
use super::sequences::{Batch, ProducerEntry};

/// The file extension of a producer snapshot in Kafka's format.
pub(crate) const SUFFIX: &str = "snapshot";

const HEADER_BYTES: usize = 10;
const ENTRY_BYTES: usize = 46;
const CRC_START: usize = 6;

/// An upper bound on the size of the `.snapshot` file for these producers, in bytes.
pub(crate) fn length(producers: &ProducerState) -> usize {
    HEADER_BYTES + producers.sequences.len() * ENTRY_BYTES
}

pub(crate) fn encode(producers: &ProducerState) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(length(producers));
    let entries = producers.sequences.sorted();
    bytes.extend_from_slice(&1_i16.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&i32::try_from(entries.len()).unwrap_or(i32::MAX).to_be_bytes());
    for (id, known) in entries {
        let last = known.last();
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend_from_slice(&known.epoch.to_be_bytes());
        bytes.extend_from_slice(&last.map_or(-1, |last| last.last_sequence).to_be_bytes());
        bytes.extend_from_slice(&last.map_or(-1, |last| last.last_offset().to_i64()).to_be_bytes());
        bytes.extend_from_slice(&last.map_or(0, Batch::offset_delta).to_be_bytes());
        bytes.extend_from_slice(&last.map_or(known.marker_timestamp, |last| last.timestamp).to_be_bytes());
        bytes.extend_from_slice(&known.coordinator_epoch.to_be_bytes());
        let open = producers.transactions.read().open(id);
        bytes.extend_from_slice(&open.map_or(-1, |open| open.first_offset.to_i64()).to_be_bytes());
    }
    let sum = crc32c::crc32c(&bytes[CRC_START..]);
    bytes[2..CRC_START].copy_from_slice(&sum.to_be_bytes());
    bytes
}

/// The producers in a snapshot; `None` if it is damaged.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<(i64, ProducerEntry)>> {
    let (head, rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let sum = u32::from_be_bytes([head[2], head[3], head[4], head[5]]);
    let count = usize::try_from(i32::from_be_bytes([head[6], head[7], head[8], head[9]])).ok()?;
    let (entries, tail) = rest.as_chunks::<ENTRY_BYTES>();
    let is_whole =
        head[..2] == [0, 1] && sum == crc32c::crc32c(&bytes[CRC_START..]) && entries.len() == count && tail.is_empty();
    if !is_whole {
        return None;
    }
    entries.iter().map(entry).collect()
}

fn entry(bytes: &[u8; ENTRY_BYTES]) -> Option<(i64, ProducerEntry)> {
    fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
        let (head, tail) = rest.split_first_chunk::<N>()?;
        *rest = tail;
        Some(*head)
    }
    let rest = &mut bytes.as_slice();
    let id = i64::from_be_bytes(take(rest)?);
    let epoch = i16::from_be_bytes(take(rest)?);
    let last_sequence = i32::from_be_bytes(take(rest)?);
    let last_offset = i64::from_be_bytes(take(rest)?);
    let delta = u32::try_from(i32::from_be_bytes(take(rest)?)).ok()?;
    let timestamp = i64::from_be_bytes(take(rest)?);
    if ProducerId::from_i64(id).is_none_or(ProducerId::is_idempotency_key) || epoch < 0 {
        return None;
    }

    let mut known = ProducerEntry::new(epoch, None, 0);
    known.coordinator_epoch = i32::from_be_bytes(take(rest)?);
    if last_sequence < 0 {
        known.marker_timestamp = timestamp;
        return (last_offset == -1).then_some((id, known));
    }

    // Sequences wrap around, so adding this is the same as subtracting `delta`.
    let first_sequence = sequence_after(last_sequence, (1 << 31) - delta);
    let offset = Offset::new(Offset::from_i64(last_offset)?.get().checked_sub(u64::from(delta))?)?;
    known.push(Batch { first_sequence, last_sequence, offset, timestamp });
    Some((id, known))
}
