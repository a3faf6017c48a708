//! The query parameters and response bodies of the routes for keys.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use tidegate_cluster::ListedKey;
use utoipa::{IntoParams, ToSchema};

use crate::records::schemas::FetchedRecord;
use crate::request::KeyEncoding;

/// The query parameters of `fetchKeyValue`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct KeyValueQuery {
    /// How the key in the path is written: `percent` (default) or `base64url`.
    #[param(inline, nullable = false)]
    pub(super) key_encoding: Option<KeyEncoding>,
}

/// The query parameters of `deleteKey`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct DeleteKeyQuery {
    /// How the key in the path is written: `percent` (default) or `base64url`.
    #[param(inline, nullable = false)]
    pub(super) key_encoding: Option<KeyEncoding>,
    /// Deletes the key only if this is its `key_end`. Otherwise the response is 409 `key-changed`.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) expected_key_end: Option<u64>,
    /// Maximum time to wait for the acknowledgement, in ms.
    #[param(nullable = false, minimum = 1, maximum = 120_000, default = 30_000)]
    pub(super) timeout_ms: Option<u64>,
}

/// The query parameters of `listKeys`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(super) struct ListKeysQuery {
    /// List only the keys that start with this prefix.
    #[param(nullable = false)]
    pub(super) prefix: Option<String>,
    /// How `prefix` is written: `percent` (default), or `base64url`, which is needed if it is not UTF-8.
    #[param(inline, nullable = false)]
    pub(super) key_encoding: Option<KeyEncoding>,
    /// Maximum number of keys.
    #[param(nullable = false, minimum = 1, maximum = 1_000, default = 100)]
    pub(super) limit: Option<u32>,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    pub(super) page_token: Option<String>,
}

/// Records of one key, and the offset for the next request.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "records": [{"partition": 3, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "u1", "value": {"total": 10}}],
    "next_offset": 1060, "high_watermark": 1060, "last_stable_offset": 1060, "log_start_offset": 12,
    "caught_up": true, "poll_after_ms": 0, "partition": 3, "key_end": 1043
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
pub(super) struct KeyRecordsPage {
    /// The key's records, ordered by offset. Empty if none arrived in time.
    records: Vec<FetchedRecord>,
    /// The offset for the next request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    next_offset: u64,
    /// The partition's high watermark: records below it are acknowledged.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    high_watermark: u64,
    /// The last stable offset, as in `fetchRecords`. The key's records can be beyond it, because an open transaction
    /// blocks only its own keys.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    last_stable_offset: Option<u64>,
    /// The partition's earliest offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    log_start_offset: u64,
    /// Whether the client has now read all readable records of the key.
    caught_up: bool,
    /// Time to wait before the next request, in ms. It is 0 unless the node is stopping.
    poll_after_ms: u32,
    /// The key's partition.
    partition: u32,
    /// The offset after the key's last record, or 0 if the key has no record or was deleted. Once `caught_up` is true,
    /// send it as `expected_key_end` to write only if the key has not changed since.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    key_end: u64,
}

/// A page of keys, ordered by their bytes.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [{"key": "u1", "partition": 3, "key_end": 1043}]}))]
pub(super) struct KeyPage {
    /// The keys of this page.
    pub(super) items: Vec<KeySummary>,
    /// The token for the next page. Absent on the last page. A page can be short or empty and still have a token.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next_page_token: Option<String>,
}

/// A key in a list. It has exactly one of `key` and `key_base64`.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"key": "u1", "partition": 3, "key_end": 1043}))]
pub(super) struct KeySummary {
    /// The key, as text.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The key, as base64, if it is not UTF-8.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    /// The key's partition.
    partition: u32,
    /// The offset after the key's last record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    key_end: u64,
}

impl KeySummary {
    pub(super) fn new(listed: &ListedKey, partition_count: u32) -> Self {
        let bytes = listed.key.as_bytes();
        let text = std::str::from_utf8(bytes).ok();
        Self {
            key: text.map(str::to_owned),
            key_base64: text.is_none().then(|| STANDARD.encode(bytes)),
            partition: listed.key.partition(partition_count).get(),
            key_end: listed.key_end.get(),
        }
    }
}
