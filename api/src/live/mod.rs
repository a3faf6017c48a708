//! Live subscriptions, which stream records as they are written. WebSocket, server-sent events and NDJSON all use this
//! module.
//!
//! ```text
//!   log ─> chunk: encoded once ─> cache ─> reader: positions ─> feed: topic or group, cursor ─> frame ─> transport
//! ```
//!
//! A transport pulls a frame from its feed only when it can send one, so no frames queue up for a slow client.
//!
//! | file | subject |
//! |---|---|
//! | [`chunk`], [`cache`] | encoded records, shared by readers |
//! | [`partitions`], [`start`] | which partitions a subscription reads, and where it begins |
//! | [`reader`], [`snapshot`] | reading partitions round-robin; the latest record of each key |
//! | [`part`] | the position in one partition |
//! | [`member`], [`uncommitted`] | group membership over WebSocket; records whose transactions have not committed |
//! | [`feed`] | one subscription |
//! | [`frames`], [`schemas`] | the frames that the node sends |
//! | [`job`] | background work that a slow client cannot delay |

pub(crate) mod cache;
pub(crate) mod chunk;
pub(crate) mod feed;
pub(crate) mod frames;
mod job;
pub(crate) mod member;
mod part;
pub(crate) mod partitions;
pub(crate) mod reader;
pub mod schemas;
mod snapshot;
pub(crate) mod start;
pub(crate) mod uncommitted;
