//! Counts requests by OpenAPI operation and status, and measures their latency. Requests that match no operation count
//! as `unmatched`, so clients cannot create new label values.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::{Method, StatusCode};
use metrics::{Counter, Histogram};

use crate::operation_list::{Endpoint, endpoints};

const UNMATCHED: &str = "unmatched";
const UNDOCUMENTED: &str = "docs";

/// The HTTP statuses that have their own metric series. All others are counted as `other`.
const STATUSES: [u16; 29] = [
    200, 201, 202, 204, 304, 308, 400, 401, 403, 404, 405, 406, 408, 409, 410, 412, 413, 414, 415, 416, 421, 422, 429,
    431, 500, 501, 503, 504, 101,
];

/// The HTTP statuses on which alerts are based. Their metric series are exported as 0 from the start, because
/// Prometheus would miss the first failure if a series first appeared with the value 1.
const FAILURES: [u16; 3] = [500, 503, 504];

/// The metrics of all operations.
#[derive(Debug)]
pub(super) struct RequestMetrics {
    /// Each operation's metrics, keyed by path template (`/v1/topics/{topic}`) and then by HTTP method.
    operations: HashMap<String, Vec<(Method, OperationMetrics)>>,
    unmatched: OperationMetrics,
    undocumented: OperationMetrics,
}

impl RequestMetrics {
    pub(super) fn new(document: &utoipa::openapi::OpenApi) -> Self {
        let mut operations: HashMap<String, Vec<(Method, OperationMetrics)>> = HashMap::new();
        for Endpoint { method, path, operation } in endpoints(document) {
            let name = operation.operation_id.clone().unwrap_or_else(|| UNDOCUMENTED.to_owned());
            let method = Method::from_bytes(method.as_bytes()).unwrap_or(Method::GET);
            let metrics = OperationMetrics::new(name);
            let documented = operation.responses.responses.keys().filter_map(|status| status.parse().ok());
            metrics.begin(documented.filter(|status| (200..300).contains(status)).chain(FAILURES));
            operations.entry(path.to_owned()).or_default().push((method, metrics));
        }
        Self {
            operations,
            unmatched: OperationMetrics::new(UNMATCHED.to_owned()),
            undocumented: OperationMetrics::new(UNDOCUMENTED.to_owned()),
        }
    }

    /// The metrics of the operation with this path template; `None` is a request without a route.
    pub(super) fn operation(&self, method: &Method, path: Option<&str>) -> OperationMetrics {
        let Some(path) = path else {
            return self.unmatched.clone();
        };
        let Some(operations) = self.operations.get(path.trim_end_matches('/')) else {
            return self.undocumented.clone();
        };
        let method = if method == Method::HEAD { &Method::GET } else { method };
        operations.iter().find(|(known, _)| known == method).map_or(&self.unmatched, |(_, metrics)| metrics).clone()
    }
}

/// The metrics of one operation. Clones share them.
#[derive(Clone)]
pub(super) struct OperationMetrics {
    inner: Arc<Inner>,
}

struct Inner {
    api: String,
    seconds: Histogram,
    /// One counter for each of [`STATUSES`], then `other`. They are cached because a lookup costs more than counting.
    counters: [OnceLock<Counter>; STATUSES.len() + 1],
}

impl OperationMetrics {
    fn new(api: String) -> Self {
        let seconds = metrics::histogram!("tidegate_request_seconds", "api" => api.clone());
        Self { inner: Arc::new(Inner { api, seconds, counters: [const { OnceLock::new() }; STATUSES.len() + 1] }) }
    }

    /// Registers the counters for these HTTP statuses, so that they are exported as 0 before their first use.
    fn begin(&self, statuses: impl Iterator<Item = u16>) {
        for status in statuses {
            self.counter(status).increment(0);
        }
    }

    fn counter(&self, status: u16) -> &Counter {
        let Inner { api, counters, .. } = self.inner.as_ref();
        let known = STATUSES.iter().position(|known| *known == status);
        let code = || known.map_or("other".to_owned(), |at| STATUSES[at].to_string());
        counters[known.unwrap_or(STATUSES.len())]
            .get_or_init(|| metrics::counter!("tidegate_requests_total", "api" => api.clone(), "code" => code()))
    }

    /// The operation's name in the OpenAPI document.
    pub(super) fn api(&self) -> &str {
        &self.inner.api
    }

    /// Counts one response. `latency` excludes the time in which the node waited for new records or for the client.
    pub(super) fn count(&self, status: StatusCode, latency: Duration) {
        self.inner.seconds.record(latency);
        self.counter(status.as_u16()).increment(1);
    }
}

impl fmt::Debug for OperationMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.inner.api)
    }
}
