//! Access control for nodes that require credentials: authenticates each request, then applies the caller's quota and
//! the route's access rule.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::Request;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, CACHE_CONTROL, ORIGIN, UPGRADE, USER_AGENT, WWW_AUTHENTICATE, X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, Method, Uri};
use axum::response::Response;
use tidegate_cluster::Gateway;
use tidegate_listener::client::Client;
use tidegate_model::security::{AuditKind, AuditedCall, AuditedRequest, CredentialFault, InFlight};
use tidegate_types::{ErrorCode, SideEffects};

use super::host_check::HostAndOriginCheck;
use crate::auth::audit::{AuditedBody, CreatedToken, NothingChanged, is_refusal};
use crate::auth::authenticate::{authenticate, redeem};
use crate::auth::credential::{HttpCredential, has_token_parameter, take_ticket};
use crate::auth::metered;
use crate::auth::rules::{Need, Rule, Rules};
use crate::error::ApiError;
use crate::state::{ApiState, AuthConfig};

const NO_TOKEN_IN_URL: &str =
    "a URL can carry only a ticket (POST /v1/security/tickets), which is valid for a GET of the ticket's path";

#[derive(Debug)]
pub(super) struct AccessControl {
    rules: Rules,
    config: AuthConfig,
    pages: HostAndOriginCheck,
    state: ApiState,
}

/// The state of access control for one request.
pub(super) struct RequestAccess {
    rule: Rule,
    client: Arc<Client>,
    ticket: Option<String>,
    pub(super) caller: Option<Gateway>,
    in_flight: InFlight,
    body: Option<AuditedBody>,
    audited: Option<Arc<AuditedRequest>>,
    /// Whether the request's origin may use credentials that the browser attaches automatically.
    has_listed_origin: bool,
}

impl RequestAccess {
    /// Whether the request's outcome must be recorded in the audit topic.
    pub(super) fn is_audited(&self) -> bool {
        self.rule.audit.is_some()
    }

    /// Returns the `Gateway` through which the handler acts as the caller. If an audited request changes users, tokens
    /// or ACLs, that gateway stores the audit event together with the change.
    pub(super) fn gateway(&mut self, operation: &str, uri: &Uri, request_id: &HeaderValue) -> Option<Gateway> {
        let caller = self.caller.clone()?;
        let Some(kind) = self.rule.audit else { return Some(caller) };

        let operation = operation.to_owned();
        let path = uri.path_and_query().map(ToString::to_string).unwrap_or_default();
        let request_id = request_id.to_str().unwrap_or_default().to_owned();
        let host = self.client.address;
        let body = self.body.clone();
        let request = AuditedRequest::new(kind, move |created| {
            let identity = caller.identity();
            let call = AuditedCall {
                operation: &operation,
                path: &path,
                request_id: &request_id,
                host,
                caller: Some(&identity),
                error: None,
                body: body.as_ref().and_then(AuditedBody::get),
                created,
            };
            serde_json::json!(call.fields())
        });

        let request = self.audited.insert(Arc::new(request));
        Some(self.caller.as_ref()?.for_request(Arc::clone(request)))
    }
}

impl AccessControl {
    /// Sets up access control for the routes in `document`; `None` if the node does not require credentials.
    pub(super) fn new(state: &ApiState, document: &utoipa::openapi::OpenApi) -> Option<Self> {
        Some(Self {
            rules: Rules::new(document),
            config: state.config().auth.clone()?,
            pages: HostAndOriginCheck::new(state.config()),
            state: state.clone(),
        })
    }

    /// Looks up the request's access rule, and removes the `ticket` credential from its query string.
    pub(super) fn begin(&self, request: &mut Request, template: Option<&str>, client: &Arc<Client>) -> RequestAccess {
        let rule = self.rules.of(request.method(), template, request.uri().path());
        let body = rule.audit.map(|_| AuditedBody::new(rule.is_for_operators()));
        if let Some(body) = &body {
            request.extensions_mut().insert(body.clone());
        }
        let is_listed = |origin: &HeaderValue| {
            self.config.cookie_origins.iter().any(|it| it.as_bytes().eq_ignore_ascii_case(origin.as_bytes()))
        };
        let has_listed_origin =
            !self.config.cookie_origins.is_empty() && request.headers().get(ORIGIN).is_some_and(is_listed);
        let client = Arc::clone(client);
        let ticket = take_ticket(request);
        RequestAccess {
            rule,
            client,
            ticket,
            caller: None,
            in_flight: InFlight::default(),
            body,
            audited: None,
            has_listed_origin,
        }
    }

