//! The connections of one queue to its endpoint.
//!
//! A queue keeps its connections open between requests. If the node or the queue's owner has too few, queues close them
//! after each request and take turns, so that busy queues cannot starve the others.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_cluster::{Error, Limit, Permits};
use tokio::time::Instant;

use super::endpoint::{HttpClient, IDLE_TIMEOUT};

/// How long a queue waits for a connection before it receives again.
const PERMIT_WAIT: Duration = Duration::from_mins(15);
/// How long a queue may keep a connection that it has waited for unused, while it receives the record for it.
const FIRST_USE_GRACE: Duration = Duration::from_secs(30);

/// Dropping a connection closes its socket.
#[derive(Debug)]
pub(super) struct Connection {
    /// `None` before the first request.
    pub(super) client: Option<HttpClient>,
    _permit: Permits,
}

#[derive(Debug)]
pub(super) struct Connections {
    of_owner: Limit,
    /// The queue's own share, so that an endpoint that hangs leaves connections for the other queues of its owner.
    sub_limit: Limit,
    /// With the time since which each is idle, the oldest first.
    idle: Vec<(Connection, Instant)>,
}

impl Connections {
    pub(super) fn new(of_owner: &Limit) -> Self {
        Self { of_owner: of_owner.clone(), sub_limit: of_owner.sub_limit(), idle: Vec::new() }
    }

    /// The number of requests that can get a connection now.
    pub(super) fn available(&self) -> u32 {
        u32::try_from(self.idle.len() + self.sub_limit.free()).unwrap_or(u32::MAX)
    }

    pub(super) fn take(&mut self) -> Option<Connection> {
        let new = || Some(Connection { client: None, _permit: vec![self.sub_limit.admit(1).ok()?].into() });
        self.idle.pop().map(|(connection, _)| connection).or_else(new)
    }

    /// Waits for one connection of the owner. This is for a queue that has none.
    pub(super) fn wait_for_permit(&self) -> BoxFuture<'static, Result<Connection, Error>> {
        let limit = self.of_owner.clone();
        Box::pin(async move {
            let mut permit = Permits::default();
            permit.wait(&limit, 1, Instant::now() + PERMIT_WAIT).await?;
            Ok(Connection { client: None, _permit: permit })
        })
    }

    /// Keeps a connection for the next request, unless it has had one and other queues need it.
    pub(super) fn put_back(&mut self, connection: Connection, now: Instant) {
        if connection.client.is_none() || !self.is_contended() {
            self.idle.push((connection, now));
        }
    }

    /// Closes the connections that have been idle for too long, or that other queues need.
    pub(super) fn expire(&mut self, now: Instant) {
        let is_contended = self.is_contended();
        self.idle.retain(|(connection, since)| match connection.client {
            Some(_) => !is_contended && now < *since + IDLE_TIMEOUT,
            None => now < *since + FIRST_USE_GRACE,
        });
    }

    fn is_contended(&self) -> bool {
        self.sub_limit.used() > self.sub_limit.size().max(1)
            || (self.of_owner.has_waiters() && self.of_owner.free() == 0)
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
        for connection in Vec::from_iter(std::iter::from_fn(|| connections.take())) {
            connections.put_back(connection, start);
        }
        assert_eq!((limit.used(), connections.available()), (3, 3));

        let reused = connections.take().unwrap();
        connections.put_back(reused, start + FIRST_USE_GRACE);
        connections.expire(start + FIRST_USE_GRACE);
        assert_eq!((limit.used(), connections.available()), (1, 3));
    }
}
