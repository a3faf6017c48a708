//! Sends HTTP requests to a client's servers and reads the responses.
//!
//! If the client cannot connect, or the node is out of service, the request had no effect and the next server is tried.
//! After any other server failure, the request fails, and the next request starts with another server.
//!
//! The only other retry follows a 401: the request is sent once more if the token source provides a different token.

pub(crate) mod address;
pub(crate) mod backoff;
pub(crate) mod call;
pub mod headers;
pub(crate) mod routing;
pub(crate) mod socket;
pub mod tls;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION, RETRY_AFTER};
use reqwest::{Response, Url};
use tidegate_types::{ErrorCode, SideEffects};

use self::address::{is_encrypted, is_loopback, parse_server};
use self::call::{Call, HttpResponse, RESPONSE_BYTES, ResponseLimit};
use self::headers::RequestHeaders;
use self::tls::Certificates;
use crate::auth::token_source::{Issued, TokenSource};
use crate::error::{Error, Problem, RETRY_AFTER_FIELD};

const METADATA_VERSION: &str = "metadata-version";
/// How long the client remembers the highest `Metadata-Version` that it has seen. Requests carry that version, and a
/// node waits until its own metadata has caught up. The client must eventually forget the version, because if the
/// cluster is replaced by a new one at the same address, the new cluster's metadata might never reach that version.
const VERSION_AGE_MAX: Duration = Duration::from_secs(10);
/// The timeout for a new connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of bytes preallocated for a response on the basis of its `Content-Length`.
const RESERVED_BYTES_MAX: usize = 1 << 20;

/// The client's HTTP layer. Clones share connections, the current server and the metadata version.
#[derive(Debug, Clone)]
pub(crate) struct Transport {
    http: reqwest::Client,
    servers: Vec<Url>,
    /// The index of the server for the next request. The index advances when the current server fails.
    current: Arc<AtomicUsize>,
    timeout: Duration,
    /// The highest `Metadata-Version` seen in a response. It is sent with requests, and a node catches up to that
    /// version before it responds.
    metadata_version: Arc<Mutex<Option<SeenVersion>>>,
    tokens: Option<TokenSource>,
}

#[derive(Debug, Clone, Copy)]
struct SeenVersion {
    version: u64,
    arrived: Instant,
}

/// Returns the settings of an HTTP client for `servers`.
pub(crate) fn http_builder(servers: &[Url], certificates: &Certificates) -> Result<reqwest::ClientBuilder, Error> {
    let http = reqwest::Client::builder()
        .http1_only()
        .tcp_nodelay(true)
        .retry(reqwest::retry::never())
        // A redirect could send headers and records to another server.
        .redirect(reqwest::redirect::Policy::none())
        .tls_backend_preconfigured(tls::config(servers.iter().any(is_encrypted), certificates)?)
        .connect_timeout(CONNECT_TIMEOUT)
        .user_agent(concat!("tidegate-rust/", env!("CARGO_PKG_VERSION")));
    Ok(if servers.iter().all(is_loopback) { http.no_proxy() } else { http })
}

impl Transport {
    /// Creates the HTTP layer for the given server addresses.
    ///
    /// # Errors
    /// [`Error::Address`] for an invalid address, [`Error::Input`] for invalid `certificates`.
    pub(crate) fn new(
        addresses: &[String],
        headers: &RequestHeaders,
        certificates: &Certificates,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let servers = addresses.iter().map(|address| parse_server(address)).collect::<Result<Vec<_>, _>>()?;
        let http = http_builder(&servers, certificates)?.default_headers(headers.map().clone()).timeout(timeout);
        let http = http
            .build()
            .map_err(|error| Error::Input(format!("the HTTP client cannot be created: {}", causes(&error))))?;
        Ok(Self { http, servers, current: Arc::default(), timeout, metadata_version: Arc::default(), tokens: None })
    }

    /// Sets the token source that authenticates all requests.
    pub(crate) fn with_tokens(self, tokens: Option<TokenSource>) -> Self {
        Self { tokens, ..self }
    }

    pub(crate) const fn tokens(&self) -> Option<&TokenSource> {
        self.tokens.as_ref()
    }

