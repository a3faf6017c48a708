//! Groups that have only classic members. All members meet at a barrier, and one of them assigns.
//!
//! ```text
//!   Empty ─ join ─> Preparing ─ all have joined ─> Completing ─ the leader has assigned ─> Stable
//!                       ^───────────── a member joins, leaves or is silent ─────────────────┘
//! ```
//!
//! | file | subject |
//! |---|---|
//! | [`state`] | the members, and the part of them that is stored |
//! | [`rebalance`] | the decisions, which never read metadata or assignments |
//! | [`waiting`] | the requests that wait at barriers |
//! | [`consumer_protocol`] | the metadata and assignments of members that read topics |

pub(super) mod consumer_protocol;
mod rebalance;
mod state;
mod waiting;

pub(super) use self::state::{Barrier, Generation, Participant, Phase, Progress, millis};
pub(super) use self::waiting::PendingReplies;
