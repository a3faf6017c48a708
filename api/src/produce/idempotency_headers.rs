//! Parses and writes the headers that make a produce request safe to retry.
//!
//! | request | on | response |
//! |---|---|---|
//! | `Idempotency-Key` | every produce, and `execute` | `Idempotency-Window`, `Idempotency-Replayed` |
//! | `Producer-Id`, `Producer-Epoch`, `Producer-Seq` | one partition | `Producer-Next-Seq`, `Producer-Duplicate` |
//! | the same three values in a stored batch | batches of one partition | the same |

use std::fmt::Display;
use std::str::FromStr;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tidegate_cluster::{Acks, DuplicateStatus, ProduceResponse, RequestIdentity, RetryBy};
use tidegate_types::limits::PRODUCER_NAME_BYTES_MAX;
use tidegate_types::{ErrorCode, Offset, SideEffects};
use utoipa::IntoParams;

use crate::error::ApiError;
use crate::headers::{PRODUCER_EPOCH, has_any};
use crate::request::is_producer_name;

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const IDEMPOTENCY_WINDOW: HeaderName = HeaderName::from_static("idempotency-window");
const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
pub(crate) const PRODUCER_ID: HeaderName = HeaderName::from_static("producer-id");
pub(crate) const PRODUCER_SEQ: HeaderName = HeaderName::from_static("producer-seq");
const PRODUCER_NEXT_SEQ: HeaderName = HeaderName::from_static("producer-next-seq");
const PRODUCER_DUPLICATE: HeaderName = HeaderName::from_static("producer-duplicate");
/// A header that produce requests must not have, because transactions have their own routes. If it were ignored, a
/// client could wrongly assume that its produce was transactional.
const TRANSACTION_ID: HeaderName = HeaderName::from_static("transaction-id");
/// The request headers that are checked when a produce request is identified for deduplication.
static IDENTITY_HEADERS: [HeaderName; 5] = [IDEMPOTENCY_KEY, PRODUCER_ID, PRODUCER_EPOCH, PRODUCER_SEQ, TRANSACTION_ID];

/// The header that makes a request safe to retry.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it is a schema")]
pub(crate) struct KeyHeader {
    /// A unique value for the request, such as a UUID. A retry with the same key creates no duplicates if it arrives
    /// within the idempotency window (response header `Idempotency-Window`, in seconds). The retry returns the offsets
    /// of the first write, with `Idempotency-Replayed: true`.
    #[param(
        rename = "Idempotency-Key",
        required = false,
        nullable = false,
        min_length = 1,
        max_length = 128,
        pattern = "^[!-~]+$"
    )]
    key: Option<String>,
}

/// The headers that make requests to one partition safe to retry and keep their records in order. Send all three or
/// none.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "it is a schema")]
pub(crate) struct ProducerHeaders {
    /// The producer's name, which the client chooses.
    #[param(
        rename = "Producer-Id",
        required = false,
        nullable = false,
        min_length = 1,
        max_length = 128,
        pattern = "^[!-~]+$"
    )]
    id: Option<String>,
    /// The producer's epoch. Requests with an epoch lower than the current one are rejected. Sequences start at 0 in
    /// each epoch. Clients can choose epochs up to 32767 themselves; `bindProducer` assigns higher ones.
    #[param(
        rename = "Producer-Epoch",
        required = false,
        nullable = false,
        minimum = 0,
        maximum = 9_007_199_254_740_991_i64
    )]
    epoch: Option<i64>,
    /// The sequence number of the first record, which is the number of records that the producer has already sent to
    /// the partition in this epoch. It wraps from 2147483647 to 0. The response gives the next sequence in
    /// `Producer-Next-Seq`, and has `Producer-Duplicate: true` if the records had already been written.
    #[param(rename = "Producer-Seq", required = false, nullable = false, minimum = 0, maximum = 2_147_483_647)]
    sequence: Option<i32>,
}

/// What a produce request writes to, which determines the deduplication headers that it may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestTarget {
    Topic,
    Partition,
    /// One partition, to which the client sends binary record batches. The batches can carry their own producer id.
    Batches,
}

