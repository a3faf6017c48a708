//! The route that fetches from several partitions in one request, with a single wait for all of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use serde::{Deserialize, Serialize};
use tidegate_cluster::{FetchLimits, Fetched, Gateway, StartPosition};
use tidegate_types::{Limits, Offset, TopicPartition};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::page::poll_after_ms;
use super::query::{IsolationName, MAX_BYTES_DEFAULT, MAX_RECORDS_DEFAULT, RESETS, parse_reset};
use crate::error::ApiError;
use crate::filter::{Filter, with_filter_fields};
use crate::records::schemas::FetchedRecord;
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::records::write_page::PageLimits;
use crate::request::{Json, NoParameters, Query, require_range};
use crate::response::page;
use crate::schemas::groups::{PartitionPosition, parse_partition};
use crate::schemas::offsets::End;
use crate::state::ApiState;

/// The maximum number of partitions in one request.
pub(in crate::routes) const PARTITIONS_MAX: usize = 10_000;

/// The longest that a multi-partition fetch waits for records if it had to skip a leaderless partition. It is short so
/// that the client soon fetches again, when the partition may have a leader.
const OFFLINE_WAIT: Duration = Duration::from_secs(1);

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(fetch_partitions))
}

with_filter_fields! {
    schema;
    /// The partitions to read, and how much to return.
    #[derive(Debug, Deserialize, ToSchema)]
    #[schema(example = json!({"partitions": [{"topic": "orders", "partition": 3, "next_offset": 1042}], "max_wait_ms": 25000}))]
    struct FetchPartitions {
        /// The partitions, each at most once. To continue, send the `partitions` of the last response.
        #[schema(min_items = 1, max_items = 10_000)]
        partitions: Vec<PartitionStart>,
        /// What to do if an offset is out of range, as in `fetchRecords`.
        #[schema(nullable = false, default = "error", pattern = "^(error|earliest|latest|duration:P.+)$")]
        offset_reset: Option<String>,
        /// Maximum number of records.
        #[schema(nullable = false, minimum = 1, maximum = 10_000, default = 500)]
        max_records: Option<usize>,
        /// Maximum size of the records in the response, in bytes. The first record is returned even if it is larger.
        #[schema(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
        max_bytes: Option<usize>,
        /// Number of bytes to wait for, in all partitions together.
        #[schema(nullable = false, minimum = 0, maximum = 67_108_864, default = 1)]
        min_bytes: Option<usize>,
        /// Maximum time to wait for `min_bytes`, in ms. After that, the response can be smaller or empty.
        #[schema(nullable = false, minimum = 0, maximum = 55_000, default = 0)]
        max_wait_ms: Option<u64>,
        /// How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`.
        #[schema(value_type = Option<String>, nullable = false, default = "auto", pattern = "^(auto|json|text|base64)$")]
        encoding: Option<ValueShape>,
        /// `read_committed` (the default) or `read_uncommitted`, as in `fetchRecords`.
        #[schema(value_type = Option<String>, nullable = false, pattern = "^(read_committed|read_uncommitted)$")]
        isolation: Option<IsolationName>,
        ..FilterFields,
    }
}

/// Where to begin in a partition. At most one of `next_offset` and `at` is given; the default is `"at": "earliest"`.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"topic": "orders", "partition": 3, "next_offset": 1042}))]
struct PartitionStart {
    /// The topic.
    topic: String,
    /// The partition.
    partition: u32,
    /// The offset of the next record.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    next_offset: Option<u64>,
    /// Start at the `earliest` record, or at the end (`latest`), to get only new records.
    #[schema(value_type = Option<String>, nullable = false, pattern = "^(earliest|latest)$")]
    at: Option<End>,
}

