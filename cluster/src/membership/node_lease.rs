//! The node lease determines whether this node may serve clients. The lease is valid while a majority of the voters has
//! recently verified that the node's metadata is current, and the node is not fenced in that metadata
//! (`docs/decisions/node-leases.md`).
//!
//! ```text
//!   valid ── not renewed in time ──> grace period: requests wait
//!         ── still not renewed ──> expired: requests fail, streams end
//! ```

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tidegate_model::error::Error;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long requests wait for a late renewal before the lease counts as expired.
pub const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// When a node lease runs out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeaseExpiry {
    Expired,
    At(Instant),
    /// The lease never runs out, because the node is the only voter.
    Never,
}

impl LeaseExpiry {
    pub fn holds_at(self, now: Instant) -> bool {
        self > Self::At(now)
    }
}

/// This node's time-limited permission to serve clients.
#[derive(Debug)]
pub struct NodeLease {
    origin: Instant,
    /// The end of the lease, in microseconds after `origin`. It is atomic because every request reads it.
    until: AtomicU64,
    /// Whether the lease has expired. Receivers are also woken by a late renewal, for which requests may be waiting.
    is_expired: watch::Sender<bool>,
}

impl Default for NodeLease {
    fn default() -> Self {
        Self::new()
    }
}

impl NodeLease {
    /// Creates a lease that needs no renewal until [`NodeLease::set`] gives it an expiry.
    pub fn new() -> Self {
        Self { origin: Instant::now(), until: AtomicU64::new(u64::MAX), is_expired: watch::Sender::new(false) }
    }

    pub fn set(&self, lease: LeaseExpiry, is_expired: bool) {
        let until = match lease {
            LeaseExpiry::Expired => 0,
            LeaseExpiry::At(end) => self.micros(end),
            LeaseExpiry::Never => u64::MAX,
        };
        let before = self.until.swap(until, Ordering::AcqRel);

        let now = self.micros(Instant::now());
        let ends_grace_period = before <= now && now < until;
        self.is_expired
            .send_if_modified(|known| std::mem::replace(known, is_expired) != is_expired || ends_grace_period);
    }

    pub(crate) fn is_valid_at(&self, now: Instant) -> bool {
        self.micros(now) < self.until.load(Ordering::Acquire)
    }

    /// Checks that the lease is valid. During the grace period, waits for a renewal.
    ///
    /// # Errors
    /// [`Error::NodeLeaseExpired`] if the lease has expired.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        let is_valid = || self.is_valid_at(Instant::now());
        if is_valid() {
            return Ok(());
        }

        let mut changes = self.is_expired.subscribe();
        // The timeout covers a stopping node, which no longer updates the lease.
        let _ = Box::pin(timeout(2 * GRACE_PERIOD, changes.wait_for(|is_expired| *is_expired || is_valid()))).await;
        if is_valid() { Ok(()) } else { Err(Error::NodeLeaseExpired) }
    }

    pub fn is_expired(&self) -> bool {
        *self.is_expired.borrow()
    }

    /// Waits until [`NodeLease::is_expired`] has this value.
    pub(crate) async fn until_expired_is(&self, wanted: bool) {
        // This cannot fail, because the sender is owned by `self`.
        let _ = self.is_expired.subscribe().wait_for(|is_expired| *is_expired == wanted).await;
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

    /// A request that arrives after the node was paused waits until the lease is renewed or expires.
    #[tokio::test]
    async fn requests_wait_during_the_grace_period() {
        for (lease, is_expired) in
            [(LeaseExpiry::At(Instant::now() + Duration::from_secs(3_600)), false), (LeaseExpiry::Expired, true)]
        {
            let node_lease = NodeLease::new();
            node_lease.set(LeaseExpiry::At(Instant::now()), false);
            let mut request = pin!(node_lease.check());
            assert!(request.as_mut().now_or_never().is_none());

            node_lease.set(lease, is_expired);
            assert_eq!(request.now_or_never().map(|result| result.is_err()), Some(is_expired));
        }
    }
}
