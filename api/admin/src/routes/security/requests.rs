//! The JSON request types for tokens, scopes and rate limits, and validation that the security routes share.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::time::Duration;

use serde::Deserialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::require_range;
use tidegate_cluster::expression::Expression;
use tidegate_cluster::{NewToken, Principal};
use tidegate_model::security::{self, NamePattern, Operation};
use tidegate_types::{GroupId, Offset, TopicName};
use utoipa::ToSchema;

const PATTERNS_MAX: usize = 32;
const HEADERS_MAX: usize = 8;
const RULE_CHARACTERS_MAX: usize = 255;
const LABEL_CHARACTERS_MAX: usize = 128;
const NUMBER_MAX: u64 = Offset::MAX.get();

/// Matches one name, or all names with a prefix. Specify exactly one field. There are no wildcard characters.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"prefix": "chat."}))]
pub(super) struct NameOrPrefix {
    /// Matches exactly this name.
    #[schema(nullable = false, max_length = 255)]
    name: Option<String>,
    /// Matches all names that start with this prefix. An empty prefix matches all names.
    #[schema(nullable = false, max_length = 255)]
    prefix: Option<String>,
}

impl NameOrPrefix {
    fn read_key(self, pointer: &str) -> Result<NamePattern, ApiError> {
        let pattern = match (self.name, self.prefix) {
            (Some(name), None) => NamePattern::Name(name),
            (None, Some(prefix)) => NamePattern::Prefix(prefix),
            _ => return Err(ApiError::invalid(pointer, "exactly-one-of", "give either name or prefix")),
        };
        let shortest = usize::from(matches!(pattern, NamePattern::Name(_)));
        if !(shortest..=RULE_CHARACTERS_MAX).contains(&pattern.text().chars().count()) {
            let detail = "a key in `scope.keys` must have 1 to 255 characters, and a prefix at most 255";
            return Err(ApiError::invalid(pointer, "out-of-range", detail));
        }
        Ok(pattern)
    }

    pub(super) fn read(self, pointer: &str, is_topic: bool) -> Result<NamePattern, ApiError> {
        let (field, pattern) = match (self.name, self.prefix) {
            (Some(name), None) => ("name", NamePattern::Name(name)),
            (None, Some(prefix)) if prefix.is_empty() => return Ok(NamePattern::Prefix(prefix)),
            (None, Some(prefix)) => ("prefix", NamePattern::Prefix(prefix)),
            _ => return Err(ApiError::invalid(pointer, "exactly-one-of", "give either name or prefix")),
        };
        check_name(pattern.text(), &format!("{pointer}/{field}"), is_topic).map(|()| pattern)
    }
}

/// Rejects a name or prefix that no topic or group can have, because it would silently match nothing.
pub(super) fn check_name(text: &str, pointer: &str, is_topic: bool) -> Result<(), ApiError> {
    let checked = match is_topic {
        true => TopicName::new(text).map(drop).map_err(|error| ("topic-name", error.to_string())),
        false => GroupId::new(text).map(drop).map_err(|error| ("group-name", error.to_string())),
    };
    checked.map_err(|(rule, detail)| ApiError::invalid(pointer, rule, detail))
}

/// Reads `User:NAME` or `Group:NAME`.
pub(super) fn read_principal(text: &str, pointer: &str) -> Result<Principal, ApiError> {
    Principal::parse(text)
        .ok_or_else(|| ApiError::invalid(pointer, "principal", "a principal must be User:NAME, Group:NAME or User:*"))
}

