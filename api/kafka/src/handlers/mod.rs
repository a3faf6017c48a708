//! One function for each request. Rules and rights are those of the gateway.

pub(crate) mod admin;
pub(crate) mod cluster;
pub(crate) mod groups;
mod names;
pub(crate) mod offsets;
pub(crate) mod records;
mod refusal;
mod rights;
pub(crate) mod shares;
pub(crate) mod transactions;
pub(crate) mod versions;
