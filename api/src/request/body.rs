//! Reads request bodies, with limits on their size, their duration, and the total memory of all bodies.
//!
//! The next part of a body has to arrive within [`Limits::body_idle_timeout_ms`]. A body that is read as a whole may
//! take that time plus one second for each 64 KiB, and 10 minutes at most. A request that exceeds either limit fails
//! with 408 `request-timeout`.
//!
//! At most 256 KiB is reserved in advance, whatever `Content-Length` says. Bytes count against the node's memory limit
//! from their arrival until the [`BodyMemory`] is dropped.

use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::poll_immediate;
use http_body::Body as _;
use http_body_util::BodyExt;
use tidegate_cluster::LimitKind;
use tidegate_types::compression::CompressionError;
use tidegate_types::{Codec, ErrorCode, Limits};

use super::decode::{Decoder, content_coding, undecodable};
use super::upload::{BodyLimits, BodyMemory, Upload};
use crate::error::ApiError;
use crate::state::ApiState;

/// Bytes that are decompressed in one step.
const DECODE_BYTES: usize = 64 << 10;
/// Each time it has decompressed this many bytes, the task that reads a body yields, so that other tasks can run on its
/// thread.
const YIELD_BYTES: usize = 1 << 20;
/// The minimum rate at which a non-streaming body must arrive, after an initial allowance of one idle timeout. Without
/// it, a client could keep a request open by trickling bytes.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;
/// The buffer for a body with a `Content-Length` is allocated at once up to this size.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// The maximum time for receiving a non-streaming body of any size.
const WHOLE_MAX: Duration = Duration::from_secs(600);

/// Reads and decompresses a whole body.
///
/// # Errors
/// 413 `body-too-large`, 415 `unsupported-content-encoding`, 400 `malformed-body`, 408 `request-timeout`, 503
/// `overloaded`, `starting` or `draining`.
pub async fn read_body(state: &ApiState, headers: &HeaderMap, body: Body) -> Result<(Bytes, BodyMemory), ApiError> {
    read_whole(&(state.gateway()?, state.waiting_bodies.clone()), state.limits(), headers, body).await
}

async fn read_whole(
    admission: &dyn BodyLimits,
    limits: &Limits,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Bytes, BodyMemory), ApiError> {
    if is_snappy(headers) {
        return Box::pin(read_snappy(admission, limits, headers, body)).await;
    }
    read_streamable(admission, limits, headers, body).await
}

async fn read_snappy(
    admission: &dyn BodyLimits,
    limits: &Limits,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Bytes, BodyMemory), ApiError> {
    let mut as_sent = headers.clone();
    as_sent.remove(CONTENT_ENCODING);
    let (compressed, mut permit) = read_streamable(admission, limits, &as_sent, body).await?;
    let plain = match Codec::Snappy.decompress(&compressed, limits.body_bytes) {
        Ok(plain) => plain,
        Err(CompressionError::TooLarge { .. }) => return Err(too_large(limits)),
        Err(CompressionError::Malformed { .. }) => return Err(undecodable()),
    };
    permit.small.grow(plain.len()).map_err(refuse)?;
    Ok((plain.into(), permit))
}

/// Whether the body is one snappy block, as Prometheus' `remote_write` sends it. Such a body cannot be decompressed
/// incrementally, because it can refer back to any earlier byte.
fn is_snappy(headers: &HeaderMap) -> bool {
    let mut values = headers.get_all(CONTENT_ENCODING).iter();
    values.next().is_some_and(|value| value.as_bytes().trim_ascii().eq_ignore_ascii_case(b"snappy"))
        && values.next().is_none()
}

async fn read_streamable(
    admission: &dyn BodyLimits,
    limits: &Limits,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Bytes, BodyMemory), ApiError> {
    let mut arriving = IncomingBody::new(limits, headers, body)?;
    arriving.is_whole = true;
    if arriving.decoder.is_none() {
        let Some(first) = arriving.frame().await? else {
            return Ok((Bytes::new(), admission.of(LimitKind::Requests).empty_permit().into()));
        };
        if arriving.body.is_end_stream() {
            check_size(first.len(), limits)?;
            // The body has fully arrived, so the client cannot hold on to the memory. Skip the per-user limit.
            let permit = admission.of(LimitKind::Requests).whole().admit(first.len()).map_err(refuse)?;
            return Ok((first, permit.into())); // Most bodies arrive in one part and are not copied.
        }
        arriving.pending = first;
    }
    Box::pin(read_parts(admission, limits, arriving)).await
}

