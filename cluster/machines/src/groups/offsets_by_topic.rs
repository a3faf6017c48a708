//! A compact listing of the committed offsets of all groups on one coordinator. Every node requests this listing, so it
//! avoids repeating topic and group names.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName};

use super::cursor::CursorPosition;

/// A group's position in a partition, serialized as the JSON array `[partition, offset, leader epoch]`.
type WirePosition = (PartitionIndex, Offset, Option<LeaderEpoch>);

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetsByTopic(BTreeMap<TopicName, BTreeMap<GroupId, Vec<WirePosition>>>);

impl OffsetsByTopic {
    pub(super) fn add(
        &mut self,
        topic: TopicName,
        group: GroupId,
        positions: impl IntoIterator<Item = (PartitionIndex, CursorPosition)>,
    ) {
        let positions = positions.into_iter().map(|(partition, at)| (partition, at.next_offset, at.leader_epoch));
        self.0.entry(topic).or_default().entry(group).or_default().extend(positions);
    }

    pub fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.0.keys()
    }

    /// The groups that have offsets in a topic, each with its positions.
    pub fn groups<'a>(
        &'a self,
        topic: &TopicName,
    ) -> impl Iterator<Item = (&'a GroupId, impl Iterator<Item = (PartitionIndex, CursorPosition)> + use<'a>)> + use<'a>
    {
        let position = |&(partition, next_offset, leader_epoch): &WirePosition| {
            (partition, CursorPosition::new(next_offset, leader_epoch))
        };
        self.0.get(topic).into_iter().flatten().map(move |(group, positions)| (group, positions.iter().map(position)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offsets of a group are arrays under its topic and its name.
    #[test]
    fn offsets_keep_their_bytes() {
        let at = |partition, offset, epoch| {
            (PartitionIndex::new(partition), CursorPosition::new(Offset::new(offset).unwrap(), epoch))
        };
        let positions = [at(0, 7, Some(LeaderEpoch::new(2))), at(1, 9, None)];
        let mut offsets = OffsetsByTopic::default();
        offsets.add(TopicName::new("t").unwrap(), GroupId::new("g").unwrap(), positions);
        assert_eq!(serde_json::to_string(&offsets).unwrap(), r#"{"t":{"g":[[0,7,2],[1,9,null]]}}"#);
    }
}
