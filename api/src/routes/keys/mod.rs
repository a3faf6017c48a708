//! The routes that read, list and delete keys. They need a topic with a key index (`key.index`).

mod schemas;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidegate_cluster::{
    Error, FetchLimits, FetchRequest, Fetched, Gateway, Isolation, KeyRecords, OffsetReset, ProduceOptions,
    StartPosition, Topic, Work,
};
use tidegate_model::security::AccessError;
use tidegate_types::{ErrorCode, Key};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::schemas::{DeleteKeyQuery, KeyPage, KeyRecordsPage, KeySummary, KeyValueQuery, ListKeysQuery};
use super::produce::records::finish;
use super::read::fetch::cursor::CursorStart;
use super::read::fetch::query::FetchKeyQuery;
use super::read::fetch::{NO_STORE, REVALIDATE, is_known, page, position_headers, tag};
use crate::error::ApiError;
use crate::headers::{is_direct, number_value};
use crate::produce::idempotency_headers::{KeyHeader, RequestTarget, read_identity};
use crate::produce::problem::{Form, produce_problem};
use crate::produce::response::ProduceResponse;
use crate::produce::submit::{AckOptions, read_key_condition};
use crate::records::schemas::RawBytes;
use crate::records::write_value;
use crate::request::paging::{read_limit, wrong_page_token};
use crate::request::{KeyPath, Query, TopicPath};
use crate::response::counted_body;
use crate::response::json::JsonBody;
use crate::state::ApiState;

const KEY_END: HeaderName = HeaderName::from_static("key-end");
const RECORD_OFFSET: HeaderName = HeaderName::from_static("record-offset");
const RECORD_PARTITION: HeaderName = HeaderName::from_static("record-partition");

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list_keys))
        .routes(routes!(fetch_key_value, delete_key))
        .routes(routes!(fetch_key_records))
}

/// Fetch a key's latest value
///
/// Returns the value of the key's last committed record, as `fetchValue` does for an offset. If the key has no record,
/// or its last record is a tombstone, the response is 404 `key-not-found`. The topic needs `key.index`.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/keys/{key}", operation_id = "fetchKeyValue", tag = "keys",
    params(KeyPath, KeyValueQuery),
    responses(
        (status = 200, description = "The value", body = RawBytes, content_type = "*/*", headers(
            ("ETag" = String, description = "Identifies this record"),
            ("Key-End" = u64, description = "The offset after this record. Send it as `expected_key_end` to write only if the key has not changed"),
            ("Record-Offset" = u64, description = "The record's offset"),
            ("Record-Partition" = u32, description = "The key's partition"),
            ("Record-Key" = String, description = "The key, if it is visible ASCII"),
            ("Record-Key-Base64" = String, description = "The key, as base64, if it is not visible ASCII"),
            ("Record-Timestamp" = i64, description = "The record's timestamp, in ms since 1970-01-01 UTC"),
            ("Record-Event-Omitted" = bool, description = "As in `fetchValue`"),
        )),
        (status = 304, description = "The key's last record matches `If-None-Match`"),
    )
)]
async fn fetch_key_value(
    state: ApiState,
    path: KeyPath,
    Query(query): Query<KeyValueQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let key = path.key(query.key_encoding)?;
    let gateway = state.gateway()?;
    refuse_filter(gateway)?;
    let topic = topic_of(gateway, &path, &key, request.headers())?;
    let last_record = FetchRequest {
        position: StartPosition::Tail(1),
        reset: OffsetReset::Earliest,
        limits: FetchLimits { max_bytes: 1, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: Some(1) },
        isolation: Isolation::Committed,
    };
    let Fetched { batches, start, is_end_known, leader_epoch, .. } =
        gateway.fetch_key(&topic, &key, last_record).await?.fetched;
    // A new leader's high watermark can be below an acknowledged record of the key, so the value could be stale.
    if !is_end_known {
        return Err(Error::LeaderUnavailable.into());
    }

    let partition = key.partition(topic.partition_count());
    let work = Work::on_batches(&batches);
    let in_flight = gateway.response_memory().clone();
    let encoding = topic.config.value_encoding;
    let json_depth = state.limits().json_depth;
    let find = move || -> Result<_, ApiError> {
        let found = write_value::find_from(&batches, partition, start, &in_flight)?;
        Ok(found.map(|(found, permit)| (found.assuming(encoding, json_depth), permit)))
    };
    let not_found = || ApiError::new(ErrorCode::KeyNotFound, "the key has no record, or it was deleted");
    let (found, permit) = gateway.compute(work, find).await??.ok_or_else(not_found)?;
    let mut headers = write_value::headers(&found);
    let value = found.value.ok_or_else(not_found)?;

    headers.insert(KEY_END, number_value(found.offset.next().get()));
    headers.insert(RECORD_OFFSET, number_value(found.offset.get()));
    headers.insert(RECORD_PARTITION, number_value(partition.get()));
    headers.insert(CACHE_CONTROL, REVALIDATE);
    headers.insert(ETAG, tag(&topic, leader_epoch, &format!("{partition}-{}", found.offset)));
    if is_known(request.headers(), &headers) {
        headers.remove(CONTENT_TYPE);
        return Ok((StatusCode::NOT_MODIFIED, headers).into_response());
    }
    gateway.count_read(&topic, 1, value.len() as u64);
    Ok(counted_body::response(headers, value, permit))
}