    /// Authenticates the caller, and checks its quota and permission.
    ///
    /// # Errors
    /// 401 `unauthenticated`, 403 `forbidden`, 403 `origin-not-allowed`, 429 `quota-exceeded`, 503 if the caller cannot
    /// be verified now.
    pub(super) async fn admit(
        &self,
        access: &mut RequestAccess,
        request: &mut Request,
        now: Instant,
    ) -> Result<(), ApiError> {
        if access.rule.need == Need::Public || (access.rule.need == Need::Optional && self.state.started().is_none()) {
            return Ok(());
        }
        let head = Head { method: request.method(), uri: request.uri(), headers: request.headers() };
        let identified = match self.recall(access, head, now) {
            Some(known) => Ok(Some(known)),
            // This step is boxed. Otherwise each request would copy its large future.
            None => Box::pin(self.identify(access, head, now)).await,
        };
        let Some(caller) = identified.map_err(|error| with_challenge(error, request.headers()))? else { return Ok(()) };
        let caller = access.caller.insert(caller);
        access.in_flight = caller.admit(access.rule.kind, true)?;
        access.rule.check(caller, request.uri().path())?;
        metered::count_request(request.body_mut(), caller, &access.in_flight, self.state.limits().body_bytes as u64);
        Ok(())
    }

    /// If the request came through a trusted proxy, replaces the proxy's IP address with the client address that the
    /// proxy forwarded. Both the access checks and the request's handler then see the client's address.
    ///
    /// # Errors
    /// 400 `malformed-header`.
    pub(super) fn find_address(&self, access: &mut RequestAccess, request: &mut Request) -> Result<(), ApiError> {
        let address = self.config.trusted_proxies.client_of(access.client.address, request.headers())?;
        if address != access.client.address {
            access.client = Arc::new(access.client.forwarded_for(address));
            if let Some(client) = request.extensions_mut().get_mut::<Arc<Client>>() {
                client.clone_from(&access.client);
            }
        }
        Ok(())
    }

    /// Returns the request's credential. Browsers attach cookies, `Basic` passwords and certificates automatically. To
    /// prevent cross-site request forgery, a web page may use these only if it is the node's own or its origin is in
    /// `auth.cookie.origins`.
    fn credential<'r>(&self, access: &'r RequestAccess, head: Head<'r>) -> Result<HttpCredential<'r>, ApiError> {
        let credential = HttpCredential::of(head.headers, &self.config.cookie_name, access.client.subject.as_deref())?;
        if credential.is_ambient()
            && !access.has_listed_origin
            && !self.pages.is_from_own_page(head.uri, head.headers, access.client.is_tls)
        {
            self.pages.log_refused_origin(head.headers, "auth.cookie.origins");
            let detail = "web pages of this origin need a bearer token; to let them use cookies or other browser \
                          credentials, add the origin to `auth.cookie.origins`";
            return Err(ApiError::new(ErrorCode::OriginNotAllowed, detail));
        }
        Ok(credential)
    }

    /// Returns the cached caller, if this connection recently presented the same credential and it is still valid.
    fn recall(&self, access: &RequestAccess, head: Head<'_>, now: Instant) -> Option<Gateway> {
        let credential = self.credential(access, head).ok().filter(|_| access.ticket.is_none())?;
        access.client.recall(credential.key(), now).filter(|known| known.check_credential().is_ok())
    }

