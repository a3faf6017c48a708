//! The configs of topics, brokers and groups. The configs of all brokers are those of the cluster.

pub(super) mod alter;
pub(super) mod describe;
pub(super) mod entries;
mod target;
pub(super) mod translate;
