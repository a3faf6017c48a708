//! Counts the connections of one queue to its endpoint.
//!
//! The HTTP client does not report its connections. It reuses the one that became idle last, and closes those that stay
//! idle, so the permits here follow the same rules.

use std::collections::VecDeque;

use tidegate_cluster::{Limit, Permit};
use tokio::time::Instant;

use super::endpoint::IDLE_TIMEOUT;

#[derive(Debug)]
pub(super) struct Connections {
    /// The queue's own share, so that an endpoint that hangs leaves connections for the other queues of its owner.
    share: Limit,
    /// With the time since which each is idle, the oldest first.
    idle: VecDeque<(Permit, Instant)>,
}

impl Connections {
    pub(super) fn new(of_owner: &Limit) -> Self {
        Self { share: of_owner.share(), idle: VecDeque::new() }
    }

    /// The number of requests that can get a connection now.
    pub(super) fn available(&self) -> u32 {
        u32::try_from(self.idle.len() + self.share.free()).unwrap_or(u32::MAX)
    }

    pub(super) fn take(&mut self) -> Option<Permit> {
        self.idle.pop_back().map(|(permit, _)| permit).or_else(|| self.share.admit(1).ok())
    }

    pub(super) fn put_back(&mut self, permit: Permit, now: Instant) {
        self.idle.push_back((permit, now));
    }

    /// Releases the connections that the client has closed by now.
    pub(super) fn expire(&mut self, now: Instant) {
        self.idle.retain(|(_, since)| now < *since + 2 * IDLE_TIMEOUT);
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::LimitKind;

    use super::*;

    #[test]
    fn only_connections_that_stay_idle_are_released() {
        let limit = Limit::new(LimitKind::PushConnections, 4);
        let mut connections = Connections::new(&limit);
        let start = Instant::now();
        for permit in Vec::from_iter(std::iter::from_fn(|| connections.take())) {
            connections.put_back(permit, start);
        }
        assert_eq!((limit.used(), connections.available()), (3, 3));

        let reused = connections.take().unwrap();
        connections.put_back(reused, start + IDLE_TIMEOUT);
        connections.expire(start + 2 * IDLE_TIMEOUT);
        assert_eq!((limit.used(), connections.available()), (1, 3));
    }
}
