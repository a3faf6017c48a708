//! Communication between nodes over HTTP: the peer listener, and the transport that sends requests to it.
//!
//! ```text
//!   POST /peer/hello   the caller's message versions and nonce   ──>   the listener's versions and nonce
//!   POST /peer/proof   the caller's proof of the secret          ──>   the listener's proof
//!   POST /peer/call    a message of tidegate_cluster::peer       ──>   its response          any number of times
//! ```
//!
//! Each end proves that it knows the cluster secret without sending the secret. The proofs are valid for one
//! connection, and no message is read or sent until both are verified. With [TLS](tidegate_listener::tls), both ends
//! first present a certificate from the cluster's certificate authority. Without TLS, the network between the nodes
//! must be trusted.

mod body;
mod handshake;
mod listener;
mod transport;

pub use handshake::PeerSecret;
pub use listener::serve;
pub use transport::HttpTransport;
