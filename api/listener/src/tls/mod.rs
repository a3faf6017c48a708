//! TLS for the listeners and for connections to other nodes: loads settings from PEM and performs handshakes.
//!
//! Each handshake uses the current [`TlsSettings`]. Replacing the settings does not affect established connections.

pub mod outgoing;
mod refusal;
mod settings;
mod subject;

use std::io;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use rustls::pki_types::ServerName;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

pub use self::outgoing::{outgoing, with_causes};
pub use settings::{ClientAuth, Pem, PemFile, TlsError, TlsPurpose, TlsSettings};
pub(crate) use subject::subject_of;

use crate::refusal_log::RefusalLog;

/// The first byte of every TLS connection: the type of a handshake record. No HTTP request begins with this byte.
const HANDSHAKE_RECORD: u8 = 0x16;

/// The TLS settings of a listener, which can be replaced while the listener runs. Clones share the settings.
#[derive(Debug, Clone)]
pub struct Tls {
    settings: Arc<ArcSwap<TlsSettings>>,
    refusals: Arc<RefusalLog>,
}

/// A weak handle for replacing the settings of a [`Tls`], for example with a renewed certificate.
#[derive(Debug)]
pub struct TlsReplacer(Weak<ArcSwap<TlsSettings>>);

impl TlsReplacer {
    /// Whether the [`Tls`] or a clone of it still exists.
    pub fn is_used(&self) -> bool {
        self.0.strong_count() > 0
    }

    /// Sets the settings of all later handshakes.
    pub fn replace(&self, settings: TlsSettings) {
        if let Some(current) = self.0.upgrade() {
            current.store(Arc::new(settings));
        }
    }
}

impl Tls {
    pub fn new(settings: TlsSettings) -> Self {
        Self { settings: Arc::new(ArcSwap::from_pointee(settings)), refusals: Arc::default() }
    }

    /// Returns the handle that replaces the settings.
    pub fn replacer(&self) -> TlsReplacer {
        TlsReplacer(Arc::downgrade(&self.settings))
    }

    /// Performs the server side of the TLS handshake. See [`Stream::accept`](crate::stream::Stream::accept).
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        refusal: fn() -> String,
    ) -> io::Result<Option<server::TlsStream<TcpStream>>> {
        let mut first = [0];
        if stream.peek(&mut first).await.unwrap_or(0) == 0 {
            return Ok(None);
        }
        if first != [HANDSHAKE_RECORD] {
            let _ = close(stream, refusal().as_bytes()).await;
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the other side does not speak TLS"));
        }
        let caller = stream.peer_addr()?.ip();
        let acceptor = TlsAcceptor::from(Arc::clone(&self.settings.load().listener));
        match acceptor.accept(stream).into_fallible().await {
            Ok(stream) => Ok(Some(stream)),
            Err((error, stream)) => {
                self.log_refusal(&format!("the caller {caller}"), &error);
                let _ = close(stream, b"").await;
                Err(error)
            }
        }
    }

    /// Performs the client side of a TLS handshake with another node. That node's certificate must be valid for the
    /// host of `address` (`host:port`).
    ///
    /// # Errors
    /// The host is not a valid name, or the handshake fails.
    pub async fn connect(&self, stream: TcpStream, address: &str) -> io::Result<client::TlsStream<TcpStream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let connector = TlsConnector::from(Arc::clone(&self.settings.load().caller));
        connector
            .connect(name, stream)
            .await
            .inspect_err(|error| self.log_refusal(&format!("the node at {address}"), error))
    }

    fn log_refusal(&self, other: &str, error: &io::Error) {
        if let Some(line) = refusal::line(other, error) {
            self.refusals.warn(&line);
        }
    }
}

/// Sends `last` as the connection's final bytes, and then discards incoming data until the other side closes. Closing
/// with unread bytes would reset the connection, and the other side could lose the response or the TLS alert.
async fn close(mut stream: TcpStream, last: &[u8]) -> io::Result<u64> {
    stream.write_all(last).await?;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
}
