//! API keys, tokens and tickets. The metadata has the SHA-256 of each secret, never the secret.

use std::fmt::{self, Write as _};

use ring::hmac;
use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;

use super::password::{PasswordId, sha256};
use super::principal::Principal;
use super::quota::Rate;
use super::scope::{Scope, WriteRule};

pub(super) const PREFIX: &str = "tg_";
const TIME_DIGITS: usize = 8;
const RANDOM_BYTES: usize = 24;
/// An expired token is kept for this long, so that a client that presents it gets an error about the expiry.
const KEPT_MS: i64 = 600_000;
/// The estimated memory of a token excluding its strings, and the overhead of each string.
const TOKEN_BYTES: usize = 800;
const TEXT_BYTES: usize = 48;

/// The public name of a token: the first 8 bytes of its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TokenId(pub u64);

impl TokenId {
    /// Reads 16 hexadecimal digits in lower case.
    pub fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self).filter(|id| id.to_string() == text)
    }

    pub fn of(hash: &[u8; 32]) -> Self {
        Self(u64::from_be_bytes(hash.as_chunks::<8>().0[0]))
    }
}

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The secret that a client presents: `tg_`, the creation time in seconds (8 hex digits), and 192 random bits (48 hex
/// digits).
#[derive(Clone, PartialEq, Eq)]
pub struct TokenSecret(String);

impl TokenSecret {
    /// Replaces any token secrets in `text`, so that it can be logged.
    pub fn redact(text: &str) -> String {
        let mut parts = text.split(PREFIX);
        let mut redacted = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(|digit: char| digit.is_ascii_hexdigit());
            let is_secret = part.len() - rest.len() >= 2 * RANDOM_BYTES;
            redacted.extend(if is_secret { ["(a secret)", rest] } else { [PREFIX, part] });
        }
        redacted
    }

    pub fn new(now: Timestamp, random: [u8; RANDOM_BYTES]) -> Self {
        let mut text = format!("{PREFIX}{:08x}", (now.millis() / 1_000) & 0xffff_ffff);
        // Writing to a string cannot fail.
        random.iter().for_each(|byte| _ = write!(text, "{byte:02x}"));
        Self(text)
    }

    /// Derives the secret of a reusable ticket from this token. The ticket is a credential that is valid only for
    /// `path`. Only the token's holder can compute the ticket, which reveals nothing about the token.
    pub fn ticket_for(&self, path: &str, created_at: Timestamp) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        let tag = hmac::sign(&key, format!("ticket {} {path}", created_at.millis()).as_bytes());
        Self::new(created_at, std::array::from_fn(|index| tag.as_ref()[index]))
    }

    /// Returns `None` if `text` is not a well-formed secret.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(PREFIX).filter(|digits| digits.len() == TIME_DIGITS + 2 * RANDOM_BYTES)?;
        digits.bytes().all(|byte| byte.is_ascii_hexdigit()).then(|| Self(text.to_owned()))
    }

    /// The secret in plain text, to be returned to the client.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// The public id of the token that this secret belongs to.
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.hash())
    }

    pub fn hash(&self) -> [u8; 32] {
        sha256(self.0.as_bytes())
    }

    /// The absolute difference between `now` and the creation time embedded in the secret.
    pub fn age_seconds(&self, now: Timestamp) -> u64 {
        let created = i64::from_str_radix(&self.0[PREFIX.len()..][..TIME_DIGITS], 16).unwrap_or_default();
        created.abs_diff((now.millis() / 1_000) & 0xffff_ffff)
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSecret(…)")
    }
}

/// The kind of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenKind {
    /// An API key, which an administrator has made for a user.
    Key,
    /// A token that a caller has made for its own principal.
    Token,
    /// A credential that is valid for a single request to one URL path. The request runs as the principal that created
    /// the ticket.
    Ticket {
        /// The only path for which the ticket is valid.
        path: String,
        /// The latest time at which the ticket can be used.
        redeem_by: Timestamp,
    },
    /// A credential that is valid for any number of requests to one URL path. The requests run as the principal that
    /// created the ticket.
    ReusableTicket {
        /// The only path for which the ticket is valid.
        path: String,
    },
}

impl TokenKind {
    /// The only URL path for which a ticket is valid; `None` for an API key or a token.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Ticket { path, .. } | Self::ReusableTicket { path } => Some(path),
            Self::Key | Self::Token => None,
        }
    }
}

/// An API key, a token or a ticket (a credential for a single URL path), as the metadata stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub hash: [u8; 32],
    pub kind: TokenKind,
    pub principal: Principal,
    /// The user's groups according to an external identity provider.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Principal>,
    /// A human-readable label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The token that minted this token. Revoking the parent also revokes this token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<TokenId>,
    /// The id of the password with which the token was minted. Changing the password revokes the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<PasswordId>,
    pub created_at: Timestamp,
    /// When the token expires; `None` if it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// Restricts the token's permissions; `None` grants all of its user's permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// The combined quota of this token and all tokens that it mints.
    #[serde(default, skip_serializing_if = "Rate::is_empty")]
    pub rate: Rate,
    /// Whether the token may create other tokens.
    pub can_mint: bool,
}

impl Token {
    pub fn id(&self) -> TokenId {
        TokenId::of(&self.hash)
    }

    /// Whether the token was created by the console or by `tidegate login`.
    pub fn is_sign_in(&self) -> bool {
        self.kind == TokenKind::Token
            && self.scope.is_none()
            && matches!(self.name.as_deref(), Some("session" | "login"))
    }

    /// When the expired token becomes eligible for removal, which happens when another token is created.
    pub(super) fn removed_at(&self) -> Option<Timestamp> {
        match self.kind {
            TokenKind::Ticket { redeem_by, .. } => Some(redeem_by),
            TokenKind::Key | TokenKind::Token | TokenKind::ReusableTicket { .. } => {
                self.expires_at.map(|end| Timestamp::from_millis(end.millis().saturating_add(KEPT_MS)))
            }
        }
    }

    /// The token's estimated memory, in bytes. A new token is rejected if it would exceed a limit on token memory, and
    /// all nodes must reach the same decision. Changing this estimate therefore requires a new cluster version.
    pub(super) fn weight(&self) -> usize {
        let lists = self.scope.iter().flat_map(|scope| [&scope.topics, &scope.groups, &scope.transactional_ids]);
        let patterns =
            lists.chain(self.scope.iter().filter_map(|scope| scope.keys.as_ref())).flatten().map(|it| it.text());
        let texts =
            patterns.chain(self.groups.iter().map(Principal::name)).chain(self.name.as_deref()).chain(self.kind.path());
        let rules =
            self.scope.iter().flat_map(|it| it.writes.iter().flat_map(WriteRule::texts).chain(it.filter.as_deref()));
        let texts = texts.chain(rules);
        TOKEN_BYTES + 2 * self.principal.name().len() + texts.map(|text| TEXT_BYTES + text.len()).sum::<usize>()
    }
}
