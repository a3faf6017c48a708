//! CORS, which controls the web origins that may send requests to the node. It is off unless origins are configured.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::Response;

const REQUEST_PRIVATE_NETWORK: HeaderName = HeaderName::from_static("access-control-request-private-network");
const ALLOW_PRIVATE_NETWORK: HeaderName = HeaderName::from_static("access-control-allow-private-network");

const METHODS: &str = "GET, HEAD, POST, PUT, PATCH, DELETE";
const ALLOWED_HEADERS: &str = "authorization, content-type, content-encoding, idempotency-key, if-match, if-none-match, last-event-id, \
    metadata-version, prefer, producer-epoch, producer-id, producer-seq, record-key, record-key-base64, record-partition, \
    record-timestamp, request-id, route, stream-closed, stream-expires-at, stream-seq, stream-ttl, traceparent";
/// Prefixes of request headers that CORS allows. Clients choose the rest of the name, as in `Record-Header-Unit`.
const ALLOWED_PREFIXES: [&str; 2] = ["record-header-", "ce-"];
const EXPOSED_HEADERS: &str = "next-offset, high-watermark, last-stable-offset, log-start-offset, caught-up, \
    leader-epoch, preferred-replica, etag, location, retry-after, ratelimit, \
    ratelimit-policy, producer-duplicate, producer-epoch, producer-expected-seq, producer-next-seq, producer-received-seq, \
    idempotency-replayed, idempotency-window, record-key, record-key-base64, record-key-omitted, \
    record-timestamp, record-tombstone, record-event-omitted, \
    receipt, delivery, record-id, record-topic, record-partition, record-offset, key-end, producer-seq, \
    stream-closed, stream-cursor, stream-expires-at, stream-next-offset, stream-sse-data-encoding, stream-ttl, \
    stream-up-to-date, \
    preference-applied, metadata-version, request-id, ce-id, ce-source, ce-specversion, ce-type, ce-time, ce-subject, ce-dataschema";
const MAX_AGE_SECONDS: &str = "7200";

/// The web origins that may send cross-origin requests to the node.
#[derive(Debug)]
pub(super) struct Cors {
    origins: Vec<String>,
    /// Whether every origin is allowed.
    is_any_allowed: bool,
}

impl Cors {
    pub(super) fn new(origins: &[String]) -> Self {
        let origins: Vec<String> =
            origins.iter().map(|origin| origin.trim_end_matches('/').to_ascii_lowercase()).collect();
        Self { is_any_allowed: origins.iter().any(|origin| origin == "*"), origins }
    }

    pub(super) fn is_on(&self) -> bool {
        !self.origins.is_empty()
    }

    /// Returns the request's `Origin` if the CORS configuration allows it.
    pub(super) fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        if !self.is_on() {
            return None;
        }
        let origin = headers.get(ORIGIN)?;
        let text = origin.to_str().ok()?;
        let allowed = self.is_any_allowed || self.origins.iter().any(|known| known.eq_ignore_ascii_case(text));
        allowed.then(|| origin.clone())
    }

    /// The response to a preflight request of a configured origin; `None` for all other requests.
    pub(super) fn preflight(&self, request: &Request) -> Option<Response> {
        let headers = request.headers();
        if request.method() != Method::OPTIONS || !headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
            return None;
        }
        self.allowed_origin(headers)?;
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let answer = response.headers_mut();
        answer.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
        answer.insert(ACCESS_CONTROL_ALLOW_HEADERS, allowed_headers(headers));
        answer.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(MAX_AGE_SECONDS));
        answer.insert(VARY, HeaderValue::from_static("access-control-request-method, access-control-request-headers"));
        if headers.contains_key(REQUEST_PRIVATE_NETWORK) {
            answer.insert(ALLOW_PRIVATE_NETWORK, HeaderValue::from_static("true"));
        }
        Some(response)
    }
}

/// Builds `Access-Control-Allow-Headers`: the fixed list, plus the record headers that the preflight asks for.
fn allowed_headers(headers: &HeaderMap) -> HeaderValue {
    let fixed = HeaderValue::from_static(ALLOWED_HEADERS);
    let Some(asked) = headers.get(ACCESS_CONTROL_REQUEST_HEADERS).and_then(|value| value.to_str().ok()) else {
        return fixed;
    };
    let mut all = ALLOWED_HEADERS.to_owned();
    for name in asked.split(',').map(|name| name.trim().to_ascii_lowercase()).filter(|name| is_chosen(name)) {
        all.push_str(", ");
        all.push_str(&name);
    }
    HeaderValue::try_from(all).unwrap_or(fixed)
}

fn is_chosen(name: &str) -> bool {
    ALLOWED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Allows pages of `origin` to read the response.
pub(super) fn allow_reading(headers: &mut HeaderMap, origin: &HeaderValue) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED_HEADERS));
}
