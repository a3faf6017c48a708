//! The state machine of the cluster's metadata. Raft applies each [command](tidegate_model::metadata::command) to it.
//!
//! | module | subject |
//! |---|---|
//! | [`state`] | applying a command |
//! | [`election`] | the in-sync replicas and the leader of a partition |
//! | [`placement`] | the nodes for new replicas |
//! | [`move_plan`] | the moves that spread existing replicas |
//! | `records`, [`codec`] | the stored form of the state |

pub mod codec;
pub mod election;
pub mod move_plan;
pub mod placement;
mod records;
pub mod state;
#[cfg(test)]
mod stored_commands;
