//! The schema of problems (RFC 9457) with the fields of all error codes, so that clients in typed languages can read
//! them by name. A test compares them with the fields that handlers write.

use utoipa::ToSchema;

use super::offsets::{KafkaRestOffset, LastOffset};

/// The body of an error response (RFC 9457). Which optional fields are present depends on `code`. Later versions may
/// add fields.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "type": "https://tidegate.dev/problems/topic-not-found", "title": "No such topic", "status": 404,
    "detail": "there is no such topic", "instance": "/v1/topics/flights", "code": "topic-not-found",
    "request_id": "019aa4f0-5c3a-7d2e-9b1f-0a4c6e8d2b10", "retryable": false, "side_effects": "none", "topic": "flights"
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub struct Problem {
    /// The error code as a URI.
    #[schema(rename = "type")]
    kind: String,
    /// A short title, which is the same for all errors with this code.
    title: String,
    /// The HTTP status.
    #[schema(minimum = 400, maximum = 599)]
    status: u16,
    /// A human-readable message that describes this error.
    detail: String,
    /// The path of the request.
    instance: String,
    /// The error code, in kebab-case. Later versions may add codes.
    code: String,
    /// The request's id, as in the header `Request-Id` and in the node's log.
    request_id: String,
    /// Whether the same request can succeed later.
    retryable: bool,
    /// Whether the failed request may have changed something: `none` or `possible`.
    side_effects: String,
    /// The validation errors in the request.
    #[schema(nullable = false)]
    errors: Option<Vec<ProblemItem>>,
    /// For an unknown name in the request: the most similar valid name, if there is one.
    #[schema(nullable = false)]
    did_you_mean: Option<String>,

    /// The topic that the error concerns.
    #[schema(nullable = false)]
    topic: Option<String>,
    /// The partition that the error concerns.
    #[schema(nullable = false)]
    partition: Option<u32>,
    /// The topic's number of partitions.
    #[schema(nullable = false)]
    partition_count: Option<u32>,
    /// The offset of the record or batch that the error concerns.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
    /// The requested offset (`offset-out-of-range`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    requested_offset: Option<u64>,
    /// The partition's earliest offset (`offset-out-of-range`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    earliest_offset: Option<u64>,
    /// The end of the partition: records below it can be read (`offset-out-of-range`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    latest_offset: Option<u64>,
    /// The assignor of the group (`inconsistent-assignor`).
    #[schema(nullable = false)]
    assignor: Option<String>,
    /// The member that has the instance id (`instance-id-in-use`).
    #[schema(nullable = false)]
    member_id: Option<String>,
    /// The number of the group's members (`group-not-empty`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    members: Option<u64>,
    /// For `offset-changed`: the committed offset, absent if there is none. For `offset-out-of-range` with a cursor:
    /// the offset at which to continue.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    next_offset: Option<u64>,
    /// The group member's committed positions, from which to continue after a rejected transaction (`offset-changed`).
    #[schema(nullable = false)]
    cursor: Option<String>,
    /// The `expected_offset` of the request (`offset-mismatch`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    expected_offset: Option<u64>,
    /// The partition's log end offset, which the next record gets (`offset-mismatch`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    log_end_offset: Option<u64>,
    /// The offset after the last record, ignoring transaction markers and aborted records (`offset-mismatch`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    records_end: Option<u64>,
    /// The `expected_key_end` of the request (`key-changed`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    expected_key_end: Option<u64>,
    /// The offset after the key's last record, or 0 if the key has no record or was deleted (`key-changed`).
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    key_end: Option<u64>,
    /// A more specific cause, whose values depend on the error code.
    ///
    /// - `offset-out-of-range`: `trimmed` (below the log start offset) or `future` (beyond the end). A fetch from a
    ///   cursor can also get `truncated`, `compacted` or `missing`.
    /// - `unauthenticated`: the credential is `missing`, `invalid`, `expired` or `revoked`.
    /// - `transaction-aborted`: why the transaction was aborted, as in `getTransaction`.
    #[schema(nullable = false)]
    reason: Option<String>,
    /// The operation for which the caller lacks permission.
    #[schema(nullable = false)]
    operation: Option<String>,
    /// The resource type of the denied operation: `topic`, `group`, `transactional_id` or `cluster`.
    #[schema(nullable = false)]
    resource_type: Option<String>,
    /// The resource name of the denied operation. The resource does not necessarily exist.
    #[schema(nullable = false)]
    resource: Option<String>,
    /// The name of the exceeded quota: a rate quota (a field of `Rate`), `failed_logins` or `producer_ids`.
    #[schema(nullable = false)]
    quota: Option<String>,
    /// The time until the quota admits a request, in ms.
    #[schema(nullable = false)]
    retry_after_ms: Option<u32>,
    /// The id of the node that the error concerns.
    #[schema(nullable = false)]
    node_id: Option<u32>,
    /// The id of the node that leads the partition (`not-leader`).
    #[schema(nullable = false)]
    leader: Option<u32>,

    /// The JSON pointer to the request field, or the part of a transaction, that caused the error.
    #[schema(nullable = false)]
    pointer: Option<String>,
    /// The unknown field of the request.
    #[schema(nullable = false)]
    field: Option<String>,
    /// The query parameter that caused the error.
    #[schema(nullable = false)]
    parameter: Option<String>,
    /// The request header that caused the error.
    #[schema(nullable = false)]
    header: Option<String>,
    /// The name of the topic or cluster config that caused the error.
    #[schema(nullable = false)]
    config: Option<String>,
    /// The request body's line with the error, counted from 1. For a streamed produce, the first line not written.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    line: Option<u64>,
    /// The column of the error within `line`, counted from 1.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    column: Option<u64>,
    /// The index of the record that caused the error, counted from 0 within the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    index: Option<u64>,
    /// The index of the record batch that caused the error, counted from 0 within the request.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    batch: Option<u64>,
    /// The limit that was exceeded.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    limit: Option<u64>,
    /// The value that exceeds the limit.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    actual: Option<u64>,
    /// The supported media types or content encodings.
    #[schema(nullable = false)]
    supported: Option<Vec<String>>,
    /// The differences between the existing topic or queue and the requested one (`topic-differs`,
    /// `queue-differs`).
    #[schema(nullable = false)]
    differences: Option<Vec<TopicDifference>>,

    /// The outcome for each record (`partial-write` of up to 10,000 records).
    #[schema(nullable = false)]
    results: Option<Vec<RecordOutcome>>,
    /// For a partly written produce request (`partial-write`): the error code of the first failure.
    #[schema(nullable = false)]
    cause: Option<String>,
    /// For a partly written produce request (`partial-write`): whether all failures were timeouts.
    #[schema(nullable = false)]
    timed_out: Option<bool>,
    /// The number of records that a streamed or very large produce request wrote before it failed.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    committed_records: Option<u64>,
    /// Whether more than `committed_records` records may have been written.
    #[schema(nullable = false)]
    in_doubt: Option<bool>,
    /// The last record that the request wrote to each partition before it failed.
    #[schema(nullable = false)]
    last: Option<Vec<LastOffset>>,

    /// The expected producer sequence or, in a transaction, the expected step number (`sequence-gap`).
    #[schema(nullable = false)]
    expected_seq: Option<i32>,
    /// The sequence in the request (`sequence-gap`).
    #[schema(nullable = false)]
    received_seq: Option<i32>,
    /// The producer's current epoch (`producer-fenced`).
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    current_epoch: Option<i64>,
    /// The failed checks of `/readyz`.
    #[schema(nullable = false)]
    checks: Option<Vec<String>>,

    /// The error code of the Kafka REST proxy, on the paths of its API.
    #[schema(nullable = false)]
    error_code: Option<i32>,
    /// The same as `detail`, on the paths of the Kafka REST proxy's API.
    #[schema(nullable = false)]
    message: Option<String>,
    /// The outcome for each record (`partial-write`), on the paths of the Kafka REST proxy's API.
    #[schema(nullable = false)]
    offsets: Option<Vec<KafkaRestOffset>>,
}

