//! Simulates a later release of the server for today's clients: a proxy that adds what a release may add without
//! breaking the contract.
//!
//! - Each object of a response has a field that today's contract does not know. The values of records are the users'
//!   own and stay as they are.
//! - Words that clients may compare (`durability`, a config's `source`, a problem's `code`, …) have values that today's
//!   contract does not know.
//! - Each response has one more header.
//!
//! It can also fail as a gateway does. A path may begin with `/later`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{Html, IntoResponse, Response};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::http;

/// The largest request body in these tests.
const BODY_BYTES_MAX: usize = 64 << 20;
/// Fields whose strings may get new values.
const WORDS: [&str; 6] = ["code", "durability", "reason", "side_effects", "source", "state"];

/// What the proxy does besides adding fields.
#[derive(Debug, Clone, Copy)]
pub struct Manner {
    /// Whether words get unknown values.
    pub changes_words: bool,
    /// Of so many responses of the node, one is replaced by a 502 in HTML. 0 is never.
    pub bad_gateway_every: u64,
}

#[derive(Debug)]
struct Shared {
    client: reqwest::Client,
    node: SocketAddr,
    manner: Manner,
    answers: AtomicU64,
}

/// The proxy. It stops when dropped.
#[derive(Debug)]
pub struct Later {
    address: SocketAddr,
    serving: JoinHandle<()>,
    shared: Arc<Shared>,
}

impl Drop for Later {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Later {
    /// Starts a proxy for `node` on a free port. Must be called in a runtime.
    ///
    /// # Errors
    /// There is no free port.
    pub async fn start(node: SocketAddr) -> anyhow::Result<Self> {
        Self::start_as(node, Manner { changes_words: true, bad_gateway_every: 0 }).await
    }

    /// As [`Later::start`].
    ///
    /// # Errors
    /// There is no free port.
    pub async fn start_as(node: SocketAddr, manner: Manner) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let client = http::library().no_proxy().build()?;
        let shared = Arc::new(Shared { client, node, manner, answers: AtomicU64::new(0) });
        let router = Router::new().fallback(answer).with_state(Arc::clone(&shared));
        let serving = tokio::spawn(async move {
            // It runs until the task is dropped.
            let _ = axum::serve(listener, router).await;
        });
        Ok(Self { address, serving, shared })
    }

    /// The proxy's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The responses that it has replaced.
    pub fn bad_gateways(&self) -> u64 {
        self.shared.answers.load(Ordering::Relaxed).checked_div(self.shared.manner.bad_gateway_every).unwrap_or(0)
    }

    /// The proxy's URL without a slash at the end.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

async fn answer(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let answer = forward(&shared, request).await;
    let count = shared.answers.fetch_add(1, Ordering::Relaxed) + 1;
    let failure = match answer {
        Ok(answer) if !count.is_multiple_of(shared.manner.bad_gateway_every) => return answer,
        Ok(_) => String::new(),
        Err(error) => format!("{error:#}"),
    };
    (StatusCode::BAD_GATEWAY, Html(format!("<h1>Bad Gateway</h1>{failure}"))).into_response()
}

async fn forward(Shared { client, node, manner, .. }: &Shared, request: Request) -> anyhow::Result<Response> {
    let (parts, body) = request.into_parts();
    let body = to_bytes(Body::new(body), BODY_BYTES_MAX).await?;
    let target = parts.uri.path_and_query().context("a request without a path")?;
    let mut headers = parts.headers;
    // The node has another address, the body is sent as a whole, and a compressed response could not be changed.
    for name in [HOST, CONTENT_LENGTH, TRANSFER_ENCODING, ACCEPT_ENCODING] {
        headers.remove(name);
    }
    let url = format!("http://{node}{}", target.as_str().trim_start_matches("/later"));
    let given = client.request(parts.method, url).headers(headers).body(body).send().await?;
    let status = given.status();
    let mut headers = given.headers().clone();
    let mut body = given.bytes().await?;
    // The path of a single record returns the record's value.
    let is_value = target.path().rsplit('/').nth(1) == Some("records");
    if is_json(&headers) && !(is_value && status.is_success()) {
        let mut value: Value = serde_json::from_slice(&body)?;
        grow(&mut value, manner.changes_words);
        body = serde_json::to_vec(&value)?.into();
    }
    headers.remove(CONTENT_LENGTH);
    headers.remove(TRANSFER_ENCODING);
    headers.insert("added-later", HeaderValue::from_static("yes"));
    Ok((status, headers, body).into_response())
}

fn is_json(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    content_type.starts_with("application/json") || content_type.starts_with("application/problem+json")
}

fn grow(value: &mut Value, changes_words: bool) {
    let grow = |value: &mut Value| grow(value, changes_words);
    match value {
        Value::Array(items) => items.iter_mut().for_each(grow),
        Value::Object(fields) => {
            for (name, value) in fields.iter_mut().filter(|(name, _)| *name != "value") {
                match value {
                    Value::String(word) if changes_words && WORDS.contains(&name.as_str()) => {
                        word.insert_str(0, "later-")
                    }
                    // A map of configs by name: each config gets a field, and the map gets a config.
                    Value::Object(configs) if name == "config" => {
                        configs.values_mut().for_each(grow);
                        configs.insert("added.later".to_owned(), json!({"value": "1", "source": "later"}));
                    }
                    other => grow(other),
                }
            }
            fields.insert("added_later".to_owned(), json!({"list": [1, null], "text": "of a later release"}));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Everything that may have additions has some, and users' own values are unchanged.
    #[test]
    fn responses_get_additions() {
        let added = json!({"list": [1, null], "text": "of a later release"});
        let mut response = json!({"records": [{"offset": 1, "value": {"state": "mine"}}], "code": "x", "config": {"a": {"value": "2", "source": "topic"}}});
        grow(&mut response, true);
        let config = json!({"a": {"value": "2", "source": "later-topic", "added_later": added}, "added.later": {"value": "1", "source": "later"}});
        let records = json!([{"offset": 1, "value": {"state": "mine"}, "added_later": added}]);
        assert_eq!(response, json!({"records": records, "code": "later-x", "config": config, "added_later": added}));
    }
}
