//! The state of one connection, shared by its socket and its requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

/// The state of one connection.
#[derive(Debug)]
pub(super) struct Activity {
    /// Counts reads and writes.
    transfers: AtomicU64,
    phase: AtomicU8,
    /// Whether the current request's body may pause for any time.
    is_idle_allowed: AtomicBool,
    idle_timeout: Duration,
}

/// Between requests, or before the first one.
pub(super) const IDLE: u8 = 0;
/// A part of a request's head has arrived.
pub(super) const IN_HEAD: u8 = 1;
/// A request is being processed.
pub(super) const BUSY: u8 = 2;
/// The connection speaks another protocol than HTTP.
pub(super) const UPGRADED: u8 = 3;

impl Activity {
    /// A new connection, which may be without traffic for `idle_timeout`.
    pub(super) fn new(idle_timeout: Duration) -> Self {
        Self {
            transfers: AtomicU64::new(0),
            phase: AtomicU8::new(IDLE),
            is_idle_allowed: AtomicBool::new(false),
            idle_timeout,
        }
    }

    /// Counts a read or a write.
    pub(super) fn count(&self) {
        self.transfers.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until the connection had no traffic for the idle timeout. It may take up to twice as long to notice.
    pub(super) async fn idle(&self) {
        let mut before = self.transfers.load(Ordering::Relaxed);
        loop {
            tokio::time::sleep(self.idle_timeout).await;
            let now = self.transfers.load(Ordering::Relaxed);
            if now == before && !self.is_idle_allowed.load(Ordering::Relaxed) {
                return;
            }
            before = now;
        }
    }

    pub(super) fn phase(&self) -> u8 {
        self.phase.load(Ordering::Relaxed)
    }

    pub(super) fn set_phase(&self, phase: u8) {
        self.phase.store(phase, Ordering::Relaxed);
    }
}

/// The connection that a request came on, among the extensions of each request with a body that takes the router.
#[derive(Debug, Clone)]
pub(crate) struct RequestConnection(pub(super) Arc<Activity>);

impl RequestConnection {
    /// Allows the connection to be idle until the guard is dropped. TCP's keep-alive then shows whether the client is
    /// still reachable.
    pub(crate) fn allow_idle(self) -> IdleAllowed {
        self.0.is_idle_allowed.store(true, Ordering::Relaxed);
        IdleAllowed(self)
    }
}

/// While this guard exists, the connection may be idle.
#[derive(Debug)]
pub(crate) struct IdleAllowed(RequestConnection);

impl Drop for IdleAllowed {
    fn drop(&mut self) {
        self.0.0.is_idle_allowed.store(false, Ordering::Relaxed);
    }
}
