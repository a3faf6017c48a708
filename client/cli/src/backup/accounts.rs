//! Saves a cluster's accounts (users, keys, ACLs and quotas) in a backup, and restores them.

use std::path::PathBuf;

use clap::ValueHint;
use tidegate_client::backup::AccountExport;
use tidegate_client::{Client, Error};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;

use super::folder::{Folder, read_key};
use super::manifest::{AccountsFile, Backup};
use super::retry::RetryLimit;
use super::seal::Key;

/// Options for backing up and restoring accounts.
#[derive(Debug, clap::Args)]
pub(crate) struct AccountOptions {
    /// File containing the encryption key for the backup's accounts (users, keys, ACLs and quotas)
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    key_file: Option<PathBuf>,
    /// Skip the accounts (users, keys, ACLs and quotas)
    #[arg(long, conflicts_with = "key_file")]
    pub(super) without_accounts: bool,
}

impl AccountOptions {
    pub(super) fn key(&self) -> Result<Option<Key>, Failure> {
        self.key_file.as_deref().map(read_key).transpose()
    }
}

/// Whether the node serves callers without a credential.
pub(super) async fn is_open(client: &Client, retry: RetryLimit<'_>) -> Result<bool, Failure> {
    Ok(retry.call(async || client.whoami().await).await?.method == "none")
}

/// Encrypts the accounts (users, keys, ACLs and quotas), and writes them to a new file in the backup directory.
pub(super) fn save(
    export: &AccountExport,
    key: &Key,
    folder: &Folder,
    backup: &Backup,
) -> Result<AccountsFile, Failure> {
    let sealed = serde_json::to_vec(export).ok().and_then(|content| key.seal(content));
    let sealed = sealed.ok_or_else(|| {
        Failure::Local("the accounts cannot be encrypted: the random number generator failed".to_owned())
    })?;

    let xxh3 = folder.write_accounts(&sealed)?;
    Ok(AccountsFile { cluster_id: backup.cluster_id.clone(), saved_at: backup.started_at.clone(), xxh3 })
}

/// Decrypts the accounts of a backup.
pub(super) fn open(folder: &Folder, backup: &Backup, key: &Key) -> Result<AccountExport, Failure> {
    let file = backup.accounts.as_ref();
    let file = file.ok_or_else(|| {
        Failure::Usage("the backup has no accounts, because it was made without --key-file".to_owned())
    })?;
    let mut sealed = folder.read_accounts(file)?;

    let content = key
        .open(&mut sealed)
        .ok_or_else(|| Failure::Local("the key does not decrypt the backup's accounts; check --key-file".to_owned()))?;
    serde_json::from_slice(content)
        .map_err(|_| Failure::Local("this program cannot read the backup's accounts".to_owned()))
}

/// Imports the accounts into a cluster, unless the cluster has already imported accounts from another backup.
pub(super) async fn restore(
    client: &Client,
    retry: RetryLimit<'_>,
    export: &AccountExport,
    output: &Output,
) -> Result<bool, Failure> {
    let mut next = 0;
    while next < export.entries.len() {
        next = match retry.call(async || client.import_accounts(export, next).await).await {
            Err(Failure::Client(error)) if was_imported_before(&error) => {
                output.warning(
                    "not restored: the accounts, because this cluster already imported accounts from another backup",
                );
                return Ok(false);
            }
            imported => imported?,
        };
    }
    Ok(true)
}

fn was_imported_before(error: &Error) -> bool {
    error
        .problem()
        .and_then(|problem| problem.extras.get("errors"))
        .is_some_and(|errors| errors[0]["code"] == "imported-before")
}
