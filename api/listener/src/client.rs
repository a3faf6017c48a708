//! The other end of a connection.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tidegate_cluster::Gateway;
use tidegate_types::Timestamp;

use crate::stream::Stream;

/// How long a connection repeats a credential without another verification. Expiry and revocation are checked for each
/// request anyway.
const REUSE_TIME: Duration = Duration::from_secs(5);

/// What a connection says about its client.
#[derive(Debug, Clone)]
pub struct Client {
    /// The connection's address, or the one that a trusted proxy has named for one request.
    pub address: IpAddr,
    pub is_tls: bool,
    /// The subject of its verified certificate.
    pub subject: Option<String>,
    /// The end of that certificate. A connection can last longer.
    pub certificate_end: Option<Timestamp>,
    last: Arc<Mutex<Option<LastCredential>>>,
}

/// What is equal for equal credentials, and only for those.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "a credential must not reach a log")]
pub struct CredentialKey<'a> {
    /// The protocol's number for the kind of credential.
    pub kind: u8,
    /// The credential as the client has sent it.
    pub bytes: &'a [u8],
}

/// The last credential that was verified, and the gateway of its caller.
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

    /// A client of the proxy that has this connection.
    pub fn forwarded_for(&self, address: IpAddr) -> Self {
        Self { address, ..self.clone() }
    }

    /// The gateway for this credential, if it was the last one and came from the same address. A proxy sends the
    /// credentials of many clients on one connection, so the comparison reads all bytes.
    #[inline]
    pub fn recall(&self, key: CredentialKey<'_>, now: Instant) -> Option<Gateway> {
        let last = self.last.lock();
        let last = last.as_ref().filter(|last| last.gateway.host() == Some(self.address));
        let last =
            last.filter(|last| last.kind == key.kind && last.credential.len() == key.bytes.len() && now < last.until)?;
        let difference = last.credential.iter().zip(key.bytes).fold(0, |all, (a, b)| all | (a ^ b));
        (std::hint::black_box(difference) == 0).then(|| last.gateway.clone())
    }

    /// Keeps the gateway of a verified credential for [`Client::recall`].
    pub fn remember(&self, key: CredentialKey<'_>, gateway: Gateway, now: Instant) {
        *self.last.lock() =
            Some(LastCredential { kind: key.kind, credential: key.bytes.to_vec(), gateway, until: now + REUSE_TIME });
    }
}
