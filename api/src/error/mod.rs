//! Error responses. Every failed request returns a problem, which is a JSON error body as defined by RFC 9457.
//!
//! Handlers return an [`ApiError`]. The middleware writes the body, because the body includes the request's id and
//! path.

mod cluster;
mod kafka_rest;
mod status;

use std::fmt::Display;

use axum::http::header::{ACCEPT_ENCODING, CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::{Map, Value, json};
use tidegate_model::error::Violation;
use tidegate_types::{ErrorCode, SideEffects};

pub use status::status_of;

use crate::headers::PROBLEM_JSON;

/// The `type` URI in an error response (RFC 9457) is this prefix followed by the error code.
const TYPE_PREFIX: &str = "https://tidegate.dev/problems/";

/// The reason why a request failed.
#[derive(Debug, Clone)]
pub struct ApiError(Box<ProblemFields>);

#[derive(Debug, Clone)]
struct ProblemFields {
    code: ErrorCode,
    detail: String,
    extras: Map<String, Value>,
    headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether the request may have changed something. This usually follows from the error code.
    side_effects: SideEffects,
    /// Details for the log only, such as paths and messages of the operating system.
    inner: Option<String>,
}

impl ApiError {
    /// Creates an error. `detail` is the message for the client, and should quote only short parts of the request.
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        let extras = Map::new();
        let headers = Vec::new();
        let side_effects = code.side_effects();
        Self(Box::new(ProblemFields { code, detail: detail.into(), extras, headers, side_effects, inner: None }))
    }

    /// Creates an error for a failure inside the server. The client gets the general description of `code`; the log
    /// gets `inner` with the request's id.
    pub fn fault(code: ErrorCode, inner: impl Display) -> Self {
        Self::new(code, code.description()).logging(inner)
    }

    /// 400 `malformed-body`.
    pub fn malformed_body(detail: impl Into<String>) -> Self {
        Self::new(ErrorCode::MalformedBody, detail)
    }

    /// 400 `malformed-header` with the header's name.
    pub fn malformed_header(name: &str, detail: impl Display) -> Self {
        Self::new(ErrorCode::MalformedHeader, format!("header '{name}': {detail}")).with("header", name)
    }

    /// 400 `malformed-parameter` with the parameter's name.
    pub fn malformed_parameter(name: &str, detail: impl Display) -> Self {
        Self::new(ErrorCode::MalformedParameter, format!("query parameter '{name}': {detail}")).with("parameter", name)
    }

    /// 422 `validation-failed` with one violation.
    pub fn invalid(pointer: impl Into<String>, rule: &'static str, detail: impl Into<String>) -> Self {
        Self::violations(&[Violation { pointer: pointer.into(), code: rule, detail: detail.into() }])
    }

    /// 422 `validation-failed` with a list of violations.
    pub fn violations(violations: &[Violation]) -> Self {
        let detail = violations.first().map_or("the request is invalid", |v| v.detail.as_str());
        let errors: Vec<Value> =
            violations.iter().map(|v| json!({"pointer": v.pointer, "code": v.code, "detail": v.detail})).collect();
        Self::new(ErrorCode::ValidationFailed, detail).with("errors", errors)
    }

    /// 404 `topic-not-found`.
    pub fn topic_not_found(name: &str) -> Self {
        Self::new(ErrorCode::TopicNotFound, "there is no such topic").with("topic", name)
    }

    /// Adds a field to the JSON error body. The standard fields, such as `code`, cannot be replaced.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.0.extras.insert(field.to_owned(), value.into());
        self
    }

    /// Adds a field to the body if there is a value.
    #[must_use]
    pub fn with_some(self, field: &str, value: Option<impl Into<Value>>) -> Self {
        match value {
            Some(value) => self.with(field, value),
            None => self,
        }
    }

    /// Prefixes the error's JSON pointer with `parent`. Used when the value at `parent` was parsed separately from the
    /// rest of the request body.
    #[must_use]
    pub(crate) fn within(mut self, parent: &str) -> Self {
        let extend = |pointer: &mut Value| {
            *pointer = format!("{parent}{}", pointer.as_str().unwrap_or_default()).into();
        };
        let extras = &mut self.0.extras;
        extend(extras.entry("pointer").or_insert(Value::Null));

        let errors = extras.get_mut("errors").and_then(Value::as_array_mut);
        errors.into_iter().flatten().filter_map(|error| error.get_mut("pointer")).for_each(extend);

        // The column was relative to the value, so it is wrong for the whole body.
        extras.remove("column");
        self
    }

    /// Adds a header to the response.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.push((name, value));
        self
    }

    /// Closes the connection after the response, because the rest of the request will not be read.
    #[must_use]
    pub fn closing(self) -> Self {
        self.header(CONNECTION, HeaderValue::from_static("close"))
    }

    /// Marks the failed request as possibly having changed something, even if its error code normally rules that out.
    #[must_use]
    pub fn after_effects(mut self) -> Self {
        self.0.side_effects = SideEffects::Possible;
        self
    }

    /// Rewrites the `detail` text with `rephrase`.
    #[must_use]
    pub(crate) fn rephrased(mut self, rephrase: impl FnOnce(&str) -> String) -> Self {
        self.0.detail = rephrase(&self.0.detail);
        self
    }

    /// Whether the request may have changed something.
    pub(crate) fn side_effects(&self) -> SideEffects {
        self.0.side_effects
    }

    /// Attaches internal details, which are logged when the response is sent and are not shown to the client.
    pub(crate) fn logging(mut self, inner: impl Display) -> Self {
        self.0.inner = Some(inner.to_string());
        self
    }

    /// Writes the details of an internal fault to the log.
    pub(crate) fn log(&self, request_id: &str, api: &str) {
        match (&self.0.inner, self.code()) {
            (None, _) => {}
            // The partition has already logged this error. Clients retry thousands of times, and the node's log may be
            // on the same full disk.
            (Some(inner), code @ ErrorCode::StorageFull) => tracing::debug!(request_id, api, %code, "{inner}"),
            (Some(inner), code) => tracing::error!(request_id, api, %code, "{inner}"),
        }
    }

    /// Returns a smaller copy of the error, with only the standard fields and at most 1,000 characters of `detail`.
    pub(crate) fn shortened(&self) -> Self {
        let mut short = self.clone().rephrased(|detail| detail.chars().take(1_000).collect());
        short.0.extras.clear();
        short
    }

    pub fn code(&self) -> ErrorCode {
        self.0.code
    }

    /// The human-readable error message.
    pub fn detail(&self) -> &str {
        &self.0.detail
    }

    /// The error-specific fields of the JSON error body, such as `topic`.
    pub fn extras(&self) -> &Map<String, Value> {
        &self.0.extras
    }

    /// The error's HTTP status. 503 promises that nothing was changed, so 504 is returned instead if the request may
    /// have had an effect.
    pub fn status(&self) -> StatusCode {
        match status_of(self.code()) {
            StatusCode::SERVICE_UNAVAILABLE if self.side_effects() == SideEffects::Possible => {
                StatusCode::GATEWAY_TIMEOUT
            }
            status => status,
        }
    }

    /// The body of the response as JSON. `instance` is the request's path.
    pub fn to_json(&self, request_id: &str, instance: &str) -> Vec<u8> {
        let code = self.0.code;
        let object = Object {
            kind: format!("{TYPE_PREFIX}{code}"),
            title: code.title(),
            status: self.status().as_u16(),
            detail: &self.0.detail,
            instance,
            code: code.as_str(),
            request_id,
            retryable: code.is_retryable(),
            side_effects: self.0.side_effects.as_str(),
            extras: self.0.extras.iter().filter(|(name, _)| !COMMON_FIELDS.contains(&name.as_str())).collect(),
        };
        serde_json::to_vec(&object).unwrap_or_default() // Strings, numbers and JSON values can always be written.
    }
}

