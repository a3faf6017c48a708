//! Reads line-delimited bodies in pieces, where a piece is a group of consecutive lines. A body may be unbounded,
//! because only one piece is in memory.
//!
//! | [`SplitRule`] | a piece ends | effect |
//! |---|---|---|
//! | [`SplitRule::Counted`] | when it is full, or at the proper end of the body | a retried body has the same pieces |
//! | [`SplitRule::Arrived`] | after the last complete line that has arrived | no line waits, and the client may pause |
//!
//! If a body is interrupted, the bytes after its last line feed are never returned.

use std::convert::Infallible;
use std::ops::Range;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::CONTENT_LENGTH;
use bytes::{Bytes, BytesMut};
use tidegate_types::{ErrorCode, Limits};

use super::body::{IncomingBody, refuse};
use super::text_start::JsonStart;
use super::upload::{BodyLimits, BodyMemory, SMALL_START_BYTES, Upload};
use crate::error::ApiError;
use crate::state::ApiState;

/// A streaming client may pause indefinitely in the middle of a line if it has sent at most this many bytes of the
/// line. Such pauses are normal, because programs write to pipes in blocks rather than in lines. The rest of a longer
/// line must arrive within [`Limits::body_idle_timeout_ms`].
const PAUSED_BYTES_MAX: usize = SMALL_START_BYTES;

/// How a streamed request body is split into groups of lines, each of which is processed as a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SplitRule {
    /// A group of lines ends after a fixed number of lines or bytes, so a retried body is split the same way.
    Counted,
    /// A group of lines ends with the last complete line received, so no line waits for later ones.
    Arrived,
}

/// Reads a line-delimited request body incrementally, a group of lines at a time.
pub struct BodyLines {
    arriving: IncomingBody,
    cut: SplitRule,
    admission: Box<dyn BodyLimits>,
    /// Decompressed bytes that have not been returned as lines yet.
    buffer: BytesMut,
    /// The memory reservation for `buffer`, excluding the bytes of a read in progress.
    upload: Upload,
    line_bytes_max: usize,
    next_line: u64,
    ended: bool,
    /// An error that occurred in [`BodyLines::read_ahead`]. It is reported only after the complete lines that arrived
    /// before the error have been returned.
    failure: Option<ApiError>,
}

/// Consecutive lines of a body.
#[derive(Debug)]
pub struct Lines {
    /// Number of the first line, counted from 1.
    pub first_line: u64,
    /// The lines without their line feeds. Empty lines are included.
    pub lines: Vec<Bytes>,
    /// The memory reservation for these lines.
    pub memory: BodyMemory,
}

impl BodyLines {
    /// Creates a reader for `body`. The size limit for a whole request body applies to each line.
    ///
    /// # Errors
    /// 415 `unsupported-content-encoding`, 503 `overloaded`, `starting`, `draining`.
    pub fn new(state: &ApiState, headers: &HeaderMap, body: Body, cut: SplitRule) -> Result<Self, ApiError> {
        let admission = Box::new((state.gateway()?.clone(), state.waiting_bodies.clone()));
        Self::with_limits(admission, state.limits(), headers, body, cut)
    }

    fn with_limits(
        admission: Box<dyn BodyLimits>,
        limits: &Limits,
        headers: &HeaderMap,
        body: Body,
        cut: SplitRule,
    ) -> Result<Self, ApiError> {
        let unbounded = {
            let mut headers = headers.clone();
            headers.remove(CONTENT_LENGTH);
            headers
        };
        let upload = Upload::new(&*admission, None, limits.body_bytes);
        Ok(Self {
            arriving: IncomingBody::new(limits, &unbounded, body)?,
            cut,
            admission,
            buffer: BytesMut::new(),
            upload,
            line_bytes_max: limits.body_bytes,
            next_line: 1,
            ended: false,
            failure: None,
        })
    }

    /// The number of the next line, counted from 1.
    pub fn next_line(&self) -> u64 {
        self.next_line
    }

