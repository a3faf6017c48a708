//! The configuration of an issuer, and its rules.

use std::net::IpAddr;
use std::time::Duration;

use jsonwebtoken::{Algorithm, AlgorithmFamily};
use reqwest::Url;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::file::{IssuerFile, bearer_token, key_set};

const PREFIX_BYTES_MAX: usize = 64;

/// An identity provider whose tokens the node accepts: the keys `auth.jwt.<name>.…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The name in configuration keys and log lines.
    pub name: String,
    /// The exact value of `iss`. Without `jwks_uri` it is also the base URL of OpenID discovery.
    pub issuer: String,
    /// The audience claim must contain one of these.
    pub audience: Vec<String>,
    /// The claim with the audience, usually `aud`. Dots lead into nested objects.
    pub audience_claim: String,
    /// A file with the keys. With it, the node does not call the provider.
    pub jwks_file: Option<IssuerFile>,
    /// A file with the bearer token that the provider wants for its keys.
    pub token_file: Option<IssuerFile>,
    /// The URL of the keys; `None` means the one that discovery names.
    pub jwks_uri: Option<String>,
    /// The time between two fetches of the keys.
    pub refresh: Duration,
    /// The authorities of the provider's certificate, in PEM; `None` means those of the system.
    pub authorities: Option<Vec<u8>>,
    /// The allowed values of `alg`, such as `RS256`.
    pub algorithms: Vec<String>,
    /// The claim with the caller's name. Dots lead into nested objects.
    pub principal_claim: String,
    /// The claim with the caller's groups, if groups are used. Dots lead into nested objects.
    pub groups_claim: Option<String>,
    /// The text before the caller's name and before each group.
    pub prefix: String,
    /// The tolerance for `exp` and `nbf`.
    pub clock_skew: Duration,
    /// The id of the console as a public client of the provider; `None` if people do not sign in with it.
    pub console_client_id: Option<String>,
    /// The scopes that the console asks for, separated by spaces.
    pub console_scope: String,
}

impl IssuerConfig {
    /// Checks the issuers of a node, without the network.
    ///
    /// # Errors
    /// The first problem, as a sentence that begins with the configuration key.
    pub fn check(configs: &[Self]) -> Result<(), String> {
        for (at, config) in configs.iter().enumerate() {
            config.check_keys().map_err(|problem| format!("auth.jwt.{}.{problem}", config.name))?;
            if let Some(other) = configs[..at].iter().find(|other| other.issuer == config.issuer) {
                return Err(format!(
                    "auth.jwt.{}.issuer: auth.jwt.{}.issuer has the same value",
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
                "principal.prefix: a prefix has at most {PREFIX_BYTES_MAX} bytes and no control characters"
            ));
        }
        if self.console_client_id.is_some() {
            safe_url(&self.issuer).map_err(|problem| format!("issuer: {problem}"))?;
        }
        self.check_source()
    }

    /// The origin that the console calls to sign in with this provider, if it does.
    pub fn console_origin(&self) -> Option<String> {
        self.console_client_id.as_ref()?;
        Some(safe_url(&self.issuer).ok()?.origin().ascii_serialization())
    }

    /// Checks where the keys come from.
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

    /// The URL of the keys if it is given, otherwise the URL of the discovery document.
    pub(super) fn first_url(&self) -> Result<Url, String> {
        if let Some(uri) = &self.jwks_uri {
            if uri.starts_with("file:") {
                return Err("jwks.uri: the URL must begin with https://; jwks.file names a file of keys".to_owned());
            }
            return safe_url(uri).map_err(|problem| format!("jwks.uri: {problem}"));
        }
        let mut url = safe_url(&self.issuer).map_err(|problem| format!("issuer: {problem}"))?;
        url.set_path(&format!("{}/.well-known/openid-configuration", url.path().trim_end_matches('/')));
        Ok(url)
    }

    /// The given authorities; `None` means those of the system.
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

/// Parses a URL whose answers nobody on the network can change.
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
