//! The cluster: its configs, coordinators, nodes and replicas.

mod config;
mod coordinators;
pub(super) mod move_plan;
pub(super) mod nodes;
pub(super) mod replicas;
