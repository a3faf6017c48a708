//! Parses and formats principals, operations, resources and lifetimes for arguments and tables.

use serde::de::DeserializeOwned;
use tidegate_client::security::{Acl, NamePattern, Operation, PatternType, ResourceType, Scope};
use tidegate_transfer::syntax::time::{LONG_DURATION, parse_long_duration, shown};
use tidegate_transfer::terminal::screen::visible;

/// Parses `User:NAME` or `Group:NAME`. A name without a prefix means a user.
pub(super) fn principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        None if !text.is_empty() => Ok(format!("User:{text}")),
        Some(("User" | "Group", name)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("a principal is User:NAME or Group:NAME; User:* means all users".to_owned()),
    }
}

/// Parses an enum value by its name in the API. Hyphens are accepted in place of underscores.
pub(super) fn api_name<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_value(text.replace('-', "_").into()).ok()
}

pub(super) fn operation(text: &str) -> Result<Operation, String> {
    api_name(text).ok_or_else(|| {
        "an operation is read, write, create, delete, alter, describe, describe_configs, alter_configs, \
         idempotent_write or all"
            .to_owned()
    })
}

/// The resource pattern that an ACL applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Resource {
    pub(super) kind: ResourceType,
    pub(super) pattern: PatternType,
    /// The resource's name or name prefix; empty if the resource is the cluster.
    pub(super) name: String,
}

impl Resource {
    /// Parses `cluster`, or a resource type and a name, such as `topic:NAME`. A trailing `*` makes the name a prefix.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (kind, name) = match text.split_once(':') {
            None if text == "cluster" => (ResourceType::Cluster, ""),
            Some(("topic", name)) if !name.is_empty() => (ResourceType::Topic, name),
            Some(("group", name)) if !name.is_empty() => (ResourceType::Group, name),
            Some(("transactional_id" | "transactional-id", name)) if !name.is_empty() => {
                (ResourceType::TransactionalId, name)
            }
            _ => return Err("a resource is topic:NAME, group:NAME, transactional_id:NAME or cluster".to_owned()),
        };
        let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
        let pattern = if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal };
        Ok(Self { kind, pattern, name: prefix.unwrap_or(name).to_owned() })
    }

    /// Returns the resource name to send in an API request; `None` if the resource is the cluster.
    pub(super) fn named(&self) -> Option<String> {
        Some(self.name.clone()).filter(|name| !name.is_empty())
    }
}

/// Formats an ACL's resource pattern in the syntax that [`Resource::parse`] accepts, such as `topic:orders`.
pub(super) fn resource_text(acl: &Acl) -> String {
    match (acl.resource_type, acl.pattern_type) {
        (ResourceType::Cluster, _) => "cluster".to_owned(),
        (kind, PatternType::Literal) => format!("{kind}:{}", safe(&acl.name)),
        (kind, PatternType::Prefixed) => format!("{kind}:{}*", safe(&acl.name)),
    }
}

/// Formats the permissions that a token is restricted to, such as `read, write on topic:orders, group:app.*`.
pub(super) fn scope_text(scope: &Scope) -> String {
    let text = |kind: &str, pattern: &NamePattern| match pattern {
        NamePattern::Name(name) => format!("{kind}:{}", safe(name)),
        NamePattern::Prefix(prefix) => format!("{kind}:{}*", safe(prefix)),
    };
    let named = scope
        .topics
        .iter()
        .map(|topic| text("topic", topic))
        .chain(scope.groups.iter().map(|group| text("group", group)))
        .chain(scope.transactional_ids.iter().map(|name| text("transactional_id", name)));
    let resources = named.chain(scope.cluster.then(|| "cluster".to_owned()));
    let permissions = format!("{} on {}", listed(scope.actions.iter().map(Operation::to_string)), listed(resources));

    let writes = scope.writes.iter().map(|rule| {
        let key = rule.key.clone().or(rule.key_prefix.as_ref().map(|prefix| format!("{prefix}*")));
        let headers = rule.headers.iter().map(|(name, value)| format!("{name}={value}"));
        format!("; writes {}", listed(key.map(|key| format!("key {key}")).into_iter().chain(headers)))
    });
    let filter = scope.filter.iter().map(|filter| format!("; reads {}", safe(filter)));
    let keys = scope.keys.iter().map(|keys| format!("; only {}", listed(keys.iter().map(|key| text("key", key)))));
    keys.chain(writes).chain(filter).fold(permissions, |text, rule| text + &rule)
}

/// Joins `texts` with commas. Returns `-` for an empty list.
pub(crate) fn listed<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> String {
    let texts: Vec<String> = texts.into_iter().map(|text| safe(text.as_ref())).collect();
    if texts.is_empty() { "-".to_owned() } else { texts.join(", ") }
}

/// Escapes control characters, which other users can put into the names of tokens and principals.
pub(crate) fn safe(text: &str) -> String {
    visible(text.as_bytes())
}

/// Describes when a credential expires.
pub(super) fn end_text(expires_at: Option<i64>) -> String {
    expires_at.map_or_else(|| "does not expire".to_owned(), |end| format!("expires at {}", shown(end)))
}

/// Parses a credential's lifetime, such as `30d`, into milliseconds. Rejects zero.
pub(super) fn lifetime(text: &str) -> Result<u64, String> {
    Some(parse_long_duration(text)?).filter(|millis| *millis > 0).ok_or_else(|| LONG_DURATION.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a name before a final `*` is a prefix.
    #[test]
    fn resources() {
        for (text, kind, pattern, name) in [
            ("cluster", ResourceType::Cluster, PatternType::Literal, ""),
            ("topic:orders", ResourceType::Topic, PatternType::Literal, "orders"),
            ("topic:*", ResourceType::Topic, PatternType::Literal, "*"),
            ("group:a:b.*", ResourceType::Group, PatternType::Prefixed, "a:b."),
            ("transactional_id:job-*", ResourceType::TransactionalId, PatternType::Prefixed, "job-"),
        ] {
            assert_eq!(Resource::parse(text), Ok(Resource { kind, pattern, name: name.to_owned() }));
        }
        for wrong in ["", "orders", "topic", "topic:", "cluster:x", "Topic:x"] {
            assert!(Resource::parse(wrong).is_err(), "{wrong}");
        }
    }

    /// A wrong kind of principal does not become part of a user's name.
    #[test]
    fn principals() {
        assert_eq!(
            (principal("anna").unwrap(), principal("Group:a:b").unwrap()),
            ("User:anna".to_owned(), "Group:a:b".to_owned())
        );
        assert!(["", "User:", "user:anna", "Role:x"].iter().all(|wrong| principal(wrong).is_err()));
    }

    /// A lifetime is at least a millisecond.
    #[test]
    fn lifetimes() {
        assert_eq!(["30d", "90s", "1h30m"].map(|text| lifetime(text).unwrap()), [2_592_000_000, 90_000, 5_400_000]);
        assert!(["0d", "0s", "1ns", "-1d", "d", "7"].iter().all(|wrong| lifetime(wrong).is_err()));
    }
}