/// Restricts a token. An operation must be allowed by both the scope and the ACLs of the token's principal.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"actions": ["read"], "topics": [{"name": "flights"}]}))]
pub(super) struct TokenScope {
    /// The ACL operations that the token may perform. Each one also allows `describe`.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 9)]
    actions: Vec<Operation>,
    /// The topics that the token may access; by default none.
    #[schema(required = false, max_items = 32)]
    #[serde(default)]
    topics: Vec<NameOrPrefix>,
    /// The consumer groups that the token may access; by default none.
    #[schema(required = false, max_items = 32)]
    #[serde(default)]
    groups: Vec<NameOrPrefix>,
    /// The transactional ids that the token may use; by default none.
    #[schema(required = false, max_items = 32)]
    #[serde(default)]
    transactional_ids: Vec<NameOrPrefix>,
    /// Whether the token may also perform its `actions` on the cluster resource.
    #[schema(required = false)]
    #[serde(default)]
    cluster: bool,
    #[schema(value_type = TokenWrites, required = false)]
    writes: Option<TokenWrites>,
    /// The token reads only records for which this CEL expression is true, such as `headers.to == "ann"`.
    #[schema(nullable = false, max_length = 2000)]
    filter: Option<String>,
    /// The only record keys that the token may read and write; by default all. The token is then refused wherever a
    /// request names no key, and it needs the action `delete` to write a tombstone.
    #[schema(nullable = false, min_items = 1, max_items = 32)]
    keys: Option<Vec<NameOrPrefix>>,
}

/// Constraints on every record that a token writes.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"key": "ann", "headers": {"author": "ann"}}))]
pub(super) struct TokenWrites {
    /// The key that every record written with the token must have. A record without a key is given this key; a record
    /// with a different key is rejected.
    #[schema(nullable = false, max_length = 255)]
    key: Option<String>,
    /// The required key prefix of every record written with the token. An alternative to `key`.
    #[schema(nullable = false, max_length = 255)]
    key_prefix: Option<String>,
    /// Up to 8 headers that the node adds to each record. A record that already has one of these names (ignoring case)
    /// is rejected. Names and values can have up to 255 characters.
    #[schema(required = false)]
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

impl TokenWrites {
    fn read(self) -> Result<security::WriteRule, ApiError> {
        let Self { key, key_prefix, headers } = self;
        let invalid = |code, detail| Err(ApiError::invalid("/scope/writes", code, detail));
        let texts = headers.iter().flat_map(|(name, value)| [name, value]).chain(&key).chain(&key_prefix);
        if texts.into_iter().any(|text| text.chars().count() > RULE_CHARACTERS_MAX) {
            return invalid("too-long", "each string in `scope.writes` can have at most 255 characters");
        }
        require_range("/scope/writes/headers", headers.len(), 0, HEADERS_MAX)?;
        if BTreeSet::from_iter(headers.keys().map(|name| name.to_ascii_lowercase())).len() < headers.len() {
            return invalid("duplicate", "two header names differ only in case in `scope.writes.headers`");
        }

        match (key.map(NamePattern::Name), key_prefix.map(NamePattern::Prefix)) {
            (Some(_), Some(_)) => invalid("at-most-one-of", "give either key or key_prefix in `scope.writes`"),
            (None, None) if headers.is_empty() => invalid("empty", "give key, key_prefix or headers in `scope.writes`"),
            (key, prefix) => Ok(security::WriteRule { key: key.or(prefix), headers }),
        }
    }
}

fn read_keys(keys: Vec<NameOrPrefix>) -> Result<Vec<NamePattern>, ApiError> {
    require_range("/scope/keys", keys.len(), 1, PATTERNS_MAX)?;
    keys.into_iter().enumerate().map(|(index, key)| key.read_key(&format!("/scope/keys/{index}"))).collect()
}

impl TokenScope {
    fn read(self) -> Result<security::Scope, ApiError> {
        require_range("/scope/actions", self.actions.len(), 1, 9)?;
        let read = |pointer: &'static str, all: Vec<NameOrPrefix>, is_topic| {
            require_range(pointer, all.len(), 0, PATTERNS_MAX)?;
            all.into_iter()
                .enumerate()
                .map(|(n, it)| it.read(&format!("{pointer}/{n}"), is_topic))
                .collect::<Result<Vec<_>, _>>()
        };
        let topics = read("/scope/topics", self.topics, true)?;
        let groups = read("/scope/groups", self.groups, false)?;
        let transactional_ids = read("/scope/transactional_ids", self.transactional_ids, false)?;

        let keys = self.keys.map(read_keys).transpose()?;
        if keys.is_some() && !groups.is_empty() {
            let detail = "a token scope with `keys` cannot have `groups`, because a group reads all keys";
            return Err(ApiError::invalid("/scope/groups", "not-allowed", detail));
        }

