//! The partitions of a topic, stored so that a change to a few of them does not have to visit the others.

use std::ops::Index;
use std::slice;
use std::sync::Arc;

use tidegate_types::{NodeId, PartitionIndex};

use super::partition::PartitionState;

/// The number of partitions in each chunk except the last.
const CHUNK_PARTITIONS: usize = 16;

type Chunk = Arc<[Arc<PartitionState>]>;

/// The partitions of a topic, by index. A clone shares all chunks of the list, and a change copies only the chunks
/// that it affects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionList {
    chunks: Vec<Chunk>,
    len: usize,
    /// Every replica, sorted by node and then by partition. This index is derived from `chunks`.
    replicas: Arc<[(NodeId, PartitionIndex)]>,
    fewest_replicas: usize,
}

impl PartitionList {
    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn iter(&self) -> Iter<'_> {
        Iter { chunks: self.chunks.iter(), current: slice::Iter::default() }
    }

    pub(super) fn get(&self, index: usize) -> Option<&Arc<PartitionState>> {
        self.chunks.get(index / CHUNK_PARTITIONS)?.get(index % CHUNK_PARTITIONS)
    }

    /// The partitions that have a replica on a node, in ascending order.
    pub fn on_node(&self, node_id: NodeId) -> impl Iterator<Item = PartitionIndex> {
        let first = self.replicas.partition_point(|(node, _)| *node < node_id);
        self.replicas[first..].iter().take_while(move |(node, _)| *node == node_id).map(|(_, index)| *index)
    }

    /// The smallest number of [`PartitionState::settled_replicas`] of any partition; 0 if the list is empty.
    pub const fn fewest_replicas(&self) -> usize {
        self.fewest_replicas
    }

    /// Replaces the state of some partitions. The other partitions are visited only if a list of replicas changes.
    ///
    /// # Panics
    /// If one of the partitions does not exist.
    pub fn replace(&mut self, partitions: impl IntoIterator<Item = (PartitionIndex, PartitionState)>) {
        let mut has_moved = false;
        for (index, state) in partitions {
            let index = index.get() as usize;
            let slot = &mut Arc::make_mut(&mut self.chunks[index / CHUNK_PARTITIONS])[index % CHUNK_PARTITIONS];
            has_moved |= slot.replicas != state.replicas || slot.settled_replicas() != state.settled_replicas();
            *slot = Arc::new(state);
        }

        if has_moved {
            self.index_replicas();
        }
    }

    fn index_replicas(&mut self) {
        let mut replicas = Vec::new();
        for (index, state) in (0..).map(PartitionIndex::new).zip(self.iter()) {
            replicas.extend(state.replicas.iter().map(|node| (*node, index)));
        }
        replicas.sort_unstable();

        self.replicas = Arc::from(replicas);
        self.fewest_replicas = self.iter().map(|state| state.settled_replicas().len()).min().unwrap_or(0);
    }
}

impl FromIterator<Arc<PartitionState>> for PartitionList {
    fn from_iter<I: IntoIterator<Item = Arc<PartitionState>>>(partitions: I) -> Self {
        let partitions = Vec::from_iter(partitions);
        let chunks = partitions.chunks(CHUNK_PARTITIONS).map(Chunk::from).collect();

        let mut list = Self { chunks, len: partitions.len(), ..Self::default() };
        list.index_replicas();
        list
    }
}

impl Index<usize> for PartitionList {
    type Output = Arc<PartitionState>;

    fn index(&self, index: usize) -> &Self::Output {
        &self.chunks[index / CHUNK_PARTITIONS][index % CHUNK_PARTITIONS]
    }
}

impl<'a> IntoIterator for &'a PartitionList {
    type Item = &'a Arc<PartitionState>;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

/// Iterates over a [`PartitionList`] in the order of the indexes.
#[derive(Debug, Clone)]
pub struct Iter<'a> {
    chunks: slice::Iter<'a, Chunk>,
    current: slice::Iter<'a, Arc<PartitionState>>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a Arc<PartitionState>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.current.as_slice().is_empty() {
            self.current = self.chunks.next()?.iter();
        }
        self.current.next()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::subsequence;
    use tidegate_types::LeaderEpoch;

    use super::*;
    use crate::metadata::election::ElectionState;
    use crate::metadata::partition::PartitionMove;

    /// A partition on up to three nodes. If it is moving, it had only the first of them before the move.
    fn partition() -> impl Strategy<Value = PartitionState> {
        let nodes = subsequence(Vec::from_iter((1..=3).map(NodeId::new)), 1..=3);
        (nodes, any::<bool>(), any::<u32>()).prop_map(|(replicas, is_moving, partition_epoch)| {
            let moving = PartitionMove { reassignment: 1, origin: replicas[..1].to_vec(), target: replicas.clone() };
            PartitionState {
                replicas,
                in_sync: Vec::new(),
                leader: None,
                leader_epoch: LeaderEpoch::ZERO,
                partition_epoch,
                eligible: Vec::new(),
                moving: is_moving.then(|| Box::new(moving)),
                election: ElectionState::default(),
            }
        })
    }

    fn assert_matches(list: &PartitionList, expected: &[Arc<PartitionState>]) {
        assert_eq!(list.len(), expected.len());
        assert!(list.iter().eq(expected));
        assert!((0..=expected.len()).all(|index| list.get(index) == expected.get(index)));
        assert_eq!(Some(list.fewest_replicas()), expected.iter().map(|state| state.settled_replicas().len()).min());

        for node in (0..=4).map(NodeId::new) {
            let all = (0..).map(PartitionIndex::new).zip(expected);
            let on_node = all.filter(|(_, state)| state.replicas.contains(&node)).map(|(index, _)| index);
            assert!(list.on_node(node).eq(on_node));
        }
    }

    proptest! {
        /// After any changes, the list gives the same answers as a scan of a vector, and earlier clones are unchanged.
        #[test]
        fn a_list_behaves_like_a_vector(
            initial in prop_oneof![vec(partition(), 1..3), vec(partition(), 1..50)],
            changes in vec((0..50_u32, partition()), 0..20),
        ) {
            let mut expected = Vec::from_iter(initial.into_iter().map(Arc::new));
            let mut list = PartitionList::from_iter(expected.clone());
            assert_matches(&list, &expected);

            for (number, state) in changes {
                let index = number % u32::try_from(expected.len()).unwrap();
                let before = list.clone();
                list.replace([(PartitionIndex::new(index), state.clone())]);
                assert_matches(&before, &expected);

                expected[index as usize] = Arc::new(state);
                assert_matches(&list, &expected);
            }
        }
    }
}
