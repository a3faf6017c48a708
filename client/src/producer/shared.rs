//! The state shared by a producer's clones and its background task.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::time::SystemClock;
use tokio::runtime::Handle as Runtime;
use tokio::sync::Notify;

use super::accumulator::Accumulator;
use super::config::ProducerConfig;
use super::partition_queue::PartitionKey;
use crate::client::Client;
use crate::transport::routing::TopicRoute;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) config: ProducerConfig,
    pub(super) clock: SystemClock,
    pub(super) runtime: Runtime,
    /// The `timeout_ms` parameter of produce requests; `None` for the server's default.
    pub(super) server_timeout: Option<Duration>,
    pub(super) state: Mutex<State>,
    /// Wakes the background task that sends batches.
    pub(super) work: Notify,
    /// Wakes blocked `send` calls when buffer space may have been freed, or when the producer is closed.
    pub(super) space: Notify,
    /// Held by the `send` call that is next in line for buffer space. Other calls queue for it in order.
    pub(super) permit: tokio::sync::Mutex<()>,
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Reads a monotonic clock that keeps running while the machine is suspended, because the servers expire idle
    /// producers during that time too.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(super) fn now(&self) -> Duration {
        Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Boottime)).unwrap_or_default()
    }

    /// Reads a monotonic clock that stops while the machine is suspended.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    pub(super) fn now(&self) -> Duration {
        tidegate_types::Clock::monotonic(&self.clock)
    }

    /// Rejects new records and sends the open batches.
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

#[derive(Debug)]
pub(super) struct State {
    pub(super) accumulator: Accumulator,
    pub(super) topics: HashMap<Arc<str>, Topic>,
    /// The number of `send` calls that are waiting for buffer space. While any are waiting, new calls queue behind them
    /// even if there is space.
    pub(super) waiting: usize,
    pub(super) is_closed: bool,
}

/// The producer's cached metadata and partitioning state for one topic.
#[derive(Debug)]
pub(super) struct Topic {
    pub(super) route: Arc<TopicRoute>,
    pub(super) keys: Vec<Option<PartitionKey>>,
    /// The sticky partition, to which records without a key currently go.
    pub(super) sticky: u32,
    pub(super) count: u64,
    /// Whether the topic's metadata is being refreshed.
    pub(super) is_refreshing: bool,
}

impl State {
    pub(super) fn new(config: &ProducerConfig) -> Self {
        Self { accumulator: Accumulator::new(config.clone()), topics: HashMap::new(), waiting: 0, is_closed: false }
    }

    /// Drops the topic's cached metadata, so that the next `send` fetches it again.
    pub(super) fn forget(&mut self, topic: &str) {
        self.topics.remove(topic);
    }

    pub(super) fn set_route(&mut self, route: Arc<TopicRoute>) {
        let partitions = route.partitions();
        let new = || Topic { route: Arc::clone(&route), keys: Vec::new(), sticky: 0, count: 0, is_refreshing: false };
        let topic = self.topics.entry(Arc::clone(&route.name)).or_insert_with(new);
        topic.keys.resize(partitions as usize, None);
        topic.route = route;
        topic.change_sticky();
    }
}

impl Topic {
    /// Chooses another partition for records without a key.
    pub(super) fn change_sticky(&mut self) {
        let partitions = self.route.partitions();
        if partitions > 1 {
            let step = fastrand::u32(1..partitions);
            self.sticky = (self.sticky + step) % partitions;
        } else {
            self.sticky = 0;
        }
    }
}
