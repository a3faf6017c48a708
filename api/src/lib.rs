//! The HTTP server, and the routes that carry records. The crate `tidegate-admin` adds the other routes.
//!
//! Handlers turn requests into calls to [`tidegate_cluster::Gateway`], and results into responses. This crate does not
//! deal with log files or partition leadership.
//!
//! **The status code reports the outcome.** 2xx means that the request was carried out completely. Every other response
//! is a problem (RFC 9457) that says whether a retry can help and whether the request may have changed something.
//!
//! ```text
//!   tidegate_listener ── connection ── middleware ── routes ── tidegate_cluster::Gateway
//!   accepting, TLS       HTTP/1.1,     request id,   one file
//!                        HTTP/2, idle  host, CORS,   for each
//!                        and slow ones problems      resource
//! ```
//!
//! Each module depends only on the modules listed below it.
//!
//! | module | subject |
//! |---|---|
//! | [`routes`] | handlers, each with its entry in the OpenAPI document |
//! | [`middleware`] | processing common to all requests and responses |
//! | [`socket`] | the WebSocket protocol |
//! | [`live`] | live subscriptions: positions, shared encoding, frames |
//! | [`push`] | queues that send their records to an endpoint |
//! | [`search`] | searching all partitions of a topic, in either direction |
//! | [`produce`] | produce code shared by HTTP and WebSocket: submitting, responses, problems, hints |
//! | [`schemas`] | JSON types that routes and frames share |
//! | [`peer`] | requests between nodes: the listener and the transport |
//! | [`connection`] | one HTTP connection: timeouts, `sendfile`, upgrades |
//! | [`response`] | writing responses: JSON, bodies that count in the memory limit, stored batches |
//! | [`records`] | reading and writing records as JSON, as raw values and as events |
//! | [`filter`] | selecting records by key, headers, text and expression |
//! | [`request`] | reading paths, queries and bodies |
//! | [`auth`] | credentials in requests, the permission that each route needs, byte quotas |
//! | [`state`] | the configuration, and the gateway of a request |
//! | [`proxies`] | the client's address behind trusted proxies |
//! | [`mod@operation_list`] | the operations in an OpenAPI document |
//! | [`error`] | problems, and the status of each error code |
//! | [`headers`] | names of headers and media types |

pub mod auth;
pub mod connection;
pub mod error;
mod filter;
pub mod headers;
pub mod live;
mod middleware;
mod operation_list;
pub mod peer;
mod produce;
mod proxies;
pub mod push;
mod query;
pub mod records;
pub mod request;
pub mod response;
pub mod routes;
pub mod schemas;
mod search;
pub mod socket;
pub mod state;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::extract::MatchedPath;
use axum::http::{Method, Uri};
use axum::response::IntoResponse;
use futures_util::future::BoxFuture;
use tidegate_listener::accept::{self, ListenerConfig};
use tidegate_types::ErrorCode;
use tokio::net::TcpListener;
use utoipa_axum::router::OpenApiRouter;

use connection::HttpServer;
use middleware::MiddlewareLayer;
use operation_list::{Endpoint, endpoints};

pub use error::ApiError;
pub use proxies::TrustedProxies;
pub use push::run_pushes;
pub use state::{ApiConfig, ApiState, AuthConfig, RenderMetrics};
pub use tidegate_listener::accept::listen;
pub use tidegate_listener::jwt::{IssuerConfig, IssuerFile, Issuers, ScopeTemplate};
pub use tidegate_listener::tls;

/// The routes that are not on the data path.
#[derive(Default)]
pub struct AdminRoutes {
    /// The routes that appear in the OpenAPI document.
    pub documented: OpenApiRouter<ApiState>,
    /// The web pages, such as the console and the API documentation.
    pub pages: Router<ApiState>,
}

impl fmt::Debug for AdminRoutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminRoutes").finish_non_exhaustive()
    }
}

/// Builds the HTTP server from all routes and the middleware.
fn http_server(state: &ApiState, admin: AdminRoutes) -> HttpServer {
    let (routes, document) = routes::router().merge(admin.documented).split_for_parts();
    let layer = MiddlewareLayer::new(state, &document);
    let mut methods: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for Endpoint { method, path, .. } in endpoints(&document) {
        methods.entry(path.to_owned()).or_default().push(method);
    }
    let methods = Arc::new(methods);
    let router: Router = routes
        .merge(admin.pages)
        .merge(routes::health::defaults_of_load_balancers())
        .fallback(async |state: ApiState, method: Method, uri: Uri| {
            if method == Method::OPTIONS && uri.path() == "*" {
                return routes::health::ask_readiness(state).await.map(IntoResponse::into_response);
            }
            Err(ApiError::new(ErrorCode::RouteNotFound, "there is no such path"))
        })
        .method_not_allowed_fallback(move |path: MatchedPath| {
            let detail = match methods.get(path.as_str()) {
                Some(methods) => format!("this path accepts only {}", methods.join(", ")),
                None => "wrong method; see the Allow header".to_owned(),
            };
            std::future::ready(ApiError::new(ErrorCode::MethodNotAllowed, detail))
        })
        .with_state(state.clone())
        .layer(layer.clone());
    HttpServer::new(router, state.limits())
        .with_tls(state.config().tls.clone())
        .with_shortcut(routes::shortcut::to_records(state.clone(), layer))
}

/// Serves `listener` until `shutdown` completes. Then waits for the open connections to finish their requests and
/// close.
///
/// Connections that are still open after [`ApiConfig::drain_linger`] plus [`ApiConfig::drain_timeout`] are cut off.
///
/// The futures are boxed, so that the caller's crate does not compile the server again
/// (docs/decisions/build-profiles.md).
pub fn serve(
    listener: TcpListener,
    state: ApiState,
    admin: AdminRoutes,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    Box::pin(serve_until(listener, state, admin, shutdown))
}

async fn serve_until(listener: TcpListener, state: ApiState, admin: AdminRoutes, shutdown: BoxFuture<'static, ()>) {
    let server = Arc::new(http_server(&state, admin));
    let config = ListenerConfig {
        connections: state.connection_limit(),
        // With TLS, send no response: the handshake would use the resources that the connection limit protects.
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