    /// Waits for the next group of lines, which ends at `lines_max` lines or `bytes_max` bytes. A group is shorter at
    /// the normal end of the body, and with [`SplitRule::Arrived`] if no more lines have arrived. Returns `None` after
    /// the last group. If this future is dropped, the next call starts at the same line.
    ///
    /// # Errors
    /// 413 `body-too-large` for a line over the limit, 400 `malformed-body`, 408 `request-timeout`, 503 `overloaded`.
    pub async fn next_lines(&mut self, lines_max: usize, bytes_max: usize) -> Result<Option<Lines>, ApiError> {
        self.count_bytes().await?;
        let mut found: Vec<Range<usize>> = Vec::new();
        let mut line_start = 0;
        let mut searched = 0;
        while found.len() < lines_max && line_start < bytes_max.max(1) {
            if let Some(at) = memchr::memchr(b'\n', &self.buffer[searched..]) {
                found.push(line_start..searched + at);
                line_start = searched + at + 1;
                searched = line_start;
            } else if self.ended {
                if line_start < self.buffer.len() {
                    found.push(line_start..self.buffer.len());
                    line_start = self.buffer.len();
                }
                break;
            } else if self.cut == SplitRule::Arrived && !found.is_empty() {
                break;
            } else {
                searched = self.buffer.len();
                self.check_line(searched - line_start, found.len())?;
                self.read_more(self.cut == SplitRule::Arrived && searched <= PAUSED_BYTES_MAX).await?;
            }
        }
        if found.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.take(&found, line_start)))
    }

    /// Reads up to `bytes_max` bytes ahead while the caller writes the previous lines to the log. This future never
    /// completes, so drop it when that write is done.
    pub async fn read_ahead(&mut self, bytes_max: usize) -> Infallible {
        // Do not wait for memory, because the previous piece still holds memory under the same limits.
        while self.upload.try_count(self.buffer.len())
            && self.buffer.len() < bytes_max
            && !self.ended
            && self.failure.is_none()
        {
            self.failure = self.receive(true).await.err();
        }
        std::future::pending().await
    }

    /// Waits for enough bytes to tell whether the body looks like JSON, without consuming them. Returns the first byte
    /// of the JSON, or `None` for text.
    ///
    /// # Errors
    /// As [`BodyLines::next_lines`].
    pub async fn json_start(&mut self) -> Result<Option<u8>, ApiError> {
        loop {
            match JsonStart::of(&self.buffer) {
                JsonStart::Json(first) => return Ok(Some(first)),
                JsonStart::Unclear if !self.ended && self.buffer.len() <= PAUSED_BYTES_MAX => {
                    self.read_more(self.cut == SplitRule::Arrived).await?;
                }
                JsonStart::Text | JsonStart::Unclear => return Ok(None),
            }
        }
    }

    /// Reads the rest of the body into one buffer, subject to the size limit for a line.
    ///
    /// # Errors
    /// As [`BodyLines::next_lines`].
    pub async fn rest(mut self) -> Result<(Bytes, BodyMemory), ApiError> {
        while !self.ended {
            self.check_line(self.buffer.len(), 0)?;
            self.read_more(false).await?;
        }
        self.check_line(self.buffer.len(), 0)?;
        Ok((self.buffer.freeze(), self.upload.finish()))
    }

    fn check_line(&self, length: usize, lines_before: usize) -> Result<(), ApiError> {
        if length <= self.line_bytes_max {
            return Ok(());
        }
        let line = self.next_line + lines_before as u64;
        let detail = format!("line {line} has more than {} bytes, which is the limit for a line", self.line_bytes_max);
        Err(ApiError::new(ErrorCode::BodyTooLarge, detail)
            .with("line", line)
            .with("limit", self.line_bytes_max)
            .closing())
    }

    async fn read_more(&mut self, is_idle_allowed: bool) -> Result<(), ApiError> {
        self.receive(is_idle_allowed).await?;
        self.count_bytes().await
    }

    async fn receive(&mut self, is_idle_allowed: bool) -> Result<(), ApiError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        self.arriving.is_idle_allowed = is_idle_allowed;
        self.ended = self.upload.large.await_client(self.arriving.read(&mut self.buffer)).await?.is_none();
        Ok(())
    }

    /// Counts the bytes in `buffer` in the node's memory limit.
    async fn count_bytes(&mut self) -> Result<(), ApiError> {
        self.upload.count(self.buffer.len()).await.map_err(refuse)
    }

    /// Removes the first `end` bytes from the buffer, and returns the lines at the byte ranges `found` within them.
    fn take(&mut self, found: &[Range<usize>], end: usize) -> Lines {
        let block = self.buffer.split_to(end).freeze();
        if self.buffer.len() <= PAUSED_BYTES_MAX {
            // Otherwise an incomplete line would keep the memory of the whole piece while the client pauses.
            self.buffer = BytesMut::from(self.buffer.as_ref());
        }
        let rest = Upload::new(&*self.admission, None, self.line_bytes_max).starting_with(self.buffer.len());
        let lines = Lines {
            first_line: self.next_line,
            lines: found.iter().map(|range| block.slice(range.clone())).collect(),
            memory: std::mem::replace(&mut self.upload, rest).finish(),
        };
        self.next_line += found.len() as u64;
        lines
    }
}

