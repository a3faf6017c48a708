//! The JSON types that several routes, or routes and frames, share.

pub mod commits;
pub mod groups;
pub mod health;
pub mod offsets;
pub mod problem;
pub(crate) mod transactions;
pub mod work;
