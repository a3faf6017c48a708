//! The JSON types for the settings and the status of a queue's pushes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::push::{custom_headers, origin_of};
use tidegate_cluster::{PushAttempt, PushStatus};
use tidegate_model::queues::{Push, PushFormat, PushHeaders};
use tidegate_types::Timestamp;
use utoipa::ToSchema;

use super::topic_name::read_topic;

/// Five days.
const DISABLE_AFTER_MS_DEFAULT: i64 = 432_000_000;

/// An endpoint to which the queue pushes its records, signed according to Standard Webhooks. An update replaces the
/// whole object, except as described for `headers`. Setting it requires `alter_configs` on the queue.
#[derive(Deserialize, ToSchema)]
#[schema(example = json!({"url": "https://example.com/hooks/orders"}))]
pub(super) struct PushRequest {
    /// An `https` URL with a public address, or any URL whose address is in the cluster's `push.allowed.networks`.
    #[schema(max_length = 2048)]
    url: String,
    /// Maximum number of concurrent requests to the push endpoint.
    #[schema(nullable = false, minimum = 1, maximum = 256, default = 16)]
    concurrency: Option<u32>,
    /// Maximum number of records in one push request.
    #[schema(nullable = false, minimum = 1, maximum = 1_000, default = 1)]
    max_records: Option<u32>,
    /// The timeout for one push request, in ms.
    #[schema(nullable = false, minimum = 100, maximum = 900_000, default = 30_000)]
    timeout_ms: Option<u32>,
    /// The request body: `json` sends the records as JSON, and `raw` sends one record's value unchanged.
    #[schema(value_type = Option<String>, nullable = false, default = "json", pattern = "^(json|raw)$")]
    format: Option<PushFormat>,
    /// Up to 16 headers for each request, such as `Authorization`. The values are never returned. If this field is
    /// omitted, the current headers are kept, unless the URL changes.
    #[schema(nullable = false)]
    headers: Option<BTreeMap<String, String>>,
    /// The queue is paused once the endpoint has accepted no record for this long, in ms. The minimum is 1000, and -1
    /// means never.
    #[schema(nullable = false, minimum = -1, maximum = 2_592_000_000_i64, default = 432_000_000)]
    disable_after_ms: Option<i64>,
    /// A topic that receives one JSON record for each request. It is created if it does not exist, and the caller needs
    /// `write` on it. An empty string means no topic.
    #[schema(nullable = false)]
    attempts_topic: Option<String>,
}

/// The webhook endpoint to which a queue pushes its records.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "url": "https://example.com/hooks/orders", "concurrency": 16, "max_records": 1, "timeout_ms": 30000,
    "format": "json", "header_names": [], "disable_after_ms": 432_000_000, "attempts_topic": ""
}))]
pub(super) struct QueuePush {
    /// The URL of the webhook endpoint. The path can contain a secret, so it is replaced with `…` unless the caller has
    /// `describe_configs` on the queue.
    url: String,
    /// Maximum number of concurrent requests to the push endpoint.
    concurrency: u32,
    /// Maximum number of records in one push request.
    max_records: u32,
    /// The timeout for one push request, in ms.
    timeout_ms: u32,
    /// The body of a push request: `json` sends the records as JSON, and `raw` sends one record's value unchanged.
    #[schema(value_type = String)]
    format: PushFormat,
    /// The names of the custom headers, in lower case.
    header_names: Vec<String>,
    /// The queue is paused once the endpoint has accepted no record for this long, in ms; -1 for never.
    #[schema(minimum = -1, maximum = 2_592_000_000_i64)]
    disable_after_ms: i64,
    /// The topic that receives one record for each request. Empty if there is none.
    attempts_topic: String,
}

