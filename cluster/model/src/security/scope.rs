//! Scopes. A token with a scope may do only what both the scope and the ACLs of its principal allow.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::acl::{Operation, Operations, Resource, ResourceType};
use super::error::AccessError;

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
        self.matches_key(name.as_bytes())
    }

    /// Whether the pattern's UTF-8 bytes match a record key.
    pub fn matches_key(&self, key: &[u8]) -> bool {
        match self {
            Self::Name(own) => own.as_bytes() == key,
            Self::Prefix(prefix) => key.starts_with(prefix.as_bytes()),
        }
    }

    /// Whether this pattern matches every name that `other` matches.
    pub(super) fn covers(&self, other: &Self) -> bool {
        !matches!((self, other), (Self::Name(_), Self::Prefix(_))) && self.matches(other.text())
    }
}

/// Constraints on every record that a token writes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRule {
    /// The required key or key prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<NamePattern>,
    /// The headers that the node adds to every record written with the token.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

impl WriteRule {
    /// Checks a record against the rule, and returns the key to write it with.
    ///
    /// # Errors
    /// A message that describes the violated constraint.
    pub fn check<'r>(
        &'r self,
        key: Option<&'r [u8]>,
        mut header_names: impl Iterator<Item = &'r str>,
    ) -> Result<Option<&'r [u8]>, String> {
        // Ignore case, as HTTP clients and people do when they read header names.
        let own = |name: &str| self.headers.keys().find(|own| own.eq_ignore_ascii_case(name));
        if let Some(name) = header_names.find_map(own) {
            return Err(format!(
                "the node sets the header '{name}' for this token automatically; remove that header from the record"
            ));
        }

        match &self.key {
            Some(NamePattern::Name(own)) if key.is_none_or(|key| key == own.as_bytes()) => Ok(Some(own.as_bytes())),
            Some(NamePattern::Name(own)) => Err(format!("this token writes only records with the key '{own}'")),
            Some(NamePattern::Prefix(prefix)) if !key.is_some_and(|key| key.starts_with(prefix.as_bytes())) => {
                Err(format!("this token writes only records whose key begins with '{prefix}'"))
            }
            Some(NamePattern::Prefix(_)) | None => Ok(key),
        }
    }

    /// Whether every record written under `other` also satisfies this rule.
    fn covers(&self, other: &Self) -> bool {
        let has_key = |own: &NamePattern| other.key.as_ref().is_some_and(|other| own.covers(other));
        self.key.as_ref().is_none_or(has_key)
            && self.headers.iter().all(|(name, value)| other.headers.get(name) == Some(value))
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        let headers = self.headers.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
        self.key.iter().map(NamePattern::text).chain(headers)
    }
}

/// Restricts a token to certain operations and resources. It is stored in the metadata.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The operations that the token may perform. As in ACLs, an operation also allows those that it implies, such as
    /// `describe`.
    pub actions: Vec<Operation>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<NamePattern>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<NamePattern>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transactional_ids: Vec<NamePattern>,
    /// Whether the operations apply to the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster: bool,
    /// Constraints on the records that the token writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<WriteRule>,
    /// The token can read only records for which this CEL expression is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The only record keys that the token may read and write. Such a token may only describe a topic as a whole, and
    /// its action `delete` allows only tombstones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<NamePattern>>,
}

impl Scope {
    /// Whether the scope restricts which records the token may write or read, with `writes`, `filter` or `keys`.
    pub fn binds_records(&self) -> bool {
        self.writes.is_some() || self.filter.is_some() || self.keys.is_some()
    }

    /// Whether `keys` leaves the token free to write tombstones.
    pub fn allows_tombstones(&self) -> bool {
        self.keys.is_none() || self.all_operations().has(Operation::Delete)
    }

    /// Checks a record's key against `keys`.
    ///
    /// # Errors
    /// [`AccessError::Forbidden`] if the key is missing or not in `keys`, or for a tombstone without the action
    /// `delete`. A scope without `keys` allows every record.
    pub fn check_key(&self, key: Option<&[u8]>, is_tombstone: bool) -> Result<(), AccessError> {
        let Some(patterns) = &self.keys else { return Ok(()) };
        if !key.is_some_and(|key| patterns.iter().any(|pattern| pattern.matches_key(key))) {
            return Err(AccessError::forbidden("this token can use only the keys in its scope.keys"));
        }
        if is_tombstone && !self.allows_tombstones() {
            return Err(AccessError::forbidden("this token needs the action 'delete' to write a tombstone"));
        }
        Ok(())
    }

    pub(super) fn all_operations(&self) -> Operations {
        self.actions.iter().fold(Operations::NONE, |all, action| all | Operations::implied_by(*action))
    }

    pub fn operations(&self, resource: Resource<'_>) -> Operations {
        let is_inside = match resource.resource_type {
            ResourceType::Topic => self.topics.iter().any(|pattern| pattern.matches(resource.name)),
            ResourceType::Group => self.groups.iter().any(|pattern| pattern.matches(resource.name)),
            ResourceType::Cluster => self.cluster,
            ResourceType::TransactionalId => self.transactional_ids.iter().any(|it| it.matches(resource.name)),
        };
        if is_inside { self.all_operations() } else { Operations::NONE }
    }

