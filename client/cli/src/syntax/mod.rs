//! Values that the arguments of several commands have.

pub mod config_keys;
pub(crate) mod size;
pub(crate) mod topic_name;
