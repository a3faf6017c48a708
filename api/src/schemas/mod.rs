//! The JSON types that several routes, or routes and frames, share.

pub(crate) mod commits;
pub(crate) mod groups;
pub(crate) mod health;
pub(crate) mod offsets;
pub(crate) mod problem;
pub(crate) mod transactions;
pub(crate) mod work;
