//! Handles Kafka's requests for topic, broker and group configs. All brokers share the cluster's configs.

pub(super) mod alter;
pub(super) mod describe;
pub(super) mod entries;
mod target;
pub(super) mod translate;
