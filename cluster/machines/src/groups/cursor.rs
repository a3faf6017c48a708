//! A member's cursor, which encodes its read positions and the version of its assignment. Clients keep the cursor as
//! opaque text, so the node stores no read positions.
//!
//! A retry carries the same cursor and therefore returns the same records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_model::cursor::{LogPosition, add_checksum, number, put, put_horizon, strip_checksum, take, take_horizon};
use tidegate_model::error::InvalidCursor;
use tidegate_types::{GroupId, LeaderEpoch, MemberId, Offset, PartitionIndex, TopicId};
use uuid::Uuid;

use super::membership::MemberEpoch;
use super::state::CommittedOffset;

const VERSION: u8 = 1;
/// The format version of a cursor that includes each partition's tombstone horizon. The horizon is the offset below
/// which compaction can remove tombstones without the reader missing a deletion.
const VERSION_WITH_HORIZONS: u8 = 3;
/// The version byte of a cursor that also stores the member's start offsets in newly assigned partitions.
const VERSION_WITH_ORIGINS: u8 = 5;

/// The next offset in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CursorPosition {
    pub next_offset: Offset,
    /// The leader epoch in which the offset was read.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Compaction can remove tombstones below this offset without this reader missing a deletion; see
    /// [`LogPosition::tombstone_horizon`]. The value is not stored with committed offsets.
    #[serde(skip)]
    pub tombstone_horizon: Offset,
}

impl CursorPosition {
    pub const fn new(next_offset: Offset, leader_epoch: Option<LeaderEpoch>) -> Self {
        Self { next_offset, leader_epoch, tombstone_horizon: Offset::ZERO }
    }
}

impl From<&CommittedOffset> for CursorPosition {
    fn from(committed: &CommittedOffset) -> Self {
        Self::new(committed.next_offset, committed.leader_epoch)
    }
}

/// A member's positions in its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupCursor {
    pub presented: MemberEpoch,
    pub positions: BTreeMap<(TopicId, PartitionIndex), CursorPosition>,
    /// The offset at which the member started to read each partition that was newly assigned in this poll. A
    /// transaction that commits this cursor checks the group's committed offsets against these start offsets, to detect
    /// that another consumer has committed in the meantime.
    pub origins: BTreeMap<(TopicId, PartitionIndex), Offset>,
}

impl GroupCursor {
    /// Returns a cursor that contains only `positions`. It refers to the same version of the member's assignment as
    /// this cursor.
    #[must_use]
    pub fn at(&self, positions: impl Iterator<Item = LogPosition>) -> Self {
        let entry = |at: LogPosition| {
            (
                (at.topic, at.partition),
                CursorPosition {
                    next_offset: at.next_offset,
                    leader_epoch: Some(at.epoch),
                    tombstone_horizon: at.tombstone_horizon,
                },
            )
        };
        Self { presented: self.presented, positions: positions.map(entry).collect(), origins: BTreeMap::new() }
    }

    /// The id of the partition revocation that the member confirms by sending this cursor back; `None` if it has no
    /// partitions to give up.
    pub fn revocation(&self) -> Option<i32> {
        Some(self.presented.revocation).filter(|revocation| *revocation != 0)
    }

    /// Whether committing this cursor makes it unnecessary to commit `other`. This cursor must be at least as far in
    /// every partition. If the member was asked to give up partitions, both cursors must also confirm the same
    /// revocation.
    pub fn covers(&self, other: &Self) -> bool {
        let is_reached = |(key, at): (_, &CursorPosition)| match self.positions.get(key) {
            Some(own) => own.next_offset >= at.next_offset,
            None => self.presented.epoch > other.presented.epoch,
        };
        let is_confirmed = self.presented.revocation.max(self.presented.epoch) >= other.presented.revocation;
        is_confirmed && other.positions.iter().all(is_reached)
    }

    /// Returns this cursor without its confirmation of a partition revocation. Sending the result back commits the same
    /// positions, but does not release the partitions that the member was asked to give up.
    #[must_use]
    pub fn unconfirmed(mut self) -> Self {
        self.presented.revocation = 0;
        self
    }