/// Records of several partitions, and the offsets for the next request.
#[derive(Debug, ToSchema)]
#[schema(example = json!({
    "records": [{"topic": "orders", "partition": 3, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "u1", "value": {"total": 10}}],
    "partitions": [{"topic": "orders", "partition": 3, "next_offset": 1043}], "caught_up": false, "poll_after_ms": 0
}))]
#[expect(dead_code, reason = "written by hand; the struct is its schema")]
struct FetchedPartitions {
    /// The records, ordered by offset in each partition. Empty if none arrived in time.
    records: Vec<FetchedRecord>,
    /// The requested partitions, with the offsets for the next request.
    partitions: Vec<PartitionPosition>,
    /// Whether all partitions are read up to their last readable record.
    caught_up: bool,
    /// Time to wait before the next request, in ms. It is 0 unless the node is stopping.
    poll_after_ms: u32,
    /// With a filter: the number of records scanned.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    scanned_records: Option<u64>,
    /// With a filter: the number of records for which the expression failed, for example because a field is missing.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    filter_errors: Option<u64>,
    /// With a filter: why the scan stopped. `limit`: the page is full. `end`: no records remain. `budget`: the scan
    /// reached its time or byte limit; send the next request to continue.
    #[schema(nullable = false)]
    stopped_by: Option<String>,
}

/// The fields after the records of a [`FetchedPartitions`].
#[derive(Serialize)]
struct TrailingFields {
    partitions: Vec<PartitionPosition>,
    caught_up: bool,
    poll_after_ms: u32,
}

/// Fetch records of several partitions
///
/// Returns records from up to 10,000 partitions, in offset order within each partition. With `max_wait_ms`, the request
/// waits until any of them has new records. The request changes nothing, so it is safe to retry. A partition without a
/// leader is skipped: its `next_offset` stays the same, and `caught_up` is false. If a partition cannot be read for any
/// other reason, the response is an error that names the partition.
#[utoipa::path(
    post, path = "/v1/fetch", operation_id = "fetchPartitions", tag = "records",
    request_body(content = FetchPartitions, content_type = "application/json"),
    responses((status = 200, description = "The records, possibly none", body = FetchedPartitions))
)]
async fn fetch_partitions(
    state: ApiState,
    _: Query<NoParameters>,
    body: Json<FetchPartitions>,
) -> Result<Response, ApiError> {
    let Json { value: request, ignored, permit: _ } = body;
    let reset = parse_reset(request.offset_reset.as_deref())
        .ok_or_else(|| ApiError::invalid("/offset_reset", "offset-reset", RESETS))?;
    let isolation = request.isolation.unwrap_or_default().into();
    let mut from = request.starts()?;
    let (mut fetch_limits, page_limits) = request.into_limits(state.gateway()?, state.limits())?;
    let order: Vec<_> = from.iter().map(|(partition, _)| partition.clone()).collect();
    let gateway = state.gateway()?;
    let offline = take_offline(gateway, &mut from);
    if !offline.is_empty() {
        fetch_limits.max_wait = fetch_limits.max_wait.min(OFFLINE_WAIT);
    }

    let fetched =
        gateway.fetch_partitions(from, reset, fetch_limits, isolation).await.map_err(|failed| {
            match failed.partition {
                Some(at) => {
                    ApiError::from(failed.error).with("topic", at.topic.as_str()).with("partition", at.partition.get())
                }
                None => failed.error.into(),
            }
        })?;
    let poll_after_ms = poll_after_ms(gateway);
    let rest = move |read: &[(Fetched, Offset)]| {
        let mut next: HashMap<_, _> = read.iter().map(|(fetched, next)| (&fetched.partition, *next)).collect();
        next.extend(offline.iter().map(|(partition, next)| (partition, *next)));
        TrailingFields {
            partitions: order
                .iter()
                .filter_map(|partition| Some(PartitionPosition::new(partition, *next.get(partition)?)))
                .collect(),
            caught_up: offline.is_empty() && read.iter().all(|(fetched, next)| fetched.is_caught_up(*next)),
            poll_after_ms,
        }
    };
    page::respond(gateway, fetched, page_limits, ignored, rest).await
}

