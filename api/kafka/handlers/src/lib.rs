//! One handler for each request of Kafka's protocol, except `Produce`, `Fetch` and SASL. The gateway enforces the
//! validation rules and permissions.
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
