//! Calls that administer topics, groups, accounts and the cluster.

pub mod backup;
pub mod cluster;
pub mod description;
pub mod group;
pub(crate) mod members;
pub(crate) mod moves;
pub mod security;
pub mod topics;
