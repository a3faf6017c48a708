//! The routes that download the result of a search as one NDJSON or CSV file of any size.

use axum::body::Body;
use axum::http::Version;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde::Deserialize;
use tidegate_cluster::Isolation;
use tidegate_types::{ErrorCode, Timestamp};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::search::{SearchRange, choose_ranges, key_partition};
use super::stream::read_partitions;
use crate::error::ApiError;
use crate::filter::with_filter_fields;
use crate::live::cache::admit_message;
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::request::{Query, TopicPath};
use crate::response::counted_body::counted;
use crate::search::layout::{CSV_HEADER, Layout};
use crate::search::{Conditions, Order, Search, Stop};
use crate::state::ApiState;

/// The maximum number of records in one page of an export. Pages are large because a batch that spans two pages is
/// decompressed twice, which can happen in every partition at every page boundary. Unless the records are tiny, a page
/// reaches its byte limit before this limit.
const PAGE_RECORDS: usize = 50_000;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(export_ndjson)).routes(routes!(export_csv))
}

/// The exported records, one per NDJSON line or CSV row.
#[derive(ToSchema)]
#[schema(value_type = String)]
struct ExportedRecords(#[expect(dead_code, reason = "it is a schema")] String);

with_filter_fields! {
    param;
    /// Which records to export. All given conditions must hold.
    #[derive(Debug, Default, Deserialize, IntoParams)]
    #[into_params(parameter_in = Query)]
    #[serde(default)]
    struct ExportQuery {
        /// Which records come first: the `oldest` (the default) or the `newest`.
        #[param(nullable = false, inline)]
        order: Option<Order>,
        /// Only these partitions, such as `0,4-7`.
        #[param(nullable = false)]
        partitions: Option<String>,
        /// Export only from the partition that `key` maps to, as in `searchTopic`.
        #[param(nullable = false, default = false)]
        key_partition_only: Option<bool>,
        /// Only records with at least this offset.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        from_offset: Option<u64>,
        /// Only records before this offset.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        to_offset: Option<u64>,
        /// Only records with at least this timestamp, in ms since 1970-01-01 UTC.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        from_timestamp: Option<i64>,
        /// Only records with a timestamp before this one.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        to_timestamp: Option<i64>,
        ..FilterFields,
    }
}

/// Export records as NDJSON
///
/// Returns all matching records that exist when the request starts, one per line, in the same format as `fetchRecords`.
/// Line breaks between the tokens of a JSON value become spaces. If the export fails after the response has started,
/// the node aborts the transfer so that the client sees an error.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/export.ndjson", operation_id = "exportNdjson", tag = "records", params(TopicPath, ExportQuery),
    responses((status = 200, description = "The records", body = ExportedRecords, content_type = "application/x-ndjson"))
)]
async fn export_ndjson(
    state: ApiState,
    path: TopicPath,
    Query(query): Query<ExportQuery>,
) -> Result<Response, ApiError> {
    let layout = Layout::Lines(ValueFormat { shape: ValueShape::Auto, json_depth: state.limits().json_depth });
    export(state, path, query, layout).await
}

/// Export records as CSV
///
/// Like `exportNdjson`, but for spreadsheets. The columns are `partition`, `offset`, `timestamp`, `key`, `value` and
/// `headers`. Bytes that are not UTF-8 are written as `base64:…`. Text that a spreadsheet would run as a formula is
/// prefixed with an apostrophe.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/export.csv", operation_id = "exportCsv", tag = "records", params(TopicPath, ExportQuery),
    responses((status = 200, description = "The records", body = ExportedRecords, content_type = "text/csv"))
)]
async fn export_csv(state: ApiState, path: TopicPath, Query(query): Query<ExportQuery>) -> Result<Response, ApiError> {
    export(state, path, query, Layout::Csv).await
}

async fn export(state: ApiState, path: TopicPath, query: ExportQuery, layout: Layout) -> Result<Response, ApiError> {
    let (content_type, extension, first_line) = match layout {
        Layout::Csv => ("text/csv; charset=utf-8", "csv", CSV_HEADER),
        Layout::Json { .. } | Layout::Lines(_) => ("application/x-ndjson", "ndjson", &b""[..]),
    };
    let mut search = query.open(&state, &path).await?;
    // Read the first page before sending the response head, so that a failure can still return an error status.
    let (first, stop) = next_page(&state, &mut search, layout).await?;
    let later = stream::try_unfold((state, search, stop), move |(state, mut search, stop)| async move {
        if stop == Stop::End {
            return Ok(None);
        }
        let page = next_page(&state, &mut search, layout).await.inspect_err(|error| error.log("", "export"));
        page.map(|(bytes, stop)| Some((bytes, (state, search, stop)))).map_err(|error| error.detail().to_owned())
    });
    let disposition = format!("attachment; filename=\"{}.{extension}\"", path.topic);
    let headers = [(CONTENT_TYPE, content_type), (CONTENT_DISPOSITION, &disposition), (CACHE_CONTROL, "no-store")];
    Ok((headers, Body::from_stream(stream::iter([Ok(Bytes::from_static(first_line)), Ok(first)]).chain(later)))
        .into_response())
}

/// Reads the next page. It counts against the memory limit for outgoing messages, so that stalled downloads cannot use
/// up the memory for requests.
async fn next_page(state: &ApiState, search: &mut Search, layout: Layout) -> Result<(Bytes, Stop), ApiError> {
    let caller = state.gateway()?;
    let page = search.page(layout).await?;
    if search.has_hole() {
        return Err(ApiError::new(ErrorCode::OffsetOutOfRange, "records were deleted before they were exported"));
    }

    let permit = admit_message(caller, page.records.len(), Version::HTTP_2)?;
    Ok((counted(page.records, permit.into()), page.stop))
}

impl ExportQuery {
    async fn open(mut self, state: &ApiState, path: &TopicPath) -> Result<Search, ApiError> {
        let gateway = state.gateway()?;
        let topic = gateway.topic(path.topic.as_str())?;
        let partitions =
            read_partitions(self.partitions.as_deref())?.unwrap_or_else(|| (0..topic.partition_count()).collect());
        let range = |partition| SearchRange { partition, from_offset: self.from_offset, to_offset: self.to_offset };
        let only = key_partition(&topic, self.key_partition_only, self.key.as_deref(), '?')?;
        let ranges = choose_ranges(&topic, Some(partitions.into_iter().map(range).collect()), only)?;
        let conditions = Conditions {
            isolation: Isolation::Committed,
            order: self.order.unwrap_or_default(),
            filter: self.take_filter().compile(gateway, '?')?,
            from: self.from_timestamp.map(Timestamp::from_millis),
            to: self.to_timestamp.map(Timestamp::from_millis),
        };
        Search::open(gateway, topic, ranges, conditions, PAGE_RECORDS).await
    }
}
