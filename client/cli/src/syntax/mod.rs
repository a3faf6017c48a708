//! Values that the arguments of several commands have.

pub mod config_keys;
pub(crate) mod schedule;
pub(crate) mod setting;
pub(crate) mod size;
pub mod time;
pub(crate) mod topic_name;
