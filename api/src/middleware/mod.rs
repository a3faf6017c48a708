//! The processing common to all requests and responses, implemented as one tower layer.
//!
//! ```text
//!   request  ─ id ─ address ─ size of the head ─ host ─ origin ─ CORS preflight ─ node lease ─ metadata version
//!            ─ caller, quota, permission ─ route ─ handler
//!   response ─ audit ─ ignored fields ─ memory ─ body of a problem ─ compression ─ quota ─ headers ─ metrics, log
//! ```

mod access;
mod body_watcher;
mod compress;
mod cors;
mod host_check;
mod node_lease;
mod request_id;
mod request_metrics;
mod routing;
mod webhook;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Uri, Version};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use tidegate_cluster::Gateway;
use tidegate_cluster::subscription::fetch_wait::measured;
use tidegate_listener::client::Client;
use tidegate_model::tasks;
use tidegate_types::ErrorCode;
use tower::{Layer, Service};
use tracing::Instrument;

use self::access::{AccessControl, RequestAccess};
use self::body_watcher::BodyWatcher;
use self::cors::Cors;
use self::host_check::HostAndOriginCheck;
use self::request_id::RequestIds;
use self::request_metrics::{OperationMetrics, RequestMetrics};
use self::routing::RoutingHeaders;
use crate::auth::credential::take_ticket;
use crate::error::ApiError;
use crate::headers::{PROBLEM_JSON, REQUEST_ID};
use crate::operation_list::FURTHER_SEGMENTS;
use crate::produce::hints;
use crate::request::{ContentCoding, IgnoredFields, accepted_coding};
use crate::response::counted_body;
use crate::response::event_stream::{is_from_event_source, reconnect_later};
use crate::state::ApiState;

const CROSS_ORIGIN_RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
/// The maximum length of path and query together. Common clients and proxies support this length.
const URI_BYTES_MAX: usize = 8 << 10;

/// A response that the middleware and a handler are working on.
type PendingResponse = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

/// Adds [`Middleware`] to a service.
#[derive(Debug, Clone)]
pub(crate) struct MiddlewareLayer {
    config: Arc<MiddlewareConfig>,
}

impl MiddlewareLayer {
    pub(crate) fn new(state: &ApiState, document: &utoipa::openapi::OpenApi) -> Self {
        let api = state.config();
        let config = MiddlewareConfig {
            host_and_origin: HostAndOriginCheck::new(api),
            access_control: AccessControl::new(state, document),
            cors: Cors::new(&api.cors_origins),
            ids: RequestIds::new(Arc::clone(&api.clock)),
            metrics: RequestMetrics::new(document),
            head_bytes_max: api.limits.head_bytes,
            state: state.clone(),
        };
        Self { config: Arc::new(config) }
    }

