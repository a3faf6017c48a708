//! Produce and Fetch.

mod fetch;
mod fetch_response;
pub mod fields;
mod produce;
mod verification;

pub(crate) use self::fetch::{FetchState, fetch};
pub(crate) use self::produce::produce;
