//! Builds the response to a produce request: each record's offset, and the durability that was reached.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use tidegate_cluster::{Acks, AppendReceipt, DuplicateStatus, ProduceResponse as Produced};
use tidegate_types::Timestamp;
use tidegate_types::topic_config::Durability;
use utoipa::ToSchema;

use super::idempotency_headers::IdempotencyHeaders;
use crate::records::json_text::{put_integer, put_string};
use crate::schemas::offsets::{LastOffset, ProduceResult};

/// The result of a produce.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"results": [{"partition": 1, "offset": 1042, "timestamp": 1_763_709_600_000_i64}], "durability": "fsync"}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct ProduceResponse {
    /// One result for each record, in the order of the request. Empty with `acks=none`.
    results: Vec<ProduceResult>,
    /// The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`.
    durability: String,
}

/// The offsets of the written batches.
#[derive(Debug, serde::Serialize, ToSchema)]
#[schema(example = json!({"base_offset": 1042, "last_offset": 1050, "durability": "fsync"}))]
pub(crate) struct BatchesResponse {
    /// The offset of the first record. Absent with `acks=none`, and for a deduplicated retry whose original offsets the
    /// partition no longer remembers.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base_offset: Option<u64>,
    /// The offset of the last record. Absent if `base_offset` is absent.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_offset: Option<u64>,
    /// The durability that the request waited for: `none`, `leader`, `replicated` or `fsync`.
    #[schema(value_type = String)]
    pub(crate) durability: &'static str,
}

/// The result of a streamed produce request.
#[derive(Debug, serde::Serialize, ToSchema)]
#[schema(example = json!({"committed_records": 2000, "last": [{"partition": 0, "offset": 1041}, {"partition": 1, "offset": 957}]}))]
pub(crate) struct StreamResponse {
    /// Number of written records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    pub(crate) committed_records: u64,
    /// The last record that the stream wrote to each partition.
    pub(crate) last: Vec<LastOffset>,
}

/// The durability to report in a produce response: the weakest among the written partitions, capped at the level that
/// `acks` waited for. It reflects the topic's configuration at the time of the write.
pub(crate) fn durability(acks: Acks, produced: &Produced) -> &'static str {
    let is_replicated = |receipt: &AppendReceipt| receipt.durability == Durability::Replicated;
    match acks {
        Acks::None => "none",
        Acks::Leader => "leader",
        Acks::All
            if produced.partitions.iter().filter_map(|partition| partition.receipt.as_ref()).any(is_replicated) =>
        {
            "replicated"
        }
        Acks::All => "fsync",
    }
}

/// The HTTP status of a successful produce: 200, or 202 with `acks=none`.
pub(crate) fn status(acks: Acks) -> StatusCode {
    if acks == Acks::None { StatusCode::ACCEPTED } else { StatusCode::OK }
}

/// Builds the [`ProduceResponse`] with each record's partition and offset.
pub(crate) fn respond(acks: Acks, produced: &Produced) -> Response {
    let mut headers = IdempotencyHeaders::default();
    headers.add(produced);
    let mut response = Response::new(Body::from(body(produced, durability(acks, produced))));
    *response.status_mut() = status(acks);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.write(response.headers_mut());
    response
}

/// Each record's partition and offset, in request order. Empty with `acks=none`.
pub(crate) fn places(produced: &Produced) -> impl Iterator<Item = ProduceResult> {
    let Produced { partitions, records, .. } = produced;
    let mut next: Vec<u64> =
        partitions.iter().map(|part| part.receipt.as_ref().map_or(0, |receipt| receipt.base_offset.get())).collect();
    records.iter().filter_map(move |record| {
        let part = &partitions[record.part];
        let offset = next[record.part];
        let receipt = part.receipt.as_ref()?;
        next[record.part] += 1;
        let (offset, timestamp) = match receipt.origin {
            DuplicateStatus::Forgotten => (None, None),
            DuplicateStatus::Written => {
                (Some(offset), Some(receipt.append_time.map_or(record.timestamp, Timestamp::millis)))
            }
            DuplicateStatus::Replayed => (Some(offset), part.timestamps.get(&offset).copied()),
        };
        Some(ProduceResult { partition: part.partition.get(), offset, timestamp })
    })
}

/// The maximum size of a [`ProduceResult`] as JSON, including a comma.
pub(crate) const RESULT_BYTES: usize = 80;

