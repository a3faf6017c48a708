//! Builds the error responses for produce requests. Each error identifies the invalid record and field.

use axum::http::StatusCode;
use serde_json::{Value, json};
use tidegate_cluster::{AppendReceipt, Error, PartialWrite, ProduceError, RecordError, RecordErrors, RecordField};
use tidegate_types::suggest::nearest;
use tidegate_types::{ErrorCode, PartitionIndex, SideEffects};

use super::hints::placed;
use super::idempotency_headers::IDEMPOTENCY_KEY;
use crate::error::{ApiError, status_of};
use crate::records::read_error::ReadError;

/// The maximum number of violations listed in one response.
const ERRORS_MAX: usize = 100;
/// The maximum number of per-record outcomes listed in one response.
const RESULTS_MAX: usize = 10_000;
/// The maximum number of characters that a response quotes from the request.
const QUOTED_MAX: usize = 200;

/// The structure of the JSON input, which determines how errors refer to records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// The input is `{"records":[…]}`. Errors give the index of the invalid record.
    Envelope,
    /// One record, as a line of a stream or the body of a request.
    Record,
    /// The input is a bare array of records. Errors give the index of the invalid record.
    List,
    /// The input is bare values, each of which becomes a record. Errors have no JSON pointer to a record field.
    Values,
}

/// Why the input could not be turned into records.
#[derive(Debug)]
pub(crate) enum InputError {
    Read(ReadError),
    Produce(ProduceError),
}

impl From<ReadError> for InputError {
    fn from(error: ReadError) -> Self {
        Self::Read(error)
    }
}

impl From<ProduceError> for InputError {
    fn from(error: ProduceError) -> Self {
        Self::Produce(error)
    }
}

/// Builds the error response for JSON that could not be parsed as records.
pub(crate) fn read_problem(error: ReadError, text: &str, form: Form, json_depth: usize) -> ApiError {
    match error {
        ReadError::Malformed { at, pointer, reason } => {
            placed(ApiError::malformed_body(reason).with("pointer", pointer), text, at, form == Form::Record)
        }
        ReadError::TooDeep { pointer } => {
            let detail = format!("a value is nested deeper than {json_depth} levels");
            let error = json!({"pointer": pointer, "code": "too-deep", "detail": detail});
            ApiError::new(ErrorCode::RecordRejected, detail).with("errors", vec![error])
        }
        ReadError::Missing { pointer } if pointer == "/records" => {
            ApiError::invalid(pointer, "required", "the field 'records' is required")
        }
        ReadError::Missing { pointer } => {
            let field = pointer.rsplit('/').next().unwrap_or_default();
            ApiError::malformed_body(format!("the field '{field}' is missing")).with("pointer", pointer)
        }
        ReadError::UnknownField { at, pointer, known } => {
            let field = pointer.rsplit('/').next().unwrap_or_default().to_owned();
            let problem = ApiError::new(ErrorCode::UnknownField, "there is no such field")
                .with_some("did_you_mean", nearest(&field, known.iter().copied()))
                .with("field", shortened(field))
                .with("pointer", shortened(pointer));
            placed(problem, text, at, form == Form::Record)
        }
    }
}

fn shortened(mut quoted: String) -> String {
    if let Some((end, _)) = quoted.char_indices().nth(QUOTED_MAX) {
        quoted.truncate(end);
        quoted.push('…');
    }
    quoted
}

