//! The route that produces a stream of JSON records, one per line. [`write_lines`](super::write_lines) writes them as
//! they arrive.

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::response::Response;
use tidegate_cluster::ProduceOptions;
use tidegate_types::ErrorCode;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::line_form::LineForm;
use super::records::ProduceQuery;
use super::write_lines::{LineStream, read_lines, write_lines};
use crate::error::ApiError;
use crate::produce::idempotency_headers::{KeyHeader, RequestTarget, read_identity};
use crate::produce::response::StreamResponse;
use crate::produce::submit::AckOptions;
use crate::records::event_fields::EventFields;
use crate::records::read_error::UnknownFields;
use crate::records::schemas::RawBytes;
use crate::request::{Handling, Query, TopicPath, content_type, is_json_lines};
use crate::state::ApiState;

const JSON_LINES: &str = "application/x-ndjson";
/// The media type of a body in which each line is a plain text record value.
const TEXT: &str = "text/plain";

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(produce_stream))
}

/// Produce a stream of records
///
/// The body has one record on each line, as in `ProduceRequest.records`. Blank lines are skipped. With `Content-Type:
/// text/plain`, each line is the text of a record. Lines are written as they arrive, and the response follows at the
/// end of the body. A stream can last for days, and the client can pause. If the connection breaks, each complete line
/// that has arrived is written.
///
/// If a line is invalid or a write fails, the error response contains the number of written records
/// (`committed_records`), the `line` at which to continue, and whether some of the following lines may have been
/// written (`in_doubt`).
///
/// With an `Idempotency-Key`, the client can instead resend the whole body without creating duplicates. Such a stream
/// is written and deduplicated in pieces of 1,000 lines, and the last piece is written only when the body is complete.
/// It can last at most ten minutes or half of `idempotency.window.ms`, whichever is shorter.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/records/stream", operation_id = "produceStream", tag = "records",
    params(TopicPath, ProduceQuery, KeyHeader),
    request_body(content = RawBytes, content_type = "application/x-ndjson", description = "One record on each line"),
    responses(
        (status = 200, description = "All records are written", body = StreamResponse),
        (status = 202, description = "With `acks=none`: the records are accepted, but can still fail to be written", body = StreamResponse),
    )
)]
async fn produce_stream(
    state: ApiState,
    path: TopicPath,
    Query(query): Query<ProduceQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let waiting = AckOptions::new(query.acks, query.timeout_ms, state.limits())?;
    let topic = state.gateway()?.topic(path.topic.as_str())?;
    let (parts, body) = request.into_parts();
    let identity = read_identity(&parts.headers, RequestTarget::Topic, waiting.acks)?;
    let form = if is_text(&parts.headers)? {
        LineForm::Text(EventFields::default())
    } else {
        LineForm::Record(UnknownFields::new(Handling::of(&parts.headers)))
    };
    let options = ProduceOptions { identity, ..waiting.options() };
    let lines = read_lines(&state, &parts, body, &options)?;
    write_lines(state, &parts, lines, LineStream { topic, options, waiting, form }).await
}

/// Whether the lines are text rather than records.
fn is_text(headers: &HeaderMap) -> Result<bool, ApiError> {
    match content_type(headers)? {
        None => Ok(false),
        Some(essence) if essence == TEXT => Ok(true),
        Some(essence) if is_json_lines(&essence) => Ok(false),
        Some(_) => {
            let detail = format!("this path accepts {JSON_LINES} and {TEXT}");
            Err(ApiError::new(ErrorCode::UnsupportedMediaType, detail).with("supported", vec![JSON_LINES, TEXT]))
        }
    }
}
