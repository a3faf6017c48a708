//! The building blocks of ACLs: operations, resource types, pattern types, permission types and templates.
//!
//! The metadata stores the names of the variants, and the HTTP API shows them, so they are never renamed.

pub mod scoped;

use std::fmt;

use serde::{Deserialize, Serialize};

/// An operation on a resource that an ACL can allow or deny.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Every operation.
    All,
    /// Fetching from a topic; joining a group and committing its offsets.
    Read,
    /// Producing to a topic; running transactions under a transactional id.
    Write,
    /// Creating a topic.
    Create,
    /// Deleting a topic, its records, or a group.
    Delete,
    /// Adding partitions to a topic; changing the nodes, replicas, users, ACLs and quotas of the cluster.
    Alter,
    /// Seeing that a resource exists, and its state.
    Describe,
    /// Reading the configs of the cluster.
    DescribeConfigs,
    /// Changing the configs of a topic or of the cluster.
    AlterConfigs,
    /// Kafka's permission on the cluster for idempotent producers. It can be allowed, so that Kafka's tools find the
    /// ACL that they created, but it has no effect: `write` on a topic is enough.
    IdempotentWrite,
}

impl Operation {
    /// The operation's name in the JSON API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Alter => "alter",
            Self::Describe => "describe",
            Self::DescribeConfigs => "describe_configs",
            Self::AlterConfigs => "alter_configs",
            Self::IdempotentWrite => "idempotent_write",
        }
    }

    /// Whether resources of a type have this operation.
    pub const fn applies_to(self, resource_type: ResourceType) -> bool {
        match resource_type {
            _ if matches!(self, Self::IdempotentWrite) => matches!(resource_type, ResourceType::Cluster),
            ResourceType::Topic => true,
            ResourceType::Group => !matches!(self, Self::Write | Self::Create | Self::Alter),
            ResourceType::Cluster => !matches!(self, Self::Read | Self::Write | Self::Create | Self::Delete),
            ResourceType::TransactionalId => matches!(self, Self::All | Self::Write | Self::Describe),
        }
    }
}

/// The type of resource that an ACL applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceType {
    /// A topic.
    Topic,
    /// A consumer group or a queue.
    Group,
    /// The cluster.
    Cluster,
    /// The name of a transactional producer.
    TransactionalId,
}

impl ResourceType {
    /// The resource type's name in the JSON API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Cluster => "cluster",
            Self::TransactionalId => "transactional_id",
        }
    }
}

/// How the name of an ACL matches the name of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PatternType {
    /// The names are equal, or the ACL's name is `*`.
    Literal,
    /// The name of the resource begins with the ACL's name.
    Prefixed,
}

/// Whether an ACL allows or denies its operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// Allows the operation, unless another ACL denies it.
    Allow,
    /// Denies the operation.
    Deny,
}

/// A predefined set of ACLs for a common kind of client, such as a producer or a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Template {
    /// The ACLs for a client that writes to topics.
    Producer,
    /// The ACLs for a client that reads topics as a member of consumer groups.
    Consumer,
    /// The ACLs for a client, such as a web page, that reads topics without a consumer group.
    BrowserTail,
    /// The ACLs for managing the cluster, all topics and all groups. They do not allow reading or writing records, but
    /// do allow changing ACLs.
    Operator,
}

impl Template {
    /// The operations that the template allows, each with its resource type.
    pub const fn permissions(self) -> &'static [(ResourceType, Operation)] {
        use {Operation as O, ResourceType as R};
        match self {
            Self::Producer => &[(R::Topic, O::Write)],
            Self::Consumer => &[(R::Topic, O::Read), (R::Group, O::Read)],
            Self::BrowserTail => &[(R::Topic, O::Read)],
            Self::Operator => &[
                (R::Cluster, O::All),
                (R::Topic, O::Create),
                (R::Topic, O::Delete),
                (R::Topic, O::Alter),
                (R::Topic, O::AlterConfigs),
                (R::Group, O::Delete),
            ],
        }
    }
}

/// Implements `Display` for these types, using the same names as the JSON API.
macro_rules! display_as_serialized {
    ($($name:ty),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.serialize(f)
            }
        }
    )*};
}
display_as_serialized!(Operation, ResourceType, Permission);
