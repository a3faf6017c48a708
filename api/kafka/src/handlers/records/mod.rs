//! Writing, reading and deleting records, and finding offsets.

mod delete;
mod fetch;
mod fetch_response;
mod fields;
mod offsets;
mod produce;

pub(crate) use self::delete::delete_records;
pub(crate) use self::fetch::{FetchState, fetch};
pub(crate) use self::offsets::{list_offsets, offset_for_leader_epoch};
pub(crate) use self::produce::produce;
