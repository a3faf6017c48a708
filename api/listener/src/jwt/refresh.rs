//! Keeps an issuer's keys current. One task fetches them at startup, at regular intervals, and when a token is signed
//! with an unknown key.

use std::sync::Arc;
use std::time::Duration;

use tidegate_cluster::{Limit, LimitKind};
use tidegate_model::tasks::spawn;
use tidegate_types::Clock;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::config::IssuerConfig;
use super::fetch::Fetcher;
use super::keys::KeySet;
use super::token::JwtError;

/// A JWT with an unknown signing key triggers a download of the issuer's public keys. This is the minimum time between
/// two such downloads. A failed download is retried after at most this time.
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// Maximum number of requests that can wait for one download of an issuer's public keys.
const WAITING_MAX: usize = 1024;

#[derive(Debug, Default)]
struct State {
    /// The issuer's public keys from the last successful download. The `Arc` is replaced only when a download returns
    /// different keys, so comparing pointers shows whether the keys have changed.
    keys: Arc<KeySet>,
    /// The outcome of the last download of the issuer's public keys; `None` before the first one ends.
    outcome: Option<Result<(), String>>,
    /// Whether any request is waiting for the issuer's public keys to be fetched again.
    is_wanted: bool,
    /// Until this time on the monotonic clock, a JWT with an unknown signing key triggers no download of the issuer's
    /// keys.
    paused_until: Duration,
}

impl State {
    /// Requests a new download of the issuer's public keys, and returns whether the download task must be woken. Does
    /// nothing if the current keys are already newer than `seen`, or while downloads are rate-limited (`paused_until`).
    fn want(&mut self, seen: &Arc<KeySet>, now: Duration) -> bool {
        let is_due = !self.is_wanted && now >= self.paused_until && Arc::ptr_eq(seen, &self.keys);
        self.is_wanted |= is_due;
        is_due
    }

    /// Stores the result of a key fetch. `was_wanted` says whether requests were already waiting when the fetch
    /// started.
    fn record(&mut self, fetched: Result<KeySet, String>, was_wanted: bool, now: Duration) {
        // A regular fetch that began before the request may have missed the new key. Then the request waits for the
        // next one.
        if was_wanted || fetched.is_err() || self.outcome.is_none() {
            self.is_wanted = false;
        }
        if was_wanted {
            self.paused_until = now + PAUSE;
        }
        self.outcome = Some(fetched.map(|keys| {
            if !keys.is_same(&self.keys) {
                self.keys = Arc::new(keys);
            }
        }));
    }
}

/// An issuer's keys, and the task that fetches them.
#[derive(Debug)]
pub(super) struct Refresher {
    state: watch::Sender<State>,
    waiting: Limit,
    clock: Arc<dyn Clock>,
    task: JoinHandle<()>,
}

impl Refresher {
    pub(super) fn start(config: &IssuerConfig, fetcher: Fetcher, clock: Arc<dyn Clock>) -> Self {
        let state = watch::Sender::new(State::default());
        let task = spawn(run(config.name.clone(), config.refresh, fetcher, state.clone(), Arc::clone(&clock)));
        Self { state, waiting: Limit::new(LimitKind::KeyWaiters, WAITING_MAX).with_metrics(), clock, task }
    }

    /// The issuer's known public keys; empty before the first successful download.
    pub(super) fn current(&self) -> Arc<KeySet> {
        Arc::clone(&self.state.borrow().keys)
    }

    /// Fetches the issuer's public keys again for a JWT whose signing key is not in `seen`. If a JWT already triggered
    /// a fetch within the last `PAUSE`, this method only returns the last fetch's result.
    ///
    /// # Errors
    /// [`JwtError::Unavailable`] if that fetch failed, or if too many requests are waiting.
    pub(super) async fn refetch(&self, seen: &Arc<KeySet>) -> Result<Arc<KeySet>, JwtError> {
        let _waiting = self.waiting.admit(1).map_err(|_| JwtError::Unavailable)?;
        self.state.send_if_modified(|state| state.want(seen, self.clock.monotonic()));
        let mut changes = self.state.subscribe();
        let state = changes.wait_for(|state| !state.is_wanted).await.map_err(|_| JwtError::Unavailable)?;
        if state.outcome == Some(Ok(())) { Ok(Arc::clone(&state.keys)) } else { Err(JwtError::Unavailable) }
    }
}

impl Drop for Refresher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(issuer: String, interval: Duration, fetcher: Fetcher, state: watch::Sender<State>, clock: Arc<dyn Clock>) {
    let mut changes = state.subscribe();
    let mut was_wanted = false;
    loop {
        let fetched = fetcher.fetch().await;
        let (outcome, delay) = if fetched.is_ok() { ("ok", interval) } else { ("failed", interval.min(PAUSE)) };
        metrics::counter!("tidegate_jwks_fetches_total", "outcome" => outcome).increment(1);
        let (keys, before) = {
            let state = state.borrow();
            (Arc::clone(&state.keys), state.outcome.clone())
        };
        log_change(&issuer, &keys, before.as_ref(), &fetched);
        state.send_modify(|state| state.record(fetched, was_wanted, clock.monotonic()));
        was_wanted = tokio::time::timeout(delay, changes.wait_for(|state| state.is_wanted)).await.is_ok();
    }
}

/// Logs a download of the issuer's public keys if its result differs from the previous one.
fn log_change(issuer: &str, known: &KeySet, before: Option<&Result<(), String>>, fetched: &Result<KeySet, String>) {
    match (before, fetched) {
        (Some(Ok(())), Ok(keys)) if keys.is_same(known) => {}
        (Some(Err(earlier)), Err(reason)) if earlier == reason => {}
        (_, Ok(keys)) if keys.count() == 0 => {
            tracing::warn!(issuer, "the issuer publishes no usable key; its tokens are refused")
        }
        (_, Ok(keys)) => tracing::info!(issuer, keys = keys.count(), "fetched the issuer's keys"),
        (_, Err(reason)) => {
            tracing::warn!(issuer, %reason, known_keys = known.count(), "cannot fetch the issuer's keys")
        }
    }
}
