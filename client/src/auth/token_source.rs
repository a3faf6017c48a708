//! Caches the client's bearer token and refreshes it automatically.
//!
//! | age of the token | what a request does |
//! |---|---|
//! | less than 2/3 of its lifetime | uses the token |
//! | up to 9/10 of its lifetime | uses the token while a refresh runs in the background |
//! | older, or rejected with 401 | waits for a refresh |
//!
//! At most one refresh runs at a time, and all waiting requests share its result.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::HeaderValue;
use tidegate_types::SideEffects;
use tokio::sync::watch;
use tokio::time::Instant;

use super::secret::Secret;
use crate::error::{Error, Problem};
use crate::transport::headers::bearer;

/// How long to wait for a new token before the refresh fails.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a failed token refresh is retried, while the old token is still valid.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Token lifetimes are capped at this value, so that computing a token's expiry time cannot overflow.
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 86_400);

/// A bearer token and its lifetime.
#[derive(Debug, Clone)]
pub struct Token {
    /// The token that follows `Bearer`.
    pub secret: Secret,
    /// The token's remaining lifetime. If `None`, the token is used until a node rejects it.
    pub expires_in: Option<Duration>,
}

/// Obtains and refreshes a client's bearer token: see [`crate::ClientBuilder::token_source`]. Clones share the cached
/// token.
#[derive(Clone)]
pub struct TokenSource(Arc<Shared>);

struct Shared {
    fetch: Box<dyn Fn() -> BoxFuture<'static, Result<Token, Error>> + Send + Sync>,
    state: Mutex<State>,
}

/// A channel on which requests wait for the result of a token refresh.
type Refresh = watch::Receiver<Option<Result<Arc<Issued>, Error>>>;

#[derive(Default)]
struct State {
    token: Option<Arc<Issued>>,
    /// When the token is due for a refresh. A request made from this time on starts the refresh in the background.
    refresh_at: Option<Instant>,
    running: Option<Refresh>,
}

/// A cached bearer token, with its `Authorization` header and the time until which it can be used.
#[derive(Debug)]
pub(crate) struct Issued {
    pub(crate) secret: Secret,
    /// The value of `Authorization`.
    pub(crate) header: HeaderValue,
    usable_until: Option<Instant>,
}

impl std::fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenSource")
    }
}

