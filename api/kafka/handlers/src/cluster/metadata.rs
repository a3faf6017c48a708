//! Handles `Metadata`, including automatic topic creation.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use serde_json::Value;
use tidegate_cluster::{Error, Gateway, MetadataImage, NewTopic, Node, PartitionState, Topic};
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::{code, text};
use tidegate_model::security::{Operation, Resource, ResourceType};
use tidegate_types::cluster_config::AUTO_CREATE_TOPICS;
use tidegate_types::{TopicId, TopicName};
use tokio::time::Instant;

use super::brokers::{NO_BROKER, broker_id, broker_ids, controller, first_live, live_address, offline_replicas};
use crate::permissions::authorized_operations;

/// The first version whose clients know the error `LISTENER_NOT_FOUND`.
const LISTENER_ERROR_VERSION: i16 = 6;
/// The first version that can ask for a topic by its id.
const TOPIC_ID_VERSION: i16 = 12;
/// How long one `Metadata` request may spend auto-creating topics. The client's next request creates the rest.
const CREATION_TIME: Duration = Duration::from_secs(2);

pub(crate) async fn metadata(context: &Context, request: MetadataRequest) -> MetadataResponse {
    let gateway = &context.gateway;
    // In version 0, an empty list means all topics.
    let wanted = request.topics.filter(|topics| context.version > 0 || !topics.is_empty()).map(without_repeats);
    let refusals = match &wanted {
        Some(wanted) if request.allow_auto_topic_creation => Box::pin(create_missing(context, wanted)).await,
        _ => HashMap::new(),
    };

    let image = gateway.metadata().image;
    let view =
        View { context, image: &image, refusals, shows_permissions: request.include_topic_authorized_operations };
    let visible = image.topics.values().filter(|topic| gateway.sees_topic(topic.name.as_str()));
    let topics = match wanted {
        Some(wanted) => wanted.into_iter().map(|wanted| view.answer(wanted)).collect(),
        None => visible.map(|topic| view.topic(topic)).collect(),
    };

    let mut response = MetadataResponse::default()
        .with_brokers(image.brokers().filter_map(|node| view.broker(node)).collect())
        .with_cluster_id(image.cluster_id.map(text))
        .with_controller_id(controller(context, &image))
        .with_topics(topics);
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = authorized_operations(gateway, ResourceType::Cluster, "");
    }
    response
}

/// Looks up a topic by name. Returns a Kafka error code if the caller may not describe the topic, or if the topic does
/// not exist.
pub(super) fn find_topic<'i>(gateway: &Gateway, image: &'i MetadataImage, name: &str) -> Result<&'i Topic, i16> {
    gateway.authorize(Operation::Describe, Resource::topic(name)).map_err(|error| code(&error))?;
    match image.topic(name) {
        Some(topic) => Ok(topic),
        None if TopicName::new(name).is_ok() => Err(ResponseError::UnknownTopicOrPartition.code()),
        None => Err(ResponseError::InvalidTopicException.code()),
    }
}

/// Removes duplicates from the requested topics. If an entry has a topic id, its topic name is dropped.
fn without_repeats(mut wanted: Vec<MetadataRequestTopic>) -> Vec<MetadataRequestTopic> {
    let mut seen = HashSet::new();
    wanted.retain_mut(|topic| {
        if !topic.topic_id.is_nil() {
            topic.name = None;
        }
        seen.insert((topic.topic_id, topic.name.clone()))
    });
    wanted
}

/// Creates the missing topics that may be created. Returns the error code of each topic that was rejected by access
/// control or the partition limit.
async fn create_missing(context: &Context, wanted: &[MetadataRequestTopic]) -> HashMap<TopicName, i16> {
    let begun = Instant::now();
    let mut refusals = HashMap::new();
    for wanted in wanted {
        let Some(Ok(name)) = wanted.name.as_ref().map(|name| TopicName::new(name.as_str())) else { continue };
        if !matches!(context.gateway.topic(name.as_str()), Err(Error::TopicNotFound(_))) {
            continue;
        }

        if let Err(error @ (Error::Access(_) | Error::TooManyPartitions { .. })) = create(context, &name).await {
            refusals.insert(name, code(&error));
        }

        if begun.elapsed() > CREATION_TIME {
            break;
        }
        // Yield to other tasks: a rejected name awaits nothing, and a request can have very many names.
        tokio::task::yield_now().await;
    }
    refusals
}

