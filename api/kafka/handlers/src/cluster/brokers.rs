//! Presents nodes as Kafka brokers, and handles `DescribeCluster`.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use tidegate_cluster::{KafkaAddress, MetadataImage, Node, NodeState, PartitionState};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::text;
use tidegate_model::security::ResourceType;
use tidegate_types::NodeId;

use crate::permissions::authorized_operations;

pub(super) const NO_BROKER: i32 = -1;
const BROKER_ENDPOINT: i8 = 1;
const CONTROLLER_ENDPOINT: i8 = 2;

/// Converts a node id to a broker id. The `node.id` setting allows only ids that fit into an `i32`.
pub(crate) fn broker_id(node: NodeId) -> i32 {
    i32::try_from(node.get()).unwrap_or(NO_BROKER)
}

pub(crate) fn broker_ids(nodes: &[NodeId]) -> Vec<BrokerId> {
    nodes.iter().map(|node| broker_id(*node).into()).collect()
}

/// The node's Kafka address; `None` if it has none, is not a broker, or is fenced.
pub(super) fn live_address(image: &MetadataImage, node: NodeId) -> Option<&KafkaAddress> {
    let node = image.nodes.get(&node)?;
    node.kafka_address.as_ref().filter(|_| node.roles().broker && node.state != NodeState::Fenced)
}

/// The first of `nodes` that is an unfenced broker with a Kafka address.
pub(super) fn first_live(image: &MetadataImage, nodes: impl IntoIterator<Item = NodeId>) -> BrokerId {
    nodes.into_iter().find(|node| live_address(image, *node).is_some()).map_or(NO_BROKER, broker_id).into()
}

/// The broker that is reported to Kafka clients as the controller. Any node can forward admin requests, so this broker
/// need not be the real controller. The real controller might not be a broker at all.
pub(super) fn controller(context: &Context, image: &MetadataImage) -> BrokerId {
    first_live(image, [context.gateway.node_id()].into_iter().chain(image.nodes.keys().copied()))
}

pub(super) fn offline_replicas(image: &MetadataImage, partition: &PartitionState) -> Vec<BrokerId> {
    let offline = partition.replicas.iter().filter(|node| live_address(image, **node).is_none());
    offline.map(|node| broker_id(*node).into()).collect()
}

pub(crate) async fn describe_cluster(context: &Context, request: DescribeClusterRequest) -> DescribeClusterResponse {
    if request.endpoint_type != BROKER_ENDPOINT {
        let error = match request.endpoint_type {
            CONTROLLER_ENDPOINT => ResponseError::MismatchedEndpointType,
            _ => ResponseError::UnsupportedEndpointType,
        };
        let message = text("this is the endpoint of a broker; use bootstrap.servers");
        return DescribeClusterResponse::default().with_error_code(error.code()).with_error_message(Some(message));
    }

    let image = context.gateway.metadata().image;
    let brokers =
        image.brokers().filter_map(describe).filter(|broker| request.include_fenced_brokers || !broker.is_fenced);
    let mut response = DescribeClusterResponse::default()
        .with_cluster_id(image.cluster_id.map(text).unwrap_or_default())
        .with_controller_id(controller(context, &image))
        .with_brokers(brokers.collect());

    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorized_operations(&context.gateway, ResourceType::Cluster, "");
    }
    response
}

fn describe(node: &Node) -> Option<DescribeClusterBroker> {
    let address = node.kafka_address.as_ref()?;
    let broker = DescribeClusterBroker::default()
        .with_broker_id(broker_id(node.node_id).into())
        .with_host(text(&address.host))
        .with_port(address.port.into())
        .with_rack(node.rack.as_ref().map(text))
        .with_is_fenced(node.state == NodeState::Fenced);
    Some(broker)
}
