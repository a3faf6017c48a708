//! The routes that show a node: health, limits, rates, documentation and the console.

pub(crate) mod console;
pub(crate) mod docs;
pub(crate) mod health;
pub(crate) mod limits;
pub(crate) mod stats;
mod stats_json;
