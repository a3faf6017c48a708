//! The committed offsets of all groups of one coordinator. Each node asks for them, so they name each topic and group
//! only once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::{GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

use super::cursor::CursorPosition;

/// A group's position in a partition. Its JSON is an array.
type WirePosition = (PartitionIndex, Offset, Option<LeaderEpoch>);

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OffsetsByTopic(BTreeMap<TopicName, BTreeMap<GroupId, Vec<WirePosition>>>);

impl OffsetsByTopic {
    /// Takes the form of cluster version 4.
    pub(crate) fn from_list(list: Vec<(GroupId, TopicPartition, CursorPosition)>) -> Self {
        let mut offsets = Self::default();
        for (group, TopicPartition { topic, partition }, at) in list {
            offsets.add(topic, group, [(partition, at)]);
        }
        offsets
    }

    /// The form of cluster version 4.
    pub(super) fn into_list(self) -> Vec<(GroupId, TopicPartition, CursorPosition)> {
        let mut list = Vec::new();
        for topic in self.topics() {
            for (group, positions) in self.groups(topic) {
                list.extend(
                    positions
                        .map(|(partition, at)| (group.clone(), TopicPartition { topic: topic.clone(), partition }, at)),
                );
            }
        }
        list
    }

    pub(super) fn add(
        &mut self,
        topic: TopicName,
        group: GroupId,
        positions: impl IntoIterator<Item = (PartitionIndex, CursorPosition)>,
    ) {
        let positions = positions.into_iter().map(|(partition, at)| (partition, at.next_offset, at.leader_epoch));
        self.0.entry(topic).or_default().entry(group).or_default().extend(positions);
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.0.keys()
    }

    /// The groups that have offsets in a topic, each with its positions.
    pub(crate) fn groups<'a>(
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

    #[test]
    fn both_forms_have_the_same_offsets() {
        let list = concat!(
            r#"[["g",{"topic":"t","partition":0},{"next_offset":7,"leader_epoch":2}],"#,
            r#"["g",{"topic":"t","partition":1},{"next_offset":9,"leader_epoch":null}]]"#,
        );
        let offsets = OffsetsByTopic::from_list(serde_json::from_str(list).unwrap());
        assert_eq!(serde_json::to_string(&offsets).unwrap(), r#"{"t":{"g":[[0,7,2],[1,9,null]]}}"#);
        assert_eq!(serde_json::to_string(&offsets.into_list()).unwrap(), list);
    }
}
