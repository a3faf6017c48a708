//! Routes each Kafka request to its handler. The connection handles produce, fetch and SASL requests itself, because
//! they have per-connection state.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;
use tidegate_kafka::context::Context;
use tidegate_kafka::wire::{Body, Request, WireError};

use crate::{admin, cluster, groups, offsets, records, shares, transactions};

/// Decodes the request, and starts a handler that returns a response of the protocol library.
macro_rules! by {
    ($handler:path, $context:ident, $request:ident) => {
        $handler($context, $request.decode()?).map(|response| Body::of(&response, $context.version)).boxed()
    };
}

/// Decodes a Kafka request, and returns a future that runs the request's handler and yields the response body.
///
/// # Errors
/// The request is malformed, or this function has no handler for its type.
pub fn dispatch<'c>(
    context: &'c Context,
    request: &Request,
) -> Result<BoxFuture<'c, Result<Body, WireError>>, WireError> {
    Ok(match request.key {
        ApiKey::Metadata => by!(cluster::metadata, context, request),
        ApiKey::DescribeCluster => by!(cluster::describe_cluster, context, request),
        ApiKey::DescribeTopicPartitions => by!(cluster::describe_topic_partitions, context, request),
        ApiKey::FindCoordinator => by!(cluster::find_coordinator, context, request),
        ApiKey::JoinGroup => by!(groups::join_group, context, request),
        ApiKey::SyncGroup => by!(groups::sync_group, context, request),
        ApiKey::Heartbeat => by!(groups::heartbeat, context, request),
        ApiKey::LeaveGroup => by!(groups::leave_group, context, request),
        ApiKey::ConsumerGroupHeartbeat => by!(groups::consumer_group_heartbeat, context, request),
        ApiKey::DescribeGroups => by!(groups::describe_groups, context, request),
        ApiKey::ConsumerGroupDescribe => by!(groups::consumer_group_describe, context, request),
        ApiKey::ListGroups => by!(groups::list_groups, context, request),
        ApiKey::DeleteGroups => by!(groups::delete_groups, context, request),
        ApiKey::OffsetCommit => by!(offsets::offset_commit, context, request),
        ApiKey::OffsetFetch => by!(offsets::offset_fetch, context, request),
        ApiKey::OffsetDelete => by!(offsets::offset_delete, context, request),
        ApiKey::TxnOffsetCommit => by!(offsets::txn_offset_commit, context, request),
        ApiKey::ShareGroupHeartbeat => by!(shares::heartbeat, context, request),
        ApiKey::ShareGroupDescribe => by!(shares::describe, context, request),
        ApiKey::ShareFetch => shares::fetch(context, request.decode()?).boxed(),
        ApiKey::ShareAcknowledge => shares::acknowledge(context, request.decode()?).boxed(),
        ApiKey::DescribeShareGroupOffsets => by!(shares::describe_offsets, context, request),
        ApiKey::AlterShareGroupOffsets => by!(shares::alter_offsets, context, request),
        ApiKey::DeleteShareGroupOffsets => by!(shares::delete_offsets, context, request),
        ApiKey::InitProducerId => by!(transactions::init_producer_id, context, request),
        ApiKey::AddPartitionsToTxn => by!(transactions::add_partitions_to_txn, context, request),
        ApiKey::AddOffsetsToTxn => by!(transactions::add_offsets_to_txn, context, request),
        ApiKey::EndTxn => by!(transactions::end_txn, context, request),
        ApiKey::DescribeProducers => by!(transactions::describe_producers, context, request),
        ApiKey::DescribeTransactions => by!(transactions::describe_transactions, context, request),
        ApiKey::ListTransactions => by!(transactions::list_transactions, context, request),
        ApiKey::ListOffsets => by!(records::list_offsets, context, request),
        ApiKey::OffsetForLeaderEpoch => by!(records::offset_for_leader_epoch, context, request),
        ApiKey::DeleteRecords => by!(records::delete_records, context, request),
        _ => return dispatch_admin(context, request),
    })
}

fn dispatch_admin<'c>(
    context: &'c Context,
    request: &Request,
) -> Result<BoxFuture<'c, Result<Body, WireError>>, WireError> {
    Ok(match request.key {
        ApiKey::CreateTopics => by!(admin::create_topics, context, request),
        ApiKey::DeleteTopics => by!(admin::delete_topics, context, request),
        ApiKey::CreatePartitions => by!(admin::create_partitions, context, request),
        ApiKey::DescribeConfigs => by!(admin::describe_configs, context, request),
        ApiKey::AlterConfigs => by!(admin::alter_configs, context, request),
        ApiKey::IncrementalAlterConfigs => by!(admin::incremental_alter_configs, context, request),
        ApiKey::ListConfigResources => by!(admin::list_config_resources, context, request),
        ApiKey::DescribeAcls => by!(admin::describe_acls, context, request),
        ApiKey::CreateAcls => by!(admin::create_acls, context, request),
        ApiKey::DeleteAcls => by!(admin::delete_acls, context, request),
        ApiKey::ElectLeaders => by!(admin::elect_leaders, context, request),
        ApiKey::AlterPartitionReassignments => by!(admin::alter_partition_reassignments, context, request),
        ApiKey::ListPartitionReassignments => by!(admin::list_partition_reassignments, context, request),
        ApiKey::AlterReplicaLogDirs => by!(admin::alter_replica_log_dirs, context, request),
        ApiKey::DescribeLogDirs => by!(admin::describe_log_dirs, context, request),
        ApiKey::DescribeQuorum => by!(admin::describe_quorum, context, request),
        ApiKey::DescribeClientQuotas => by!(admin::describe_client_quotas, context, request),
        ApiKey::AlterClientQuotas => by!(admin::alter_client_quotas, context, request),
        ApiKey::DescribeUserScramCredentials => by!(admin::describe_user_scram_credentials, context, request),
        ApiKey::AlterUserScramCredentials => by!(admin::alter_user_scram_credentials, context, request),
        ApiKey::CreateDelegationToken => by!(admin::create_delegation_token, context, request),
        ApiKey::RenewDelegationToken => by!(admin::renew_delegation_token, context, request),
        ApiKey::ExpireDelegationToken => by!(admin::expire_delegation_token, context, request),
        ApiKey::DescribeDelegationToken => by!(admin::describe_delegation_token, context, request),
        key => return Err(WireError::Unknown { key: key as i16, version: request.version }),
    })
}
