//! The loopback addresses of a cluster's nodes.

use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use serde_json::Value;

use crate::http::{Answer, Request, read_answer};

/// The longest time that a test waits for a state of a cluster.
pub(super) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(90);
const KAFKA_PORT: u16 = 21_079;
const CLIENT_PORT: u16 = 21_080;
pub(super) const PEER_PORT: u16 = 21_081;

/// The addresses of a cluster's nodes, and calls to them.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    range: [u8; 2],
    /// The header `Authorization` of the calls, if the cluster needs credentials.
    pub authorization: Option<&'static str>,
}

impl Addresses {
    /// Addresses that no other cluster has. A process claims its range by listening on a port in it.
    pub fn new() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(0);
        static RANGE: LazyLock<(u8, TcpListener)> = LazyLock::new(|| {
            let claim = |range| {
                Some((range, TcpListener::bind(Addresses { range: [range, 0], authorization: None }.client(254)).ok()?))
            };
            // The first choice differs between processes, because the nodes of a killed test may still use its range.
            let first = std::process::id().to_le_bytes()[0].clamp(1, 254);
            (first..=254).chain(1..first).find_map(claim).expect("a range of addresses is free")
        });
        Self { range: [RANGE.0, NEXT.fetch_add(1, Ordering::Relaxed)], authorization: None }
    }

    /// A port of a node's address.
    pub fn at(self, node: u8, port: u16) -> SocketAddr {
        (Ipv4Addr::new(127, self.range[0], self.range[1], node), port).into()
    }

    pub fn client(self, node: u8) -> SocketAddr {
        self.at(node, CLIENT_PORT)
    }

    pub fn kafka(self, node: u8) -> SocketAddr {
        self.at(node, KAFKA_PORT)
    }

    pub fn peer(self, node: u8) -> SocketAddr {
        self.at(node, PEER_PORT)
    }

    /// The same addresses for another caller.
    #[must_use]
    pub fn with(self, authorization: &'static str) -> Self {
        Self { authorization: Some(authorization), ..self }
    }

    /// Adds the credential to a request.
    pub fn signed(self, request: Request) -> Request {
        self.authorization.into_iter().fold(request, |request, value| request.header("authorization", value))
    }

    /// Sends JSON, or no body for `Value::Null`.
    pub fn call_within(
        self,
        timeout: Duration,
        node: u8,
        method: &str,
        target: &str,
        body: &Value,
    ) -> std::io::Result<Answer> {
        let address = self.client(node);
        let mut request = self.signed(Request::new(method, target));
        if !body.is_null() {
            request = request.header("content-type", "application/json").body(body.to_string());
        }
        let mut stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(&request.bytes(address))?;
        read_answer(&mut stream, false)
    }

    /// As [`Addresses::call_within`], for a node that is running.
    pub fn call(self, node: u8, method: &str, target: &str, body: &Value) -> std::io::Result<Answer> {
        self.call_within(CLUSTER_TIMEOUT, node, method, target, body)
    }

    /// The body of a `GET` that succeeds within a second.
    pub fn probe(self, node: u8, target: &str) -> Option<Value> {
        let response = self.call_within(Duration::from_secs(1), node, "GET", target, &Value::Null).ok()?;
        (response.status == 200).then(|| response.json())
    }

    /// The lines of a node's metrics with its term and its role in the quorum. A node without a controller answers
    /// little else.
    pub(super) fn raft_metrics(self, node: u8) -> Vec<String> {
        let Ok(response) = self.call_within(Duration::from_secs(5), node, "GET", "/metrics", &Value::Null) else {
            return Vec::new();
        };
        let text = String::from_utf8_lossy(&response.body);
        text.lines()
            .filter(|line| line.starts_with("tidegate_raft_") && !line.contains('{'))
            .map(str::to_owned)
            .collect()
    }
}

impl Default for Addresses {
    fn default() -> Self {
        Self::new()
    }
}