async fn read_parts(
    admission: &dyn BodyLimits,
    limits: &Limits,
    mut arriving: IncomingBody,
) -> Result<(Bytes, BodyMemory), ApiError> {
    let length = arriving.plain_length();
    let mut upload = Upload::new(admission, length, limits.body_bytes);
    let mut whole = BytesMut::with_capacity(length.unwrap_or(0).min(BUFFER_BYTES_MAX));
    let started = arriving.started;
    while upload.large.await_client(arriving.read(&mut whole)).await?.is_some() {
        check_size(whole.len(), limits)?;
        upload.count(whole.len()).await.map_err(refuse)?;
        // Time spent waiting for memory does not count against the client.
        arriving.started = started + upload.waited;
    }
    Ok((whole.freeze(), upload.finish()))
}

fn check_size(size: usize, limits: &Limits) -> Result<(), ApiError> {
    if size > limits.body_bytes {
        return Err(too_large(limits));
    }
    Ok(())
}

fn too_large(limits: &Limits) -> ApiError {
    let limit = limits.body_bytes;
    ApiError::new(ErrorCode::BodyTooLarge, format!("the body exceeds {limit} bytes, as sent or decompressed"))
        .with("limit", limit)
        .closing()
}

/// Builds the error response for a request whose body was not fully read. It closes the connection, because the rest of
/// the body would be mistaken for the next request.
pub(super) fn refuse(error: tidegate_cluster::Error) -> ApiError {
    ApiError::from(error).closing()
}

/// A body that is being received.
pub(super) struct IncomingBody {
    body: Body,
    decoder: Option<Box<Decoder>>,
    /// Body bytes that were received but not yet decompressed.
    pending: Bytes,
    /// The body's declared `Content-Length`, if any.
    length: Option<u64>,
    idle_timeout: Duration,
    /// Whether the body is read as a whole, and so has an overall time limit, rather than streamed.
    is_whole: bool,
    /// Whether the client may pause indefinitely.
    pub(super) is_idle_allowed: bool,
    started: Instant,
    received: u64,
    decoded_since_yield: usize,
}

impl IncomingBody {
    pub(super) fn new(limits: &Limits, headers: &HeaderMap, body: Body) -> Result<Self, ApiError> {
        let decoder = content_coding(headers)?.map(Decoder::new).transpose()?.map(Box::new);
        let length =
            headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()).and_then(|text| text.parse::<u64>().ok());
        if length.is_some_and(|length| length > limits.body_bytes as u64) {
            // A client that sent `Expect: 100-continue` gets this before it sends the body.
            return Err(too_large(limits));
        }
        Ok(Self {
            body,
            decoder,
            pending: Bytes::new(),
            length,
            idle_timeout: Duration::from_millis(limits.body_idle_timeout_ms),
            is_whole: false,
            is_idle_allowed: false,
            started: Instant::now(),
            received: 0,
            decoded_since_yield: 0,
        })
    }

    /// The stated length of a body that is not compressed.
    fn plain_length(&self) -> Option<usize> {
        self.length.filter(|_| self.decoder.is_none()).and_then(|length| length.try_into().ok())
    }

    /// Appends decompressed bytes to `to`. Returns their number, or `None` at the end of the body. If this future is
    /// dropped, no bytes are lost: they are in `to` or come with the next call.
    pub(super) async fn read(&mut self, to: &mut BytesMut) -> Result<Option<usize>, ApiError> {
        loop {
            if let Some(read) = self.take_pending(to).await? {
                return Ok(Some(read));
            }
            match self.frame().await? {
                Some(frame) => self.pending = frame,
                None => {
                    self.decoder.as_deref().map_or(Ok(()), Decoder::finish)?;
                    return Ok(None);
                }
            }
        }
    }

    /// Decompresses pending bytes into `to`. Returns `None` if no output was produced.
    async fn take_pending(&mut self, to: &mut BytesMut) -> Result<Option<usize>, ApiError> {
        let Some(decoder) = &mut self.decoder else {
            let read = self.pending.len();
            to.extend_from_slice(&std::mem::take(&mut self.pending));
            return Ok(Some(read).filter(|read| *read > 0));
        };
        // A decoder may have more output although it has read all its input.
        let start = to.len();
        to.resize(start + DECODE_BYTES, 0);
        let mut input = self.pending.as_ref();
        let outcome = decoder.decode(&mut input, &mut to[start..]);
        let used = self.pending.len() - input.len();
        let read = *outcome.as_ref().unwrap_or(&0);
        to.truncate(start + read);
        self.pending.advance(used);
        outcome?;
        self.decoded_since_yield += read;
        if self.decoded_since_yield >= YIELD_BYTES {
            self.decoded_since_yield = 0;
            tokio::task::yield_now().await;
        }
        Ok(Some(read).filter(|read| *read > 0))
    }

    /// The next part of the body as received.
    async fn frame(&mut self) -> Result<Option<Bytes>, ApiError> {
        loop {
            // Most bodies arrive with their head and need no timer.
            let arrived = match poll_immediate(self.body.frame()).await {
                Some(frame) => Ok(frame),
                None => tokio::time::timeout(self.frame_timeout(), self.body.frame()).await,
            };
            let frame = match arrived {
                Err(_) => return Err(ApiError::new(ErrorCode::RequestTimeout, "timed out reading the body").closing()),
                Ok(None) => return Ok(None),
                Ok(Some(Err(error))) => {
                    // The body also fails when the caller's credential expires or is revoked.
                    let mut causes = std::iter::successors(std::error::Error::source(&error), |error| error.source());
                    let ended = causes
                        .find_map(|cause| cause.downcast_ref::<tidegate_cluster::Error>())
                        .cloned()
                        .map(ApiError::from);
                    let cut =
                        || ApiError::malformed_body("the body ended before its stated length, or its framing is wrong");
                    return Err(ended.unwrap_or_else(cut).closing());
                }
                Ok(Some(Ok(frame))) => frame,
            };
            if let Ok(data) = frame.into_data() // Trailers are ignored.
                && !data.is_empty()
            {
                self.received += data.len() as u64;
                return Ok(Some(data));
            }
        }
    }

    /// How long to wait for more bytes of the body before timing out.
    fn frame_timeout(&self) -> Duration {
        if self.is_idle_allowed {
            return Duration::MAX;
        }
        if !self.is_whole || self.received == 0 {
            return self.idle_timeout;
        }
        time_allowed(self.idle_timeout, self.received).saturating_sub(self.started.elapsed()).min(self.idle_timeout)
    }
}

