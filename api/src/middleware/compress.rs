//! Compresses responses with zstd, br, gzip or deflate, as the client accepts.
//!
//! Only non-streaming text responses are compressed. Stored batches keep their topic's compression.

use std::io::Write;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use http_body::Body as _;
use http_body_util::BodyExt;
use tidegate_cluster::{Gateway, Limit, LimitKind};
use tidegate_model::tasks::run_blocking;

use crate::request::ContentCoding;
use crate::response::counted_body;

/// Responses up to this size are not compressed, because they fit into one packet anyway.
const BYTES_MIN: u64 = 1 << 10;
/// The largest body that is compressed on an async runtime thread. A larger body would block the thread for more than
/// about a millisecond.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Whether to compress the response. It must be text, such as JSON, with a known length above `BYTES_MIN`, and must not
/// be partial (206), already encoded or marked `no-transform`.
pub(super) fn applies_to(response: &Response) -> bool {
    response.body().size_hint().exact().is_some_and(|length| length > BYTES_MIN)
        && is_compressible(response.status(), response.headers())
}

/// Compresses a response with `coding`, if that makes it shorter. Check [`applies_to`] first.
pub(super) async fn response(
    mut response: Response,
    coding: Option<ContentCoding>,
    caller: Option<&Gateway>,
) -> Response {
    response.headers_mut().append(VARY, HeaderValue::from_static("accept-encoding"));
    let Some(coding) = coding else {
        return response;
    };
    let (mut parts, body) = response.into_parts();
    let plain = match body.collect().await {
        Ok(collected) => collected.to_bytes(),
        // Bodies with a known length are in memory and do not fail. Otherwise the client sees a broken response, as
        // without compression.
        Err(error) => return Response::from_parts(parts, Body::new(http_body_util::StreamBody::new(failing(error)))),
    };
    match compress_on_thread(coding, plain.clone(), caller.map(|caller| caller.limit(LimitKind::Threads))).await {
        Some(compressed) if compressed.len() < plain.len() => {
            parts.headers.remove(CONTENT_LENGTH);
            parts.headers.insert(CONTENT_ENCODING, coding.header_value());
            weaken_etag(&mut parts.headers);
            drop(plain);
            let body = counted_body::replacement(&parts.extensions, compressed);
            Response::from_parts(parts, body)
        }
        Some(_) | None => Response::from_parts(parts, Body::from(plain)),
    }
}

fn failing(
    error: axum::Error,
) -> impl futures_util::Stream<Item = Result<http_body::Frame<Bytes>, axum::Error>> + Send {
    futures_util::stream::iter([Err(error)])
}

fn is_compressible(status: StatusCode, headers: &HeaderMap) -> bool {
    let is_text = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).is_some_and(|content_type| {
        let essence = content_type.split(';').next().unwrap_or_default().trim();
        essence.starts_with("text/")
            || essence == "application/json"
            || essence.ends_with("+json")
            || essence == "application/javascript"
            || essence == "image/svg+xml"
    });
    let is_fixed = headers
        .get(CACHE_CONTROL)
        .and_then(|value| value.to_str().ok())
        .is_some_and(|value| value.contains("no-transform"));
    is_text && !is_fixed && status != StatusCode::PARTIAL_CONTENT && !headers.contains_key(CONTENT_ENCODING)
}

/// Makes the `ETag` weak, because a strong tag identifies exact bytes and compression has changed them.
fn weaken_etag(headers: &mut HeaderMap) {
    let Some(strong) = headers.get(ETAG).and_then(|tag| tag.to_str().ok()).filter(|tag| !tag.starts_with("W/")) else {
        return;
    };
    if let Ok(weak) = HeaderValue::try_from(format!("W/{strong}")) {
        headers.insert(ETAG, weak);
    }
}

/// Compresses a body. A body larger than `INLINE_BYTES_MAX` is compressed on another thread. Returns `None` if no
/// thread is free for such a body, because a busy node serves its clients better by sending the body uncompressed.
async fn compress_on_thread(coding: ContentCoding, plain: Bytes, threads: Option<&Limit>) -> Option<Vec<u8>> {
    if plain.len() <= INLINE_BYTES_MAX {
        return compress(coding, &plain);
    }

    let permit = threads.map(|threads| threads.admit(1)).transpose().ok()?;
    let job = move || {
        let _permit = permit;
        compress(coding, &plain)
    };
    run_blocking(job).await.ok().flatten()
}

/// Compresses at the fastest levels, because a response is read only once.
fn compress(coding: ContentCoding, plain: &[u8]) -> Option<Vec<u8>> {
    const BROTLI_QUALITY: u32 = 3;
    const BROTLI_WINDOW_LOG: u32 = 20;
    const BUFFER_BYTES: usize = 16 << 10;
    const ZSTD_LEVEL: i32 = 1;
    let mut compressed = Vec::with_capacity(plain.len() / 4);
    match coding {
        ContentCoding::Zstd => return zstd::bulk::compress(plain, ZSTD_LEVEL).ok(),
        ContentCoding::Brotli => {
            let mut encoder =
                brotli::CompressorWriter::new(&mut compressed, BUFFER_BYTES, BROTLI_QUALITY, BROTLI_WINDOW_LOG);
            encoder.write_all(plain).ok()?;
            drop(encoder); // This writes the end of the stream.
        }
        ContentCoding::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(&mut compressed, flate2::Compression::fast());
            encoder.write_all(plain).ok()?;
            encoder.finish().ok()?;
        }
        ContentCoding::Deflate => {
            let mut encoder = flate2::write::ZlibEncoder::new(&mut compressed, flate2::Compression::fast());
            encoder.write_all(plain).ok()?;
            encoder.finish().ok()?;
        }
    }
    Some(compressed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_body_is_compressed_only_with_a_permit() {
        for size in [0, 1] {
            let plain = Bytes::from(vec![0; INLINE_BYTES_MAX + 1]);
            let threads = Limit::new(LimitKind::Threads, size);
            assert_eq!(compress_on_thread(ContentCoding::Gzip, plain, Some(&threads)).await.is_some(), size > 0);
        }
    }
}
