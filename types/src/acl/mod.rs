//! The terms of ACLs: operations, types of resources, patterns, permissions and templates.
//!
//! The metadata stores the names of the variants, and the HTTP API shows them, so they are never renamed.

pub mod scoped;

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a caller does with a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Every operation.
    All,
    /// Fetching from a topic; joining a group and committing its offsets.
    Read,
    /// Producing to a topic; running transactions under a name.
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
}

impl Operation {
    /// The name in JSON.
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
        }
    }

    /// Whether resources of a type have this operation.
    pub const fn applies_to(self, resource_type: ResourceType) -> bool {
        match resource_type {
            ResourceType::Topic => true,
            ResourceType::Group => !matches!(self, Self::Write | Self::Create | Self::Alter),
            ResourceType::Cluster => !matches!(self, Self::Read | Self::Write | Self::Create | Self::Delete),
            ResourceType::TransactionalId => matches!(self, Self::All | Self::Write | Self::Describe),
        }
    }
}

/// The type of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceType {
    /// A topic.
    Topic,
    /// A consumer group or a queue.
    Group,
    /// The cluster.
    Cluster,
    /// The name of a producer of transactions.
    TransactionalId,
}

impl ResourceType {
    /// The name in JSON.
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

/// The effect of an ACL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// It allows its operation, unless another ACL denies it.
    Allow,
    /// It denies its operation.
    Deny,
}

/// The ACLs of a common role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Template {
    /// Writes to topics.
    Producer,
    /// Reads topics as a member of groups.
    Consumer,
    /// Reads topics without a group.
    BrowserTail,
    /// Manages the cluster, all topics and all groups. It reads and writes no records, but it can change ACLs.
    Operator,
}

impl Template {
    /// The operations that it allows, each with the type of its resources.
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

/// Writes the values of these types as the API does.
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
