//! The first API key of a cluster whose clients need credentials.
//!
//! The key is synced to its file before the metadata gets its hash. So no crash leaves a cluster whose only key nobody has. If several
//! nodes start together, the metadata accepts one key, and the other nodes remove their files.

use std::path::{Path, PathBuf};

use tidegate_cluster::security::TokenSecret;
use tidegate_cluster::{Error, Gateway, Principal};
use tidegate_storage::io::{Io as _, RealIo, write_atomically};

use crate::start::{StartError, off_runtime};

const FILE: &str = "admin.token";
/// An error of the quorum leaves the outcome open, and the same key can be proposed again.
const ATTEMPTS_MAX: usize = 5;

/// The file with the key.
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(FILE)
}

/// Creates the user `admin` and its key, if that user is missing or if `recovers`. Returns the key if it is new.
pub(crate) async fn create(node: &Gateway, data_dir: &Path, recovers: bool) -> Result<Option<TokenSecret>, StartError> {
    if !recovers && node.describe_accounts()?.user(&Principal::ADMIN).is_some() {
        return Ok(None);
    }
    let (secret, file) = (node.new_secret()?, path(data_dir));
    let line = format!("{}\n", secret.reveal());
    off_runtime(move || write_atomically(&RealIo, &file, line.as_bytes())).await.map_err(StartError::FirstKey)?;
    let mut created = node.create_admin(&secret, !recovers).await;
    for _ in 1..ATTEMPTS_MAX {
        if matches!(created, Err(Error::Quorum(_) | Error::NoController)) {
            created = node.create_admin(&secret, !recovers).await;
        }
    }
    if matches!(created, Ok(false) | Err(Error::ClusterChangeRefused(_))) {
        let file = path(data_dir);
        off_runtime(move || RealIo.remove_file(&file)).await.map_err(StartError::FirstKey)?;
    }
    if matches!(created, Ok(true)) {
        tracing::info!(file = %path(data_dir).display(), "a new API key of the user admin was written");
    }
    match created {
        Err(Error::ClusterChangeRefused(reason)) => Err(StartError::NoAccounts(reason)),
        created => Ok(created?.then_some(secret)),
    }
}
