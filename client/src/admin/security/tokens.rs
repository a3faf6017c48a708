//! The caller, and its tokens, API keys, tickets and sessions.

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

/// The caller, as a node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Caller {
    /// The principal; `User:ANONYMOUS` on a node that needs no credentials.
    pub principal: String,
    /// The caller's groups, as `Group:NAME`.
    #[serde(default)]
    pub groups: Vec<String>,
    /// `none`, `token`, `password`, `jwt` or `certificate`.
    pub method: String,
    /// Whether the caller needs no ACLs.
    pub super_user: bool,
    /// The id of the caller's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_id: Option<String>,
    /// When the credential ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    /// The limits of the caller's token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// The most that a token may do. Its principal needs the ACLs, too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// The operations. Each implies `describe`.
    pub actions: Vec<Operation>,
    /// The topics.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<NamePattern>,
    /// The consumer groups.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<NamePattern>,
    /// The transactional ids.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub transactional_ids: Vec<NamePattern>,
    /// Whether the operations apply to the cluster.
    pub cluster: bool,
    /// What each record that it writes must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<WriteRule>,
    /// It reads only records for which this CEL expression is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
}

/// What each record that a token writes must have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteRule {
    /// The key. A record without a key gets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// In place of `key`: the text with which each key begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_prefix: Option<String>,
    /// The node adds these headers, and refuses records that have them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

/// The settings of a new token or API key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct NewToken {
    /// A name for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The lifetime. A token has 10 minutes by default, at most 30 days, and ends with the caller's credential. By
    /// default a key has no end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
    /// The scope. A token has the caller's by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// Limits for its requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// Whether it may create tokens. By default it may if it has no scope.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_mint: Option<bool>,
}

/// A token or API key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenInfo {
    /// The id: 16 hexadecimal digits. It is no secret.
    pub id: String,
    /// `key`, `token`, or `ticket` for a reusable ticket.
    pub kind: String,
    /// The principal that it acts as.
    pub principal: String,
    /// A name for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The id of the token that has created it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_id: Option<String>,
    /// When it was created.
    pub created_at: i64,
    /// When it ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    /// Its scope.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// Limits for its requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// Whether it may create tokens.
    pub can_mint: bool,
}

/// A new token or API key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedToken {
    /// Its description.
    #[serde(flatten)]
    pub info: TokenInfo,
    /// The secret, `tg_…`. No later call returns it.
    pub token: Secret,
}

/// A credential for `GET` requests to one path, as the query parameter `ticket`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The parameter's value.
    pub ticket: Secret,
    /// When it ends.
    pub expires_at: i64,
}

/// A token in a cookie.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrowserSession {
    /// The token's description.
    pub info: TokenInfo,
    /// The value of the header `Set-Cookie`.
    pub set_cookie: Secret,
}

/// What has stopped together with a credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    /// The queues whose pushes and dead letters wait until a caller sets them up again.
    pub stalled_queues: Vec<String>,
    /// The transactions that were open; `None` if a coordinator has not answered in time.
    pub aborted_transactions: Option<Vec<String>>,
}

impl Client {
    /// Returns the caller.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn whoami(&self) -> Result<Caller, Error> {
        self.send(&Call::new(Method::GET, ["security", "whoami"])).await?.json()
    }

    /// Creates a token of the caller's principal.
    ///
    /// # Errors
    /// A problem `forbidden` if the token could do more than the caller, or if the caller may not create tokens; else
    /// as any call.
    pub async fn create_token(&self, token: &NewToken) -> Result<CreatedToken, Error> {
        self.send(&Call::new(Method::POST, ["security", "tokens"]).json(token)?).await?.json()
    }

    /// Creates an API key of a user.
    ///
    /// # Errors
    /// A problem `user-not-found`; else as any call.
    pub async fn create_key(&self, user: &str, key: &NewToken) -> Result<CreatedToken, Error> {
        self.send(&Call::new(Method::POST, ["security", "users", user, "keys"]).json(key)?).await?.json()
    }

    /// Returns the caller's tokens and keys; an administrator gets those of all principals. `principal` selects those
    /// of one.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_tokens(&self, principal: Option<&str>) -> Result<Vec<TokenInfo>, Error> {
        self.pages(|| {
            Call::new(Method::GET, ["security", "tokens"]).query("limit", &PAGE_ITEMS).query_if("principal", principal)
        })
        .await
    }

    /// Revokes a token or key, and all tokens that it has created.
    ///
    /// # Errors
    /// [`Error::Input`] if `id` is no id; a problem `token-not-found`; else as any call.
    pub async fn revoke_token(&self, id: &str) -> Result<Revocation, Error> {
        // A secret that is given by mistake must not get into a URL, which logs contain.
        if id.len() != 16 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Error::Input("a token's id has 16 hexadecimal digits; it is not the token itself".to_owned()));
        }
        self.send(&Call::new(Method::DELETE, ["security", "tokens", id])).await?.json()
    }

    /// Creates a ticket for a path such as `/v1/topics/orders/stream`. It is valid once, for 30 s.
    ///
    /// # Errors
    /// A problem `validation-failed`; else as any call.
    pub async fn create_ticket(&self, path: &str) -> Result<Ticket, Error> {
        self.send(&Call::new(Method::POST, ["security", "tickets"]).json(&json!({"path": path}))?).await?.json()
    }

    /// Creates a ticket for a path below `/v1/topics/` that is valid as long as the client's token. An `EventSource`
    /// reconnects with it.
    ///
    /// # Errors
    /// A problem `validation-failed`, also if the client's credential never ends; else as any call.
    pub async fn create_reusable_ticket(&self, path: &str) -> Result<Ticket, Error> {
        self.send(&Call::new(Method::POST, ["security", "tickets"]).json(&json!({"path": path, "reusable": true}))?)
            .await?
            .json()
    }

    /// Creates a session of the caller's principal, which lasts up to 12 hours.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn create_session(&self) -> Result<BrowserSession, Error> {
        let answer = self.send(&Call::new(Method::POST, ["security", "session"])).await?;
        Ok(BrowserSession { info: answer.json()?, set_cookie: answer.header::<String>("set-cookie")?.into() })
    }

    /// Ends the session whose cookie is in the client's header `Cookie`.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn delete_session(&self) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["security", "session"])).await.map(|_| ())
    }
}