/// Removes leaderless partitions from a fetch and returns them, so that the other partitions can still be read. Only
/// partitions with an explicit start offset are removed. If no partition would remain, none is removed.
fn take_offline(gateway: &Gateway, from: &mut Vec<(TopicPartition, StartPosition)>) -> HashMap<TopicPartition, Offset> {
    let kept_offset = |(partition, start): &(TopicPartition, StartPosition)| match start {
        StartPosition::Offset(offset) if gateway.is_offline(partition) => {
            Some((partition.clone(), Offset::new(*offset)?))
        }
        _ => None,
    };
    let offline: HashMap<_, _> = from.iter().filter_map(kept_offset).collect();
    if offline.is_empty() || offline.len() == from.len() {
        return HashMap::new();
    }

    from.retain(|(partition, _)| !offline.contains_key(partition));
    offline
}

impl FetchPartitions {
    fn into_limits(mut self, caller: &Gateway, limits: &Limits) -> Result<(FetchLimits, PageLimits), ApiError> {
        let max_bytes = self.max_bytes.unwrap_or(MAX_BYTES_DEFAULT.min(limits.max_bytes));
        let min_bytes = self.min_bytes.unwrap_or(1);
        require_range("/min_bytes", min_bytes, 0, limits.max_bytes)?;
        let filter = self.take_filter().compile(caller, '/')?;
        let page = body_page_limits(self.max_records, max_bytes, self.encoding, filter, limits)?;
        let max_wait = body_wait(self.max_wait_ms.unwrap_or(0), limits)?;
        // A wait for more than `max_bytes` would gain nothing.
        Ok((
            FetchLimits {
                max_bytes: page.read_bytes(),
                min_bytes: min_bytes.min(max_bytes),
                max_wait,
                max_offsets: None,
            },
            page,
        ))
    }

    fn starts(&self) -> Result<Vec<(TopicPartition, StartPosition)>, ApiError> {
        require_range("/partitions", self.partitions.len(), 1, PARTITIONS_MAX)?;
        let mut seen = HashSet::with_capacity(self.partitions.len());
        let start = |(index, start): (usize, &PartitionStart)| {
            let pointer = format!("/partitions/{index}");
            let partition = parse_partition(&start.topic, start.partition, &pointer)?;
            if !seen.insert(partition.clone()) {
                return Err(ApiError::invalid(pointer, "duplicate", "a partition must not be listed twice"));
            }
            let position = match (start.next_offset, start.at) {
                (Some(_), Some(_)) => {
                    return Err(ApiError::invalid(
                        pointer,
                        "at-most-one-of",
                        "specify at most one of next_offset and at",
                    ));
                }
                (Some(offset), None) => StartPosition::Offset(offset),
                (None, Some(End::Latest)) => StartPosition::Latest,
                (None, Some(End::Earliest) | None) => StartPosition::Earliest,
            };
            Ok((partition, position))
        };
        self.partitions.iter().enumerate().map(start).collect()
    }
}

/// Validates the limits on a fetch response, such as `max_records`, that are given in a JSON request body.
///
/// # Errors
/// 422 `validation-failed`.
pub(in crate::routes) fn body_page_limits(
    max_records: Option<usize>,
    max_bytes: usize,
    encoding: Option<ValueShape>,
    filter: Option<Arc<Filter>>,
    limits: &Limits,
) -> Result<PageLimits, ApiError> {
    let max_records = max_records.unwrap_or(MAX_RECORDS_DEFAULT);
    require_range("/max_records", max_records, 1, limits.records_per_request)?;
    require_range("/max_bytes", max_bytes, 1, limits.max_bytes)?;
    Ok(PageLimits {
        max_records,
        max_bytes,
        format: ValueFormat { shape: encoding.unwrap_or_default(), json_depth: limits.json_depth },
        filter,
    })
}

/// Validates the `max_wait_ms` field of a JSON request body.
///
/// # Errors
/// 422 `validation-failed`.
pub(in crate::routes) fn body_wait(max_wait_ms: u64, limits: &Limits) -> Result<Duration, ApiError> {
    require_range("/max_wait_ms", max_wait_ms, 0, limits.max_wait_ms)?;
    Ok(Duration::from_millis(max_wait_ms))
}
