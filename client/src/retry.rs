//! Retries transaction, queue and key requests. The final error reports possible side effects of any attempt, not only
//! the last one.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tidegate_types::time::SystemClock;
use tidegate_types::{Clock as _, SideEffects};
use tokio::time::Instant;

use crate::client::Client;
use crate::error::Error;
use crate::transport::backoff::backoff;
use crate::transport::call::{Call, HttpResponse};

/// The maximum time for which a request is retried. It is half the time for which a server remembers a request's
/// idempotency key, so that the server still recognizes the last retry as a duplicate.
const RETRY_TIME_MAX: Duration = Duration::from_secs(300);
/// The delay before the first retry. It is short, because a conflict with another transaction often clears in this
/// time.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A new value for `Idempotency-Key`.
pub(crate) fn new_key() -> String {
    // `RandomState` is seeded by the operating system. `fastrand` could repeat keys if the application fixes its seed.
    let random = RandomState::new();
    format!("{:016x}{:016x}", random.hash_one(0), random.hash_one(1))
}

/// Sends a request that is safe to retry, and retries transient errors until the request's timeout has passed, but for
/// at most five minutes.
pub(crate) async fn send(client: &Client, call: &Call) -> Result<HttpResponse, Error> {
    let time = client.router().transport().timeout_of(call).min(RETRY_TIME_MAX);
    let deadline = Instant::now() + time;
    // Also check the wall clock. Timers stop while the machine sleeps, but the idempotency key still expires.
    let clock = SystemClock::new();
    let wall_deadline = clock.wall().after(RETRY_TIME_MAX);

    let mut unclear = None;
    let mut failures = 0;
    loop {
        let error = match client.send(call).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };

        let pause = backoff(PAUSE, PAUSE_MAX, failures, fastrand::f64()).max(error.retry_after());
        if !error.is_transient() || Instant::now() + pause >= deadline {
            return Err(of_all_attempts(error, unclear));
        }
        tokio::time::sleep(pause).await;
        if clock.wall() >= wall_deadline {
            return Err(of_all_attempts(error, unclear));
        }

        failures += 1;
        if error.side_effects() == SideEffects::Possible {
            unclear = Some(error);
        }
    }
}

/// Builds the error to report after all attempts of a request have failed. `unclear` is the error of an earlier attempt
/// that may have succeeded. If `unclear` is set, the returned error says that the request may have taken effect.
///
/// However, if the final attempt's error, `last`, is a non-retryable conflict (409), it is returned unchanged. Such a
/// conflict proves that no attempt succeeded, because the server answers a retry of a successful request with the
/// original response.
fn of_all_attempts(last: Error, unclear: Option<Error>) -> Error {
    let Some(unclear) = unclear else { return last };
    let Error::Problem(mut problem) = last else { return unclear };

    if problem.status != Some(409) || problem.retryable {
        SideEffects::Possible.as_str().clone_into(&mut problem.side_effects);
    }
    Error::Problem(problem)
}
