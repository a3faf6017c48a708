//! Parses the headers for content negotiation and caching: `Content-Type`, `Accept-Encoding` and `If-None-Match`.

use axum::http::header::{ACCEPT_ENCODING, AUTHORIZATION, CONTENT_TYPE, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue};
use tidegate_types::ErrorCode;

use super::decode::ContentCoding;
use crate::error::ApiError;

/// The media type of the body in lower case and without parameters. `None` if there is no `Content-Type`, or only the
/// one that `curl -d` adds.
///
/// # Errors
/// 400 `malformed-header`; 415 `unsupported-media-type` if the type names another charset than UTF-8.
pub fn content_type(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get(CONTENT_TYPE) else {
        return Ok(None);
    };
    let text = value.to_str().map_err(|_| ApiError::malformed_header("content-type", "only visible ASCII"))?;
    let mut parts = text.split(';').map(str::trim);
    let essence = parts.next().unwrap_or_default().to_ascii_lowercase();
    if let Some(charset) = parts.filter_map(charset).find(|charset| !UTF8.contains(&charset.as_str())) {
        let detail = format!("the body must be UTF-8, but its content type says {charset}");
        return Err(ApiError::new(ErrorCode::UnsupportedMediaType, detail));
    }
    Ok(Some(essence).filter(|essence| !essence.is_empty() && essence != "application/x-www-form-urlencoded"))
}

/// Names of UTF-8 and of its subset ASCII.
const UTF8: [&str; 5] = ["utf-8", "utf8", "us-ascii", "ascii", ""];

/// The charset that a parameter of a media type names, in lower case.
fn charset(parameter: &str) -> Option<String> {
    let (name, value) = parameter.split_once('=')?;
    name.trim().eq_ignore_ascii_case("charset").then(|| value.trim().trim_matches('"').to_ascii_lowercase())
}

/// Whether this is one of the common media types for JSON with one value on each line.
pub fn is_json_lines(essence: &str) -> bool {
    const NAMES: [&str; 7] = ["ndjson", "ldjson", "jsonl", "jsonlines", "json-lines", "json-stream", "stream+json"];
    let name = essence.strip_prefix("application/").or_else(|| essence.strip_prefix("text/"));
    name.is_some_and(|name| NAMES.contains(&name.strip_prefix("x-").unwrap_or(name)))
}

/// Whether a media type is JSON: `application/json` or `*+json`.
pub fn is_json(essence: &str) -> bool {
    essence == "application/json" || (essence.contains('/') && essence.ends_with("+json"))
}

/// Checks that the body's media type is JSON. A body without a media type is treated as JSON.
///
/// A browser's `fetch` labels a string body as `text/plain`. That type is accepted together with a bearer token,
/// because a cross-origin page cannot make a browser attach such a token.
///
/// # Errors
/// 415 `unsupported-media-type`.
pub fn require_json(headers: &HeaderMap) -> Result<(), ApiError> {
    // Nearly all requests end here.
    if headers.get(CONTENT_TYPE).is_none_or(|value| value.as_bytes() == b"application/json") {
        return Ok(());
    }
    let scheme = headers.get(AUTHORIZATION).and_then(|value| value.as_bytes().get(..7));
    match content_type(headers)?.as_deref() {
        Some("text/plain") if scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"bearer ")) => Ok(()),
        Some(essence) if !is_json(essence) => {
            Err(ApiError::new(ErrorCode::UnsupportedMediaType, "this path accepts application/json")
                .with("supported", vec!["application/json"]))
        }
        Some(_) | None => Ok(()),
    }
}

/// Whether `If-None-Match` contains `etag`. The weak prefix `W/` is ignored, because compression makes an `ETag` weak.
pub fn etag_matches(headers: &HeaderMap, etag: &HeaderValue) -> bool {
    let strong = |tag: &str| tag.trim().trim_start_matches("W/").to_owned();
    let Ok(own) = etag.to_str().map(strong) else {
        return false;
    };
    let named = headers.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    named.flat_map(|value| value.split(',')).any(|tag| tag.trim() == "*" || strong(tag) == own)
}

