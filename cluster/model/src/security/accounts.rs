//! The accounts in the cluster metadata: users, tokens, ACLs and quotas. Applying a change is deterministic.
//!
//! The maps are persistent data structures, so changing one entry does not copy the others.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use serde::{Deserialize, Serialize};
use tidegate_types::Timestamp;

use super::acl::{Acl, Permission};
use super::acl_index::{AclIndex, key_of};
use super::entry::{AccountEntry, AccountRecord, IMPORT, ImportPart, ImportProgress, User};
use super::password::{Password, PasswordId, ScramChange};
use super::principal::Principal;
use super::quota::Rate;
use super::revision::Revision;
use super::token::{Token, TokenId, TokenKind};

// The maximum number of users. All nodes must reject the same changes, so changing any of these limits requires a new
// cluster version.
const USERS_MAX: usize = 100_000;
const QUOTAS_MAX: usize = 100_000;
const ACLS_MAX: usize = 1_000_000;
/// The maximum number of ACLs for one principal and resource name. An authorization check reads all of them.
const ACLS_PER_NAME_MAX: usize = 1_000;
/// The limits on the [estimated memory](Token::weight) of one principal's tokens, and of all tokens. They do not apply
/// to API keys, because only administrators can create those.
const PRINCIPAL_TOKEN_BYTES_MAX: usize = 64 << 20;
const TOKEN_BYTES_MAX: usize = 512 << 20;
/// The maximum length of a chain of tokens, in which each token was used to create the next.
const GENERATIONS_MAX: usize = 8;
/// The maximum number of tickets (credentials for a single URL path) that one token may have outstanding. The limit
/// applies to tokens that lack the permission to create other tokens.
const TICKETS_MAX: usize = 16;
/// The maximum number of expired tokens that are removed when a token is created.
const REMOVALS_MAX: usize = 100;

/// A change of the accounts. It is an entry of the metadata log, so its fields and variants are never renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccountChange {
    /// Creates or changes a user. Setting a new password revokes the tokens that were minted with the old one.
    PutUser {
        principal: Principal,
        /// The user's groups; `None` leaves them unchanged.
        groups: Option<Vec<Principal>>,
        /// The user's password; `None` leaves it unchanged.
        password: Option<Password>,
        /// The time of the change.
        now: Timestamp,
    },
    /// Sets or deletes a user's SCRAM credentials, and creates the user if it is missing. Replacing or deleting a
    /// credential revokes the tokens that were minted with the password.
    AlterScram {
        principal: Principal,
        change: ScramChange,
        /// The password's id if the change replaces or deletes a credential.
        new_id: PasswordId,
        /// The time of the change.
        now: Timestamp,
    },
    /// Deletes a user with its tokens, ACLs and quota.
    DeleteUser(Principal),
    /// Adds an API key, and creates its user if the user does not exist.
    CreateAdmin {
        key: Token,
        /// If true, the change is rejected when the user already exists.
        is_first: bool,
    },
    /// Adds a token, and removes up to 100 tokens that expired before its creation.
    CreateToken(Token),
    /// Like `CreateToken`, but removes no expired tokens. Used when the node does not trust its clock.
    CreateTokenOnly(Token),
    /// Removes a token and all tokens minted from it. This is also how a single-use ticket is redeemed.
    RevokeToken(TokenId),
    /// Removes ACLs, then adds others.
    AlterAcls {
        /// The ACLs to add.
        add: Vec<Acl>,
        /// The ACLs to remove.
        remove: Vec<Acl>,
    },
    /// Sets a principal's quota. A `Rate` without limits removes the quota.
    SetQuota(Principal, Rate),
    /// Restores users, tokens, ACLs and quotas from one part of a backup.
    Import(ImportPart),
}

