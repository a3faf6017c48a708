//! State that the whole node shares: its configuration, its clock, and its recent throughput.

pub mod config;
pub mod rates;
pub(crate) mod steady_clock;