/// Builds the error response for a failed produce request.
pub(crate) fn produce_problem(error: ProduceError, form: Form) -> ApiError {
    let detail = error.to_string();
    let has_indexes = matches!(form, Form::Envelope | Form::List);
    match error {
        ProduceError::Records(errors) => {
            let errors: Vec<_> = errors.listed.iter().take(ERRORS_MAX).map(|error| record_json(error, form)).collect();
            ApiError::new(ErrorCode::RecordRejected, detail).with("errors", errors)
        }
        ProduceError::StoredRecords { batch, errors: RecordErrors { listed, .. } } => {
            let error =
                |error: &RecordError| json!({"index": error.index, "code": error.rule.name(), "detail": error.detail});
            let errors: Vec<_> = listed.iter().map(error).collect();
            ApiError::new(ErrorCode::RecordRejected, detail).with("errors", errors).with("batch", batch)
        }
        ProduceError::Empty => ApiError::invalid("/records", "empty", detail),
        ProduceError::TooMany { what, limit } => {
            let pointer = if what == "records" && form == Form::Envelope { "/records" } else { "" };
            ApiError::invalid(pointer, "too-many", detail).with("limit", limit)
        }
        ProduceError::TooLarge { index: Some(_), actual, limit } if !has_indexes => {
            produce_problem(ProduceError::TooLarge { index: None, actual, limit }, form)
        }
        ProduceError::TooLarge { index, actual, limit } => ApiError::new(ErrorCode::RecordTooLarge, detail)
            .with_some("index", index)
            .with("actual", actual)
            .with("limit", limit),
        ProduceError::PartitionNotFound { index, error } => {
            ApiError::from(error).with_some("index", has_indexes.then_some(index))
        }
        ProduceError::Batch { batch, error } => ApiError::from(Error::Batch(error)).with("batch", batch),
        ProduceError::DecompressedTooLarge { limit } | ProduceError::RecordsTooLarge { limit } => {
            ApiError::new(ErrorCode::BodyTooLarge, detail).with("limit", limit)
        }
        ProduceError::CopiesOutOfPlace(_) => ApiError::invalid("?expected_offset", "out-of-place", detail),
        ProduceError::TwoIdentities => ApiError::malformed_header(IDEMPOTENCY_KEY.as_str(), detail),
        ProduceError::Refused(error) => error.into(),
        ProduceError::Partial(partial) => partial_problem(&partial, detail),
    }
}

fn record_json(error: &RecordError, form: Form) -> Value {
    let pointer = match error.field {
        RecordField::Record => String::new(),
        RecordField::Key => "/key".to_owned(),
        RecordField::Headers => "/headers".to_owned(),
        RecordField::Header(index) => format!("/headers/{index}"),
        RecordField::Timestamp => "/timestamp".to_owned(),
        RecordField::Partition => "/partition".to_owned(),
    };
    let index = error.index;
    let code = error.rule.name();
    let detail = &error.detail;
    match form {
        Form::Envelope => {
            json!({"index": index, "pointer": format!("/records/{index}{pointer}"), "code": code, "detail": detail})
        }
        Form::List => json!({"index": index, "pointer": format!("/{index}"), "code": code, "detail": detail}),
        Form::Record => json!({"pointer": pointer, "code": code, "detail": detail}),
        Form::Values => json!({"code": code, "detail": detail}),
    }
}

/// 504 `partial-write`, with the outcome of each record. If there are too many records, the response lists the written
/// partitions instead.
fn partial_problem(partial: &PartialWrite, detail: String) -> ApiError {
    let problem = ApiError::new(ErrorCode::PartialWrite, detail);
    let problem = if partial.records.len() <= RESULTS_MAX {
        problem.with("results", partial_results(partial))
    } else {
        let written = partial.records.iter().filter(|record| partial.partitions[record.part].1.is_ok()).count();
        let in_doubt = partial.failed().any(|error| error.code().side_effects() == SideEffects::Possible);
        let last = |(partition, result): &(PartitionIndex, Result<AppendReceipt, Error>)| {
            let offset = result.as_ref().ok()?.last_offset.get();
            Some(json!({"partition": partition.get(), "offset": offset}))
        };
        let last: Vec<_> = partial.partitions.iter().filter_map(last).collect();
        problem.with("committed_records", written).with("in_doubt", in_doubt).with("last", last)
    };
    let only_timeouts = partial.failed().all(|error| status_of(error.code()) == StatusCode::GATEWAY_TIMEOUT);
    let cause = partial.failed().next().map(|error| error.code().as_str());
    problem.with_some("cause", cause).with("timed_out", only_timeouts)
}

