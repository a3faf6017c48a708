//! Produce and transaction handling that the HTTP routes and the WebSocket protocol share.

pub(crate) mod hints;
pub(crate) mod idempotency_headers;
pub(crate) mod problem;
pub(crate) mod response;
pub(crate) mod submit;
pub(crate) mod transaction;