/// Why a change of the accounts was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum AccountRejection {
    #[error("there is no such user")]
    UserNotFound,
    #[error("there is no such token")]
    TokenNotFound,
    #[error("the user already exists")]
    UserExists,
    /// Another token has the same id.
    #[error("cannot create the token: another token has the same id")]
    TokenExists,
    /// A token cannot be created, because the token or password that requested it is no longer valid.
    #[error("the credential was revoked")]
    OriginRevoked,
    /// The cluster has already restored the accounts of a different backup.
    #[error(
        "cannot import the accounts: the cluster has restored accounts before, and importing a second backup could \
         reactivate revoked keys"
    )]
    ImportedBefore,
    /// A restore has skipped some of the backup's account entries, which must be imported in order.
    #[error(
        "cannot import the accounts: entries must be imported in order, but the entries before the index in the \
         request's field `first` have not all been imported; start the import again from the beginning, with \
         `first` = 0"
    )]
    ImportHasGap,
    /// A token can create another token, which can create a third, and so on. The new token would make such a chain
    /// longer than `GENERATIONS_MAX` tokens.
    #[error(
        "cannot create the token: your token was itself created with another token, and such a chain may have at most \
         {GENERATIONS_MAX} tokens; authenticate with a token from earlier in the chain, such as the one that created \
         yours"
    )]
    TooManyGenerations,
    /// The tokens take too much memory.
    #[error(
        "there are too many tokens or tickets to create another; revoke some with `tidegate token revoke`, or wait \
         until they have expired"
    )]
    TooManyTokens,
    /// The maximum number of users, ACLs or quotas is reached.
    #[error(
        "the change exceeds a limit: a cluster has at most {USERS_MAX} users, {QUOTAS_MAX} quotas and {ACLS_MAX} ACLs, \
         and at most {ACLS_PER_NAME_MAX} ACLs may have the same principal and resource name; delete unused users, \
         quotas or ACLs"
    )]
    TooMany,
}

/// The key of a record in the store: a letter for its kind, and its name.
fn key(kind: u8, name: impl AsRef<[u8]>) -> Vec<u8> {
    [&[kind], name.as_ref()].concat()
}

/// All accounts of a cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Accounts {
    users: Map<Principal, User>,
    tokens: Map<TokenId, Token>,
    acls: AclIndex,
    quotas: Map<Principal, Rate>,
    import: Option<ImportProgress>,
    tokens_by_principal: Set<(Principal, TokenId)>,
    tokens_by_parent: Set<(TokenId, TokenId)>,
    tokens_by_removal: Set<(Timestamp, TokenId)>,
    weights: Map<Principal, usize>,
    weight: usize,
    pub revision: Revision,
}

impl Accounts {
    pub fn user(&self, principal: &Principal) -> Option<&User> {
        self.users.get(principal)
    }

    /// The users after `after`, by name.
    pub fn users(&self, after: Option<Principal>) -> impl Iterator<Item = &User> {
        self.users.range((after.map_or(Unbounded, Excluded), Unbounded)).map(|(_, user)| user)
    }

    pub fn token(&self, id: TokenId) -> Option<&Token> {
        self.tokens.get(&id)
    }

