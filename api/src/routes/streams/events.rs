//! Sends a stream as server-sent events.
//!
//! The TypeScript client (@durable-streams/client 0.2.7) repeats a `data` event that lacks its `control` event, and
//! throws if the connection breaks. Both events are therefore one write, and a response always ends cleanly after a
//! `control` event. The client then reconnects, and gets any error as the status of that request.

use std::convert::Infallible;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONNECTION};
use axum::http::{HeaderValue, Version};
use axum::response::{IntoResponse, Response};
use base64::engine::general_purpose::STANDARD;
use base64::write::EncoderWriter;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tidegate_cluster::{Gateway, StreamPage, StreamReader};
use tidegate_types::Encoding;
use tokio::time::Instant;

use super::headers::STREAM_DATA_ENCODING;
use super::page::{body_of, cursor_after};
use crate::error::ApiError;
use crate::live::cache::admit_message;
use crate::response::counted_body::counted;
use crate::response::event_stream::head;

/// How long a response lasts, as the protocol recommends.
const RESPONSE_TIME: Duration = Duration::from_secs(60);
/// An idle response gets a comment at this interval. The caller's permissions are checked then too.
const HEARTBEAT: Duration = Duration::from_secs(10);
const DATA: &[u8] = b"data:";
/// An upper bound of the size of a `control` event and the start of a `data` event.
const FIXED_BYTES_MAX: usize = 256;

struct Events {
    gateway: Gateway,
    reader: StreamReader,
    version: Version,
    cursor: Option<u64>,
    ends_at: Instant,
    /// What the last `control` event has said.
    is_up_to_date: bool,
    is_closed: bool,
}

/// Starts the response with `first`, the page that the reader has already returned.
pub(super) fn respond(
    gateway: &Gateway,
    reader: StreamReader,
    first: &StreamPage,
    cursor: Option<u64>,
    version: Version,
) -> Result<Response, ApiError> {
    let is_binary = reader.state().content_type.encoding() == Encoding::Bytes;
    let ends_at = Instant::now() + RESPONSE_TIME;
    let mut events =
        Events { gateway: gateway.clone(), reader, version, cursor, ends_at, is_up_to_date: false, is_closed: false };
    let first = events.encode(first)?;
    let rest = stream::unfold(events, async |mut events| Some((events.next().await?, events)));
    let frames = stream::iter([first]).chain(rest).map(Ok::<_, Infallible>);

    let mut response = (head(true), Body::from_stream(frames)).into_response();
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-cache, no-transform"));
    // Node.js then takes a broken connection for the end of the response, so the client reconnects instead of throwing.
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    if is_binary {
        headers.insert(STREAM_DATA_ENCODING, HeaderValue::from_static("base64"));
    }
    Ok(response)
}

impl Events {
    async fn next(&mut self) -> Option<Bytes> {
        let now = Instant::now();
        if self.is_closed || now >= self.ends_at || self.gateway.is_draining() {
            return None;
        }

        // A client that was told that it is behind must learn at once that it is not.
        let deadline = if self.is_up_to_date { self.ends_at.min(now + HEARTBEAT) } else { now };
        let page = self.reader.next(deadline).await.ok()?;
        if page.messages.is_empty() && !page.is_closed && self.is_up_to_date {
            return Some(Bytes::from_static(b":\n\n"));
        }
        self.encode(&page).ok()
    }

    fn encode(&mut self, page: &StreamPage) -> Result<Bytes, ApiError> {
        let encoding = self.reader.state().content_type.encoding();
        let data = if page.messages.is_empty() { Vec::new() } else { body_of(&page.messages, encoding) };
        let bytes_max = FIXED_BYTES_MAX + data_bytes_max(&data, encoding);
        let permit = admit_message(&self.gateway, bytes_max, self.version)?;

        let mut out = Vec::with_capacity(bytes_max);
        if !data.is_empty() {
            put_data(&mut out, &data, encoding);
        }
        put_control(&mut out, page, cursor_after(self.cursor, self.gateway.now()));
        self.is_up_to_date = page.is_up_to_date;
        self.is_closed = page.is_closed;
        Ok(counted(out, Arc::new(permit)))
    }
}

fn data_bytes_max(data: &[u8], encoding: Encoding) -> usize {
    if encoding == Encoding::Bytes {
        return data.len().div_ceil(3) * 4;
    }
    data.len() + memchr::memchr2_iter(b'\r', b'\n', data).count() * (DATA.len() + 1)
}

/// Appends a `data` event. Its lines can end only with LF, so CR and CRLF arrive as LF.
fn put_data(out: &mut Vec<u8>, mut data: &[u8], encoding: Encoding) {
    out.extend_from_slice(b"event: data\n");
    out.extend_from_slice(DATA);
    if encoding == Encoding::Bytes {
        // Writing to a vector cannot fail. Dropping the encoder adds the padding.
        let _ = EncoderWriter::new(&mut *out, &STANDARD).write_all(data);
        return out.extend_from_slice(b"\n\n");
    }

    loop {
        // A parser removes one space after the colon. The protocol's test suite allows that space nowhere else.
        if data.starts_with(b" ") {
            out.push(b' ');
        }
        let end = memchr::memchr2(b'\r', b'\n', data);
        out.extend_from_slice(&data[..end.unwrap_or(data.len())]);
        out.push(b'\n');
        let Some(end) = end else { return out.push(b'\n') };

        data = &data[end + if data[end..].starts_with(b"\r\n") { 2 } else { 1 }..];
        out.extend_from_slice(DATA);
    }
}

fn put_control(out: &mut Vec<u8>, page: &StreamPage, cursor: u64) {
    // Writing to a vector cannot fail.
    let _ = write!(out, "event: control\ndata:{{\"streamNextOffset\":\"{}\"", page.next);
    let _ = if page.is_closed {
        write!(out, ",\"streamClosed\":true")
    } else {
        write!(out, ",\"streamCursor\":\"{cursor}\"")
    };
    out.extend_from_slice(if page.is_up_to_date { b",\"upToDate\":true}\n\n" } else { b"}\n\n" });
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A parser that follows the HTML Standard gets one event with the same text, apart from its line ends.
        #[test]
        fn texts_survive_an_event(text in "[ a:\r\n]{1,12}") {
            let mut out = Vec::new();
            put_data(&mut out, text.as_bytes(), Encoding::Text);
            prop_assert!(out.len() <= FIXED_BYTES_MAX / 8 + data_bytes_max(text.as_bytes(), Encoding::Text));

            let out = String::from_utf8(out).unwrap();
            let lines = out.strip_prefix("event: data\n").unwrap().strip_suffix("\n\n").unwrap().split(['\r', '\n']);
            let values = lines.map(|line| line.strip_prefix("data:").unwrap());
            let values = Vec::from_iter(values.map(|value| value.strip_prefix(' ').unwrap_or(value)));
            prop_assert_eq!(values.join("\n"), text.replace("\r\n", "\n").replace('\r', "\n"));
        }
    }
}
