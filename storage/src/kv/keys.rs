//! The key layout of the RocksDB metadata store. The first byte of a key identifies the kind of entry.
//!
//! These bytes are stored on disk, so they must never change or be reused for another kind. Numbers in keys are
//! big-endian, so that entries sort in numeric order.
//!
//! | kind | rest of the key | value |
//! |---|---|---|
//! | 1 identity | – | format version (1 byte), store id (16), node id (8, big-endian) |
//! | 2 vote | – | opaque |
//! | 3 committed | – | opaque |
//! | 4 last purged | – | opaque |
//! | 5 log entry | index (8) | opaque |
//! | 6 applied | – | opaque |
//! | 7 metadata: cluster | – | opaque |
//! | 8 metadata: node | node id (8) | opaque |
//! | 9 metadata: topic | topic id (16) | opaque |
//! | 10 snapshot header | – | last index + 1 (8, big-endian), then opaque |
//! | 11 snapshot data | – | opaque |
//! | 12 metadata: producer | name (UTF-8, not empty) | opaque |
//! | 13 metadata: account | name (opaque, not empty) | opaque |
//! | 14 store generations | – | opaque |
//! | 15 metadata: queue | name (UTF-8, not empty) | opaque |
//! | 16 metadata: partition | topic id (16), partition index (4) | opaque |

use tidegate_types::{NodeId, PartitionIndex, TopicId};
use uuid::Uuid;

/// The kind of an entry in the RocksDB store, which is encoded in the first byte of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum KeyKind {
    Identity = 1,
    Vote = 2,
    Committed = 3,
    LastPurged = 4,
    LogEntry = 5,
    Applied = 6,
    MetadataCluster = 7,
    MetadataNode = 8,
    MetadataTopic = 9,
    SnapshotHeader = 10,
    SnapshotData = 11,
    MetadataProducer = 12,
    MetadataAccount = 13,
    StoreGenerations = 14,
    MetadataQueue = 15,
    MetadataPartition = 16,
}

impl KeyKind {
    /// The byte with which all RocksDB keys of this kind start.
    pub(super) const fn ordinal(self) -> u8 {
        self as u8
    }

    /// The complete RocksDB key for a kind that has only one entry, such as the Raft vote.
    pub(super) const fn only(self) -> [u8; 1] {
        [self.ordinal()]
    }
}

/// The RocksDB key of the Raft log entry with this index.
pub(super) fn log_entry(index: u64) -> [u8; 9] {
    numbered(KeyKind::LogEntry, index)
}

/// Extracts the Raft log index from a RocksDB key; `None` if the key is not a log entry's.
pub(super) fn log_index(key: &[u8]) -> Option<u64> {
    match key.split_first() {
        Some((kind, index)) if *kind == KeyKind::LogEntry.ordinal() => Some(u64::from_be_bytes(index.try_into().ok()?)),
        _ => None,
    }
}

/// The exclusive upper bound of the RocksDB keys of Raft log entries.
pub(super) const LOG_END: [u8; 1] = [KeyKind::LogEntry.ordinal() + 1];
/// The key ranges that hold metadata, each as an inclusive start and an exclusive end.
pub(super) const METADATA: [([u8; 1], [u8; 1]); 3] = [
    ([KeyKind::MetadataCluster.ordinal()], [KeyKind::MetadataTopic.ordinal() + 1]),
    ([KeyKind::MetadataProducer.ordinal()], [KeyKind::MetadataAccount.ordinal() + 1]),
    ([KeyKind::MetadataQueue.ordinal()], [KeyKind::MetadataPartition.ordinal() + 1]),
];

const _: () = assert!(KeyKind::MetadataCluster.ordinal() < KeyKind::MetadataNode.ordinal());
const _: () = assert!(KeyKind::MetadataNode.ordinal() < KeyKind::MetadataTopic.ordinal());

/// The key under which one object of the cluster metadata is stored in RocksDB.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetadataKey {
    /// The key of the cluster-wide metadata.
    Cluster,
    /// The key of a node's metadata.
    Node(NodeId),
    /// The key of the metadata of a topic, without the state of its partitions.
    Topic(TopicId),
    /// The key of a named producer's metadata.
    Producer(String),
    /// The key of a security entry: a user, a token, a set of ACLs or a quota.
    Account(Vec<u8>),
    /// The key of a queue's definition.
    Queue(String),
    /// The key of a partition's replicas and leader.
    Partition(TopicId, PartitionIndex),
}

