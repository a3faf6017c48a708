//! Writes the records of a Kafka REST proxy request, and builds the response in the proxy's format.

use std::time::Duration;

use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::Value;
use tidegate_cluster::{
    AppendReceipt, DuplicateStatus, Error, Gateway, PartitionResult, PendingProduce, ProduceError, ProduceOptions,
    RecordPlacement, Topic,
};
use tidegate_types::{PartitionIndex, SideEffects};

use crate::error::ApiError;
use crate::produce::idempotency_headers::IdempotencyHeaders;
use crate::produce::problem::{Form, InputError, produce_problem, read_problem};
use crate::produce::submit::utf8;
use crate::records::json_text::{put_integer, put_string};
use crate::records::read_error::UnknownFields;
use crate::records::read_kafka_rest::{EmbeddedForm, read_kafka_rest_records};
use crate::request::{Handling, IgnoredFields};

/// The media type of responses.
pub(super) const ANSWER: HeaderValue = HeaderValue::from_static("application/vnd.kafka.v2+json");
/// The maximum number of records in one request. The response takes about 75 bytes for each.
const RECORDS_MAX: usize = 100_000;
/// The Kafka REST proxy's error code for a record that can be retried.
const RETRIABLE: u16 = 50003;

/// A Kafka REST proxy produce request whose body has been received.
#[derive(Debug)]
pub(super) struct ReceivedRequest {
    pub(super) body: Bytes,
    pub(super) form: EmbeddedForm,
    pub(super) handling: Handling,
    pub(super) json_depth: usize,
}

impl ReceivedRequest {
    /// Parses and validates all records, then submits them to their partitions.
    ///
    /// # Errors
    /// The request was rejected, and nothing is written.
    pub(super) fn submit(
        &self,
        gateway: &Gateway,
        topic: &Topic,
        options: ProduceOptions,
    ) -> Result<(PendingProduce, IgnoredFields), ApiError> {
        let text = utf8(&self.body)?;
        let partition = options.partition;
        let mut produce = gateway.produce(topic, ProduceOptions { divisible_records: Some(RECORDS_MAX), ..options })?;
        // For deduplication, the same records in another format or for another partition are a different request.
        produce.add_content(if self.form == EmbeddedForm::Binary { b"binary" } else { b"json" });
        produce.add_content(&partition.map_or(u64::MAX, |partition| partition.get().into()).to_be_bytes());
        produce.add_content(&self.body);
        let mut unknown = UnknownFields::new(self.handling);
        let read = read_kafka_rest_records(text, self.form, self.json_depth, &mut unknown, |record| {
            produce.push(&record.as_new(&record.headers())).map_err(InputError::from)
        });
        read.map_err(|error| match error {
            InputError::Read(error) => read_problem(error, text, Form::Envelope, self.json_depth),
            InputError::Produce(error) => produce_problem(error, Form::Envelope),
        })?;
        let pending = produce.submit().map_err(|error| produce_problem(error, Form::Envelope))?;
        Ok((pending, unknown.into_ignored()))
    }
}

/// Waits until all records are written, and writes the response.
///
/// # Errors
/// 504 `partial-write` with the field `offsets` if some records are written, or else the error with which all records
/// failed.
pub(super) async fn finish(pending: PendingProduce, timeout: Duration) -> Result<Response, ApiError> {
    let retry_by = pending.retry_by();
    let produced = pending.wait(timeout).await.map_err(|error| problem(error).with_retry_advice(retry_by))?;
    let mut headers = IdempotencyHeaders::default();
    headers.add(&produced);
    let receipt = |part: &PartitionResult| part.receipt.ok_or(Error::WriteOutcomeUnknown);
    let partitions: Vec<_> = produced.partitions.iter().map(|part| (part.partition, receipt(part))).collect();
    let mut response = b"{\"offsets\":".to_vec();
    put_offsets(&mut response, &outcomes_of(&partitions, &produced.records));
    response.extend_from_slice(b",\"key_schema_id\":null,\"value_schema_id\":null}\n");
    Ok((headers.into_headers(), [(CONTENT_TYPE, ANSWER)], response).into_response())
}

