//! Copying a log from its leader to its followers, and passing the leadership on.

pub(super) mod continuity;
pub(super) mod follower;
pub(super) mod hand_over;
pub(super) mod in_sync;
pub(super) mod kept_records;
pub(crate) mod link;
pub(super) mod server;
