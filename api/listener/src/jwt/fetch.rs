//! Fetches an issuer's keys: from a file, from a given URL, or by OpenID Connect Discovery.

use std::error::Error;
use std::time::Duration;

use reqwest::header::ACCEPT;
use reqwest::redirect::{Attempt, Policy};
use reqwest::{StatusCode, Url};
use serde_json::Value;
use tokio::time::timeout;

use super::config::{IssuerConfig, is_loopback, safe_url};
use super::file::{IssuerFile, bearer_token, key_set};
use super::keys::KeySet;
use crate::tls::{outgoing, with_causes};

/// The total timeout for discovery and fetching the JWKS.
const TIMEOUT: Duration = Duration::from_secs(5);
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 3;

/// The source of an issuer's keys.
#[derive(Debug)]
pub(super) enum Fetcher {
    File(IssuerFile),
    Provider(Provider),
}

impl Fetcher {
    pub(super) fn new(config: &IssuerConfig) -> Result<Self, String> {
        match &config.jwks_file {
            Some(file) => Ok(Self::File(file.clone())),
            None => Provider::new(config).map(Self::Provider),
        }
    }

    /// Loads the issuer's current public keys from its file or provider.
    ///
    /// # Errors
    /// Returns a message to log.
    pub(super) async fn fetch(&self) -> Result<KeySet, String> {
        match self {
            Self::File(file) => timeout(TIMEOUT, file.parse(key_set))
                .await
                .map_err(|_| format!("jwks.file was not read within {TIMEOUT:?}"))?,
            Self::Provider(provider) => timeout(TIMEOUT, provider.fetch())
                .await
                .map_err(|_| format!("the provider did not respond within {TIMEOUT:?}"))?,
        }
    }
}

/// A provider that publishes its keys over HTTP.
#[derive(Debug)]
pub(super) struct Provider {
    token_file: Option<IssuerFile>,
    http: reqwest::Client,
    url: Url,
    /// The issuer name to expect in the OpenID discovery document at `url`. `None` if `url` points directly to the
    /// keys.
    discovered_issuer: Option<String>,
}

impl Provider {
    fn new(config: &IssuerConfig) -> Result<Self, String> {
        let refuse = |error: &dyn Error| {
            format!("auth.jwt.{}.ca.file: TLS cannot be set up: {}", config.name, with_causes(error))
        };
        let url = config.first_url()?;
        let is_https = url.scheme() == "https";
        let tls = outgoing(config.roots()?, is_https).map_err(|error| refuse(&error))?;
        let follow = |attempt: Attempt<'_>| {
            if attempt.url().scheme() == "https" && attempt.previous().len() <= REDIRECTS_MAX {
                attempt.follow()
            } else {
                attempt.stop()
            }
        };
        let mut http = reqwest::Client::builder()
            .http1_only()
            .https_only(is_https)
            .redirect(if config.token_file.is_some() { Policy::none() } else { Policy::custom(follow) })
            .tls_backend_preconfigured(tls)
            // Fetches are rare, and a firewall may have forgotten an idle connection.
            .pool_max_idle_per_host(0)
            .user_agent(concat!("tidegate/", env!("CARGO_PKG_VERSION")));
        if is_loopback(&url) {
            http = http.no_proxy();
        }
        let discovered_issuer = config.jwks_uri.is_none().then(|| config.issuer.clone());
        Ok(Self {
            token_file: config.token_file.clone(),
            http: http.build().map_err(|error| refuse(&error))?,
            url,
            discovered_issuer,
        })
    }

    async fn fetch(&self) -> Result<KeySet, String> {
        let first = self.get(&self.url).await?;
        match &self.discovered_issuer {
            Some(issuer) => KeySet::parse(&self.get(&jwks_uri(&first, issuer)?).await?),
            None => KeySet::parse(&first),
        }
    }

    async fn get(&self, url: &Url) -> Result<Value, String> {
        let refuse = |error: reqwest::Error| format!("{url}: {}", with_causes(&error.without_url()));
        let mut request = self.http.get(url.clone()).header(ACCEPT, "application/json, application/jwk-set+json");
        // Discovery can name another party's server, which must not get the token.
        let is_configured = url.origin() == self.url.origin();
        if let Some(file) = self.token_file.as_ref().filter(|_| is_configured) {
            request = request.bearer_auth(file.parse(bearer_token).await?);
        }

        let mut response = request.send().await.map_err(refuse)?;
        let status = response.status();
        if !status.is_success() {
            let advice = match &self.token_file {
                _ if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => "",
                None => "; if the provider requires a token, set jwks.token.file",
                Some(_) if is_configured => "; the provider refuses the token of jwks.token.file",
                Some(_) => "; this server gets the token of jwks.token.file only if jwks.uri names it",
            };
            return Err(format!("{url}: the request failed, the status is {status}{advice}"));
        }

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(refuse)? {
            if body.len() + chunk.len() > DOCUMENT_BYTES_MAX {
                return Err(format!("{url}: the response is longer than {DOCUMENT_BYTES_MAX} bytes"));
            }
            body.extend_from_slice(&chunk);
        }
        serde_json::from_slice(&body).map_err(|error| format!("{url}: the response is not JSON: {error}"))
    }
}

/// Extracts the URL of the issuer's public keys from an OpenID discovery document. Fails if the document names an
/// issuer other than `issuer`.
pub(super) fn jwks_uri(document: &Value, issuer: &str) -> Result<Url, String> {
    if document["issuer"] != issuer {
        return Err(format!(
            "the identity provider's discovery document names the issuer {:.200}, not \"{issuer}\", which is the \
             configured issuer",
            document["issuer"].to_string()
        ));
    }
    let uri = document["jwks_uri"]
        .as_str()
        .filter(|uri| uri.len() <= 2048)
        .ok_or("the discovery document has no jwks_uri")?;
    safe_url(uri).map_err(|problem| format!("jwks_uri of the discovery document: {problem}"))
}
