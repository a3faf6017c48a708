//! Calls between nodes over HTTP: the peer listener, and the transport that calls it.
//!
//! ```text
//!   POST /peer/hello   the caller's message versions and nonce   ──>   the listener's versions and nonce
//!   POST /peer/proof   the caller's proof of the secret          ──>   the listener's proof
//!   POST /peer/call    a message of tidegate_cluster::peer       ──>   its response          any number of times
//! ```
//!
//! The proofs hold for one connection. The secret is never sent, and no message is read or sent before both proofs are
//! checked. With [TLS](tidegate_listener::tls), both ends first prove a certificate of the cluster's authority. Without
//! it, the network between the nodes has to be trusted.

mod body;
mod handshake;
mod listener;
mod transport;

pub use handshake::PeerSecret;
pub use listener::serve;
pub use transport::HttpTransport;
