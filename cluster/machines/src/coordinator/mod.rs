//! Code shared by the state machines of all coordinators. The task that runs them is in `tidegate-cluster`.
//!
//! | file | subject |
//! |---|---|
//! | [`machine`] | the trait that every state machine implements |
//! | [`message`] | calls and replies as JSON |
//! | [`batches`] | encoding and replaying record batches |
//! | [`producers`] | the transactions that are open in a machine's partition |
//! | [`state_limit`] | the limit on a machine's state |
//! | [`wire`] | Kafka's encoding of the fields of records |

pub mod batches;
mod machine;
mod message;
mod producers;
mod state_limit;
pub mod wire;

pub use self::machine::{BatchKind, CallBatch, CallResponse, InternalTopic, StateMachine};
pub use self::message::Message;
pub use self::producers::Producers;
pub use self::state_limit::StateLimit;
