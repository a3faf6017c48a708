//! Headers that a client sends with each request, such as a token for a proxy.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};

use crate::error::Error;

/// Headers that callers may not set, because the client or the HTTP layer sets them for each request.
const RESERVED: [&str; 15] = [
    "accept",
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "idempotency-key",
    "producer-epoch",
    "producer-id",
    "producer-seq",
    "range",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Headers of all requests. The debug output does not contain their values.
#[derive(Debug, Clone, Default)]
pub struct RequestHeaders(HeaderMap);

impl RequestHeaders {
    /// Sets a header, and replaces one of the same name.
    ///
    /// # Errors
    /// [`Error::Input`] for an invalid name or value, and for headers that the client sets itself. The error message
    /// never contains the value.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        let refuse = |reason: &str| Error::Input(format!("the header '{}' {reason}", name.escape_debug()));
        let parsed = HeaderName::from_bytes(name.as_bytes()).map_err(|_| refuse("has an invalid name"))?;
        if RESERVED.contains(&parsed.as_str()) {
            return Err(refuse("cannot be set for all requests, because the client sets it itself"));
        }
        let mut value = HeaderValue::from_bytes(value.trim().as_bytes())
            .map_err(|_| refuse("has a value with control characters"))?;
        value.set_sensitive(true);
        self.0.insert(parsed, value);
        Ok(())
    }

    /// Sets the header `Authorization` to `Bearer` and a token.
    ///
    /// # Errors
    /// [`Error::Input`] if the token is empty or has characters other than visible ASCII. The error message never
    /// contains the token.
    pub fn set_token(&mut self, token: &str) -> Result<(), Error> {
        self.0.insert(AUTHORIZATION, bearer(token)?);
        Ok(())
    }

    pub(crate) const fn map(&self) -> &HeaderMap {
        &self.0
    }
}

/// The value of `Authorization` for a token.
pub(crate) fn bearer(token: &str) -> Result<HeaderValue, Error> {
    let is_valid = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    let value = HeaderValue::from_str(&format!("Bearer {token}")).ok().filter(|_| is_valid);
    let mut value = value
        .ok_or_else(|| Error::Input("a token must be one or more visible ASCII characters, no spaces".to_owned()))?;
    value.set_sensitive(true);
    Ok(value)
}

/// The value of `Authorization` for a password.
pub(crate) fn basic(user: &str, password: &str) -> Result<String, Error> {
    if user.contains(':') {
        return Err(Error::Input("a user name must not contain ':'".to_owned()));
    }
    Ok(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Headers that would break requests are rejected. No message contains a value.
    #[test]
    fn headers_are_checked() {
        let mut headers = RequestHeaders::default();
        headers.set("X-Api-Key", " secret ").unwrap();
        headers.set("x-api-key", "secret2").unwrap();
        headers.set_token("secret3").unwrap();
        assert_eq!(
            (headers.map()["x-api-key"].as_bytes(), headers.map()["authorization"].as_bytes()),
            (&b"secret2"[..], &b"Bearer secret3"[..])
        );
        assert!(!format!("{headers:?}").contains("secret"));
        for (name, value) in
            [("", "secret"), ("a b", "secret"), ("X", "secret\r\nY: 1"), ("Content-Length", "secret"), ("TE", "secret")]
        {
            let error = headers.set(name, value).unwrap_err();
            assert!(matches!(&error, Error::Input(text) if !text.contains("secret")), "{error}");
        }
        assert!(headers.set_token("").is_err() && headers.set_token("a b").is_err());
    }
}
