//! Definitions shared by both ends of a connection between nodes: paths, headers, limits, and the proofs that each end
//! knows the cluster secret.

use std::fmt;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use tidegate_cluster::peer::message;
use tidegate_model::metadata::version::Versions;

pub(super) const HELLO: &str = "/peer/hello";
pub(super) const PROOF: &str = "/peer/proof";
pub(super) const CALL: &str = "/peer/call";

/// The `Host` header of all requests between nodes. No web site can have this name. Because the peer listener requires
/// it, a web page cannot use a browser to reach a peer listener on loopback.
pub(super) const HOST: &str = "peer.tidegate.invalid";

/// The header with the inter-node protocol versions that a node supports, as `min-max`.
pub(super) const VERSIONS_HEADER: HeaderName = HeaderName::from_static("tidegate-peer-versions");
/// The header with a node's handshake nonce: a random 16-byte UUID, in base64.
pub(super) const NONCE_HEADER: HeaderName = HeaderName::from_static("tidegate-nonce");
/// The header that proves knowledge of the cluster secret: a base64 HMAC-SHA-256, keyed with the secret, over the
/// sender's side (caller or listener) and both nonces.
pub(super) const PROOF_HEADER: HeaderName = HeaderName::from_static("tidegate-proof");

/// The inter-node protocol versions that this build supports.
pub(super) const VERSIONS: Versions = Versions { min: message::VERSION, max: message::VERSION };

/// The maximum size of a message between nodes, in bytes. It leaves room for a full replication message plus one batch
/// of the maximum size.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The flow control window of HTTP/2, in bytes.
pub(super) const WINDOW_BYTES: u32 = 4 << 20;
/// The largest frame of HTTP/2, in bytes.
pub(super) const FRAME_BYTES: u32 = 256 << 10;

/// The timeout for connecting to another node and authenticating in both directions.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The idle time after which a node stops reusing its connection to a peer. The peer closes the connection after twice
/// this time.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(30);

pub(super) type Nonce = [u8; 16];

/// The nonces of a connection: the caller's, then the listener's.
pub(super) type Nonces = [Nonce; 2];

/// Which end of a connection is proving that it knows the cluster secret. One end's proof is not valid for the other.
#[derive(Debug, Clone, Copy)]
pub(super) enum Side {
    Caller,
    Listener,
}

/// The secret of a cluster (`cluster.secret`).
#[derive(Clone)]
pub struct PeerSecret(hmac::Key);

impl fmt::Debug for PeerSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerSecret(…)")
    }
}

impl PeerSecret {
    /// Creates the key from `secret`. Nodes without a secret pass an empty string.
    pub fn new(secret: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()))
    }

    /// Computes the HMAC for [`PROOF_HEADER`], which proves that `side` knows the cluster secret.
    pub(super) fn prove(&self, side: Side, nonces: &Nonces) -> HeaderValue {
        encoded(hmac::sign(&self.0, &proved(side, nonces)).as_ref())
    }

    /// Whether the headers prove that `side` knows the cluster secret. The comparison takes constant time.
    pub(super) fn is_proved(&self, side: Side, nonces: &Nonces, headers: &HeaderMap) -> bool {
        decoded(headers, &PROOF_HEADER)
            .is_some_and(|proof| hmac::verify(&self.0, &proved(side, nonces), &proof).is_ok())
    }
}

fn proved(side: Side, nonces: &Nonces) -> Vec<u8> {
    let side: &[u8] = match side {
        Side::Caller => b"tidegate peer caller",
        Side::Listener => b"tidegate peer listener",
    };
    [side, nonces.as_flattened()].concat()
}

/// Generates a nonce, and the headers that carry it in the first message of the handshake between nodes.
pub(super) fn hello() -> (Nonce, HeaderMap) {
    let nonce = uuid::Uuid::new_v4().into_bytes();
    (nonce, HeaderMap::from_iter([(VERSIONS_HEADER, visible(VERSIONS.to_string())), (NONCE_HEADER, encoded(&nonce))]))
}

/// Parses the protocol versions and the nonce from the other node's first handshake message.
pub(super) fn read_hello(headers: &HeaderMap) -> Option<(Versions, Nonce)> {
    let (min, max) = headers.get(VERSIONS_HEADER)?.to_str().ok()?.split_once('-')?;
    Some((
        Versions { min: min.parse().ok()?, max: max.parse().ok()? },
        decoded(headers, &NONCE_HEADER)?.try_into().ok()?,
    ))
}

fn encoded(bytes: &[u8]) -> HeaderValue {
    visible(STANDARD.encode(bytes))
}

fn visible(ascii: String) -> HeaderValue {
    HeaderValue::try_from(ascii).unwrap_or_else(|error| unreachable!("digits and base64 are visible ASCII: {error}"))
}

fn decoded(headers: &HeaderMap, name: &HeaderName) -> Option<Vec<u8>> {
    STANDARD.decode(headers.get(name)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A proof holds only with the same secret, for the same side, and on the same connection.
    #[test]
    fn proofs_cannot_be_reused() {
        let secret = PeerSecret::new("the secret of a test");
        let nonces = [[1; 16], [2; 16]];
        let headers = HeaderMap::from_iter([(PROOF_HEADER, secret.prove(Side::Caller, &nonces))]);
        assert!(secret.is_proved(Side::Caller, &nonces, &headers));
        assert!(!secret.is_proved(Side::Listener, &nonces, &headers));
        assert!(!secret.is_proved(Side::Caller, &[[1; 16], [3; 16]], &headers));
        assert!(!secret.is_proved(Side::Caller, &nonces, &HeaderMap::new()));
        assert!(!PeerSecret::new("").is_proved(Side::Caller, &nonces, &headers));
    }
}