/// Parses the headers that identify a request for deduplication: an idempotency key, or the producer headers.
///
/// # Errors
/// 400 `malformed-header`, `producer-headers-need-partition`.
pub(crate) fn read_identity(
    headers: &HeaderMap,
    target: RequestTarget,
    acks: Acks,
) -> Result<RequestIdentity, ApiError> {
    if !has_any(headers, &IDENTITY_HEADERS) {
        return Ok(RequestIdentity::None);
    }
    if headers.contains_key(TRANSACTION_ID) {
        return Err(ApiError::malformed_header(
            TRANSACTION_ID.as_str(),
            "not supported; write to a transaction with PUT /v1/transactions/{id}/steps/{step}",
        ));
    }
    let key = only(headers, &IDEMPOTENCY_KEY)?;
    let numbered = [PRODUCER_ID, PRODUCER_EPOCH, PRODUCER_SEQ].into_iter().find(|name| headers.contains_key(name));
    if let (Some(name), Some(_)) = (&numbered, key) {
        return Err(ApiError::malformed_header(name.as_str(), "cannot be combined with an idempotency-key"));
    }
    let (identity, name) = match (key, numbered) {
        (None, None) => return Ok(RequestIdentity::None),
        (Some(key), _) => (RequestIdentity::Key(visible(&IDEMPOTENCY_KEY, key)?), IDEMPOTENCY_KEY),
        (None, Some(name)) => (read_sequence(headers, target, &name)?, PRODUCER_ID),
    };
    if acks == Acks::None {
        return Err(ApiError::malformed_header(
            name.as_str(),
            "cannot be used with acks=none, because the client would not know whether to retry",
        ));
    }
    Ok(identity)
}

/// Parses a transaction's idempotency key.
///
/// # Errors
/// 400 `malformed-header`, also if producer headers or `Transaction-Id` are present.
pub(crate) fn read_key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    if let Some(name) = headers.keys().find(|name| **name != IDEMPOTENCY_KEY && IDENTITY_HEADERS.contains(name)) {
        return Err(ApiError::malformed_header(name.as_str(), "not valid in a transaction; use an idempotency-key"));
    }
    only(headers, &IDEMPOTENCY_KEY)?.map(|key| visible(&IDEMPOTENCY_KEY, key)).transpose()
}

/// The producer id, epoch and sequence of a WebSocket `produce` frame, before validation.
pub(crate) struct FrameProducer {
    pub(crate) id: String,
    pub(crate) epoch: u64,
    pub(crate) sequence: u32,
}

/// Parses the deduplication fields of a `produce` frame, which correspond to the HTTP headers.
///
/// # Errors
/// 422 `validation-failed`.
pub(crate) fn frame_identity(
    key: Option<String>,
    producer: Option<FrameProducer>,
    acks: Acks,
) -> Result<RequestIdentity, ApiError> {
    let name = |pointer: &str, name: String| {
        let detail = || format!("1 to {PRODUCER_NAME_BYTES_MAX} visible ASCII characters are expected");
        Some(name)
            .filter(|name| is_producer_name(name.as_bytes()))
            .ok_or_else(|| ApiError::invalid(pointer, "invalid-name", detail()))
    };
    match (key, producer) {
        (None, None) => Ok(RequestIdentity::None),
        _ if acks == Acks::None => {
            Err(ApiError::invalid("/acks", "needs-ack", "an idempotent produce cannot use acks=none"))
        }
        (Some(_), Some(_)) => {
            Err(ApiError::invalid("/producer", "at-most-one-of", "specify a producer or an idempotency_key, not both"))
        }
        (Some(key), None) => name("/idempotency_key", key).map(RequestIdentity::Key),
        (None, Some(FrameProducer { id, epoch, sequence })) => {
            let numbers = Offset::new(epoch).map(Offset::to_i64).zip(i32::try_from(sequence).ok());
            let (epoch, sequence) = numbers
                .ok_or_else(|| ApiError::invalid("/producer", "out-of-range", "epoch must be < 2^53 and seq < 2^31"))?;
            Ok(RequestIdentity::Sequence { producer: name("/producer/id", id)?, epoch, sequence })
        }
    }
}

/// Parses `Producer-Id`, `Producer-Epoch` and `Producer-Seq`. `name` must be one of these headers that the request
/// contains. If `target` does not allow these headers, the error reports `name` as the offending header.
fn read_sequence(headers: &HeaderMap, target: RequestTarget, name: &HeaderName) -> Result<RequestIdentity, ApiError> {
    match target {
        RequestTarget::Topic => {
            let detail = "sequence numbers are per partition, so the path must name a partition";
            return Err(ApiError::new(ErrorCode::ProducerHeadersNeedPartition, detail).with("header", name.as_str()));
        }
        RequestTarget::Batches => {
            return Err(ApiError::malformed_header(name.as_str(), "not allowed; set the producer in the batch"));
        }
        RequestTarget::Partition => {}
    }
    let required = |name: &HeaderName| {
        let missing =
            || ApiError::malformed_header(name.as_str(), "send producer-id, producer-epoch and producer-seq together");
        only(headers, name)?.ok_or_else(missing)
    };
    Ok(RequestIdentity::Sequence {
        producer: visible(&PRODUCER_ID, required(&PRODUCER_ID)?)?,
        epoch: number(&PRODUCER_EPOCH, required(&PRODUCER_EPOCH)?, Offset::MAX.to_i64())?,
        sequence: number(&PRODUCER_SEQ, required(&PRODUCER_SEQ)?, i32::MAX)?,
    })
}

