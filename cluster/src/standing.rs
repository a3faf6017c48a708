//! Whether this node may answer clients. It may while a majority of the voters has recently confirmed that its metadata
//! is not old, and that metadata does not fence it (`docs/decisions/standing.md`).
//!
//! ```text
//!   confirmed ── the confirmation runs out ──> in doubt: requests wait
//!             ── no new one comes ──> lost: requests fail, streams end
//! ```

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tidegate_model::error::Error;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a node is in doubt before it has lost its standing.
pub const DOUBT_MAX: Duration = Duration::from_secs(1);

/// How long a confirmation holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lease {
    None,
    Until(Instant),
    /// The node is the only voter.
    Endless,
}

impl Lease {
    pub fn holds_at(self, now: Instant) -> bool {
        self > Self::Until(now)
    }
}

/// The standing of this node.
#[derive(Debug)]
pub struct Standing {
    origin: Instant,
    /// The end of the lease, in microseconds after `origin`. Each request reads it.
    until: AtomicU64,
    /// It also wakes its receivers when a doubt ends.
    is_lost: watch::Sender<bool>,
}

impl Default for Standing {
    fn default() -> Self {
        Self::new()
    }
}

impl Standing {
    /// The standing of a node that needs no confirmation, until [`Standing::set`] says otherwise.
    pub fn new() -> Self {
        Self { origin: Instant::now(), until: AtomicU64::new(u64::MAX), is_lost: watch::Sender::new(false) }
    }

    pub fn set(&self, lease: Lease, is_lost: bool) {
        let until = match lease {
            Lease::None => 0,
            Lease::Until(end) => self.micros(end),
            Lease::Endless => u64::MAX,
        };
        let before = self.until.swap(until, Ordering::AcqRel);

        let now = self.micros(Instant::now());
        let ends_doubt = before <= now && now < until;
        self.is_lost.send_if_modified(|known| std::mem::replace(known, is_lost) != is_lost || ends_doubt);
    }

    pub(crate) fn is_confirmed_at(&self, now: Instant) -> bool {
        self.micros(now) < self.until.load(Ordering::Acquire)
    }

    /// Waits while the node is in doubt.
    ///
    /// # Errors
    /// [`Error::Unconfirmed`] if it has lost its standing.
    pub(crate) async fn confirm(&self) -> Result<(), Error> {
        let is_confirmed = || self.is_confirmed_at(Instant::now());
        if is_confirmed() {
            return Ok(());
        }

        let mut changes = self.is_lost.subscribe();
        // The timeout is for a node that is stopping, and decides nothing any more.
        let _ = Box::pin(timeout(2 * DOUBT_MAX, changes.wait_for(|is_lost| *is_lost || is_confirmed()))).await;
        if is_confirmed() { Ok(()) } else { Err(Error::Unconfirmed) }
    }

    pub fn is_lost(&self) -> bool {
        *self.is_lost.borrow()
    }

    /// Waits until [`Standing::is_lost`] has this value.
    pub(crate) async fn until_lost_is(&self, wanted: bool) {
        // An error is impossible: the sender belongs to `self`.
        let _ = self.is_lost.subscribe().wait_for(|is_lost| *is_lost == wanted).await;
    }

    fn micros(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.origin).as_micros()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    /// A request that arrives after a pause of the node waits for the verdict.
    #[tokio::test]
    async fn requests_wait_while_the_node_is_in_doubt() {
        for (lease, is_lost) in
            [(Lease::Until(Instant::now() + Duration::from_secs(3_600)), false), (Lease::None, true)]
        {
            let standing = Standing::new();
            standing.set(Lease::Until(Instant::now()), false);
            let mut request = pin!(standing.confirm());
            assert!(request.as_mut().now_or_never().is_none());

            standing.set(lease, is_lost);
            assert_eq!(request.now_or_never().map(|result| result.is_err()), Some(is_lost));
        }
    }
}
