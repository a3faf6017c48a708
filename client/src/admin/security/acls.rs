//! Requests that list, change and check ACLs, the rules that allow or deny a principal's operations.

use reqwest::Method;
use serde::{Deserialize, Serialize};
pub use tidegate_types::acl::{Operation, PatternType, Permission, ResourceType, Template as AclTemplate};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// Selects topics or groups by name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NamePattern {
    /// Exactly this name.
    Name(String),
    /// All names with this prefix.
    Prefix(String),
}

/// A rule that allows or denies one operation on a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    /// The principal to which the rule applies.
    pub principal: String,
    /// Whether the rule allows or denies the operation.
    pub permission: Permission,
    pub operation: Operation,
    pub resource_type: ResourceType,
    /// Whether `name` is a literal resource name or a prefix.
    pub pattern_type: PatternType,
    /// The resource's name or name prefix. May be empty if the resource is the cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The client IP address to which the ACL applies, or `*` for all addresses.
    pub host: String,
}

/// Applies a template, which is a predefined set of ACLs, to a principal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Grant {
    pub template: AclTemplate,
    pub principal: String,
    /// The topics that the ACLs apply to. Required for every template except [`AclTemplate::Operator`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<NamePattern>,
    /// The consumer groups that the ACLs apply to. Used with [`AclTemplate::Consumer`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<NamePattern>,
    /// The client IP address to which the ACLs apply; `None` for all addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// A change of up to 1,000 ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct AclChange {
    /// ACLs to add.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<Acl>,
    /// ACLs to remove.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<Acl>,
    /// Predefined sets of ACLs (templates) to add.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grant: Vec<Grant>,
    /// Predefined sets of ACLs (templates) to remove.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revoke: Vec<Grant>,
}

/// The result of an ACL change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclChanged {
    /// The ACLs that were added. ACLs that already existed are not listed.
    pub added: Vec<Acl>,
    /// The ACLs that were removed. ACLs that did not exist are not listed.
    pub removed: Vec<Acl>,
}

/// Selects ACLs. A field that is `None` matches any value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    pub principal: Option<String>,
    pub resource_type: Option<ResourceType>,
    /// The resource name in the ACL.
    pub name: Option<String>,
}

/// A request to check whether a principal may perform an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AclCheck {
    pub principal: String,
    /// The user groups (not consumer groups) that the principal belongs to, as `Group:NAME`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// The client's IP address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    pub operation: Operation,
    pub resource_type: ResourceType,
    /// The resource's name; `None` for the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The result of an [`AclCheck`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclDecision {
    /// Whether the principal may perform the operation.
    pub allowed: bool,
    /// Why the operation is allowed or denied: `super_user` (the principal bypasses ACLs), `allowed` or `denied` (by a
    /// matching ACL), `no_acl` (no ACL matches) or `internal_topic` (the resource is an internal topic).
    pub reason: String,
    /// A human-readable explanation of why the operation is allowed or denied.
    pub detail: String,
    /// The ACLs that determined the result.
    #[serde(default)]
    pub acls: Vec<Acl>,
}

impl Client {
    /// Returns the ACLs that match `filter`.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, Error> {
        self.pages(|| {
            let call = Call::new(Method::GET, ["security", "acls"]).query("limit", &PAGE_ITEMS);
            let call =
                call.query_if("principal", filter.principal.as_ref()).query_if("resource_type", filter.resource_type);
            call.query_if("name", filter.name.as_ref())
        })
        .await
    }

    /// Adds and removes ACLs atomically. Safe to retry.
    ///
    /// # Errors
    /// Fails with `validation-failed`. The common request errors also apply.
    pub async fn alter_acls(&self, change: &AclChange) -> Result<AclChanged, Error> {
        self.send(&Call::new(Method::PATCH, ["security", "acls"]).json(change)?).await?.json()
    }

    /// Returns whether a principal may do something, and why.
    ///
    /// # Errors
    /// Fails with `validation-failed`. The common request errors also apply.
    pub async fn check_acl(&self, question: &AclCheck) -> Result<AclDecision, Error> {
        self.send(&Call::new(Method::POST, ["security", "acls", "check"]).json(question)?).await?.json()
    }
}
