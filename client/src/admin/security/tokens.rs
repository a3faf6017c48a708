//! Requests that identify the caller and manage tokens, API keys, tickets and browser sessions.

use std::collections::BTreeMap;

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::acls::{NamePattern, Operation};
use super::quotas::Rate;
use crate::auth::secret::Secret;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// The identity under which a node has authenticated the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The principal; `User:ANONYMOUS` on a node that needs no credentials.
    pub principal: String,
    /// The user groups (not consumer groups) that the caller belongs to, as `Group:NAME`.
    #[serde(default)]
    pub groups: Vec<String>,
    /// How the caller authenticated: `none`, `token`, `password`, `jwt` or `certificate`.
    pub method: String,
    /// Whether the caller is a super user, who bypasses ACL checks.
    pub super_user: bool,
    /// The id of the caller's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_id: Option<String>,
    /// When the credential expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    /// The restrictions on the caller's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// Restricts what a token may do. An operation must be allowed by both the scope and the principal's ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// The operations that the token may perform. Allowing any operation also allows `describe`.
    pub actions: Vec<Operation>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<NamePattern>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<NamePattern>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub transactional_ids: Vec<NamePattern>,
    /// Whether the token may also perform its `actions` on the cluster resource.
    pub cluster: bool,
    /// Requirements for every record written with the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<WriteRule>,
    /// The token can read only records for which this CEL expression is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The only record keys that the token may read and write; `None` for all. With `keys`, the token is refused
    /// wherever a request names no key, and it needs the action `delete` to write a tombstone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<NamePattern>>,
}

/// Requirements on the key and headers of every record written with a token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteRule {
    /// The key that every record written with the token must have. The node adds it to records that have no key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The required key prefix of every record written with the token. An alternative to `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_prefix: Option<String>,
    /// The node adds these headers to every record, and rejects records that already have them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

/// The settings of a new token or API key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct NewToken {
    /// A human-readable label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The new credential's lifetime. For a token, the default is 10 minutes and the maximum is 30 days. A token also
    /// expires when the credential that created it does. An API key does not expire by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
    /// Restricts what the new credential may do. By default, a token inherits the caller's scope.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// Rate limits for requests made with this credential.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// Whether the new credential may create tokens. Defaults to `true` if it has no `scope`, and to `false` otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_mint: Option<bool>,
}

/// A token or API key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenInfo {
    /// The id: 16 hexadecimal digits. It is not secret.
    pub id: String,
    /// The kind of credential: `key` (an API key), `token`, or `ticket` (a reusable credential for one URL path).
    pub kind: String,
    /// The principal that the credential authenticates as.
    pub principal: String,
    /// A human-readable label.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The id of the token that created this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_id: Option<String>,
    pub created_at: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// Rate limits for requests made with this credential.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// Whether this credential may create tokens.
    pub can_mint: bool,
}

/// A new token or API key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedToken {
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The secret, `tg_…`. It cannot be retrieved later.
    pub token: Secret,
}

/// A credential that is sent in the URL, as the query parameter `ticket`. It is valid only for `GET` requests to one
/// path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The secret to send in the query parameter `ticket`.
    pub ticket: Secret,
    pub expires_at: i64,
}

/// A browser session: a token that is stored in a cookie.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowserSession {
    /// The token's description.
    pub info: TokenInfo,
    /// The value of the header `Set-Cookie`.
    pub set_cookie: Secret,
}

/// The queues that stalled and the transactions that were aborted because a credential was revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    /// The queues that depended on the revoked credential, and have therefore stopped pushing and dead-lettering. To
    /// resume a queue, set its `push` or `dead_letter_topic` again.
    pub stalled_queues: Vec<String>,
    /// The open transactions that were aborted; `None` if a coordinator did not respond in time.
    pub aborted_transactions: Option<Vec<String>>,
}

