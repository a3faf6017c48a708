//! Submits the body of a produce to the gateway: records as JSON, or stored batches.

use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use tidegate_cluster::{Acks, Gateway, PendingProduce, Produce, ProduceOptions, Topic};
use tidegate_types::{ErrorCode, Limits, Offset, Record};
use utoipa::ToSchema;

use super::hints;
use super::problem::{Form, InputError, produce_problem, read_problem};
use crate::error::ApiError;
use crate::records::read_error::UnknownFields;
use crate::records::read_json::{JsonRecord, read_records};
use crate::records::read_raw::check_stored_value;
use crate::request::{Handling, IgnoredFields, is_utf16, require_range, without_bom};

/// The default time that a produce waits for its acknowledgement.
const TIMEOUT_MS_DEFAULT: u64 = 30_000;

/// The acknowledgement that a produce waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AcksName {
    /// Wait until the records have the topic's configured durability.
    #[default]
    All,
    /// Wait until the leader has written the records.
    Leader,
    /// Do not wait.
    None,
}

/// The acknowledgement that a produce waits for, and how long it waits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AckOptions {
    pub(crate) acks: Acks,
    pub(crate) timeout: Duration,
}

impl AckOptions {
    /// Validates a produce request's `acks` and `timeout_ms`, and applies their defaults.
    ///
    /// # Errors
    /// 422 `validation-failed` if the timeout is out of range.
    pub(crate) fn new(acks: Option<AcksName>, timeout_ms: Option<u64>, limits: &Limits) -> Result<Self, ApiError> {
        let timeout_ms = timeout_ms.unwrap_or(TIMEOUT_MS_DEFAULT.min(limits.produce_timeout_ms));
        require_range("?timeout_ms", timeout_ms, 1, limits.produce_timeout_ms)?;
        let acks = match acks.unwrap_or_default() {
            AcksName::All => Acks::All,
            AcksName::Leader => Acks::Leader,
            AcksName::None => Acks::None,
        };
        Ok(Self { acks, timeout: Duration::from_millis(timeout_ms) })
    }

    /// Returns produce options with these acknowledgement settings.
    pub(crate) fn options(&self) -> ProduceOptions {
        ProduceOptions { acks: self.acks, timeout: Some(self.timeout), ..ProduceOptions::default() }
    }
}

/// Validates `expected_offset`, which makes a produce conditional on where the partition ends. `place` prefixes the
/// field's name in errors: `?` for a query parameter, `/` for a JSON field.
///
/// # Errors
/// 422 `validation-failed` if the value is not a valid offset, or with `acks=none`.
pub(crate) fn read_condition(expected: Option<u64>, acks: Acks, place: char) -> Result<Option<Offset>, ApiError> {
    let Some(expected) = expected else { return Ok(None) };
    let invalid = |code, detail: &str| ApiError::invalid(format!("{place}expected_offset"), code, detail);
    if acks == Acks::None {
        return Err(invalid("needs-acks", "expected_offset cannot be used with acks=none"));
    }
    Offset::new(expected).map(Some).ok_or_else(|| invalid("out-of-range", "offsets must be below 2^53"))
}

/// Validates the query parameter `expected_key_end`.
///
/// # Errors
/// 422 `validation-failed` if the value is not a valid offset.
pub(crate) fn read_key_condition(expected: Option<u64>) -> Result<Option<Offset>, ApiError> {
    require_range("?expected_key_end", expected.unwrap_or(0), 0, Offset::MAX.get())?;
    Ok(expected.and_then(Offset::new))
}

/// Reads `{"records":[…]}` and submits its records.
pub(crate) fn submit_json(
    gateway: &Gateway,
    topic: &Topic,
    options: ProduceOptions,
    body: &[u8],
    handling: Handling,
    json_depth: usize,
) -> Result<(PendingProduce, IgnoredFields), ApiError> {
    let text = utf8(body)?;
    let partition = options.partition;
    let mut produce = gateway.produce(topic, options)?;
    produce.add_content(body);
    if let Some(partition) = partition {
        // For deduplication, the same records sent to a different partition are a different request.
        produce.add_content(&partition.get().to_be_bytes());
    }
    let mut unknown = UnknownFields::new(handling);
    let read = read_records(text, json_depth, &mut unknown, |record| push_record(&mut produce, record));
    read.map_err(|error| match error {
        InputError::Read(error) => {
            hints::on_body(read_problem(error, text, Form::Envelope, json_depth), text, topic.name.as_str())
        }
        InputError::Produce(error) => produce_problem(error, Form::Envelope),
    })?;
    let pending = produce.submit().map_err(|error| produce_problem(error, Form::Envelope))?;
    Ok((pending, unknown.into_ignored()))
}

