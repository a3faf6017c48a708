//! The forms in which users, tokens, ACLs and quotas are stored in the metadata and in backups.

use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;
use uuid::Uuid;

use super::acl::Acl;
use super::password::Password;
use super::principal::Principal;
use super::quota::Rate;
use super::token::Token;

/// A user that is stored in the cluster's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub principal: Principal,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Principal>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Password>,
    pub created_at: Timestamp,
}

/// One account record in the metadata store, such as a user or a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "most records are tokens")]
pub enum AccountRecord {
    User(User),
    Token(Token),
    /// All ACLs with the same principal and resource pattern.
    Acls(Vec<Acl>),
    Quota(Principal, Rate),
    Import(ImportProgress),
}

/// The key prefix of the record that stores the [`ImportProgress`].
pub(super) const IMPORT: u8 = b'i';

/// One user, token, ACL or quota in a backup. Old backups must stay readable, so its fields and variants are never
/// renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "most entries are tokens")]
pub enum AccountEntry {
    /// A user, with the hash of its password.
    User(User),
    /// An API key or a token, with the hash of its secret.
    Token(Token),
    Acl(Acl),
    /// The quota of a principal.
    Quota(Principal, Rate),
}

/// Consecutive account entries (users, tokens, ACLs and quotas) of a backup, imported in one request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportPart {
    /// Identifies the export that these entries belong to.
    pub export_id: Uuid,
    /// The index of this part's first entry among all account entries of the backup.
    pub first: u32,
    /// Whether this is the last part of the backup's accounts.
    pub is_last: bool,
    pub entries: Vec<AccountEntry>,
}

/// How many of a backup's account entries the cluster has imported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportProgress {
    pub(super) export_id: Uuid,
    pub(super) entries: u64,
    pub(super) is_complete: bool,
}

impl AccountEntry {
    /// Validates an entry that a client imports from a backup. Its principal must be well-formed. An ACL's name must
    /// have no control characters. A password must be well-formed, with no more iterations than the cluster uses.
    pub fn is_valid(&self) -> bool {
        let is_principal = |principal: &Principal| Principal::parse(principal.name()).is_some();
        match self {
            Self::User(user) => is_principal(&user.principal) && user.password.as_ref().is_none_or(Password::is_valid),
            Self::Token(token) => is_principal(&token.principal),
            Self::Acl(acl) => is_principal(&acl.principal) && !acl.name.chars().any(char::is_control),
            Self::Quota(principal, _) => is_principal(principal),
        }
    }
}