/// The status of a queue's webhook deliveries, which only `getQueue` returns. Except for `failing_since`, the status is
/// reset when the queue is changed or its coordinator moves.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"breaker_open": false, "window": 16, "attempts": []}))]
pub(super) struct QueuePushStatus {
    /// Whether the circuit breaker is open: all requests have failed for ten seconds, so the queue sends at most one
    /// retry per second.
    breaker_open: bool,
    /// Since when the endpoint has accepted no record, in ms since 1970-01-01 UTC. Present once all requests have
    /// failed for a minute.
    #[schema(value_type = Option<i64>, nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    failing_since: Option<Timestamp>,
    /// The current limit on concurrent requests to the push endpoint.
    window: u32,
    /// The results of the last 100 push requests, newest first.
    attempts: Vec<PushResult>,
}

/// The result of one request to a queue's push (webhook) endpoint.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"time": 1_763_709_600_000_i64, "id": "5c1e0b7a9d3f2e41-3-1042", "records": 1, "duration_ms": 12, "status": 204}))]
pub(super) struct PushResult {
    /// When the request started, in ms since 1970-01-01 UTC.
    #[schema(value_type = i64, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    time: Timestamp,
    /// The request's `webhook-id` header.
    id: String,
    /// The number of records in the request.
    #[schema(maximum = 1_000)]
    records: usize,
    /// How long the request took, in ms.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    duration_ms: u64,
    /// The HTTP status of the response.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    /// The error, if the push endpoint did not respond.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl From<PushAttempt> for PushResult {
    fn from(PushAttempt { time, id, records, duration_ms, status, error }: PushAttempt) -> Self {
        Self { time, id, records, duration_ms, status, error }
    }
}

impl PushRequest {
    pub(super) const fn keeps_headers(&self) -> bool {
        self.headers.is_none()
    }

    /// Fills in the defaults.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(super) fn into_push(self) -> Result<Push, ApiError> {
        let headers = self.headers.unwrap_or_default().into_iter();
        let headers = PushHeaders(headers.map(|(name, value)| (name.to_ascii_lowercase(), value)).collect());
        custom_headers(&headers).map_err(|detail| ApiError::invalid("/push/headers", "invalid-header", detail))?;

        let out_of_range = |_| {
            let detail = "the value must be from 1000 to 2592000000, or -1 for never";
            ApiError::invalid("/push/disable_after_ms", "out-of-range", detail)
        };
        let disable_after_ms = Some(self.disable_after_ms.unwrap_or(DISABLE_AFTER_MS_DEFAULT)).filter(|it| *it != -1);
        let attempts_topic = self.attempts_topic.filter(|name| !name.is_empty());
        Ok(Push {
            url: self.url,
            concurrency: self.concurrency.unwrap_or(16),
            max_records: self.max_records.unwrap_or(1),
            timeout_ms: self.timeout_ms.unwrap_or(30_000),
            format: self.format.unwrap_or(PushFormat::Json),
            headers,
            disable_after_ms: disable_after_ms.map(u32::try_from).transpose().map_err(out_of_range)?,
            attempts_topic: attempts_topic.map(|name| read_topic("/push/attempts_topic", &name)).transpose()?,
        })
    }
}

impl QueuePush {
    /// Describes an endpoint. Unless the caller `sees_configs`, the URL's path is hidden.
    pub(super) fn new(push: Push, sees_configs: bool) -> Self {
        let Push { url, concurrency, max_records, timeout_ms, format, headers, disable_after_ms, attempts_topic } =
            push;
        let PushHeaders(headers) = headers;
        Self {
            url: if sees_configs { url } else { format!("{}/…", origin_of(&url)) },
            concurrency,
            max_records,
            timeout_ms,
            format,
            header_names: headers.into_keys().collect(),
            disable_after_ms: disable_after_ms.map_or(-1, i64::from),
            attempts_topic: attempts_topic.map(String::from).unwrap_or_default(),
        }
    }
}

impl QueuePushStatus {
    pub(super) fn new(status: PushStatus, failing_since: Option<Timestamp>) -> Self {
        Self {
            breaker_open: status.is_breaker_open,
            failing_since,
            window: status.window,
            attempts: status.attempts.into_iter().map(PushResult::from).collect(),
        }
    }
}