    /// The tokens after `after`, ordered by id. If a principal is given, lists only its tokens.
    pub fn tokens(
        &self,
        principal: Option<&Principal>,
        after: Option<TokenId>,
    ) -> Box<dyn Iterator<Item = &Token> + '_> {
        let start = after.map_or(Included(TokenId(0)), Excluded);
        let Some(principal) = principal else {
            return Box::new(self.tokens.range((start, Unbounded)).map(|(_, token)| token));
        };
        let range = (start.map(|id| (principal.clone(), id)), Included((principal.clone(), TokenId(u64::MAX))));
        Box::new(self.tokens_by_principal.range(range).filter_map(|(_, id)| self.token(*id)))
    }

    /// Iterates over a token, the token that created it, and so on up the chain.
    pub fn lineage(&self, id: Option<TokenId>) -> impl Iterator<Item = &Token> {
        std::iter::successors(id.and_then(|id| self.token(id)), |token| self.token(token.parent?))
    }

    pub fn acls(&self) -> &AclIndex {
        &self.acls
    }

    /// Returns accounts that have the same ACLs (in shared memory), but no users, tokens or quotas. An idle connection
    /// can hold the result without keeping tokens in memory after they have been removed.
    pub fn only_acls(&self) -> Self {
        Self { acls: self.acls.clone(), ..Self::default() }
    }

    /// The quotas, by principal.
    pub fn quotas(&self) -> impl Iterator<Item = (&Principal, &Rate)> {
        self.quotas.iter()
    }

    /// The quota that is set for this principal itself.
    pub fn quota(&self, principal: &Principal) -> Option<Rate> {
        self.quotas.get(principal).copied()
    }

    /// Finds a token by the hash of its secret. Only hashes are compared, so the timing reveals nothing about a secret.
    pub fn token_with(&self, hash: &[u8; 32]) -> Option<&Token> {
        self.token(TokenId::of(hash)).filter(|token| token.hash == *hash)
    }

    /// Whether the token or password with which a client authenticated is still valid. The token must still exist. The
    /// password must be unchanged, which is checked by comparing its id. An argument of `None` skips that check.
    pub fn has_origin(&self, principal: &Principal, token: Option<TokenId>, password: Option<PasswordId>) -> bool {
        let current = || Some(self.user(principal)?.password.as_ref()?.id);
        token.is_none_or(|id| self.token(id).is_some()) && (password.is_none() || password == current())
    }

    /// Whether the user still exists and has the creation time `since`, which rules out a recreated user with the same
    /// name. If `since` is `None`, nothing is checked and the result is true.
    pub fn has_user(&self, principal: &Principal, since: Option<Timestamp>) -> bool {
        since.is_none() || self.user(principal).map(|user| user.created_at) == since
    }

    /// Returns the state after a change, and the keys of the records that have changed.
    ///
    /// # Errors
    /// Why the change is refused.
    pub fn apply(&self, change: &AccountChange) -> Result<(Self, BTreeSet<Vec<u8>>), AccountRejection> {
        let mut next = AccountsDraft { accounts: self.clone(), keys: BTreeSet::new() };
        match change {
            AccountChange::PutUser { principal, groups, password, now } => {
                next.put_user(principal, groups.clone(), password.clone(), *now)
            }
            AccountChange::AlterScram { principal, change, new_id, now } => {
                next.alter_scram(principal, change, *new_id, *now)?;
            }
            AccountChange::DeleteUser(principal) => next.delete_user(principal)?,
            AccountChange::CreateAdmin { is_first: true, key } if self.user(&key.principal).is_some() => {
                return Err(AccountRejection::UserExists);
            }
            AccountChange::CreateAdmin { key, .. } => {
                next.put_user(&key.principal, None, None, key.created_at);
                next.create_token(key)?;
            }
            AccountChange::CreateToken(token) => {
                next.remove_expired(token.created_at);
                next.create_token(token)?;
            }
            AccountChange::CreateTokenOnly(token) => next.create_token(token)?,
            AccountChange::RevokeToken(id) => {
                next.revoke(vec![self.token(*id).ok_or(AccountRejection::TokenNotFound)?.id()])
            }
            AccountChange::AlterAcls { add, remove } => {
                remove.iter().for_each(|acl| next.set_acl(acl, false));
                add.iter().for_each(|acl| next.set_acl(acl, true));
                if add.iter().any(|acl| next.accounts.acls.at(&key_of(acl)).len() > ACLS_PER_NAME_MAX) {
                    return Err(AccountRejection::TooMany);
                }
            }
            AccountChange::SetQuota(principal, rate) => next.set_quota(principal, *rate),
            AccountChange::Import(part) => next.import(part)?,
        }
        let AccountsDraft { mut accounts, keys } = next;
        let is_ticket =
            |id: &TokenId| self.token(*id).is_some_and(|token| matches!(token.kind, TokenKind::Ticket { .. }));
        if !matches!(change, AccountChange::CreateToken(_) | AccountChange::CreateTokenOnly(_))
            && !matches!(change, AccountChange::RevokeToken(id) if is_ticket(id))
        {
            accounts.revision = Revision::default();
        }
        if accounts.users.size() > USERS_MAX || accounts.quotas.size() > QUOTAS_MAX || accounts.acls.count() > ACLS_MAX
        {
            return Err(AccountRejection::TooMany);
        }
        Ok((accounts, keys))
    }

    /// The storage keys of all account records, in a fixed order.
    pub fn keys(&self) -> impl Iterator<Item = Vec<u8>> {
        let users = self.users.keys().map(|user| key(b'u', user.name()));
        let tokens = self.tokens.keys().map(|id| key(b't', id.to_string()));
        let quotas = self.quotas.keys().map(|user| key(b'q', user.name()));
        users
            .chain(tokens)
            .chain(self.acls.entries().map(|(name, _)| key(b'a', name)))
            .chain(quotas)
            .chain(self.import.map(|_| key(IMPORT, "")))
    }

    /// The account record to store under this key, if there is one.
    pub fn record(&self, key: &[u8]) -> Option<AccountRecord> {
        let (kind, name) = key.split_first()?;
        let text = std::str::from_utf8(name).ok()?;
        match kind {
            b'u' => self.user(&Principal::parse(text)?).cloned().map(AccountRecord::User),
            b't' => self.token(TokenId::parse(text)?).cloned().map(AccountRecord::Token),
            b'a' => Some(self.acls.at(name).to_vec()).filter(|acls| !acls.is_empty()).map(AccountRecord::Acls),
            b'q' => Principal::parse(text)
                .and_then(|principal| Some(AccountRecord::Quota(principal.clone(), self.quota(&principal)?))),
            &IMPORT => self.import.map(AccountRecord::Import),
            _ => None,
        }
    }

    /// Loads an account record from the metadata store.
    pub fn restore(&mut self, record: AccountRecord) {
        match record {
            AccountRecord::User(user) => self.users.insert_mut(user.principal.clone(), user),
            AccountRecord::Token(token) => self.insert_token(token),
            AccountRecord::Acls(acls) => self.acls.replace(acls.first().map(key_of).unwrap_or_default(), acls),
            AccountRecord::Quota(principal, rate) => self.quotas.insert_mut(principal, rate),
            AccountRecord::Import(progress) => self.import = Some(progress),
        }
    }

    /// The estimated memory of each principal's tokens, for the principals that have any.
    pub fn token_bytes(&self) -> impl Iterator<Item = (&Principal, usize)> {
        self.weights.iter().map(|(principal, bytes)| (principal, *bytes))
    }

    /// The current limit, in bytes, on the estimated memory of a principal's tokens. At the limit, the principal cannot
    /// create more tokens.
    pub fn token_bytes_max(&self, principal: &Principal) -> usize {
        PRINCIPAL_TOKEN_BYTES_MAX.min(self.weight_of(principal) + TOKEN_BYTES_MAX.saturating_sub(self.weight))
    }

    fn weight_of(&self, principal: &Principal) -> usize {
        self.weights.get(principal).copied().unwrap_or(0)
    }

    pub fn children(&self, id: TokenId) -> impl Iterator<Item = TokenId> {
        self.tokens_by_parent.range((id, TokenId(0))..=(id, TokenId(u64::MAX))).map(|(_, child)| *child)
    }

    fn insert_token(&mut self, token: Token) {
        let id = token.id();
        self.tokens_by_principal.insert_mut((token.principal.clone(), id));
        token.parent.into_iter().for_each(|parent| self.tokens_by_parent.insert_mut((parent, id)));
        token.removed_at().into_iter().for_each(|time| self.tokens_by_removal.insert_mut((time, id)));
        self.weights.insert_mut(token.principal.clone(), self.weight_of(&token.principal) + token.weight());
        self.weight += token.weight();
        self.tokens.insert_mut(id, token);
    }

    fn remove_token(&mut self, id: TokenId) {
        let Some(token) = self.token(id).cloned() else { return };
        self.tokens.remove_mut(&id);
        self.tokens_by_principal.remove_mut(&(token.principal.clone(), id));
        token.parent.into_iter().for_each(|parent| _ = self.tokens_by_parent.remove_mut(&(parent, id)));
        token.removed_at().into_iter().for_each(|time| _ = self.tokens_by_removal.remove_mut(&(time, id)));
        self.weight -= token.weight();
        match self.weight_of(&token.principal) - token.weight() {
            0 => _ = self.weights.remove_mut(&token.principal),
            rest => self.weights.insert_mut(token.principal, rest),
        }
    }
}

