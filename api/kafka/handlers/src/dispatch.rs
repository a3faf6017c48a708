//! Routes each Kafka request to its handler. The connection handles produce, fetch and SASL requests itself, because
//! they have per-connection state.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use tidegate_kafka::context::Context;
use tidegate_kafka::wire::{Body, Request, WireError};

use crate::{admin, cluster, groups, offsets, records, shares, transactions};

/// Decodes a Kafka request, and returns a future that runs the request's handler and yields the response body.
///
/// # Errors
/// The request is malformed, or this function has no handler for its type.
pub fn dispatch<'c>(
    context: &'c Context,
    request: &Request,
) -> Result<BoxFuture<'c, Result<Body, WireError>>, WireError> {
    macro_rules! by {
        ($handler:path) => {
            $handler(context, request.decode()?).map(|response| Body::of(&response, context.version)).boxed()
        };
    }

    Ok(match request.key {
        ApiKey::Metadata => by!(cluster::metadata),
        ApiKey::DescribeCluster => by!(cluster::describe_cluster),
        ApiKey::DescribeTopicPartitions => by!(cluster::describe_topic_partitions),
        ApiKey::FindCoordinator => by!(cluster::find_coordinator),
        ApiKey::JoinGroup => by!(groups::join_group),
        ApiKey::SyncGroup => by!(groups::sync_group),
        ApiKey::Heartbeat => by!(groups::heartbeat),
        ApiKey::LeaveGroup => by!(groups::leave_group),
        ApiKey::ConsumerGroupHeartbeat => by!(groups::consumer_group_heartbeat),
        ApiKey::DescribeGroups => by!(groups::describe_groups),
        ApiKey::ConsumerGroupDescribe => by!(groups::consumer_group_describe),
        ApiKey::ListGroups => by!(groups::list_groups),
        ApiKey::DeleteGroups => by!(groups::delete_groups),
        ApiKey::OffsetCommit => by!(offsets::offset_commit),
        ApiKey::OffsetFetch => by!(offsets::offset_fetch),
        ApiKey::OffsetDelete => by!(offsets::offset_delete),
        ApiKey::TxnOffsetCommit => by!(offsets::txn_offset_commit),
        ApiKey::ShareGroupHeartbeat => by!(shares::heartbeat),
        ApiKey::ShareGroupDescribe => by!(shares::describe),
        ApiKey::ShareFetch => shares::fetch(context, request.decode()?).boxed(),
        ApiKey::ShareAcknowledge => shares::acknowledge(context, request.decode()?).boxed(),
        ApiKey::DescribeShareGroupOffsets => by!(shares::describe_offsets),
        ApiKey::AlterShareGroupOffsets => by!(shares::alter_offsets),
        ApiKey::DeleteShareGroupOffsets => by!(shares::delete_offsets),
        ApiKey::InitProducerId => by!(transactions::init_producer_id),
        ApiKey::AddPartitionsToTxn => by!(transactions::add_partitions_to_txn),
        ApiKey::AddOffsetsToTxn => by!(transactions::add_offsets_to_txn),
        ApiKey::EndTxn => by!(transactions::end_txn),
        ApiKey::DescribeProducers => by!(transactions::describe_producers),
        ApiKey::DescribeTransactions => by!(transactions::describe_transactions),
        ApiKey::ListTransactions => by!(transactions::list_transactions),
        ApiKey::CreateTopics => by!(admin::create_topics),
        ApiKey::DeleteTopics => by!(admin::delete_topics),
        ApiKey::CreatePartitions => by!(admin::create_partitions),
        ApiKey::DescribeConfigs => by!(admin::describe_configs),
        ApiKey::AlterConfigs => by!(admin::alter_configs),
        ApiKey::IncrementalAlterConfigs => by!(admin::incremental_alter_configs),
        ApiKey::ListConfigResources => by!(admin::list_config_resources),
        ApiKey::DescribeAcls => by!(admin::describe_acls),
        ApiKey::CreateAcls => by!(admin::create_acls),
        ApiKey::DeleteAcls => by!(admin::delete_acls),
        ApiKey::ElectLeaders => by!(admin::elect_leaders),
        ApiKey::AlterPartitionReassignments => by!(admin::alter_partition_reassignments),
        ApiKey::ListPartitionReassignments => by!(admin::list_partition_reassignments),
        ApiKey::AlterReplicaLogDirs => by!(admin::alter_replica_log_dirs),
        ApiKey::DescribeLogDirs => by!(admin::describe_log_dirs),
        ApiKey::DescribeQuorum => by!(admin::describe_quorum),
        ApiKey::DescribeClientQuotas => by!(admin::describe_client_quotas),
        ApiKey::AlterClientQuotas => by!(admin::alter_client_quotas),
        ApiKey::DescribeUserScramCredentials => by!(admin::describe_user_scram_credentials),
        ApiKey::AlterUserScramCredentials => by!(admin::alter_user_scram_credentials),
        ApiKey::CreateDelegationToken => by!(admin::create_delegation_token),
        ApiKey::RenewDelegationToken => by!(admin::renew_delegation_token),
        ApiKey::ExpireDelegationToken => by!(admin::expire_delegation_token),
        ApiKey::DescribeDelegationToken => by!(admin::describe_delegation_token),
        ApiKey::ListOffsets => by!(records::list_offsets),
        ApiKey::OffsetForLeaderEpoch => by!(records::offset_for_leader_epoch),
        ApiKey::DeleteRecords => by!(records::delete_records),
        key => return Err(WireError::Unknown { key: key as i16, version: request.version }),
    })
}