/// Chooses the response's compression from `Accept-Encoding`: by the client's preference, with ties in the order zstd,
/// br, gzip, deflate. `None` means no compression.
pub(crate) fn accepted_coding(headers: &HeaderMap) -> Option<ContentCoding> {
    accepted_codings(headers).max().map(|(_, coding)| coding)
}

/// Whether `Accept-Encoding` allows `coding`.
pub fn accepts_coding(headers: &HeaderMap, coding: ContentCoding) -> bool {
    accepted_codings(headers).any(|(_, accepted)| accepted == coding)
}

fn accepted_codings(headers: &HeaderMap) -> impl Iterator<Item = (u16, ContentCoding)> {
    let items = headers
        .get_all(ACCEPT_ENCODING)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    items.filter_map(|item| {
        let mut parts = item.split(';').map(str::trim);
        let coding = parts.next().and_then(ContentCoding::from_name)?;
        Some((parts.next().map_or(Some(1000), quality).filter(|quality| *quality > 0)?, coding))
    })
}

/// Reads a quality value (`q=0.5`) in thousandths.
fn quality(text: &str) -> Option<u16> {
    let value = text.strip_prefix("q=").or_else(|| text.strip_prefix("Q="))?;
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    let is_valid = fraction.len() <= 3 && fraction.bytes().all(|b| b.is_ascii_digit());
    let thousandths: u16 = format!("{fraction:0<3}").parse().ok().filter(|_| is_valid)?;
    match whole {
        "0" => Some(thousandths),
        "1" if thousandths == 0 => Some(1000),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: axum::http::HeaderName, value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
    }

    /// The coding is the one that the client accepts and prefers.
    #[test]
    fn the_preferred_coding_is_chosen() {
        for (header, expected) in [
            ("gzip, deflate, br, zstd", Some(ContentCoding::Zstd)),
            ("deflate, gzip", Some(ContentCoding::Gzip)),
            ("gzip;q=1.0, zstd;q=0.5", Some(ContentCoding::Gzip)),
            ("gzip;q=0", None),
            ("identity", None),
            ("gzip;q=2", None),
            ("*", None),
        ] {
            assert_eq!(accepted_coding(&with(ACCEPT_ENCODING, header)), expected, "{header}");
        }
    }

    /// A charset other than UTF-8 is refused, because its bytes would be read wrong.
    #[test]
    fn other_charsets_are_refused() {
        for (value, expected) in [
            ("text/plain", Some("text/plain")),
            ("text/plain; charset=UTF-8", Some("text/plain")),
            ("application/json;odata=verbose;Charset=\"utf-8\"", Some("application/json")),
            ("application/x-ndjson; charset=us-ascii", Some("application/x-ndjson")),
            ("text/plain; charset=iso-8859-1", None),
            ("application/json; charset=utf-16le", None),
        ] {
            assert_eq!(content_type(&with(CONTENT_TYPE, value)).ok().flatten().as_deref(), expected, "{value}");
        }
        assert_eq!(
            require_json(&with(CONTENT_TYPE, "application/json; charset=latin1")).unwrap_err().code(),
            ErrorCode::UnsupportedMediaType
        );
    }

    /// JSON types, the type that `curl -d` adds, and no type at all are accepted as JSON; others are refused.
    #[test]
    fn other_types_than_json_are_refused() {
        for good in [
            "application/json",
            "application/json; charset=utf-8",
            "Application/JSON",
            "application/x-www-form-urlencoded",
            "application/problem+json",
        ] {
            assert!(require_json(&with(CONTENT_TYPE, good)).is_ok(), "{good}");
        }
        assert!(require_json(&HeaderMap::new()).is_ok());
        for bad in ["text/plain", "application/octet-stream", "json"] {
            assert_eq!(
                require_json(&with(CONTENT_TYPE, bad)).unwrap_err().code(),
                ErrorCode::UnsupportedMediaType,
                "{bad}"
            );
        }
    }
}
