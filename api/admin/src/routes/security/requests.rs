//! The JSON of tokens, scopes and rates in requests, and what the routes of accounts share.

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

/// One name, or all names with a prefix. Exactly one field is given. No character has a special meaning.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"prefix": "chat."}))]
pub(super) struct NameOrPrefix {
    /// This name.
    #[schema(nullable = false, max_length = 255)]
    name: Option<String>,
    /// All names that begin with this text. The empty text means all names.
    #[schema(nullable = false, max_length = 255)]
    prefix: Option<String>,
}

impl NameOrPrefix {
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

/// Checks a name or a prefix. One that no topic or group can have would silently match nothing.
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
        .ok_or_else(|| ApiError::invalid(pointer, "principal", "a principal is User:NAME, Group:NAME or User:*"))
}

/// What a token is limited to. It may do only what the ACLs of its principal allow as well.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"actions": ["read"], "topics": [{"name": "flights"}]}))]
pub(super) struct TokenScope {
    /// Operations, as in ACLs. Each implies `describe`.
    #[schema(value_type = Vec<String>, min_items = 1, max_items = 9)]
    actions: Vec<Operation>,
    /// The topics; by default none.
    #[schema(required = false, max_items = 32)]
    #[serde(default)]
    topics: Vec<NameOrPrefix>,
    /// The groups; by default none.
    #[schema(required = false, max_items = 32)]
    #[serde(default)]
    groups: Vec<NameOrPrefix>,
    /// The transactional ids; by default none.
    #[schema(required = false, max_items = 32)]
    #[serde(default)]
    transactional_ids: Vec<NameOrPrefix>,
    /// Whether the actions apply to the cluster.
    #[schema(required = false)]
    #[serde(default)]
    cluster: bool,
    #[schema(value_type = TokenWrites, required = false)]
    writes: Option<TokenWrites>,
    /// The token reads only records for which this CEL expression is true, such as `headers.to == "ann"`.
    #[schema(nullable = false, max_length = 2000)]
    filter: Option<String>,
}

/// What each record that a token writes must have.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"key": "ann", "headers": {"author": "ann"}}))]
pub(super) struct TokenWrites {
    /// The key. A record without a key gets it; one with another key is refused.
    #[schema(nullable = false, max_length = 255)]
    key: Option<String>,
    /// In place of `key`: the text with which each key begins.
    #[schema(nullable = false, max_length = 255)]
    key_prefix: Option<String>,
    /// Up to 8 headers that the node adds. A record that has one of these names, in any case, is refused. Names and
    /// values have up to 255 characters.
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
            return invalid("too-long", "each text has at most 255 characters");
        }
        require_range("/scope/writes/headers", headers.len(), 0, HEADERS_MAX)?;
        if BTreeSet::from_iter(headers.keys().map(|name| name.to_ascii_lowercase())).len() < headers.len() {
            return invalid("duplicate", "two names of headers differ only in their case");
        }

        match (key.map(NamePattern::Name), key_prefix.map(NamePattern::Prefix)) {
            (Some(_), Some(_)) => invalid("at-most-one-of", "give either key or key_prefix"),
            (None, None) if headers.is_empty() => invalid("empty", "give key, key_prefix or headers"),
            (key, prefix) => Ok(security::WriteRule { key: key.or(prefix), headers }),
        }
    }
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

        let Self { actions, cluster, filter, .. } = self;
        let writes = self.writes.map(TokenWrites::read).transpose()?;
        let compiled = filter.as_deref().map(Expression::compile).transpose();
        compiled.map_err(|detail| ApiError::invalid("/scope/filter", "invalid-expression", detail))?;

        let scope = security::Scope { actions, topics, groups, transactional_ids, cluster, writes, filter };
        // Each other operation acts on the records of all.
        let is_for_records =
            |action: &Operation| matches!(action, Operation::Read | Operation::Write | Operation::Describe);
        if scope.binds_records() && !scope.actions.iter().all(is_for_records) {
            let detail = "a scope with writes or filter has only the actions read, write and describe";
            return Err(ApiError::invalid("/scope/actions", "not-allowed", detail));
        }
        Ok(scope)
    }
}

/// Limits on each node. A missing field is no limit. Each rate allows a burst of one second.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"requests_per_second": 100, "in_flight": 10}))]
pub(crate) struct Rate {
    /// Requests in a second. A frame that produces, subscribes, joins, seeks or is part of a transaction counts.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    requests_per_second: Option<u64>,
    /// Bytes of request bodies in a second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    bytes_in_per_second: Option<u64>,
    /// Bytes of response bodies in a second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    bytes_out_per_second: Option<u64>,
    /// Requests, streams and sockets at a time.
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

/// A token or an API key to make.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"expires_in_ms": 600_000, "scope": {"actions": ["read"], "topics": [{"name": "flights"}]}}))]
pub(super) struct CreateToken {
    /// A label for people.
    #[schema(nullable = false, max_length = 128)]
    name: Option<String>,
    /// How long it is valid, in ms. A token has 10 minutes by default and 30 days at most, and ends no later than the
    /// credential that mints it. A key does not expire by default.
    #[schema(nullable = false, minimum = 1, maximum = 315_360_000_000_i64)]
    expires_in_ms: Option<u64>,
    #[schema(value_type = TokenScope, required = false)]
    scope: Option<TokenScope>,
    #[schema(value_type = Rate, required = false)]
    rate: Option<Rate>,
    /// Whether it may mint tokens. By default it may unless it has a scope.
    #[schema(nullable = false)]
    can_mint: Option<bool>,
}

impl CreateToken {
    /// `default_ms` and `max_ms` are for its lifetime.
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
                "a name has at most 128 characters, and no control character",
            ));
        }
        let scope = self.scope.map(TokenScope::read).transpose()?;
        let rate = self.rate.unwrap_or_default().read()?;
        let lifetime = self.expires_in_ms.or(default_ms).map(Duration::from_millis);
        Ok(NewToken { name: self.name, lifetime, scope, rate, can_mint: self.can_mint })
    }
}
