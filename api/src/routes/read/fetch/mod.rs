//! The fetch routes, which return a page of JSON records, a single raw value, or stored batches.
//!
//! Each request carries its own position, so a client can retry if the response is lost.

pub(in crate::routes) mod cursor;
pub(in crate::routes) mod page;
pub(crate) mod partitions;
pub(crate) mod query;

use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tidegate_cluster::{
    Error, FetchLimits, FetchRequest, Fetched, Gateway, Isolation, LimitKind, OffsetReset, ReadBound, StartPosition,
    Topic, Work,
};
use tidegate_model::error::RangeReason;
use tidegate_types::{Encoding, ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::cursor::CursorStart;
use self::query::{FetchBatchesQuery, FetchQuery};
use crate::error::ApiError;
use crate::filter::FilterFields;
use crate::headers::{BATCHES, number_value};
use crate::records::schemas::{FetchResponse, RawBytes};
use crate::records::write_value;
use crate::request::{NoParameters, PartitionPath, Query, RecordPath, etag_matches, partition_of};
use crate::response::{counted_body, stored_batches};
use crate::search::tail::TailScan;
use crate::state::ApiState;

const NEXT_OFFSET: HeaderName = HeaderName::from_static("next-offset");
const HIGH_WATERMARK: HeaderName = HeaderName::from_static("high-watermark");
const LAST_STABLE_OFFSET: HeaderName = HeaderName::from_static("last-stable-offset");
const LOG_START_OFFSET: HeaderName = HeaderName::from_static("log-start-offset");
const CAUGHT_UP: HeaderName = HeaderName::from_static("caught-up");
const LEADER_EPOCH: HeaderName = HeaderName::from_static("leader-epoch");
const PREFERRED_REPLICA: HeaderName = HeaderName::from_static("preferred-replica");
/// Makes caches revalidate on every use. Records below the high watermark do not change, but the topic may be recreated
/// under the same name.
pub(in crate::routes) const REVALIDATE: HeaderValue = HeaderValue::from_static("private, no-cache");
pub(in crate::routes) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(fetch_records))
        .routes(routes!(fetch_value))
        .routes(routes!(fetch_batches))
        .merge(partitions::router())
}

