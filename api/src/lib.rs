//! The HTTP API.
//!
//! Handlers turn requests into calls of [`tidegate_cluster::Gateway`], and results into responses. This crate knows no
//! files and no leaders.
//!
//! **The status is the outcome.** 2xx means that the request was carried out completely. Every other response is a
//! problem that says whether repeating the request can help and whether it may have changed something.
//!
//! ```text
//!   tidegate_listener ── connection ── middleware ── routes ── tidegate_cluster::Gateway
//!   accepting, TLS       HTTP/1.1,     request id,   one file
//!                        HTTP/2, idle  host, CORS,   for each
//!                        and slow ones problems      resource
//! ```
//!
//! Each module uses only those below it.
//!
//! | module | subject |
//! |---|---|
//! | [`openapi`] | the OpenAPI document, generated from the routes |
//! | [`routes`] | handlers, each with its entry in that document |
//! | [`middleware`] | what applies to every request and response |
//! | [`socket`] | the WebSocket protocol |
//! | [`live`] | following logs: positions, shared encoding, frames |
//! | [`push`] | queues that send their records to an endpoint |
//! | [`search`] | searching all partitions of a topic, in either direction |
//! | [`produce`] | what produces over HTTP and on a socket share: submitting, responses, problems, hints |
//! | [`schemas`] | JSON types that routes and frames share |
//! | [`peer`] | calls between nodes: their listener and their transport |
//! | [`connection`] | one HTTP connection: time limits, files among its bytes, upgrades |
//! | [`response`] | writing responses: JSON, bodies that count in the memory limit, stored batches |
//! | [`records`] | reading and writing records as JSON, as raw values and as events |
//! | [`filter`] | selecting records by key, headers, text and expression |
//! | [`request`] | reading paths, queries and bodies |
//! | [`auth`] | credentials in requests, the right that each route needs, quotas of bodies |
//! | [`state`] | the configuration, and the gateway of a request |
//! | [`proxies`] | the client's address behind trusted proxies |
//! | [`mod@operation_list`] | the list of a document's operations |
//! | [`error`] | problems, and the status of each error code |
//! | [`headers`] | names of headers and media types |

mod auth;
pub mod connection;
pub mod error;
mod filter;
mod headers;
mod live;
mod middleware;
pub mod openapi;
mod operation_list;
pub mod peer;
mod produce;
mod proxies;
mod push;
mod records;
pub mod request;
mod response;
mod routes;
mod schemas;
mod search;
mod socket;
pub mod state;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::MatchedPath;
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, Uri};
use axum::response::IntoResponse;
use futures_util::future::BoxFuture;
use tidegate_listener::accept::{self, ListenerConfig};
use tidegate_types::ErrorCode;
use tokio::net::TcpListener;

use connection::HttpServer;
use middleware::MiddlewareLayer;
use operation_list::{Endpoint, endpoints};

pub use error::ApiError;
pub use proxies::TrustedProxies;
pub use push::run_pushes;
pub use state::{ApiConfig, ApiState, AuthConfig, RenderMetrics};
pub use tidegate_listener::accept::listen;
pub use tidegate_listener::jwt::{IssuerConfig, IssuerFile, Issuers};
pub use tidegate_listener::tls;

/// The server of all routes, with the middleware around them.
fn http_server(state: &ApiState) -> HttpServer {
    let (routes, document) = openapi::routes().split_for_parts();
    let layer = MiddlewareLayer::new(state, &document);
    let mut methods: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for Endpoint { method, path, .. } in endpoints(&document) {
        methods.entry(path.to_owned()).or_default().push(method);
    }
    let methods = Arc::new(methods);
    let router: Router = routes
        .merge(routes::node::docs::pages(openapi::page_document_json))
        .merge(routes::node::console::pages())
        .route(
            "/asyncapi.json",
            axum::routing::get(async || ([(CONTENT_TYPE, "application/json")], openapi::async_api_json())),
        )
        .merge(routes::node::health::defaults_of_load_balancers())
        .fallback(async |state: ApiState, method: Method, uri: Uri| {
            if method == Method::OPTIONS && uri.path() == "*" {
                return routes::node::health::ask_readiness(state).await.map(IntoResponse::into_response);
            }
            Err(ApiError::new(ErrorCode::RouteNotFound, "there is no such path"))
        })
        .method_not_allowed_fallback(move |path: MatchedPath| {
            let detail = match methods.get(path.as_str()) {
                Some(methods) => format!("the path takes {}", methods.join(", ")),
                None => "the path takes other methods: see Allow".to_owned(),
            };
            std::future::ready(ApiError::new(ErrorCode::MethodNotAllowed, detail))
        })
        .with_state(state.clone())
        .layer(layer.clone());
    HttpServer::new(router, state.limits())
        .with_tls(state.config().tls.clone())
        .with_shortcut(routes::shortcut::to_produces(state.clone(), layer))
}

/// Serves `listener` until `shutdown` completes. Returns when every request in progress has its response, or after
/// [`ApiConfig::drain_linger`] and [`ApiConfig::drain_timeout`], when the other connections are cut off.
///
/// The futures are boxed, so that the caller's crate does not compile the server again
/// (docs/decisions/build-profiles.md).
pub fn serve(listener: TcpListener, state: ApiState, shutdown: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
    Box::pin(serve_until(listener, state, shutdown))
}

async fn serve_until(listener: TcpListener, state: ApiState, shutdown: BoxFuture<'static, ()>) {
    let server = Arc::new(http_server(&state));
    let config = ListenerConfig {
        connections: state.connection_limit(),
        // A handshake would cost what the limit is meant to save.
        refusal: if state.config().tls.is_some() { None } else { Some(connection::refusal) },
        open: metrics::gauge!("tidegate_connections"),
        refused: metrics::counter!("tidegate_connections_refused_total"),
        linger: state.config().drain_linger,
        drain_timeout: state.config().drain_timeout,
    };
    let shutdown = async {
        shutdown.await;
        state.close_connections();
    };
    accept::run(listener, &config, shutdown, |stream, guard| {
        let server = Arc::clone(&server);
        async move { server.serve(stream, guard).await }
    })
    .await;
}
