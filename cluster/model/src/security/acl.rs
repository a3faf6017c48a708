//! Operations, resources and ACLs. The model is Kafka's; `docs/decisions/security.md` lists the differences.
//!
//! These types are stored in the metadata, so their fields and variants are never renamed.

use std::fmt;
use std::net::IpAddr;
use std::ops::{BitAnd, BitOr, Not};

use serde::{Deserialize, Serialize};
pub use tidegate_types::acl::{Operation, PatternType, Permission, ResourceType, Template};
use tidegate_types::{GroupId, TopicName};

use super::principal::Principal;

/// The wildcard: as an ACL's literal name, it matches every resource of the ACL's type. It is also the name of the
/// cluster resource.
pub const ANY_NAME: &str = "*";

/// A set of operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Operations(u16);

impl Operations {
    pub(super) const NONE: Self = Self(0);
    pub(super) const ALL: Self = Self(u16::MAX);

    /// The set that contains only `operation`.
    const fn only(operation: Operation) -> Self {
        if matches!(operation, Operation::All) { Self::ALL } else { Self(1 << operation as u16) }
    }

    /// The operations that permission for `operation` grants, including `operation` itself. Every operation implies
    /// `describe`, because the response to any operation reveals information about the resource. Altering configs also
    /// implies describing them.
    pub(super) fn implied_by(operation: Operation) -> Self {
        // Kafka's users give this permission to every producer, so it must not reveal the cluster's state.
        if operation == Operation::IdempotentWrite {
            return Self::only(operation);
        }

        let configs = if operation == Operation::AlterConfigs { Operation::DescribeConfigs } else { operation };
        Self::only(operation) | Self::only(configs) | Self::only(Operation::Describe)
    }

    pub fn has(self, operation: Operation) -> bool {
        self.covers(Self::only(operation))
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

/// The target of a permission check: a topic, a group, a transactional id or the cluster. It need not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource<'n> {
    pub resource_type: ResourceType,
    /// The resource's name; [`ANY_NAME`] for the cluster.
    pub name: &'n str,
}

impl<'n> Resource<'n> {
    pub const CLUSTER: Self = Self { resource_type: ResourceType::Cluster, name: ANY_NAME };

    /// The topic with this name.
    pub const fn topic(name: &'n str) -> Self {
        Self { resource_type: ResourceType::Topic, name }
    }

    /// The group with this name.
    pub const fn group(name: &'n str) -> Self {
        Self { resource_type: ResourceType::Group, name }
    }

    /// The transactional id with this name.
    pub const fn transactional_id(name: &'n str) -> Self {
        Self { resource_type: ResourceType::TransactionalId, name }
    }

    /// Validates the resource and operation of an ACL or a permission check.
    ///
    /// # Errors
    /// [`AclFault`] if the operation or the name is invalid for this type of resource.
    pub fn check(self, operation: Operation) -> Result<(), AclFault> {
        let Self { resource_type, name } = self;
        if !operation.applies_to(resource_type) {
            return Err(fault("operation", "operation", format!("a {resource_type} has no operation '{operation}'")));
        }
        match resource_type {
            _ if name == ANY_NAME => Ok(()),
            ResourceType::Cluster => Err(fault("name", "name", "the cluster has no name in ACLs; use '*'")),
            ResourceType::Topic => TopicName::new(name).map(drop).map_err(|why| fault("name", "topic-name", why)),
            _ => GroupId::new(name).map(drop).map_err(|why| fault("name", "group-name", why)),
        }
    }
}

/// Why an ACL is invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFault {
    /// The invalid field.
    pub field: &'static str,
    /// The name of the violated rule.
    pub rule: &'static str,
    /// A human-readable explanation.
    pub detail: String,
}

fn fault(field: &'static str, rule: &'static str, detail: impl fmt::Display) -> AclFault {
    AclFault { field, rule, detail: detail.to_string() }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.resource_type {
            ResourceType::Cluster => f.write_str("the cluster"),
            named => write!(f, "{} '{}'", named.as_str(), self.name),
        }
    }
}

/// A rule that allows or denies a principal an operation on matching resources.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// A user, a group, or every user.
    pub principal: Principal,
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// Whether `name` is a literal name or a prefix.
    pub pattern_type: PatternType,
    /// A name or a prefix, without control characters.
    pub name: String,
    pub operation: Operation,
    /// Whether the rule allows or denies the operation.
    pub permission: Permission,
    /// The only client address to which the rule applies; `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<IpAddr>,
}

impl Acl {
    /// Validates the ACL.
    ///
    /// # Errors
    /// [`AclFault`] if the ACL could never match a request.
    pub fn check(&self) -> Result<(), AclFault> {
        Resource { resource_type: self.resource_type, name: &self.name }.check(self.operation)?;
        if (self.permission, self.operation) == (Permission::Deny, Operation::IdempotentWrite) {
            let detail = "denying 'idempotent_write' would have no effect; deny 'write' on the topics instead";
            return Err(fault("operation", "operation", detail));
        }
        if self.name == ANY_NAME && self.pattern_type == PatternType::Prefixed {
            return Err(fault("pattern_type", "pattern", "the wildcard '*' needs the literal pattern type"));
        }
        Ok(())
    }

    /// The operations that the ACL allows or denies. Denying `describe` on a topic denies every operation on it.
    pub fn operations(&self) -> Operations {
        match (self.permission, self.operation, self.resource_type) {
            (Permission::Allow, operation, _) => Operations::implied_by(operation),
            (Permission::Deny, Operation::Describe, ResourceType::Topic) => Operations::ALL,
            (Permission::Deny, operation, _) => Operations::only(operation),
        }
    }
}
