//! Parses the requests of the Durable Streams protocol. As the protocol requires, unknown query parameters are ignored,
//! and everything invalid gets 400.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName};
use percent_encoding::percent_decode_str;
use tidegate_cluster::{DEFAULT_STREAM_TOPIC, StreamAddress, StreamStart};
use tidegate_model::streams::{Action, ContentType, Lifetime, Messages, ProducerPosition, StreamProducer};
use tidegate_types::record::stream::PRODUCER_ID_BYTES_MAX;
use tidegate_types::{Encoding, Offset, StreamName, Timestamp};

use super::headers::{PRODUCER_ID, PRODUCER_SEQ, STREAM_CLOSED, STREAM_EXPIRES_AT, STREAM_SEQ, STREAM_TTL};
use crate::error::ApiError;
use crate::headers::PRODUCER_EPOCH;
use crate::produce::submit::utf8;
use crate::query;
use crate::records::json_scanner::{ScanError, Scanner};
use crate::records::write_value::is_media_type;
use crate::request::read_topic_name;

/// The start of the paths that name no topic.
pub(crate) const DEFAULT_PREFIX: &str = "/v1/stream/";
/// The maximum length of a header's value. Each write stores these values.
const VALUE_BYTES_MAX: usize = PRODUCER_ID_BYTES_MAX;
/// The headers with which the protocol's forks are created.
const FORK_PREFIX: &str = "stream-fork";
/// The protocol reserves this name, and the names below it, for its subscriptions.
const RESERVED: &[u8] = b"__ds";

/// Reads `/v1/stream/{name}` or `/v1/topics/{topic}/streams/{name}`. The name may contain slashes.
pub(super) fn address(path: &str) -> Result<StreamAddress, ApiError> {
    let (topic, name) =
        path.strip_prefix(DEFAULT_PREFIX).map(|name| (DEFAULT_STREAM_TOPIC, name)).unwrap_or_else(|| {
            let mut segments = path.splitn(6, '/').skip(3);
            (segments.next().unwrap_or_default(), segments.nth(1).unwrap_or_default())
        });
    let topic = read_topic_name(&percent_decode_str(topic).decode_utf8_lossy())?;

    let name = std::borrow::Cow::from(percent_decode_str(name));
    if name.split(|byte| *byte == b'/').next() == Some(RESERVED) {
        return Err(ApiError::new(tidegate_types::ErrorCode::RouteNotFound, "subscriptions are not supported"));
    }
    let invalid = |error| ApiError::new(tidegate_types::ErrorCode::MalformedParameter, format!("{error}"));
    Ok(StreamAddress { topic, name: StreamName::new(&name).map_err(invalid)? })
}

/// The value of a header that may appear once.
fn text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Result<Option<&'h str>, ApiError> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    let text =
        value.to_str().ok().filter(|text| (1..=VALUE_BYTES_MAX).contains(&text.len()) && values.next().is_none());
    let wrong = || format!("must appear once, with 1 to {VALUE_BYTES_MAX} visible ASCII characters");
    text.map(Some).ok_or_else(|| ApiError::malformed_header(name.as_str(), wrong()))
}

/// A decimal number without a sign and without leading zeros, which JavaScript can represent.
fn number(headers: &HeaderMap, name: &HeaderName) -> Result<Option<u64>, ApiError> {
    let Some(text) = text(headers, name)? else { return Ok(None) };
    let is_plain = text == "0" || text.starts_with(|first| matches!(first, '1'..='9'));
    let number = text.parse().ok().filter(|number| is_plain && *number <= Offset::MAX.get());
    let wrong = "must be a whole number from 0 to 9007199254740991, without a sign or leading zeros";
    number.map(Some).ok_or_else(|| ApiError::malformed_header(name.as_str(), wrong))
}

pub(super) fn content_type(headers: &HeaderMap) -> Result<Option<ContentType>, ApiError> {
    if headers.get(CONTENT_TYPE).is_none_or(|value| value.is_empty()) {
        return Ok(None);
    }
    let stated = text(headers, &CONTENT_TYPE)?.filter(|stated| is_media_type(stated.as_bytes()));
    let stated = stated.ok_or_else(|| ApiError::malformed_header("content-type", "must be a media type"))?;
    Ok(Some(ContentType(stated.to_owned())))
}

