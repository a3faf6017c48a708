//! The streams of the Durable Streams protocol, without I/O. A stream is one key of a topic with `key.index=streams`,
//! and its state is in its last record (`docs/decisions/durable-streams.md`).
//!
//! | file | subject |
//! |---|---|
//! | `decision` | whether a request is written, and what its client is told |
//! | `records` | the records of a write |
//! | `request` | what a client asks for |
//! | `state` | a stream's state, and when it expires |
//! | `deadlines` | in which parts of a log streams can have expired |

mod deadlines;
mod decision;
mod records;
mod request;
mod state;

pub use self::deadlines::Deadlines;
pub use self::decision::{Decision, Situation, decide, replay};
pub use self::records::{Event, offset_after, tombstone};
pub use self::request::{Action, Messages, StreamProducer, StreamReply, StreamRequest};
pub use self::state::{ContentType, Lifetime, ProducerPosition, StreamState};

#[cfg(test)]
mod tests;