/// Fetch records
///
/// Returns records from one partition, in offset order. With `max_wait_ms`, the request waits for new records. If none
/// arrive, the response is empty and `next_offset` is the requested start offset. Values are returned as they were
/// produced: as JSON, text or base64.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/partitions/{partition}/records", operation_id = "fetchRecords", tag = "records",
    params(PartitionPath, FetchQuery),
    responses(
        (status = 200, description = "The records, possibly none", body = FetchResponse, headers(
            ("Next-Offset" = u64, description = "The offset for the next request"),
            ("High-Watermark" = u64, description = "The high watermark: records below it are acknowledged"),
            ("Last-Stable-Offset" = u64, description = "No transaction is open below this offset. Absent while the leader does not know where the partition ends"),
            ("Log-Start-Offset" = u64, description = "The partition's earliest offset"),
            ("Caught-Up" = bool, description = "Whether all readable records are below `Next-Offset`"),
            ("Leader-Epoch" = i32, description = "The partition's leader epoch"),
            ("Preferred-Replica" = u64, description = "The id of a node in `rack` that has an in-sync replica. Absent if there is none"),
            ("ETag" = String, description = "Identifies this page. Absent if the page can still change"),
        )),
        (status = 304, description = "The page matches `If-None-Match`"),
    )
)]
pub(crate) async fn fetch_records(
    state: ApiState,
    path: PartitionPath,
    Query(mut query): Query<FetchQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let cursor = query.cursor.clone();
    let rack = query.rack.clone();
    let gateway = state.gateway()?;
    let of_token = gateway.read_filter();
    let filter = query.take_filter().compile_with(
        of_token.as_deref(),
        gateway.limit(LimitKind::Filters),
        gateway.clock(),
        '?',
    )?;
    let (mut fetch, page_limits) = query.into_request(filter, state.limits())?;
    let topic = partition_of(gateway, path.topic.as_str(), path.partition)?;
    let start = match cursor {
        Some(text) => Some(Box::pin(CursorStart::find(gateway, &topic, path.partition, &text)).await?),
        None => None,
    };
    if let Some(start) = &start {
        start.check(fetch.reset, start.next)?;
        fetch.position = StartPosition::Offset(start.next.get());
    }
    if let (StartPosition::Tail(count), Some(filter)) = (fetch.position, &page_limits.filter) {
        let log = Box::pin(gateway.open_log(&topic, path.partition)).await?.with_isolation(fetch.isolation);
        let first = Box::pin(TailScan::new(gateway, filter, count, 1).start_of(&log)).await?;
        fetch.position = StartPosition::Offset(first.get());
    }
    // Without a filter or compaction, each offset is one record, so avoid verifying batches that cannot fit.
    if page_limits.filter.is_none() && !topic.config.cleanup_policy.compact {
        fetch.limits.max_offsets = Some(page_limits.max_records as u64);
    }
    let fetched = gateway.fetch(&topic, path.partition, fetch).await?;
    let work = page_limits.work(Work::on_batches(&fetched.batches));
    let write = {
        let fetched = fetched.clone();
        let poll_after_ms = page::poll_after_ms(gateway);
        let in_flight = gateway.response_memory().clone();
        let encoding = topic.config.value_encoding;
        move || page::write(&fetched, encoding, &page_limits, poll_after_ms, &in_flight)
    };
    let page = gateway.compute(work, write).await??;
    if let Some(start) = &start {
        start.check(fetch.reset, page.next_offset)?;
    }
    let mut headers = position_headers(&topic, &fetched, page.next_offset);
    headers.extend(preferred_replica(gateway, &topic, path.partition, rack.as_deref()));
    if of_token.is_some() {
        // The page depends on the token's filter, so a browser must not cache it for its next user.
        headers.remove(ETAG);
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    if is_known(request.headers(), &headers) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    gateway.count_read(&topic, page.records as u64, stored_bytes(&fetched, page.next_offset));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(counted_body::response(headers, page.body, page.permit))
}

/// Fetch one value
///
/// Returns the value of the record at an offset: the bytes that were produced, with their content type. A CloudEvent is
/// returned in the binary mode of its HTTP binding: each record header `ce_<name>` is a response header `ce-<name>`.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/partitions/{partition}/records/{offset}", operation_id = "fetchValue", tag = "records",
    params(RecordPath),
    responses(
        (status = 200, description = "The value", body = RawBytes, content_type = "*/*", headers(
            ("ETag" = String, description = "Identifies this record"),
            ("Record-Key" = String, description = "The record's key, if it is visible ASCII"),
            ("Record-Key-Base64" = String, description = "The record's key, as base64, if it is not visible ASCII"),
            ("Record-Key-Omitted" = bool, description = "`true` if the key has more than 64 KiB. `fetchRecords` returns it"),
            ("Record-Timestamp" = i64, description = "The record's timestamp, in ms since 1970-01-01 UTC"),
            ("Record-Event-Omitted" = bool, description = "`true` if the record has headers `ce_<name>` that cannot be response headers, \
                because they are too long or not UTF-8. Then the response has none of them. `fetchRecords` returns them"),
        )),
        (status = 204, description = "The record is a tombstone: it has no value", headers(
            ("Record-Tombstone" = bool, description = "`true`"),
        )),
        (status = 304, description = "The record matches `If-None-Match`"),
    )
)]
async fn fetch_value(
    state: ApiState,
    path: RecordPath,
    _: Query<NoParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let gateway = state.gateway()?;
    let topic = partition_of(gateway, path.topic.as_str(), path.partition)?;
    let one_batch = || FetchRequest {
        position: StartPosition::Offset(path.offset),
        reset: OffsetReset::Error,
        limits: FetchLimits { max_bytes: 1, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None },
        isolation: Isolation::Committed,
    };
    let mut fetched = gateway.fetch(&topic, path.partition, one_batch()).await?;
    // The offsets in an empty result are taken after the read, so the record may have become readable meanwhile.
    if fetched.next_offset == fetched.start && fetched.start < fetched.last_stable {
        fetched = gateway.fetch(&topic, path.partition, one_batch()).await?;
    }

    let Fetched { batches, log_start: earliest, last_stable: latest, is_end_known, leader_epoch, .. } = fetched;
    let Some(offset) = Offset::new(path.offset).filter(|offset| *offset < latest) else {
        let future = Error::OffsetOutOfRange { requested: path.offset, earliest, latest, reason: RangeReason::Future };
        return Err(if is_end_known { future } else { Error::LeaderUnavailable }.into());
    };
    let filter = FilterFields::default().compile(gateway, '?')?;
    let work = if filter.is_some() { Work::Heavy } else { Work::on_batches(&batches) };
    let in_flight = gateway.response_memory().clone();
    let encoding = topic.config.value_encoding;
    let json_depth = state.limits().json_depth;
    let find = move || -> Result<_, ApiError> {
        let found = write_value::find(&batches, path.partition, offset, filter.as_deref(), &in_flight)?;
        Ok(found.map(|(found, permit)| (found.assuming(encoding, json_depth), permit)))
    };
    let found = gateway.compute(work, find).await??;
    let (found, permit) = found.ok_or_else(|| {
        ApiError::new(ErrorCode::RecordNotFound, "no record exists at that offset").with("offset", offset.get())
    })?;
    let mut headers = write_value::headers(&found);
    headers.insert(CACHE_CONTROL, REVALIDATE);
    headers.insert(ETAG, tag(&topic, leader_epoch, &format!("{}-{offset}", path.partition)));
    if is_known(request.headers(), &headers) {
        headers.remove(CONTENT_TYPE);
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    gateway.count_read(&topic, 1, found.value.as_ref().map_or(0, Bytes::len) as u64);
    match found.value {
        None => Ok((StatusCode::NO_CONTENT, headers).into_response()),
        Some(bytes) => Ok(counted_body::response(headers, bytes, permit)),
    }
}

/// Fetch stored batches
///
/// Returns whole record batches (version 2), one after the other, as they are stored on disk. The first batch can begin
/// below the requested offset. Batches of aborted transactions are left out, so `Next-Offset` can be beyond the last
/// batch. Control batches are the markers of transactions, and a reader skips them.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/partitions/{partition}/batches", operation_id = "fetchBatches", tag = "records",
    params(PartitionPath, FetchBatchesQuery),
    responses(
        (status = 200, description = "The batches, possibly none", body = RawBytes, content_type = "application/vnd.tidegate.batches", headers(
            ("Next-Offset" = u64, description = "The offset for the next request"),
            ("High-Watermark" = u64, description = "The high watermark: records below it are acknowledged"),
            ("Last-Stable-Offset" = u64, description = "No transaction is open below this offset. Absent while the leader does not know where the partition ends"),
            ("Log-Start-Offset" = u64, description = "The partition's earliest offset"),
            ("Caught-Up" = bool, description = "Whether all readable records are below `Next-Offset`"),
            ("Leader-Epoch" = i32, description = "The partition's leader epoch"),
            ("Preferred-Replica" = u64, description = "The id of a node in `rack` that has an in-sync replica. Absent if there is none"),
            ("ETag" = String, description = "Identifies these batches. Absent if the response can still change"),
        )),
        (status = 304, description = "The batches match `If-None-Match`"),
    )
)]
pub(crate) async fn fetch_batches(
    state: ApiState,
    path: PartitionPath,
    Query(query): Query<FetchBatchesQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let rack = query.rack.clone();
    let fetch = query.into_request(state.limits())?;
    let gateway = state.gateway()?;
    gateway.refuse_record_rules("read stored batches")?;
    let topic = partition_of(gateway, path.topic.as_str(), path.partition)?;
    let mut response = if gateway.has_files(&topic, path.partition) {
        let fetched = gateway.fetch_files(&topic, path.partition, fetch).await?;
        let bytes = fetched.batches.bytes();
        batches_response(gateway, &topic, (fetched, bytes), request.headers(), |headers, mut files| {
            files.count_files(gateway.limit(LimitKind::ResponseFiles))?;
            files.count_active_file(gateway.limit(LimitKind::ResponseFiles))?;
            Ok(stored_batches::response(headers, files, gateway.response_memory())?)
        })?
    } else {
        let fetched = gateway.fetch(&topic, path.partition, fetch).await?;
        let bytes = fetched.batches.len() as u64;
        batches_response(gateway, &topic, (fetched, bytes), request.headers(), |headers, batches| {
            // The batches keep the permit of their read.
            Ok(counted_body::response(headers, batches, gateway.response_memory().empty_permit()))
        })?
    };
    response.headers_mut().extend(preferred_replica(gateway, &topic, path.partition, rack.as_deref()));
    Ok(response)
}

