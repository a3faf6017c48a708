//! Converts the attributes of a binary-mode CloudEvent between HTTP headers and record headers.
//!
//! The HTTP binding requires percent-encoded UTF-8, but several SDKs neither encode nor decode values. Requests are
//! therefore parsed leniently, and responses encode only the characters that a header cannot contain.

use std::borrow::Cow;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use tidegate_types::record::Header;

use super::cloud_events::{HTTP_PREFIX, REQUIRED, check_required};
use crate::error::ApiError;

/// The prefix of record headers that hold CloudEvent attributes.
pub(crate) const RECORD_PREFIX: &str = "ce_";
/// The CloudEvent attribute that is carried in the `content-type` header rather than in a header of its own.
const DATA_CONTENT_TYPE: &str = "datacontenttype";
/// Characters that are percent-encoded, in addition to non-ASCII characters and leading or trailing spaces.
const ENCODED: &AsciiSet = &CONTROLS.add(b'"').add(b'%');
/// The limits on the total size and the number of CloudEvent headers in a response. Many clients and proxies reject a
/// response that has more than 16 KiB of headers or more than 100 headers.
const RESPONSE_BYTES_MAX: usize = 12 << 10;
const RESPONSE_HEADERS_MAX: usize = 64;

/// Converts a request's CloudEvent attributes (`ce-` headers) to record header names and values.
///
/// # Errors
/// 400 `malformed-header` with the first header that is missing or wrong.
pub(crate) fn of_request(headers: &HeaderMap) -> Result<Vec<(String, String)>, ApiError> {
    let mut attributes = Vec::new();
    for name in headers.keys() {
        let Some(attribute) = name.as_str().strip_prefix(HTTP_PREFIX) else { continue };
        if attribute.is_empty() || attribute == DATA_CONTENT_TYPE {
            return Err(ApiError::malformed_header(
                name.as_str(),
                "not a valid attribute header; use content-type for the type of the data",
            ));
        }
        let mut values = headers.get_all(name).iter();
        let (Some(value), None) = (values.next(), values.next()) else {
            return Err(ApiError::malformed_header(name.as_str(), "must not appear more than once"));
        };
        let value = decoded(value.as_bytes());
        let value =
            value.ok_or_else(|| ApiError::malformed_header(name.as_str(), "its percent-encoding is not UTF-8"))?;
        attributes.push((format!("{RECORD_PREFIX}{attribute}"), value));
    }
    for required in REQUIRED {
        let value = find(&attributes, required);
        check_required(required, value)
            .map_err(|reason| ApiError::malformed_header(&format!("{HTTP_PREFIX}{required}"), reason))?;
    }
    Ok(attributes)
}

/// Looks up a CloudEvent attribute among record headers.
pub(crate) fn find<'a>(attributes: &'a [(String, String)], attribute: &str) -> Option<&'a str> {
    let is_wanted = |(name, _): &&(String, String)| name.strip_prefix(RECORD_PREFIX) == Some(attribute);
    attributes.iter().find(is_wanted).map(|(_, value)| value.as_str())
}

/// Percent-decodes a CloudEvent header value, which may be quoted, and may be UTF-8 or Latin-1 (as JavaScript and
/// Python send it). A `%` without two hex digits is kept.
fn decoded(value: &[u8]) -> Option<String> {
    let text =
        std::str::from_utf8(value).map_or_else(|_| value.iter().copied().map(char::from).collect(), Cow::Borrowed);
    percent_decode_str(&unquoted(&text)).decode_utf8().ok().map(Cow::into_owned)
}

/// Removes the quotes and backslashes of a quoted string. Some values are quoted if the sender follows an older version
/// of the CloudEvents HTTP binding.
fn unquoted(text: &str) -> Cow<'_, str> {
    let Some(inner) = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) else { return text.into() };
    let mut plain = String::with_capacity(inner.len());
    let mut rest = inner.chars();
    while let Some(next) = rest.next() {
        match next {
            '"' => return text.into(), // It is two strings or more.
            '\\' => match rest.next() {
                Some(escaped) => plain.push(escaped),
                None => return text.into(),
            },
            _ => plain.push(next),
        }
    }
    plain.into()
}

/// Percent-encodes a CloudEvent header value. Inner spaces are kept, because some SDKs do not decode them. Leading and
/// trailing spaces are encoded, because HTTP would strip them.
fn encoded(value: &str) -> String {
    let inner = value.trim_matches(' ');
    let before = value.len() - value.trim_start_matches(' ').len();
    let after = value.len() - before - inner.len();
    format!("{}{}{}", "%20".repeat(before), utf8_percent_encode(inner, ENCODED), "%20".repeat(after))
}

