//! Runs a state machine on a partition.

pub(crate) mod task;
pub(crate) mod wire;
