//! What a produce or a transaction over HTTP shares with one on a socket.

pub(crate) mod hints;
pub(crate) mod idempotency_headers;
pub(crate) mod problem;
pub(crate) mod response;
pub(crate) mod submit;
pub(crate) mod transaction;
