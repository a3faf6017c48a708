//! Cluster-level operations: changing configs, finding coordinators, managing nodes, and moving replicas.

mod config;
mod coordinators;
pub(super) mod move_plan;
pub(super) mod nodes;
pub(super) mod replicas;
