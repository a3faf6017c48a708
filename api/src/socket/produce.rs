//! Handles the WebSocket `produce` frame. It uses the same code as HTTP, so a `produced` response gives the same
//! guarantees as HTTP status 200.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_cluster::{Acks, DuplicateStatus, ProduceOptions, ProduceResponse, Work};
use tidegate_types::PartitionIndex;

use super::requests::ProduceFrame;
use super::subscribe::SocketSettings;
use crate::error::ApiError;
use crate::live::schemas::ProducedFrame;
use crate::produce::idempotency_headers::{FrameProducer, frame_identity};
use crate::produce::problem::{Form, produce_problem};
use crate::produce::response::{RESULT_BYTES, durability, places};
use crate::produce::submit::{AckOptions, BatchKind, read_condition, submit_batches, submit_json};
use crate::request::{Handling, require_partition};
use crate::schemas::offsets::ProduceResult;

/// An upper bound on the size of a [`ProducedFrame`], excluding its per-record results.
const ENVELOPE_BYTES: usize = 256;

/// A WebSocket produce request whose records have been submitted and await acknowledgement.
pub(super) type Producing = BoxFuture<'static, Produced>;

/// The outcome of a WebSocket produce request, with the request's id.
pub(super) struct Produced {
    pub(super) id: u64,
    pub(super) result: Result<Vec<ProducedFrame>, ApiError>,
}

/// Validates the records and queues them in their partitions, after the records of earlier frames.
///
/// # Errors
/// The same as for an HTTP produce request. After an error, nothing was written.
pub(super) async fn submit(
    settings: &SocketSettings,
    frame: ProduceFrame,
    batches: Bytes,
) -> Result<Producing, ApiError> {
    let gateway = settings.state.gateway()?.clone();
    let limits = settings.state.limits();
    let AckOptions { acks, timeout } = AckOptions::new(frame.acks, frame.timeout_ms, limits)?;
    let topic = gateway.topic(&frame.topic)?;
    let partition = frame.partition.map(PartitionIndex::new);
    let has_batches = !batches.is_empty();
    if frame.records.is_some() == has_batches || has_batches && frame.producer.is_some() {
        let detail = "a produce frame needs either the records field or binary record batches, not both; the \
                      producer field is allowed only with the records field";
        return Err(ApiError::invalid("/records", "exactly-one-of", detail));
    }
    match partition {
        Some(partition) => require_partition(&topic, partition)?,
        None if has_batches || frame.producer.is_some() => {
            return Err(ApiError::invalid(
                "/partition",
                "required",
                "partition is required with producer and with stored batches",
            ));
        }
        None => {}
    }
    let producer = frame.producer.map(|it| FrameProducer { id: it.id, epoch: it.epoch, sequence: it.seq });
    let identity = frame_identity(frame.idempotency_key, producer, acks)?;
    // Build the equivalent HTTP body, so that a retry is recognised with a different frame id or over HTTP.
    let body = frame.records.map_or(batches, |records| format!(r#"{{"records":{}}}"#, records.get()).into());
    // As over HTTP, the request's memory stays reserved until it has a response.
    let memory = gateway.request_memory().admit(body.len())?;
    let options = ProduceOptions {
        identity,
        partition,
        expected_offset: read_condition(frame.expected_offset, acks, '/')?,
        acks,
        timeout: Some(timeout),
        is_pipelined: true,
        request_bytes: body.len(),
        ..ProduceOptions::default()
    };
    let options = gateway.route(&topic, options).await?;
    let (work, form) =
        if has_batches { (Work::on_batches(&body), Form::Record) } else { (Work::Bytes(body.len()), Form::Envelope) };
    let own = gateway.clone();
    let own_topic = Arc::clone(&topic);
    let depth = limits.json_depth;
    let submit = move || match has_batches {
        true => submit_batches(&own, &own_topic, options, &body, BatchKind::Own { keeps_producers: true }, depth),
        false => submit_json(&own, &own_topic, options, &body, Handling::Strict, depth).map(|(pending, _)| pending),
    };
    let pending = gateway.compute(work, submit).await??;
    let id = frame.id;
    let results_max = (settings.max_message_bytes - ENVELOPE_BYTES) / RESULT_BYTES;
    let response = async move {
        let retry_by = pending.retry_by();
        let _memory = memory;
        let mut produced =
            pending.wait(timeout).await.map_err(|error| produce_problem(error, form).with_retry_advice(retry_by))?;
        if has_batches {
            return Ok(frames(id, acks, &produced, ends(&produced), results_max));
        }
        gateway.add_written_timestamps(&topic, &mut produced).await;
        Ok(frames(id, acks, &produced, places(&produced), results_max))
    };
    Ok(Box::pin(async move { Produced { id, result: response.await } }))
}

/// The results to report when a client produces whole batches: the positions of only the first and the last record.
fn ends(produced: &ProduceResponse) -> impl Iterator<Item = ProduceResult> {
    let receipts = produced.partitions.iter().filter_map(|part| Some((part.partition.get(), part.receipt?)));
    receipts.flat_map(|(partition, receipt)| {
        let is_known = receipt.origin != DuplicateStatus::Forgotten;
        [receipt.base_offset, receipt.last_offset].map(|at| ProduceResult {
            partition,
            offset: is_known.then(|| at.get()),
            timestamp: None,
        })
    })
}

fn frames(
    id: u64,
    acks: Acks,
    produced: &ProduceResponse,
    all: impl Iterator<Item = ProduceResult>,
    max: usize,
) -> Vec<ProducedFrame> {
    let duplicate = produced
        .partitions
        .iter()
        .all(|part| part.receipt.is_some_and(|receipt| receipt.origin != DuplicateStatus::Written));
    let mut all = all.peekable();
    let mut frames = Vec::new();
    let durability = durability(acks, produced);
    while frames.is_empty() || all.peek().is_some() {
        let results = all.by_ref().take(max).collect();
        frames.push(ProducedFrame {
            id,
            results,
            more: all.peek().map(|_| true),
            durability,
            duplicate,
            next_seq: produced.next_sequence,
        });
    }
    frames
}
