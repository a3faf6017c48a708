//! One function for each request of Kafka's protocol, apart from Produce, Fetch and the login. Rules and rights are
//! those of the gateway.
//!
//! `make run` compiles this crate without optimisation (docs/decisions/build-profiles.md).

mod admin;
mod cluster;
mod dispatch;
mod groups;
mod offsets;
mod permissions;
mod records;
mod refusal;
mod shares;
mod transactions;

pub use self::dispatch::dispatch;
