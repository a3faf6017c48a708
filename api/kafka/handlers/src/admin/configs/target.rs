//! Resolves and authorizes the topic, broker or group that a config request refers to.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use tidegate_cluster::{Gateway, MetadataImage, Topic};
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{GroupId, NodeId, TopicName};

use super::entries::{self, Entry};
use crate::admin::items::Status;

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

#[derive(Debug)]
pub(super) enum Target {
    Topic(Arc<Topic>),
    /// The cluster-wide default, which Kafka addresses as the broker with an empty name.
    Cluster,
    Node(NodeId),
    /// A group's configs, which can be addressed even if the group does not exist.
    Group(GroupId),
}

impl Target {
    /// Finds a resource whose configs the caller may read.
    pub(super) fn to_describe(gateway: &Gateway, resource_type: i8, name: &str) -> Result<Self, Status> {
        match resource_type {
            TOPIC => gateway.authorize(Operation::Describe, Resource::topic(name))?,
            GROUP if !gateway.may(Operation::DescribeConfigs, Resource::CLUSTER) => {
                gateway.authorize(Operation::Describe, Resource::group(name))?;
            }
            _ => gateway.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?,
        }
        Self::find(gateway, resource_type, name)
    }

    /// Finds a resource whose configs the caller may change. Uses up-to-date metadata, because a change depends on the
    /// configs' current values.
    pub(super) async fn to_alter(gateway: &Gateway, resource_type: i8, name: &str) -> Result<Self, Status> {
        let resource = if resource_type == TOPIC { Resource::topic(name) } else { Resource::CLUSTER };
        gateway.authorize(Operation::AlterConfigs, resource)?;
        gateway.sync_metadata().await?;
        Self::find(gateway, resource_type, name)
    }

    fn find(gateway: &Gateway, resource_type: i8, name: &str) -> Result<Self, Status> {
        match resource_type {
            TOPIC => {
                TopicName::new(name).map_err(|error| Status::new(ResponseError::InvalidTopicException, error))?;
                Ok(Self::Topic(gateway.topic(name)?))
            }
            BROKER if name.is_empty() => Ok(Self::Cluster),
            BROKER => {
                let node = gateway.metadata().image.nodes.keys().copied().find(|node| node.to_string() == name);
                node.map(Self::Node).ok_or_else(|| Status::invalid(format!("there is no node '{name}'")))
            }
            GROUP => GroupId::new(name).map(Self::Group).map_err(Status::invalid),
            _ => Err(Status::invalid("only topics, brokers and groups have configs")),
        }
    }

    pub(super) fn entries(&self, gateway: &Gateway, image: &MetadataImage) -> Vec<Entry> {
        match self {
            Self::Topic(topic) => entries::of_topic(image, &topic.overrides, topic.replication_factor),
            Self::Cluster => entries::of_cluster(gateway, image),
            Self::Node(node) => entries::of_node(gateway, image, *node),
            Self::Group(group) => entries::of_group(image, group),
        }
    }
}
