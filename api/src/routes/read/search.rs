//! The search route. It returns a page of matching records from all partitions, and the offset ranges still to search.

use std::collections::BTreeSet;
use std::ops::Range;

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use tidegate_cluster::Topic;
use tidegate_types::{Offset, PartitionIndex, Timestamp, partitioner};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::fetch::query::IsolationName;
use crate::error::ApiError;
use crate::filter::with_filter_fields;
use crate::records::schemas::FetchedRecord;
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::request::{Json, NoParameters, Query, TopicPath, require_range};
use crate::response::counted_body;
use crate::search::layout::Layout;
use crate::search::{Conditions, Order, Search, Stop};
use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(search_topic))
}

with_filter_fields! {
    schema;
    /// What to search for. All given conditions must hold.
    #[derive(Debug, Deserialize, ToSchema)]
    #[schema(example = json!({"order": "newest", "key": "N14228", "max_records": 20}))]
    struct SearchTopic {
        /// Which records come first: the `oldest` (the default) or the `newest`.
        #[schema(value_type = Option<String>, nullable = false, pattern = "^(oldest|newest)$")]
        order: Option<Order>,
        /// The partitions and offset ranges to search; by default the whole topic. To continue a search, send the
        /// `ranges` from its last response.
        #[schema(nullable = false, max_items = 10_000)]
        ranges: Option<Vec<SearchRange>>,
        /// Whether to search only the partition that `key` maps to. The search then misses records whose producer chose
        /// the partition, and records written before partitions were added.
        #[schema(nullable = false, default = false)]
        key_partition_only: Option<bool>,
        /// Only records with at least this timestamp, in ms since 1970-01-01 UTC.
        #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        from_timestamp: Option<i64>,
        /// Only records with a timestamp before this one.
        #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        to_timestamp: Option<i64>,
        ..FilterFields,
        /// Maximum number of records in the response. The response also ends after 4 MiB.
        #[schema(nullable = false, minimum = 1, maximum = 10_000, default = 100)]
        max_records: Option<u32>,
        /// A record whose key, value and headers exceed this many bytes is returned as a stub with the field `omitted`.
        /// The default is no limit.
        #[schema(nullable = false)]
        max_record_bytes: Option<u32>,
        /// How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`.
        #[schema(value_type = Option<String>, nullable = false, pattern = "^(auto|json|text|base64)$")]
        encoding: Option<ValueShape>,
        /// `read_committed` (the default) or `read_uncommitted`, as in `fetchRecords`.
        #[schema(value_type = Option<String>, nullable = false, pattern = "^(read_committed|read_uncommitted)$")]
        isolation: Option<IsolationName>,
    }
}

/// The offsets to search in a partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"partition": 0, "from_offset": 0, "to_offset": 1042}))]
pub(super) struct SearchRange {
    /// The partition.
    pub(super) partition: u32,
    /// The first offset to search. The default is the earliest.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) from_offset: Option<u64>,
    /// The offset at which the search ends (exclusive). The default is the end of the readable records.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(super) to_offset: Option<u64>,
}

/// Matching records, and the progress of the search.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "records": [{"partition": 0, "offset": 1042, "timestamp": 1_763_709_600_000_i64, "key": "N14228", "value": {"dest": "IAH"}}],
    "scanned_records": 958, "filter_errors": 0, "stopped_by": "limit", "ranges": [{"partition": 0, "from_offset": 0, "to_offset": 1042}]
}))]
struct SearchPage {
    /// The records, in offset order within each partition. Partitions are merged by timestamp.
    #[schema(value_type = Vec<FetchedRecord>)]
    records: [u8; 0],
    /// The number of records that were searched for this response, whether or not they match.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    scanned_records: u64,
    /// The number of records for which evaluating `filter` caused an error. They count as not matching.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    filter_errors: u64,
    /// Why the search stopped: `end` if all offsets were searched, `limit` if the response is full, or `budget` if the
    /// time limit was reached.
    #[schema(value_type = String)]
    stopped_by: &'static str,
    /// The offset ranges still to search. Empty if `stopped_by` is `end`.
    ranges: Vec<UnsearchedRange>,
    /// The partition of `key`. Present with `key_partition_only`.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    key_partition: Option<u32>,
}

/// The offsets of a partition that are not searched yet.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"partition": 0, "from_offset": 0, "to_offset": 1042}))]
struct UnsearchedRange {
    /// The partition.
    partition: u32,
    /// The first offset that remains to be searched.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    from_offset: u64,
    /// The end of the range that remains to be searched (exclusive).
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    to_offset: u64,
}

