//! The JSON of tokens, scopes and rates in responses. Unlike those of requests, their schemas allow further fields.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use serde::Serialize;
use tidegate_cluster::Revoked;
use tidegate_model::security::{self, NamePattern, Operation, Token, TokenKind, TokenSecret};
use utoipa::ToSchema;

/// One name, or all names with a prefix. Exactly one field is given. No character has a special meaning.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"prefix": "chat."}))]
pub(super) struct PatternDetail {
    /// This name.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// All names that begin with this text. The empty text means all names.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
}

impl From<&NamePattern> for PatternDetail {
    fn from(pattern: &NamePattern) -> Self {
        match pattern {
            NamePattern::Name(name) => Self { name: Some(name.clone()), prefix: None },
            NamePattern::Prefix(prefix) => Self { name: None, prefix: Some(prefix.clone()) },
        }
    }
}

/// What a token is limited to. It may do only what the ACLs of its principal allow as well.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"actions": ["read"], "topics": [{"name": "flights"}]}))]
pub(super) struct ScopeDetail {
    /// Operations, as in ACLs. Each implies `describe`.
    #[schema(value_type = Vec<String>)]
    actions: Vec<Operation>,
    /// The topics; by default none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topics: Vec<PatternDetail>,
    /// The groups; by default none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<PatternDetail>,
    /// The transactional ids; by default none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    transactional_ids: Vec<PatternDetail>,
    /// Whether the actions apply to the cluster.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    cluster: bool,
    #[schema(value_type = WritesDetail, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    writes: Option<WritesDetail>,
    /// The token reads only records for which this CEL expression is true.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<String>,
}

/// What each record that a token writes must have.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"key": "ann", "headers": {"author": "ann"}}))]
pub(super) struct WritesDetail {
    /// The key.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The text with which each key begins.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key_prefix: Option<String>,
    /// The headers that the node adds.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, String>,
}

impl From<&security::WriteRule> for WritesDetail {
    fn from(rule: &security::WriteRule) -> Self {
        let (key, key_prefix) = match rule.key.clone() {
            Some(NamePattern::Name(key)) => (Some(key), None),
            Some(NamePattern::Prefix(prefix)) => (None, Some(prefix)),
            None => (None, None),
        };
        Self { key, key_prefix, headers: rule.headers.clone() }
    }
}

impl From<&security::Scope> for ScopeDetail {
    fn from(scope: &security::Scope) -> Self {
        let topics = scope.topics.iter().map(Into::into).collect();
        let groups = scope.groups.iter().map(Into::into).collect();
        let transactional_ids = scope.transactional_ids.iter().map(Into::into).collect();
        let writes = scope.writes.as_ref().map(Into::into);
        let filter = scope.filter.clone();
        Self {
            actions: scope.actions.clone(),
            topics,
            groups,
            transactional_ids,
            cluster: scope.cluster,
            writes,
            filter,
        }
    }
}

/// Limits on each node. A missing field is no limit. Each rate allows a burst of one second.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"requests_per_second": 100, "in_flight": 10}))]
pub(super) struct RateDetail {
    /// Requests in a second. A frame that produces, subscribes, joins, seeks or is part of a transaction counts.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    requests_per_second: Option<u64>,
    /// Bytes of request bodies in a second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_in_per_second: Option<u64>,
    /// Bytes of response bodies in a second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_out_per_second: Option<u64>,
    /// Requests, streams and sockets at a time.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    in_flight: Option<u64>,
}

impl From<&security::Rate> for RateDetail {
    fn from(rate: &security::Rate) -> Self {
        Self {
            requests_per_second: rate.requests_per_second.map(NonZeroU64::get),
            bytes_in_per_second: rate.bytes_in_per_second.map(NonZeroU64::get),
            bytes_out_per_second: rate.bytes_out_per_second.map(NonZeroU64::get),
            in_flight: rate.in_flight.map(NonZeroU64::get),
        }
    }
}

/// A token or an API key.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "id": "3fa91c0d5e7b2a64", "kind": "token", "principal": "User:alice", "created_at": 1_798_000_000_000_i64,
    "expires_at": 1_798_000_600_000_i64, "scope": {"actions": ["read"], "topics": [{"name": "flights"}]}, "can_mint": false
}))]
pub(super) struct TokenDetail {
    /// Its public name.
    id: String,
    /// The secret. Only the response that makes it has this field; the cluster stores a hash.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    /// `key`, `token`, or `ticket` for a reusable ticket. The name of a ticket is its path.
    kind: &'static str,
    /// Its user.
    principal: String,
    /// Its label.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The id of the key or token that has minted it.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_id: Option<String>,
    /// The time of its creation, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    created_at: i64,
    /// Its end, in ms since 1970-01-01 UTC; absent if it has none.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<i64>,
    #[schema(value_type = ScopeDetail, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    scope: Option<ScopeDetail>,
    #[schema(value_type = RateDetail, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<RateDetail>,
    /// Whether it may mint tokens.
    can_mint: bool,
}

impl TokenDetail {
    pub(super) fn new(token: &Token, secret: Option<&TokenSecret>) -> Self {
        Self {
            id: token.id().to_string(),
            token: secret.map(|secret| secret.reveal().to_owned()),
            kind: match token.kind {
                TokenKind::Key => "key",
                TokenKind::Token => "token",
                TokenKind::Ticket { .. } | TokenKind::ReusableTicket { .. } => "ticket",
            },
            principal: token.principal.to_string(),
            name: token.name.clone(),
            parent_id: token.parent.map(|id| id.to_string()),
            created_at: token.created_at.millis(),
            expires_at: token.expires_at.map(|end| end.millis()),
            scope: token.scope.as_ref().map(Into::into),
            rate: Some(&token.rate).filter(|rate| !rate.is_empty()).map(Into::into),
            can_mint: token.can_mint,
        }
    }
}

/// What has stopped together with a credential.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"stalled_queues": ["hooks"], "aborted_transactions": []}))]
pub(super) struct Revocation {
    /// The queues whose pushes and dead letters wait until a caller sets `push` or `dead_letter_topic` again.
    stalled_queues: Vec<String>,
    /// The transactions that were open, and are aborted. Absent if a coordinator has not answered in time; its
    /// transactions are aborted all the same.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    aborted_transactions: Option<Vec<String>>,
}

impl From<Revoked> for Revocation {
    fn from(Revoked { queues, transactions }: Revoked) -> Self {
        Self {
            stalled_queues: queues.iter().map(ToString::to_string).collect(),
            aborted_transactions: transactions.map(|all| all.iter().map(ToString::to_string).collect()),
        }
    }
}
