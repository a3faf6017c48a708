//! Admission control for memory, files and threads. Each resource has a [`Limit`] of some [`LimitKind`], and work
//! reserves capacity from it as [`Permit`]s.
//!
//! Three rules prevent deadlock:
//!
//! 1. [`Limit::admit`] never waits, so it can be called with any permits.
//! 2. [`Permits::wait`] has a deadline, and refuses a kind that does not come after all kinds that the work holds. The
//!    only other wait is for an [`Incoming`] message, which holds nothing else.
//! 3. Whoever releases a permit passes it on to the waiters, so a waiter that is not polled delays no other one.
//!
//! `docs/INTERNALS.md` lists who holds each kind, and across which waits.

mod incoming;
mod kind;
mod limit;
mod node;
#[cfg(test)]
mod tests;

pub use self::incoming::Incoming;
pub use self::kind::LimitKind;
pub use self::limit::{Limit, LimitStatus, Permit, Permits};
pub(crate) use self::node::{NodeLimits, UserLimits};
