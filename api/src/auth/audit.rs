//! What a request and its response add to their audit event. No event contains a secret.

use std::sync::{Arc, OnceLock};

use reqwest::Url;
use serde_json::Value;
use tidegate_model::security::{AuditedError, TokenId};
use tidegate_types::{ErrorCode, json_pointer};

use crate::error::ApiError;

/// The largest body of an audited request, and of one that needs a right on the cluster. Parsed JSON takes up to 100
/// times its size.
const BODY_BYTES_MAX: usize = 64 << 10;
const OPERATOR_BODY_BYTES_MAX: usize = 2 << 20;

/// In the extensions of an audited request: the place for its JSON body.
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

    /// # Errors
    /// 413 `body-too-large` for a body that its event could not hold.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), ApiError> {
        if bytes <= self.bytes_max {
            return Ok(());
        }
        let detail = format!("the body of this request has at most {} bytes", self.bytes_max);
        Err(ApiError::new(ErrorCode::BodyTooLarge, detail).with("limit", self.bytes_max))
    }

    /// Keeps a body that was read successfully, without its password, the path of its endpoint, and the fields at the
    /// `ignored` pointers.
    ///
    /// # Errors
    /// 400 `malformed-body` if an ignored field has a number or a depth that no event can hold.
    pub(crate) fn keep(&self, json: &[u8], ignored: &[String]) -> Result<(), ApiError> {
        let unreadable = |_| {
            ApiError::malformed_body("the body cannot be recorded in the audit topic; send it without unknown fields")
        };
        let mut body = serde_json::from_slice::<Value>(json).map_err(unreadable)?;
        for (parent, field) in ignored.iter().filter_map(|pointer| pointer.rsplit_once('/')) {
            let field = json_pointer::unescape(field);
            body.pointer_mut(parent).and_then(Value::as_object_mut).map(|object| object.remove(&field));
        }
        body.get_mut("password").into_iter().for_each(|field| *field = "(left out)".into());
        if let Some(Value::String(url)) = body.pointer_mut("/push/url") {
            *url = Url::parse(url).map(|url| url.origin().ascii_serialization()).unwrap_or_default() + "/…";
        }
        let _ = self.kept.set(body);
        Ok(())
    }

    /// The body, once it is kept.
    pub(crate) fn get(&self) -> Option<&Value> {
        self.kept.get()
    }
}

/// In the extensions of a response: the request needs no event.
#[derive(Debug, Clone, Copy)]
pub struct NothingChanged;

/// In the extensions of a response: the token that the request has made.
#[derive(Debug, Clone, Copy)]
pub struct CreatedToken(pub TokenId);

/// Whether an error refuses a caller for its credential, its rights or its origin.
pub(crate) fn is_refusal(error: &ApiError) -> bool {
    matches!(error.code(), ErrorCode::Unauthenticated | ErrorCode::Forbidden | ErrorCode::OriginNotAllowed)
}

impl<'e> From<&'e ApiError> for AuditedError<'e> {
    fn from(error: &'e ApiError) -> Self {
        Self { code: error.code(), detail: error.detail() }
    }
}
