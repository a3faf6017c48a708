//! Describes a connection's client: its address, its certificate and its last verified credential.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tidegate_cluster::Gateway;
use tidegate_types::Timestamp;

use crate::stream::Stream;

/// How long a connection can reuse a credential without verifying it again. Expiry and revocation are still checked for
/// each request.
const REUSE_TIME: Duration = Duration::from_secs(5);

/// The client at the other end of a connection.
#[derive(Debug, Clone)]
pub struct Client {
    /// The client's IP address: the socket's peer address, or the address that a trusted proxy forwarded with a
    /// request.
    pub address: IpAddr,
    pub is_tls: bool,
    /// The subject of the client's verified certificate.
    pub subject: Option<String>,
    /// When the client's certificate expires. A connection can stay open past this time.
    pub certificate_end: Option<Timestamp>,
    last: Arc<Mutex<Option<LastCredential>>>,
}

/// A cache key that is equal exactly when the credentials are equal.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "a credential must not reach a log")]
pub struct CredentialKey<'a> {
    /// Distinguishes kinds of credentials, such as tokens and passwords. Each protocol chooses its own numbers.
    pub kind: u8,
    /// The credential as the client has sent it.
    pub bytes: &'a [u8],
}

/// The connection's last verified credential, cached with the `Gateway` that runs operations as its user.
struct LastCredential {
    kind: u8,
    credential: Vec<u8>,
    gateway: Gateway,
    until: Instant,
}

impl std::fmt::Debug for LastCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LastCredential(…)")
    }
}

impl Client {
    /// The client of a connection whose handshake is done.
    ///
    /// # Errors
    /// The client has disconnected.
    pub fn of(stream: &Stream) -> io::Result<Self> {
        let address = stream.tcp().peer_addr()?.ip().to_canonical();
        let (subject, certificate_end) = stream.subject().unzip();
        Ok(Self { address, is_tls: stream.is_tls(), subject, certificate_end, last: Arc::default() })
    }

    /// Describes the client at `address`, when a proxy has forwarded that client's request over this connection.
    pub fn forwarded_for(&self, address: IpAddr) -> Self {
        Self { address, ..self.clone() }
    }

    /// Returns the cached authentication result if `key` is this connection's last verified credential and came from
    /// the same address. A proxy sends many clients' credentials on one connection, so the comparison takes constant
    /// time to keep one client from learning another's credential.
    #[inline]
    pub fn recall(&self, key: CredentialKey<'_>, now: Instant) -> Option<Gateway> {
        let last = self.last.lock();
        let last = last.as_ref().filter(|last| last.gateway.host() == Some(self.address));
        let last =
            last.filter(|last| last.kind == key.kind && last.credential.len() == key.bytes.len() && now < last.until)?;
        let difference = last.credential.iter().zip(key.bytes).fold(0, |all, (a, b)| all | (a ^ b));
        (std::hint::black_box(difference) == 0).then(|| last.gateway.clone())
    }

    /// Caches a successful authentication, so that [`Client::recall`] can skip verifying the same credential again.
    pub fn remember(&self, key: CredentialKey<'_>, gateway: Gateway, now: Instant) {
        *self.last.lock() =
            Some(LastCredential { kind: key.kind, credential: key.bytes.to_vec(), gateway, until: now + REUSE_TIME });
    }
}
