//! Handles the Kafka requests that delete records and look up offsets.

mod delete;
mod offsets;

pub(crate) use self::delete::delete_records;
pub(crate) use self::offsets::{list_offsets, offset_for_leader_epoch};
