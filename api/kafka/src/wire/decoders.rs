//! The decoder of each request, for the tests and the fuzzer.

use bytes::Buf as _;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Decodable as _;

use super::produce;
use super::request::Request;

/// The number of body bytes that the decoder leaves unread; `None` if it rejects the body.
pub(super) fn unread_bytes(request: &Request) -> Option<usize> {
    let (ref mut body, version) = request.decodable();
    let is_decoded = match request.key {
        ApiKey::Metadata => MetadataRequest::decode(body, version).is_ok(),
        ApiKey::DescribeCluster => DescribeClusterRequest::decode(body, version).is_ok(),
        ApiKey::DescribeTopicPartitions => DescribeTopicPartitionsRequest::decode(body, version).is_ok(),
        ApiKey::FindCoordinator => FindCoordinatorRequest::decode(body, version).is_ok(),
        ApiKey::Produce => produce::decode(body, version).is_ok(),
        ApiKey::Fetch => FetchRequest::decode(body, version).is_ok(),
        ApiKey::ListOffsets => ListOffsetsRequest::decode(body, version).is_ok(),
        ApiKey::OffsetForLeaderEpoch => OffsetForLeaderEpochRequest::decode(body, version).is_ok(),
        ApiKey::DeleteRecords => DeleteRecordsRequest::decode(body, version).is_ok(),
        ApiKey::JoinGroup => JoinGroupRequest::decode(body, version).is_ok(),
        ApiKey::SyncGroup => SyncGroupRequest::decode(body, version).is_ok(),
        ApiKey::Heartbeat => HeartbeatRequest::decode(body, version).is_ok(),
        ApiKey::LeaveGroup => LeaveGroupRequest::decode(body, version).is_ok(),
        ApiKey::ConsumerGroupHeartbeat => ConsumerGroupHeartbeatRequest::decode(body, version).is_ok(),
        ApiKey::DescribeGroups => DescribeGroupsRequest::decode(body, version).is_ok(),
        ApiKey::ConsumerGroupDescribe => ConsumerGroupDescribeRequest::decode(body, version).is_ok(),
        ApiKey::ListGroups => ListGroupsRequest::decode(body, version).is_ok(),
        ApiKey::DeleteGroups => DeleteGroupsRequest::decode(body, version).is_ok(),
        ApiKey::OffsetCommit => OffsetCommitRequest::decode(body, version).is_ok(),
        ApiKey::OffsetFetch => OffsetFetchRequest::decode(body, version).is_ok(),
        ApiKey::OffsetDelete => OffsetDeleteRequest::decode(body, version).is_ok(),
        ApiKey::TxnOffsetCommit => TxnOffsetCommitRequest::decode(body, version).is_ok(),
        ApiKey::ShareGroupHeartbeat => ShareGroupHeartbeatRequest::decode(body, version).is_ok(),
        ApiKey::ShareGroupDescribe => ShareGroupDescribeRequest::decode(body, version).is_ok(),
        ApiKey::ShareFetch => ShareFetchRequest::decode(body, version).is_ok(),
        ApiKey::ShareAcknowledge => ShareAcknowledgeRequest::decode(body, version).is_ok(),
        ApiKey::DescribeShareGroupOffsets => DescribeShareGroupOffsetsRequest::decode(body, version).is_ok(),
        ApiKey::AlterShareGroupOffsets => AlterShareGroupOffsetsRequest::decode(body, version).is_ok(),
        ApiKey::DeleteShareGroupOffsets => DeleteShareGroupOffsetsRequest::decode(body, version).is_ok(),
        ApiKey::InitProducerId => InitProducerIdRequest::decode(body, version).is_ok(),
        ApiKey::AddPartitionsToTxn => AddPartitionsToTxnRequest::decode(body, version).is_ok(),
        ApiKey::AddOffsetsToTxn => AddOffsetsToTxnRequest::decode(body, version).is_ok(),
        ApiKey::EndTxn => EndTxnRequest::decode(body, version).is_ok(),
        ApiKey::DescribeProducers => DescribeProducersRequest::decode(body, version).is_ok(),
        ApiKey::DescribeTransactions => DescribeTransactionsRequest::decode(body, version).is_ok(),
        ApiKey::ListTransactions => ListTransactionsRequest::decode(body, version).is_ok(),
        ApiKey::CreateTopics => CreateTopicsRequest::decode(body, version).is_ok(),
        ApiKey::DeleteTopics => DeleteTopicsRequest::decode(body, version).is_ok(),
        ApiKey::CreatePartitions => CreatePartitionsRequest::decode(body, version).is_ok(),
        ApiKey::DescribeConfigs => DescribeConfigsRequest::decode(body, version).is_ok(),
        ApiKey::AlterConfigs => AlterConfigsRequest::decode(body, version).is_ok(),
        ApiKey::IncrementalAlterConfigs => IncrementalAlterConfigsRequest::decode(body, version).is_ok(),
        ApiKey::ListConfigResources => ListConfigResourcesRequest::decode(body, version).is_ok(),
        ApiKey::DescribeAcls => DescribeAclsRequest::decode(body, version).is_ok(),
        ApiKey::CreateAcls => CreateAclsRequest::decode(body, version).is_ok(),
        ApiKey::DeleteAcls => DeleteAclsRequest::decode(body, version).is_ok(),
        ApiKey::ElectLeaders => ElectLeadersRequest::decode(body, version).is_ok(),
        ApiKey::AlterPartitionReassignments => AlterPartitionReassignmentsRequest::decode(body, version).is_ok(),
        ApiKey::ListPartitionReassignments => ListPartitionReassignmentsRequest::decode(body, version).is_ok(),
        ApiKey::AlterReplicaLogDirs => AlterReplicaLogDirsRequest::decode(body, version).is_ok(),
        ApiKey::DescribeLogDirs => DescribeLogDirsRequest::decode(body, version).is_ok(),
        ApiKey::DescribeQuorum => DescribeQuorumRequest::decode(body, version).is_ok(),
        ApiKey::DescribeClientQuotas => DescribeClientQuotasRequest::decode(body, version).is_ok(),
        ApiKey::AlterClientQuotas => AlterClientQuotasRequest::decode(body, version).is_ok(),
        ApiKey::DescribeUserScramCredentials => DescribeUserScramCredentialsRequest::decode(body, version).is_ok(),
        ApiKey::AlterUserScramCredentials => AlterUserScramCredentialsRequest::decode(body, version).is_ok(),
        ApiKey::CreateDelegationToken => CreateDelegationTokenRequest::decode(body, version).is_ok(),
        ApiKey::RenewDelegationToken => RenewDelegationTokenRequest::decode(body, version).is_ok(),
        ApiKey::ExpireDelegationToken => ExpireDelegationTokenRequest::decode(body, version).is_ok(),
        ApiKey::DescribeDelegationToken => DescribeDelegationTokenRequest::decode(body, version).is_ok(),
        ApiKey::ApiVersions => ApiVersionsRequest::decode(body, version).is_ok(),
        ApiKey::SaslHandshake => SaslHandshakeRequest::decode(body, version).is_ok(),
        ApiKey::SaslAuthenticate => SaslAuthenticateRequest::decode(body, version).is_ok(),
        key => panic!("{key:?} has no decoder here"),
    };
    is_decoded.then(|| body.remaining())
}