/// The protocol treats every other value as if the header were absent.
fn closes(headers: &HeaderMap) -> bool {
    headers.get(STREAM_CLOSED).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

fn lifetime(headers: &HeaderMap) -> Result<Option<Lifetime>, ApiError> {
    let wrong = |detail| ApiError::malformed_header(STREAM_EXPIRES_AT.as_str(), detail);
    match (number(headers, &STREAM_TTL)?, text(headers, &STREAM_EXPIRES_AT)?) {
        (None, None) => Ok(None),
        (Some(seconds), None) => Ok(Some(Lifetime::TtlMs(seconds.cast_signed() * 1_000))),
        (None, Some(time)) => {
            // The last day of the year 9999 often stands for "never", and is just beyond the library's range.
            let time = if time.starts_with("9999-12-31T") { Ok(jiff::Timestamp::MAX) } else { time.parse() };
            let time = time.map_err(|_| wrong("must be a time in the format of RFC 3339"))?;
            Ok(Some(Lifetime::At(Timestamp::from_millis(time.as_millisecond()))))
        }
        (Some(_), Some(_)) => Err(wrong("cannot be combined with Stream-TTL")),
    }
}

/// Reads the headers of a PUT.
pub(super) fn creation(headers: &HeaderMap) -> Result<Action, ApiError> {
    if let Some(name) = headers.keys().find(|name| name.as_str().starts_with(FORK_PREFIX)) {
        return Err(ApiError::malformed_header(name.as_str(), "forks are not supported"));
    }
    let content_type = content_type(headers)?.unwrap_or_else(|| ContentType("application/octet-stream".to_owned()));
    Ok(Action::Create { content_type, lifetime: lifetime(headers)?, closes: closes(headers) })
}

/// Reads the headers of a POST. The content type is added once the body is known not to be empty.
pub(super) fn append(headers: &HeaderMap) -> Result<Action, ApiError> {
    let producer = (text(headers, &PRODUCER_ID)?, number(headers, &PRODUCER_EPOCH)?, number(headers, &PRODUCER_SEQ)?);
    let producer = match producer {
        (None, None, None) => None,
        (Some(id), Some(epoch), Some(seq)) => {
            Some(StreamProducer { id: id.to_owned(), position: ProducerPosition { epoch, seq } })
        }
        _ => {
            let detail = "send Producer-Id, Producer-Epoch and Producer-Seq together, or none of them";
            return Err(ApiError::malformed_header(PRODUCER_ID.as_str(), detail));
        }
    };
    let seq = text(headers, &STREAM_SEQ)?.map(str::to_owned);
    Ok(Action::Append { content_type: None, seq, producer, closes: closes(headers) })
}

/// Splits a body into messages: the elements of a JSON array, any other JSON value, or all bytes of another type.
pub(super) fn messages(body: &[u8], encoding: Encoding, json_depth: usize) -> Result<Messages, ApiError> {
    let mut messages = Messages::default();
    match encoding {
        _ if body.is_empty() => {}
        Encoding::Json => split_json(Scanner::new(utf8(body)?, json_depth), &mut messages)
            .map_err(|error| ApiError::malformed_body(format!("the body is not valid JSON: {}", error.reason())))?,
        _ => messages.push(body),
    }
    Ok(messages)
}

fn split_json(mut scanner: Scanner<'_>, messages: &mut Messages) -> Result<(), ScanError> {
    if scanner.peek() == Some(b'[') {
        scanner.open_array()?;
        while scanner.next_element(messages.is_empty())? {
            messages.push(scanner.value()?.as_bytes());
        }
    } else {
        messages.push(scanner.value()?.as_bytes());
    }
    scanner.end()
}

/// The parameter `live`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Live {
    LongPoll,
    Events,
}

/// The query of a GET.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadQuery {
    pub(super) start: StreamStart,
    pub(super) live: Option<Live>,
    pub(super) cursor: Option<u64>,
}

impl ReadQuery {
    pub(super) fn parse(text: &str) -> Result<Self, ApiError> {
        let live = match query::value(text, "live")?.as_deref() {
            None => None,
            Some("long-poll") => Some(Live::LongPoll),
            Some("sse") => Some(Live::Events),
            Some(_) => return Err(ApiError::malformed_parameter("live", "must be long-poll or sse")),
        };
        let start = match query::value(text, "offset")?.as_deref() {
            None if live.is_some() => return Err(ApiError::malformed_parameter("offset", "a live read needs it")),
            None | Some("-1") => StreamStart::Beginning,
            Some("now") => StreamStart::End,
            Some(offset) => {
                StreamStart::After(offset.parse().map_err(|error| ApiError::malformed_parameter("offset", error))?)
            }
        };
        let cursor = query::value(text, "cursor")?.and_then(|cursor| cursor.parse().ok());
        Ok(Self { start, live, cursor })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name is decoded once, and a slash is the same with and without its percent-encoding.
    #[test]
    fn paths_name_streams() {
        for (path, expected) in [
            ("/v1/stream/a/b%2Fc%252F+", Some(("streams", "a/b/c%2F+"))),
            ("/v1/topics/%74/streams/a/streams/", Some(("t", "a/streams/"))),
            ("/v1/stream/__dsa", Some(("streams", "__dsa"))),
            ("/v1/stream/__ds/subscriptions/a", None),
            ("/v1/stream/a%00b", None),
            ("/v1/stream/%ff", None),
        ] {
            let found = address(path).ok();
            let found = found.as_ref().map(|found| (found.topic.as_str(), found.name.key().as_bytes()));
            assert_eq!(found, expected.map(|(topic, name)| (topic, name.as_bytes())), "{path}");
        }
    }

    /// Only the outermost array is split, and no value is printed again.
    #[test]
    fn json_values_keep_their_bytes() {
        for (body, expected) in [
            (
                " [ [1, 2],{\"b\":1.0,\n\"a\":12345678901234567890} ]",
                Some("[1, 2]|{\"b\":1.0,\n\"a\":12345678901234567890}"),
            ),
            ("\"\\u00e9\"\n", Some("\"\\u00e9\"")),
            ("[]", Some("")),
            ("[1,]", None),
            ("1 2", None),
            (" ", None),
        ] {
            let found = messages(body.as_bytes(), Encoding::Json, 9).ok();
            let found = found.map(|found| String::from_utf8(Vec::from_iter(found.iter()).join(&b'|')).unwrap());
            assert_eq!(found.as_deref(), expected, "{body}");
        }
    }
}
