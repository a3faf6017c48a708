//! Scopes. A token with a scope may do only what both the scope and the ACLs of its principal allow.

use serde::{Deserialize, Serialize};

use super::acl::{Operation, Operations, Resource, ResourceType};

/// One name, or all names with a prefix. No character has a special meaning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NamePattern {
    /// This name.
    Name(String),
    /// All names that begin with this text, which may be empty.
    Prefix(String),
}

impl NamePattern {
    /// The name or the prefix.
    pub fn text(&self) -> &str {
        let (Self::Name(text) | Self::Prefix(text)) = self;
        text
    }

    fn matches(&self, name: &str) -> bool {
        match self {
            Self::Name(own) => own == name,
            Self::Prefix(prefix) => name.starts_with(prefix),
        }
    }

    /// Whether it matches all names that `other` matches.
    pub(super) fn covers(&self, other: &Self) -> bool {
        !matches!((self, other), (Self::Name(_), Self::Prefix(_))) && self.matches(other.text())
    }
}

/// Operations, and the resources on which they may be done. It is stored in the metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The operations. They imply others as in ACLs.
    pub actions: Vec<Operation>,
    /// The topics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<NamePattern>,
    /// The groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<NamePattern>,
    /// The transactional ids. Cluster version 7 has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transactional_ids: Vec<NamePattern>,
    /// Whether the operations apply to the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster: bool,
}

impl Scope {
    pub(super) fn all_operations(&self) -> Operations {
        self.actions.iter().fold(Operations::NONE, |all, action| all | Operations::implied_by(*action))
    }

    pub(crate) fn operations(&self, resource: Resource<'_>) -> Operations {
        let is_inside = match resource.resource_type {
            ResourceType::Topic => self.topics.iter().any(|pattern| pattern.matches(resource.name)),
            ResourceType::Group => self.groups.iter().any(|pattern| pattern.matches(resource.name)),
            ResourceType::Cluster => self.cluster,
            ResourceType::TransactionalId => self.transactional_ids.iter().any(|it| it.matches(resource.name)),
        };
        if is_inside { self.all_operations() } else { Operations::NONE }
    }

    /// The field in which `other` allows more than this scope; `None` if `other` is a subset.
    pub fn exceeded_by(&self, other: &Self) -> Option<&'static str> {
        let covers = |own: &[NamePattern], others: &[NamePattern]| {
            others.iter().all(|other| own.iter().any(|own| own.covers(other)))
        };
        let fields = [
            ("actions", self.all_operations().covers(other.all_operations())),
            ("topics", covers(&self.topics, &other.topics)),
            ("groups", covers(&self.groups, &other.groups)),
            ("transactional_ids", covers(&self.transactional_ids, &other.transactional_ids)),
            ("cluster", self.cluster || !other.cluster),
        ];
        fields.into_iter().find(|(_, is_covered)| !is_covered).map(|(field, _)| field)
    }
}
