//! Defines and validates the configuration of a JWT issuer.

use std::net::IpAddr;
use std::time::Duration;

use jsonwebtoken::{Algorithm, AlgorithmFamily};
use reqwest::Url;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::file::{IssuerFile, bearer_token, key_set};
use super::scope::ScopeTemplate;

const PREFIX_BYTES_MAX: usize = 64;

/// An identity provider whose tokens the node accepts, configured by `auth.jwt.<name>.…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The issuer's name in configuration keys and log lines.
    pub name: String,
    /// The exact value of `iss`. If `jwks_uri` is not set, this value is also the base URL of OpenID discovery.
    pub issuer: String,
    /// The accepted audiences. A token's audience claim must contain at least one of them.
    pub audience: Vec<String>,
    /// The claim with the audience, usually `aud`. Dots select nested fields.
    pub audience_claim: String,
    /// A file with the issuer's public keys (a JWKS). If it is set, the node does not contact the provider.
    pub jwks_file: Option<IssuerFile>,
    /// A file that contains the bearer token with which the keys are fetched.
    pub token_file: Option<IssuerFile>,
    /// The URL of the issuer's public keys; `None` finds the URL by OpenID discovery.
    pub jwks_uri: Option<String>,
    /// The interval at which the issuer's public keys are fetched again.
    pub refresh: Duration,
    /// The CA certificates for the provider's TLS certificate, in PEM; `None` uses the system's trust store.
    pub authorities: Option<Vec<u8>>,
    /// The allowed values of `alg`, such as `RS256`.
    pub algorithms: Vec<String>,
    /// The claim with the caller's name. Dots select nested fields.
    pub principal_claim: String,
    /// The claim with the caller's groups, if groups are used. Dots select nested fields.
    pub groups_claim: Option<String>,
    /// The prefix added to the caller's name and to each group name.
    pub prefix: String,
    /// Restricts each caller to the record keys that its claims name; `None` for no restriction.
    pub scope: Option<ScopeTemplate>,
    /// The clock skew tolerated when checking a token's `exp` and `nbf` claims.
    pub clock_skew: Duration,
    /// The web console's public OAuth client id at this provider; `None` if the console does not use this provider for
    /// sign-in.
    pub console_client_id: Option<String>,
    /// The OAuth scopes that the web console requests at sign-in, separated by spaces.
    pub console_scope: String,
}

impl IssuerConfig {
    /// Validates the issuers' configurations without contacting the providers.
    ///
    /// # Errors
    /// The first problem, as a sentence that begins with the configuration key.
    pub fn check(configs: &[Self]) -> Result<(), String> {
        for (at, config) in configs.iter().enumerate() {
            config.check_keys().map_err(|problem| format!("auth.jwt.{}.{problem}", config.name))?;
            if let Some(other) = configs[..at].iter().find(|other| other.issuer == config.issuer) {
                return Err(format!(
                    "auth.jwt.{}.issuer: auth.jwt.{}.issuer has the same value; each provider needs its own issuer",
                    config.name, other.name
                ));
            }
        }
        Ok(())
    }

    fn check_keys(&self) -> Result<(), String> {
        let required = [
            ("issuer", self.issuer.is_empty()),
            ("audience", self.audience.is_empty()),
            ("audience.claim", self.audience_claim.is_empty()),
            ("algorithms", self.algorithms.is_empty()),
            ("principal.claim", self.principal_claim.is_empty()),
        ];
        if let Some((key, _)) = required.iter().find(|(_, is_missing)| *is_missing) {
            return Err(format!("{key}: this key needs a value"));
        }
        let is_asymmetric =
            |name: &str| name.parse().is_ok_and(|algorithm: Algorithm| algorithm.family() != AlgorithmFamily::Hmac);
        if let Some(name) = self.algorithms.iter().find(|name| !is_asymmetric(name)) {
            return Err(format!(
                "algorithms: '{name}' is not one of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA"
            ));
        }
        if self.prefix.len() > PREFIX_BYTES_MAX || self.prefix.contains(char::is_control) {
            return Err(format!(
                "principal.prefix: a prefix can have at most {PREFIX_BYTES_MAX} bytes and no control characters"
            ));
        }
        if self.console_client_id.is_some() {
            safe_url(&self.issuer).map_err(|problem| format!("issuer: {problem}"))?;
        }
        self.check_source()
    }

    /// The origin that the console contacts to sign in with this provider; `None` if the console does not use this
    /// provider.
    pub fn console_origin(&self) -> Option<String> {
        self.console_client_id.as_ref()?;
        Some(safe_url(&self.issuer).ok()?.origin().ascii_serialization())
    }

    /// Validates the settings that say where the issuer's public keys are loaded from.
    fn check_source(&self) -> Result<(), String> {
        if let Some(file) = &self.jwks_file {
            if self.jwks_uri.is_some() || self.token_file.is_some() || self.authorities.is_some() {
                return Err(
                    "jwks.file: with a file of keys, jwks.uri, jwks.token.file and ca.file cannot be set".to_owned()
                );
            }
            return file.parse_now(key_set).map(drop).map_err(|problem| format!("jwks.file: {problem}"));
        }

        if let Some(file) = &self.token_file {
            file.parse_now(bearer_token).map_err(|problem| format!("jwks.token.file: {problem}"))?;
        }
        self.first_url()?;
        self.roots().map(drop)
    }

    pub(super) fn allows(&self, algorithm: Algorithm) -> bool {
        self.algorithms.iter().any(|name| name.parse().is_ok_and(|allowed: Algorithm| allowed == algorithm))
    }

    /// The first URL to request for the issuer's public keys: `jwks_uri` if it is set, or else the OpenID discovery
    /// document.
    pub(super) fn first_url(&self) -> Result<Url, String> {
        if let Some(uri) = &self.jwks_uri {
            if uri.starts_with("file:") {
                return Err(
                    "jwks.uri: the URL must begin with https://; for a local file of keys, set jwks.file".to_owned()
                );
            }
            return safe_url(uri).map_err(|problem| format!("jwks.uri: {problem}"));
        }
        let mut url = safe_url(&self.issuer).map_err(|problem| format!("issuer: {problem}"))?;
        url.set_path(&format!("{}/.well-known/openid-configuration", url.path().trim_end_matches('/')));
        Ok(url)
    }

    /// The configured CA certificates; `None` uses the system's trust store.
    pub(super) fn roots(&self) -> Result<Option<RootCertStore>, String> {
        let Some(pem) = &self.authorities else { return Ok(None) };
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(pem) {
            roots
                .add(certificate.map_err(|error| format!("ca.file: {error}"))?)
                .map_err(|error| format!("ca.file: {error}"))?;
        }
        if roots.is_empty() {
            return Err("ca.file: the file has no certificate in PEM format".to_owned());
        }
        Ok(Some(roots))
    }
}

/// Parses a URL, and rejects it unless it uses HTTPS, or HTTP to a loopback address. This ensures that nobody on the
/// network can tamper with the server's responses.
pub(super) fn safe_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("this is not a URL: {error}"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err("the URL must not contain a name or a password".to_owned());
    }
    if url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url)) {
        return Ok(url);
    }
    Err("the URL must begin with https://; http:// is allowed only on loopback".to_owned())
}

pub(super) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
