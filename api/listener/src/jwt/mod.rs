//! JSON Web Tokens of identity providers (RFC 7519). A token is verified with the keys that its issuer publishes.
//!
//! ```text
//!   cache ─ miss ─> token: shape ─> issuer by `iss` ─> algorithm ─> claims ─> signature ─> time
//!                                                                                └─ unknown key: fetch, try again
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`config`] | what is configured for an issuer |
//! | [`token`] | the parts of a token, and the errors |
//! | [`claims`] | audience, time, principal and groups |
//! | [`scope`] | the record keys that the claims allow |
//! | [`keys`] | a JWKS, and which of its keys may have signed a token |
//! | [`cache`] | tokens whose signature was checked |
//! | [`fetch`] | discovery and the JWKS over HTTP |
//! | [`mod@file`] | the JWKS in a file, and the token for fetching it |
//! | [`refresh`] | when the keys are fetched |

mod cache;
mod claims;
mod config;
mod fetch;
mod file;
mod keys;
mod refresh;
mod scope;
mod token;

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tidegate_cluster::{Limit, LimitKind, Permits};
use tidegate_types::Clock;
use tokio::time::Instant;

use cache::{Cache, Entry};
use claims::Claims;
pub use claims::Verified;
pub use config::IssuerConfig;
use fetch::Fetcher;
pub use file::IssuerFile;
use keys::{Digest, KeySet};
use refresh::Refresher;
pub use scope::ScopeTemplate;
use tidegate_model::tasks::run_blocking;
pub use token::JwtError;
use token::Signed;

/// Maximum number of requests that can wait for a signature check.
const QUEUED_CHECKS_MAX: usize = 1024;
/// How long a token waits for the check of its signature.
const CHECK_WAIT: Duration = Duration::from_secs(30);

/// The issuers whose tokens a node accepts.
#[derive(Debug)]
pub struct Issuers {
    issuers: Vec<Issuer>,
    clock: Arc<dyn Clock>,
    cache: Mutex<Cache>,
    queued_checks: Limit,
    /// Limits concurrent signature checks to half of the cores, so that a flood of bad tokens leaves the other half to
    /// authenticated callers.
    running_checks: Limit,
}

#[derive(Debug)]
struct Issuer {
    config: IssuerConfig,
    keys: Refresher,
}

impl Issuers {
    /// Starts one task for each issuer, which fetches the issuer's keys until `self` is dropped. Succeeds even if no
    /// provider is reachable.
    ///
    /// # Errors
    /// [`IssuerConfig::check`] fails, or TLS cannot be set up. The message begins with the configuration key.
    ///
    /// # Panics
    /// If there are issuers, and the caller is outside of a Tokio runtime.
    pub fn new(configs: Vec<IssuerConfig>, clock: Arc<dyn Clock>) -> Result<Self, String> {
        IssuerConfig::check(&configs)?;
        let start = |config: IssuerConfig| {
            let keys = Refresher::start(&config, Fetcher::new(&config)?, Arc::clone(&clock));
            Ok(Issuer { config, keys })
        };
        let issuers = configs.into_iter().map(start).collect::<Result<_, String>>()?;
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let queued_checks = Limit::new(LimitKind::QueuedSignatureChecks, QUEUED_CHECKS_MAX).with_metrics();
        let running_checks = Limit::new(LimitKind::SignatureChecks, cores.div_ceil(2)).with_metrics();
        Ok(Self { issuers, clock, cache: Mutex::default(), queued_checks, running_checks })
    }

    /// The configuration of each issuer.
    pub fn configs(&self) -> impl Iterator<Item = &IssuerConfig> {
        self.issuers.iter().map(|issuer| &issuer.config)
    }

    /// Verifies a JWT. If its signing key is unknown, this waits up to 10 s for the provider's keys to be downloaded
    /// again.
    ///
    /// # Errors
    /// [`JwtError`].
    pub async fn verify(&self, token: &str) -> Result<Verified, JwtError> {
        let digest = keys::digest(token.as_bytes());
        let cached =
            self.cache().get(&digest).filter(|entry| self.issuers[entry.issuer].keys.current().contains(&entry.key));
        let entry = match cached {
            Some(entry) => entry,
            None => {
                // The future is large, and most requests do not need it.
                let entry = Arc::new(Box::pin(self.check(token)).await?);
                self.cache().insert(digest, Arc::clone(&entry));
                entry
            }
        };
        entry.claims.at(self.clock.wall())
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock()
    }

    /// Verifies a token's format, claims and signature, but not its validity period. The cheap checks come first.
    async fn check(&self, token: &str) -> Result<Entry, JwtError> {
        let (signed, payload) = token::parse(token)?;
        let index = self.issuers.iter().position(|issuer| payload["iss"] == issuer.config.issuer.as_str());
        let index = index.ok_or(JwtError::Invalid("the node does not know the token's issuer (iss)"))?;
        let issuer = &self.issuers[index];
        if !issuer.config.allows(signed.algorithm) {
            return Err(token::ALGORITHM_NOT_ALLOWED);
        }
        let claims = Claims::of(&payload, &issuer.config)?;
        drop(payload);
        Ok(Entry { issuer: index, key: self.signer(issuer, &Arc::new(signed)).await?, claims })
    }

    /// Finds the key that signed a token, and refetches the issuer's keys if the signing key is unknown.
    async fn signer(&self, issuer: &Issuer, signed: &Arc<Signed>) -> Result<Digest, JwtError> {
        let known = issuer.keys.current();
        if let Some(key) = self.signer_among(&known, signed).await? {
            return Ok(key);
        }
        let fetched = issuer.keys.refetch(&known).await?;
        let key = if Arc::ptr_eq(&known, &fetched) { None } else { self.signer_among(&fetched, signed).await? };
        key.ok_or(JwtError::Invalid("the issuer does not publish the token's key"))
    }

    /// Finds which of `keys` signed the token. Runs on another thread, so that the async runtime is not blocked.
    async fn signer_among(&self, keys: &Arc<KeySet>, signed: &Arc<Signed>) -> Result<Option<Digest>, JwtError> {
        if keys.candidates(signed).next().is_none() {
            return Ok(None);
        }
        let mut running = Permits::from(vec![self.queued_checks.admit(1).map_err(|_| JwtError::Unavailable)?]);
        running.wait(&self.running_checks, 1, Instant::now() + CHECK_WAIT).await.map_err(|_| JwtError::Unavailable)?;

        let keys = Arc::clone(keys);
        let signed = Arc::clone(signed);
        metrics::counter!("tidegate_jwt_signature_checks_total").increment(1);
        let check = move || {
            // The check goes on if the request is dropped, so it owns the permit.
            let _running = running;
            keys.signer(&signed)
        };
        run_blocking(check).await.unwrap_or(Err(JwtError::Unavailable))
    }
}

#[cfg(test)]
mod tests;
