//! The binary response to a group poll, which contains stored batches instead of JSON records.
//!
//! ```text
//!   length of the object (4 bytes, big-endian) │ JSON object │ the batches of each entry of its `batches`, in order
//! ```

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use bytes::Bytes;
use serde::Serialize;
use tidegate_cluster::{Error, Fetched, Gateway};
use tidegate_types::{Offset, StoredBatches};

use super::counted_body;
use crate::error::ApiError;
use crate::headers::POLLED_BATCHES;

/// Whether a polling client prefers raw record batches to JSON. Only the first type in `Accept` counts, because
/// generated clients list every type that they know.
#[derive(Debug)]
pub(crate) struct PrefersBatches(pub(crate) bool);

impl<S: Sync> FromRequestParts<S> for PrefersBatches {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let first = parts.headers.get(ACCEPT).and_then(|value| value.to_str().ok()?.split(',').next());
        Ok(Self(first.is_some_and(|first| first.trim().eq_ignore_ascii_case(POLLED_BATCHES))))
    }
}

/// The batches of one partition that go into the response.
#[derive(Debug)]
pub(crate) struct TakenBatches<'f> {
    pub(crate) fetched: &'f Fetched,
    /// The next offset to read in the partition.
    pub(crate) next_offset: Offset,
    batches: Bytes,
    records: u64,
}

/// A partition's entry in the response's JSON object.
#[derive(Serialize)]
struct PartitionBatches<'f> {
    topic: &'f str,
    partition: u32,
    /// The first offset that the client should process. The first batch may also contain earlier records.
    from_offset: u64,
    bytes: usize,
    /// The topic's `value.encoding`: the encoding, such as JSON or text, to assume for values that were stored without
    /// one.
    value_encoding: &'static str,
}

#[derive(Serialize)]
struct Object<'f, E> {
    batches: Vec<PartitionBatches<'f>>,
    #[serde(flatten)]
    end: E,
}

/// Selects whole record batches for a poll response, with at most `max_records` records in total. Returns `None` if the
/// response must be JSON instead: there are no records, a partition's first batch exceeds `max_records`, or a batch
/// cannot be parsed.
pub(crate) fn take(fetched: &[Fetched], max_records: u64) -> Option<Vec<TakenBatches<'_>>> {
    let mut left = max_records;
    let mut all = Vec::with_capacity(fetched.len());
    for fetched in fetched {
        let mut next_offset = fetched.start;
        let mut bytes = 0;
        let mut records = 0;
        for batch in StoredBatches::new(fetched.batches.clone()) {
            let header = batch.ok()?.header;
            let count = if header.is_control() { 0 } else { u64::try_from(header.record_count).ok()? };
            if count > max_records && bytes == 0 {
                return None;
            }
            if records + count > left {
                break;
            }
            records += count;
            bytes += header.total_bytes();
            next_offset = next_offset.max(header.last_offset().next());
        }
        if bytes == fetched.batches.len() {
            // The read may have skipped transaction markers and aborted records.
            next_offset = next_offset.max(fetched.next_offset);
        }

        left -= records;
        all.push(TakenBatches { fetched, next_offset, batches: fetched.batches.slice(..bytes), records });
    }
    (left < max_records).then_some(all)
}

/// Writes the response. Its JSON object contains `batches` and the fields of `end`.
///
/// # Errors
/// 503 `overloaded`.
pub(crate) fn respond(
    gateway: &Gateway,
    taken: &[TakenBatches<'_>],
    end: impl Serialize,
) -> Result<Response, ApiError> {
    let image = gateway.metadata().image;
    let sent = || taken.iter().filter(|taken| taken.records > 0);
    let entries = sent().map(|TakenBatches { fetched, batches, .. }| PartitionBatches {
        topic: fetched.partition.topic.as_str(),
        partition: fetched.partition.partition.get(),
        from_offset: fetched.start.get(),
        bytes: batches.len(),
        value_encoding: image.value_encoding(&fetched.partition.topic).as_config(),
    });
    let object = serde_json::to_vec(&Object { batches: entries.collect(), end })
        .map_err(|error| Error::Internal(format!("cannot serialize the response: {error}")))?;
    let length = u32::try_from(object.len()).unwrap_or(u32::MAX).to_be_bytes();

    let bytes = length.len() + object.len() + sent().map(|taken| taken.batches.len()).sum::<usize>();
    let permit = gateway.response_memory().admit(bytes)?;
    let mut body = Vec::with_capacity(bytes);
    body.extend(length);
    body.extend(object);
    for TakenBatches { fetched, batches, records, .. } in sent() {
        body.extend_from_slice(batches);
        if let Ok(topic) = gateway.topic(fetched.partition.topic.as_str()) {
            gateway.count_read(&topic, *records, batches.len() as u64);
        }
    }

    let mut headers = HeaderMap::with_capacity(4);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(POLLED_BATCHES));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(counted_body::response(headers, body, permit))
}
