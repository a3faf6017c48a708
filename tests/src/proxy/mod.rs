//! A proxy that simulates a faulty network: connections break before, during and after a request; responses are lost or
//! late; requests are duplicated, late or reordered; the node is gone or has another port.
//!
//! ```text
//!   client ──> [ request ── pick fault ─── node ── response ] ──> client
//!                │   │        │      │               │
//!          dropped   │   half of it  held back    lost, half of it,
//!                    │                            or late
//!                    └── once more, at once or late ──> node
//! ```
//!
//! The proxy parses requests and responses only to find their ends, so that a fault happens exactly where it should. It
//! counts all faults. They come from a seed: for the same connection they are the same in every run.
//!
//! | module | subject |
//! |---|---|
//! | `faults` | the possible faults, their rates, and the random choice |
//! | `counts` | counts of injected faults |
//! | `connection` | one client's requests, each with its fault |
//! | `wire` | where messages end |

mod connection;
mod counts;
mod faults;
#[cfg(test)]
mod tests;
mod wire;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::ports::{Listener, ReservedPort};
use connection::{Connection, Shared};
pub use counts::Counts;
use counts::{Counters, count};
pub use faults::{Faults, OVERTAKERS, Random};

/// Settings that a test can change.
#[derive(Debug, Clone, Copy)]
struct Settings {
    node: Option<SocketAddr>,
    faults: Faults,
    is_gone: bool,
}

/// A proxy in front of one node. It stops when dropped.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    settings: watch::Sender<Settings>,
    shared: Arc<Shared>,
    /// Whether the accepting task listens on the port.
    listening: watch::Receiver<bool>,
    failure: Arc<Mutex<Option<String>>>,
    accepting: JoinHandle<()>,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Proxy {
    /// Starts a proxy for `node` on a free port, without faults.
    ///
    /// # Errors
    /// There is no free port.
    pub async fn start(node: SocketAddr, seed: u64) -> anyhow::Result<Self> {
        let port = ReservedPort::new()?;
        let address = port.address();
        let listener = Listener::bind(address).await?;
        let (settings, receiver) =
            watch::channel(Settings { node: Some(node), faults: Faults::default(), is_gone: false });
        let (listening_sender, listening) = watch::channel(true);
        let shared = Arc::new(Shared {
            settings: receiver.clone(),
            counters: Counters::default(),
            passed: watch::Sender::new(0),
        });
        let failure = Arc::new(Mutex::new(None));
        let accepting = {
            let shared = Arc::clone(&shared);
            let failure = Arc::clone(&failure);
            tokio::spawn(async move {
                if let Err(error) = accept(listener, port, receiver, listening_sender, shared, seed).await {
                    *failure.lock() = Some(format!("{error:#}"));
                }
            })
        };
        Ok(Self { address, settings, shared, listening, failure, accepting })
    }

    /// The proxy's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The proxy's URL without a slash at the end.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Sets the faults from now on.
    pub fn set_faults(&self, faults: Faults) {
        self.settings.send_modify(|settings| settings.faults = faults);
    }

    /// Sends new connections to another address, because a restarted node has another port.
    pub fn set_node(&self, node: SocketAddr) {
        self.settings.send_modify(|settings| settings.node = Some(node));
    }

    /// Breaks each new connection at its first request, as if the node were gone. Existing connections stay. To be
    /// called before a node is killed, because another process may get its port.
    pub fn unset_node(&self) {
        self.settings.send_modify(|settings| settings.node = None);
    }

    /// With `true`, refuses new connections and breaks existing ones; with `false`, accepts them again. Returns when
    /// that is done.
    ///
    /// # Errors
    /// The port is not available any more.
    pub async fn set_gone(&self, is_gone: bool) -> anyhow::Result<()> {
        self.settings.send_modify(|settings| settings.is_gone = is_gone);
        let mut listening = self.listening.clone();
        let is_done = listening.wait_for(|is_listening| *is_listening != is_gone).await.is_ok();
        let failure = self.failure.lock().clone();
        ensure!(is_done, "the proxy has ended: {}", failure.unwrap_or_default());
        Ok(())
    }

    /// The faults so far.
    pub fn counts(&self) -> Counts {
        self.shared.counters.read()
    }
}

async fn accept(
    listener: Listener,
    port: ReservedPort,
    mut settings: watch::Receiver<Settings>,
    listening: watch::Sender<bool>,
    shared: Arc<Shared>,
    seed: u64,
) -> anyhow::Result<()> {
    let mut listener = Some(listener);
    let mut connections = JoinSet::new();
    loop {
        let is_gone = settings.borrow_and_update().is_gone;
        if is_gone {
            listener = None;
            connections.shutdown().await;
        } else if listener.is_none() {
            listener = Some(Listener::bind(port.address()).await?);
        }
        listening.send_replace(!is_gone);

        tokio::select! {
            changed = settings.changed() => changed.context("the proxy is gone")?,
            Some(_) = connections.join_next() => {}
            accepted = next_connection(listener.as_ref()) => {
                // A client that disconnects before it is accepted is no error.
                if let Ok(client) = accepted {
                    let number = shared.counters.read().connections;
                    count(&shared.counters.connections);
                    let connection = Connection::new(client, Arc::clone(&shared), Random::stream(seed, number));
                    connections.spawn(connection.serve());
                }
            }
        }
    }
}

async fn next_connection(listener: Option<&Listener>) -> std::io::Result<TcpStream> {
    match listener {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}