/// The header that names an in-sync replica in the client's rack.
fn preferred_replica(
    gateway: &Gateway,
    topic: &Topic,
    partition: PartitionIndex,
    rack: Option<&str>,
) -> Option<(HeaderName, HeaderValue)> {
    let rack = rack?;
    let image = gateway.metadata().image;
    let node = image.replica_in(image.topic(topic.name.as_str())?.partition(partition)?, rack)?;
    Some((PREFERRED_REPLICA, number_value(node.get())))
}

/// Builds the response for stored batches, or 304 if the client's cached copy is current.
fn batches_response<T>(
    gateway: &Gateway,
    topic: &Topic,
    (fetched, bytes): (Fetched<T>, u64),
    request: &HeaderMap,
    respond: impl FnOnce(HeaderMap, T) -> Result<Response, ApiError>,
) -> Result<Response, ApiError> {
    let mut headers = position_headers(topic, &fetched, fetched.next_offset);
    if is_known(request, &headers) {
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    gateway.count_read(topic, fetched.next_offset.since(fetched.start), bytes);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(BATCHES));
    respond(headers, fetched.batches)
}

/// Estimates the on-disk size of the fetched records below offset `next`. The estimate is proportional to the number of
/// offsets, because only whole batches have a known size.
fn stored_bytes(fetched: &Fetched, next: Offset) -> u64 {
    let bytes = fetched.batches.len() as u64;
    // A batch begins with its first offset.
    let Some(base) = fetched.batches.first_chunk().and_then(|base| Offset::new(u64::from_be_bytes(*base))) else {
        return 0;
    };
    let returned = next.since(base.max(fetched.start));
    let read = fetched.next_offset.since(base);
    bytes.saturating_mul(returned).checked_div(read).unwrap_or(bytes)
}

