//! Creates the administrator's first API key in a cluster that requires credentials.
//!
//! The key is synced to its file before its hash is stored in the metadata, so a crash cannot leave a cluster whose
//! only key is lost. If several nodes start together, the metadata accepts one key, and the other nodes remove their
//! files.
//!
//! A key that the operator has supplied is neither written nor shown.

use std::path::{Path, PathBuf};

use tidegate_cluster::{Error, Gateway, Principal};
use tidegate_model::security::TokenSecret;
use tidegate_storage::io::{Io as _, RealIo, write_atomically};

use crate::config::Config;
use crate::start::{StartError, off_runtime};

const FILE: &str = "admin.token";
/// The maximum number of attempts to store the administrator's API key in the metadata. After a quorum error it is
/// unknown whether the key was stored, but proposing the same key again is safe.
const ATTEMPTS_MAX: usize = 5;

/// The path of `admin.token`, the file with the administrator's generated API key.
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}

/// Creates the user `admin` and its key, if that user is missing or `auth.admin.recover` is set. Returns the key if
/// this node generated it.
pub(crate) async fn create(node: &Gateway, config: &Config) -> Result<Option<TokenSecret>, StartError> {
    let recovers = config.access.recovers_admin;
    let is_needed = recovers || node.describe_accounts()?.user(&Principal::ADMIN).is_none();
    let Some(supplied) = &config.access.admin_key else {
        return if is_needed { generate(node, &config.data_dir, recovers).await } else { Ok(None) };
    };

    if is_needed && propose(node, supplied, recovers).await? {
        tracing::info!("the user admin has the API key of auth.admin.token.file");
    } else if node.describe_accounts()?.token(supplied.id()).is_none() {
        tracing::warn!(
            "the key in auth.admin.token.file was not added, because the user admin exists already; set \
             auth.admin.recover=true to add it"
        );
    }
    Ok(None)
}

/// Generates the administrator's API key and saves it in `admin.token`. Returns `None` if another node's key was
/// accepted first.
async fn generate(node: &Gateway, data_dir: &Path, recovers: bool) -> Result<Option<TokenSecret>, StartError> {
    let secret = node.new_secret()?;
    let file = path(data_dir);
    let line = format!("{}\n", secret.reveal());
    off_runtime(move || write_atomically(&RealIo, &file, line.as_bytes())).await.map_err(StartError::FirstKey)?;

    let created = propose(node, &secret, recovers).await;
    if matches!(created, Ok(false) | Err(StartError::NoAccounts(_))) {
        let file = path(data_dir);
        off_runtime(move || RealIo.remove_file(&file)).await.map_err(StartError::FirstKey)?;
    }
    if matches!(created, Ok(true)) {
        tracing::info!(file = %path(data_dir).display(), "a new API key of the user admin was written");
    }
    Ok(created?.then_some(secret))
}

/// Asks the metadata quorum to store `secret` as the administrator's API key. Returns whether it is now a valid key.
async fn propose(node: &Gateway, secret: &TokenSecret, recovers: bool) -> Result<bool, StartError> {
    let mut created = node.create_admin(secret, !recovers).await;
    for _ in 1..ATTEMPTS_MAX {
        if matches!(created, Err(Error::Quorum(_) | Error::NoController)) {
            created = node.create_admin(secret, !recovers).await;
        }
    }
    match created {
        Err(Error::ClusterChangeRefused(reason)) => Err(StartError::NoAccounts(reason)),
        created => Ok(created?),
    }
}
