//! Obtains tokens from an identity provider with the OAuth 2.0 client credentials grant (RFC 6749, section 4.4).

use std::sync::Arc;
use std::time::Duration;

use percent_encoding::utf8_percent_encode;
use reqwest::Url;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use serde_json::Value;

use super::secret::Secret;
use super::token_source::{Token, TokenSource};
use crate::error::{Error, Problem};
use crate::transport::address::{ESCAPED, is_encrypted, is_loopback};
use crate::transport::tls;
use crate::transport::{causes, http_builder};

/// The maximum size of the identity provider's response.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A client that is registered with an identity provider.
#[derive(Debug, Clone)]
pub struct OAuthClient {
    token_url: String,
    id: String,
    secret: Secret,
    parameters: Vec<(String, String)>,
    certificates: tls::Certificates,
}

impl OAuthClient {
    /// Returns a client for the provider's token endpoint. The client sends its id and secret as
    /// `Authorization: Basic`.
    pub fn new(token_url: &str, id: &str, secret: impl Into<Secret>) -> Self {
        let parameters = vec![("grant_type".to_owned(), "client_credentials".to_owned())];
        Self {
            token_url: token_url.to_owned(),
            id: id.to_owned(),
            secret: secret.into(),
            parameters,
            certificates: Default::default(),
        }
    }

    /// Adds a parameter of the token request, such as `scope`, `audience` or `resource`.
    #[must_use]
    pub fn parameter(mut self, name: &str, value: &str) -> Self {
        self.parameters.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the certificate authorities that the provider is checked against, in PEM format, instead of the system's.
    #[must_use]
    pub fn authorities(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.certificates.authorities = Some(pem.into());
        self
    }

    /// Returns a token source for this OAuth client. No request is sent yet. If the provider later rejects a token
    /// request, the problem code is `token-refused`.
    ///
    /// # Errors
    /// [`Error::Input`] if the token URL is neither `https://` nor `http://` with a loopback host, if it contains a
    /// user name, or if the CA certificates are invalid.
    pub fn source(self) -> Result<TokenSource, Error> {
        let is_safe = |url: &Url| {
            (is_encrypted(url) || url.scheme() == "http" && is_loopback(url)) && !url.authority().contains('@')
        };
        let wrong = || {
            Error::Input(
                "a token URL must begin with https:// (or http:// on this machine) and have no user name".to_owned(),
            )
        };
        let url = Url::parse(&self.token_url).ok().filter(is_safe).ok_or_else(wrong)?;
        let http = http_builder(std::slice::from_ref(&url), &self.certificates)?
            .build()
            .map_err(|error| Error::Input(causes(&error)))?;
        let shared = Arc::new((self, http, url));
        Ok(TokenSource::new(move || {
            let shared = Arc::clone(&shared);
            async move {
                let (client, http, url) = &*shared;
                client.fetch(http, url).await
            }
        }))
    }

    async fn fetch(&self, http: &reqwest::Client, url: &Url) -> Result<Token, Error> {
        let escape = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let form: Vec<_> =
            self.parameters.iter().map(|(name, value)| format!("{}={}", escape(name), escape(value))).collect();
        let request = http.post(url.clone()).basic_auth(escape(&self.id), Some(escape(self.secret.expose())));
        let request =
            request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").header(ACCEPT, "application/json");
        let failed = |error: reqwest::Error| {
            let address = url.origin().ascii_serialization();
            tls::explain(&address, &error)
                .unwrap_or_else(|| Error::Connect { addresses: address, reason: causes(&error.without_url()) })
        };
        let mut response = request.body(form.join("&")).send().await.map_err(failed)?;
        let mut body = Vec::new();
        while body.len() <= RESPONSE_BYTES_MAX
            && let Some(part) = response.chunk().await.map_err(failed)?
        {
            body.extend_from_slice(&part);
        }
        parse(response.status().as_u16(), &body)
    }
}

/// Parses the provider's response. Only the code of an error is kept, because other fields could echo a secret.
fn parse(status: u16, body: &[u8]) -> Result<Token, Error> {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    if let (200, Some(token)) = (status, response["access_token"].as_str()) {
        // Some providers send the number as a string.
        let seconds = response["expires_in"].as_u64().or_else(|| response["expires_in"].as_str()?.parse().ok());
        return Ok(Token { secret: token.into(), expires_in: seconds.map(Duration::from_secs) });
    }
    let code = response["error"]
        .as_str()
        .filter(|code| code.len() <= 64 && code.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'));
    let detail = format!("the identity provider returned status {status} and {}", code.unwrap_or("no token"));
    let problem = Problem::local("token-refused", "No token from the identity provider", detail);
    Err(Error::Problem(Box::new(Problem { retryable: matches!(status, 408 | 429 | 500..), ..problem })))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lifetime is optional. Only a provider's own failures are transient.
    #[test]
    fn responses() {
        for (lifetime, seconds) in
            [("", None), (r#","expires_in":300"#, Some(300)), (r#","expires_in":"300""#, Some(300))]
        {
            let token = parse(200, format!(r#"{{"access_token":"abc"{lifetime}}}"#).as_bytes()).unwrap();
            assert_eq!((token.secret.expose(), token.expires_in), ("abc", seconds.map(Duration::from_secs)));
        }
        for (status, body, words, is_temporary) in [
            (401, r#"{"error":"invalid_client","error_description":"SECRET"}"#, "401 and invalid_client", false),
            (400, r#"{"error":"SECRET"}"#, "400 and no token", false),
            (200, "<html>SECRET", "200 and no token", false),
            (503, "[]", "503", true),
        ] {
            let error = parse(status, body.as_bytes()).unwrap_err();
            assert!(error.to_string().contains(words) && !format!("{error:?}").contains("SECRET"), "{error}");
            assert_eq!(error.is_transient(), is_temporary, "{error}");
        }
    }

    /// The secret does not leave the machine without TLS, and no output shows it.
    #[test]
    fn urls() {
        for url in ["http://example.org/token", "ftp://localhost/token", "https://me:SECRET@example.org", "token"] {
            let client = OAuthClient::new(url, "id", "SECRET");
            assert!(!client.source().unwrap_err().to_string().contains("SECRET"), "{url}");
        }
        let client = OAuthClient::new("http://127.0.0.1:1/token", "id", "SECRET");
        assert!(!format!("{client:?}").contains("SECRET") && client.source().is_ok());
    }
}