const COMMON_FIELDS: &[&str] =
    &["type", "title", "status", "detail", "instance", "code", "request_id", "retryable", "side_effects"];

#[derive(Serialize)]
struct Object<'a> {
    #[serde(rename = "type")]
    kind: String,
    title: &'static str,
    status: u16,
    detail: &'a str,
    instance: &'a str,
    code: &'static str,
    request_id: &'a str,
    retryable: bool,
    side_effects: &'static str,
    #[serde(flatten)]
    extras: std::collections::BTreeMap<&'a String, &'a Value>,
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = self.status().into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
        if self.status() == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if self.code() == ErrorCode::UnsupportedContentEncoding {
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip, zstd, br, deflate"));
        }
        for (name, value) in &self.0.headers {
            headers.append(name, value.clone());
        }
        response.extensions_mut().insert(self);
        response
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::Error;
    use tidegate_model::error::RangeReason;
    use tidegate_types::Offset;

    use super::*;

    /// A problem has all common fields, and additional fields cannot replace them.
    #[test]
    fn problems_are_complete() {
        let out_of_range = Error::OffsetOutOfRange {
            requested: 5,
            earliest: Offset::new(12).unwrap(),
            latest: Offset::new(60).unwrap(),
            reason: RangeReason::Trimmed,
        };
        let problem = ApiError::from(out_of_range).with("code", "other").with("status", 200);
        let json: Value = serde_json::from_slice(&problem.to_json("id-1", "/v1/x")).unwrap();
        let expected = json!({
            "type": "https://tidegate.dev/problems/offset-out-of-range", "title": "Offset out of range", "status": 416,
            "detail": "offset 5 is outside the log, which starts at 12 and ends at 60",
            "instance": "/v1/x", "code": "offset-out-of-range",
            "request_id": "id-1", "retryable": false, "side_effects": "none",
            "requested_offset": 5, "earliest_offset": 12, "latest_offset": 60, "reason": "trimmed",
        });
        assert_eq!(json, expected);
    }
}