fn body(produced: &Produced, durability: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(64 + RESULT_BYTES * produced.records.len());
    out.extend_from_slice(b"{\"results\":[");
    for ProduceResult { partition, offset, timestamp } in places(produced) {
        out.extend_from_slice(b"{\"partition\":");
        put_integer(&mut out, partition);
        if let Some(offset) = offset {
            out.extend_from_slice(b",\"offset\":");
            put_integer(&mut out, offset);
        }
        if let Some(timestamp) = timestamp {
            out.extend_from_slice(b",\"timestamp\":");
            put_integer(&mut out, timestamp);
        }
        out.extend_from_slice(b"},");
    }
    out.pop_if(|last| *last == b',');
    out.extend_from_slice(b"],\"durability\":");
    put_string(&mut out, durability);
    out.extend_from_slice(b"}\n");
    out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};
    use tidegate_cluster::{PartitionResult, RecordPlacement};
    use tidegate_types::{Offset, PartitionIndex};

    use super::*;

    fn receipt(base: u64, count: u64, append_time: Option<i64>) -> AppendReceipt {
        let offset = |n| Offset::new(n).unwrap();
        AppendReceipt {
            base_offset: offset(base),
            last_offset: offset(base + count - 1),
            append_time: append_time.map(Timestamp::from_millis),
            durability: Durability::Fsync,
            origin: DuplicateStatus::Written,
            key_window_ms: None,
        }
    }

    fn part(partition: u32, receipt: AppendReceipt) -> PartitionResult {
        PartitionResult {
            partition: PartitionIndex::new(partition),
            receipt: Some(receipt),
            timestamps: BTreeMap::new(),
        }
    }

    /// Four records, of which the second belongs to another partition.
    fn produced(partitions: Vec<PartitionResult>) -> Produced {
        let records = [(0, 1), (1, 2), (0, 3), (0, 4)].map(|(part, timestamp)| RecordPlacement { part, timestamp });
        Produced { partitions, records: records.to_vec(), next_sequence: None }
    }

    fn results(produced: &Produced) -> Value {
        serde_json::from_slice::<Value>(&body(produced, "fsync")).unwrap()["results"].clone()
    }

    /// Results are in the order of the request. Each has the record's offset and the timestamp that it was stored with.
    #[test]
    fn offsets_follow_the_request() {
        let written = produced(vec![part(7, receipt(100, 3, None)), part(2, receipt(50, 1, Some(9)))]);
        let expected = json!([
            {"partition": 7, "offset": 100, "timestamp": 1},
            {"partition": 2, "offset": 50, "timestamp": 9},
            {"partition": 7, "offset": 101, "timestamp": 3},
            {"partition": 7, "offset": 102, "timestamp": 4},
        ]);
        assert_eq!(results(&written), expected);
        let unconfirmed = |partition| PartitionResult { receipt: None, ..partition };
        let unconfirmed = produced(written.partitions.into_iter().map(unconfirmed).collect());
        assert_eq!(body(&unconfirmed, "none"), b"{\"results\":[],\"durability\":\"none\"}\n");
    }

    /// Records that an earlier request wrote have the timestamps that are stored. If the partition has forgotten the
    /// offsets, they are left out.
    #[test]
    fn duplicates_have_their_stored_timestamps() {
        let replayed = AppendReceipt { origin: DuplicateStatus::Replayed, ..receipt(100, 3, None) };
        let replayed = PartitionResult { timestamps: BTreeMap::from([(100, 77), (102, 79)]), ..part(7, replayed) };
        let forgotten = part(2, AppendReceipt { origin: DuplicateStatus::Forgotten, ..receipt(50, 1, None) });
        let expected = json!([
            {"partition": 7, "offset": 100, "timestamp": 77},
            {"partition": 2},
            {"partition": 7, "offset": 101},
            {"partition": 7, "offset": 102, "timestamp": 79},
        ]);
        assert_eq!(results(&produced(vec![replayed, forgotten])), expected);
    }

    /// The stated durability is the weakest of the partitions, and not more than was waited for.
    #[test]
    fn the_weakest_durability_counts() {
        let synced = receipt(0, 1, None);
        let written = AppendReceipt { durability: Durability::Replicated, ..synced };
        let of = |acks, receipts: &[AppendReceipt]| {
            durability(acks, &produced(receipts.iter().map(|receipt| part(0, *receipt)).collect()))
        };
        assert_eq!(of(Acks::All, &[synced, synced]), "fsync");
        assert_eq!(of(Acks::All, &[synced, written, synced]), "replicated");
        assert_eq!((of(Acks::Leader, &[synced]), of(Acks::None, &[])), ("leader", "none"));
    }
}