    /// Authenticates the caller. Two kinds of request may continue unauthenticated, and get `None` instead of an error.
    /// One is `/readyz`. The other is a WebSocket handshake without a token or password, because the client can still
    /// send a token in its first frame.
    async fn identify(
        &self,
        access: &RequestAccess,
        head: Head<'_>,
        now: Instant,
    ) -> Result<Option<Gateway>, ApiError> {
        let explained = |error: ApiError| match error.code() {
            ErrorCode::Unauthenticated => error.rephrased(|detail| format!("{detail}; {NO_TOKEN_IN_URL}")),
            _ => error,
        };
        if let Some(ticket) = &access.ticket {
            let ticket = if head.method == Method::GET { ticket.as_str() } else { "" };
            return redeem(&self.state, &access.client, ticket, head.uri).await.map(Some).map_err(explained);
        }
        let verified = match self.credential(access, head) {
            Ok(credential) => authenticate(&self.state, &access.client, credential).await.inspect(|caller| {
                access.client.remember(credential.key(), caller.clone(), now);
            }),
            Err(error) => Err(error),
        };
        // A WebSocket client can present its token in `hello`, whatever the browser added to the handshake. `/readyz`
        // needs a credential only to show details.
        let found = HttpCredential::of(head.headers, &self.config.cookie_name, None);
        let is_explicit = !matches!(found, Err(CredentialFault::Missing) | Ok(HttpCredential::Cookie(_)));
        let may_go_on = head.uri.path() == "/readyz" || (head.headers.contains_key(UPGRADE) && !is_explicit);
        match verified {
            Err(error) if has_token_parameter(head.uri) => Err(explained(error)),
            Err(_) if access.rule.need == Need::Optional && may_go_on => Ok(None),
            verified => verified.map(Some),
        }
    }

    /// Writes an audit event if access was denied, or if a request to an audited route may have changed something.
    pub(super) fn audit(
        &self,
        access: &RequestAccess,
        response: &Response,
        operation: &str,
        uri: &Uri,
        request_id: &HeaderValue,
    ) {
        if !access.is_audited() && !response.status().is_client_error() {
            return;
        }
        let error = response.extensions().get::<ApiError>();
        let (kind, path) = match error {
            Some(error) if is_refusal(error) => (Some(AuditKind::Refusal), uri.path()),
            Some(error) if error.side_effects() == SideEffects::None => (None, ""),
            None if response.extensions().get::<NothingChanged>().is_some() => (None, ""),
            None if access.audited.as_ref().is_some_and(|request| request.is_recorded()) => (None, ""),
            // Include the query, which shows a dry run. It is left out for denied requests, as it could contain a
            // token.
            _ => (access.rule.audit, uri.path_and_query().map_or("", |target| target.as_str())),
        };
        let Some((kind, node)) = kind.zip(self.state.started()) else { return };

        let identity = access.caller.as_ref().map(Gateway::identity);
        let call = AuditedCall {
            operation,
            path,
            request_id: request_id.to_str().unwrap_or_default(),
            host: access.client.address,
            caller: identity.as_deref(),
            error: error.map(Into::into),
            body: access.body.as_ref().filter(|_| kind != AuditKind::Refusal).and_then(AuditedBody::get),
            created: response.extensions().get().map(|CreatedToken(id)| *id),
        };
        node.audit(kind, &call);
    }
}

#[derive(Clone, Copy)]
struct Head<'r> {
    method: &'r Method,
    uri: &'r Uri,
    headers: &'r HeaderMap,
}

/// Adds a `WWW-Authenticate: Basic` challenge to a 401 error, because some HTTP tools send a password only after such a
/// challenge. Browsers do not get the challenge, because they would show a dialog and then attach the password to
/// requests from any page.
fn with_challenge(error: ApiError, headers: &HeaderMap) -> ApiError {
    let is_browser = headers.contains_key("sec-fetch-mode")
        || headers.get(USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"));
    if error.code() != ErrorCode::Unauthenticated || is_browser {
        return error;
    }
    error.header(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"tidegate\", charset=\"UTF-8\""))
}

impl RequestAccess {
    /// Charges the response to the caller's quota, unless the request was rejected for exceeding the quota. Also keeps
    /// the response out of shared caches.
    pub(super) fn finish(self, response: &mut Response, method: &Method, is_over_quota: bool) {
        if self.has_listed_origin {
            response.headers_mut().insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        let Some(caller) = self.caller else { return };
        // Shared caches store responses that were authorized by a cookie or a certificate, and a browser's cache would
        // keep serving a response after the permission was revoked.
        let is_uncached =
            || response.headers().get(CACHE_CONTROL).is_some_and(|value| value.as_bytes().starts_with(b"no-store"));
        if matches!(*method, Method::GET | Method::HEAD) {
            if !is_uncached() {
                response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
            }
            // Without TLS, browsers send no `Sec-Fetch-Site`. A page on the same site could then use an `object`
            // element to distinguish 200 from 404.
            response.headers_mut().insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
        }
        if method != Method::HEAD && !is_over_quota {
            metered::count_response(response.body_mut(), caller, self.in_flight);
        }
    }
}
