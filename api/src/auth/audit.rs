//! Events for the audit topic: changes, tokens and refusals. No event contains a secret.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use serde::Serialize;
use serde_json::Value;
use tidegate_cluster::Gateway;
use tidegate_cluster::security::{AuditKind, TokenId, TokenSecret};
use tidegate_types::{ErrorCode, json_pointer};

use crate::error::ApiError;

/// The largest body of an audited request, and of one that needs a right on the cluster. Parsed JSON takes up to 100
/// times its size.
const BODY_BYTES_MAX: usize = 64 << 10;
const OPERATOR_BODY_BYTES_MAX: usize = 2 << 20;
/// Anybody can choose the path of a refusal, so it is cut off.
const PATH_CHARACTERS_MAX: usize = 600;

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

    /// Keeps a body that was read successfully, without its password and without the fields at the `ignored` pointers.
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
        let _ = self.kept.set(body);
        Ok(())
    }
}

/// In the extensions of a response: the request needs no event.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NothingChanged;

/// In the extensions of a response: the token that the request has made.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CreatedToken(pub(crate) TokenId);

/// A request or a frame, and its outcome.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Audited<'r> {
    pub(crate) operation: &'r str,
    pub(crate) path: &'r str,
    pub(crate) request_id: &'r str,
    pub(crate) host: IpAddr,
    pub(crate) caller: Option<&'r Gateway>,
    pub(crate) error: Option<&'r ApiError>,
    pub(crate) body: Option<&'r AuditedBody>,
    pub(crate) created: Option<CreatedToken>,
}

#[derive(Serialize)]
struct Fields<'r> {
    operation: &'r str,
    path: String,
    request_id: &'r str,
    host: IpAddr,
    /// `ok`, or the code of the problem.
    outcome: &'static str,
    #[serde(flatten)]
    others: serde_json::Map<String, Value>,
}

/// Whether an error refuses a caller for its credential, its rights or its origin.
pub(crate) fn is_refusal(error: &ApiError) -> bool {
    matches!(error.code(), ErrorCode::Unauthenticated | ErrorCode::Forbidden | ErrorCode::OriginNotAllowed)
}

impl Audited<'_> {
    /// Queues the event.
    pub(crate) fn record(self, node: &Gateway, kind: AuditKind) {
        if let Some(error) = self.error.filter(|_| kind == AuditKind::Refusal) {
            metrics::counter!("tidegate_access_refusals_total", "code" => error.code().as_str()).increment(1);
        }
        let source = self.caller.map_or_else(|| self.host.to_string(), |caller| caller.caller().to_string());
        node.audit(kind, &source, || self.fields());
    }

    /// The fields of the event.
    pub(crate) fn fields(self) -> impl Serialize {
        let identity = self.caller.map(Gateway::identity);
        let others = [
            ("principal", identity.as_ref().map(|it| it.principal.name().into())),
            ("credential", identity.as_ref().map(|it| it.method.as_str().into())),
            ("token_id", identity.as_ref().and_then(|it| Some(it.token?.to_string().into()))),
            ("detail", self.error.map(|error| TokenSecret::redact(error.detail()).into())),
            ("body", self.body.and_then(|body| body.kept.get().cloned())),
            ("created_token_id", self.created.map(|CreatedToken(id)| id.to_string().into())),
        ];
        Fields {
            operation: self.operation,
            path: TokenSecret::redact(self.path).chars().take(PATH_CHARACTERS_MAX).collect(),
            request_id: self.request_id,
            host: self.host,
            outcome: self.error.map_or("ok", |error| error.code().as_str()),
            others: others.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect(),
        }
    }
}