impl MetadataKey {
    /// The bytes of the key in RocksDB.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Cluster => KeyKind::MetadataCluster.only().to_vec(),
            Self::Node(id) => numbered(KeyKind::MetadataNode, id.get()).to_vec(),
            Self::Topic(id) => [KeyKind::MetadataTopic.only().as_slice(), id.get().as_bytes()].concat(),
            Self::Producer(name) => [KeyKind::MetadataProducer.only().as_slice(), name.as_bytes()].concat(),
            Self::Account(name) => [KeyKind::MetadataAccount.only().as_slice(), name].concat(),
            Self::Queue(name) => [KeyKind::MetadataQueue.only().as_slice(), name.as_bytes()].concat(),
            Self::Partition(id, index) => {
                let kind = KeyKind::MetadataPartition.only();
                [kind.as_slice(), id.get().as_bytes().as_slice(), index.get().to_be_bytes().as_slice()].concat()
            }
        }
    }

    /// Decodes a RocksDB key; `None` if it is not a key of the cluster metadata.
    pub(super) fn decode(key: &[u8]) -> Option<Self> {
        let (kind, rest) = key.split_first()?;
        let name = || std::str::from_utf8(rest).ok().filter(|name| !name.is_empty()).map(str::to_owned);
        if *kind == KeyKind::MetadataCluster.ordinal() && rest.is_empty() {
            Some(Self::Cluster)
        } else if *kind == KeyKind::MetadataNode.ordinal() {
            Some(Self::Node(NodeId::new(u64::from_be_bytes(rest.try_into().ok()?))))
        } else if *kind == KeyKind::MetadataTopic.ordinal() {
            Some(Self::Topic(TopicId::new(Uuid::from_slice(rest).ok()?)))
        } else if *kind == KeyKind::MetadataProducer.ordinal() {
            name().map(Self::Producer)
        } else if *kind == KeyKind::MetadataQueue.ordinal() {
            name().map(Self::Queue)
        } else if *kind == KeyKind::MetadataAccount.ordinal() && !rest.is_empty() {
            Some(Self::Account(rest.to_vec()))
        } else if *kind == KeyKind::MetadataPartition.ordinal() {
            let (id, index) = rest.split_first_chunk::<16>()?;
            let index = PartitionIndex::new(u32::from_be_bytes(index.try_into().ok()?));
            Some(Self::Partition(TopicId::new(Uuid::from_bytes(*id)), index))
        } else {
            None
        }
    }
}

fn numbered(kind: KeyKind, number: u64) -> [u8; 9] {
    let mut key = [kind.ordinal(); 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The keys have the bytes that existing stores have.
    #[test]
    fn keys_keep_their_bytes() {
        assert_eq!(KeyKind::Identity.only(), [1]);
        assert_eq!(KeyKind::Vote.only(), [2]);
        assert_eq!(KeyKind::Committed.only(), [3]);
        assert_eq!(KeyKind::LastPurged.only(), [4]);
        assert_eq!(log_entry(258), [5, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(LOG_END, [6]);
        assert_eq!(KeyKind::Applied.only(), [6]);
        assert_eq!(KeyKind::StoreGenerations.only(), [14]);
        assert_eq!(MetadataKey::Cluster.encode(), [7]);
        assert_eq!(MetadataKey::Node(NodeId::new(3)).encode(), [8, 0, 0, 0, 0, 0, 0, 0, 3]);
        assert_eq!(
            MetadataKey::Topic(TopicId::new(Uuid::from_u128(5))).encode(),
            [9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5]
        );
        assert_eq!(MetadataKey::Producer("ab".to_owned()).encode(), [12, b'a', b'b']);
        assert_eq!(METADATA, [([7], [10]), ([12], [14]), ([15], [17])]);
        assert_eq!(
            MetadataKey::Partition(TopicId::new(Uuid::from_u128(5)), PartitionIndex::new(258)).encode(),
            [16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 1, 2]
        );
        assert_eq!(MetadataKey::Queue("q".to_owned()).encode(), [15, b'q']);
        assert_eq!(MetadataKey::Account(vec![1, 2]).encode(), [13, 1, 2]);
        assert_eq!(KeyKind::SnapshotHeader.only(), [10]);
        assert_eq!(KeyKind::SnapshotData.only(), [11]);
    }

    /// Keys that were never written are not decoded.
    #[test]
    fn foreign_keys_are_nothing() {
        for key in [&[][..], &[7, 0], &[8, 0, 0], &[9; 16], &[10], &[9; 18], &[12], &[12, 0xff], &[16; 20], &[16; 22]] {
            assert_eq!(MetadataKey::decode(key), None, "{key:?}");
        }
        for key in [&[][..], &[5], &[5; 8], &[5; 10], &[4; 9]] {
            assert_eq!(log_index(key), None, "{key:?}");
        }
    }

    proptest! {
        /// Keys are decoded as they were encoded, and are ordered by their numbers.
        #[test]
        fn the_order_of_keys_is_the_order_of_numbers(a: u64, b: u64, topic: u128, index: u32) {
            prop_assert_eq!(log_index(&log_entry(a)), Some(a));
            prop_assert_eq!(log_entry(a).cmp(&log_entry(b)), a.cmp(&b));
            prop_assert!(log_entry(a).as_slice() < LOG_END.as_slice());
            let named = MetadataKey::Producer(format!("p{a}"));
            let partition = MetadataKey::Partition(TopicId::new(Uuid::from_u128(topic)), PartitionIndex::new(index));
            let topic = MetadataKey::Topic(TopicId::new(Uuid::from_u128(topic)));
            let keys =
                [MetadataKey::Cluster, MetadataKey::Node(NodeId::new(a)), topic, named, MetadataKey::Account(vec![0])];
            for key in keys.into_iter().chain([MetadataKey::Queue(format!("q{a}")), partition]) {
                let encoded = key.encode();
                let is_in = |(from, to): &([u8; 1], [u8; 1])| {
                    encoded.as_slice() >= from.as_slice() && encoded.as_slice() < to.as_slice()
                };
                prop_assert!(METADATA.iter().any(is_in));
                prop_assert_eq!(MetadataKey::decode(&encoded), Some(key));
            }
        }
    }
}