/// Fetch a key's records
///
/// Returns the committed records of one key, in offset order. With `max_wait_ms`, the request waits for a new record of
/// the key. An unknown key has an empty page. In a topic with `key.index=history`, a tombstone hides the key's earlier
/// records, and is returned itself.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/keys/{key}/records", operation_id = "fetchKeyRecords", tag = "keys",
    params(KeyPath, FetchKeyQuery),
    responses(
        (status = 200, description = "The records, possibly none", body = KeyRecordsPage, headers(
            ("Next-Offset" = u64, description = "The offset for the next request"),
            ("Key-End" = u64, description = "The offset after the key's last record, or 0 if the key has no record or was deleted"),
            ("High-Watermark" = u64, description = "The high watermark: records below it are acknowledged"),
            ("Last-Stable-Offset" = u64, description = "As in `fetchRecords`"),
            ("Log-Start-Offset" = u64, description = "The partition's earliest offset"),
            ("Caught-Up" = bool, description = "Whether all readable records of the key are below `Next-Offset`"),
            ("Leader-Epoch" = i32, description = "The partition's leader epoch"),
        )),
    )
)]
async fn fetch_key_records(
    state: ApiState,
    path: KeyPath,
    Query(query): Query<FetchKeyQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let key = path.key(query.key_encoding)?;
    let cursor = query.cursor.clone();
    let (mut fetch, page_limits) = query.into_request(state.limits())?;
    let reset = fetch.reset;
    let gateway = state.gateway()?;
    refuse_filter(gateway)?;
    let topic = topic_of(gateway, &path, &key, request.headers())?;
    let start = match cursor {
        Some(text) => Some(Box::pin(CursorStart::find_for_key(gateway, &topic, &key, &text)).await?),
        None => None,
    };
    if let Some(start) = &start {
        start.check(reset, start.next)?;
        fetch.position = StartPosition::Offset(start.next.get());
    }

    let KeyRecords { fetched, key_end } = gateway.fetch_key(&topic, &key, fetch).await?;
    let write = {
        let fetched = fetched.clone();
        let poll_after_ms = page::poll_after_ms(gateway);
        let in_flight = gateway.response_memory().clone();
        let encoding = topic.config.value_encoding;
        move || page::write(&fetched, encoding, &page_limits, poll_after_ms, &in_flight)
    };
    let mut page = gateway.compute(Work::on_batches(&fetched.batches), write).await??;
    page.add_key_fields(fetched.partition.partition, key_end);
    if let Some(start) = &start {
        start.check(reset, page.next_offset)?;
    }

    let mut headers = position_headers(&topic, &fetched, page.next_offset);
    // Every page can change, because it contains `key_end`.
    headers.remove(ETAG);
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.insert(KEY_END, number_value(key_end.get()));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    gateway.count_read(&topic, page.records as u64, fetched.batches.len() as u64);
    Ok(counted_body::response(headers, page.body, page.permit))
}

