//! The data that all parts of a node share: the metadata, accounts and their rules, the state of a queue, and errors.
//!
//! Nothing here uses a disk or the network. This crate is on the path of every request, so `make run` optimises it.
//!
//! The modules are layers, and each uses only lower ones. `docs/ARCHITECTURE.md` lists them in their order.

pub mod cursor;
pub mod error;
pub mod log_state;
pub mod marker;
pub mod metadata;
pub mod queues;
pub mod security;
pub mod streams;
pub mod tasks;
pub mod user_limit;
pub mod verification;
