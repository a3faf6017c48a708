//! The state of one connection, shared by its socket and its requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Activity {
    /// The number of socket reads and writes so far. The connection is idle if this number stops changing.
    transfers: AtomicU64,
    phase: AtomicU8,
    /// Whether the current request's body may pause indefinitely.
    is_idle_allowed: AtomicBool,
    idle_timeout: Duration,
}

/// The connection phase between requests, and before the first request.
pub(super) const IDLE: u8 = 0;
/// The connection phase in which a request's headers have only partly arrived.
pub(super) const IN_HEAD: u8 = 1;
/// The connection phase in which a request is being processed.
pub(super) const BUSY: u8 = 2;
/// The connection has been upgraded from HTTP to another protocol.
pub(super) const UPGRADED: u8 = 3;

impl Activity {
    /// Creates the state of a new connection, which times out after `idle_timeout` without traffic.
    pub(super) fn new(idle_timeout: Duration) -> Self {
        Self {
            transfers: AtomicU64::new(0),
            phase: AtomicU8::new(IDLE),
            is_idle_allowed: AtomicBool::new(false),
            idle_timeout,
        }
    }

    /// Records a socket read or write, so that the connection does not count as idle.
    pub(super) fn count(&self) {
        self.transfers.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until the connection has had no traffic for the idle timeout. Detecting this can take up to twice the
    /// timeout.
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

/// A request extension that refers to the request's connection. It is set on every request that has a body and goes
/// through the router.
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

/// A guard that suspends the connection's idle timeout until it is dropped.
#[derive(Debug)]
pub(crate) struct IdleAllowed(RequestConnection);

impl Drop for IdleAllowed {
    fn drop(&mut self) {
        self.0.0.is_idle_allowed.store(false, Ordering::Relaxed);
    }
}
