//! Transactions of HTTP clients and of Kafka clients. Both workloads check their results with the same ledger.

pub mod http;
pub mod kafka;
mod ledger;
mod pipeline;
mod step;