/// One validation error in a request.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"pointer": "/partitions", "code": "out-of-range", "detail": "a topic has 1 to 10000 partitions"}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub struct ProblemItem {
    /// The JSON pointer to the invalid value in the request.
    #[schema(nullable = false)]
    pointer: Option<String>,
    /// The index of the invalid record in the request, counted from 0, if the error concerns a record.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    index: Option<u64>,
    /// The name of the validation rule that was violated, such as `out-of-range`.
    code: String,
    /// A human-readable message that describes this validation error.
    detail: String,
}

/// A difference between an existing topic and the requested one.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"pointer": "/partitions", "wanted": "4", "actual": "1"}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct TopicDifference {
    /// The JSON pointer to the requested setting that differs from the existing one.
    pointer: String,
    /// The setting's value in the request.
    wanted: String,
    /// The setting's value in the existing topic.
    actual: String,
}

/// The outcome for a record of a partly written request.
#[derive(Debug, ToSchema)]
#[schema(example = json!({"index": 0, "state": "committed", "partition": 7, "offset": 100}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(crate) struct RecordOutcome {
    /// The record's index in the request, counted from 0.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    index: u64,
    /// Whether the record was written: `committed`, `not_written`, or `unknown`.
    state: String,
    /// The record's partition.
    partition: u32,
    /// The record's offset, if `state` is `committed`.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
}
