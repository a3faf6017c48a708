//! The route that reports the limits which this node applies to clients.

use serde::Serialize;
use tidegate_api::error::ApiError;
use tidegate_api::request::{NoParameters, Query};
use tidegate_api::response::json::JsonBody;
use tidegate_api::state::ApiState;
use tidegate_types::{Limits, limits};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(get_limits))
}

/// Show the limits
///
/// Returns all limits that this node applies to clients.
#[utoipa::path(
    get, path = "/v1/limits", operation_id = "getLimits", tag = "cluster",
    responses((status = 200, description = "The limits", body = LimitsResponse))
)]
async fn get_limits(state: ApiState, _: Query<NoParameters>) -> Result<JsonBody<LimitsResponse>, ApiError> {
    state.node()?; // While the node starts, this answers like everything else.
    Ok(JsonBody(LimitsResponse::from(state.limits())))
}

macro_rules! limits_response {
    ($($(#[doc = $doc:literal])+ $name:ident = $value:expr, $example:literal;)*) => {
        /// The limits of a node. Later versions may add limits.
        #[derive(Debug, Serialize, ToSchema)]
        pub(crate) struct LimitsResponse {
            $(
                $(#[doc = $doc])+
                #[schema(minimum = 0, maximum = 9_007_199_254_740_991_i64, example = $example)]
                $name: u64,
            )*
        }

        impl From<&Limits> for LimitsResponse {
            fn from(limits: &Limits) -> Self {
                $(let $name = number($value(limits));)*
                Self { $($name,)* }
            }
        }
    };
}

/// Converts a limit to `u64`. A value that does not fit would become `u64::MAX`, but no limit is that large.
fn number<N: TryInto<u64>>(limit: N) -> u64 {
    limit.try_into().unwrap_or(u64::MAX)
}

limits_response! {
    /// Maximum size of a request body in bytes, both as received and after decompression.
    body_bytes = |limits: &Limits| limits.body_bytes, 33_554_432;
    /// Maximum number of records in a request.
    records_per_request = |limits: &Limits| limits.records_per_request, 10_000;
    /// Maximum size of a batch in bytes, if the topic has no `max.message.bytes` of its own.
    batch_bytes_default = |_: &Limits| limits::BATCH_BYTES_DEFAULT, 1_048_588;
    /// Maximum size of a record's key in bytes.
    key_bytes = |limits: &Limits| limits.key_bytes, 65_536;
    /// Maximum number of headers of a record.
    headers_per_record = |limits: &Limits| limits.headers_per_record, 128;
    /// Maximum size of a record's headers in bytes, names and values together.
    header_bytes_per_record = |limits: &Limits| limits.header_bytes_per_record, 65_536;
    /// Maximum depth of a JSON value.
    json_depth = |limits: &Limits| limits.json_depth, 128;
    /// Maximum size of the request line and headers in bytes.
    head_bytes = |limits: &Limits| limits.head_bytes, 32_768;
    /// Maximum time to receive the request line and headers, in ms.
    head_timeout_ms = |limits: &Limits| limits.head_timeout_ms, 10_000;
    /// Maximum time without data in a request body, in ms.
    body_idle_timeout_ms = |limits: &Limits| limits.body_idle_timeout_ms, 30_000;
    /// Maximum total size of the requests in progress on the node, in bytes. The same limit applies separately to
    /// responses.
    in_flight_bytes = |limits: &Limits| limits.in_flight_bytes, 268_435_456;
    /// Maximum size of the requests that are queued for one partition, in bytes.
    partition_in_flight_bytes = |limits: &Limits| limits.partition_in_flight_bytes, 67_108_864;
    /// Maximum number of requests that are queued for one partition.
    partition_in_flight_requests = |limits: &Limits| limits.partition_in_flight_requests, 1_000;
    /// Maximum `max_wait_ms` of a fetch, in ms.
    max_wait_ms = |limits: &Limits| limits.max_wait_ms, 55_000;
    /// Maximum `max_bytes` of a fetch, in bytes.
    max_bytes = |limits: &Limits| limits.max_bytes, 67_108_864;
    /// Maximum `timeout_ms` of a produce, in ms.
    produce_timeout_ms = |limits: &Limits| limits.produce_timeout_ms, 120_000;
    /// Maximum number of open connections.
    connections = |limits: &Limits| limits.connections, 20_000;
    /// Maximum number of partitions on the node, in all topics together.
    partitions = |limits: &Limits| limits.partitions, 100_000;
    /// Maximum number of partitions that keep a file open. Each write to a further partition opens and syncs its file,
    /// which is slower. Idle partitions close their files when the limit is near.
    partition_files = |limits: &Limits| limits.partition_files, 200_000;
    /// Maximum number of other log segment files that stay open after they were read.
    cached_files = |limits: &Limits| limits.cached_files, 256;
    /// Maximum number of older log segment files that can be kept open for sending fetch responses.
    response_files = |limits: &Limits| limits.response_files, 8_192;
    /// Maximum number of connections that the node opens to push queue records to webhook endpoints.
    push_connections = |limits: &Limits| limits.push_connections, 8_192;
    /// Maximum number of bytes that the node's followers have received from their leaders and not yet written.
    replication_bytes = |limits: &Limits| limits.replication_bytes, 100_663_296;
    /// Maximum number of partitions of a topic.
    partitions_per_topic = |_: &Limits| limits::PARTITIONS_PER_TOPIC_MAX, 10_000;
    /// Maximum length of a topic's name in characters.
    topic_name_bytes = |_: &Limits| limits::TOPIC_NAME_BYTES_MAX, 249;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every field of `Limits` is shown under its own name.
    #[test]
    fn every_limit_is_shown() {
        let limits = Limits { json_depth: 77, ..Limits::default() };
        let shown = serde_json::to_value(LimitsResponse::from(&limits)).unwrap();
        assert_eq!((&shown["json_depth"], &shown["topic_name_bytes"]), (&77.into(), &249.into()));
        // The field names are in the output of `Debug`.
        let described = format!("{limits:?}");
        let names = described.trim_start_matches("Limits {").split(',').filter_map(|field| field.split(':').next());
        for name in names {
            assert!(shown.get(name.trim()).is_some(), "{name}");
        }
    }
}
