//! Defines the node's size, count and time limits. The limits that are visible to clients are in [`Limits`]: they are
//! configurable, and `GET /v1/limits` reports them.

/// Maximum length of a topic name, chosen so that `name-partition` and Kafka's suffix `.<32 hex>-delete` fit into a
/// file name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Maximum number of named producers that have a producer id assigned by the cluster. The number is limited because
/// each takes an entry in the cluster metadata.
pub const BOUND_PRODUCERS_MAX: usize = 10_000;
/// Maximum length of a producer name or an `Idempotency-Key`.
pub const PRODUCER_NAME_BYTES_MAX: usize = 128;
/// Maximum length of a consumer group's name or a member's name.
pub const GROUP_NAME_CHARACTERS_MAX: usize = 255;
/// Maximum number of partitions in a topic.
pub const PARTITIONS_PER_TOPIC_MAX: u32 = 10_000;
/// The size of a batch's header.
pub const BATCH_HEADER_BYTES: usize = 61;
/// The largest batch, even if `max.message.bytes` is higher.
pub const BATCH_BYTES_MAX: usize = BODY_BYTES_DEFAULT;
/// Kafka's default for `max.message.bytes`: 1 MiB, plus the 12 bytes of a batch's base offset and length.
pub const BATCH_BYTES_DEFAULT: usize = (1 << 20) + 12;
/// Maximum size of a batch that the node builds by combining several appends to one partition.
pub const COALESCE_BYTES_MAX: usize = 1 << 20;
/// The smallest `segment.bytes` (Kafka 4.0).
pub const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// The largest allowed `segment.bytes`, because file positions in indexes have 31 bits.
pub const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;
/// The default limit on the size of a request body, both before and after decompression.
pub const BODY_BYTES_DEFAULT: usize = 32 << 20;
/// Maximum decompressed size of a batch's records.
pub const BATCH_DECOMPRESSED_BYTES_MAX: usize = BODY_BYTES_DEFAULT;

const _: () = assert!(COALESCE_BYTES_MAX <= BATCH_BYTES_DEFAULT);
const _: () = assert!(BATCH_BYTES_DEFAULT <= BATCH_BYTES_MAX);
const _: () = assert!((BATCH_BYTES_MAX as u64) < SEGMENT_BYTES_MAX);
const _: () = assert!(TOPIC_NAME_BYTES_MAX + 1 + 5 <= 255, "the directory of the last partition is a valid file name");

/// The configurable limits that a node enforces on client requests. `GET /v1/limits` reports them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size of a request body, both before and after decompression.
    pub body_bytes: usize,
    /// Maximum number of records in one request.
    pub records_per_request: usize,
    /// Maximum size of a record's key.
    pub key_bytes: usize,
    /// Maximum number of headers in a record.
    pub headers_per_record: usize,
    /// Maximum total size of a record's header names and values.
    pub header_bytes_per_record: usize,
    /// Maximum nesting depth of a JSON value.
    pub json_depth: usize,
    /// Maximum size of the request line and the headers.
    pub head_bytes: usize,
    /// How long a client may take to send the request line and the headers, in milliseconds.
    pub head_timeout_ms: u64,
    /// How long a request body may stall, in milliseconds.
    pub body_idle_timeout_ms: u64,
    /// Maximum total size of the requests in progress; the same limit applies separately to responses. Further requests
    /// get 503 `overloaded`.
    pub in_flight_bytes: usize,
    /// Maximum total size of the requests that are queued for one partition.
    pub partition_in_flight_bytes: usize,
    /// Maximum number of requests that are queued for one partition.
    pub partition_in_flight_requests: usize,
    /// The maximum time that a fetch may wait for new records, in milliseconds.
    pub max_wait_ms: u64,
    /// Maximum size of a fetch response.
    pub max_bytes: usize,
    /// The maximum `timeout_ms` that a produce request may set.
    pub produce_timeout_ms: u64,
    /// Maximum number of open client connections.
    pub connections: usize,
    /// Maximum number of partitions on the node.
    pub partitions: usize,
    /// Maximum number of partitions that keep their active segment open between writes.
    pub partition_files: usize,
    /// Maximum number of other segment files that stay open after they were read.
    pub cached_files: usize,
    /// Maximum number of older (sealed) segment files that fetch responses may keep open while they are sent.
    pub response_files: usize,
    /// Maximum number of outgoing connections that queues use to push records to HTTP endpoints.
    pub push_connections: usize,
    /// Maximum number of bytes that the node's followers have received from their leaders but not yet written.
    pub replication_bytes: usize,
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
            partitions: 100_000,
            partition_files: 200_000,
            cached_files: 256,
            response_files: 8_192,
            push_connections: 8_192,
            replication_bytes: 96 << 20,
        }
    }
}