        let Self { actions, cluster, filter, .. } = self;
        let writes = self.writes.map(TokenWrites::read).transpose()?;
        let compiled = filter.as_deref().map(Expression::compile).transpose();
        compiled.map_err(|detail| ApiError::invalid("/scope/filter", "invalid-expression", detail))?;

        let scope = security::Scope { actions, topics, groups, transactional_ids, cluster, writes, filter, keys };
        // Any other operation would also affect records outside the token's constraints.
        let is_for_records = |action: &Operation| match action {
            Operation::Read | Operation::Write | Operation::Describe => true,
            Operation::Delete => scope.keys.is_some(),
            _ => false,
        };
        if scope.binds_records() && !scope.actions.iter().all(is_for_records) {
            let detail = "a token scope with `keys`, `writes` or `filter` can have only the actions read, write and \
                          describe, and with `keys` also delete";
            return Err(ApiError::invalid("/scope/actions", "not-allowed", detail));
        }
        Ok(scope)
    }
}

/// Rate limits, enforced separately on each node. An omitted field means no limit. Each rate allows a burst of one
/// second.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"requests_per_second": 100, "in_flight": 10}))]
pub(crate) struct Rate {
    /// Requests per second. A WebSocket frame counts as a request if it produces, subscribes, joins, seeks or is part
    /// of a transaction.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    requests_per_second: Option<u64>,
    /// Bytes of request bodies per second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    bytes_in_per_second: Option<u64>,
    /// Bytes of response bodies per second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    bytes_out_per_second: Option<u64>,
    /// Maximum number of concurrent requests, streams and sockets.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    in_flight: Option<u64>,
}

impl Rate {
    pub(crate) fn read(&self) -> Result<security::Rate, ApiError> {
        let read = |pointer, limit: Option<u64>| {
            require_range(pointer, limit.unwrap_or(1), 1, NUMBER_MAX).map(|()| NonZeroU64::new(limit?))
        };
        Ok(security::Rate {
            requests_per_second: read("/rate/requests_per_second", self.requests_per_second)?,
            bytes_in_per_second: read("/rate/bytes_in_per_second", self.bytes_in_per_second)?,
            bytes_out_per_second: read("/rate/bytes_out_per_second", self.bytes_out_per_second)?,
            in_flight: read("/rate/in_flight", self.in_flight)?,
        })
    }
}

/// A token or an API key to create.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"expires_in_ms": 600_000, "scope": {"actions": ["read"], "topics": [{"name": "flights"}]}}))]
pub(super) struct CreateToken {
    /// A human-readable label.
    #[schema(nullable = false, max_length = 128)]
    name: Option<String>,
    /// The lifetime in ms. For a token, the default is 10 minutes and the maximum is 30 days. A token never outlives
    /// the credential that created it. An API key does not expire by default.
    #[schema(nullable = false, minimum = 1, maximum = 315_360_000_000_i64)]
    expires_in_ms: Option<u64>,
    #[schema(value_type = TokenScope, required = false)]
    scope: Option<TokenScope>,
    #[schema(value_type = Rate, required = false)]
    rate: Option<Rate>,
    /// Whether the new token or API key may create further tokens. The default is false if `scope` is set, and true
    /// otherwise.
    #[schema(nullable = false)]
    can_mint: Option<bool>,
}

impl CreateToken {
    /// Validates the request. `default_ms` and `max_ms` are the token's default and maximum lifetime.
    pub(super) fn read(self, default_ms: Option<u64>, max_ms: u64) -> Result<NewToken, ApiError> {
        require_range("/expires_in_ms", self.expires_in_ms.unwrap_or(1), 1, max_ms)?;
        if self
            .name
            .as_ref()
            .is_some_and(|name| name.chars().count() > LABEL_CHARACTERS_MAX || name.chars().any(char::is_control))
        {
            return Err(ApiError::invalid(
                "/name",
                "label",
                "a token's name can have at most 128 characters, and no control characters",
            ));
        }
        let scope = self.scope.map(TokenScope::read).transpose()?;
        let rate = self.rate.unwrap_or_default().read()?;
        let lifetime = self.expires_in_ms.or(default_ms).map(Duration::from_millis);
        Ok(NewToken { name: self.name, lifetime, scope, rate, can_mint: self.can_mint })
    }
}
