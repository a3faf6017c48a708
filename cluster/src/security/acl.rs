//! Operations, resources and ACLs. The model is Kafka's; `docs/decisions/accounts.md` lists the differences.
//!
//! These types are stored in the metadata, so their fields and variants are never renamed.

use std::fmt;
use std::net::IpAddr;
use std::ops::{BitAnd, BitOr, Not};

use serde::{Deserialize, Serialize};

use super::principal::Principal;

/// As the literal name of an ACL: every resource of its type. The cluster has this name.
pub const ANY_NAME: &str = "*";

/// What a caller does with a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// Every operation.
    All,
    /// Fetching from a topic; joining a group and committing its offsets.
    Read,
    /// Producing to a topic.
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
            ResourceType::Group => matches!(self, Self::All | Self::Read | Self::Delete | Self::Describe),
            ResourceType::Cluster => !matches!(self, Self::Read | Self::Write | Self::Create | Self::Delete),
        }
    }

    /// The operation alone.
    const fn alone(self) -> Operations {
        if matches!(self, Self::All) { Operations::ALL } else { Operations(1 << self as u16) }
    }

    /// What allowing the operation allows. Each operation implies `describe`, because its response describes the
    /// resource.
    pub(super) fn implied(self) -> Operations {
        let configs = if self == Self::AlterConfigs { Self::DescribeConfigs } else { self };
        self.alone() | configs.alone() | Self::Describe.alone()
    }
}

/// A set of operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Operations(u16);

impl Operations {
    pub(super) const NONE: Self = Self(0);
    pub(super) const ALL: Self = Self(u16::MAX);

    pub(crate) fn has(self, operation: Operation) -> bool {
        self.covers(operation.alone())
    }

    pub(super) fn covers(self, other: Self) -> bool {
        self & other == other
    }
}

impl BitOr for Operations {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Operations {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Not for Operations {
    type Output = Self;

    fn not(self) -> Self {
        Self(!self.0)
    }
}

/// The type of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResourceType {
    /// A topic.
    Topic,
    /// A consumer group.
    Group,
    /// The cluster.
    Cluster,
}

impl ResourceType {
    /// The name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Cluster => "cluster",
        }
    }
}

/// A resource, which need not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource<'n> {
    /// Its type.
    pub resource_type: ResourceType,
    /// Its name; [`ANY_NAME`] for the cluster.
    pub name: &'n str,
}

impl<'n> Resource<'n> {
    /// The cluster.
    pub const CLUSTER: Self = Self { resource_type: ResourceType::Cluster, name: ANY_NAME };

    /// The topic with this name.
    pub const fn topic(name: &'n str) -> Self {
        Self { resource_type: ResourceType::Topic, name }
    }

    /// The group with this name.
    pub const fn group(name: &'n str) -> Self {
        Self { resource_type: ResourceType::Group, name }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.resource_type {
            ResourceType::Cluster => f.write_str("the cluster"),
            ResourceType::Topic | ResourceType::Group => write!(f, "{} '{}'", self.resource_type.as_str(), self.name),
        }
    }
}

/// How the name of an ACL matches the name of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PatternType {
    /// The names are equal, or that of the ACL is [`ANY_NAME`].
    Literal,
    /// The name of the resource begins with that of the ACL.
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

/// One rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// A user, a group, or every user.
    pub principal: Principal,
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// How `name` matches.
    pub pattern_type: PatternType,
    /// A name or a prefix, without control characters.
    pub name: String,
    /// The operation.
    pub operation: Operation,
    /// The effect.
    pub permission: Permission,
    /// The only client address to which the rule applies; `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<IpAddr>,
}

impl Acl {
    /// The operations that it allows or denies. A topic that may not be described cannot be used at all.
    pub(crate) fn operations(&self) -> Operations {
        match (self.permission, self.operation, self.resource_type) {
            (Permission::Allow, operation, _) => operation.implied(),
            (Permission::Deny, Operation::Describe, ResourceType::Topic) => Operations::ALL,
            (Permission::Deny, operation, _) => operation.alone(),
        }
    }
}

/// The ACLs of a common role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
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
    pub const fn rights(self) -> &'static [(ResourceType, Operation)] {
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
