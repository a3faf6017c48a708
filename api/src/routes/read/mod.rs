//! The routes that read records.

pub(crate) mod export;
pub(crate) mod fetch;
pub(crate) mod offsets;
pub(crate) mod search;
pub(crate) mod stream;
pub(crate) mod websocket;