/// The time allowed for receiving the first `received` bytes of a non-streaming body.
fn time_allowed(idle_timeout: Duration, received: u64) -> Duration {
    let at_lowest_rate = Duration::from_millis(received.saturating_mul(1_000) / BYTES_PER_SECOND_MIN);
    idle_timeout.saturating_add(at_lowest_rate).min(WHOLE_MAX)
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::task::Poll;

    use axum::http::HeaderValue;
    use axum::http::header::CONTENT_ENCODING;
    use futures_util::{StreamExt, stream};
    use tidegate_cluster::Limit;

    use super::*;

    fn limits() -> Limits {
        Limits { body_bytes: 100_000, body_idle_timeout_ms: 60, ..Limits::default() }
    }

    fn pieces(pieces: Vec<Vec<u8>>) -> Body {
        Body::from_stream(stream::iter(pieces.into_iter().map(Ok::<_, io::Error>)))
    }

    fn gzip_headers() -> HeaderMap {
        HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static("gzip"))])
    }

    fn gzipped(plain: &[u8]) -> Vec<u8> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    }

    async fn code_of(admission: &Limit, headers: HeaderMap, body: Body) -> ErrorCode {
        let error = read_whole(admission, &limits(), &headers, body).await.unwrap_err();
        assert_eq!(admission.used(), 0, "a failed read releases its memory");
        error.code()
    }

    /// A body is read intact, however it is split or compressed. Its memory stays reserved until the permit is dropped.
    #[tokio::test]
    async fn whole_bodies_are_read() {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let whole = Bytes::from(vec![7; 5000]);
        let (read, permit) =
            read_whole(&admission, &limits(), &HeaderMap::new(), Body::from(whole.clone())).await.unwrap();
        assert_eq!(read.as_ptr(), whole.as_ptr(), "one piece is not copied");
        assert_eq!(admission.used(), 5000);
        drop(permit);
        let many = pieces(vec![b"ab".to_vec(), vec![], b"c".to_vec()]);
        let (read, permit) = read_whole(&admission, &limits(), &HeaderMap::new(), many).await.unwrap();
        assert_eq!((read.as_ref(), admission.used()), (b"abc".as_slice(), 3));
        drop(permit);
        let coded: Vec<Vec<u8>> = gzipped(&[9; 90_000]).chunks(11).map(<[u8]>::to_vec).collect();
        let (read, _permit) = read_whole(&admission, &limits(), &gzip_headers(), pieces(coded)).await.unwrap();
        assert!(read == vec![9; 90_000] && admission.used() == 90_000);
    }

    /// A block of snappy is decompressed. One that is damaged or states a size over the limit is refused.
    #[tokio::test]
    async fn blocks_of_snappy_are_read() {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let headers = || HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static("Snappy"))]);
        // The size; then a literal of three bytes, and a copy of these.
        let block = b"\x09\x08abc\x09\x03".to_vec();
        let parts = pieces(vec![block[..3].to_vec(), block[3..].to_vec()]);
        assert_eq!(read_whole(&admission, &limits(), &headers(), parts).await.unwrap().0.as_ref(), b"abcabcabc");
        assert_eq!(code_of(&admission, headers(), Body::from(block[..5].to_vec())).await, ErrorCode::MalformedBody);
        assert_eq!(
            code_of(&admission, headers(), Body::from(b"\xa1\x8d\x06\x08abc".to_vec())).await,
            ErrorCode::BodyTooLarge
        );
    }

    /// A body whose `Content-Length` exceeds the limit is refused before a byte is read. A body without that header is
    /// refused as soon as it exceeds the limit.
    #[tokio::test]
    async fn large_bodies_are_refused() {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let stated = HeaderMap::from_iter([(CONTENT_LENGTH, HeaderValue::from_static("100001"))]);
        let unread =
            Body::from_stream(stream::poll_fn(|_| -> Poll<Option<io::Result<Bytes>>> { panic!("the body is read") }));
        assert_eq!(code_of(&admission, stated, unread).await, ErrorCode::BodyTooLarge);
        let endless = Body::from_stream(stream::repeat_with(|| Ok::<_, io::Error>(vec![0; 1000])));
        assert_eq!(code_of(&admission, HeaderMap::new(), endless).await, ErrorCode::BodyTooLarge);
        let huge = HeaderMap::from_iter([(CONTENT_LENGTH, HeaderValue::from_static("99999999999999999999"))]);
        let short = read_whole(&admission, &limits(), &huge, Body::from("x")).await.unwrap();
        assert_eq!(short.0.as_ref(), b"x", "an invalid length is ignored");
    }

    /// A small body that decompresses to a huge one is refused as soon as it passes the limit.
    #[tokio::test]
    async fn decompression_bombs_are_refused() {
        let admission = Limit::new(LimitKind::Requests, 100_000 + DECODE_BYTES);
        let bomb = gzipped(&vec![0; 50_000_000]);
        assert!(bomb.len() < 100_000);
        // The admission has room for the limit and one more step, so a decoder that does more would fail with
        // `overloaded`.
        assert_eq!(code_of(&admission, gzip_headers(), Body::from(bomb)).await, ErrorCode::BodyTooLarge);
    }

    /// All bodies together stay within the node's memory limit.
    #[tokio::test]
    async fn all_bodies_share_a_limit() {
        let admission = Limit::new(LimitKind::Requests, 5000);
        let held = read_whole(&admission, &limits(), &HeaderMap::new(), Body::from(vec![0; 3000])).await.unwrap();
        let error = read_whole(&admission, &limits(), &HeaderMap::new(), Body::from(vec![0; 3000])).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::Overloaded);
        drop(held);
        assert!(read_whole(&admission, &limits(), &HeaderMap::new(), Body::from(vec![0; 3000])).await.is_ok());
    }

    /// A body that stops, is too slow, breaks off, or cannot be decompressed fails with the right code.
    #[tokio::test]
    async fn broken_bodies_fail() {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let first = || stream::iter([Ok::<_, io::Error>(vec![1; 10])]);
        let stops = Body::from_stream(first().chain(stream::pending()));
        assert_eq!(code_of(&admission, HeaderMap::new(), stops).await, ErrorCode::RequestTimeout);
        let trickles = stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_millis(5)).await;
            Some((Ok::<_, io::Error>(vec![1; 1]), ()))
        });
        assert_eq!(code_of(&admission, HeaderMap::new(), Body::from_stream(trickles)).await, ErrorCode::RequestTimeout);
        // About 12 KB a second: never idle, but below the lowest rate.
        let slow = stream::unfold((), |()| async {
            tokio::time::sleep(Duration::from_millis(5)).await;
            Some((Ok::<_, io::Error>(vec![1; 64]), ()))
        });
        assert_eq!(code_of(&admission, HeaderMap::new(), Body::from_stream(slow)).await, ErrorCode::RequestTimeout);
        let breaks = Body::from_stream(first().chain(stream::iter([Err(io::Error::other("gone"))])));
        assert_eq!(code_of(&admission, HeaderMap::new(), breaks).await, ErrorCode::MalformedBody);
        assert_eq!(code_of(&admission, gzip_headers(), Body::from("plain")).await, ErrorCode::MalformedBody);
        let cut = gzipped(b"cut short")[..15].to_vec();
        assert_eq!(code_of(&admission, gzip_headers(), Body::from(cut)).await, ErrorCode::MalformedBody);
    }

    /// A larger body may take longer, but never more than 10 minutes.
    #[test]
    fn time_depends_on_size() {
        let idle = Duration::from_secs(30);
        assert_eq!(time_allowed(idle, 1), idle);
        assert_eq!(time_allowed(idle, 32 << 20), Duration::from_secs(30 + 512));
        assert_eq!((time_allowed(idle, 1 << 30), time_allowed(idle, u64::MAX)), (WHOLE_MAX, WHOLE_MAX));
    }
}