    pub fn encode(&self, group: &GroupId, member: &MemberId) -> Vec<u8> {
        let has_horizons = self.positions.values().any(|at| at.tombstone_horizon > at.next_offset);
        let version = match (self.origins.is_empty(), has_horizons) {
            (true, false) => VERSION,
            (true, true) => VERSION_WITH_HORIZONS,
            (false, _) => VERSION_WITH_ORIGINS,
        };
        let mut bytes = vec![version];
        put(&mut bytes, u64::from(self.presented.epoch.unsigned_abs()));
        put(&mut bytes, u64::from(self.presented.revocation.unsigned_abs()));
        let mut last = None;
        for ((topic, partition), position) in &self.positions {
            // Each topic is followed by its partitions, encoded as index + 1. A zero ends the list.
            if last != Some(topic) {
                if last.is_some() {
                    put(&mut bytes, 0);
                }
                bytes.extend_from_slice(topic.get().as_bytes());
                last = Some(topic);
            }
            put(&mut bytes, u64::from(partition.get()) + 1);
            put(&mut bytes, position.next_offset.get());
            put(&mut bytes, position.leader_epoch.map_or(0, |epoch| u64::from(epoch.get().unsigned_abs()) + 1));
            if version != VERSION {
                put_horizon(&mut bytes, position.tombstone_horizon, position.next_offset);
            }
            if version == VERSION_WITH_ORIGINS {
                put(&mut bytes, self.origins.get(&(*topic, *partition)).map_or(0, |origin| origin.get() + 1));
            }
        }
        add_checksum(bytes, &owner(group, member))
    }

    /// Reads a cursor.
    ///
    /// # Errors
    /// [`InvalidCursor`].
    pub fn decode(bytes: &[u8], group: &GroupId, member: &MemberId) -> Result<Self, InvalidCursor> {
        let fields = strip_checksum(bytes, &owner(group, member))?;
        let (&version, mut rest) = fields
            .split_first()
            .filter(|(version, _)| [VERSION, VERSION_WITH_HORIZONS, VERSION_WITH_ORIGINS].contains(version))
            .ok_or(InvalidCursor)?;
        let rest = &mut rest;
        let presented = MemberEpoch { epoch: number(rest)?, revocation: number(rest)? };
        let mut positions = BTreeMap::new();
        let mut origins = BTreeMap::new();
        while !rest.is_empty() {
            let (topic, after) = rest.split_first_chunk::<16>().ok_or(InvalidCursor)?;
            *rest = after;
            let topic = TopicId::new(Uuid::from_bytes(*topic));
            while !rest.is_empty() {
                let Some(partition) = number::<u32>(rest)?.checked_sub(1) else { break };
                let next_offset = Offset::new(take(rest)?).ok_or(InvalidCursor)?;
                let leader_epoch =
                    number::<i32>(rest)?.checked_sub(1).filter(|epoch| *epoch >= 0).map(LeaderEpoch::new);
                let tombstone_horizon =
                    if version == VERSION { Offset::ZERO } else { take_horizon(rest, next_offset)? };
                let key = (topic, PartitionIndex::new(partition));
                positions.insert(key, CursorPosition { next_offset, leader_epoch, tombstone_horizon });
                if version == VERSION_WITH_ORIGINS
                    && let Some(origin) = take(rest)?.checked_sub(1)
                {
                    origins.insert(key, Offset::new(origin).ok_or(InvalidCursor)?);
                }
            }
        }
        Ok(Self { presented, positions, origins })
    }
}

fn owner(group: &GroupId, member: &MemberId) -> Vec<u8> {
    format!("{}\n{}\n", group.as_str(), member.as_str()).into_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn names() -> (GroupId, MemberId) {
        (GroupId::new("billing").unwrap(), MemberId::new("a").unwrap())
    }

    proptest! {
        /// A cursor survives a round trip, and decodes only for the member that it was issued to.
        #[test]
        fn cursors_come_back(
            epoch in 0..i32::MAX,
            revocation in 0..i32::MAX,
            positions in prop::collection::btree_map(
                (0..3_u128, 0..10_000_u32),
                (0..(1_u64 << 53), prop::option::of(0..i32::MAX)),
                0..20,
            ),
        ) {
            let (group, member) = names();
            let positions = positions.into_iter().map(|((topic, partition), (offset, epoch))| {
                let position = CursorPosition::new(Offset::new(offset).unwrap(), epoch.map(LeaderEpoch::new));
                ((TopicId::new(Uuid::from_u128(topic)), PartitionIndex::new(partition)), position)
            });
            let positions = BTreeMap::from_iter(positions);
            let origins = positions.iter().skip(8).map(|(key, at)| (*key, at.next_offset.saturating_sub(3))).collect();
            let cursor = GroupCursor { presented: MemberEpoch { epoch, revocation }, positions, origins };
            let bytes = cursor.encode(&group, &member);
            prop_assert_eq!(GroupCursor::decode(&bytes, &group, &member), Ok(cursor));
            prop_assert_eq!(GroupCursor::decode(&bytes, &group, &MemberId::new("b").unwrap()), Err(InvalidCursor));
        }

        /// Any bytes are refused, or read without a panic.
        #[test]
        fn other_bytes_are_refused(mut bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let (group, member) = names();
            prop_assert_eq!(GroupCursor::decode(&bytes, &group, &member), Err(InvalidCursor));
            bytes.insert(0, VERSION);
            let bytes = add_checksum(bytes, &owner(&group, &member));
            let _ = GroupCursor::decode(&bytes, &group, &member);
        }
    }
}
