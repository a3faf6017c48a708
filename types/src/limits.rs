//! All limits. Those that clients can notice are in [`Limits`]: they are configurable, and `GET /v1/limits` shows them.

/// The length of a topic's name. With it, `name-partition` and Kafka's suffix `.<32 hex>-delete` fit into a file name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// The number of producer names with an assigned id. Each is an entry of the metadata.
pub const BOUND_PRODUCERS_MAX: usize = 10_000;
/// The length of a producer's name, and of an `Idempotency-Key`.
pub const PRODUCER_NAME_BYTES_MAX: usize = 128;
/// The length of the name of a consumer group, and of a member.
pub const GROUP_NAME_CHARACTERS_MAX: usize = 255;
/// The number of partitions of a topic.
pub const PARTITIONS_PER_TOPIC_MAX: u32 = 10_000;
/// The size of a batch's header.
pub const BATCH_HEADER_BYTES: usize = 61;
/// The largest batch, and the largest value of `max.message.bytes`.
pub const BATCH_BYTES_MAX: usize = BODY_BYTES_DEFAULT;
/// Kafka's default of `max.message.bytes`: 1 MiB, and the 12 bytes before the field that has a batch's length.
pub const BATCH_BYTES_DEFAULT: usize = (1 << 20) + 12;
/// Appends are joined into batches of up to this size.
pub const COALESCE_BYTES_MAX: usize = 1 << 20;
/// The smallest `segment.bytes` (Kafka 4.0).
pub const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// The largest `segment.bytes`. Positions in indexes have 31 bits.
pub const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;
/// The size of a request body, before and after it is decompressed.
pub const BODY_BYTES_DEFAULT: usize = 32 << 20;
/// The decompressed size of a batch's records.
pub const BATCH_DECOMPRESSED_BYTES_MAX: usize = BODY_BYTES_DEFAULT;

const _: () = assert!(COALESCE_BYTES_MAX <= BATCH_BYTES_DEFAULT);
const _: () = assert!(BATCH_BYTES_DEFAULT <= BATCH_BYTES_MAX);
const _: () = assert!((BATCH_BYTES_MAX as u64) < SEGMENT_BYTES_MAX);
const _: () = assert!(TOPIC_NAME_BYTES_MAX + 1 + 5 <= 255, "the directory of the last partition is a valid file name");

/// The limits that clients can notice, with their defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Size of a request body, before and after it is decompressed.
    pub body_bytes: usize,
    /// Records in one request.
    pub records_per_request: usize,
    /// Size of a key.
    pub key_bytes: usize,
    /// Headers of a record.
    pub headers_per_record: usize,
    /// Size of a record's headers, names and values together.
    pub header_bytes_per_record: usize,
    /// Nesting depth of a JSON value.
    pub json_depth: usize,
    /// Size of the request line and the headers.
    pub head_bytes: usize,
    /// Milliseconds for receiving the request line and the headers.
    pub head_timeout_ms: u64,
    /// Milliseconds without any bytes of a request body.
    pub body_idle_timeout_ms: u64,
    /// Bytes of all requests in progress, and again of all responses. Further requests get a 503 `overloaded`.
    pub in_flight_bytes: usize,
    /// Bytes that wait for one partition.
    pub partition_in_flight_bytes: usize,
    /// Requests that wait for one partition.
    pub partition_in_flight_requests: usize,
    /// The longest wait of a fetch, in milliseconds.
    pub max_wait_ms: u64,
    /// The largest size of a fetch's answer.
    pub max_bytes: usize,
    /// The longest `timeout_ms` of a produce.
    pub produce_timeout_ms: u64,
    /// Open connections of clients.
    pub connections: usize,
    /// Partitions of the node. Each keeps a file open.
    pub partitions: usize,
    /// Files of sealed segments that responses keep open.
    pub response_files: usize,
    /// Connections to the endpoints of queues.
    pub push_connections: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            body_bytes: BODY_BYTES_DEFAULT,
            records_per_request: 10_000,
            key_bytes: 64 << 10,
            headers_per_record: 128,
            header_bytes_per_record: 64 << 10,
            json_depth: 128,
            head_bytes: 32 << 10,
            head_timeout_ms: 10_000,
            body_idle_timeout_ms: 30_000,
            in_flight_bytes: 256 << 20,
            partition_in_flight_bytes: 64 << 20,
            partition_in_flight_requests: 1_000,
            max_wait_ms: 55_000,
            max_bytes: 64 << 20,
            produce_timeout_ms: 120_000,
            connections: 20_000,
            partitions: 1_000_000,
            response_files: 8_192,
            push_connections: 8_192,
        }
    }
}
