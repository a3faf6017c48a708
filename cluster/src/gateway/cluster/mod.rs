//! An operator's changes of the cluster: its configs, nodes and replicas.

mod config;
pub(super) mod move_plan;
pub(super) mod nodes;
pub(super) mod replicas;