/// Adds a record to a produce request or, if the record's fields are invalid, notes the validation error.
#[inline]
pub(super) fn push_record(produce: &mut Produce<'_>, record: &JsonRecord<'_>) -> Result<(), InputError> {
    match record.as_new(&record.headers()) {
        Ok(new) => {
            if let Some(expected) = record.expected_key_end {
                produce.expect_key_end(new.key, expected)?;
            }
            produce.push_scheduled(&new, record.timing)?;
        }
        Err(error) => produce.reject(error),
    }
    Ok(())
}

/// Validates the body as UTF-8, skipping a leading byte order mark.
pub(crate) fn utf8(body: &[u8]) -> Result<&str, ApiError> {
    std::str::from_utf8(without_bom(body)).map_err(|error| {
        let reason = if is_utf16(body) {
            "the body is UTF-16; send UTF-8".to_owned()
        } else {
            format!("the body is not valid UTF-8 at byte {}", error.valid_up_to())
        };
        ApiError::malformed_body(reason)
    })
}

/// Whether the record batches in a produce request keep their producer ids or their offsets.
#[derive(Debug, Clone, Copy)]
pub(crate) enum BatchKind {
    Own { keeps_producers: bool },
    Copies { expected: Offset },
}

/// Validates the batches of a request and submits them.
pub(crate) fn submit_batches(
    gateway: &Gateway,
    topic: &Topic,
    options: ProduceOptions,
    body: &Bytes,
    kind: BatchKind,
    json_depth: usize,
) -> Result<PendingProduce, ApiError> {
    if body.is_empty() {
        return Err(ApiError::new(ErrorCode::CorruptBatch, "nothing to produce: at least one batch is needed"));
    }
    let acks = options.acks;
    let mut produce = gateway.produce(topic, options)?;
    let check_value = |record: &Record<'_>| check_stored_value(record, json_depth);
    match kind {
        BatchKind::Own { keeps_producers } => {
            produce
                .push_batches(body, keeps_producers, check_value)
                .map_err(|error| produce_problem(error, Form::Record))?;
        }
        BatchKind::Copies { expected } => produce.push_copies(body, expected, check_value).map_err(|error| {
            let is_long = error.code() == ErrorCode::BodyTooLarge;
            let problem = produce_problem(error, Form::Record);
            if is_long { problem.rephrased(|detail| format!("{detail}: send fewer at a time")) } else { problem }
        })?,
    }
    if acks == Acks::None && produce.is_numbered_batch() {
        return Err(ApiError::malformed_parameter(
            "acks",
            "cannot be 'none' for an idempotent batch, because the client would not know whether to retry",
        ));
    }
    produce.submit().map_err(|error| produce_problem(error, Form::Record))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A produce uses the requested `acks` and timeout, and the timeout must be within the node's limit.
    #[test]
    fn timeouts_are_bounded() {
        let limits = Limits::default();
        let waiting = AckOptions::new(None, None, &limits).unwrap();
        assert_eq!((waiting.acks, waiting.timeout), (Acks::All, Duration::from_secs(30)));
        assert_eq!(AckOptions::new(Some(AcksName::None), Some(1), &limits).unwrap().acks, Acks::None);
        for out_of_range in [0, limits.produce_timeout_ms + 1] {
            let error = AckOptions::new(None, Some(out_of_range), &limits).unwrap_err();
            assert_eq!(error.code(), ErrorCode::ValidationFailed);
        }
        let short = Limits { produce_timeout_ms: 5, ..limits };
        assert_eq!(AckOptions::new(None, None, &short).unwrap().timeout, Duration::from_millis(5));
    }
}