    /// Runs `attempt` with the current token. If the token is rejected, runs `attempt` once more with a new token.
    async fn with_token<T, F>(&self, call: &Call, attempt: impl Fn(Option<Arc<Issued>>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let limit = self.timeout_of(call);
        let mut refused: Option<(Arc<Issued>, Error)> = None;
        loop {
            let token = match &self.tokens {
                Some(source) => Some(source.current_within(limit).await?),
                None => None,
            };
            if let Some((_, error)) =
                refused.take_if(|(old, _)| token.as_ref().is_some_and(|token| token.secret == old.secret))
            {
                return Err(error);
            }
            match (attempt(token.clone()).await, self.tokens.as_ref().zip(token)) {
                (Err(error), Some((source, token))) if refused.is_none() && error.is_unauthenticated() => {
                    source.discard(&token);
                    refused = Some((token, error));
                }
                // The second token can also expire during a long poll. A retry with a new token may succeed.
                (Err(Error::Problem(mut problem)), Some(_)) if has_expired(&problem) => {
                    problem.retryable = true;
                    return Err(Error::Problem(problem));
                }
                (result, _) => return result,
            }
        }
    }

    /// Sends `call` and reads the whole response.
    pub(crate) async fn send(&self, call: &Call) -> Result<HttpResponse, Error> {
        let mut others = self.servers.len() - 1;
        loop {
            match self.with_token(call, |token| self.send_once(call, token)).await {
                Err(error) if others > 0 && is_out_of_service(&error) => others -= 1,
                answer => return answer,
            }
        }
    }

    async fn send_once(&self, call: &Call, token: Option<Arc<Issued>>) -> Result<HttpResponse, Error> {
        let (index, response) = self.open(call, token.as_deref()).await?;
        let answer = match response {
            Ok(response) => self.read(call, response).await,
            Err(error) => Err(error),
        };
        if answer.as_ref().is_err_and(is_server_failure) {
            self.skip(index);
        }
        answer
    }

    /// Sends a protocol upgrade request. Returns the upgraded connection and the token that it used.
    pub(crate) async fn upgrade(&self, call: &Call) -> Result<(reqwest::Upgraded, Option<Arc<Issued>>), Error> {
        self.with_token(call, |token| async move { Ok((self.upgrade_once(call, token.as_deref()).await?, token)) })
            .await
    }

    async fn upgrade_once(&self, call: &Call, token: Option<&Issued>) -> Result<reqwest::Upgraded, Error> {
        let (index, response) = self.open(call, token).await?;
        let error = match response {
            Ok(response) if response.status() == 101 => {
                return response.upgrade().await.map_err(|error| self.broken(call, &error));
            }
            Ok(response) => self
                .read(call, response)
                .await
                .map_or_else(|error| error, |answer| answer.unexpected("it is not a protocol upgrade")),
            Err(error) => error,
        };
        if is_server_failure(&error) {
            self.skip(index);
        }
        Err(error)
    }

    /// Sends `call` to `server` only; `None` means any server.
    pub(crate) async fn send_to(&self, server: Option<&Url>, call: &Call) -> Result<HttpResponse, Error> {
        let Some(server) = server else { return self.send(call).await };
        self.with_token(call, |token| self.send_once_to(server, call, true, token)).await
    }

    /// Sends a read request to the follower replica at `server`, without trying other servers.
    pub(crate) async fn send_to_follower(&self, server: &Url, call: &Call) -> Result<HttpResponse, Error> {
        self.with_token(call, |token| self.send_once_to(server, call, false, token)).await
    }

    async fn send_once_to(
        &self,
        server: &Url,
        call: &Call,
        is_direct: bool,
        token: Option<Arc<Issued>>,
    ) -> Result<HttpResponse, Error> {
        let request = self.request(server, call, token.as_deref())?;
        let request = if is_direct { request.header("route", "direct") } else { request };
        let answer = match request.send().await {
            Ok(response) => self.read(call, response).await,
            Err(error) if error.is_connect() => Err(tls::explain(server.as_str(), &error).unwrap_or_else(|| {
                Error::Connect { addresses: server.to_string(), reason: causes(&error.without_url()) }
            })),
            Err(error) => Err(self.broken(call, &error)),
        };
        if answer.as_ref().is_err_and(|error| {
            is_server_failure(error) || matches!(error, Error::Connect { .. } | Error::Certificate { .. })
        }) {
            self.skip_server(Some(server));
        }
        answer
    }

    /// If requests currently go to `server`, switches to the next configured server. With `None`, switches away from
    /// whichever server is in use.
    pub(crate) fn skip_server(&self, server: Option<&Url>) {
        let index = match server {
            None => Some(self.current.load(Ordering::Relaxed)),
            Some(server) => self.servers.iter().position(|known| known == server),
        };
        index.into_iter().for_each(|index| self.skip(index));
    }

    pub(crate) fn timeout_of(&self, call: &Call) -> Duration {
        call.timeout.unwrap_or(self.timeout)
    }

    /// The configured servers.
    pub(crate) fn servers(&self) -> &[Url] {
        &self.servers
    }

    /// Makes later requests use the server after the failed one at `index`. Does nothing if another request has already
    /// switched servers.
    fn skip(&self, index: usize) {
        let next = (index + 1) % self.servers.len();
        let _ = self.current.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    async fn read(&self, call: &Call, response: Response) -> Result<HttpResponse, Error> {
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        let is_success = (200..300).contains(&status);
        if let Some(version) = headers.get(METADATA_VERSION).and_then(|value| value.to_str().ok()?.parse().ok()) {
            let mut known = self.metadata_version();
            *known = known
                .filter(|known| known.version > version)
                .or(Some(SeenVersion { version, arrived: Instant::now() }));
        }
        let limit = if is_success { call.bound } else { ResponseLimit::Bytes(RESPONSE_BYTES) };
        let body = self.read_body(call, response, limit).await?;
        if is_success {
            return Ok(HttpResponse { call: call.describe(), status, headers, body });
        }
        let is_problem =
            headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"application/problem+json"));
        let problem: Option<Problem> = if is_problem { serde_json::from_slice(&body).ok() } else { None };
        let location = headers.get(LOCATION).and_then(|value| value.to_str().ok());
        let mut problem = problem.unwrap_or_else(|| Problem::foreign(status, location));
        problem.status.get_or_insert(status);
        // Honour `Retry-After` only for 429. A 503 always asks for one second, and waiting that long would delay
        // finding a new leader.
        if let Some(seconds) = headers
            .get(RETRY_AFTER)
            .filter(|_| status == 429)
            .and_then(|value| value.to_str().ok()?.parse::<u64>().ok())
        {
            problem.extras.insert(RETRY_AFTER_FIELD.to_owned(), seconds.into());
        }
        Err(Error::Problem(Box::new(problem)))
    }

