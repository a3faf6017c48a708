//! Forwards work to partition leaders, so that any node can serve any request.
//!
//! The node that receives a client's request validates it, encodes its records and writes the response. Only stored
//! batches and offsets are exchanged with the leader. A forwarded request is never forwarded again, so there are no
//! loops.
//!
//! | file | subject |
//! |---|---|
//! | [`messages`], [`remote_error`] | the wire format of requests and errors |
//! | [`answers`] | handling forwarded requests on the leader |
//! | [`leaders`] | finding the leader, sending requests to it, and waiting for a new leader |
//! | [`routed_log`], [`logs`] | reading a log whose leader may be any node |
//! | [`appends`] | the queues of appends for other nodes |

mod answers;
mod appends;
mod leaders;
mod logs;
mod messages;
mod remote_error;
mod routed_log;

pub(crate) use self::appends::{AppendQueues, Slot};
pub(crate) use self::leaders::{LeaderAndEpoch, Leaders, Retry};
pub(crate) use self::logs::{LeaderWait, Log, Logs};
pub(crate) use self::messages::{PartitionCall, Search, reply, unreadable_reply};
pub(crate) use self::routed_log::is_closed_log;