impl ApiError {
    /// Adds advice on how to safely retry a request that may have been written.
    pub(crate) fn with_retry_advice(self, retry_by: Option<RetryBy>) -> Self {
        match retry_by {
            Some(RetryBy::Key) if self.side_effects() == SideEffects::Possible => {
                self.adding("retry the same request with the same Idempotency-Key, which creates no duplicates")
            }
            Some(RetryBy::Sequence) if self.side_effects() == SideEffects::Possible => {
                self.adding("retry the same records with the same epoch and sequence, which creates no duplicates")
            }
            _ => self,
        }
    }
}

/// The response headers of an idempotent request.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IdempotencyHeaders {
    /// The minimum time for which the written partitions remember the idempotency key, in milliseconds.
    key_window_ms: Option<i64>,
    partitions: usize,
    /// The number of partitions in which an earlier request had already written the records.
    duplicates: usize,
    next_sequence: Option<i32>,
}

impl IdempotencyHeaders {
    /// Creates the idempotency response headers for a transaction. `is_replay` says whether the request was a retry of
    /// a transaction that had already committed.
    pub(crate) fn of_transaction(key_window_ms: Option<i64>, is_replay: bool) -> Self {
        Self { key_window_ms, partitions: 1, duplicates: is_replay.into(), next_sequence: None }
    }

    /// Updates the headers with the result of one write. A streamed request makes several writes.
    pub(crate) fn add(&mut self, response: &ProduceResponse) {
        self.next_sequence = response.next_sequence;
        for receipt in response.partitions.iter().filter_map(|partition| partition.receipt.as_ref()) {
            self.partitions += 1;
            self.duplicates += usize::from(receipt.origin != DuplicateStatus::Written);
            self.key_window_ms = match (self.key_window_ms, receipt.key_window_ms) {
                (Some(shortest), Some(window)) => Some(shortest.min(window)),
                (shortest, window) => shortest.or(window),
            };
        }
    }

    pub(crate) fn into_headers(self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        self.write(&mut headers);
        headers
    }

    /// Adds the idempotency headers to `headers`.
    pub(crate) fn write(self, headers: &mut HeaderMap) {
        let is_duplicate = self.partitions > 0 && self.duplicates == self.partitions;
        if let Some(window_ms) = self.key_window_ms {
            headers.insert(IDEMPOTENCY_WINDOW, HeaderValue::from(window_ms / 1_000));
            if is_duplicate {
                headers.insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
            }
        }
        if let Some(next) = self.next_sequence {
            headers.insert(PRODUCER_NEXT_SEQ, HeaderValue::from(next));
            if is_duplicate {
                headers.insert(PRODUCER_DUPLICATE, HeaderValue::from_static("true"));
            }
        }
    }
}

/// The value of a header that may occur once.
fn only<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Result<Option<&'h HeaderValue>, ApiError> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    if values.next().is_some() {
        return Err(ApiError::malformed_header(name.as_str(), "must not appear more than once"));
    }
    Ok(first)
}

/// Reads a value of 1 to 128 visible ASCII characters.
fn visible(name: &HeaderName, value: &HeaderValue) -> Result<String, ApiError> {
    let bytes = value.as_bytes();
    let text = std::str::from_utf8(bytes).ok().filter(|_| is_producer_name(bytes));
    text.map(str::to_owned).ok_or_else(|| {
        ApiError::malformed_header(
            name.as_str(),
            format_args!("1 to {PRODUCER_NAME_BYTES_MAX} visible ASCII characters are expected"),
        )
    })
}

