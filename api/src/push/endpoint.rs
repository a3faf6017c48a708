//! Sends HTTP requests to a push endpoint, and checks the endpoint's IP address for every new connection.

use std::error::Error;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, HeaderName};
use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use rustls::ClientConfig;
use tidegate_cluster::{Gateway, Limit, LimitKind, PushAttempt};
use tidegate_listener::lookup::lookup_host;
use tidegate_listener::tls::outgoing;
use tidegate_model::queues::{Push, SigningKey};
use tidegate_model::tasks::run_blocking;
use tidegate_types::Timestamp;
use tidegate_types::cluster_config;
use tokio::time::{Instant, timeout};

use super::address::{Allowed, Denied, destination};
use super::flow::ResponseKind;
use super::message::{Message, custom_headers};
use crate::state::ApiState;

const URL_BYTES_MAX: usize = 2_048;
/// How much of a response body is read so that the connection can be reused.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// An idle connection is closed after this time.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY: HeaderName = HeaderName::from_static("tidegate-retry");

/// Decides which IP addresses a push URL's host may resolve to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AddressGuard {
    url: Url,
    allowed: Allowed,
    /// The cluster's own hosts that listen on the push URL's port. Pushing to them is forbidden.
    listeners: Vec<String>,
    lookups: Limit,
}

impl AddressGuard {
    /// Creates the IP address check for a push URL, from the cluster's current configs and nodes. DNS lookups count
    /// against `caller`'s limit.
    ///
    /// # Errors
    /// A message that says why the URL is invalid.
    pub(super) fn new(state: &ApiState, caller: &Gateway, url: &str) -> Result<Self, String> {
        let url = Some(url).filter(|url| url.len() <= URL_BYTES_MAX).ok_or("it has more than 2048 bytes")?;
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err("it must begin with https:// or http://".to_owned());
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err("it must not contain a user or a password; the signature authenticates the sender".to_owned());
        }

        let config = state.config();
        let image = caller.metadata().image;
        let mut addresses = [config.own_hosts.as_slice(), &config.other_listeners].concat();
        for node in image.nodes.values() {
            let kafka = node.kafka_address.as_ref().map(ToString::to_string);
            addresses
                .extend([Some(node.client_address.clone()), node.peer_address.clone(), kafka].into_iter().flatten());
        }
        let listeners = addresses.iter().filter_map(|address| {
            let own = Url::parse(&if address.contains("://") { address.clone() } else { format!("http://{address}") })
                .ok()?;
            (own.port_or_known_default() == url.port_or_known_default()).then(|| host_of(&own).to_owned())
        });

        let networks = cluster_config::push_networks(image.config.as_ref());
        let allowed = Allowed { networks, loopback: config.loopback && config.auth.is_none() };
        Ok(Self { listeners: listeners.collect(), url, allowed, lookups: caller.limit(LimitKind::Lookups).clone() })
    }

    /// Resolves the push URL's host, and returns the addresses that pushes are allowed to reach.
    ///
    /// # Errors
    /// [`Denied`] if none of the host's addresses is allowed, or the reason why a DNS lookup failed.
    pub(super) async fn addresses(&self) -> Result<Vec<SocketAddr>, Box<dyn Error + Send + Sync>> {
        let mut own = Vec::new();
        for host in &self.listeners {
            // A name that does not resolve cannot be a listener, but a name whose lookup times out might be.
            let found = timeout(LOOKUP_TIMEOUT, lookup_host(host, &self.lookups)).await;
            let found = found.map_err(|_| "the addresses of the cluster's own nodes were not resolved in time")?;
            own.extend(found.into_iter().flatten().map(|address| destination(address.ip())));
        }

        let mut refusal = Denied::Never;
        let mut found = lookup_host(host_of(&self.url), &self.lookups).await?;
        found.retain(|address| self.check(address.ip(), &own).map_err(|denied| refusal = denied).is_ok());
        if found.is_empty() { Err(refusal.into()) } else { Ok(found) }
    }

    /// Checks that a queue may send webhook requests to `address`. The address must be allowed by the configuration,
    /// and must not be one of the cluster's own listeners. Every address of this machine counts as the node's own,
    /// because the node may listen on all of them.
    fn check(&self, address: IpAddr, own: &[IpAddr]) -> Result<(), Denied> {
        self.allowed.check(address, self.url.scheme() == "https")?;
        let address = destination(address);
        let is_own = own.contains(&address) || (!self.listeners.is_empty() && UdpSocket::bind((address, 0)).is_ok());
        if is_own { Err(Denied::OwnListener) } else { Ok(()) }
    }
}

/// The HTTP client calls this for each new connection to a host name.
impl Resolve for AddressGuard {
    fn resolve(&self, _: Name) -> Resolving {
        let guard = self.clone();
        Box::pin(async move { Ok(Box::new(guard.addresses().await?.into_iter()) as Addrs) })
    }
}

fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// The scheme, the host and the port of a URL.
pub fn origin_of(url: &str) -> String {
    Url::parse(url).map(|url| url.origin().ascii_serialization()).unwrap_or_default()
}

/// The HTTP endpoint to which a queue pushes records, with the check of its IP addresses. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    pub(super) guard: Arc<AddressGuard>,
    tls: Arc<ClientConfig>,
    timeout: Duration,
    headers: Arc<HeaderMap>,
}

/// An HTTP client that sends one request at a time, and therefore needs only one socket.
#[derive(Debug)]
pub(super) struct HttpClient {
    /// The IP address rules under which this client was created. The client is replaced when they change.
    guard: Arc<AddressGuard>,
    http: reqwest::Client,
}

impl Endpoint {
    /// Prepares a queue's push endpoint for sending, including its TLS configuration.
    ///
    /// # Errors
    /// A message that says why no request can be sent to the endpoint.
    pub(super) async fn new(guard: AddressGuard, push: &Push) -> Result<Self, String> {
        // The HTTP client does not resolve a literal IP address, so the guard must be called explicitly.
        if host_of(&guard.url).parse::<IpAddr>().is_ok() {
            guard.addresses().await.map_err(|denied| denied.to_string())?;
        }

        let is_https = guard.url.scheme() == "https";
        let tls = run_blocking(move || outgoing(None, is_https)).await;
        let tls = tls.map_err(|error| error.to_string())?.map_err(|error| format!("TLS cannot be set up: {error}"))?;
        Ok(Self {
            guard: Arc::new(guard),
            tls: Arc::new(tls),
            timeout: Duration::from_millis(push.timeout_ms.into()),
            headers: Arc::new(custom_headers(&push.headers)?),
        })
    }

    /// Reuses the HTTP client `earlier` if it was created under the current IP address rules, or else creates one.
    fn client(&self, earlier: Option<HttpClient>) -> reqwest::Result<HttpClient> {
        if let Some(client) = earlier.filter(|client| Arc::ptr_eq(&client.guard, &self.guard)) {
            return Ok(client);
        }

        let http = reqwest::Client::builder()
            .http1_only()
            .no_proxy()
            .redirect(Policy::none())
            .dns_resolver(Arc::clone(&self.guard))
            .tls_backend_preconfigured(ClientConfig::clone(&self.tls))
            .connect_timeout(CONNECT_TIMEOUT.min(self.timeout / 2))
            .timeout(self.timeout)
            .pool_max_idle_per_host(1)
            .user_agent(concat!("tidegate/", env!("CARGO_PKG_VERSION")));
        Ok(HttpClient { guard: Arc::clone(&self.guard), http: http.build()? })
    }

    /// Sends one webhook request to the endpoint, without retrying.
    pub(super) async fn send(
        &self,
        client: &mut Option<HttpClient>,
        node: &Gateway,
        message: Message,
        keys: &[SigningKey],
    ) -> (ResponseKind, PushAttempt) {
        let time = node.now();
        let begun = Instant::now();
        let mut headers = message.signed_headers(keys, time);
        headers.extend(HeaderMap::clone(&self.headers));
        let sent = async {
            let usable = self.client(client.take())?;
            client.insert(usable).http.post(self.guard.url.clone()).headers(headers).body(message.body).send().await
        };

        let (answer, status, error) = match sent.await {
            Ok(mut response) => {
                let status = response.status().as_u16();
                let wants_no_retry = response.headers().get(RETRY).is_some_and(|value| value == "never");
                let answer = ResponseKind::of(status, retry_after(response.headers(), node.now()), wants_no_retry);

                let mut read = 0;
                while read < RESPONSE_BYTES_MAX
                    && let Ok(Some(chunk)) = response.chunk().await
                {
                    read += chunk.len();
                }
                (answer, Some(status), None)
            }
            Err(error) => (
                if error.is_connect() { ResponseKind::Unreachable } else { ResponseKind::Failed { retry_after: None } },
                None,
                Some(reason(&error)),
            ),
        };
        let duration_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        (answer, PushAttempt { time, id: message.id, records: message.records, duration_ms, status, error })
    }
}

/// Describes a failed request by its root cause, because the top-level error includes the URL, which may hold a secret.
fn reason(error: &reqwest::Error) -> String {
    match std::iter::successors(error.source(), |cause| (*cause).source()).last() {
        _ if error.is_timeout() => "no response in time".to_owned(),
        cause => cause.map_or_else(|| "the request has failed".to_owned(), ToString::to_string),
    }
}

/// Parses `Retry-After`, which is in seconds or is a date (RFC 9110, section 10.2.3).
fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let now = UNIX_EPOCH + Duration::from_millis(now.millis().try_into().ok()?);
    let until = || Some(httpdate::parse_http_date(text).ok()?.duration_since(now).unwrap_or_default());
    text.parse().ok().map(Duration::from_secs).or_else(until)
}
