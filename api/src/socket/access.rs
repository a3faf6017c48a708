//! The caller of a socket on a node that needs credentials: its credential, its quota and its refusals.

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

/// How long before the end of a credential its client is told, at most.
const WARNING_TIME: Duration = Duration::from_secs(60);
/// A shorter time is of no use to a client. It also ends the exchange with a client that answers with the same token.
const WARNING_TIME_MIN: Duration = Duration::from_millis(100);

pub(super) struct SocketAccess {
    client: Arc<Client>,
    /// `None` until `hello`, and on a node that needs no credentials.
    caller: Option<Gateway>,
    permissions: PermissionsWatch,
    /// The time until `token_expiring`, unless that was sent or is not needed.
    warning: Option<Pause>,
    /// The time until the quota allows more records.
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

    /// Finds the caller by the token of `hello`, else by the handshake. Returns the state for its requests.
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

    /// Replaces the credential. The rights are checked again before the next frame of a subscription.
    ///
    /// # Errors
    /// As [`authenticate`]; 403 `forbidden` for another principal; 429 `quota-exceeded`. The old credential stays.
    pub(super) async fn renew(&mut self, state: &ApiState, token: &str) -> Result<(), ApiError> {
        let Some(caller) = self.caller.clone() else { return Ok(()) };
        let new = authenticate(state, &self.client, HttpCredential::Bearer(token)).await?;
        // Both credentials usually count in the same quota, so the socket gives up its place first.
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

    /// Counts a frame that is a request, with the bytes of its message.
    ///
    /// # Errors
    /// 429 `quota-exceeded`, 401 `unauthenticated`.
    pub(super) fn admit(&self, kind: RequestKind, bytes: usize) -> Result<(), ApiError> {
        let Some(caller) = &self.caller else { return Ok(()) };
        caller.admit(kind, false)?;
        caller.charge(Direction::In, bytes as u64);
        Ok(())
    }

    /// As [`Gateway::require_scope_rule`], for the frame with this `op`.
    pub(super) fn require_scope_rule(&self, op: &str) -> Result<(), ApiError> {
        let Some(caller) = &self.caller else { return Ok(()) };
        Ok(caller.require_scope_rule(|| ScopeRule::of(Protocol::Socket, op))?)
    }

    /// Counts bytes for the client.
    pub(super) fn sent(&mut self, bytes: usize) {
        if let Some(caller) = &self.caller {
            self.pause = Pause::new(caller.charge(Direction::Out, bytes as u64));
        }
    }

    /// Whether subscriptions may send.
    pub(super) fn may_send(&mut self, context: &mut Context<'_>) -> bool {
        self.pause.poll(context).is_ready()
    }

    /// Whether the rights of the subscriptions have to be checked now.
    ///
    /// # Errors
    /// 401 `unauthenticated` if the credential has ended.
    pub(super) fn poll_permissions(&mut self, context: &mut Context<'_>) -> Result<bool, ApiError> {
        let Some(caller) = self.caller.as_ref().filter(|caller| self.permissions.is_due(caller, context)) else {
            return Ok(false);
        };
        caller.check_credential()?;
        Ok(true)
    }

    /// The time that the credential has left, once, when it is time for `token_expiring`.
    pub(super) fn poll_warning(&mut self, context: &mut Context<'_>) -> Option<Duration> {
        self.warning.take_if(|warning| warning.poll(context).is_ready())?;
        self.caller.as_ref()?.time_left()
    }

    /// Records an error of the socket with this request id, if it is a refusal.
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
