//! The other end of a connection.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tidegate_cluster::Gateway;
use tidegate_types::Timestamp;

/// How long a connection repeats a credential without another verification. Expiry and revocation are checked for each
/// request anyway.
const KNOWN_TIME: Duration = Duration::from_secs(5);

/// What a connection says about its client.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    /// That of the connection, or the one that a trusted proxy has named for one request.
    pub(crate) address: IpAddr,
    pub(crate) is_tls: bool,
    /// The subject of its verified certificate.
    pub(crate) subject: Option<String>,
    /// The end of that certificate. A connection can last longer.
    pub(crate) certificate_end: Option<Timestamp>,
    known: Arc<Mutex<Option<Known>>>,
}

/// The last credential that was verified, and the gateway of its caller.
struct Known {
    kind: u8,
    credential: Vec<u8>,
    gateway: Gateway,
    until: Instant,
}

impl std::fmt::Debug for Known {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Known(…)")
    }
}

impl Client {
    pub(crate) fn new(address: IpAddr, is_tls: bool, certificate: Option<(String, Timestamp)>) -> Self {
        let (subject, certificate_end) = certificate.unzip();
        Self { address: address.to_canonical(), is_tls, subject, certificate_end, known: Arc::default() }
    }

    /// A client of the proxy that has this connection.
    pub(crate) fn forwarded_for(&self, address: IpAddr) -> Self {
        Self { address, ..self.clone() }
    }

    /// The gateway for this credential, if it was the last one and came from the same address. A proxy sends the
    /// credentials of many clients on one connection, so the comparison reads all bytes.
    pub(crate) fn recall(&self, (kind, credential): (u8, &[u8]), now: Instant) -> Option<Gateway> {
        let known = self.known.lock();
        let known = known.as_ref().filter(|known| known.gateway.host() == Some(self.address));
        let known = known
            .filter(|known| known.kind == kind && known.credential.len() == credential.len() && now < known.until)?;
        let difference = known.credential.iter().zip(credential).fold(0, |all, (a, b)| all | (a ^ b));
        (std::hint::black_box(difference) == 0).then(|| known.gateway.clone())
    }

    pub(crate) fn remember(&self, (kind, credential): (u8, &[u8]), gateway: Gateway, now: Instant) {
        *self.known.lock() = Some(Known { kind, credential: credential.to_vec(), gateway, until: now + KNOWN_TIME });
    }
}
