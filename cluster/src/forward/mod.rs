//! Calls to the leader of a partition, so that any node answers any request.
//!
//! The node that has received a request validates it, encodes its records and writes its response. Only stored batches
//! and offsets cross to the leader. A node that answers such a call never passes it on, so there are no loops.
//!
//! | file | subject |
//! |---|---|
//! | [`messages`], [`remote_error`] | the calls and their errors on the wire |
//! | [`answers`] | the leader's side |
//! | [`leaders`] | finding the leader, calling it, and waiting for a new one |
//! | [`routed_log`], [`logs`] | reading a log wherever it is led |
//! | [`appends`] | the queues of appends for other nodes |

mod answers;
mod appends;
mod leaders;
mod logs;
mod messages;
mod remote_error;
mod routed_log;

pub(crate) use self::appends::{AppendQueues, Slot};
pub(crate) use self::leaders::{Leaders, Retry};
pub(crate) use self::logs::{LeaderWait, Log, Logs};
pub(crate) use self::messages::{PartitionCall, Search, reply, unreadable_reply};
pub(crate) use self::routed_log::is_closed_log;
