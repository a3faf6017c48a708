//! The control plane: Raft for the metadata, and the tasks that make several nodes a cluster.
//!
//! A broker knows this crate only through the traits [`MetadataQuorum`] and [`ControllerHandle`]. No record passes
//! through this crate, so its speed matters little and `make run` does not optimise it
//! (docs/decisions/build-profiles.md).
//!
//! | module | subject |
//! |---|---|
//! | [`rebuild`] | restoring lost metadata from the partition directories |
//! | [`tasks`] | joining and heartbeats; on the active controller, fencing nodes and choosing voters |
//! | [`quorum`] | the metadata quorum; only this module uses openraft |
//!
//! [`MetadataQuorum`]: tidegate_model::metadata::quorum::MetadataQuorum
//! [`ControllerHandle`]: tidegate_cluster::membership::controller::ControllerHandle

pub mod quorum;
pub mod rebuild;
pub mod tasks;
