//! Responses that consist of stored batches. They are sent with `sendfile` where possible, and otherwise read from the
//! files.
//!
//! The fallback body reads 256 KiB at a time on blocking threads, which works over HTTP/2 and behind any middleware. A
//! [connection](crate::connection) that supports `sendfile` takes the file ranges instead ([`take_ranges`]), unless
//! middleware has changed the response, or there are many small ranges because aborted batches were skipped.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use metrics::Counter;
use tidegate_cluster::stored::{Pieces, start_read};
use tidegate_cluster::{Error, FileRange, FileRanges, Limit, Permit};
use tidegate_model::tasks::Running;

use super::counted_body::counted;

/// Bytes that are read at a time.
const READ_BYTES: u64 = 256 << 10;
/// How many file read buffers one response can hold: one being filled, one ready, and two waiting to be sent.
const READS_MAX: u64 = 4;

/// A response extension with the body's file ranges, so that the connection can send them with `sendfile` instead.
#[derive(Debug, Clone)]
struct UnreadBody {
    ranges: FileRanges,
    /// Whether the body has been read from, or dropped.
    is_used: Arc<AtomicBool>,
}

/// A 200 response with these batches. The memory for reading them is reserved here.
///
/// # Errors
/// [`Error::Overloaded`].
pub(crate) fn response(headers: HeaderMap, ranges: FileRanges, in_flight: &Limit) -> Result<Response<Body>, Error> {
    let memory = usize::try_from(ranges.bytes().min(READ_BYTES * READS_MAX)).unwrap_or(usize::MAX);
    let body = FileBody::new(&ranges, in_flight.admit(memory)?);
    let is_used = Arc::clone(&body.is_used);
    let mut response = Response::new(Body::new(body));
    *response.headers_mut() = headers;
    if !ranges.is_scattered() && ranges.can_be_sent() && ranges.bytes() > 0 {
        response.extensions_mut().insert(UnreadBody { ranges, is_used });
    }
    Ok(response)
}

/// Takes the log file ranges that make up a response's body, so that they can be sent with `sendfile`. Returns `None`
/// if the body is not made of files, or if middleware has read or changed it.
pub(crate) fn take_ranges(response: &mut Response<Body>) -> Option<FileRanges> {
    let UnreadBody { ranges, is_used } = response.extensions_mut().remove::<UnreadBody>()?;
    (!is_used.load(Ordering::Acquire) && is_plain(response, ranges.bytes())).then_some(ranges)
}

/// Whether the response body is still exactly `bytes` long, and has no encoding such as compression.
fn is_plain(response: &Response<Body>, bytes: u64) -> bool {
    let headers = response.headers();
    let is_length = |value: &HeaderValue| value.to_str().ok().and_then(|text| text.parse().ok()) == Some(bytes);
    matches!(response.status(), StatusCode::OK | StatusCode::PARTIAL_CONTENT)
        && !headers.contains_key(CONTENT_ENCODING)
        && !headers.contains_key(TRANSFER_ENCODING)
        && headers.get_all(CONTENT_LENGTH).iter().all(is_length)
        && response.body().size_hint().exact() == Some(bytes)
}

/// Counts the bytes of stored batches that `sendfile` sent.
pub(crate) fn sendfile_bytes() -> Counter {
    metrics::counter!("tidegate_fetch_bytes_total", "path" => "sendfile")
}

/// A body that reads files into memory. It reads the next buffer while the previous one is being sent.
struct FileBody {
    pieces: Pieces,
    bytes_left: u64,
    reading: Option<Running<io::Result<Vec<u8>>>>,
    permit: Arc<Permit>,
    is_used: Arc<AtomicBool>,
}

impl FileBody {
    fn new(ranges: &FileRanges, permit: Permit) -> Self {
        let pieces = ranges.pieces(READ_BYTES);
        let bytes_left = ranges.bytes();
        Self { pieces, bytes_left, reading: None, permit: Arc::new(permit), is_used: Arc::default() }
    }

    fn read_next(&mut self) -> Option<Running<io::Result<Vec<u8>>>> {
        let pieces = self.pieces.next_group()?;
        Some(start_read(pieces.first()?.owner, move || FileRange::read_all(&pieces)))
    }
}

impl HttpBody for FileBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = &mut *self;
        this.is_used.store(true, Ordering::Release);
        if this.reading.is_none() {
            this.reading = this.read_next();
        }
        let Some(reading) = &mut this.reading else { return Poll::Ready(None) };
        let read = ready!(Pin::new(reading).poll(context));
        this.reading = None;
        let bytes = read
            .map_err(io::Error::other)
            .flatten()
            .inspect_err(|error| tracing::warn!(%error, "stored batches were not read"))?;
        this.reading = this.read_next();
        this.bytes_left -= bytes.len() as u64;
        metrics::counter!("tidegate_fetch_bytes_total", "path" => "copy").increment(bytes.len() as u64);
        Poll::Ready(Some(Ok(Frame::data(counted(bytes, Arc::clone(&this.permit))))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left)
    }
}

impl Drop for FileBody {
    fn drop(&mut self) {
        // A middleware has replaced this body, so its ranges must not be sent.
        self.is_used.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tidegate_cluster::LimitKind;

    use super::*;

    /// Builds the kind of response that [`response`] returns when the files can be sent with `sendfile`.
    fn sendable() -> Response<Body> {
        let ranges = FileRanges::default();
        let body = FileBody::new(&ranges, Limit::new(LimitKind::Requests, 0).admit(0).unwrap());
        let is_used = Arc::clone(&body.is_used);
        let mut response = Response::new(Body::new(body));
        response.extensions_mut().insert(UnreadBody { ranges, is_used });
        response
    }

    /// `sendfile` is used only if no middleware has changed the response.
    #[tokio::test]
    async fn changed_responses_keep_their_body() {
        assert!(take_ranges(&mut sendable()).is_some());
        assert!(take_ranges(&mut Response::new(Body::empty())).is_none(), "any other response");

        let mut collected = sendable();
        let body = std::mem::take(collected.body_mut());
        *collected.body_mut() = Body::from(body.collect().await.unwrap().to_bytes());
        assert!(take_ranges(&mut collected).is_none(), "a middleware has read the body, and its length is the same");

        let mut replaced = sendable();
        *replaced.body_mut() = Body::empty();
        assert!(take_ranges(&mut replaced).is_none(), "another body of the same length");

        let mut begun = sendable();
        assert!(begun.body_mut().frame().await.is_none());
        assert!(take_ranges(&mut begun).is_none(), "a middleware has begun to read");

        for (name, value) in [(CONTENT_ENCODING, "gzip"), (TRANSFER_ENCODING, "chunked"), (CONTENT_LENGTH, "1")] {
            let mut encoded = sendable();
            encoded.headers_mut().insert(&name, HeaderValue::from_static(value));
            assert!(take_ranges(&mut encoded).is_none(), "{name}: {value}");
        }
        let mut refused = sendable();
        *refused.status_mut() = StatusCode::NOT_FOUND;
        assert!(take_ranges(&mut refused).is_none(), "another status");
    }
}
