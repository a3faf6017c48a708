//! The route that streams a topic in one long-running response, as server-sent events or NDJSON.
//!
//! Event sizes, keep-alive messages and the response during shutdown are chosen to work with the default settings of
//! clients (`docs/decisions/cursors-and-streams.md`).

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, Uri, Version};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use serde::{Deserialize, Serialize};
use tidegate_cluster::{Error, Gateway};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::auth::revocation::PermissionsWatch;
use crate::error::ApiError;
use crate::filter::with_filter_fields;
use crate::headers::REQUEST_ID;
use crate::live::cache::{LiveCache, admit_message};
use crate::live::chunk::{Credit, Format};
use crate::live::feed::{Effect, Feed, Framing, MESSAGE_BYTES_MAX, MESSAGE_BYTES_MIN};
use crate::live::frames;
use crate::live::partitions::choose_partitions;
use crate::live::reader::{ReadOptions, Round};
use crate::live::schemas::{OkFrame, PingFrame, ReconnectFrame};
use crate::live::start::{LiveStart, NamedStart};
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::request::{Query, TopicPath, is_json_lines, require_range};
use crate::response::counted_body::counted;
use crate::response::event_stream::{RETRY_MS, head};
use crate::state::ApiState;

const EVENT_BYTES_DEFAULT: usize = 60_000;
const HEARTBEAT: Duration = Duration::from_secs(3);
/// A server-sent events stream sends a blank line, which ends an event, after this many keep-alive comments. Without
/// the blank line, some clients would count all the comments as part of the next event.
const COMMENTS_MAX: u32 = 1_000;
/// Flow control credit that never runs out. HTTP streams need no credit, because TCP already slows them down for a slow
/// client: hyper asks for the next frame only when it can write to the connection.
const UNLIMITED: Credit = Credit { records: u64::MAX, bytes: u64::MAX };

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(follow_topic))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Syntax {
    Sse,
    Ndjson,
}

