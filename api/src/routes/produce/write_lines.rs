//! Writes the lines of a body as they arrive, each as a record.
//!
//! A body may last for days. It is split into pieces of up to 1,000 lines, which are written in order, each completely
//! or not at all. If a stream fails, **all lines before the error's `line` are written**, and no later line is, unless
//! `in_doubt` says that some may be. A client can therefore resume at `line`. As always, `side_effects` refers to the
//! whole body: it is `none` only if no line was written.
//!
//! | | without an `Idempotency-Key` | with one |
//! |---|---|---|
//! | a piece ends | after the last complete line that has arrived | after 1,000 lines, or at the body's proper end |
//! | if the connection breaks | all complete lines are written | the incomplete piece is not written |
//! | the client may pause | as long as it is reachable | as with any body |
//! | the stream may last | without limit | up to ten minutes |
//!
//! With a key, piece boundaries depend only on the body, because a retry is deduplicated piece by piece and a shorter
//! piece would not match. Producer headers are rejected, because sequence numbers apply to one partition and a stream's
//! lines go to several.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Version;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tidegate_cluster::{Gateway, Produce, ProduceOptions, Topic};
use tidegate_model::tasks;
use tidegate_types::{ErrorCode, SideEffects, TopicConfig};
use tokio::time::Instant;

use super::line_form::LineForm;
use super::progress::Progress;
use crate::connection::{IdleAllowed, RequestConnection};
use crate::error::ApiError;
use crate::produce::problem::produce_problem;
use crate::produce::submit::AckOptions;
use crate::request::{BodyLines, Lines, SplitRule, is_utf16, without_bom};
use crate::state::ApiState;

/// The maximum number of lines that a streamed produce request writes at a time. After a failure, at most this many
/// have an unknown outcome.
const PIECE_LINES: usize = 1_000;
/// The maximum bytes of a stream's lines in one write, and the maximum that is read ahead during that write.
const PIECE_BYTES: usize = 1 << 20;
/// How long a streamed produce request retries a write while the partitions are overloaded.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(5);
const ROOM_WAIT_STEP: Duration = Duration::from_millis(20);
/// The maximum duration of a stream with an idempotency key.
const DURATION_MAX: Duration = Duration::from_secs(600);

/// Where and how the lines of a body are written.
pub(super) struct LineStream {
    pub(super) topic: Arc<Topic>,
    /// The produce options for each of the stream's writes.
    pub(super) options: ProduceOptions,
    pub(super) waiting: AckOptions,
    pub(super) form: LineForm,
}

/// Creates the line reader for a streamed body. With an `Idempotency-Key`, lines are grouped into writes regardless of
/// when they arrive, so that a retry makes the same writes.
pub(super) fn read_lines(
    state: &ApiState,
    parts: &Parts,
    body: Body,
    options: &ProduceOptions,
) -> Result<BodyLines, ApiError> {
    let cut = if options.identity.is_none() { SplitRule::Arrived } else { SplitRule::Counted };
    BodyLines::new(state, &parts.headers, body, cut)
}

/// Writes the lines of a body and responds at its end.
pub(crate) async fn write_lines(
    state: ApiState,
    parts: &Parts,
    lines: BodyLines,
    stream: LineStream,
) -> Result<Response, ApiError> {
    let LineStream { topic, mut options, waiting, form } = stream;
    let is_live = options.identity.is_none();
    if is_live {
        // Records without a key all go to one partition, so that they stay in line order. With an `Idempotency-Key`,
        // the partition is chosen for each piece.
        options.keyless_partition = Some(state.gateway()?.keyless_partition(&topic));
    }
    let quiet =
        parts.extensions.get::<RequestConnection>().filter(|_| is_live).cloned().map(RequestConnection::allow_idle);
    let answer =
        OpenStream { state, topic, options, waiting, form, progress: Progress::default(), _quiet: quiet }.answer(lines);
    if is_live && parts.version == Version::HTTP_2 {
        // HTTP/2 cancels the handler when the client disconnects. A separate task still writes the complete lines that
        // have arrived.
        return tasks::run(answer).await.unwrap_or_else(|error| Err(ApiError::fault(ErrorCode::Internal, error)));
    }
    answer.await
}