/// A copy of the accounts that is being changed, and the keys of its changed records.
struct AccountsDraft {
    accounts: Accounts,
    keys: BTreeSet<Vec<u8>>,
}

impl AccountsDraft {
    fn put_user(
        &mut self,
        principal: &Principal,
        groups: Option<Vec<Principal>>,
        password: Option<Password>,
        now: Timestamp,
    ) {
        if password.is_some() {
            self.revoke_tokens_of_other_passwords(principal, None);
        }
        let new = || User { principal: principal.clone(), groups: Vec::new(), password: None, created_at: now };
        let old = self.accounts.user(principal).cloned().unwrap_or_else(new);
        let user = User { groups: groups.unwrap_or(old.groups), password: password.or(old.password), ..old };
        self.accounts.users.insert_mut(principal.clone(), user);
        self.keys.insert(key(b'u', principal.name()));
    }

    fn alter_scram(
        &mut self,
        principal: &Principal,
        change: &ScramChange,
        new_id: PasswordId,
        now: Timestamp,
    ) -> Result<(), AccountRejection> {
        if !change.set.is_empty() {
            self.put_user(principal, None, None, now);
        }
        let old = self.accounts.user(principal).cloned().ok_or(AccountRejection::UserNotFound)?;
        let password = Password::changed(old.password.as_ref(), change, new_id);

        self.revoke_tokens_of_other_passwords(principal, password.as_ref());
        self.accounts.users.insert_mut(principal.clone(), User { password, ..old });
        self.keys.insert(key(b'u', principal.name()));
        Ok(())
    }

