//! Cursors: read positions that clients keep as opaque bytes. This module defines the cursor of a topic reader, and the
//! encoding helpers that it shares with the cursor of a group member.
//!
//! ```text
//!   kind (1 byte) │ flags (1 byte) │ partitions │ checksum (4)
//!   each partition: distance from the one before, next offset, leader epoch (LEB128)
//! ```
//!
//! With the flag [`HAS_HORIZONS`], each partition also has the distance from its next offset to its tombstone horizon.

use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use twox_hash::XxHash3_64;

use crate::error::InvalidCursor;
use crate::metadata::image::Topic;

/// The first byte of a [`TopicCursor`]. A group member's cursor starts with a different value.
const KIND: u8 = 2;
const IS_WHOLE: u8 = 1;
const IS_IN_STATE: u8 = 2;
const HAS_HORIZONS: u8 = 4;
const CHECKSUM_BYTES: usize = 4;

/// A reader's position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPosition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The offset of the next record.
    pub next_offset: Offset,
    /// The leader epoch in which the reader reached this offset.
    pub epoch: LeaderEpoch,
    /// Used to detect that the reader has missed a deletion. If compaction removes a tombstone at or above this offset
    /// before the reader gets it, the reader is notified. Tombstones below it do not matter: the reader never received
    /// the deleted values, or has already been notified.
    pub tombstone_horizon: Offset,
}

/// Why a reader cannot continue seamlessly from its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapReason {
    /// Records were deleted before the reader received them.
    Retention,
    /// The log has lost records that the reader had already received.
    Truncation,
    /// Tombstones were removed before the reader received them. The reader's position does not change.
    Compaction,
}

impl GapReason {
    /// The reason's name in API responses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Retention => "retention",
            Self::Truncation => "truncation",
            Self::Compaction => "compaction",
        }
    }
}

/// A notice to a reader that retention, truncation or compaction has removed records that affect it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    pub partition: TopicPartition,
    /// The offset that the reader would have read next.
    pub from: Offset,
    /// The offset at which the reader continues.
    pub to: Offset,
    pub reason: GapReason,
}

/// A decoded cursor. If the topic was restored from a backup since the cursor was issued, its positions have been
/// translated to the restored logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResumedCursor {
    pub cursor: TopicCursor,
    /// The offset ranges that are missing from the restored topic, although the reader had read them in the original
    /// topic. They were not in the backup. Their partitions may no longer exist.
    pub gaps: Vec<Gap>,
}

/// A reader's positions in the partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCursor {
    /// Whether the reader follows all partitions, also those that are added later.
    pub is_whole: bool,
    /// Whether the reader is still loading the topic's current state, in which it gets only the latest record of each
    /// key.
    pub is_in_state: bool,
    /// The positions, in ascending order of their partitions.
    pub positions: Vec<LogPosition>,
}