/// Creates a topic with the cluster's defaults, or logs a warning if automatic creation is off.
async fn create(context: &Context, name: &TopicName) -> Result<(), Error> {
    // The setting does not apply here, because any `FindCoordinator` request creates these topics too.
    if name.is_internal() {
        return context.gateway.create_coordinator_topic(name.as_str()).await;
    }

    if !context.gateway.auto_creates_topics() {
        // Many clients only wait or time out, without naming the topic.
        context.connection.missing_topics.warn(&format!(
            "a Kafka client asks for the topic '{name}', which does not exist; create the topic, or let clients create \
             topics with: tidegate cluster config set {AUTO_CREATE_TOPICS}=true"
        ));
        return Ok(());
    }

    let new = NewTopic { name: name.clone(), partitions: None, replication_factor: None, config: BTreeMap::new() };
    let create = |gateway: Gateway| async move { gateway.create_topic(new).await };
    context.audited("Metadata", name.as_str(), Value::Null, create).await.map(drop)
}

/// The cluster state from which one `Metadata` response is built.
struct View<'v> {
    context: &'v Context,
    image: &'v MetadataImage,
    /// The error codes of the topics that could not be created.
    refusals: HashMap<TopicName, i16>,
    shows_permissions: bool,
}

impl View<'_> {
    fn answer(&self, wanted: MetadataRequestTopic) -> MetadataResponseTopic {
        let find = |name: &str| {
            find_topic(&self.context.gateway, self.image, name)
                .map_err(|code| self.refusals.get(name).copied().unwrap_or(code))
        };
        let missing = MetadataResponseTopic::default().with_topic_id(wanted.topic_id);

        let found = match &wanted.name {
            Some(name) => find(name.as_str()),
            None if self.context.version < TOPIC_ID_VERSION => {
                return missing.with_error_code(ResponseError::InvalidRequest.code());
            }
            None => match self.image.topic_by_id(TopicId::new(wanted.topic_id)) {
                Some(topic) => find(topic.name.as_str()),
                None => Err(ResponseError::UnknownTopicId.code()),
            },
        };
        match found {
            Ok(topic) => self.topic(topic),
            Err(code) => missing.with_name(wanted.name).with_error_code(code),
        }
    }

    fn topic(&self, topic: &Topic) -> MetadataResponseTopic {
        let mut described = MetadataResponseTopic::default()
            .with_name(Some(text(&topic.name).into()))
            .with_topic_id(topic.public_id().get())
            .with_is_internal(topic.name.is_internal())
            .with_partitions((0..).zip(&topic.partitions).map(|(index, state)| self.partition(index, state)).collect());

        if self.shows_permissions {
            described.topic_authorized_operations =
                authorized_operations(&self.context.gateway, ResourceType::Topic, topic.name.as_str());
        }
        described
    }

    fn partition(&self, index: i32, state: &PartitionState) -> MetadataResponsePartition {
        let leader = first_live(self.image, state.leader);
        let error_code = match state.leader {
            Some(_) if leader != NO_BROKER => 0,
            Some(_) if self.context.version >= LISTENER_ERROR_VERSION => ResponseError::ListenerNotFound.code(),
            _ => ResponseError::LeaderNotAvailable.code(),
        };

        MetadataResponsePartition::default()
            .with_error_code(error_code)
            .with_partition_index(index)
            .with_leader_id(leader)
            .with_leader_epoch(state.leader_epoch.get())
            .with_replica_nodes(broker_ids(&state.replicas))
            .with_isr_nodes(broker_ids(&state.in_sync))
            .with_offline_replicas(offline_replicas(self.image, state))
    }

    fn broker(&self, node: &Node) -> Option<MetadataResponseBroker> {
        let address = live_address(self.image, node.node_id)?;
        let broker = MetadataResponseBroker::default()
            .with_node_id(broker_id(node.node_id).into())
            .with_host(text(&address.host))
            .with_port(address.port.into())
            .with_rack(node.rack.as_ref().map(text));
        Some(broker)
    }
}