/// A stream of frames. Each is the data of an unnamed server-sent event, or one line of NDJSON.
#[derive(ToSchema)]
#[schema(value_type = String)]
struct FrameStream(#[expect(dead_code, reason = "it is a schema")] String);

with_filter_fields! {
    param;
    /// The query parameters of a live stream.
    #[derive(Debug, Default, Deserialize, IntoParams)]
    #[into_params(parameter_in = Query)]
    #[serde(default)]
    struct FollowQuery {
        /// Start at the `earliest` record, at the end (`latest`, the default), or with the latest record of each key
        /// (`state`).
        #[param(nullable = false, inline)]
        at: Option<NamedStart>,
        /// Start after the frame that had this cursor.
        #[param(nullable = false)]
        cursor: Option<String>,
        /// Start at this offset in each partition.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        offset: Option<u64>,
        /// Start at the first record with at least this timestamp, in ms since 1970-01-01 UTC.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        timestamp: Option<i64>,
        /// Start this many records before the end of each partition. With a filter, only matching records count.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        tail: Option<u64>,
        /// Only these partitions, such as `0,4-7`. The default is all, including partitions added later. Server-sent
        /// events support at most 256 partitions.
        #[param(nullable = false)]
        partitions: Option<String>,
        /// Whether to read only the partition that `key` hashes to. This misses records whose producer chose another
        /// partition, and records written while the topic had a different number of partitions. Needs `key`, and cannot
        /// be combined with `partitions`.
        #[param(nullable = false, default = false)]
        key_partition_only: Option<bool>,
        /// `sse` or `ndjson`. The default is `ndjson` with `Accept: application/x-ndjson`, otherwise `sse`.
        #[param(nullable = false, inline)]
        format: Option<Syntax>,
        /// Whether to keep streaming new records. With `false`, the response ends after the `caught_up` frame.
        #[param(nullable = false, default = true)]
        follow: Option<bool>,
        /// The maximum size in bytes of an event (default 60,000) or an NDJSON line (default 4 MiB). A record that does
        /// not fit is sent as `omitted`.
        #[param(nullable = false, minimum = 32_768, maximum = 4_194_304)]
        max_event_bytes: Option<usize>,
        /// How record values are represented (`auto`, `json`, `text` or `base64`), as in `fetchRecords`.
        #[param(nullable = false, inline)]
        encoding: Option<ValueShape>,
        ..FilterFields,
    }
}

/// Follow a topic
///
/// Streams a topic's records as they are written. Each event or line is a frame: a JSON object whose `op` is `ok`,
/// `records`, `caught_up`, `gap`, `ping`, `reconnect` or `error`. To resume after a frame, send its `cursor`. The
/// cursor is also the event's id, and `Last-Event-ID` takes precedence over the position in the query.
///
/// Server-sent events clients do not reconnect after an error status. With `Accept: text/event-stream`, a retryable
/// error is therefore returned as a 200 that contains only `retry:` and the error code as a comment.
#[utoipa::path(
    get, path = "/v1/topics/{topic}/stream", operation_id = "followTopic", tag = "live",
    params(TopicPath, FollowQuery, ("Last-Event-ID" = Option<String>, Header, nullable = false, description = "The id of the last event")),
    responses(
        (status = 200, description = "The frames", body = FrameStream, content_type = "text/event-stream"),
    )
)]
async fn follow_topic(
    state: ApiState,
    Extension(cache): Extension<Arc<LiveCache>>,
    path: TopicPath,
    Query(query): Query<FollowQuery>,
    uri: Uri,
    version: Version,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let header = |name: &str| {
        headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).unwrap_or_default()
    };
    let accepts_lines = header(ACCEPT.as_str()).split([',', ';']).any(|accepted| is_json_lines(accepted.trim()));
    let is_event = query.format.map_or(!accepts_lines, |syntax| syntax == Syntax::Sse);
    let follows = query.follow != Some(false);
    let head = head(is_event);
    let mut feed = query.open(&state, cache, &path, header("last-event-id"), is_event).await?;
    let gateway = state.gateway_of_admitted()?.clone();
    let request_id = header(REQUEST_ID.as_str());
    let cursor = feed.cursor(false);
    let body = StreamBody {
        feed: Some(feed),
        permissions: PermissionsWatch::default(),
        gateway,
        request_id,
        path: uri.path().to_owned(),
        version,
        is_event,
        follows,
        comments: 0,
    };
    // The first event has an id. So a client that began at the end and reconnects before the first record misses
    // nothing.
    let ok = body.wrap(frames::encode(&OkFrame { id: None, sub: None, cursor: Some(cursor.clone()) }, false), &cursor);
    let retry = if is_event { format!("retry: {RETRY_MS}\n") } else { String::new() };
    let first = Bytes::from([retry.as_bytes(), &ok].concat());
    let frames = stream::unfold((Some(first), body), async |(first, mut body)| {
        let bytes = if let Some(first) = first { first } else { body.next().await? };
        Some((Ok::<_, Infallible>(bytes), (None, body)))
    });
    Ok((head, Body::from_stream(frames)).into_response())
}

impl FollowQuery {
    async fn open(
        mut self,
        state: &ApiState,
        cache: Arc<LiveCache>,
        path: &TopicPath,
        last_event_id: String,
        is_event: bool,
    ) -> Result<Feed, ApiError> {
        let max_bytes = self.max_event_bytes.unwrap_or(if is_event { EVENT_BYTES_DEFAULT } else { MESSAGE_BYTES_MAX });
        require_range("?max_event_bytes", max_bytes, MESSAGE_BYTES_MIN, MESSAGE_BYTES_MAX)?;
        let chosen = read_partitions(self.partitions.as_deref())?;
        let from = if last_event_id.is_empty() {
            LiveStart {
                at: self.at,
                cursor: self.cursor.take(),
                offset: self.offset,
                offsets: None,
                timestamp: self.timestamp,
                tail: self.tail,
            }
        } else {
            LiveStart { cursor: Some(last_event_id), ..LiveStart::default() }
        };
        let options = ReadOptions {
            filter: self.take_filter().compile(state.gateway()?, '?')?,
            gateway: state.gateway()?.clone(),
            cache,
            format: Format::Line(ValueFormat {
                shape: self.encoding.unwrap_or_default(),
                json_depth: state.limits().json_depth,
            }),
            accepted: Vec::new(),
        };
        let chosen = choose_partitions(&options, path.topic.as_str(), chosen, self.key_partition_only, '?')?;
        Feed::of_topic(
            options,
            Framing { sub: None, max_bytes, max_records: u64::MAX, is_event },
            path.topic.as_str(),
            chosen,
            from,
        )
        .await
    }
}