impl TopicCursor {
    pub fn encode(&self, topic: TopicId) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32 + 8 * self.positions.len());
        let has_horizons = self.positions.iter().any(|at| at.tombstone_horizon > at.next_offset);
        let flags = u8::from(self.is_whole) * IS_WHOLE
            + u8::from(self.is_in_state) * IS_IN_STATE
            + u8::from(has_horizons) * HAS_HORIZONS;
        bytes.extend([KIND, flags]);

        let mut expected = 0;
        for at in &self.positions {
            put(&mut bytes, u64::from(at.partition.get() - expected));
            put(&mut bytes, at.next_offset.get());
            put(&mut bytes, u64::try_from(at.epoch.get()).unwrap_or(0));
            if has_horizons {
                put_horizon(&mut bytes, at.tombstone_horizon, at.next_offset);
            }
            expected = at.partition.get() + 1;
        }
        add_checksum(bytes, topic.get().as_bytes())
    }

    /// Decodes a cursor that was issued for `topic`, or for a topic from which `topic` was restored.
    ///
    /// # Errors
    /// [`InvalidCursor`].
    pub fn resume(bytes: &[u8], topic: &Topic) -> Result<ResumedCursor, InvalidCursor> {
        if let Ok(cursor) = Self::decode(bytes, topic.id) {
            return Ok(ResumedCursor { cursor, gaps: Vec::new() });
        }
        let history = &topic.history;
        let found = history.sources.iter().find_map(|source| Some((source, Self::decode(bytes, source.id).ok()?)));
        let (source, mut cursor) = found.ok_or(InvalidCursor)?;

        let mut gaps = Vec::new();
        for at in &mut cursor.positions {
            let index = at.partition.get() as usize;
            let kept =
                |offset| source.partitions.get(index).map_or(Offset::ZERO, |saved| saved.resume_at(offset, at.epoch));
            let next_offset = kept(at.next_offset);
            // The largest offset stands for the end of an epoch.
            if next_offset < at.next_offset && at.next_offset != Offset::MAX {
                let partition = TopicPartition { topic: topic.name.clone(), partition: at.partition };
                gaps.push(Gap { partition, from: at.next_offset, to: next_offset, reason: GapReason::Truncation });
            }

            let epoch = history.restored_in.get(index).copied().unwrap_or(LeaderEpoch::ZERO);
            *at = LogPosition {
                topic: topic.id,
                partition: at.partition,
                next_offset,
                epoch,
                tombstone_horizon: kept(at.tombstone_horizon),
            };
        }
        Ok(ResumedCursor { cursor, gaps })
    }

    /// Decodes a cursor whose checksum was computed with `topic`. Does not check that its partitions exist.
    fn decode(bytes: &[u8], topic: TopicId) -> Result<Self, InvalidCursor> {
        let [KIND, flags @ 0..8, rest @ ..] = strip_checksum(bytes, topic.get().as_bytes())? else {
            return Err(InvalidCursor);
        };
        let mut rest = rest;
        let mut positions = Vec::new();
        let mut expected = 0_u16;
        while !rest.is_empty() {
            let index = expected.checked_add(number(&mut rest)?).ok_or(InvalidCursor)?;
            expected = index.checked_add(1).ok_or(InvalidCursor)?;
            let next_offset = Offset::new(take(&mut rest)?).ok_or(InvalidCursor)?;
            let epoch = LeaderEpoch::new(number(&mut rest)?);
            let tombstone_horizon =
                if flags & HAS_HORIZONS == 0 { Offset::ZERO } else { take_horizon(&mut rest, next_offset)? };
            positions.push(LogPosition {
                topic,
                partition: PartitionIndex::new(index.into()),
                next_offset,
                epoch,
                tombstone_horizon,
            });
        }
        Ok(Self { is_whole: flags & IS_WHOLE != 0, is_in_state: flags & IS_IN_STATE != 0, positions })
    }
}

/// Appends a checksum that detects cursors that were truncated, changed by accident or issued for another `owner`. It
/// is not a security measure: a forged cursor reads only what the client could request anyway.
pub fn add_checksum(mut fields: Vec<u8>, owner: &[u8]) -> Vec<u8> {
    fields.extend(checksum(&fields, owner));
    fields
}

/// Checks the checksum, and returns the bytes before it.
pub fn strip_checksum<'b>(bytes: &'b [u8], owner: &[u8]) -> Result<&'b [u8], InvalidCursor> {
    let (fields, stated) = bytes.split_last_chunk().ok_or(InvalidCursor)?;
    if *stated == checksum(fields, owner) { Ok(fields) } else { Err(InvalidCursor) }
}

fn checksum(fields: &[u8], owner: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = XxHash3_64::oneshot(&[owner, fields].concat()).to_be_bytes();
    [hash[0], hash[1], hash[2], hash[3]]
}

pub fn put(bytes: &mut Vec<u8>, mut value: u64) {
    loop {
        let low = u8::try_from(value & 0x7f).unwrap_or_default();
        value >>= 7;
        if value == 0 {
            return bytes.push(low);
        }
        bytes.push(low | 0x80);
    }
}

pub fn take(rest: &mut &[u8]) -> Result<u64, InvalidCursor> {
    let mut value = 0_u64;
    for shift in (0..63).step_by(7) {
        let (byte, after) = rest.split_first().ok_or(InvalidCursor)?;
        *rest = after;
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Ok(value);
        }
    }
    Err(InvalidCursor)
}