    /// Runs `handle` inside the middleware. `template` is the path of the request's route, such as
    /// `/v1/topics/{topic}`. `handle` receives the request and, if there is an authenticated caller, the `Gateway`
    /// through which that caller's operations reach the cluster.
    pub(crate) fn around<H, F>(
        &self,
        request: Request,
        template: Option<&str>,
        client: &Arc<Client>,
        handle: H,
    ) -> PendingResponse
    where
        H: FnOnce(Request, Option<Gateway>) -> F + Send + 'static,
        F: Future<Output = Result<Response, Infallible>> + Send + 'static,
    {
        let config = Arc::clone(&self.config);
        let (mut request, body) = body_watcher::watch(request);
        let mut access = config.access_control.as_ref().map(|control| control.begin(&mut request, template, client));
        if access.is_none() && request.method() == Method::GET {
            // A node without accounts ignores a ticket as it ignores other credentials.
            take_ticket(&mut request);
        }
        let mut context = config.begin(&request, template, body);
        if request.method() == Method::GET {
            // Live streams need the id for errors that they report after the response head has been sent.
            request.headers_mut().insert(REQUEST_ID, context.id.clone());
        }
        // The span exists only at debug level, because it costs as much as parsing a small request. Log messages for
        // operators include the request id explicitly.
        let span =
            tracing::debug_span!("request", id = context.id.to_str().unwrap_or_default(), api = context.metrics.api());
        // Rare steps are boxed, here and below. Otherwise each request would copy their large futures.
        let routing = match config.refuse(&mut request, access.as_mut()) {
            Some(refusal) => Err(Box::new(refusal)),
            None => RoutingHeaders::of(&request, template)
                .map(|it| it.map(Box::new))
                .map_err(|error| Box::new(error.into_response())),
        };
        let is_audited = access.as_ref().is_some_and(RequestAccess::is_audited);
        let without_lease =
            config.state.started().filter(|gateway| !gateway.has_lease_at(context.started) && routing.is_ok());
        let awaits_lease = without_lease.filter(|gateway| node_lease::needs_lease(&request, gateway)).cloned();
        let finished = async move {
            let routing = match awaits_lease {
                Some(gateway) => Box::pin(node_lease::check(gateway)).await.and(routing),
                None => routing,
            };
            let mut response = match routing {
                Ok(None) if access.is_none() => context.measure(handle(request, None)).await,
                Ok(routing) => match config.admit(routing, access.as_mut(), &mut request, &context).await {
                    Ok(caller) => context.measure(handle(request, caller)).await,
                    Err(error) => error.into_response(),
                },
                Err(refusal) => *refusal,
            };
            if let Some((control, access)) = config.access_control.as_ref().zip(access.as_ref()) {
                control.audit(access, &response, context.metrics.api(), &context.uri, &context.id);
            }
            let is_over_quota = response.status() == StatusCode::TOO_MANY_REQUESTS;
            let has_ignored_fields = response.extensions().get::<IgnoredFields>().is_some();
            if !response.status().is_success() || has_ignored_fields || compress::applies_to(&response) {
                let caller = access.as_ref().and_then(|access| access.caller.as_ref()).or(config.state.started());
                response = Box::pin(finish_body(response, &context, caller)).await;
            }
            access.into_iter().for_each(|access| access.finish(&mut response, &context.method, is_over_quota));
            config.finish(context, &mut response);
            Ok(response)
        };
        let answer: PendingResponse =
            if span.is_disabled() { Box::pin(finished) } else { Box::pin(finished.instrument(span)) };
        if is_audited { detached(answer) } else { answer }
    }
}

/// Runs a request in its own task, so that it completes even if the client disconnects. If it were cancelled halfway,
/// it could make a change without writing the audit event.
fn detached(response: PendingResponse) -> PendingResponse {
    let task = tasks::run(response);
    Box::pin(async {
        task.await.unwrap_or_else(|error| Ok(ApiError::fault(ErrorCode::Internal, error).into_response()))
    })
}

impl<S> Layer<S> for MiddlewareLayer {
    type Service = Middleware<S>;

    fn layer(&self, inner: S) -> Middleware<S> {
        Middleware { inner, layer: self.clone() }
    }
}

/// The routes with the middleware around them.
#[derive(Debug, Clone)]
pub(crate) struct Middleware<S> {
    inner: S,
    layer: MiddlewareLayer,
}

#[derive(Debug)]
struct MiddlewareConfig {
    host_and_origin: HostAndOriginCheck,
    access_control: Option<AccessControl>,
    cors: Cors,
    ids: RequestIds,
    metrics: RequestMetrics,
    head_bytes_max: usize,
    state: ApiState,
}

impl<S> Service<Request> for Middleware<S>
where
    S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = PendingResponse;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> PendingResponse {
        let template = request.extensions().get::<MatchedPath>().cloned();
        let Some(client) = request.extensions().get::<Arc<Client>>().cloned() else {
            return Box::pin(async {
                Ok(ApiError::fault(ErrorCode::Internal, "a request has no connection").into_response())
            });
        };
        // Routes are always ready, so a clone can be called.
        let mut route = self.inner.clone();
        let state = self.layer.config.state.clone();
        let template = template.as_ref().map(|template| template.as_str().trim_end_matches(FURTHER_SEGMENTS));
        self.layer.around(request, template, &client, move |mut request, caller| {
            if caller.is_some() {
                request.extensions_mut().insert(state.for_caller(caller));
            }
            route.call(request)
        })
    }
}

/// The request details that are needed to finish the response.
struct RequestContext {
    id: HeaderValue,
    started: Instant,
    uri: Uri,
    version: Version,
    method: Method,
    is_from_event_source: bool,
    body: BodyWatcher,
    /// How long the request waited for new records.
    waited: Duration,
    /// The compression that the client prefers for the response, from `Accept-Encoding`.
    coding: Option<ContentCoding>,
    /// The `Origin` header, if CORS allows its pages to read the response.
    origin: Option<HeaderValue>,
    metrics: OperationMetrics,
}

