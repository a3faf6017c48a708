//! Writing records, in each form of request.

mod events;
mod exactly_once;
mod in_equals_out;
pub(crate) mod kafka_producers;
mod kafka_rest;
mod lines;
mod record_rules;
mod retries;
mod senders;
mod values;
