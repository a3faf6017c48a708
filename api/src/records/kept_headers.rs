//! Implements `keep_headers`, which stores selected request headers, such as a webhook's signature, as record headers.

use axum::http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION};
use axum::http::{HeaderMap, HeaderName};
use tidegate_types::record::Header;

use crate::error::ApiError;

/// The maximum number of header names in the query parameter `keep_headers`.
const NAMES_MAX: usize = 64;

/// The names of the HTTP request headers to store as record headers, from the query parameter `keep_headers`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct KeptHeaders(Vec<HeaderName>);

impl KeptHeaders {
    /// Parses a comma-separated list of header names, ignoring case.
    ///
    /// # Errors
    /// 400 `malformed-parameter`; 422 `validation-failed` for headers that contain credentials.
    pub(crate) fn parse(names: Option<&str>) -> Result<Self, ApiError> {
        let malformed =
            || ApiError::malformed_parameter("keep_headers", "must be a comma-separated list of 1 to 64 header names");
        let mut kept = Vec::new();
        for name in names.into_iter().flat_map(|names| names.split(',')) {
            let name = HeaderName::from_bytes(name.trim().as_bytes()).map_err(|_| malformed())?;
            if [AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION].contains(&name) {
                let detail = format!(
                    "the HTTP header '{name}' cannot be stored in records: it contains credentials, which every \
                     reader of the topic would see"
                );
                return Err(ApiError::invalid("?keep_headers", "credentials", detail));
            }
            if kept.len() == NAMES_MAX {
                return Err(malformed());
            }
            kept.push(name);
        }
        Ok(Self(kept))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the selected HTTP headers as record headers, with lower-case names. Missing headers are skipped.
    pub(crate) fn of<'h>(&self, headers: &'h HeaderMap) -> impl Iterator<Item = Header<'h>> {
        let is_kept = |(name, _): &(&HeaderName, _)| self.0.contains(name);
        headers
            .iter()
            .filter(is_kept)
            .map(|(name, value)| Header { name: name.as_str(), value: Some(value.as_bytes()) })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use tidegate_types::ErrorCode;

    use super::*;

    /// Named headers are stored with their exact bytes, and a header that was sent several times is stored as many
    /// times.
    #[test]
    fn named_headers_are_kept() {
        let mut headers = HeaderMap::new();
        for (name, value) in
            [("x-event", &b"push"[..]), ("x-other", b"no"), ("x-signature", b"sha256=\xff,\"a\""), ("x-event", b"")]
        {
            headers.append(name, HeaderValue::from_bytes(value).unwrap());
        }
        let kept = KeptHeaders::parse(Some("X-Signature, x-event,x-event,x-missing")).unwrap();
        let kept: Vec<_> = kept.of(&headers).map(|header| (header.name, header.value.unwrap())).collect();
        assert_eq!(kept, [("x-event", &b"push"[..]), ("x-event", b""), ("x-signature", b"sha256=\xff,\"a\"")]);
        assert_eq!(KeptHeaders::parse(None).unwrap().of(&headers).count(), 0);
    }

    /// `keep_headers` rejects credential headers, in upper or lower case, and malformed lists.
    #[test]
    fn other_names_are_refused() {
        for name in ["Authorization", "x-event,COOKIE", "proxy-authorization"] {
            assert_eq!(KeptHeaders::parse(Some(name)).unwrap_err().code(), ErrorCode::ValidationFailed, "{name}");
        }
        for names in ["", "a,", "a b", "a;b", "é", &["a"; 65].join(",")] {
            assert_eq!(KeptHeaders::parse(Some(names)).unwrap_err().code(), ErrorCode::MalformedParameter, "{names}");
        }
    }
}
