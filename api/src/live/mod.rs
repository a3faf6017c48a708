//! Following logs as they are written. WebSocket, server-sent events and NDJSON share all of this.
//!
//! ```text
//!   log ─> chunk: encoded once ─> cache ─> reader: positions ─> feed: topic or group, cursor ─> frame ─> transport
//! ```
//!
//! Nothing is pushed. A transport asks its feed for a frame when it can send one, so nothing waits for a slow client.
//!
//! | file | subject |
//! |---|---|
//! | [`chunk`], [`cache`] | encoded records, shared by readers |
//! | [`start`] | where a subscription begins |
//! | [`reader`], [`snapshot`] | reading partitions in turn; the latest record of each key |
//! | [`part`] | the position in one partition |
//! | [`member`], [`uncommitted`] | the membership of a socket in a group; what its transactions have left |
//! | [`feed`] | one subscription |
//! | [`frames`], [`schemas`] | what the node sends |
//! | [`job`] | work that does not depend on a client's pace |

pub(crate) mod cache;
pub(crate) mod chunk;
pub(crate) mod feed;
pub(crate) mod frames;
mod job;
pub(crate) mod member;
mod part;
pub(crate) mod reader;
pub mod schemas;
mod snapshot;
pub(crate) mod start;
pub(crate) mod uncommitted;
