//! The entries of the accounts, as the metadata and a backup store them.

use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;
use uuid::Uuid;

use super::acl::Acl;
use super::password::Password;
use super::principal::Principal;
use super::quota::Rate;
use super::token::Token;

/// A user that the cluster knows itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Its name.
    pub principal: Principal,
    /// Its groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Principal>,
    /// Its password, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Password>,
    /// The time of its creation.
    pub created_at: Timestamp,
}

/// The stored form of one entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "most records are tokens")]
pub enum AccountRecord {
    User(User),
    Token(Token),
    /// Those with one key of the index.
    Acls(Vec<Acl>),
    Quota(Principal, Rate),
    Import(ImportProgress),
}

/// The letter of the record with the [`ImportProgress`].
pub(super) const IMPORT: u8 = b'i';

/// One entry of a backup. Backups are kept for long, so its fields and variants are never renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "most entries are tokens")]
pub enum AccountEntry {
    /// A user, with the hash of its password.
    User(User),
    /// A key or a token, with the hash of its secret.
    Token(Token),
    /// An ACL.
    Acl(Acl),
    /// The quota of a principal.
    Quota(Principal, Rate),
}

/// Consecutive entries of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportPart {
    /// Names all entries of the backup.
    pub export_id: Uuid,
    /// The number of entries before these.
    pub first: u32,
    /// Whether no entry follows.
    pub is_last: bool,
    /// The entries.
    pub entries: Vec<AccountEntry>,
}

/// How much of a backup the cluster has taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportProgress {
    pub(super) export_id: Uuid,
    pub(super) entries: u64,
    pub(super) is_complete: bool,
}

impl AccountEntry {
    /// Whether the metadata can store it. A client can send anything.
    pub fn is_valid(&self) -> bool {
        let is_principal = |principal: &Principal| Principal::parse(principal.name()).is_some();
        match self {
            Self::User(user) => {
                is_principal(&user.principal) && user.password.as_ref().is_none_or(Password::has_usual_cost)
            }
            Self::Token(token) => is_principal(&token.principal),
            Self::Acl(acl) => is_principal(&acl.principal) && !acl.name.chars().any(char::is_control),
            Self::Quota(principal, _) => is_principal(principal),
        }
    }
}
