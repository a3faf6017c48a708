//! Repeats the calls of transactions and queues, and keeps their last error true.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tidegate_types::time::SystemClock;
use tidegate_types::{Clock as _, SideEffects};
use tokio::time::Instant;

use crate::client::Client;
use crate::error::Error;
use crate::transport::backoff::backoff;
use crate::transport::call::{Call, HttpResponse};

/// The longest time for which a call is repeated. A server remembers a key for twice as long.
const RETRY_TIME_MAX: Duration = Duration::from_secs(300);
/// The pause before the first retry. A conflict with another transaction often ends within it.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A new value for `Idempotency-Key`.
pub(crate) fn new_key() -> String {
    // The operating system seeds this. A program can give `fastrand` the same seed in each run.
    let random = RandomState::new();
    format!("{:016x}{:016x}", random.hash_one(0), random.hash_one(1))
}

/// Sends a call that is safe to repeat. Temporary errors are retried for the client's time limit.
pub(crate) async fn send(client: &Client, call: &Call) -> Result<HttpResponse, Error> {
    let time = client.router().transport().timeout_of(call).min(RETRY_TIME_MAX);
    let deadline = Instant::now() + time;
    // Timers stand still while a computer sleeps, but the server forgets the key.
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

/// The error of a call whose earlier attempt may have an `unclear` outcome. Only a permanent conflict rules out that
/// attempt too: the server looks for the earlier result before it reports one.
fn of_all_attempts(last: Error, unclear: Option<Error>) -> Error {
    let Some(unclear) = unclear else { return last };
    let Error::Problem(mut problem) = last else { return unclear };

    if problem.status != Some(409) || problem.retryable {
        SideEffects::Possible.as_str().clone_into(&mut problem.side_effects);
    }
    Error::Problem(problem)
}
