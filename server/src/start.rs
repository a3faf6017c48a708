//! Helpers for starting a node: the startup error type, random ids, and advertised addresses.

use std::io;
use std::net::SocketAddr;

use tidegate_model::metadata::quorum::QuorumError;
use uuid::Uuid;

use crate::config::Address;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node could not listen on a configured address.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        address: Address,
        /// The system's error.
        source: io::Error,
    },
    /// The metrics recorder could not be installed.
    #[error("cannot record metrics: {0}")]
    Metrics(#[from] metrics_exporter_prometheus::BuildError),
    /// The operating system could not supply the random bytes that are needed to generate ids.
    #[error("cannot get random bytes: {0}")]
    Random(getrandom::Error),
    /// The data directory, or something in it, could not be opened.
    #[error(transparent)]
    Storage(#[from] tidegate_storage::Error),
    /// The metadata quorum could not be started.
    #[error(transparent)]
    Metadata(#[from] QuorumError),
    /// The cluster does not accept the node, for this reason.
    #[error("the node cannot join its cluster: {0}")]
    Refused(String),
    /// An identity provider cannot be used, for this reason.
    #[error("{0}")]
    Issuer(String),
    /// The TLS files cannot be used. The text names the config and the file's path.
    #[error("{0}")]
    Tls(String),
    /// The process id could not be written.
    #[error("cannot write pid.file: {0}")]
    PidFile(io::Error),
    /// The file `admin.token`, which holds the administrator's generated API key, could not be read or written.
    #[error("cannot store the first API key in admin.token: {0}")]
    FirstKey(io::Error),
    /// Authentication is required, but the cluster cannot store users and API keys yet, for this reason.
    #[error(
        "clients need credentials, but the cluster cannot store accounts yet: {0}. Until the cluster can store \
         accounts, start the node without authentication (see auth.required and insecure.listen)"
    )]
    NoAccounts(String),
    /// The broker could not be started.
    #[error(transparent)]
    Broker(#[from] tidegate_cluster::Error),
}

pub(crate) async fn off_runtime<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    // A blocking task cannot be cancelled, and a panic would end the process.
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|error| unreachable!("the data directory could not be opened: {error}"))
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], StartError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(StartError::Random)?;
    Ok(bytes)
}

pub(crate) fn random_uuid() -> Result<Uuid, StartError> {
    Ok(uuid::Builder::from_random_bytes(random()?).into_uuid())
}

/// The address to advertise for a listener. If none is configured and the listener binds to every interface, the
/// machine's host name is used.
pub(crate) fn advertised_address(advertised: Option<&Address>, listener: &Address, bound: SocketAddr) -> Address {
    let host = match advertised {
        Some(advertised) => return advertised.clone(),
        None if bound.ip().is_unspecified() => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        None => listener.host.clone(),
    };
    Address { host, port: bound.port() }
}
