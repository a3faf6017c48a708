//! `GET …/offsets`, which returns a partition's earliest and latest offset, or looks up an offset by timestamp.

use serde::{Deserialize, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::request::{PartitionPath, Query, partition_of};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_cluster::{OffsetLookup, OffsetQuery};
use tidegate_types::PartitionIndex;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_offsets))
}

/// The query parameters that select the offset to look up. `at` and `timestamp` cannot be combined.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct OffsetsQuery {
    /// Look up the `earliest` offset, the `latest` (the last stable offset), or the record with the largest timestamp
    /// (`max_timestamp`). A new leader's high watermark can lag behind the acknowledged records. Until it has caught
    /// up, `latest` fails with 503 `leader-unavailable`, and so does any lookup that finds no record.
    #[param(inline, nullable = false)]
    at: Option<OffsetParam>,
    /// Look up the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
}

/// An offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum OffsetParam {
    /// The earliest offset.
    Earliest,
    /// The last stable offset.
    Latest,
    /// The record with the largest timestamp.
    MaxTimestamp,
}

impl OffsetsQuery {
    /// Returns the offset lookup that the query parameter `at` or `timestamp` requests; `None` if neither is set.
    ///
    /// # Errors
    /// 422 `validation-failed` if both `at` and `timestamp` are set.
    fn question(&self) -> Result<Option<OffsetQuery>, ApiError> {
        match (self.at, self.timestamp) {
            (Some(_), Some(_)) => {
                Err(ApiError::invalid("?timestamp", "at-most-one-of", "specify at most one of at and timestamp"))
            }
            (Some(OffsetParam::Earliest), None) => Ok(Some(OffsetQuery::Earliest)),
            (Some(OffsetParam::Latest), None) => Ok(Some(OffsetQuery::Latest)),
            (Some(OffsetParam::MaxTimestamp), None) => Ok(Some(OffsetQuery::MaxTimestamp)),
            (None, timestamp) => Ok(timestamp.map(OffsetQuery::Timestamp)),
        }
    }
}

/// A partition's offsets.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"partition": 0, "earliest_offset": 0, "latest_offset": 84_194, "last_stable_offset": 84_194,
    "records_end": 84_194, "leader_epoch": 0}))]
struct PartitionOffsets {
    /// The partition.
    partition: u32,
    /// The partition's earliest offset.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    earliest_offset: u64,
    /// The high watermark: records below it are acknowledged.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    latest_offset: u64,
    /// The last stable offset: no transaction is open below it.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    last_stable_offset: u64,
    /// The offset after the last readable record, ignoring transaction markers and aborted records.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    records_end: u64,
    /// Present and true while a new leader's high watermark may still lag behind the acknowledged records.
    /// `latest_offset`, `last_stable_offset` and `records_end` are then only lower bounds.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    end_unknown: Option<bool>,
    /// The partition's leader epoch.
    leader_epoch: i32,
    /// The offset that the `at` or `timestamp` query parameter looked up. Absent if neither was given, or if no record
    /// matches.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    /// The timestamp of the record at `offset`, if there is one, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, minimum = 0, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
}

impl PartitionOffsets {
    fn new(partition: PartitionIndex, offsets: &OffsetLookup) -> Self {
        Self {
            partition: partition.get(),
            earliest_offset: offsets.earliest.get(),
            latest_offset: offsets.latest.get(),
            last_stable_offset: offsets.last_stable.get(),
            records_end: offsets.records_end.get(),
            end_unknown: (!offsets.is_end_known).then_some(true),
            leader_epoch: offsets.leader_epoch.get(),
            offset: offsets.answer.map(|(offset, _)| offset.get()),
            timestamp: offsets.answer.and_then(|(_, timestamp)| timestamp).map(|timestamp| timestamp.millis()),
        }
    }
}

/// Look up offsets
///
/// Returns a partition's earliest and latest offset. With `at` or `timestamp`, it also returns the matching offset. A
/// new leader's high watermark can lag behind the acknowledged records. Until it has caught up, the only lookups that
/// succeed are `at=earliest` and a `timestamp` that matches a record.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/partitions/{partition}/offsets", operation_id = "getOffsets", tag = "records",
    params(PartitionPath, OffsetsQuery),
    responses((status = 200, description = "The offsets", body = PartitionOffsets))
)]
async fn get_offsets(
    state: ApiState,
    path: PartitionPath,
    Query(query): Query<OffsetsQuery>,
) -> Result<JsonBody<PartitionOffsets>, ApiError> {
    let question = query.question()?;
    let gateway = state.gateway()?;
    let topic = partition_of(gateway, path.topic.as_str(), path.partition)?;
    let offsets = gateway.offsets(&topic, path.partition, question).await?;
    Ok(JsonBody(PartitionOffsets::new(path.partition, &offsets)))
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    /// A request can contain at most one lookup.
    #[test]
    fn two_questions_are_refused() {
        let both = OffsetsQuery { at: Some(OffsetParam::Latest), timestamp: Some(1) };
        assert_eq!(both.question().unwrap_err().code(), ErrorCode::ValidationFailed);
        assert_eq!(OffsetsQuery::default().question().unwrap(), None);
        assert_eq!(
            OffsetsQuery { at: None, timestamp: Some(-1) }.question().unwrap(),
            Some(OffsetQuery::Timestamp(-1))
        );
    }
}