impl std::fmt::Debug for BodyLines {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BodyLines")
            .field("next_line", &self.next_line)
            .field("buffered", &self.buffer.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::time::Duration;

    use axum::http::HeaderValue;
    use axum::http::header::CONTENT_ENCODING;
    use futures_util::{FutureExt, StreamExt, stream};
    use proptest::prelude::*;
    use tidegate_cluster::{Limit, LimitKind};

    use super::*;

    fn limits() -> Limits {
        Limits { body_bytes: 100_000, body_idle_timeout_ms: 60, ..Limits::default() }
    }

    fn reader(admission: &Limit, headers: &HeaderMap, body: Body, cut: SplitRule) -> BodyLines {
        BodyLines::with_limits(Box::new(admission.clone()), &limits(), headers, body, cut).unwrap()
    }

    async fn all_lines(
        parts: Vec<Vec<u8>>,
        headers: &HeaderMap,
        lines_max: usize,
        bytes_max: usize,
    ) -> Vec<(u64, Vec<Vec<u8>>)> {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let body = Body::from_stream(stream::iter(parts.into_iter().map(Ok::<_, io::Error>)));
        let mut reader = reader(&admission, headers, body, SplitRule::Counted);
        let mut all = Vec::new();
        while let Some(lines) = reader.next_lines(lines_max, bytes_max).await.unwrap() {
            assert_eq!(reader.next_line(), lines.first_line + lines.lines.len() as u64);
            assert!(admission.used() >= lines.lines.iter().map(Bytes::len).sum());
            all.push((lines.first_line, lines.lines.iter().map(|line| line.to_vec()).collect()));
            // Reading ahead must not change the pieces.
            let _ = reader.read_ahead(bytes_max).now_or_never();
        }
        drop(reader);
        assert_eq!(admission.used(), 0);
        all
    }

    /// Lines are counted from 1. Empty lines count, and the last line needs no line feed.
    #[tokio::test]
    async fn lines_are_counted() {
        let body = b"one\n\ntwo\nthree".to_vec();
        let to_vec = |lines: &[&str]| lines.iter().map(|line| line.as_bytes().to_vec()).collect::<Vec<_>>();
        let expected = vec![(1, to_vec(&["one", ""])), (3, to_vec(&["two", "three"]))];
        assert_eq!(all_lines(vec![body], &HeaderMap::new(), 2, 1000).await, expected);
        assert_eq!(all_lines(vec![b"a\n".to_vec()], &HeaderMap::new(), 2, 1000).await, vec![(1, to_vec(&["a"]))]);
        assert!(all_lines(vec![], &HeaderMap::new(), 2, 1000).await.is_empty());
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        encoder.write_all(b"a\nb").unwrap();
        let gzip = HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static("gzip"))]);
        assert_eq!(all_lines(vec![encoder.finish().unwrap()], &gzip, 5, 1000).await, vec![(1, to_vec(&["a", "b"]))]);
    }

    /// A line over the limit is refused with its number. A long body of short lines is not.
    #[tokio::test]
    async fn long_lines_are_refused() {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let endless =
            || stream::iter([Ok::<_, io::Error>(b"{}\n".to_vec())]).chain(stream::repeat_with(|| Ok(vec![b'x'; 1000])));
        let mut counted = reader(&admission, &HeaderMap::new(), Body::from_stream(endless()), SplitRule::Counted);
        let mut arrived = reader(&admission, &HeaderMap::new(), Body::from_stream(endless()), SplitRule::Arrived);
        assert_eq!(arrived.next_lines(1000, 1 << 20).await.unwrap().map(|piece| piece.lines.len()), Some(1));
        for reader in [&mut counted, &mut arrived] {
            let error = reader.next_lines(1000, 1 << 20).await.unwrap_err();
            assert_eq!((error.code(), &error.extras()["line"]), (ErrorCode::BodyTooLarge, &2.into()));
        }
        let long: Vec<Vec<u8>> = (0..5000).map(|_| b"0123456789012345678901234567890123456789\n".to_vec()).collect();
        assert_eq!(all_lines(long, &HeaderMap::new(), 1000, 1 << 20).await.len(), 5);
    }

    /// Reads a body that sends `parts` and then breaks off or pauses forever. Returns the lines that were read, and the
    /// error code with which reading ended.
    async fn arrived(parts: &[&str], breaks: bool) -> (Vec<String>, Option<ErrorCode>) {
        let admission = Limit::new(LimitKind::Requests, 1 << 20);
        let parts: Vec<_> = parts.iter().map(|part| Ok(Bytes::copy_from_slice(part.as_bytes()))).collect();
        let end = if breaks {
            stream::iter([Err(io::Error::other("gone"))]).left_stream()
        } else {
            stream::pending().right_stream()
        };
        let mut reader = reader(
            &admission,
            &HeaderMap::new(),
            Body::from_stream(stream::iter(parts).chain(end)),
            SplitRule::Arrived,
        );
        let mut lines = Vec::new();
        loop {
            // Much longer than the idle timeout of other bodies.
            match tokio::time::timeout(Duration::from_millis(400), reader.next_lines(1000, 1 << 20)).await {
                Ok(Ok(piece)) => {
                    lines.extend(piece.unwrap().lines.iter().map(|line| String::from_utf8(line.to_vec()).unwrap()))
                }
                Ok(Err(error)) => return (lines, Some(error.code())),
                Err(_) => {
                    assert!(admission.used() <= PAUSED_BYTES_MAX, "a pausing client holds {} bytes", admission.used());
                    return (lines, None);
                }
            }
            let _ = reader.read_ahead(1 << 20).now_or_never();
        }
    }

    /// With [`SplitRule::Arrived`], each complete line is returned at once and the client may pause, unless it leaves a
    /// long incomplete line. If the connection breaks, an incomplete line is not returned.
    #[tokio::test]
    async fn lines_are_returned_as_they_arrive() {
        let whole = || vec!["one".to_owned(), "two".to_owned()];
        assert_eq!(arrived(&["one\n", "two\n"], false).await, (whole(), None));
        assert_eq!(arrived(&["on", "e\ntwo\nthr", "ee"], false).await, (whole(), None));
        assert_eq!(arrived(&["one\ntwo\nthree"], true).await, (whole(), Some(ErrorCode::MalformedBody)));
        let long = "x".repeat(PAUSED_BYTES_MAX + 1);
        assert_eq!(arrived(&["one\ntwo\n", &long], false).await, (whole(), Some(ErrorCode::RequestTimeout)));
    }

    #[tokio::test]
    async fn lines_wait_for_memory() {
        for cut in [SplitRule::Counted, SplitRule::Arrived] {
            let admission = Limit::new(LimitKind::Requests, 10);
            let taken = admission.admit(8).unwrap();
            let mut waiting = reader(&admission, &HeaderMap::new(), Body::from("line\n"), cut);
            let mut piece = Box::pin(waiting.next_lines(1000, 1 << 20));
            assert!((&mut piece).now_or_never().is_none(), "there is no room yet");

            drop(taken);
            assert_eq!(piece.await.unwrap().map(|piece| piece.lines.len()), Some(1));
        }
    }

    proptest! {
        /// With [`SplitRule::Counted`], lines are grouped the same way however the network splits the body.
        #[test]
        fn counted_pieces_do_not_depend_on_arrival(
            body in proptest::collection::vec(prop_oneof![Just(b'\n'), Just(b'a')], 0..200),
            cut in 1..50_usize,
            lines_max in 1..6_usize,
            bytes_max in 1..40_usize,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let whole = runtime.block_on(all_lines(vec![body.clone()], &HeaderMap::new(), lines_max, bytes_max));
            let parts = body.chunks(cut).map(<[u8]>::to_vec).collect();
            let cut = runtime.block_on(all_lines(parts, &HeaderMap::new(), lines_max, bytes_max));
            prop_assert_eq!(&whole, &cut);
            let mut joined = whole.into_iter().flat_map(|(_, lines)| lines).collect::<Vec<_>>().join(&b'\n');
            if body.ends_with(b"\n") {
                joined.push(b'\n');
            }
            prop_assert_eq!(joined, body);
        }
    }
}