impl Client {
    /// Returns the identity under which the server has authenticated this client.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn whoami(&self) -> Result<Caller, Error> {
        self.send(&Call::new(Method::GET, ["security", "whoami"])).await?.json()
    }

    /// Creates a token that authenticates as the caller's principal.
    ///
    /// # Errors
    /// Fails with `forbidden` if the token could do more than the caller, or if the caller may not create tokens. The
    /// common request errors also apply.
    pub async fn create_token(&self, token: &NewToken) -> Result<CreatedToken, Error> {
        self.send(&Call::new(Method::POST, ["security", "tokens"]).json(token)?).await?.json()
    }

    /// Creates an API key of a user.
    ///
    /// # Errors
    /// Fails with `user-not-found`. The common request errors also apply.
    pub async fn create_key(&self, user: &str, key: &NewToken) -> Result<CreatedToken, Error> {
        self.send(&Call::new(Method::POST, ["security", "users", user, "keys"]).json(key)?).await?.json()
    }

    /// Lists the caller's tokens and API keys, or everyone's if the caller is an administrator. `principal` restricts
    /// the list to one principal.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_tokens(&self, principal: Option<&str>) -> Result<Vec<TokenInfo>, Error> {
        self.pages(|| {
            Call::new(Method::GET, ["security", "tokens"]).query("limit", &PAGE_ITEMS).query_if("principal", principal)
        })
        .await
    }

    /// Revokes a token or key, and all tokens that it has created.
    ///
    /// # Errors
    /// [`Error::Input`] if `id` is not a token id; `token-not-found`. The common request errors also apply.
    pub async fn revoke_token(&self, id: &str) -> Result<Revocation, Error> {
        // If the caller passes the token's secret by mistake, keep it out of the URL, because URLs are logged.
        if id.len() != 16 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Error::Input("pass the token's id (16 hexadecimal digits), not the token itself".to_owned()));
        }
        self.send(&Call::new(Method::DELETE, ["security", "tokens", id])).await?.json()
    }

    /// Creates a ticket, a credential that is sent in the URL, for a path such as `/v1/topics/orders/stream`. The
    /// ticket can be used once, within 30 s.
    ///
    /// # Errors
    /// Fails with `validation-failed`. The common request errors also apply.
    pub async fn create_ticket(&self, path: &str) -> Result<Ticket, Error> {
        self.send(&Call::new(Method::POST, ["security", "tickets"]).json(&json!({"path": path}))?).await?.json()
    }

    /// Creates a ticket for a path below `/v1/topics/`. The ticket stays valid as long as the client's token does, so
    /// an `EventSource` can reuse the ticket when reconnecting.
    ///
    /// # Errors
    /// Fails with `validation-failed`, for example if the client's credential has no expiry time. The common request
    /// errors also apply.
    pub async fn create_reusable_ticket(&self, path: &str) -> Result<Ticket, Error> {
        self.send(&Call::new(Method::POST, ["security", "tickets"]).json(&json!({"path": path, "reusable": true}))?)
            .await?
            .json()
    }

    /// Creates a ticket that reads one key, for a path such as `/v1/topics/chats/keys/42/records` or
    /// `/v1/topics/chats/stream?key=42`. The cluster does not store the ticket, which can be used any number of times
    /// until `expires_in_ms` have passed, or until the client's token expires or is revoked.
    ///
    /// # Errors
    /// Fails with `validation-failed` for another path, or if the client's credential is not a token or an API key. The
    /// common request errors also apply.
    pub async fn create_signed_ticket(&self, path: &str, expires_in_ms: u64) -> Result<Ticket, Error> {
        let body = json!({"path": path, "signed": true, "expires_in_ms": expires_in_ms});
        self.send(&Call::new(Method::POST, ["security", "tickets"]).json(&body)?).await?.json()
    }

    /// Creates a browser session (a token in a cookie) for the caller. It lasts up to 12 hours.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn create_session(&self) -> Result<BrowserSession, Error> {
        let response = self.send(&Call::new(Method::POST, ["security", "session"])).await?;
        Ok(BrowserSession { info: response.json()?, set_cookie: response.header::<String>("set-cookie")?.into() })
    }

    /// Ends the session whose cookie is in the client's header `Cookie`.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn delete_session(&self) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["security", "session"])).await.map(|_| ())
    }
}
