//! Simulates a later release of the server for today's clients: a proxy that adds what a release may add without
//! breaking the contract.
//!
//! - Each object of an answer has a field that today's contract does not know. The values of records are the users' own
//!   and stay as they are.
//! - Words that clients may compare (`durability`, a config's `source`, a problem's `code`, …) have values that today's
//!   contract does not know.
//! - Each answer has one more header.

use std::net::SocketAddr;

use anyhow::Context;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HOST, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::http;

/// The largest request body in these tests.
const BODY_BYTES_MAX: usize = 64 << 20;
/// Fields whose strings may get new values.
const WORDS: [&str; 6] = ["code", "durability", "reason", "side_effects", "source", "state"];

/// The proxy. It stops when dropped.
#[derive(Debug)]
pub struct Later {
    address: SocketAddr,
    serving: JoinHandle<()>,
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
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let client = http::library().no_proxy().build()?;
        let router = Router::new().fallback(answer).with_state((client, node));
        let serving = tokio::spawn(async move {
            // It runs until the task is dropped.
            let _ = axum::serve(listener, router).await;
        });
        Ok(Self { address, serving })
    }

    /// The proxy's URL without a slash at the end.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

async fn answer(State((client, node)): State<(reqwest::Client, SocketAddr)>, request: Request) -> Response {
    let answer = forward(&client, node, request).await;
    answer.unwrap_or_else(|error| (StatusCode::BAD_GATEWAY, format!("{error:#}")).into_response())
}

async fn forward(client: &reqwest::Client, node: SocketAddr, request: Request) -> anyhow::Result<Response> {
    let (parts, body) = request.into_parts();
    let body = to_bytes(Body::new(body), BODY_BYTES_MAX).await?;
    let target = parts.uri.path_and_query().context("a request without a path")?;
    let mut headers = parts.headers;
    // The node has another address, the body is sent as a whole, and a compressed response could not be changed.
    for name in [HOST, CONTENT_LENGTH, TRANSFER_ENCODING, ACCEPT_ENCODING] {
        headers.remove(name);
    }
    let given =
        client.request(parts.method, format!("http://{node}{target}")).headers(headers).body(body).send().await?;
    let status = given.status();
    let mut headers = given.headers().clone();
    let mut body = given.bytes().await?;
    // The path of a single record returns the record's value.
    let is_value = target.path().rsplit('/').nth(1) == Some("records");
    if is_json(&headers) && !(is_value && status.is_success()) {
        let mut value: Value = serde_json::from_slice(&body)?;
        grow(&mut value);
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

fn grow(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(grow),
        Value::Object(fields) => {
            for (name, value) in fields.iter_mut().filter(|(name, _)| *name != "value") {
                match value {
                    Value::String(word) if WORDS.contains(&name.as_str()) => word.insert_str(0, "later-"),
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
        let mut answer = json!({"records": [{"offset": 1, "value": {"state": "mine"}}], "code": "x", "config": {"a": {"value": "2", "source": "topic"}}});
        grow(&mut answer);
        let config = json!({"a": {"value": "2", "source": "later-topic", "added_later": added}, "added.later": {"value": "1", "source": "later"}});
        let records = json!([{"offset": 1, "value": {"state": "mine"}, "added_later": added}]);
        assert_eq!(answer, json!({"records": records, "code": "later-x", "config": config, "added_later": added}));
    }
}