    /// Reads the body, and fails as soon as it is longer than `limit`.
    async fn read_body(&self, call: &Call, mut response: Response, limit: ResponseLimit) -> Result<Bytes, Error> {
        let announced = usize::try_from(response.content_length().unwrap_or(0)).unwrap_or(usize::MAX);
        let mut body = BytesMut::new();
        while let Some(part) = response.chunk().await.map_err(|error| self.broken(call, &error))? {
            if body.is_empty() {
                body.reserve(announced.min(RESERVED_BYTES_MAX));
            }
            body.extend_from_slice(&part);
            let limit = limit.bytes(&body);
            if body.len() > limit {
                return Err(Error::BadResponse {
                    call: call.describe(),
                    reason: format!("it has more than the {limit} bytes allowed for this request"),
                });
            }
        }
        Ok(body.freeze())
    }

    /// Sends `call` to the first server that accepts a connection, starting with the current one. Returns the index of
    /// the server and the start of its response.
    async fn open(&self, call: &Call, token: Option<&Issued>) -> Result<(usize, Result<Response, Error>), Error> {
        let servers = &self.servers;
        let first = self.current.load(Ordering::Relaxed);
        let mut reason = String::new();
        let mut certificate = None;
        for index in (first..first + servers.len()).map(|n| n % servers.len()) {
            match self.request(&servers[index], call, token)?.send().await {
                Ok(response) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok((index, Ok(response)));
                }
                Err(error) if error.is_connect() => match tls::explain(servers[index].as_str(), &error) {
                    Some(Error::Connect { reason: explained, .. }) => reason = explained,
                    None => reason = innermost(&error),
                    refused => certificate = refused,
                },
                Err(error) => return Ok((index, Err(self.broken(call, &error)))),
            }
        }
        if let Some(refused) = certificate {
            return Err(refused);
        }
        let addresses = servers.iter().map(|url| url.as_str().trim_end_matches('/')).collect::<Vec<_>>().join(", ");
        Err(Error::Connect { addresses, reason })
    }

    fn request(&self, server: &Url, call: &Call, token: Option<&Issued>) -> Result<reqwest::RequestBuilder, Error> {
        address::check(&call.path)?;
        let url = address::locate(server, call.version, &call.path);
        let mut request = self.http.request(call.method.clone(), url);
        if !call.query.is_empty() {
            request = request.query(&call.query);
        }
        if let Some(body) = &call.body {
            request = request.header(CONTENT_TYPE, &body.content_type).body(body.bytes.clone());
        }
        if let Some(SeenVersion { version, .. }) = *self.metadata_version() {
            request = request.header(METADATA_VERSION, version);
        }
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, token.header.clone());
        }
        if let Some(timeout) = call.timeout {
            request = request.timeout(timeout);
        }
        Ok(request)
    }

    fn metadata_version(&self) -> MutexGuard<'_, Option<SeenVersion>> {
        let mut known = self.metadata_version.lock();
        known.take_if(|known| known.arrived.elapsed() > VERSION_AGE_MAX);
        known
    }

    fn broken(&self, call: &Call, error: &reqwest::Error) -> Error {
        if error.is_timeout() {
            Error::Timeout(self.timeout_of(call))
        } else {
            tls::refusal(error).unwrap_or_else(|| Error::Broken(causes(error)))
        }
    }
}

