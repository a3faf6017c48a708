//! The JSON response types for tokens, scopes and rate limits. Unlike the request types, they allow additional fields.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use serde::Serialize;
use tidegate_cluster::Revoked;
use tidegate_model::security::{self, NamePattern, Operation, Token, TokenKind, TokenSecret};
use utoipa::ToSchema;

/// Matches one name, or all names with a prefix. Exactly one field is present. There are no wildcard characters.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"prefix": "chat."}))]
pub(super) struct PatternDetail {
    /// Matches exactly this name.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Matches all names that start with this prefix. An empty prefix matches all names.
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

/// Restricts a token. An operation must be allowed by both the scope and the ACLs of the token's principal.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"actions": ["read"], "topics": [{"name": "flights"}]}))]
pub(super) struct ScopeDetail {
    /// The ACL operations that the token may perform. Each one also allows `describe`.
    #[schema(value_type = Vec<String>)]
    actions: Vec<Operation>,
    /// The topics that the token may access; by default none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topics: Vec<PatternDetail>,
    /// The consumer groups that the token may access; by default none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<PatternDetail>,
    /// The transactional ids that the token may use; by default none.
    #[schema(required = false)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    transactional_ids: Vec<PatternDetail>,
    /// Whether the token may also perform its `actions` on the cluster resource.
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
    /// The only record keys that the token may read and write; by default all.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<PatternDetail>>,
}

/// Constraints on every record that a token writes.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"key": "ann", "headers": {"author": "ann"}}))]
pub(super) struct WritesDetail {
    /// The key that every record written with the token must have.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The required key prefix of every record written with the token.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key_prefix: Option<String>,
    /// The headers that the node adds to every record written with the token.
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
            keys: scope.keys.as_ref().map(|keys| keys.iter().map(Into::into).collect()),
        }
    }
}

/// Rate limits, enforced separately on each node. An absent field means no limit. Each rate allows a burst of one
/// second.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"requests_per_second": 100, "in_flight": 10}))]
pub(super) struct RateDetail {
    /// Requests per second. A WebSocket frame counts as a request if it produces, subscribes, joins, seeks or is part
    /// of a transaction.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    requests_per_second: Option<u64>,
    /// Bytes of request bodies per second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_in_per_second: Option<u64>,
    /// Bytes of response bodies per second.
    #[schema(nullable = false, minimum = 1, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_out_per_second: Option<u64>,
    /// Maximum number of concurrent requests, streams and sockets.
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
    /// The token's public id.
    id: String,
    /// The secret. It is returned only when the token is created, because the cluster stores only a hash.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    /// The kind of credential: `key` (an API key), `token` or `ticket`. A ticket is valid for only one URL path, which
    /// is given in `name`.
    kind: &'static str,
    /// The user that the token belongs to.
    principal: String,
    /// A human-readable label.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The id of the key or token that minted this token.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_id: Option<String>,
    /// When the token was created, in ms since 1970-01-01 UTC.
    #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    created_at: i64,
    /// When the token expires, in ms since 1970-01-01 UTC. Absent if it never expires.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<i64>,
    #[schema(value_type = ScopeDetail, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    scope: Option<ScopeDetail>,
    #[schema(value_type = RateDetail, required = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    rate: Option<RateDetail>,
    /// Whether this credential may mint tokens.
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

/// The queues and transactions that were affected by revoking a credential.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"stalled_queues": ["hooks"], "aborted_transactions": []}))]
pub(super) struct Revocation {
    /// The queues that stopped sending webhook requests and writing dead letters because they used the revoked
    /// credential. To resume a queue, set its `push` or `dead_letter_topic` again.
    stalled_queues: Vec<String>,
    /// The open transactions that were aborted. Absent if a coordinator did not respond in time; its transactions are
    /// still aborted.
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
