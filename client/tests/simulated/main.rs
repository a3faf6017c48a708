//! Tests of the client with simulated nodes.

#![allow(clippy::unwrap_used, reason = "a failure here is a failed test")]

mod answers;
#[path = "../fake/mod.rs"]
mod fake;
mod groups;
mod idempotent;
mod routing;
mod transactions;