fn partial_results(PartialWrite { partitions, records }: &PartialWrite) -> Vec<Value> {
    let base_offset = |(_, result): &(_, Result<AppendReceipt, Error>)| {
        result.as_ref().map_or(0, |receipt| receipt.base_offset.get())
    };
    let mut next: Vec<u64> = partitions.iter().map(base_offset).collect();
    let result = |(index, record): (usize, &tidegate_cluster::RecordPlacement)| {
        let (partition, result) = &partitions[record.part];
        let offset = next[record.part];
        next[record.part] += 1;
        match result.as_ref().map_err(|error| error.code().side_effects()) {
            Ok(_) => json!({"index": index, "state": "committed", "partition": partition.get(), "offset": offset}),
            Err(SideEffects::None) => json!({"index": index, "state": "not_written", "partition": partition.get()}),
            Err(SideEffects::Possible) => json!({"index": index, "state": "unknown", "partition": partition.get()}),
        }
    };
    records.iter().enumerate().map(result).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::{DuplicateStatus, RecordPlacement, RecordRule};
    use tidegate_types::Offset;
    use tidegate_types::topic_config::Durability;

    use super::*;

    /// After a partial write, the error says whether each record was written (and where), was not, or may have been.
    #[test]
    fn partial_writes_tell_each_record() {
        let receipt = AppendReceipt {
            base_offset: Offset::new(100).unwrap(),
            last_offset: Offset::new(101).unwrap(),
            append_time: None,
            durability: Durability::Fsync,
            origin: DuplicateStatus::Written,
            key_window_ms: None,
        };
        let results = [Ok(receipt), Err(Error::WriteTimeout), Err(Error::Draining)];
        let partitions = [7, 2, 5].map(PartitionIndex::new).into_iter().zip(results).collect();
        let records = [0, 1, 0, 2].map(|part| RecordPlacement { part, timestamp: 1 }).to_vec();
        let problem = produce_problem(ProduceError::Partial(PartialWrite { partitions, records }), Form::Envelope);
        let expected = json!([
            {"index": 0, "state": "committed", "partition": 7, "offset": 100},
            {"index": 1, "state": "unknown", "partition": 2},
            {"index": 2, "state": "committed", "partition": 7, "offset": 101},
            {"index": 3, "state": "not_written", "partition": 5},
        ]);
        assert_eq!((problem.code(), &problem.extras()["results"]), (ErrorCode::PartialWrite, &expected));
        assert_eq!(
            (&problem.extras()["cause"], &problem.extras()["timed_out"]),
            (&json!("write-timeout"), &json!(false))
        );
    }

    /// Each validation error has a JSON pointer and the violated rule. A response lists at most 100, and the total.
    #[test]
    fn broken_rules_are_listed() {
        let error =
            |index| RecordError { index, ..RecordError::new(RecordField::Header(3), RecordRule::AtMostOneOf, "no") };
        let errors = |count| RecordErrors { listed: (0..count).map(error).collect(), count };
        let problem = produce_problem(ProduceError::Records(errors(250)), Form::Envelope);
        let listed = problem.extras()["errors"].as_array().unwrap();
        let expected =
            json!({"index": 99, "pointer": "/records/99/headers/3", "code": "at-most-one-of", "detail": "no"});
        assert_eq!((listed.len(), &listed[99]), (100, &expected));
        assert_eq!(problem.detail(), "250 records are invalid; the first error: no");
        let problem = produce_problem(ProduceError::Records(errors(1)), Form::Record);
        assert_eq!(
            problem.extras()["errors"],
            json!([{"pointer": "/headers/3", "code": "at-most-one-of", "detail": "no"}])
        );
        assert_eq!(problem.detail(), "no");
        let stored = ProduceError::StoredRecords { batch: 4, errors: errors(2) };
        let problem = produce_problem(stored, Form::Record);
        assert_eq!(
            (&problem.extras()["errors"][1]["code"], &problem.extras()["batch"]),
            (&json!("at-most-one-of"), &json!(4))
        );
        assert_eq!(problem.detail(), "2 records are invalid; the first error: record 0: no");
    }

    /// The error for an oversized record says which record it is, unless the body is that single record.
    #[test]
    fn too_large_records_are_named() {
        let problem = |index, form| produce_problem(ProduceError::TooLarge { index, actual: 9, limit: 8 }, form);
        let named = problem(Some(4), Form::Envelope);
        assert_eq!((&named.extras()["index"], &named.extras()["limit"]), (&json!(4), &json!(8)));
        assert_eq!(named.detail(), "record 4 takes 9 bytes, more than max.message.bytes = 8");
        for unnamed in [problem(None, Form::Envelope), problem(Some(0), Form::Record)] {
            assert_eq!(
                (unnamed.extras().get("index"), unnamed.detail().starts_with("the batch for one partition")),
                (None, true)
            );
        }
    }
}
