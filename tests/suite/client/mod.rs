//! The Rust client against real nodes.

mod ahead;
mod faults;
mod groups;
mod guide;
mod https;
mod keys;
mod polled_batches;
mod reads;
pub(crate) mod tokens;
mod transactions;
mod writes;
