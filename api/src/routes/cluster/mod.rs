//! The routes of nodes, the quorum and replicas.

pub(crate) mod config;
pub(crate) mod elections;
pub(crate) mod members;
pub(crate) mod nodes;
pub(crate) mod quorum;
pub(crate) mod reassignments;