/// Whether the error is a timeout, a broken connection or status 502 to 504, after which another server might succeed.
fn is_server_failure(error: &Error) -> bool {
    match error {
        Error::Timeout(_) | Error::Broken(_) => true,
        Error::Problem(problem) => matches!(problem.status, Some(502..=504)),
        Error::Address { .. }
        | Error::Input(_)
        | Error::Connect { .. }
        | Error::Certificate { .. }
        | Error::BadResponse { .. } => false,
    }
}

fn has_expired(problem: &Problem) -> bool {
    problem.status == Some(401) && problem.extras.get("reason").is_some_and(|reason| reason == "expired")
}

/// Whether the node rejected the request without side effects because it is starting or draining, or because its node
/// lease (the quorum's permission to serve clients) has expired.
fn is_out_of_service(error: &Error) -> bool {
    let code = error.problem().filter(|_| error.side_effects() == SideEffects::None).and_then(Problem::known_code);
    matches!(code, Some(ErrorCode::Starting | ErrorCode::Draining | ErrorCode::NodeLeaseExpired))
}

/// Formats the error with its whole chain of causes.
pub(crate) fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

/// Formats only the root cause. For a failed connection, the wrapping errors add no information.
fn innermost(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use reqwest::Method;

    use super::*;

    /// If no server accepts a connection, the error names all of them and has no side effects.
    #[tokio::test]
    async fn no_server_answers() {
        // A port that is bound without a listener refuses connections, and no other test gets it.
        let bound = tokio::net::TcpSocket::new_v4().unwrap();
        bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let closed = bound.local_addr().unwrap();
        let addresses = [format!("http://{closed}"), format!("http://{closed}/2")];
        let transport =
            Transport::new(&addresses, &RequestHeaders::default(), &Certificates::default(), Duration::from_secs(5))
                .unwrap();
        let error = transport.send(&Call::new(Method::GET, ["topics"])).await.unwrap_err();
        assert!(matches!(&error, Error::Connect { addresses, .. } if addresses.contains("/2")), "{error}");
        assert_eq!(error.side_effects(), SideEffects::None);
    }
}
