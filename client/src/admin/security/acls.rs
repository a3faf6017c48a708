//! ACLs: which principal may do what.

use reqwest::Method;
use serde::{Deserialize, Serialize};
pub use tidegate_types::acl::{Operation, PatternType, Permission, ResourceType, Template as AclTemplate};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// Names of topics or groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NamePattern {
    /// One name.
    Name(String),
    /// All names with this start.
    Prefix(String),
}

/// One rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    /// The principal that it applies to.
    pub principal: String,
    /// Its effect.
    pub permission: Permission,
    /// The operation.
    pub operation: Operation,
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// How `name` is compared.
    pub pattern_type: PatternType,
    /// The resource's name or its start. It can be empty for the cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The client's IP address, or `*` for all.
    pub host: String,
}

/// The ACLs of a template for a principal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Grant {
    /// The template.
    pub template: AclTemplate,
    /// The principal.
    pub principal: String,
    /// The topics. Every template but [`AclTemplate::Operator`] needs them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<NamePattern>,
    /// The groups, for [`AclTemplate::Consumer`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<NamePattern>,
    /// The client's IP address; `None` for all.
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
    /// Templates whose ACLs are added.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub grant: Vec<Grant>,
    /// Templates whose ACLs are removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub revoke: Vec<Grant>,
}

/// What a change has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclChanged {
    /// The ACLs that did not exist before.
    pub added: Vec<Acl>,
    /// The ACLs that existed before.
    pub removed: Vec<Acl>,
}

/// Selects ACLs. `None` matches all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The ACL's principal.
    pub principal: Option<String>,
    /// The kind of its resource.
    pub resource_type: Option<ResourceType>,
    /// Its name.
    pub name: Option<String>,
}

/// Asks whether a principal may do something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AclCheck {
    /// The principal.
    pub principal: String,
    /// Its groups, as `Group:NAME`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// The client's IP address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The operation.
    pub operation: Operation,
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The resource's name; `None` for the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The answer to an [`AclCheck`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclDecision {
    /// Whether the principal may do it.
    pub allowed: bool,
    /// `super_user`, `allowed`, `denied`, `no_acl` or `internal_topic`.
    pub reason: String,
    /// The reason as a sentence.
    pub detail: String,
    /// The ACLs that have decided.
    #[serde(default)]
    pub acls: Vec<Acl>,
}

impl Client {
    /// Returns the ACLs that match `filter`.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, Error> {
        self.pages(|| {
            let call = Call::new(Method::GET, ["security", "acls"]).query("limit", &PAGE_ITEMS);
            let call =
                call.query_if("principal", filter.principal.as_ref()).query_if("resource_type", filter.resource_type);
            call.query_if("name", filter.name.as_ref())
        })
        .await
    }

    /// Changes ACLs: all of them or none. The call can be repeated.
    ///
    /// # Errors
    /// A problem `validation-failed`; else as any call.
    pub async fn alter_acls(&self, change: &AclChange) -> Result<AclChanged, Error> {
        self.send(&Call::new(Method::PATCH, ["security", "acls"]).json(change)?).await?.json()
    }

    /// Returns whether a principal may do something, and why.
    ///
    /// # Errors
    /// A problem `validation-failed`; else as any call.
    pub async fn check_acl(&self, question: &AclCheck) -> Result<AclDecision, Error> {
        self.send(&Call::new(Method::POST, ["security", "acls", "check"]).json(question)?).await?.json()
    }
}
