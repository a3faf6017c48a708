//! The state that all handlers share: the gateway, as soon as the node has started, and the configuration of the API.

use std::convert::Infallible;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use parking_lot::Mutex;
use tidegate_cluster::{Gateway, GroupStats, Limit, LimitKind, QueueOverview};
use tidegate_listener::jwt::Issuers;
use tidegate_listener::tls::Tls;
use tidegate_model::security::CredentialFault;
use tidegate_types::time::SystemClock;
use tidegate_types::{Clock, ErrorCode, Limits};

use crate::error::ApiError;
use crate::proxies::TrustedProxies;

/// A function that renders the Prometheus metrics page. It gets the `Gateway` (`None` during startup), consumer group
/// statistics, and the queues that this node coordinates.
pub type RenderMetrics = Arc<dyn Fn(Option<&Gateway>, &GroupStats, &[QueueOverview]) -> String + Send + Sync>;

/// The HTTP authentication settings of a node that requires credentials.
#[derive(Debug, Clone)]
pub struct AuthConfig {
    /// The name of the cookie that holds a token.
    pub cookie_name: String,
    /// Other sites whose pages may use the credentials that a browser sends automatically: the cookie, `Basic`
    /// authentication and client certificates.
    pub cookie_origins: Vec<String>,
    /// The proxies that are trusted to report their client's address.
    pub trusted_proxies: TrustedProxies,
}

/// Configuration of the API.
#[derive(Clone)]
pub struct ApiConfig {
    /// Limits on clients' requests and resource use.
    pub limits: Limits,
    /// The authentication settings; `None` if authentication is off, so that every caller may do everything.
    pub auth: Option<AuthConfig>,
    /// The identity providers whose JWTs are accepted, if there are any.
    pub issuers: Option<Arc<Issuers>>,
    /// Other origins whose pages may send requests to the node (`https://app.example.com`); `*` allows all. If empty,
    /// CORS is off.
    pub cors_origins: Vec<String>,
    /// The addresses (`host:port`) that clients are told to use.
    pub own_hosts: Vec<String>,
    /// The addresses of the node's other listeners. A queue may not use any of them as its push endpoint.
    pub other_listeners: Vec<String>,
    /// Additional accepted `Host` names: `log.example.com`, `*.example.com` for all its subdomains, or `*` for any
    /// name.
    pub allowed_hosts: Vec<String>,
    /// Whether the listener is bound to a loopback address. If so, a name in the `Host` header is not accepted merely
    /// because it is a private network name, such as a name without a dot.
    pub loopback: bool,
    /// Whether clients reach the node through a loopback address although the listener is bound to another address, as
    /// in a container whose port is published on 127.0.0.1.
    ///
    /// If so, the only private network names that are accepted by default in the `Host` header are those without a dot.
    pub published_on_loopback: bool,
    /// The TLS of the listener; if `None`, it speaks plain HTTP.
    pub tls: Option<Tls>,
    /// Renders `GET /metrics`; if `None`, the page is empty.
    pub metrics: Option<RenderMetrics>,
    /// The files of the web console by their paths, compressed with gzip. If empty, there is no console.
    pub console: &'static [(&'static str, &'static [u8])],
    /// How long a shutdown waits for requests in progress.
    pub drain_timeout: Duration,
    /// How long idle connections stay open after a shutdown has begun, so that a request that is already on its way
    /// gets a response.
    pub drain_linger: Duration,
    /// Wall and monotonic time.
    pub clock: Arc<dyn Clock>,
}

impl Default for ApiConfig {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            auth: None,
            issuers: None,
            cors_origins: Vec::new(),
            own_hosts: Vec::new(),
            other_listeners: Vec::new(),
            allowed_hosts: Vec::new(),
            loopback: true,
            published_on_loopback: false,
            tls: None,
            metrics: None,
            console: &[],
            drain_timeout: Duration::from_secs(30),
            drain_linger: Duration::from_millis(250),
            clock: Arc::new(SystemClock::new()),
        }
    }
}

impl fmt::Debug for ApiConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiConfig")
            .field("limits", &self.limits)
            .field("cors_origins", &self.cors_origins)
            .field("own_hosts", &self.own_hosts)
            .field("allowed_hosts", &self.allowed_hosts)
            .field("loopback", &self.loopback)
            .finish_non_exhaustive()
    }
}

/// The state that all HTTP handlers share, plus the current request's authenticated caller. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ApiState {
    inner: Arc<Inner>,
    caller: Option<Gateway>,
    pub(crate) waiting_bodies: Option<WaitingBodies>,
}

/// Limits how many request bodies on one HTTP/2 connection may wait for memory. Without this limit, their unread bytes
/// could fill the connection's flow-control window and block the bodies that already have memory.
#[derive(Debug, Clone)]
pub(crate) struct WaitingBodies(pub(crate) tidegate_cluster::Limit);

