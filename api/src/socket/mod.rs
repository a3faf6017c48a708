//! The WebSocket protocol `tidegate.v1`. One task serves a socket.
//!
//! | file | subject |
//! |---|---|
//! | [`wire`] | messages: their limits, slow clients, closing |
//! | [`requests`] | the frames of clients |
//! | [`protocol`] | the rules of the protocol and the credit, without I/O |
//! | [`subscribe`], [`produce`], [`transact`], [`work`] | carrying out requests |
//! | [`transaction_frames`], [`frame_queue`] | the frames of transactions; their order, and their effect on members |
//! | [`access`] | the caller: authentication, quota, auditing |
//! | [`task`] | the socket's event loop |

mod access;
mod frame_queue;
mod produce;
mod protocol;
pub mod requests;
mod subscribe;
pub(crate) mod task;
mod transact;
pub mod transaction_frames;
pub(crate) mod wire;
pub mod work;
