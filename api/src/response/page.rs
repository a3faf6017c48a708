//! Builds a JSON response with records from several partitions.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidegate_cluster::{Error, Fetched, Gateway, Work};
use tidegate_types::Offset;

use super::counted_body;
use crate::error::ApiError;
use crate::records::write_page::{PageLimits, PageSpace, PageWriter};
use crate::request::IgnoredFields;

/// Builds a JSON response with records from several partitions. The callback `end` receives each partition's next
/// offset, and returns the JSON fields (at least one) to write after `records`. If the response had no room for any of
/// a partition's records, that partition's next offset is the offset at which the read started.
///
/// # Errors
/// As [`PageWriter::write_partition`], if no partition has records.
pub(crate) async fn respond<E: Serialize>(
    gateway: &Gateway,
    fetched: Vec<Fetched>,
    limits: PageLimits,
    ignored: IgnoredFields,
    end: impl FnOnce(&[(Fetched, Offset)]) -> E + Send + 'static,
) -> Result<Response, ApiError> {
    let stored_bytes = fetched.iter().map(|fetched| fetched.batches.len()).sum();
    let work = fetched.iter().map(|fetched| Work::on_batches(&fetched.batches)).find(|work| *work == Work::Heavy);
    let work = limits.work(work.unwrap_or(Work::Bytes(stored_bytes)));
    let own = gateway.clone();
    let write = move || -> Result<_, ApiError> {
        let mut writer = PageWriter::new(stored_bytes, &limits, own.response_memory())?;
        let image = own.metadata().image;
        let mut read = Vec::with_capacity(fetched.len());
        let mut space = PageSpace::Left;
        let mut failure = None;
        for fetched in fetched {
            let mut next_offset = fetched.start;
            if fetched.batches.is_empty() {
                // The read may have skipped transaction markers and aborted records.
                next_offset = fetched.next_offset;
            } else if space == PageSpace::Left {
                let before = writer.records();
                let encoding = image.value_encoding(&fetched.partition.topic);
                match writer.write_partition(Some(&fetched.partition.topic), &fetched, encoding, own.response_memory())
                {
                    Ok(written) => (next_offset, space) = written,
                    // Continue, because other partitions may still have records.
                    Err(error) => _ = failure.get_or_insert(error.with("topic", fetched.partition.topic.as_str())),
                }
                let records = writer.records() - before;
                if records > 0
                    && let Ok(topic) = own.topic(fetched.partition.topic.as_str())
                {
                    own.count_read(&topic, records as u64, fetched.batches.len() as u64);
                }
            }
            read.push((fetched, next_offset));
        }
        if let Some(failure) = failure.filter(|_| !writer.has_progress()) {
            return Err(failure);
        }
        let (mut out, permit) = writer.finish(read.iter().all(|(fetched, next)| fetched.is_caught_up(*next)));
        let end = serde_json::to_vec(&end(&read))
            .map_err(|error| Error::Internal(format!("cannot serialize the response: {error}")))?;
        out.push(b',');
        out.extend_from_slice(end.strip_prefix(b"{").unwrap_or(&end));
        out.push(b'\n');
        Ok((out, permit))
    };
    let (body, permit) = gateway.compute(work, write).await??;
    let mut headers = HeaderMap::with_capacity(4);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok((ignored, counted_body::response(headers, body, permit)).into_response())
}