impl RequestContext {
    /// Awaits the handler's response, and records how long the handler waited for new records.
    async fn measure(&mut self, handler: impl Future<Output = Result<Response, Infallible>>) -> Response {
        let (Ok(response), waited) = measured(handler).await;
        self.waited = waited;
        response
    }
}

impl MiddlewareConfig {
    /// Decides whether a request may continue to its handler, and returns the authenticated caller, if any.
    async fn admit(
        &self,
        routing: Option<Box<RoutingHeaders>>,
        access: Option<&mut RequestAccess>,
        request: &mut Request,
        context: &RequestContext,
    ) -> Result<Option<Gateway>, ApiError> {
        // Catch up first, because the requested metadata version may contain the caller's token or ACL.
        if let Some(routing) = &routing {
            Box::pin(routing.catch_up(&self.state)).await?;
        }
        let mut caller = None;
        if let Some((control, access)) = self.access_control.as_ref().zip(access) {
            control.admit(access, request, context.started).await?;
            caller = access.gateway(context.metrics.api(), &context.uri, &context.id);
        }
        routing.map_or(Ok(()), |routing| routing.check_leader(caller.as_ref().or(self.state.started())))?;
        Ok(caller)
    }

    fn begin(&self, request: &Request, template: Option<&str>, body: BodyWatcher) -> RequestContext {
        let headers = request.headers();
        RequestContext {
            id: self.ids.of(headers),
            started: Instant::now(),
            uri: request.uri().clone(),
            version: request.version(),
            method: request.method().clone(),
            is_from_event_source: is_from_event_source(request, template),
            body,
            waited: Duration::ZERO,
            coding: accepted_coding(headers),
            origin: self.cors.allowed_origin(headers),
            metrics: self.metrics.operation(request.method(), template),
        }
    }

    /// Runs the checks that precede authentication. Returns a response if the request must not reach its handler.
    fn refuse(&self, request: &mut Request, access: Option<&mut RequestAccess>) -> Option<Response> {
        // The address comes first, because the audit event of a refused origin names it.
        let addressed = self
            .access_control
            .as_ref()
            .zip(access)
            .map_or(Ok(()), |(control, access)| control.find_address(access, request));
        let checked = addressed
            .and_then(|()| self.check_head(request))
            .and_then(|()| self.host_and_origin.check(request, &self.cors));
        match checked {
            Err(error) => Some(error.into_response()),
            Ok(()) => self.cors.preflight(request).or_else(|| webhook::permission(request)),
        }
    }

    fn check_head(&self, request: &Request) -> Result<(), ApiError> {
        let uri = request.uri();
        let uri_bytes = uri.path().len() + uri.query().map_or(0, str::len);
        if uri_bytes > URI_BYTES_MAX {
            return Err(ApiError::new(ErrorCode::UriTooLong, "the URI must not exceed 8192 bytes")
                .with("limit", URI_BYTES_MAX)
                .closing());
        }
        const BETWEEN: usize = 4; // Colon, space, carriage return and line feed.
        let head_bytes: usize =
            request.headers().iter().map(|(name, value)| name.as_str().len() + value.len() + BETWEEN).sum();
        if head_bytes + uri_bytes > self.head_bytes_max {
            let limit = self.head_bytes_max;
            let detail = format!("the request line and headers must not exceed {limit} bytes");
            return Err(ApiError::new(ErrorCode::HeadersTooLarge, detail).with("limit", limit).closing());
        }
        Ok(())
    }

