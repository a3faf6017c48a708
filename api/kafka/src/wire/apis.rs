//! The requests that the node serves: their versions, and the types of their fields in the order in which they are
//! sent. The source is the protocol guide of Apache Kafka 4.1, and KIP-1206 and KIP-1222 for version 2 of the share
//! requests. A test compares each version with its decoder.

use std::ops::RangeInclusive;

use kafka_protocol::messages::ApiKey;

use super::layout::{BYTES, Field, I8, I16, I32, I64, TEXT, UUID, list, optional, row, rows};

/// One supported Kafka request type, with its versions and field layout.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) key: ApiKey,
    pub(crate) versions: RangeInclusive<i16>,
    pub(super) fields: &'static [Field],
}

const fn api(key: ApiKey, versions: RangeInclusive<i16>, fields: &'static [Field]) -> Api {
    Api { key, versions, fields }
}

const ACKNOWLEDGEMENTS: Field = rows(&[UUID, rows(&[I32, rows(&[I64, I64, list(&I8)])])]);

pub(crate) const APIS: &[Api] = &[
    api(ApiKey::Metadata, 0..=13, &[rows(&[UUID.since(10), TEXT]), I8.since(4), I8.since(8).until(10), I8.since(8)]),
    api(ApiKey::DescribeCluster, 0..=2, &[I8, I8.since(1), I8.since(2)]),
    api(ApiKey::DescribeTopicPartitions, 0..=0, &[rows(&[TEXT]), I32, optional(&[TEXT, I32])]),
    api(ApiKey::FindCoordinator, 0..=6, &[TEXT.until(3), I8.since(1), list(&TEXT).since(4)]),
    api(ApiKey::Produce, 0..=12, &[TEXT.since(3), I16, I32, rows(&[TEXT, rows(&[I32, BYTES])])]),
    api(
        ApiKey::Fetch,
        4..=17,
        &[
            I32.until(14),
            I32,
            I32,
            I32,
            I8,
            I32.since(7),
            I32.since(7),
            rows(&[
                TEXT.until(12),
                UUID.since(13),
                rows(&[I32, I32.since(9), I64, I32.since(12), I64.since(5), I32, UUID.since(17).tagged(0)]),
            ]),
            rows(&[TEXT.until(12), UUID.since(13), list(&I32)]).since(7),
            TEXT.since(11),
            TEXT.since(12).tagged(0),
            row(&[I32, I64]).since(15).tagged(1),
        ],
    ),
    api(
        ApiKey::ListOffsets,
        1..=10,
        &[I32, I8.since(2), rows(&[TEXT, rows(&[I32, I32.since(4), I64])]), I32.since(10)],
    ),
    api(ApiKey::OffsetForLeaderEpoch, 2..=4, &[I32.since(3), rows(&[TEXT, rows(&[I32, I32, I32])])]),
    api(ApiKey::DeleteRecords, 0..=2, &[rows(&[TEXT, rows(&[I32, I64])]), I32]),
    api(
        ApiKey::JoinGroup,
        0..=9,
        &[TEXT, I32, I32.since(1), TEXT, TEXT.since(5), TEXT, rows(&[TEXT, BYTES]), TEXT.since(8)],
    ),
    api(
        ApiKey::SyncGroup,
        0..=5,
        &[TEXT, I32, TEXT, TEXT.since(3), TEXT.since(5), TEXT.since(5), rows(&[TEXT, BYTES])],
    ),
    api(ApiKey::Heartbeat, 0..=4, &[TEXT, I32, TEXT, TEXT.since(3)]),
    api(ApiKey::LeaveGroup, 0..=5, &[TEXT, TEXT.until(2), rows(&[TEXT, TEXT, TEXT.since(5)]).since(3)]),
    api(
        ApiKey::ConsumerGroupHeartbeat,
        0..=1,
        &[TEXT, TEXT, I32, TEXT, TEXT, I32, list(&TEXT), TEXT.since(1), TEXT, rows(&[UUID, list(&I32)])],
    ),
    api(ApiKey::DescribeGroups, 0..=6, &[list(&TEXT), I8.since(3)]),
    api(ApiKey::ConsumerGroupDescribe, 0..=1, &[list(&TEXT), I8]),
    api(ApiKey::ListGroups, 0..=5, &[list(&TEXT).since(4), list(&TEXT).since(5)]),
    api(ApiKey::DeleteGroups, 0..=2, &[list(&TEXT)]),
    api(
        ApiKey::OffsetCommit,
        2..=9,
        &[TEXT, I32, TEXT, TEXT.since(7), I64.until(4), rows(&[TEXT, rows(&[I32, I64, I32.since(6), TEXT])])],
    ),
    api(
        ApiKey::OffsetFetch,
        1..=9,
        &[
            TEXT.until(7),
            rows(&[TEXT, list(&I32)]).until(7),
            rows(&[TEXT, TEXT.since(9), I32.since(9), rows(&[TEXT, list(&I32)])]).since(8),
            I8.since(7),
        ],
    ),
    api(ApiKey::OffsetDelete, 0..=0, &[TEXT, rows(&[TEXT, rows(&[I32])])]),
    api(
        ApiKey::TxnOffsetCommit,
        0..=5,
        &[
            TEXT,
            TEXT,
            I64,
            I16,
            I32.since(3),
            TEXT.since(3),
            TEXT.since(3),
            rows(&[TEXT, rows(&[I32, I64, I32.since(2), TEXT])]),
        ],
    ),
    api(ApiKey::ShareGroupHeartbeat, 1..=1, &[TEXT, TEXT, I32, TEXT, list(&TEXT)]),
    api(ApiKey::ShareGroupDescribe, 1..=1, &[list(&TEXT), I8]),
    api(
        ApiKey::ShareFetch,
        1..=2,
        &[
            TEXT,
            TEXT,
            I32,
            I32,
            I32,
            I32,
            I32,
            I32,
            I8.since(2),
            I8.since(2),
            ACKNOWLEDGEMENTS,
            rows(&[UUID, list(&I32)]),
        ],
    ),
    api(ApiKey::ShareAcknowledge, 1..=2, &[TEXT, TEXT, I32, I8.since(2), ACKNOWLEDGEMENTS]),
    api(ApiKey::DescribeShareGroupOffsets, 0..=0, &[rows(&[TEXT, rows(&[TEXT, list(&I32)])])]),
    api(ApiKey::AlterShareGroupOffsets, 0..=0, &[TEXT, rows(&[TEXT, rows(&[I32, I64])])]),
    api(ApiKey::DeleteShareGroupOffsets, 0..=0, &[TEXT, rows(&[TEXT])]),
    api(ApiKey::InitProducerId, 0..=5, &[TEXT, I32, I64.since(3), I16.since(3)]),
    api(
        ApiKey::AddPartitionsToTxn,
        0..=5,
        &[
            rows(&[TEXT, I64, I16, I8, rows(&[TEXT, list(&I32)])]).since(4),
            TEXT.until(3),
            I64.until(3),
            I16.until(3),
            rows(&[TEXT, list(&I32)]).until(3),
        ],
    ),
    api(ApiKey::AddOffsetsToTxn, 0..=4, &[TEXT, I64, I16, TEXT]),
    api(ApiKey::EndTxn, 0..=5, &[TEXT, I64, I16, I8]),
    api(ApiKey::DescribeProducers, 0..=0, &[rows(&[TEXT, list(&I32)])]),
    api(ApiKey::DescribeTransactions, 0..=0, &[list(&TEXT)]),
    api(ApiKey::ListTransactions, 0..=2, &[list(&TEXT), list(&I64), I64.since(1), TEXT.since(2)]),
    api(
        ApiKey::CreateTopics,
        2..=7,
        &[rows(&[TEXT, I32, I16, rows(&[I32, list(&I32)]), rows(&[TEXT, TEXT])]), I32, I8],
    ),
    api(ApiKey::DeleteTopics, 1..=6, &[rows(&[TEXT, UUID]).since(6), list(&TEXT).until(5), I32]),
    api(ApiKey::CreatePartitions, 0..=3, &[rows(&[TEXT, I32, rows(&[list(&I32)])]), I32, I8]),
    api(ApiKey::DescribeConfigs, 1..=4, &[rows(&[I8, TEXT, list(&TEXT)]), I8, I8.since(3)]),
    api(ApiKey::AlterConfigs, 0..=2, &[rows(&[I8, TEXT, rows(&[TEXT, TEXT])]), I8]),
    api(ApiKey::IncrementalAlterConfigs, 0..=1, &[rows(&[I8, TEXT, rows(&[TEXT, I8, TEXT])]), I8]),
    api(ApiKey::ListConfigResources, 0..=1, &[list(&I8).since(1)]),
    api(ApiKey::DescribeAcls, 1..=3, &[I8, TEXT, I8, TEXT, TEXT, I8, I8]),
    api(ApiKey::CreateAcls, 1..=3, &[rows(&[I8, TEXT, I8, TEXT, TEXT, I8, I8])]),
    api(ApiKey::DeleteAcls, 1..=3, &[rows(&[I8, TEXT, I8, TEXT, TEXT, I8, I8])]),
    api(ApiKey::ElectLeaders, 0..=2, &[I8.since(1), rows(&[TEXT, list(&I32)]), I32]),
    api(ApiKey::AlterPartitionReassignments, 0..=1, &[I32, I8.since(1), rows(&[TEXT, rows(&[I32, list(&I32)])])]),
    api(ApiKey::ListPartitionReassignments, 0..=0, &[I32, rows(&[TEXT, list(&I32)])]),
    api(ApiKey::AlterReplicaLogDirs, 1..=2, &[rows(&[TEXT, rows(&[TEXT, list(&I32)])])]),
    api(ApiKey::DescribeLogDirs, 1..=4, &[rows(&[TEXT, list(&I32)])]),
    api(ApiKey::DescribeQuorum, 0..=2, &[rows(&[TEXT, rows(&[I32])])]),
    api(ApiKey::DescribeClientQuotas, 0..=1, &[rows(&[TEXT, I8, TEXT]), I8]),
    api(ApiKey::AlterClientQuotas, 0..=1, &[rows(&[rows(&[TEXT, TEXT]), rows(&[TEXT, I64, I8])]), I8]),
    api(ApiKey::DescribeUserScramCredentials, 0..=0, &[rows(&[TEXT])]),
    api(ApiKey::AlterUserScramCredentials, 0..=0, &[rows(&[TEXT, I8]), rows(&[TEXT, I8, I32, BYTES, BYTES])]),
    api(ApiKey::CreateDelegationToken, 1..=3, &[TEXT.since(3), TEXT.since(3), rows(&[TEXT, TEXT]), I64]),
    api(ApiKey::RenewDelegationToken, 1..=2, &[BYTES, I64]),
    api(ApiKey::ExpireDelegationToken, 1..=2, &[BYTES, I64]),
    api(ApiKey::DescribeDelegationToken, 1..=3, &[rows(&[TEXT, TEXT])]),
    api(ApiKey::ApiVersions, 0..=4, &[TEXT.since(3), TEXT.since(3)]),
    api(ApiKey::SaslHandshake, 0..=1, &[TEXT]),
    api(ApiKey::SaslAuthenticate, 0..=2, &[BYTES]),
];
