//! Kafka's protocol on real nodes.

mod admin;
mod connection;
mod encoding;
mod groups;
mod listener;
mod metadata;
mod offsets;
pub(crate) mod records;
mod round_trip;
mod sasl;
mod transactions;