impl TokenSource {
    /// Returns a source that calls `fetch` whenever it needs a token. `fetch` must finish within 30 s, and must not use
    /// a client that depends on this source.
    ///
    /// If `fetch` fails, the requests that wait for the token fail without side effects. Producers and consumers retry
    /// if the error is transient, such as [`Error::Connect`]. They stop if the error is [`Error::Input`].
    pub fn new<F: Future<Output = Result<Token, Error>> + Send + 'static>(
        fetch: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared { fetch: Box::new(move || fetch().boxed()), state: Mutex::default() }))
    }

    /// Returns the token to use for a request, waiting at most `limit` for a refresh.
    pub(crate) async fn current_within(&self, limit: Duration) -> Result<Arc<Issued>, Error> {
        tokio::time::timeout(limit, self.token_except(None))
            .await
            .unwrap_or_else(|_| Err(without_token(Error::Timeout(limit))))
    }

    /// Returns a token that is newer than `old`. Other requests can keep using `old` in the meantime.
    pub(crate) async fn newer_than(&self, old: &Arc<Issued>) -> Result<Arc<Issued>, Error> {
        self.token_except(Some(old)).await
    }

    /// Drops the cached token after a node has rejected it, so that the next request gets a new one. Does nothing if
    /// the cache already holds a different token.
    pub(crate) fn discard(&self, refused: &Arc<Issued>) {
        self.state().token.take_if(|token| Arc::ptr_eq(token, refused));
    }

    async fn token_except(&self, old: Option<&Arc<Issued>>) -> Result<Arc<Issued>, Error> {
        let mut refresh = {
            let mut state = self.state();
            let now = Instant::now();
            let usable = state.token.clone().filter(|token| token.usable_until.is_none_or(|end| now < end));
            if let Some(token) = usable.filter(|token| old.is_none_or(|old| !Arc::ptr_eq(old, token))) {
                if state.refresh_at.is_some_and(|at| at <= now) {
                    self.start(&mut state);
                }
                return Ok(token);
            }
            self.start(&mut state)
        };
        let result = refresh.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        result.unwrap_or_else(|| {
            Err(Error::Input("cannot get a token: the token source stopped without a result".to_owned()))
        })
    }

    /// Returns the running refresh, or starts one. The refresh has its own task, so it survives a cancelled request.
    fn start(&self, state: &mut State) -> Refresh {
        // The channel is closed if the task has panicked, or if its runtime has ended.
        if let Some(running) = state.running.as_ref().filter(|running| running.has_changed().is_ok()) {
            return running.clone();
        }
        let (sender, receiver) = watch::channel(None);
        let source = self.clone();
        tokio::spawn(async move { sender.send_replace(Some(source.refresh().await)) });
        state.running.insert(receiver).clone()
    }

    async fn refresh(&self) -> Result<Arc<Issued>, Error> {
        // Count the lifetime from before the request, so that the token never expires earlier than the client assumes.
        let start = Instant::now();
        let fetched = tokio::time::timeout(REFRESH_TIMEOUT, (self.0.fetch)())
            .await
            .unwrap_or(Err(Error::Timeout(REFRESH_TIMEOUT)));
        let mut state = self.state();
        state.running = None;
        state.refresh_at = state.refresh_at.map(|at| at.max(Instant::now() + RETRY_AFTER));
        let Token { secret, expires_in } = fetched.map_err(without_token)?;
        let part = |numerator, denominator| {
            expires_in.map(|lifetime| start + lifetime.min(LIFETIME_MAX) * numerator / denominator)
        };
        let token = Arc::new(Issued { header: bearer(secret.expose())?, secret, usable_until: part(9, 10) });
        state.refresh_at = part(2, 3);
        state.token = Some(Arc::clone(&token));
        Ok(token)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

/// Builds the error for a request that was not sent because the token source failed with `error`.
fn without_token(error: Error) -> Error {
    if error.side_effects() == SideEffects::None {
        return error;
    }
    let problem = error.to_problem();
    Error::Problem(Box::new(Problem {
        detail: format!("the client could not get a token: {}", problem.detail),
        retryable: error.is_transient(),
        side_effects: SideEffects::None.as_str().to_owned(),
        ..problem
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures_util::future::join_all;

    use super::*;

    /// Returns a token source that yields `t1`, `t2`, …, and a counter of its refreshes. Refresh number `failing`
    /// fails.
    fn numbered(failing: u32) -> (TokenSource, Arc<AtomicU32>) {
        let calls = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&calls);
        let source = TokenSource::new(move || {
            let number = counter.fetch_add(1, Ordering::SeqCst) + 1;
            let token = Token { secret: format!("t{number}").into(), expires_in: Some(Duration::MAX) };
            async move { if number == failing { Err(Error::Broken("reset".to_owned())) } else { Ok(token) } }
        });
        (source, calls)
    }

    /// Concurrent calls share one refresh, also if it fails. The failure is transient and has no side effects.
    #[tokio::test]
    async fn failures_are_shared() {
        let (source, calls) = numbered(1);
        for result in join_all((0..20).map(|_| source.token_except(None))).await {
            let error = result.unwrap_err();
            assert_eq!((error.is_transient(), error.side_effects()), (true, SideEffects::None), "{error}");
        }
        assert_eq!(calls.load(Ordering::SeqCst), 1);
        let token = source.token_except(None).await.unwrap();
        assert_eq!(token.header, "Bearer t2");
        assert!(!format!("{token:?} {source:?}").contains("t2"));
    }

    /// A late rejection of an old token does not discard the token that replaced it.
    #[tokio::test]
    async fn late_refusals() {
        let (source, _) = numbered(0);
        let first = source.token_except(None).await.unwrap();
        for _ in 0..2 {
            source.discard(&first);
            assert_eq!(source.token_except(None).await.unwrap().header, "Bearer t2");
            assert_eq!(source.newer_than(&first).await.unwrap().header, "Bearer t2");
        }
    }

    /// While the old token is valid, requests neither wait for a refresh nor fail when the refresh fails.
    #[tokio::test]
    async fn refreshes_in_the_background() {
        let (source, calls) = numbered(2);
        source.token_except(None).await.unwrap();
        for after in ["Bearer t1", "Bearer t3"] {
            source.state().refresh_at = Some(Instant::now());
            assert_eq!(source.token_except(None).await.unwrap().header, "Bearer t1");
            let mut running = source.state().running.clone().unwrap();
            drop(running.wait_for(Option::is_some).await.unwrap());
            assert_eq!(source.token_except(None).await.unwrap().header, after);
            assert!(source.state().running.is_none(), "the next refresh is not due yet");
        }
        assert_eq!(calls.load(Ordering::SeqCst), 3);
    }
}