fn number<N: Copy + FromStr + PartialOrd + Display>(
    name: &HeaderName,
    value: &HeaderValue,
    max: N,
) -> Result<N, ApiError> {
    let text = value.to_str().ok().filter(|text| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()));
    let number = text.and_then(|text| text.parse().ok()).filter(|number| *number <= max);
    number.ok_or_else(|| {
        ApiError::malformed_header(name.as_str(), format_args!("a whole number from 0 to {max} is expected"))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tidegate_cluster::{AppendReceipt, PartitionResult};
    use tidegate_types::topic_config::Durability;
    use tidegate_types::{Offset, PartitionIndex, Timestamp};

    use super::*;

    fn headers(fields: &[(&HeaderName, &str)]) -> HeaderMap {
        fields.iter().map(|(name, value)| ((*name).clone(), HeaderValue::from_str(value).unwrap())).collect()
    }

    fn read(fields: &[(&HeaderName, &str)], target: RequestTarget) -> Result<RequestIdentity, ErrorCode> {
        read_identity(&headers(fields), target, Acks::All).map_err(|error| error.code())
    }

    /// Incomplete, contradictory and misplaced headers are refused, never ignored.
    #[test]
    fn headers_are_read_or_refused() {
        let id = &PRODUCER_ID;
        let epoch = &PRODUCER_EPOCH;
        let seq = &PRODUCER_SEQ;
        let key = &IDEMPOTENCY_KEY;
        let by_sequence =
            RequestIdentity::Sequence { producer: "meter-7".to_owned(), epoch: 3, sequence: 2_147_483_647 };
        let whole = [(id, "meter-7"), (epoch, "3"), (seq, "2147483647")];
        assert_eq!(read(&[], RequestTarget::Topic), Ok(RequestIdentity::None));
        assert_eq!(read(&whole, RequestTarget::Partition), Ok(by_sequence));
        assert_eq!(read(&whole, RequestTarget::Topic), Err(ErrorCode::ProducerHeadersNeedPartition));
        assert_eq!(read(&whole[..1], RequestTarget::Topic), Err(ErrorCode::ProducerHeadersNeedPartition));
        assert_eq!(read(&whole, RequestTarget::Batches), Err(ErrorCode::MalformedHeader));
        for target in [RequestTarget::Topic, RequestTarget::Partition, RequestTarget::Batches] {
            assert_eq!(read(&[(key, "8e03978e-40d5")], target), Ok(RequestIdentity::Key("8e03978e-40d5".to_owned())));
        }
        let long = "x".repeat(129);
        for wrong in [
            &whole[..2],
            &whole[1..],
            &[(id, ""), whole[1], whole[2]],
            &[(id, "two words"), whole[1], whole[2]],
            &[(id, &long), whole[1], whole[2]],
            &[whole[0], (epoch, "9007199254740992"), whole[2]],
            &[whole[0], (epoch, "-1"), whole[2]],
            &[whole[0], whole[1], (seq, "2147483648")],
            &[whole[0], whole[1], (seq, "+1")],
            &[whole[0], whole[1], whole[2], (key, "k")],
            &[(key, "")],
            &[(key, &long)],
            &[(key, "a"), (key, "b")],
            &[(&TRANSACTION_ID, "t")],
        ] {
            assert_eq!(read(wrong, RequestTarget::Partition), Err(ErrorCode::MalformedHeader), "{wrong:?}");
        }
        for fields in [&whole[..], &[(key, "k")]] {
            let error = read_identity(&headers(fields), RequestTarget::Partition, Acks::None).unwrap_err();
            assert_eq!(error.code(), ErrorCode::MalformedHeader);
        }
    }

    /// A response is marked as a duplicate only if nothing was written. It reports the shortest deduplication window
    /// among its partitions.
    #[test]
    fn responses_tell_duplicates() {
        let told = |receipts: &[(DuplicateStatus, Option<i64>)], next_sequence| {
            let result = |(origin, key_window_ms): &(DuplicateStatus, Option<i64>)| PartitionResult {
                partition: PartitionIndex::new(0),
                receipt: Some(AppendReceipt {
                    base_offset: Offset::ZERO,
                    last_offset: Offset::ZERO,
                    append_time: Some(Timestamp::from_millis(0)),
                    durability: Durability::Fsync,
                    origin: *origin,
                    key_window_ms: *key_window_ms,
                }),
                timestamps: BTreeMap::new(),
            };
            let partitions = receipts.iter().map(result).collect();
            let mut headers = IdempotencyHeaders::default();
            headers.add(&ProduceResponse { partitions, records: Vec::new(), next_sequence });
            let headers = headers.into_headers();
            let mut lines: Vec<_> =
                headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
            lines.sort();
            lines
        };
        let written = (DuplicateStatus::Written, Some(600_000));
        let replayed = (DuplicateStatus::Replayed, Some(9_999));
        assert_eq!(told(&[written, written], None), ["idempotency-window: 600"]);
        assert_eq!(told(&[written, replayed], None), ["idempotency-window: 9"]);
        assert_eq!(told(&[replayed], None), ["idempotency-replayed: true", "idempotency-window: 9"]);
        assert_eq!(told(&[(DuplicateStatus::Written, None)], Some(2)), ["producer-next-seq: 2"]);
        for origin in [DuplicateStatus::Replayed, DuplicateStatus::Forgotten] {
            assert_eq!(told(&[(origin, None)], Some(2)), ["producer-duplicate: true", "producer-next-seq: 2"]);
        }
        assert!(told(&[(DuplicateStatus::Written, None)], None).is_empty());
    }
}