/// Converts a record's CloudEvent attributes to response headers. Returns `None` if they are too large or any of them
/// is not a valid header, because omitting only some attributes would change the event.
pub(crate) fn of_record<'a>(headers: impl Iterator<Item = Header<'a>>) -> Option<Vec<(HeaderName, HeaderValue)>> {
    let mut attributes: Vec<(HeaderName, HeaderValue)> = Vec::new();
    let mut bytes = 0;
    for header in headers {
        let (Some(attribute), Some(value)) = (header.name.strip_prefix(RECORD_PREFIX), header.value) else { continue };
        if attribute == DATA_CONTENT_TYPE {
            continue;
        }
        bytes += HTTP_PREFIX.len() + attribute.len() + value.len();
        if attribute.is_empty() || bytes > RESPONSE_BYTES_MAX || attributes.len() == RESPONSE_HEADERS_MAX {
            return None;
        }
        let name = HeaderName::from_lowercase(format!("{HTTP_PREFIX}{attribute}").as_bytes()).ok()?;
        let value = encoded(std::str::from_utf8(value).ok()?);
        bytes += value.len() - header.value.map_or(0, <[u8]>::len);
        if attributes.iter().any(|(known, _)| *known == name) {
            return None;
        }
        attributes.push((name, HeaderValue::try_from(value).ok()?));
    }
    (bytes <= RESPONSE_BYTES_MAX).then_some(attributes)
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    const EVENT: [(&str, &[u8]); 4] =
        [("ce-specversion", b"1.0"), ("ce-id", b"1"), ("ce-source", b"/s"), ("ce-type", b"t")];

    fn read(more: &[(&'static str, &[u8])]) -> Result<Vec<(String, String)>, ApiError> {
        let mut headers = HeaderMap::new();
        for (name, value) in EVENT.iter().chain(more) {
            headers.append(*name, HeaderValue::from_bytes(value).unwrap());
        }
        of_request(&headers)
    }

    /// Header values are decoded both from SDKs that follow the CloudEvents HTTP binding and from SDKs that do not.
    #[test]
    fn values_are_decoded() {
        for (sent, expected) in [
            (&b"plain text"[..], "plain text"),
            (b"Euro%20%E2%82%ac%F0%9F%98%80", "Euro €😀"),
            (b"50% off", "50% off"),
            (b"%35%30%25", "50%"),
            ("café".as_bytes(), "café"),
            (b"caf\xe9", "café"),
            (br#""a \"b\" %20""#, r#"a "b"  "#),
            (br#""a" and "b""#, r#""a" and "b""#),
            (b"%0d%0Ax: y", "\r\nx: y"),
            (b"", ""),
        ] {
            assert_eq!(find(&read(&[("ce-subject", sent)]).unwrap(), "subject"), Some(expected));
        }
    }

    /// An event whose attributes are incomplete or ambiguous is refused, with the header's name.
    #[test]
    fn wrong_attributes_are_refused() {
        for (more, name) in [
            (("ce-id", &b"2"[..]), "ce-id"),
            (("ce-subject", b"%C0%A0"), "ce-subject"),
            (("ce-datacontenttype", b"text/xml"), "ce-datacontenttype"),
            (("ce-", b"x"), "ce-"),
        ] {
            let error = read(&[more]).unwrap_err();
            assert_eq!((error.code(), error.extras()["header"].as_str()), (ErrorCode::MalformedHeader, Some(name)));
        }
        for missing in REQUIRED {
            let name = format!("ce-{missing}");
            for instead in [None, Some("")] {
                let mut headers: HeaderMap =
                    EVENT.iter().map(|(n, v)| (n.parse().unwrap(), HeaderValue::from_bytes(v).unwrap())).collect();
                headers.remove(&name);
                headers.extend(
                    instead.map(|value| (name.parse::<HeaderName>().unwrap(), HeaderValue::from_static(value))),
                );
                assert_eq!(of_request(&headers).unwrap_err().extras()["header"], *name);
            }
        }
        assert!(read(&[]).is_ok());
    }

    /// Any text survives a round trip. If one attribute is not a valid header, none are returned, and no header can be
    /// injected.
    #[test]
    fn records_give_their_attributes_back() {
        let of = |name, value| of_record([Header { name, value }].into_iter());
        for text in ["plain text", " ends ", "   ", "", "a\r\nx: y\0", "\"quoted\"", "100% %20", "é€😀\u{7f}"] {
            let attributes = of("ce_subject", Some(text.as_bytes())).unwrap();
            assert_eq!(attributes[0].0, "ce-subject");
            assert!(attributes[0].1.as_bytes().iter().all(|byte| (0x20..0x7f).contains(byte)));
            assert_eq!(decoded(attributes[0].1.as_bytes()).as_deref(), Some(text));
        }
        assert_eq!(of("ce_subject", Some(b"plain text")).unwrap()[0].1, "plain text");
        for none in [of("set-cookie", Some(b"a=b")), of("ce_subject", None), of("ce_datacontenttype", Some(b"a/b"))] {
            assert_eq!(none, Some(Vec::new()));
        }
        let long = vec![b'a'; RESPONSE_BYTES_MAX];
        let controls = vec![0; RESPONSE_BYTES_MAX / 2];
        for (name, value) in [
            ("ce_subject", &b"\xff"[..]),
            ("ce_", b"x"),
            ("ce_Id", b"x"),
            ("ce_a: b\r\nc", b"x"),
            ("ce_long", &long),
            ("ce_controls", &controls),
        ] {
            assert_eq!(of(name, Some(value)), None, "{name}");
        }
        let twice = [Header { name: "ce_id", value: Some(b"1") }; 2];
        assert_eq!(of_record(twice.into_iter()), None);
    }
}