/// Search a topic
///
/// Returns matching records from all partitions, oldest or newest first. Each request searches for at most about 250
/// ms, so a response can be empty even though later records match. Repeat the request with the response's `ranges`
/// until `stopped_by` is `end`. Records written after the first request are not searched.
#[utoipa::path(
    post, path = "/v1/topics/{topic}/search", operation_id = "searchTopic", tag = "records", params(TopicPath),
    request_body(content = SearchTopic, content_type = "application/json"),
    responses((status = 200, description = "The records, possibly none", body = SearchPage))
)]
async fn search_topic(
    state: ApiState,
    path: TopicPath,
    _: Query<NoParameters>,
    body: Json<SearchTopic>,
) -> Result<Response, ApiError> {
    let mut request = body.value;
    let gateway = state.gateway()?;
    let topic = gateway.topic(path.topic.as_str())?;
    let limit = request.max_records.unwrap_or(100);
    require_range("/max_records", limit, 1, 10_000)?;
    let key_partition = key_partition(&topic, request.key_partition_only, request.key.as_deref(), '/')?;
    let ranges = choose_ranges(&topic, request.ranges.take(), key_partition)?;
    let conditions = Conditions {
        isolation: request.isolation.unwrap_or_default().into(),
        order: request.order.unwrap_or_default(),
        filter: request.take_filter().compile(gateway, '/')?,
        from: request.from_timestamp.map(Timestamp::from_millis),
        to: request.to_timestamp.map(Timestamp::from_millis),
    };
    let format = ValueFormat { shape: request.encoding.unwrap_or_default(), json_depth: state.limits().json_depth };
    let layout = Layout::Json { format, max_record_bytes: request.max_record_bytes.unwrap_or(u32::MAX) as usize };
    let mut search = Search::open(gateway, topic, ranges, conditions, limit as usize).await?;
    let page = search.page(layout).await?;
    let (rest, tally) = search.rest();
    let unsearched = |(partition, range): (PartitionIndex, Range<Offset>)| UnsearchedRange {
        partition: partition.get(),
        from_offset: range.start.get(),
        to_offset: range.end.get(),
    };
    let progress = SearchPage {
        records: [],
        scanned_records: tally.scanned,
        filter_errors: tally.errors,
        stopped_by: match page.stop {
            Stop::Limit => "limit",
            Stop::End => "end",
            Stop::Budget => "budget",
        },
        ranges: rest.into_iter().map(unsearched).collect(),
        key_partition: key_partition.map(PartitionIndex::get),
    };
    let json = serde_json::to_vec(&progress).unwrap_or_default(); // Strings and numbers can always be written.
    let (before, after) = json.split_at(r#"{"records":["#.len());
    let json = [before, page.records.strip_suffix(b",").unwrap_or_default(), after, b"\n"].concat();
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
    let headers = HeaderMap::from_iter(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Ok((body.ignored, counted_body::response(headers, json, page.permit)).into_response())
}

/// The partition that `key` maps to, if the search is limited to it. `place` prefixes the field's name in errors.
///
/// # Errors
/// 422 `validation-failed` without a key.
pub(super) fn key_partition(
    topic: &Topic,
    only: Option<bool>,
    key: Option<&str>,
    place: char,
) -> Result<Option<PartitionIndex>, ApiError> {
    match (only == Some(true), key) {
        (false, _) => Ok(None),
        (true, Some(key)) => Ok(Some(partitioner::partition_for_key(key.as_bytes(), topic.partition_count()))),
        (true, None) => Err(ApiError::invalid(format!("{place}key"), "required", "key_partition_only needs a key")),
    }
}

/// The offset ranges to search: `given`, or else the whole topic. `only` restricts them to one partition.
///
/// # Errors
/// 422 `validation-failed` if a partition is given twice.
pub(super) fn choose_ranges(
    topic: &Topic,
    given: Option<Vec<SearchRange>>,
    only: Option<PartitionIndex>,
) -> Result<Vec<(PartitionIndex, Range<Offset>)>, ApiError> {
    let whole = |partition| SearchRange { partition, from_offset: None, to_offset: None };
    let given = given.unwrap_or_else(|| (0..topic.partition_count()).map(whole).collect());
    let mut seen = BTreeSet::new();
    if let Some(index) = given.iter().position(|range| !seen.insert(range.partition)) {
        return Err(ApiError::invalid(format!("/ranges/{index}"), "duplicate", "ranges lists a partition twice"));
    }
    let offset = |offset| Offset::new(offset).unwrap_or(Offset::MAX);
    let range = |it: SearchRange| {
        (
            PartitionIndex::new(it.partition),
            it.from_offset.map_or(Offset::ZERO, offset)..it.to_offset.map_or(Offset::MAX, offset),
        )
    };
    Ok(given.into_iter().map(range).filter(|(partition, _)| only.is_none_or(|only| only == *partition)).collect())
}
