//! Copying a log from its leader to its followers, and passing the leadership on.
//!
//! | file | subject |
//! |---|---|
//! | [`follower`], [`link`] | copying the leader's log, in one session for each leader |
//! | [`server`] | the leader's answers |
//! | [`in_sync`] | the followers that the leader waits for |
//! | [`hand_over`] | passing the leadership on |
//! | [`kept_records`], [`continuity`] | replicas that have to be copied again |

pub(super) mod continuity;
pub(super) mod follower;
pub(super) mod hand_over;
pub(super) mod high_watermark;
pub(super) mod in_sync;
pub(super) mod kept_records;
pub(crate) mod link;
pub(super) mod server;
