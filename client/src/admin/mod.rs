//! Requests that administer topics, groups, transactions, accounts and the cluster.

pub mod backup;
pub mod description;
pub mod group;
pub(crate) mod members;
pub(crate) mod moves;
pub mod node_status;
pub mod security;
pub mod topics;
pub(crate) mod transactions;