/// The state of a streamed produce request in progress.
struct OpenStream {
    state: ApiState,
    topic: Arc<Topic>,
    options: ProduceOptions,
    waiting: AckOptions,
    form: LineForm,
    progress: Progress,
    _quiet: Option<IdleAllowed>,
}

/// Why a streamed produce request ended before all its lines were written.
struct Stopped {
    /// The first line that is not written, counted from 1.
    line: u64,
    error: ApiError,
}

/// The first line of a streamed produce request that could not be written, and its error. `index` is the line's
/// position among the lines that are written together, not in the whole body.
struct BadLine {
    index: usize,
    error: ApiError,
}

impl OpenStream {
    async fn answer(mut self, lines: BodyLines) -> Result<Response, ApiError> {
        let ended = self.run(lines).await;
        ended.map_err(|Stopped { line, error }| self.progress.problem(error).with("line", line).closing())?;
        Ok((self.form.into_ignored(), self.progress.respond(self.waiting.acks)).into_response())
    }

    async fn run(&mut self, mut body: BodyLines) -> Result<(), Stopped> {
        let state = self.state.clone();
        let ends = longest(self.options.identity.is_key(), &self.topic.config)
            .map(|longest| (Instant::now() + longest, longest));
        loop {
            let line = body.next_line();
            let stopped = |error| Stopped { line, error };
            let gateway = state.gateway().map_err(stopped)?;
            let piece = tokio::select! {
                biased;
                piece = body.next_lines(PIECE_LINES, PIECE_BYTES) => piece.map_err(stopped)?,
                () = gateway.until_draining() => continue, // `state.gateway` returns the error.
                longest = over(ends) => return Err(stopped(too_long(longest))),
            };
            let Some(piece) = piece else { return Ok(()) };
            tokio::select! {
                biased;
                written = self.write_piece(gateway, &piece) => written?,
                never = body.read_ahead(PIECE_BYTES) => match never {},
            }
        }
    }

    /// Produces a group of lines as records, stopping at the first line that cannot be written.
    async fn write_piece(&mut self, gateway: &Gateway, piece: &Lines) -> Result<(), Stopped> {
        let mut end = piece.lines.len();
        let mut failure = None;
        let begun = Instant::now();
        while end > 0 {
            match self.write_lines(gateway, &piece.lines[..end], piece.first_line).await {
                Ok(()) => break,
                // Other requests are rejected immediately and retried by the client. A stream's lines have already
                // arrived, so they wait here, which also slows the client down.
                Err(bad) if is_for_room(&bad.error) && begun.elapsed() < ROOM_WAIT_MAX => {
                    tokio::time::sleep(ROOM_WAIT_STEP).await
                }
                // The lines before the bad one are still written.
                Err(bad) => {
                    end = bad.index;
                    failure = Some(bad.error);
                }
            }
        }
        failure.map_or(Ok(()), |error| Err(Stopped { line: piece.first_line + end as u64, error }))
    }

    /// Produces the lines in one write. If any line is invalid, none is written. If all are valid and the write then
    /// fails, some of them may have been written.
    async fn write_lines(&mut self, gateway: &Gateway, lines: &[Bytes], first_line: u64) -> Result<(), BadLine> {
        let request_bytes = lines.iter().map(Bytes::len).sum();
        let options = ProduceOptions {
            piece: first_line,
            divisible_records: Some(PIECE_LINES),
            request_bytes,
            ..self.options.clone()
        };
        let options =
            gateway.route(&self.topic, options).await.map_err(|error| BadLine { index: 0, error: error.into() })?;

        let (produce, bad) = self.read_lines(gateway, lines, options)?;
        if produce.record_count() == 0 {
            return Ok(());
        }
        let (result, retry_by) = match produce.submit() {
            Ok(pending) => {
                let retry_by = pending.retry_by();
                (pending.wait(self.waiting.timeout).await, retry_by)
            }
            Err(error) => (Err(error), None),
        };
        match (result, bad) {
            (Ok(response), _) => {
                self.progress.add(&response);
                Ok(())
            }
            // No earlier request has written these lines.
            (Err(_), Some(bad)) => Err(bad),
            (Err(error), None) => Err(BadLine {
                index: 0,
                error: produce_problem(error, self.form.problems()).with_retry_advice(retry_by),
            }),
        }
    }

