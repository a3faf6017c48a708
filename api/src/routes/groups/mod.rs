//! The routes of consumer groups.

pub(crate) mod admin;
pub(crate) mod members;
pub(crate) mod offsets;
