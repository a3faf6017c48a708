//! Kafka's classic rebalance protocol, for groups that have only classic members.
//!
//! A rebalance is a barrier: every member must join before the group leader computes the assignment. In this crate,
//! "barrier" also means the state of such a group.
//!
//! ```text
//!   Empty ─ join ─> Preparing ─ all have joined ─> Completing ─ the leader has assigned ─> Stable
//!                       ^───────────── a member joins, leaves or times out ─────────────────┘
//! ```
//!
//! | file | subject |
//! |---|---|
//! | [`state`] | the members, and the part of them that is stored |
//! | [`rebalance`] | the rebalance logic, which treats member metadata and assignments as opaque bytes |
//! | [`waiting`] | the requests that wait at barriers |
//! | [`consumer_protocol`] | the metadata and assignments of members that read topics |

pub(super) mod consumer_protocol;
mod rebalance;
mod state;
mod waiting;

pub(super) use self::state::{Barrier, Generation, Participant, Phase, Progress, millis};
pub(super) use self::waiting::PendingReplies;