    /// Parses lines into a produce request. A line that the topic rejects is normally an error.
    ///
    /// With an `Idempotency-Key`, such a line does not stop the parsing. Instead, the error for the first rejected line
    /// is returned together with the produce request. This is because the request may be a retry of lines that were
    /// already written before a change of the topic's config made them invalid, and such a retry must succeed.
    fn read_lines<'g>(
        &mut self,
        gateway: &'g Gateway,
        lines: &[Bytes],
        options: ProduceOptions,
    ) -> Result<(Produce<'g>, Option<BadLine>), BadLine> {
        let first_line = options.piece;
        let topic = Arc::clone(&self.topic);
        let mut produce =
            gateway.produce(&topic, options).map_err(|error| BadLine { index: 0, error: error.into() })?;
        let mut bad = None;
        for (index, line) in lines.iter().enumerate() {
            let number = first_line + index as u64;
            let text = if number == 1 { without_bom(line) } else { line };
            let read = if number == 1 && is_utf16(text) {
                Err(ApiError::malformed_body("the body is UTF-16; send UTF-8"))
            } else {
                self.form.read(text, &mut produce, self.state.limits().json_depth)
            };
            let bad_line =
                |error| BadLine { index, error: self.form.at_line(error, number, text, topic.name.as_str()) };
            read.map_err(bad_line)?;
            if bad.is_none()
                && let Some(refusal) = produce.refusal()
            {
                let refused = bad_line(produce_problem(refusal, self.form.problems()));
                if self.options.identity.is_none() {
                    return Err(refused);
                }
                bad = Some(refused);
            }
            produce.add_content(line);
        }
        self.form.add_content(&mut produce);
        if let Some(partition) = self.options.partition {
            produce.add_content(&partition.get().to_be_bytes());
        }
        Ok((produce, bad))
    }
}

/// Whether the write failed with `overloaded` and wrote nothing, so that it can safely be retried after a short wait.
fn is_for_room(error: &ApiError) -> bool {
    error.code() == ErrorCode::Overloaded && error.side_effects() == SideEffects::None
}

/// The time limit for a streamed produce request that has an idempotency key; `None` without a key. The limit is at
/// most half of `idempotency.window.ms`, so that the original writes are still remembered when the client resends the
/// stream.
fn longest(has_key: bool, config: &TopicConfig) -> Option<Duration> {
    let window = Duration::from_millis(config.key_window_ms.unsigned_abs());
    has_key.then(|| DURATION_MAX.min(window / 2))
}

/// Waits until the stream's time limit is reached. Never returns if it has none.
async fn over(ends: Option<(Instant, Duration)>) -> Duration {
    let Some((ends, longest)) = ends else { return std::future::pending().await };
    tokio::time::sleep_until(ends).await;
    longest
}

fn too_long(longest: Duration) -> ApiError {
    let why = if longest < DURATION_MAX { ", half of idempotency.window.ms" } else { "" };
    let detail = format!(
        "a stream with an Idempotency-Key can last at most {longest:?}{why}; send the rest with a new key, \
             starting at the line number in this error's `line` field"
    );
    ApiError::new(ErrorCode::RequestTimeout, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stream with an idempotency key is short enough that a retry at the same speed is still deduplicated.
    #[test]
    fn a_stream_can_be_sent_again_within_the_window() {
        let of_window = |key_window_ms| TopicConfig { key_window_ms, ..TopicConfig::default() };
        for (has_key, window_ms, seconds) in
            [(false, 1_000, None), (true, 600_000, Some(300)), (true, 10_000, Some(5)), (true, i64::MAX, Some(600))]
        {
            assert_eq!(
                longest(has_key, &of_window(window_ms)),
                seconds.map(Duration::from_secs),
                "{has_key} {window_ms}"
            );
        }
    }
}