/// Extracts the state together with the request's authenticated caller, which axum's `State` extractor would omit.
impl FromRequestParts<Self> for ApiState {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, state: &Self) -> Result<Self, Infallible> {
        Ok(state.of_request(parts))
    }
}

#[derive(Debug)]
struct Inner {
    config: ApiConfig,
    connections: Limit,
    gateway: OnceLock<Gateway>,
    /// The external condition that startup is waiting for, if any.
    waits_for: Mutex<Option<String>>,
    closing: AtomicBool,
}

impl ApiState {
    /// Creates the state of a starting node. All routes except health, metrics and documentation return 503 `starting`.
    pub fn new(config: ApiConfig) -> Self {
        Self {
            inner: Arc::new(Inner {
                connections: Limit::new(LimitKind::Connections, config.limits.connections).with_metrics(),
                config,
                gateway: OnceLock::new(),
                waits_for: Mutex::default(),
                closing: AtomicBool::new(false),
            }),
            caller: None,
            waiting_bodies: None,
        }
    }

    /// The limit on connections. The node's listeners for other protocols share it.
    pub fn connection_limit(&self) -> Limit {
        self.inner.connections.clone()
    }

    /// Returns the state with the request's authenticated caller attached, if any. Extractors need this because axum
    /// gives them only the shared state.
    pub(crate) fn of_request(&self, parts: &Parts) -> Self {
        Self { waiting_bodies: parts.extensions.get().cloned(), ..parts.extensions.get().unwrap_or(self).clone() }
    }

    /// The state for a request of this caller.
    pub(crate) fn for_caller(self, caller: Option<Gateway>) -> Self {
        Self { caller, ..self }
    }

    /// Marks startup as complete, so that requests are processed. `gateway` must be one that skips permission checks.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn set_gateway(&self, gateway: Gateway) {
        assert!(self.inner.gateway.set(gateway).is_ok(), "the gateway is set once");
    }

    /// Returns the `Gateway` that performs operations with the permissions of the request's caller.
    ///
    /// # Errors
    /// 503 `starting` before [`ApiState::set_gateway`], 503 `draining` during a shutdown, 401 `unauthenticated` without
    /// a caller.
    pub fn gateway(&self) -> Result<&Gateway, ApiError> {
        self.node()?;
        self.gateway_of_admitted()
    }

    /// Like `gateway`, but also succeeds during a shutdown, so that requests that were already accepted can complete.
    ///
    /// # Errors
    /// 503 `starting` before [`ApiState::set_gateway`], 401 `unauthenticated` without a caller.
    pub(crate) fn gateway_of_admitted(&self) -> Result<&Gateway, ApiError> {
        match (&self.caller, self.node_of_admitted()?) {
            (Some(caller), _) => Ok(caller),
            (None, node) if self.inner.config.auth.is_none() => Ok(node),
            (None, _) => Err(CredentialFault::Missing.into()),
        }
    }

    /// Returns the `Gateway` that skips permission checks, for the node's own work such as verifying credentials.
    ///
    /// # Errors
    /// 503 `starting` before [`ApiState::set_gateway`], 503 `draining` during a shutdown.
    pub fn node(&self) -> Result<&Gateway, ApiError> {
        let gateway = self.node_of_admitted()?;
        if gateway.is_draining() {
            return Err(ApiError::new(ErrorCode::Draining, "the node is stopping"));
        }
        Ok(gateway)
    }

    /// Returns the `Gateway` that skips permission checks. Unlike [`ApiState::node`], it also succeeds during shutdown.
    pub(crate) fn node_of_admitted(&self) -> Result<&Gateway, ApiError> {
        self.inner.gateway.get().ok_or_else(|| {
            let reason = self.inner.waits_for.lock();
            let reason = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
            ApiError::new(ErrorCode::Starting, format!("the node has not finished starting{reason}"))
        })
    }

    /// Returns the `Gateway` that skips permission checks; `None` while the node is starting.
    pub fn started(&self) -> Option<&Gateway> {
        self.inner.gateway.get()
    }

    /// Records what startup is waiting for, which is shown in 503 `starting` responses.
    pub fn set_waiting(&self, reason: Option<String>) {
        *self.inner.waits_for.lock() = reason;
    }

    /// Limits on clients' requests and resource use.
    pub fn limits(&self) -> &Limits {
        &self.inner.config.limits
    }

    pub fn config(&self) -> &ApiConfig {
        &self.inner.config
    }

    /// Makes every later response close its connection.
    pub(crate) fn close_connections(&self) {
        self.inner.closing.store(true, Ordering::Relaxed);
    }

    /// Whether responses close their connections.
    pub(crate) fn is_closing(&self) -> bool {
        self.inner.closing.load(Ordering::Relaxed)
    }
}
