//! Tokens that the client replaces by itself.
//!
//! | age of the token | a call |
//! |---|---|
//! | less than 2/3 of its lifetime | sends it |
//! | up to 9/10 | sends it; a refresh runs in the background |
//! | more, or refused with 401 | waits for a refresh |
//!
//! At most one refresh runs at a time. All calls that wait for it get its result.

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

/// The time limit of a refresh.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed refresh, while the old token is still valid.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// A longer lifetime is cut to this one, so that the clock does not overflow.
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 86_400);

/// A token and its end.
#[derive(Debug, Clone)]
pub struct Token {
    /// The token that follows `Bearer`.
    pub secret: Secret,
    /// How long it is valid from now on. Without a value it is sent until a node refuses it.
    pub expires_in: Option<Duration>,
}

/// Provides the tokens of a client: see [`crate::ClientBuilder::token_source`]. Clones share their token.
#[derive(Clone)]
pub struct TokenSource(Arc<Shared>);

struct Shared {
    fetch: Box<dyn Fn() -> BoxFuture<'static, Result<Token, Error>> + Send + Sync>,
    state: Mutex<State>,
}

/// Receives the result of a refresh.
type Refresh = watch::Receiver<Option<Result<Arc<Issued>, Error>>>;

#[derive(Default)]
struct State {
    token: Option<Arc<Issued>>,
    /// When the next refresh in the background begins.
    refresh_at: Option<Instant>,
    running: Option<Refresh>,
}

/// A token that the source has returned.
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
    /// Returns a source that calls `fetch` for each token. `fetch` has 30 s, and must not use a client with this
    /// source.
    ///
    /// An error of `fetch` fails the calls that wait for the token, without side effects. Producers and consumers try
    /// again if the error is temporary, such as [`Error::Connect`]. They stop after [`Error::Input`].
    pub fn new<F: Future<Output = Result<Token, Error>> + Send + 'static>(
        fetch: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared { fetch: Box::new(move || fetch().boxed()), state: Mutex::default() }))
    }

    /// Returns the token for a request, which waits for it no longer than `limit`.
    pub(crate) async fn current_within(&self, limit: Duration) -> Result<Arc<Issued>, Error> {
        tokio::time::timeout(limit, self.token_except(None))
            .await
            .unwrap_or_else(|_| Err(without_token(Error::Timeout(limit))))
    }

    /// Returns a token that the source has returned later than `old`. Other calls can use `old` in the meantime.
    pub(crate) async fn newer_than(&self, old: &Arc<Issued>) -> Result<Arc<Issued>, Error> {
        self.token_except(Some(old)).await
    }

    /// Forgets a token that a node has refused, unless it was replaced already.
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
        result.unwrap_or_else(|| Err(Error::Input("the token source has ended without a result".to_owned())))
    }

    /// Returns the refresh that runs, or starts one. It is a task of its own, so a cancelled call does not end it.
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
        // The lifetime counts from before the request, so the token ends later than assumed, not earlier.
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

/// The error of a call that was not sent, because the source has failed with `error`.
fn without_token(error: Error) -> Error {
    if error.side_effects() == SideEffects::None {
        return error;
    }
    let problem = error.to_problem();
    Error::Problem(Box::new(Problem {
        detail: format!("the client got no token: {}", problem.detail),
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

    /// A source of the tokens `t1`, `t2`, …, and the number of its calls. The call with the number `failing` fails.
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

    /// Concurrent calls share one refresh, also if it fails. The failure is temporary and has no side effects.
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

    /// A late refusal of an old token does not discard its successor.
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

    /// Calls do not wait for a refresh while the old token is valid, and its failure does not reach them.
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
