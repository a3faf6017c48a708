//! A webhook server that receives pushes from queues and responds as the test instructs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::serve::ListenerExt as _;
use bytes::Bytes;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::wait;

/// A request that the endpoint has got.
#[derive(Debug, Clone, Serialize)]
pub struct Pushed {
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Pushed {
    /// The records of a body in the format `json`.
    pub fn records(&self) -> Vec<Value> {
        let body: Value = serde_json::from_str(&self.body).unwrap_or_default();
        body["data"]["records"].as_array().cloned().unwrap_or_default()
    }
}

/// A status with headers. With `None`, the request gets no response.
pub type Reply = Option<(u16, &'static [(&'static str, &'static str)])>;

#[derive(Debug, Default)]
struct Seen {
    connections: usize,
    requests: Vec<Pushed>,
}

/// It stops when it is dropped.
#[derive(Debug)]
pub struct Endpoint {
    address: SocketAddr,
    seen: Arc<Mutex<Seen>>,
    _runtime: Runtime,
}

impl Endpoint {
    /// # Errors
    /// There is no free port.
    pub fn start(reply: impl Fn(&Pushed) -> Reply + Send + Sync + 'static) -> anyhow::Result<Self> {
        Self::start_at(([127, 0, 0, 1], 0).into(), reply)
    }

    /// # Errors
    /// The address is in use.
    pub fn start_at(
        address: SocketAddr,
        reply: impl Fn(&Pushed) -> Reply + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(tokio::net::TcpListener::bind(address))?;
        let address = listener.local_addr()?;
        let seen = Arc::<Mutex<Seen>>::default();

        let shared = Arc::new((Arc::clone(&seen), reply));
        let handle = move |headers: HeaderMap, body: Bytes| {
            let (seen, reply) = &*shared;
            let headers = headers.iter().map(|(name, value)| (name.to_string(), text(value.as_bytes())));
            let pushed = Pushed { headers: headers.collect(), body: text(&body) };
            let response = reply(&pushed);
            seen.lock().requests.push(pushed);
            respond(response)
        };
        let counted = Arc::clone(&seen);
        let listener = listener.tap_io(move |_| counted.lock().connections += 1);
        runtime.spawn(axum::serve(listener, Router::new().fallback(handle)).into_future());
        Ok(Self { address, seen, _runtime: runtime })
    }

    pub fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    pub fn connections(&self) -> usize {
        self.seen.lock().connections
    }

    pub fn requests(&self) -> Vec<Pushed> {
        self.seen.lock().requests.clone()
    }

    /// Waits until it has got so many requests, and returns all.
    #[track_caller]
    pub fn until_requests(&self, count: usize) -> Vec<Pushed> {
        wait::until(&format!("the endpoint has {count} requests"), || self.seen.lock().requests.len() >= count);
        self.requests()
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

async fn respond(reply: Reply) -> (StatusCode, HeaderMap) {
    let Some((status, headers)) = reply else { return std::future::pending().await };
    let header = |&(name, value): &(&'static str, &str)| Some((HeaderName::from_static(name), value.parse().ok()?));
    (StatusCode::from_u16(status).unwrap_or_default(), headers.iter().filter_map(header).collect())
}
