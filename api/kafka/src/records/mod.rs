//! Handles `Produce` and `Fetch`, the requests that write and read partitions.

mod fetch;
mod fetch_response;
pub mod fields;
mod produce;
mod verification;

pub(crate) use self::fetch::{FetchState, fetch};
pub(crate) use self::produce::produce;