/// Encodes a reader's tombstone horizon, the offset below which compaction may remove tombstones without affecting the
/// reader.
///
/// The horizon is stored as its distance ahead of `next`, the reader's position. A horizon that the reader has already
/// passed is decoded as 0.
pub fn put_horizon(bytes: &mut Vec<u8>, horizon: Offset, next: Offset) {
    put(bytes, horizon.get().saturating_sub(next.get()));
}

pub fn take_horizon(rest: &mut &[u8], next: Offset) -> Result<Offset, InvalidCursor> {
    match take(rest)? {
        0 => Ok(Offset::ZERO),
        distance => next.checked_add(distance).ok_or(InvalidCursor),
    }
}

pub fn number<N: TryFrom<u64>>(rest: &mut &[u8]) -> Result<N, InvalidCursor> {
    N::try_from(take(rest)?).map_err(|_| InvalidCursor)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    const TOPIC: TopicId = TopicId::new(Uuid::from_u128(1));

    fn position(partition: u32, offset: u64, epoch: i32) -> LogPosition {
        let partition = PartitionIndex::new(partition);
        let next_offset = Offset::new(offset).unwrap();
        LogPosition {
            topic: TOPIC,
            partition,
            next_offset,
            epoch: LeaderEpoch::new(epoch),
            tombstone_horizon: Offset::ZERO,
        }
    }

    /// Any 256 partitions fit into 4,000 characters of base64, with offsets below 2^49 and epochs below 2^21.
    #[test]
    fn cursors_fit_into_an_event_id() {
        let partitions = (1..=75).map(|n| n * 129).chain(9_700..9_881);
        let positions: Vec<_> = partitions.map(|partition| position(partition, (1 << 49) - 1, (1 << 21) - 1)).collect();
        assert_eq!(positions.len(), 256);
        assert!(TopicCursor { is_whole: false, is_in_state: false, positions }.encode(TOPIC).len() <= 3_000);
    }

    /// A reader of a log that has never been opened has epoch -1, which must decode as 0. If it decoded as 1, the
    /// reader would be ahead of the partition's leader.
    #[test]
    fn no_cursor_has_an_epoch_before_the_first() {
        let cursor = |epoch| TopicCursor { is_whole: true, is_in_state: false, positions: vec![position(0, 0, epoch)] };
        assert_eq!(TopicCursor::decode(&cursor(-1).encode(TOPIC), TOPIC), Ok(cursor(0)));
    }

    proptest! {
        /// A cursor survives a round trip, and decodes only for its own topic.
        #[test]
        fn cursors_come_back(
            (is_whole, is_in_state) in any::<(bool, bool)>(),
            at in prop::collection::btree_map(0..10_000_u32, (0..1_u64 << 53, 0..i32::MAX, 0..1_u64 << 53), 0..9),
        ) {
            let positions = at.into_iter().map(|(partition, (offset, epoch, horizon))| {
                let tombstone_horizon = Offset::new(horizon).filter(|_| horizon > offset).unwrap_or_default();
                LogPosition { tombstone_horizon, ..position(partition, offset, epoch) }
            });
            let cursor = TopicCursor { is_whole, is_in_state, positions: positions.collect() };
            let bytes = cursor.encode(TOPIC);
            prop_assert_eq!(TopicCursor::decode(&bytes, TOPIC), Ok(cursor));
            prop_assert_eq!(TopicCursor::decode(&bytes, TopicId::new(Uuid::nil())), Err(InvalidCursor));
        }

        /// Arbitrary bytes with a valid checksum are either rejected or decode to partitions in ascending order.
        #[test]
        fn forged_cursors_are_checked(fields: Vec<u8>) {
            let forged = add_checksum([vec![KIND, 0], fields].concat(), TOPIC.get().as_bytes());
            if let Ok(cursor) = TopicCursor::decode(&forged, TOPIC) {
                prop_assert!(cursor.positions.is_sorted_by(|a, b| a.partition < b.partition));
            }
        }
    }
}
