//! Writes a body of plain events that has arrived completely.

use std::sync::Arc;

use axum::response::Response;
use bytes::Bytes;
use tidegate_cluster::{Gateway, PendingProduce, ProduceError, ProduceOptions, Topic, Work};

use super::progress::Progress;
use crate::error::ApiError;
use crate::produce::hints;
use crate::produce::problem::{Form, produce_problem, read_problem};
use crate::produce::submit::{AckOptions, utf8};
use crate::records::event_fields::EventFields;
use crate::records::read_error::ReadError;
use crate::records::read_values::Values;
use crate::request::is_utf16;
use crate::state::ApiState;

/// The maximum number of records in one body. A limit is needed because small records take more space in memory than in
/// the body.
const RECORDS_MAX: usize = 1_000_000;

/// The format of a request body, which determines how it is split into records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyLayout {
    /// JSON values. The elements of an array are records.
    Json,
    /// JSON values. An array is one record.
    JsonLines,
    /// Lines of text.
    Text,
}

/// A fully received request body of JSON values or text lines, each of which becomes a record.
pub(super) struct ValueBody {
    pub(super) text: Bytes,
    pub(super) layout: BodyLayout,
    pub(super) fields: EventFields,
}

/// A request whose records have been submitted to their partitions and await acknowledgement.
struct Submitted {
    pending: PendingProduce,
    /// The error for the first record that the topic rejects. It is ignored if the request turns out to be a retry
    /// whose records were already written.
    refused: Option<ApiError>,
}

/// Writes all records of a body, or none if one of them is invalid.
pub(crate) async fn write_values(
    state: &ApiState,
    topic: &Arc<Topic>,
    options: ProduceOptions,
    waiting: AckOptions,
    body: ValueBody,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let json_depth = state.limits().json_depth;
    let work = Work::Bytes(body.text.len());
    let options = gateway.route(topic, options).await?;
    let own_gateway = gateway.clone();
    let topic = Arc::clone(topic);
    let submitted = gateway.compute(work, move || body.submit(&own_gateway, &topic, options, json_depth)).await??;
    let mut progress = Progress::default();
    if let Some(Submitted { pending, refused }) = submitted {
        let retry_by = pending.retry_by();
        let written = pending.wait(waiting.timeout).await;
        progress.add(&written.map_err(|error| problem(error, refused).with_retry_advice(retry_by))?);
    }
    Ok(progress.respond(waiting.acks))
}

/// The error for a failed produce. If an invalid record caused the failure, the more detailed error in `refused` is
/// preferred.
fn problem(error: ProduceError, refused: Option<ApiError>) -> ApiError {
    refused.filter(|refused| refused.code() == error.code()).unwrap_or_else(|| produce_problem(error, Form::Values))
}

impl ValueBody {
    /// Reads, checks and queues all records. Returns `None` if there are none.
    fn submit(
        &self,
        gateway: &Gateway,
        topic: &Topic,
        options: ProduceOptions,
        json_depth: usize,
    ) -> Result<Option<Submitted>, ApiError> {
        let mut values = match self.layout {
            BodyLayout::Text if is_utf16(&self.text) => return Err(ApiError::malformed_body("send UTF-8, not UTF-16")),
            BodyLayout::Text => Values::of_text(&self.text),
            layout => Values::of_json(utf8(&self.text)?, &self.fields, layout == BodyLayout::Json, json_depth),
        };
        let can_be_retry = !options.identity.is_none();
        let partition = options.partition;
        let options =
            ProduceOptions { divisible_records: Some(RECORDS_MAX), request_bytes: self.text.len(), ..options };
        let mut produce = gateway.produce(topic, options)?;
        // For deduplication, a different layout, key, timestamp or partition makes this a different request.
        produce.add_content(&self.text);
        produce.add_content(format!("{:?} {partition:?}", self.layout).as_bytes());
        self.fields.content().into_iter().for_each(|field| produce.add_content(field));
        let headers = self.fields.headers();
        let mut refused = None;
        while let Some((start, event)) = values.next().map_err(|error| self.unreadable(error, json_depth))? {
            let index = produce.record_count();
            match event {
                Ok(event) => {
                    produce.push(&event.as_new(&headers)).map_err(|error| self.refused(error, index, start))?
                }
                Err(error) => produce.reject(error),
            }
            if refused.is_none() {
                refused = produce.refusal().map(|error| self.refused(error, index, start));
            }
            if let Some(refused) = refused.take_if(|_| !can_be_retry) {
                return Err(refused);
            }
        }
        if produce.record_count() == 0 {
            return Ok(None);
        }
        match produce.submit() {
            Ok(pending) => Ok(Some(Submitted { pending, refused })),
            Err(error) => Err(problem(error, refused)),
        }
    }

    fn unreadable(&self, error: ReadError, json_depth: usize) -> ApiError {
        let text = std::str::from_utf8(&self.text).unwrap_or_default();
        hints::on_values(read_problem(error, text, Form::Values, json_depth), text)
    }

    /// Builds the error for the rejected record number `index`, which starts at byte `start` of the body.
    fn refused(&self, error: ProduceError, index: usize, start: usize) -> ApiError {
        let line = 1 + memchr::memchr_iter(b'\n', &self.text[..start]).count();
        let problem = produce_problem(error, Form::Values).with("index", index).with("line", line);
        problem.rephrased(|detail| format!("record {index} in line {line}: {detail}"))
    }
}
