//! Tracks whether a request body was read to its end, and how long the node waited for it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use axum::http::Version;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};

/// The read progress of a request body; `None` if the request has no body.
#[derive(Debug, Default)]
pub(super) struct BodyWatcher(Option<Arc<ReadProgress>>);

#[derive(Debug, Default)]
struct ReadProgress {
    has_ended: AtomicBool,
    waited_us: AtomicU64,
}

impl BodyWatcher {
    /// Whether the end of the body has not been read.
    pub(super) fn is_unread(&self) -> bool {
        self.0.as_ref().is_some_and(|reading| !reading.has_ended.load(Ordering::Relaxed))
    }

    /// How long handlers have waited for parts of the body.
    pub(super) fn waited(&self) -> Duration {
        Duration::from_micros(self.0.as_ref().map_or(0, |reading| reading.waited_us.load(Ordering::Relaxed)))
    }
}

/// Wraps the request's body to track whether it is read to its end, and how long reads wait.
pub(super) fn watch(request: Request) -> (Request, BodyWatcher) {
    if request.body().is_end_stream() {
        return (request, BodyWatcher::default());
    }
    let reading = Arc::new(ReadProgress::default());
    // An unread body does no harm in HTTP/2, where only its stream ends.
    reading.has_ended.store(request.version() == Version::HTTP_2, Ordering::Relaxed);
    let watcher = BodyWatcher(Some(Arc::clone(&reading)));
    (request.map(|body| Body::new(WatchedBody { body, reading, waits_since: None })), watcher)
}

struct WatchedBody {
    body: Body,
    reading: Arc<ReadProgress>,
    waits_since: Option<Instant>,
}

impl WatchedBody {
    fn end_wait(&mut self) {
        if let Some(since) = self.waits_since.take() {
            let waited_us = u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.reading.waited_us.fetch_add(waited_us, Ordering::Relaxed);
        }
    }
}

impl HttpBody for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if polled.is_pending() {
            self.waits_since.get_or_insert_with(Instant::now);
        }
        let frame = ready!(polled);
        self.end_wait();
        if frame.is_none() || self.body.is_end_stream() {
            self.reading.has_ended.store(true, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for WatchedBody {
    fn drop(&mut self) {
        // If the body arrives too slowly, the handler gives up in the middle of a wait.
        self.end_wait();
    }
}
