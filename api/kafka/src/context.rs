//! The information about a request and its connection that is passed to each handler.

use std::sync::{Arc, OnceLock};

use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};
use tidegate_cluster::{Error, Gateway};
use tidegate_listener::client::Client;
use tidegate_listener::refusal_log::RefusalLog;
use tidegate_model::security::{AuditKind, AuditedCall, AuditedError, AuditedRequest};
use tidegate_types::SideEffects;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::share_session::ShareSession;

#[derive(Debug)]
pub struct Connection {
    pub client: Client,
    /// The warnings about topics that were not created automatically. All connections share them.
    pub missing_topics: Arc<RefusalLog>,
    /// A sequence number that increases with each connection that this process accepts.
    pub number: u64,
    pub accepted_at: Instant,
    /// Why a handler wants the connection closed.
    pub(crate) closing: OnceLock<String>,
    /// The connection's share session (KIP-932), if any. The lock is never contended, because requests run one at a
    /// time.
    pub share_session: Mutex<Option<ShareSession>>,
}

impl Connection {
    /// Marks the connection to be closed, so that the node disconnects the client instead of sending the next response.
    pub fn close(&self, reason: &str) {
        self.closing.get_or_init(|| reason.to_owned());
    }
}

#[derive(Debug, Clone)]
pub struct Context {
    /// The handle through which handlers run operations with the caller's permissions.
    pub gateway: Gateway,
    pub version: i16,
    pub(crate) correlation_id: i32,
    pub client_id: StrBytes,
    pub connection: Arc<Connection>,
}

impl Context {
    /// Runs an administrative operation and records it in the audit topic. An operation that fails without changing
    /// anything is not recorded.
    pub async fn audited<T, F: Future<Output = Result<T, Error>>>(
        &self,
        operation: &'static str,
        path: &str,
        body: Value,
        change: impl FnOnce(Gateway) -> F,
    ) -> Result<T, Error> {
        if self.gateway.is_trusted() {
            return change(self.gateway.clone()).await;
        }

        let event = Event { operation, path, body: Some(&body).filter(|body| !body.is_null()), error: None };
        let fields = self.describe(event, |call| json!(call.fields()));
        let request = Arc::new(AuditedRequest::new(AuditKind::Change, move |_| fields.clone()));
        let result = change(self.gateway.for_request(Arc::clone(&request))).await;

        let error = result.as_ref().err();
        if error.map_or(!request.is_recorded(), |error| error.code().side_effects() != SideEffects::None) {
            self.describe(Event { error, ..event }, |call| self.gateway.audit(AuditKind::Change, call));
        }
        result
    }

    /// Records in the audit topic that a credential was rejected or a permission was missing.
    pub(crate) fn audit_refusal(&self, operation: &str, error: &Error) {
        let event = Event { operation, path: "", body: None, error: Some(error) };
        self.describe(event, |call| self.gateway.audit(AuditKind::Refusal, call));
    }

    fn describe<T>(&self, event: Event<'_>, take: impl FnOnce(&AuditedCall<'_>) -> T) -> T {
        let identity = (!self.gateway.is_trusted()).then(|| self.gateway.identity());
        let detail = event.error.map(Error::to_string).unwrap_or_default();
        take(&AuditedCall {
            operation: event.operation,
            path: event.path,
            request_id: &format!("kafka-{}-{}", self.connection.number, self.correlation_id),
            host: self.connection.client.address,
            caller: identity.as_deref(),
            error: event.error.map(|error| AuditedError { code: error.code(), detail: &detail }),
            body: event.body,
            created: None,
        })
    }
}

#[derive(Clone, Copy)]
struct Event<'e> {
    operation: &'e str,
    path: &'e str,
    body: Option<&'e Value>,
    error: Option<&'e Error>,
}