/// Builds the response headers that report the partition's offsets. They include an `ETag` if the topic is not
/// compacted and the response ends before the partition's last readable record, because the records of such a response
/// cannot change.
pub(in crate::routes) fn position_headers<T>(topic: &Topic, fetched: &Fetched<T>, next_offset: Offset) -> HeaderMap {
    // The router and the middleware add their headers to this map.
    let mut headers = HeaderMap::with_capacity(24);
    headers.insert(NEXT_OFFSET, number_value(next_offset.get()));
    headers.insert(HIGH_WATERMARK, number_value(fetched.high_watermark.get()));
    if let Some(last_stable) = fetched.known_last_stable() {
        headers.insert(LAST_STABLE_OFFSET, number_value(last_stable.get()));
    }
    headers.insert(LOG_START_OFFSET, number_value(fetched.log_start.get()));
    headers
        .insert(CAUGHT_UP, HeaderValue::from_static(if fetched.is_caught_up(next_offset) { "true" } else { "false" }));
    headers.insert(LEADER_EPOCH, number_value(fetched.leader_epoch.get()));
    if next_offset >= fetched.end() || topic.config.cleanup_policy.compact {
        headers.insert(CACHE_CONTROL, NO_STORE);
        return headers;
    }
    headers.insert(CACHE_CONTROL, REVALIDATE);
    let isolation = if fetched.bound == ReadBound::LastStable { "" } else { "-uncommitted" };
    let records = format!("{}-{}-{next_offset}{isolation}", fetched.partition.partition, fetched.start);
    headers.insert(ETAG, tag(topic, fetched.leader_epoch, &records));
    headers
}

/// Builds an `ETag`. It is weak because headers such as the high watermark can differ for the same records. It includes
/// the leader epoch, because offsets can be reused in another epoch, and `value.encoding`, which changes how records
/// are represented.
pub(in crate::routes) fn tag(topic: &Topic, epoch: LeaderEpoch, records: &str) -> HeaderValue {
    let encoding = match topic.config.value_encoding {
        Encoding::Unknown => "",
        Encoding::Json => "-json",
        Encoding::Text => "-text",
        Encoding::Bytes => "-bytes",
    };
    let tag = format!("W/\"{}-{epoch}-{records}{encoding}\"", topic.id.get().simple());
    HeaderValue::try_from(tag).unwrap_or(HeaderValue::from_static("\"\"")) // It has digits, letters and hyphens only.
}

/// Whether the request's `If-None-Match` matches the response's `ETag`, so that 304 can be returned.
pub(in crate::routes) fn is_known(request: &HeaderMap, response: &HeaderMap) -> bool {
    response.get(ETAG).is_some_and(|tag| etag_matches(request, tag))
}
