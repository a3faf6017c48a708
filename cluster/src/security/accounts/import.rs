//! The accounts in a backup, and their restore.
//!
//! A restore adds the entries in parts. Their order makes sure that nobody has more rights after a part than after all.
//! A cluster takes each entry once, and only one whole backup. So a repeated restore brings back no key that was
//! revoked since.

use super::{ACLS_PER_NAME_MAX, AccountRejection, Accounts, Changing, key};
use crate::security::acl::Permission;
use crate::security::acl_index::key_of;
use crate::security::entry::{AccountEntry, IMPORT, ImportPart, ImportProgress, User};
use crate::security::principal::Principal;
use crate::security::token::TokenKind;

impl Accounts {
    /// All entries for a backup: first what limits a caller, then what allows, and each token after its parent. Tickets
    /// that work once are left out.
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

    /// Whether another user has the name of one in a backup. Each would get the rights of the other. Every cluster has
    /// an `admin`.
    pub(crate) fn has_namesake(&self, saved: &User) -> bool {
        saved.principal != Principal::ADMIN
            && self.user(&saved.principal).is_some_and(|own| own.created_at != saved.created_at)
    }
}

impl Changing {
    pub(super) fn import(&mut self, part: &ImportPart) -> Result<(), AccountRejection> {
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
                // The token is there, or its origin was removed since an earlier part.
                Err(
                    AccountRejection::TokenExists | AccountRejection::OriginRevoked | AccountRejection::UserNotFound,
                ) => {}
                // The tokens were within the limit in the order of their creation.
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
