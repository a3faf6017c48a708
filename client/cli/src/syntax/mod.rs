//! Parsers for argument values that several commands use.

pub mod config_keys;
pub(crate) mod size;
pub(crate) mod topic_name;
