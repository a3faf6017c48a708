//! Computes deadlines and the exponential backoff between retries.

use std::time::Duration;

use tokio::time::Instant;

/// The cap on timeouts and retry delays (30 years), so that adding one to the current time cannot overflow.
const FOREVER: Duration = Duration::from_secs(30 * 365 * 86_400);

/// Returns the time `after` from now, at most 30 years.
pub(crate) fn deadline(after: Duration) -> Instant {
    Instant::now() + after.min(FOREVER)
}

/// Returns the delay after `failures` earlier consecutive failures: `first`, doubled for each failure and capped at
/// `longest`. `jitter`, a random number in `[0, 1)`, varies the result by up to 20%.
pub(crate) fn backoff(first: Duration, longest: Duration, failures: u32, jitter: f64) -> Duration {
    let doubled = first.saturating_mul(1_u32.checked_shl(failures.min(31)).unwrap_or(u32::MAX));
    doubled.min(longest).min(FOREVER).mul_f64(jitter.clamp(0.0, 1.0).mul_add(0.4, 0.8))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pauses double up to their maximum and vary by at most a fifth.
    #[test]
    fn pauses() {
        let millis = |failures, jitter| {
            backoff(Duration::from_millis(100), Duration::from_secs(1), failures, jitter).as_millis()
        };
        assert_eq!([0, 1, 2, 3, 4, 40, u32::MAX].map(|n| millis(n, 0.5)), [100, 200, 400, 800, 1_000, 1_000, 1_000]);
        assert_eq!((millis(0, 0.0), millis(9, 1.0)), (80, 1_200));
        let endless = backoff(Duration::MAX, Duration::MAX, u32::MAX, 1.0);
        assert!(endless > FOREVER && deadline(endless) > Instant::now() && deadline(Duration::MAX) > Instant::now());
    }
}