/// Delete a key
///
/// Writes a tombstone for the key. In a topic with `key.index=history`, this hides the key's records from reads by key
/// at once, and removes them from the log within `max.compaction.lag.ms`. While the key has records in an open
/// transaction, the response is 409 `transaction-conflict`.
#[utoipa::path(
    delete, path = "/v1/topics/{topic}/keys/{key}", operation_id = "deleteKey", tag = "keys",
    params(KeyPath, DeleteKeyQuery, KeyHeader),
    responses((status = 200, description = "The tombstone is written", body = ProduceResponse))
)]
async fn delete_key(
    state: ApiState,
    path: KeyPath,
    Query(query): Query<DeleteKeyQuery>,
    request: Request,
) -> Result<Response, ApiError> {
    let key = path.key(query.key_encoding)?;
    let expected = read_key_condition(query.expected_key_end)?;
    let waiting = AckOptions::new(None, query.timeout_ms, state.limits())?;
    let identity = read_identity(request.headers(), RequestTarget::Topic, waiting.acks)?;
    let gateway = state.gateway()?;
    let topic = topic_of(gateway, &path, &key, request.headers())?;

    let options = ProduceOptions { identity, request_bytes: key.as_bytes().len(), ..waiting.options() };
    let options = gateway.route(&topic, options).await?;
    let pending =
        gateway.delete_key(&topic, &key, expected, options).map_err(|error| produce_problem(error, Form::Record))?;
    finish(gateway, &topic, pending, waiting, Form::Record).await
}

/// List keys
///
/// Returns the keys of all partitions, ordered by their bytes. Deleted keys are left out. Continue until a page has no
/// `next_page_token`. The pages are not a snapshot: a key that is created or deleted meanwhile may or may not appear.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/keys", operation_id = "listKeys", tag = "keys",
    params(TopicPath, ListKeysQuery),
    responses((status = 200, description = "A page of keys", body = KeyPage))
)]
async fn list_keys(state: ApiState, path: TopicPath, Query(query): Query<ListKeysQuery>) -> Result<Response, ApiError> {
    let limit = read_limit(query.limit)?;
    let prefix = query.prefix.unwrap_or_default();
    let prefix = query.key_encoding.unwrap_or_default().decode(prefix.as_bytes(), "?prefix")?;
    if prefix.len() > Key::BYTES_MAX {
        let detail = format!("a prefix can have at most {} bytes", Key::BYTES_MAX);
        return Err(ApiError::invalid("?prefix", "too-long", detail));
    }
    let after = query.page_token.as_deref().map(read_page_token).transpose()?;
    let gateway = state.gateway()?;
    refuse_filter(gateway)?;
    let topic = gateway.topic(path.topic.as_str())?;

    let list = gateway.list_keys(&topic, &prefix, after, limit).await?;
    let page = KeyPage {
        items: list.keys.iter().map(|listed| KeySummary::new(listed, topic.partition_count())).collect(),
        next_page_token: list.next.map(|key| URL_SAFE_NO_PAD.encode(key.as_bytes())),
    };
    Ok(([(CACHE_CONTROL, NO_STORE)], JsonBody(page)).into_response())
}

fn read_page_token(token: &str) -> Result<Key, ApiError> {
    URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| Key::new(&bytes).ok()).ok_or_else(wrong_page_token)
}

/// Looks up the topic. With `Route: direct`, also checks that this node leads the key's partition, which the middleware
/// cannot do because the path names no partition.
fn topic_of(gateway: &Gateway, path: &KeyPath, key: &Key, headers: &HeaderMap) -> Result<Arc<Topic>, ApiError> {
    let topic = gateway.topic(path.topic.as_str())?;
    if is_direct(headers) {
        gateway.check_leader(path.topic.as_str(), key.partition(topic.partition_count()))?;
    }
    Ok(topic)
}

/// Rejects a token with `scope.filter`, because keys and their ends would reveal the records that the filter hides.
fn refuse_filter(gateway: &Gateway) -> Result<(), Error> {
    if gateway.read_filter().is_some() {
        return Err(AccessError::forbidden("a token with scope.filter cannot read by key; use scope.keys").into());
    }
    Ok(())
}
