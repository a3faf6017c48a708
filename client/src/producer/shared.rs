//! What the clones of a producer and its task have in common.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::time::SystemClock;
use tokio::runtime::Handle as Runtime;
use tokio::sync::Notify;

use super::config::ProducerConfig;
use super::state::State;
use crate::client::Client;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) config: ProducerConfig,
    pub(super) clock: SystemClock,
    pub(super) runtime: Runtime,
    /// The `timeout_ms` of requests.
    pub(super) server_timeout: Option<Duration>,
    pub(super) state: Mutex<State>,
    /// Wakes the driver.
    pub(super) work: Notify,
    /// Wakes senders: there may be space, or the producer is closed.
    pub(super) space: Notify,
    /// Held by the sender that gets the next space. Others wait for it in order.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The time since a fixed moment. It includes the time while the machine sleeps, because partitions forget
    /// producers meanwhile.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(super) fn now(&self) -> Duration {
        Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)).unwrap_or_default()
    }

    /// The time since a fixed moment, without the time while the machine sleeps.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    pub(super) fn now(&self) -> Duration {
        tidegate_types::Clock::monotonic(&self.clock)
    }

    /// Refuses new records and sends the open batches.
    pub(super) fn close(&self) {
        {
            let mut state = self.lock();
            state.is_closed = true;
            state.accumulator.flush();
        }
        self.work.notify_one();
        self.space.notify_waiters();
    }
}