    /// The name of the first field, such as `topics`, in which `other` allows something that this scope does not.
    /// Returns `None` if this scope allows everything that `other` allows.
    pub fn exceeded_by(&self, other: &Self) -> Option<&'static str> {
        let covers = |own: &[NamePattern], others: &[NamePattern]| {
            others.iter().all(|other| own.iter().any(|own| own.covers(other)))
        };
        // With `keys`, the action `delete` allows only tombstones, which any writer without `keys` may write.
        let mut actions = self.all_operations();
        if self.keys.is_none() && other.keys.is_some() && actions.has(Operation::Write) {
            actions = actions | Operations::implied_by(Operation::Delete);
        }
        let fields = [
            ("actions", actions.covers(other.all_operations())),
            ("topics", covers(&self.topics, &other.topics)),
            ("groups", covers(&self.groups, &other.groups)),
            ("transactional_ids", covers(&self.transactional_ids, &other.transactional_ids)),
            ("cluster", self.cluster || !other.cluster),
            ("writes", self.writes.as_ref().is_none_or(|own| other.writes.as_ref().is_some_and(|it| own.covers(it)))),
            ("filter", self.filter.is_none() || self.filter == other.filter),
            ("keys", self.keys.as_ref().is_none_or(|own| other.keys.as_ref().is_some_and(|it| covers(own, it)))),
        ];
        fields.into_iter().find(|(_, is_covered)| !is_covered).map(|(field, _)| field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(key: Option<NamePattern>, headers: &[(&str, &str)]) -> WriteRule {
        WriteRule { key, headers: headers.iter().map(|&(name, value)| (name.into(), value.into())).collect() }
    }

    fn name(text: &str) -> Option<NamePattern> {
        Some(NamePattern::Name(text.to_owned()))
    }

    fn prefix(text: &str) -> Option<NamePattern> {
        Some(NamePattern::Prefix(text.to_owned()))
    }

    #[test]
    fn records_keep_the_rule() {
        for (own, key, header, written) in [
            (name("ann"), None, "other", Ok(Some("ann"))),
            (name("ann"), Some("ann"), "other", Ok(Some("ann"))),
            (name("ann"), Some("anna"), "other", Err(())),
            (prefix("ann/"), Some("ann/1"), "other", Ok(Some("ann/1"))),
            (prefix("ann/"), Some("ann"), "other", Err(())),
            (prefix(""), None, "other", Err(())),
            (None, None, "authors", Ok(None)),
            (None, None, "Author", Err(())),
        ] {
            let rule = rule(own, &[("author", "ann")]);
            let checked = rule.check(key.map(str::as_bytes), [header].into_iter());
            assert_eq!(checked.map_err(drop), written.map(|key| key.map(str::as_bytes)), "{rule:?} {key:?} {header}");
        }
    }

    /// The prefix also matches longer names.
    #[test]
    fn a_name_covers_no_prefix() {
        let name = NamePattern::Name("orders".to_owned());
        let prefix = NamePattern::Prefix("orders".to_owned());
        assert!(prefix.covers(&name) && !name.covers(&prefix));
    }

    fn with_keys(actions: &[Operation], keys: &[Option<NamePattern>]) -> Scope {
        Scope { actions: actions.to_vec(), keys: Some(keys.iter().flatten().cloned().collect()), ..Scope::default() }
    }

    /// A key must match a pattern, and a tombstone also needs the action `delete`.
    #[test]
    fn keys_are_checked() {
        let scope = with_keys(&[Operation::Write], &[name("ann"), prefix("ann/")]);
        for (key, is_allowed) in [(Some("ann"), true), (Some("ann/1"), true), (Some("anna"), false), (None, false)] {
            assert_eq!(scope.check_key(key.map(str::as_bytes), false).is_ok(), is_allowed, "{key:?}");
            assert!(scope.check_key(key.map(str::as_bytes), true).is_err(), "{key:?}");
        }
        assert!(with_keys(&[Operation::Delete], &[name("ann")]).check_key(Some("ann".as_bytes()), true).is_ok());
        assert!(with_keys(&[Operation::All], &[]).check_key(Some("ann".as_bytes()), false).is_err());
        assert!(Scope::default().check_key(None, true).is_ok());
    }

    /// A minted token cannot have more keys than its creator, nor delete keys that its creator cannot delete.
    #[test]
    fn a_minted_token_keeps_the_keys() {
        let own = with_keys(&[Operation::Write], &[prefix("ann/")]);
        let unbound = Scope { keys: None, ..own.clone() };
        let deleting = with_keys(&[Operation::Write, Operation::Delete], &[name("ann/1")]);
        assert_eq!(own.exceeded_by(&with_keys(&[Operation::Write], &[name("ann/1"), prefix("ann/2/")])), None);
        assert_eq!(own.exceeded_by(&with_keys(&[Operation::Write], &[name("ann/1"), prefix("ann")])), Some("keys"));
        assert_eq!(own.exceeded_by(&unbound), Some("keys"));
        assert_eq!(own.exceeded_by(&deleting), Some("actions"));
        assert_eq!(unbound.exceeded_by(&deleting), None);
        assert_eq!(unbound.exceeded_by(&Scope { keys: None, ..deleting }), Some("actions"));
    }

    #[test]
    fn a_minted_token_keeps_the_rules() {
        let writes = Some(rule(prefix("a"), &[("app", "chat")]));
        let own = Scope { writes, filter: Some("key == 'a'".to_owned()), ..Scope::default() };
        for (writes, is_subset) in [
            (Some(rule(name("ann"), &[("app", "chat"), ("author", "ann")])), true),
            (Some(rule(name("ben"), &[("app", "chat")])), false),
            (Some(rule(None, &[("app", "chat")])), false),
            (Some(rule(prefix("a"), &[("app", "bank")])), false),
            (None, false),
        ] {
            assert_eq!(own.exceeded_by(&Scope { writes, ..own.clone() }), (!is_subset).then_some("writes"));
        }
        for filter in [None, Some("true".to_owned())] {
            assert_eq!(own.exceeded_by(&Scope { filter, ..own.clone() }), Some("filter"));
        }
    }
}
