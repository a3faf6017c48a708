//! Handles the Kafka requests that commit, fetch and delete a group's offsets.

mod commit;
mod delete;
mod fetch;

pub(crate) use self::commit::{offset_commit, txn_offset_commit};
pub(crate) use self::delete::offset_delete;
pub(crate) use self::fetch::offset_fetch;
