//! Parses a record key in a URL. Unlike other path parameters, a key can have any bytes.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tidegate_types::{Key, TopicName};
use utoipa::{IntoParams, ToSchema};

use super::path::read_topic_name;
use crate::error::ApiError;

/// How a key is written in a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum KeyEncoding {
    /// With the URL's percent-encoding only.
    #[default]
    Percent,
    /// As base64url, with or without padding.
    Base64url,
}

impl KeyEncoding {
    /// Decodes a key or a prefix whose percent-encoding has been removed. `pointer` names it in the error.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(crate) fn decode(self, given: &[u8], pointer: &str) -> Result<Vec<u8>, ApiError> {
        if self == Self::Percent {
            return Ok(given.to_vec());
        }
        let unpadded = given.strip_suffix(b"==").or_else(|| given.strip_suffix(b"=")).unwrap_or(given);
        URL_SAFE_NO_PAD.decode(unpadded).map_err(|_| {
            ApiError::invalid(pointer, "base64url", "with key_encoding=base64url, a key or prefix must be base64url")
        })
    }
}

/// The URL path parameters `{topic}` and `{key}`.
#[derive(Debug, Clone, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct KeyPath {
    /// The topic's name.
    #[param(value_type = String, example = "flights")]
    pub(crate) topic: TopicName,
    /// The key, of 1 to 1,024 bytes, as one percent-encoded segment. Use `key_encoding=base64url` for the keys `.` and
    /// `..`, which clients remove from a path, and for keys with a slash if a proxy decodes `%2F`.
    #[param(value_type = String, min_length = 1, example = "N14228")]
    key: Vec<u8>,
}

impl KeyPath {
    /// Reads a path that starts with `/v1/topics/{topic}/keys/{key}`. The router's parameters cannot be used, because
    /// they must decode to UTF-8.
    fn parse(path: &str) -> Result<Self, ApiError> {
        let segment = |index| percent_decode_str(path.split('/').nth(index).unwrap_or_default());
        Ok(Self { topic: read_topic_name(&segment(3).decode_utf8_lossy())?, key: segment(5).collect() })
    }

    /// Decodes and validates the key.
    ///
    /// # Errors
    /// 422 `validation-failed`.
    pub(crate) fn key(&self, encoding: Option<KeyEncoding>) -> Result<Key, ApiError> {
        let bytes = encoding.unwrap_or_default().decode(&self.key, "/key")?;
        Key::new(&bytes).map_err(|error| ApiError::invalid("/key", "invalid-key", error.to_string()))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for KeyPath {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, ApiError> {
        Self::parse(parts.uri.path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key is decoded exactly once, and `+` is not a space.
    #[test]
    fn keys_are_decoded_once() {
        let base64url = Some(KeyEncoding::Base64url);
        for (rest, encoding, expected) in [
            ("a%2Fb/records", None, Some(&b"a/b"[..])),
            ("%252F+%ff%00", None, Some(&b"%2F+\xff\0"[..])),
            ("Li4", base64url, Some(&b".."[..])),
            ("_w%3D%3D", base64url, Some(&b"\xff"[..])),
            ("a+b", base64url, None),
            ("/records", None, None),
        ] {
            let path = KeyPath::parse(&format!("/v1/topics/%74/keys/{rest}")).unwrap();
            let key = path.key(encoding).ok();
            assert_eq!((path.topic.as_str(), key.as_ref().map(Key::as_bytes)), ("t", expected), "{rest}");
        }
    }
}