/// Reads the parameter `partitions`.
///
/// # Errors
/// 400 `malformed-parameter`.
pub(super) fn read_partitions(text: Option<&str>) -> Result<Option<BTreeSet<u32>>, ApiError> {
    let malformed = || {
        ApiError::malformed_parameter("partitions", "must list numbers and ranges, such as 0,4-7, without duplicates")
    };
    text.map(|text| parse_partitions(text).ok_or_else(malformed)).transpose()
}

fn parse_partitions(text: &str) -> Option<BTreeSet<u32>> {
    let mut all = BTreeSet::new();
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let mut range = first.parse::<u16>().ok()?..=last.parse().ok()?;
        if range.is_empty() || !range.all(|partition| all.insert(partition.into())) {
            return None;
        }
    }
    Some(all)
}

/// The body of the response.
struct StreamBody {
    /// The subscription that supplies the frames; `None` after the last frame.
    feed: Option<Feed>,
    permissions: PermissionsWatch,
    gateway: Gateway,
    request_id: String,
    path: String,
    version: Version,
    is_event: bool,
    follows: bool,
    comments: u32,
}

impl StreamBody {
    async fn next(&mut self) -> Option<Bytes> {
        let feed = self.feed.as_mut()?;
        let permissions = &mut self.permissions;
        let gateway = &self.gateway;
        let next = poll_fn(|context| {
            if permissions.is_due(gateway, context) {
                feed.check_permissions()?;
            }
            feed.poll_frame(context, UNLIMITED, &mut Round::default())
        });
        let frame = tokio::select! {
            biased;
            () = self.gateway.until_draining() => return Some(self.end(&ReconnectFrame { after_ms: 1_000, reason: "draining" })),
            () = self.gateway.until_lease_expires() => Err(Error::NodeLeaseExpired.into()),
            frame = next => frame,
            () = tokio::time::sleep(HEARTBEAT) => return Some(self.heartbeat()),
        };
        let sent = frame.and_then(|frame| {
            self.feed.take_if(|_| frame.effect == Effect::CaughtUp && !self.follows);
            let permit = admit_message(&self.gateway, frame.bytes.len(), self.version)?;
            Ok(counted(self.wrap(frame.bytes, &frame.cursor), Arc::new(permit)))
        });
        Some(sent.unwrap_or_else(|error| self.end(&frames::error(&error, &self.request_id, &self.path))))
    }

    fn heartbeat(&mut self) -> Bytes {
        if !self.is_event {
            return self.wrap(frames::encode(&PingFrame { t: self.gateway.now().millis() }, false), "").into();
        }
        self.comments = (self.comments + 1) % COMMENTS_MAX;
        Bytes::from_static(if self.comments == 0 { b":\n\n" } else { b":\n" })
    }

    fn end(&mut self, frame: &impl Serialize) -> Bytes {
        self.feed = None;
        self.wrap(frames::encode(frame, false), "").into()
    }

    /// Formats a JSON frame as a server-sent event or an NDJSON line. The event id comes last, so that a client never
    /// resumes after an event that it received only in part.
    fn wrap(&self, mut json: Vec<u8>, cursor: &str) -> Vec<u8> {
        json.push(b'\n');
        match (self.is_event, cursor) {
            (false, _) => json,
            (true, "") => [b"data: ", &*json, b"\n"].concat(),
            (true, _) => [b"data: ", &*json, b"id: ", cursor.as_bytes(), b"\n\n"].concat(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Partitions are numbers and ranges, without repetitions.
    #[test]
    fn partitions_are_read() {
        assert_eq!(parse_partitions("7,0,2-4"), Some([0, 2, 3, 4, 7].into()));
        for wrong in ["", "1,", "-1", "3-2", "1-2-3", "0-3,2", "0-99999", "a"] {
            assert_eq!(parse_partitions(wrong), None, "{wrong}");
        }
    }
}
