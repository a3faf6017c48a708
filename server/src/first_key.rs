//! The first API key of a cluster whose clients need credentials.
//!
//! The key is synced to its file before the metadata gets its hash. So no crash leaves a cluster whose only key nobody
//! has. If several nodes start together, the metadata accepts one key, and the other nodes remove their files.
//!
//! A key that the operator has supplied is neither written nor shown.

use std::path::{Path, PathBuf};

use tidegate_cluster::{Error, Gateway, Principal};
use tidegate_model::security::TokenSecret;
use tidegate_storage::io::{Io as _, RealIo, write_atomically};

use crate::config::Config;
use crate::start::{StartError, off_runtime};

const FILE: &str = "admin.token";
/// An error of the quorum leaves the outcome open, and the same key can be proposed again.
const ATTEMPTS_MAX: usize = 5;

/// The file with the key.
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}

/// Creates the user `admin` and its key, if that user is missing or if the start recovers it. Returns the key if this
/// node has made it.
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
            "the key of auth.admin.token.file is not valid, because the user admin exists already; auth.admin.recover adds it"
        );
    }
    Ok(None)
}

/// Makes a key and keeps it in its file. Returns `None` if another node was first.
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

/// Returns whether `secret` is a key afterwards.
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
