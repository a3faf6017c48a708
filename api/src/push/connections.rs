//! Manages one push queue's connections to its endpoint.
//!
//! A queue keeps its connections open between requests. When the node or the queue's owner runs short of connections,
//! queues close their connections after each request and take turns, so that busy queues cannot starve the others.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_cluster::{Error, Limit, Permits};
use tokio::time::Instant;

use super::endpoint::{HttpClient, IDLE_TIMEOUT};

/// How long a queue waits for the connection limit to allow a connection to its webhook. After this time, the queue
/// checks again whether it has records to send.
const PERMIT_WAIT: Duration = Duration::from_mins(15);
/// How long a push queue may keep a new connection unused while fetching the first record to send.
const FIRST_USE_GRACE: Duration = Duration::from_secs(30);

/// A connection to a queue's push endpoint. Dropping it closes the socket.
#[derive(Debug)]
pub(super) struct Connection {
    /// The HTTP client that owns the socket; `None` before the first request.
    pub(super) client: Option<HttpClient>,
    _permit: Permits,
}

#[derive(Debug)]
pub(super) struct Connections {
    of_owner: Limit,
    /// The limit on this queue's webhook connections. The queue may use only a share of the connections allowed to the
    /// user who owns it, so that one unresponsive endpoint cannot take the connections that the user's other queues
    /// need.
    sub_limit: Limit,
    /// The idle connections with the time each became idle, oldest first.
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

    /// Waits until the user who owns the queue may open one more connection. Called when the queue has no connection.
    pub(super) fn wait_for_permit(&self) -> BoxFuture<'static, Result<Connection, Error>> {
        let limit = self.of_owner.clone();
        Box::pin(async move {
            let mut permit = Permits::default();
            permit.wait(&limit, 1, Instant::now() + PERMIT_WAIT).await?;
            Ok(Connection { client: None, _permit: permit })
        })
    }

    /// Returns a webhook connection to the idle pool. A connection that has already sent a request is closed instead if
    /// this queue is over its connection limit or another queue is waiting for a connection.
    pub(super) fn put_back(&mut self, connection: Connection, now: Instant) {
        if connection.client.is_none() || !self.is_contended() {
            self.idle.push((connection, now));
        }
    }

    /// Closes idle push connections that have timed out. If this queue is over its connection limit or another queue is
    /// waiting for a connection, also closes all other idle connections, except those that have not sent a request yet.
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