    /// Sets the headers of a response, counts it and logs it.
    fn finish(&self, context: RequestContext, response: &mut Response) {
        let headers = response.headers_mut();
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(CROSS_ORIGIN_RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
        headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
        headers.insert(REQUEST_ID, context.id);
        routing::add_version(headers, &self.state);
        if self.cors.is_on() {
            headers.append(VARY, HeaderValue::from_static("origin"));
            if let Some(origin) = &context.origin {
                cors::allow_reading(headers, origin);
            }
        }
        // HTTP/2 has no such header and closes connections with a frame.
        if context.version == Version::HTTP_2 {
            headers.remove(CONNECTION);
        } else if self.state.is_closing() || context.body.is_unread() {
            // The unread rest of a body would be read as the next request, so the connection has to close.
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        // Otherwise long polls and endless streams would look like slow requests.
        let elapsed = context.started.elapsed();
        let waited = context.waited.saturating_add(context.body.waited());
        context.metrics.count(response.status(), elapsed.saturating_sub(waited));
        tracing::debug!(status = response.status().as_u16(), elapsed_us = elapsed.as_micros(), uri = %context.uri, "answered");
    }
}

/// Finalizes a response body: lists ignored request fields, charges the memory to `caller`, serializes an error, and
/// compresses the result.
async fn finish_body(response: Response, context: &RequestContext, caller: Option<&Gateway>) -> Response {
    let mut response = with_ignored_fields(as_problem(response)).await;
    // Health, metrics and the console's files have to get through when clients have taken all memory.
    let is_safe = context.method.is_safe();
    if let Some(caller) = caller.filter(|_| !is_safe || context.uri.path().starts_with("/v1/"))
        && let Err(error) = counted_body::count(&mut response, caller, context.version, is_safe).await
    {
        response = ApiError::from(error).into_response();
    }

    if let Some(error) = response.extensions_mut().remove::<ApiError>() {
        error.log(context.id.to_str().unwrap_or_default(), context.metrics.api());
        if context.is_from_event_source && error.code().is_retryable() {
            return reconnect_later(&error);
        }

        let path = context.uri.path();
        let error = hints::on_path(error, &context.method, path).with_kafka_rest_fields(path);
        write_problem(&mut response, &error, context);
    }
    if context.method != Method::HEAD && compress::applies_to(&response) {
        response = compress::response(response, context.coding, caller).await;
    }
    response
}

/// Converts the web framework's own error responses to this API's JSON error format (RFC 9457).
fn as_problem(response: Response) -> Response {
    let status = response.status();
    if status.is_success()
        || status.is_redirection()
        || status.is_informational()
        || response.extensions().get::<ApiError>().is_some()
    {
        return response;
    }
    let (code, detail) = match status {
        StatusCode::BAD_REQUEST => (ErrorCode::MalformedBody, "the request could not be read"),
        StatusCode::NOT_FOUND => (ErrorCode::RouteNotFound, "there is no such path"),
        StatusCode::METHOD_NOT_ALLOWED => (ErrorCode::MethodNotAllowed, "wrong method; see the Allow header"),
        StatusCode::PAYLOAD_TOO_LARGE => (ErrorCode::BodyTooLarge, "the body is larger than the node accepts"),
        StatusCode::UNSUPPORTED_MEDIA_TYPE => {
            (ErrorCode::UnsupportedMediaType, "this path does not accept the request's content type")
        }
        _ => (ErrorCode::Internal, "unexpected internal error; see the node's log"),
    };
    let problem = ApiError::new(code, detail);
    match code {
        ErrorCode::Internal => problem.logging(format_args!("status {status} has no problem body")).into_response(),
        _ => problem.into_response(),
    }
}

fn write_problem(response: &mut Response, error: &ApiError, context: &RequestContext) {
    let id = context.id.to_str().unwrap_or_default();
    let mut json = error.to_json(id, context.uri.path());
    json.push(b'\n');
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_JSON));
    replace_body(response, Body::from(json));
}

/// Adds `ignored_fields` to the response if the handler has ignored unknown fields.
async fn with_ignored_fields(mut response: Response) -> Response {
    let Some(IgnoredFields(fields)) = response.extensions_mut().remove::<IgnoredFields>() else {
        return response;
    };
    let (parts, body) = response.into_parts();
    let Ok(collected) = body.collect().await else {
        return ApiError::new(ErrorCode::Internal, "the response could not be built").into_response();
    };
    let mut json = collected.to_bytes().to_vec();
    let list = serde_json::to_string(&fields).unwrap_or_default(); // Strings can always be written as JSON.
    if let Some(end) = json.iter().rposition(|byte| *byte == b'}') {
        let comma = if json[..end].trim_ascii_end().ends_with(b"{") { "" } else { "," };
        json.splice(end..end, format!("{comma}\"ignored_fields\":{list}").into_bytes());
    }
    let mut response = Response::from_parts(parts, Body::empty());
    let body = counted_body::replacement(response.extensions(), json);
    replace_body(&mut response, body);
    response
}

/// Replaces the body. Hyper writes its `Content-Length`.
fn replace_body(response: &mut Response, body: Body) {
    response.headers_mut().remove(CONTENT_LENGTH);
    *response.body_mut() = body;
}