    /// Revokes the user's tokens that were minted with any password but `current`.
    fn revoke_tokens_of_other_passwords(&mut self, principal: &Principal, current: Option<&Password>) {
        let current = current.map(|password| password.id);
        let is_stale = |token: &&Token| token.password.is_some() && token.password != current;
        self.revoke(self.accounts.tokens(Some(principal), None).filter(is_stale).map(Token::id).collect());
    }

    fn delete_user(&mut self, principal: &Principal) -> Result<(), AccountRejection> {
        if !self.accounts.users.remove_mut(principal) {
            return Err(AccountRejection::UserNotFound);
        }
        self.keys.insert(key(b'u', principal.name()));
        self.revoke(self.accounts.tokens(Some(principal), None).map(Token::id).collect());
        let acls = self.accounts.acls.clone();
        acls.list(Some(principal), None).for_each(|acl| self.set_acl(acl, false));
        self.set_quota(principal, Rate::default());
        Ok(())
    }

    fn remove_expired(&mut self, now: Timestamp) {
        let expired = self.accounts.tokens_by_removal.iter().take_while(|(time, _)| *time <= now);
        self.revoke(expired.take(REMOVALS_MAX).map(|(_, id)| *id).collect());
    }

    fn create_token(&mut self, token: &Token) -> Result<(), AccountRejection> {
        let accounts = &self.accounts;
        let is_key = token.kind == TokenKind::Key;
        let is_heavy = accounts.weight_of(&token.principal) >= accounts.token_bytes_max(&token.principal);
        let parent = accounts.lineage(token.parent).next().filter(|parent| !parent.can_mint);
        let has_many_tickets =
            parent.is_some_and(|parent| accounts.children(parent.id()).nth(TICKETS_MAX - 1).is_some());
        let rejections = [
            (accounts.token(token.id()).is_some(), AccountRejection::TokenExists),
            (is_key && accounts.user(&token.principal).is_none(), AccountRejection::UserNotFound),
            (!accounts.has_origin(&token.principal, token.parent, token.password), AccountRejection::OriginRevoked),
            (
                token.kind == TokenKind::Token && accounts.lineage(token.parent).count() >= GENERATIONS_MAX,
                AccountRejection::TooManyGenerations,
            ),
            (!is_key && (is_heavy || has_many_tickets), AccountRejection::TooManyTokens),
        ];
        if let Some((_, rejection)) = rejections.into_iter().find(|(applies, _)| *applies) {
            return Err(rejection);
        }
        self.put_token(token);
        Ok(())
    }

    fn put_token(&mut self, token: &Token) {
        self.accounts.insert_token(token.clone());
        self.keys.insert(key(b't', token.id().to_string()));
    }

    fn revoke(&mut self, mut ids: Vec<TokenId>) {
        while let Some(id) = ids.pop() {
            ids.extend(self.accounts.children(id));
            self.accounts.remove_token(id);
            self.keys.insert(key(b't', id.to_string()));
        }
    }

    fn set_acl(&mut self, acl: &Acl, is_present: bool) {
        self.keys.extend(self.accounts.acls.set(acl, is_present).map(|name| key(b'a', name)));
    }

