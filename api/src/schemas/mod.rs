//! The JSON types that several routes, or routes and frames, share.

pub(crate) mod commits;
pub mod groups;
pub mod health;
pub(crate) mod offsets;
pub mod problem;
pub(crate) mod transactions;
pub mod work;
