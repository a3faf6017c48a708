//! Access control for a WebSocket: authenticates the caller, applies its quota, and audits denied requests.

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use tidegate_cluster::Gateway;
use tidegate_listener::client::Client;
use tidegate_model::security::{AuditKind, AuditedCall, Direction, InFlight, RequestKind};
use tidegate_types::TransactionId;
use tidegate_types::acl::scoped::{Protocol, ScopeRule};

use crate::auth::audit::is_refusal;
use crate::auth::authenticate::authenticate;
use crate::auth::credential::HttpCredential;
use crate::auth::metered::Pause;
use crate::auth::revocation::PermissionsWatch;
use crate::error::ApiError;
use crate::state::ApiState;

/// The maximum advance warning that a client gets before its credential expires.
const WARNING_TIME: Duration = Duration::from_secs(60);
/// The minimum time between an expiry warning and the credential's expiry. If less time would remain, no warning is
/// sent. Without this minimum, a client that answers each warning by resending the same token would get endless
/// warnings.
const WARNING_TIME_MIN: Duration = Duration::from_millis(100);

pub(super) struct SocketAccess {
    client: Arc<Client>,
    /// The authenticated caller; `None` before the client's `hello` frame, and if the node requires no credentials.
    caller: Option<Gateway>,
    permissions: PermissionsWatch,
    /// The timer for warning the client that its credential expires; `None` if the warning was sent, or if the
    /// credential never expires or expires too soon for a warning.
    warning: Option<Pause>,
    /// The delay until the caller's byte quota allows more records to be sent.
    pause: Pause,
    in_flight: InFlight,
}

impl SocketAccess {
    pub(super) fn new(client: Arc<Client>) -> Self {
        Self {
            client,
            caller: None,
            permissions: PermissionsWatch::default(),
            warning: None,
            pause: Pause::default(),
            in_flight: InFlight::default(),
        }
    }

    /// Authenticates the caller with the token in the `hello` frame, or else the WebSocket handshake's credential.
    /// Returns the state for the caller's requests.
    ///
    /// # Errors
    /// As [`authenticate`]; 429 `quota-exceeded`.
    pub(super) async fn greet(&mut self, state: &ApiState, token: Option<&str>) -> Result<ApiState, ApiError> {
        if state.config().auth.is_none() {
            return Ok(state.clone());
        }
        let caller = match (token, state.gateway_of_admitted()) {
            (Some(token), _) => authenticate(state, &self.client, HttpCredential::Bearer(token)).await?,
            // The socket gets a gateway of its own, because `auth` changes it.
            (None, known) => known.map(|known| known.on_behalf_of((*known.identity()).clone(), self.client.address))?,
        };
        self.in_flight = caller.admit(RequestKind::Ordinary, true)?;
        self.watch(caller.clone());
        Ok(state.clone().for_caller(Some(caller)))
    }

    /// Replaces the credential. Permissions are rechecked before any subscription sends its next frame.
    ///
    /// # Errors
    /// As [`authenticate`]; 403 `forbidden` if the new credential belongs to another principal; 429 `quota-exceeded`.
    /// After an error, the old credential remains in use.
    pub(super) async fn renew(&mut self, state: &ApiState, token: &str) -> Result<(), ApiError> {
        let Some(caller) = self.caller.clone() else { return Ok(()) };
        let new = authenticate(state, &self.client, HttpCredential::Bearer(token)).await?;
        // Both credentials usually count against the same quota, so release the socket's in-flight slot first.
        self.in_flight = InFlight::default();
        let renewed =
            new.admit(RequestKind::Ordinary, true).and_then(|in_flight| caller.renew(&new).map(|()| in_flight));
        self.in_flight = renewed.inspect_err(|_| self.in_flight = caller.count_in_flight())?;
        self.watch(caller);
        Ok(())
    }

    fn watch(&mut self, caller: Gateway) {
        let left = caller.time_left().filter(|left| *left / 2 >= WARNING_TIME_MIN);
        self.warning = left.map(|left| Pause::new(left - WARNING_TIME.min(left / 2)));
        self.permissions = PermissionsWatch::default();
        self.caller = Some(caller);
    }

    /// Charges a request frame of size `bytes` to the caller's quota.
    ///
    /// # Errors
    /// 429 `quota-exceeded`, 401 `unauthenticated`.
    pub(super) fn admit(&self, kind: RequestKind, bytes: usize) -> Result<(), ApiError> {
        let Some(caller) = &self.caller else { return Ok(()) };
        caller.admit(kind, false)?;
        caller.charge(Direction::In, bytes as u64);
        Ok(())
    }

    /// Checks that the caller may send frames of type `op`. If the caller's token has a scope (a restriction on what
    /// the token may access), only the frame types that are explicitly allowed for such tokens pass this check.
    pub(super) fn require_scope_rule(&self, op: &str) -> Result<(), ApiError> {
        let Some(caller) = &self.caller else { return Ok(()) };
        Ok(caller.require_scope_rule(|| ScopeRule::of(Protocol::Socket, op))?)
    }

    /// Charges outgoing bytes to the caller's quota.
    pub(super) fn sent(&mut self, bytes: usize) {
        if let Some(caller) = &self.caller {
            self.pause = Pause::new(caller.charge(Direction::Out, bytes as u64));
        }
    }

    /// Whether the caller's quota currently allows subscriptions to send records.
    pub(super) fn may_send(&mut self, context: &mut Context<'_>) -> bool {
        self.pause.poll(context).is_ready()
    }

    /// Whether the subscriptions' permissions must be rechecked now.
    ///
    /// # Errors
    /// 401 `unauthenticated` if the credential has expired or was revoked.
    pub(super) fn poll_permissions(&mut self, context: &mut Context<'_>) -> Result<bool, ApiError> {
        let Some(caller) = self.caller.as_ref().filter(|caller| self.permissions.is_due(caller, context)) else {
            return Ok(false);
        };
        caller.check_credential()?;
        Ok(true)
    }

    /// Returns the credential's remaining lifetime if it is now time to warn the client about the expiry, and otherwise
    /// `None`. Each warning is reported by only one call.
    pub(super) fn poll_warning(&mut self, context: &mut Context<'_>) -> Option<Duration> {
        self.warning.take_if(|warning| warning.poll(context).is_ready())?;
        self.caller.as_ref()?.time_left()
    }

    /// Writes an audit event if `error` denied access.
    pub(super) fn audit(&self, state: &ApiState, request_id: &str, error: &ApiError) {
        if let Some(node) = state.started().filter(|_| is_refusal(error)) {
            let identity = self.caller.as_ref().map(Gateway::identity);
            let call = AuditedCall {
                operation: "openSocket",
                path: "/v1/ws",
                request_id,
                host: self.client.address,
                caller: identity.as_deref(),
                error: Some(error.into()),
                body: None,
                created: None,
            };
            node.audit(AuditKind::Refusal, &call);
        }
    }

    /// Records that the caller has aborted the transaction of another user. The event is the same as over HTTP.
    pub(super) fn audit_abort(&self, node: &Gateway, request_id: &str, id: TransactionId) {
        let Some(identity) = self.caller.as_ref().map(Gateway::identity) else { return };
        let call = AuditedCall {
            operation: "abortTransaction",
            path: &format!("/v1/transactions/{id}/abort"),
            request_id,
            host: self.client.address,
            caller: Some(&identity),
            error: None,
            body: None,
            created: None,
        };
        node.audit(AuditKind::Change, &call);
    }
}