/// The error for a failed request. After a partial write, `offsets` gives the outcome of each record.
fn problem(error: ProduceError) -> ApiError {
    let ProduceError::Partial(partial) = &error else { return produce_problem(error, Form::Envelope) };
    let mut offsets = Vec::new();
    put_offsets(&mut offsets, &outcomes_of(&partial.partitions, &partial.records));
    produce_problem(error, Form::Envelope)
        .with("offsets", serde_json::from_slice::<Value>(&offsets).unwrap_or_default())
}

/// Whether a record was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The record was written. The offset is `None` for a deduplicated retry whose original offset is no longer known.
    Written(PartitionIndex, Option<u64>),
    Failed(SideEffects),
}

/// The outcome of each record.
fn outcomes_of(
    partitions: &[(PartitionIndex, Result<AppendReceipt, Error>)],
    records: &[RecordPlacement],
) -> Vec<Outcome> {
    let mut next = vec![0; partitions.len()];
    let outcome = |record: &RecordPlacement| match &partitions[record.part] {
        (_, Err(error)) => Outcome::Failed(error.code().side_effects()),
        (partition, Ok(receipt)) => {
            let offset = receipt.base_offset.get() + next[record.part];
            next[record.part] += 1;
            Outcome::Written(*partition, (receipt.origin != DuplicateStatus::Forgotten).then_some(offset))
        }
    };
    records.iter().map(outcome).collect()
}

/// Appends the list `offsets` as the proxy writes it.
fn put_offsets(out: &mut Vec<u8>, outcomes: &[Outcome]) {
    // 75 bytes hold the names in an entry, a partition and an offset.
    out.reserve(75 * outcomes.len() + 64);
    out.push(b'[');
    for (index, outcome) in outcomes.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        match outcome {
            Outcome::Written(partition, offset) => {
                out.extend_from_slice(b"{\"partition\":");
                put_integer(out, partition.get());
                out.extend_from_slice(b",\"offset\":");
                match offset {
                    Some(offset) => put_integer(out, *offset),
                    None => out.extend_from_slice(b"null"),
                }
                out.extend_from_slice(b",\"error_code\":null,\"error\":null}");
            }
            Outcome::Failed(effects) => {
                out.extend_from_slice(b"{\"partition\":null,\"offset\":null,\"error_code\":");
                put_integer(out, RETRIABLE);
                out.extend_from_slice(b",\"error\":");
                put_string(
                    out,
                    if *effects == SideEffects::None {
                        "the record was not written"
                    } else {
                        "the record may have been written"
                    },
                );
                out.push(b'}');
            }
        }
    }
    out.push(b']');
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidegate_cluster::PartialWrite;
    use tidegate_types::topic_config::Durability;
    use tidegate_types::{ErrorCode, Offset};

    use super::*;

    /// If a request is written in part, `offsets` has the outcome of each record in the order of the request.
    #[test]
    fn partial_writes_have_the_outcome_of_each_record() {
        let receipt = AppendReceipt {
            base_offset: Offset::new(100).unwrap(),
            last_offset: Offset::new(101).unwrap(),
            append_time: None,
            durability: Durability::Fsync,
            origin: DuplicateStatus::Written,
            key_window_ms: None,
        };
        let forgotten = AppendReceipt { origin: DuplicateStatus::Forgotten, ..receipt };
        let results = [Ok(receipt), Err(Error::WriteTimeout), Err(Error::Draining), Ok(forgotten)];
        let partitions: Vec<_> = [7, 2, 5, 1].map(PartitionIndex::new).into_iter().zip(results).collect();
        let records = [0, 1, 0, 2, 3].map(|part| RecordPlacement { part, timestamp: 1 }).to_vec();
        let failed = |error| json!({"partition": null, "offset": null, "error_code": 50003, "error": error});
        let expected = json!([
            {"partition": 7, "offset": 100, "error_code": null, "error": null},
            failed("the record may have been written"),
            {"partition": 7, "offset": 101, "error_code": null, "error": null},
            failed("the record was not written"),
            {"partition": 1, "offset": null, "error_code": null, "error": null},
        ]);
        let partial = problem(ProduceError::Partial(PartialWrite { partitions, records }));
        assert_eq!((partial.code(), &partial.extras()["offsets"]), (ErrorCode::PartialWrite, &expected));
    }
}
