//! Retries the requests of a backup or restore while the node is unavailable.

use std::time::Duration;

use tidegate_client::Error;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::ErrorCode;
use tokio::time::Instant;

use crate::invocation::Invocation;

/// How long a failing request is retried if `--timeout` is not given.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The initial and the maximum backoff between attempts.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a failing request is retried.
#[derive(Debug, Clone, Copy)]
pub(super) struct RetryLimit<'s> {
    output: &'s Output,
    pub(super) timeout: Duration,
}

/// Tracks consecutive failed attempts.
#[derive(Debug)]
pub(super) struct Attempts<'s> {
    limit: RetryLimit<'s>,
    since: Instant,
    pause: Duration,
}

impl<'s> RetryLimit<'s> {
    pub(super) fn new(invocation: &'s Invocation) -> Self {
        Self { output: &invocation.output, timeout: invocation.timeout().unwrap_or(TIMEOUT_DEFAULT) }
    }

    /// Starts a new series of attempts.
    pub(super) fn attempts(self) -> Attempts<'s> {
        Attempts { limit: self, since: Instant::now(), pause: PAUSE_MIN }
    }

    /// Retries `call` until it succeeds, fails permanently, or the timeout expires.
    pub(super) async fn call<T>(self, mut call: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Failure> {
        let mut attempts = self.attempts();
        loop {
            match call().await {
                Ok(response) => return Ok(response),
                Err(error) if error.is_retryable() => attempts.pause(error).await?,
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl Attempts<'_> {
    /// Waits before the next attempt, with an increasing backoff.
    ///
    /// # Errors
    /// Returns `error` if the time limit for retries has passed.
    pub(super) async fn pause(&mut self, error: Error) -> Result<(), Failure> {
        if self.since.elapsed() >= self.limit.timeout {
            return Err(error.into());
        }
        if self.pause < PAUSE_MAX && self.pause * 2 >= PAUSE_MAX {
            self.limit.output.note(&format!("trying again: {error}"));
        }
        tokio::time::sleep(self.pause.max(error.retry_after())).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        Ok(())
    }
}

/// Returns `Ok(None)` if `result` is an error with one of the given `codes`. Other errors are returned unchanged, and a
/// successful value is wrapped in `Some`.
pub(super) fn unless<T>(codes: &[ErrorCode], result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(Failure::Client(Error::Problem(problem)))
            if problem.known_code().is_some_and(|code| codes.contains(&code)) =>
        {
            Ok(None)
        }
        result => result.map(Some),
    }
}
