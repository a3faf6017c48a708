//! Collects the parts of a request and its response that go into an audit event. Secrets are never included.

use std::sync::{Arc, OnceLock};

use reqwest::Url;
use serde_json::Value;
use tidegate_model::security::{AuditedError, TokenId};
use tidegate_types::{ErrorCode, json_pointer};

use crate::error::ApiError;

/// The maximum body size of an audited request. The limit is low because parsed JSON takes up to 100 times as much
/// memory as its text. Requests that need a cluster permission are limited by `OPERATOR_BODY_BYTES_MAX` instead.
const BODY_BYTES_MAX: usize = 64 << 10;
const OPERATOR_BODY_BYTES_MAX: usize = 2 << 20;

/// A request extension that stores the JSON body of an audited request.
#[derive(Debug, Clone)]
pub(crate) struct AuditedBody {
    kept: Arc<OnceLock<Value>>,
    bytes_max: usize,
}

impl AuditedBody {
    pub(crate) fn new(is_for_operators: bool) -> Self {
        Self {
            kept: Arc::default(),
            bytes_max: if is_for_operators { OPERATOR_BODY_BYTES_MAX } else { BODY_BYTES_MAX },
        }
    }

    /// Checks the size of an audited request's body.
    ///
    /// # Errors
    /// 413 `body-too-large` if the body is too large for an audit event.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), ApiError> {
        if bytes <= self.bytes_max {
            return Ok(());
        }
        let detail = format!("this request's body must not exceed {} bytes", self.bytes_max);
        Err(ApiError::new(ErrorCode::BodyTooLarge, detail).with("limit", self.bytes_max))
    }

    /// Stores a successfully parsed body for the audit event. The password, the secrets of a push, the path of a push
    /// URL, and the fields at the `ignored` JSON pointers are removed.
    ///
    /// # Errors
    /// 400 `malformed-body` if an ignored field has a number too large, or nesting too deep, for an audit event.
    pub(crate) fn keep(&self, json: &[u8], ignored: &[String]) -> Result<(), ApiError> {
        let unreadable = |_| {
            ApiError::malformed_body("the body cannot be recorded in the audit topic; send it without unknown fields")
        };
        let mut body = serde_json::from_slice::<Value>(json).map_err(unreadable)?;
        for (parent, field) in ignored.iter().filter_map(|pointer| pointer.rsplit_once('/')) {
            let field = json_pointer::unescape(field);
            body.pointer_mut(parent).and_then(Value::as_object_mut).map(|object| object.remove(&field));
        }
        for secret in ["/password", "/signing_secret", "/push/headers"] {
            body.pointer_mut(secret).into_iter().for_each(|field| *field = "(left out)".into());
        }
        if let Some(Value::String(url)) = body.pointer_mut("/push/url") {
            *url = Url::parse(url).map(|url| url.origin().ascii_serialization()).unwrap_or_default() + "/…";
        }
        let _ = self.kept.set(body);
        Ok(())
    }

    /// The stored body; `None` until `keep` has succeeded.
    pub(crate) fn get(&self) -> Option<&Value> {
        self.kept.get()
    }
}

/// A response extension: the request changed nothing, so it needs no audit event.
#[derive(Debug, Clone, Copy)]
pub struct NothingChanged;

/// A response extension with the id of the token that the request created.
#[derive(Debug, Clone, Copy)]
pub struct CreatedToken(pub TokenId);

/// Whether the error denies access because of the caller's credential, permissions or origin.
pub(crate) fn is_refusal(error: &ApiError) -> bool {
    matches!(error.code(), ErrorCode::Unauthenticated | ErrorCode::Forbidden | ErrorCode::OriginNotAllowed)
}

impl<'e> From<&'e ApiError> for AuditedError<'e> {
    fn from(error: &'e ApiError) -> Self {
        Self { code: error.code(), detail: error.detail() }
    }
}
