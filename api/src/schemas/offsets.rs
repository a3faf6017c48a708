//! Offset types that several routes share: the positions of written records, and the two ends of a partition.

use serde_json::Value;
use utoipa::ToSchema;

/// The position of a written record.
#[derive(Debug, serde::Serialize, ToSchema)]
#[schema(example = json!({"partition": 1, "offset": 1042, "timestamp": 1_763_709_600_000_i64}))]
pub(crate) struct ProduceResult {
    /// The record's partition.
    pub(crate) partition: u32,
    /// The record's offset. Absent for a deduplicated retry whose original offsets the partition no longer remembers.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offset: Option<u64>,
    /// The record's timestamp, in ms since 1970-01-01 UTC. Absent if `offset` is absent, and for a deduplicated retry
    /// whose original record was deleted.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timestamp: Option<i64>,
}

/// The last record that a stream wrote to a partition.
#[derive(Debug, Clone, Copy, serde::Serialize, ToSchema)]
#[schema(example = json!({"partition": 0, "offset": 1041}))]
pub(crate) struct LastOffset {
    /// The partition.
    pub(crate) partition: u32,
    /// The record's offset. Absent with `acks=none`.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offset: Option<u64>,
}

/// One record's result in a Kafka REST proxy produce response: its partition and offset, or an error.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"partition": 1, "offset": 1042, "error_code": null, "error": null}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct KafkaRestOffset {
    /// The record's partition, or `null` if the record is not known to be written.
    partition: Value,
    /// The offset, or `null` if the record is not known to be written, or is an old duplicate whose offset is no longer
    /// stored.
    offset: Value,
    /// `null` on success. In a `partial-write` error, 50003, the Kafka REST proxy's code for a retriable failure.
    error_code: Value,
    /// `null` on success; otherwise a message that says whether the record may have been written.
    error: Value,
}

/// The beginning or the end of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum End {
    /// The earliest record.
    Earliest,
    /// The end of the partition (its last stable offset), so that only new records are read.
    Latest,
}
