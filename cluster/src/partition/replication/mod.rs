//! Replicates a partition's log from the leader to its followers, and hands over leadership.
//!
//! | file | subject |
//! |---|---|
//! | [`follower`], [`link`] | copying the leader's log, in one session for each leader |
//! | [`server`] | serving followers on the leader |
//! | [`in_sync`] | the followers that the leader waits for |
//! | [`hand_over`] | planned leader changes |
//! | [`kept_records`], [`continuity`] | replicas that have to be re-replicated |

pub(super) mod continuity;
pub(super) mod follower;
pub(super) mod hand_over;
pub(super) mod high_watermark;
pub(super) mod in_sync;
pub(super) mod kept_records;
pub(crate) mod link;
pub(super) mod server;