    fn set_quota(&mut self, principal: &Principal, rate: Rate) {
        if rate.is_empty() {
            self.accounts.quotas.remove_mut(principal);
        } else {
            self.accounts.quotas.insert_mut(principal.clone(), rate);
        }
        self.keys.insert(key(b'q', principal.name()));
    }
}

/// Backup and restore of the accounts.
///
/// A restore adds the entries in parts, in an order that never gives anyone more permissions than the complete restore
/// would. A cluster accepts each entry once, and only one complete backup, so repeating a restore cannot bring back a
/// key that has since been revoked.
impl Accounts {
    /// All users, tokens, ACLs and quotas, as entries for a backup. Entries that restrict access come before those that
    /// grant it, and each token comes after the token that created it. Single-use tickets are omitted.
    pub fn export(&self) -> impl Iterator<Item = AccountEntry> {
        let acls = |permission| {
            self.acls.list(None, None).filter(move |acl| acl.permission == permission).cloned().map(AccountEntry::Acl)
        };
        let users = self.users.values().cloned().map(AccountEntry::User);
        let quotas = self.quotas().map(|(principal, rate)| AccountEntry::Quota(principal.clone(), *rate));

        let mut tokens: Vec<_> =
            self.tokens.values().filter(|token| !matches!(token.kind, TokenKind::Ticket { .. })).collect();
        tokens.sort_by_cached_key(|token| self.lineage(token.parent).count());
        let tokens = tokens.into_iter().cloned().map(AccountEntry::Token);

        acls(Permission::Deny).chain(users).chain(quotas).chain(acls(Permission::Allow)).chain(tokens)
    }

    /// Whether the cluster has a different user with the same name as the user `saved` from a backup. A restore would
    /// merge the two accounts, so each person would gain the other's permissions. `admin` is exempt, because every
    /// cluster has one.
    pub fn has_namesake(&self, saved: &User) -> bool {
        saved.principal != Principal::ADMIN
            && self.user(&saved.principal).is_some_and(|own| own.created_at != saved.created_at)
    }
}

impl AccountsDraft {
    fn import(&mut self, part: &ImportPart) -> Result<(), AccountRejection> {
        let taken = match self.accounts.import {
            Some(before) if before.export_id == part.export_id && before.is_complete => return Ok(()),
            Some(before) if before.export_id == part.export_id => before.entries,
            Some(before) if before.is_complete => return Err(AccountRejection::ImportedBefore),
            _ => 0,
        };
        let first = u64::from(part.first);
        if first > taken {
            return Err(AccountRejection::ImportHasGap);
        }

        for (_, entry) in (first..).zip(&part.entries).filter(|(place, _)| *place >= taken) {
            self.add(entry)?;
        }
        let entries = taken.max(first + part.entries.len() as u64);
        self.accounts.import = Some(ImportProgress { export_id: part.export_id, entries, is_complete: part.is_last });
        self.keys.insert(key(IMPORT, ""));
        Ok(())
    }

    fn add(&mut self, entry: &AccountEntry) -> Result<(), AccountRejection> {
        match entry {
            AccountEntry::User(saved) if self.accounts.has_namesake(saved) => return Err(AccountRejection::UserExists),
            AccountEntry::User(saved) => {
                // The operator may be signed in with the password of the new cluster.
                let has_password = self.accounts.user(&saved.principal).is_some_and(|own| own.password.is_some());
                let password = saved.password.clone().filter(|_| !has_password);
                self.put_user(&saved.principal, Some(saved.groups.clone()), password, saved.created_at);
            }
            AccountEntry::Token(token) => match self.create_token(token) {
                // The token already exists, or the credential that minted it was removed after an earlier part.
                Err(
                    AccountRejection::TokenExists | AccountRejection::OriginRevoked | AccountRejection::UserNotFound,
                ) => {}
                // Accept it anyway: the tokens fitted within the limit in the order in which they were created.
                Err(AccountRejection::TooManyTokens) => self.put_token(token),
                created => created?,
            },
            AccountEntry::Acl(acl) => {
                self.set_acl(acl, true);
                if self.accounts.acls.at(&key_of(acl)).len() > ACLS_PER_NAME_MAX {
                    return Err(AccountRejection::TooMany);
                }
            }
            AccountEntry::Quota(principal, rate) => self.set_quota(principal, *rate),
        }
        Ok(())
    }
}
