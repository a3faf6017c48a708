//! What the steps of a node's start share: their error, random ids, and the addresses that the node gives to others.

use std::io;
use std::net::SocketAddr;

use tidegate_model::metadata::quorum::QuorumError;
use uuid::Uuid;

use crate::config::Address;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address could not be used.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: Address,
        /// The system's error.
        source: io::Error,
    },
    /// The metrics recorder could not be installed.
    #[error("cannot record metrics: {0}")]
    Metrics(#[from] metrics_exporter_prometheus::BuildError),
    /// The system returned no random bytes, which ids need.
    #[error("no random bytes: {0}")]
    Random(getrandom::Error),
    /// The data directory, or something in it, could not be opened.
    #[error(transparent)]
    Storage(#[from] tidegate_storage::Error),
    /// The metadata could not be started.
    #[error(transparent)]
    Metadata(#[from] QuorumError),
    /// The cluster does not accept the node, for this reason.
    #[error("the node cannot join its cluster: {0}")]
    Refused(String),
    /// An identity provider cannot be used, for this reason.
    #[error("{0}")]
    Issuer(String),
    /// The TLS files cannot be used. The text names the key and the path.
    #[error("{0}")]
    Tls(String),
    /// The process id could not be written.
    #[error("cannot write pid.file: {0}")]
    PidFile(io::Error),
    /// The file of the first API key could not be read or written.
    #[error("cannot keep the first API key in admin.token: {0}")]
    FirstKey(io::Error),
    /// The cluster cannot store accounts, for this reason.
    #[error(
        "clients need credentials, but the cluster cannot store accounts yet: {0}. Until then, start the node as before"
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

/// The address that others are told to use for a listener. If it listens on every interface, that is the machine's
/// name.
pub(crate) fn advertised_address(advertised: Option<&Address>, listener: &Address, bound: SocketAddr) -> Address {
    let host = match advertised {
        Some(advertised) => return advertised.clone(),
        None if bound.ip().is_unspecified() => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        None => listener.host.clone(),
    };
    Address { host, port: bound.port() }
}
