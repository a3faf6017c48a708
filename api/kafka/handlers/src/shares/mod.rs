//! Handles the requests of Kafka's share consumers (KIP-932). Each share group maps to the queue with the same name.

mod fetch;
mod members;
mod offsets;
mod responses;

pub(crate) use self::fetch::{acknowledge, fetch};
pub(crate) use self::members::{describe, heartbeat};
pub(super) use self::offsets::check_empty;
pub(crate) use self::offsets::{alter_offsets, delete_offsets, describe_offsets};
