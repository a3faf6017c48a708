//! The service that hyper calls for each request on a connection.
//!
//! This is the outermost service, so only hyper sees its responses. It is therefore the only place where a body of
//! stored batches can be replaced by [placeholders](super::placeholders), provided that no layer has changed or read
//! the body.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::Body;
use axum::http::header::UPGRADE;
use axum::http::{Method, Request, Response, StatusCode, Uri, Version};
use axum::routing::future::RouteFuture;
use bytes::Bytes;
use futures_util::future::{BoxFuture, Either};
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;
use tidegate_listener::accept::ConnectionGuard;
use tidegate_listener::client::Client;

use super::activity::{Activity, BUSY, IDLE, RequestConnection, UPGRADED};
use super::placeholders::{PlaceholderBody, SendfileQueue};
use crate::response::stored_batches;
use crate::state::WaitingBodies;

/// A fast path that handles a request without the router, or else returns the request unchanged.
pub(crate) type Shortcut =
    Arc<dyn Fn(Request<Body>, &Arc<Client>) -> ControlFlow<ShortcutFuture, Request<Body>> + Send + Sync>;

type ShortcutFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The hyper service that routes one connection's requests.
pub(super) struct HttpService {
    pub(super) app: Router,
    pub(super) shortcut: Shortcut,
    pub(super) client: Arc<Client>,
    pub(super) activity: Arc<Activity>,
    pub(super) waiting_bodies: Option<WaitingBodies>,
    pub(super) guard: ConnectionGuard,
    /// The queue for stored batches that are sent with `sendfile`; `None` if the connection cannot use `sendfile`.
    pub(super) sendfile_queue: Option<Arc<SendfileQueue>>,
}

impl hyper::service::Service<Request<Incoming>> for HttpService {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, request: Request<Incoming>) -> ResponseFuture {
        self.activity.set_phase(BUSY);
        let activity = Arc::clone(&self.activity);
        let is_get = request.method() == Method::GET && request.version() == Version::HTTP_11;
        let sendfile_queue = self.sendfile_queue.clone().filter(|_| is_get);

        // A fetch on the fast path can also be a long poll.
        let mut request = request.map(Body::new);
        if is_get {
            copy_uri(&mut request);
        }
        let mut request = match (self.shortcut)(request, &self.client) {
            ControlFlow::Break(answer) => {
                return ResponseFuture { response: Either::Left(answer), activity, sendfile_queue };
            }
            ControlFlow::Continue(request) => request,
        };

        if !is_get {
            copy_uri(&mut request);
        }
        request.extensions_mut().insert(Arc::clone(&self.client));
        if !request.body().is_end_stream() {
            request.extensions_mut().insert(RequestConnection(Arc::clone(&self.activity)));
            if let Some(waiting_bodies) = &self.waiting_bodies {
                request.extensions_mut().insert(waiting_bodies.clone());
            }
        }
        if request.headers().contains_key(UPGRADE) {
            request.extensions_mut().insert(self.guard.clone());
        }
        let response = Either::Right(tower::Service::call(&mut self.app.clone(), request));
        ResponseFuture { response, activity, sendfile_queue }
    }
}

/// Copies the URI out of hyper's read buffer, so that a long poll does not keep the whole buffer alive.
fn copy_uri(request: &mut Request<Body>) {
    if let Ok(copy) = Uri::try_from(request.uri().to_string()) {
        *request.uri_mut() = copy;
    }
}

/// The future that yields a handler's response.
pub(super) struct ResponseFuture {
    response: Either<ShortcutFuture, RouteFuture<Infallible>>,
    activity: Arc<Activity>,
    sendfile_queue: Option<Arc<SendfileQueue>>,
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut response = ready!(Pin::new(&mut self.response).poll(context))?;
        let next_phase = if response.status() == StatusCode::SWITCHING_PROTOCOLS { UPGRADED } else { IDLE };
        let ranges = stored_batches::take_ranges(&mut response);
        let activity = Arc::clone(&self.activity);
        Poll::Ready(Ok(match (ranges, self.sendfile_queue.take()) {
            // This drops the body that would copy the batches, and releases the memory that was reserved for it.
            (Some(ranges), Some(queue)) => response.map(|_| ResponseBody {
                content: Content::Stored(PlaceholderBody::new(&ranges, queue)),
                activity,
                next_phase,
            }),
            _ => response.map(|body| ResponseBody { content: Content::Bytes(body), activity, next_phase }),
        }))
    }
}

/// The body of a response. When it is dropped, the request is over.
pub(super) struct ResponseBody {
    content: Content,
    activity: Arc<Activity>,
    next_phase: u8,
}

enum Content {
    Bytes(Body),
    Stored(PlaceholderBody),
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        match &mut self.content {
            Content::Bytes(body) => Pin::new(body).poll_frame(context),
            Content::Stored(body) => Poll::Ready(body.next_frame().map(Ok)),
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Bytes(body) => body.is_end_stream(),
            Content::Stored(body) => body.bytes_left() == 0,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Bytes(body) => body.size_hint(),
            Content::Stored(body) => SizeHint::with_exact(body.bytes_left()),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.activity.set_phase(self.next_phase);
    }
}
