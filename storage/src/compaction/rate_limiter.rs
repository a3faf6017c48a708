//! Throttles the disk I/O of a compaction run, and lets the run be cancelled while it waits.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The longest time that a throttled compaction sleeps before it checks whether it was cancelled.
const NAP: Duration = Duration::from_millis(50);
/// How far a throttled compaction may catch up after it has fallen behind its allowed rate. The catch-up burst is
/// limited to the bytes that the rate allows in this time.
const SAVED: Duration = Duration::from_secs(1);

/// Limits the bytes that a compaction run reads and writes per second.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    stop: Arc<AtomicBool>,
    bytes_per_second: u64,
    /// The compaction run must wait until this time, so that its I/O so far does not exceed the rate limit.
    paid_at: Cell<Instant>,
}

impl RateLimiter {
    pub(crate) fn new(stop: Arc<AtomicBool>, bytes_per_second: u64) -> Self {
        Self { stop, bytes_per_second: bytes_per_second.max(1), paid_at: Cell::new(Instant::now()) }
    }

    /// Whether the compaction run was cancelled.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Counts `bytes` of compaction I/O, and sleeps until the rate is within the limit or the compaction is cancelled.
    pub(crate) fn spend(&self, bytes: u64) {
        // As in Kafka, the largest value means no limit.
        if self.bytes_per_second >= i64::MAX.unsigned_abs() {
            return;
        }
        let price = Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / self.bytes_per_second);
        let begun = Instant::now();
        let paid_at = self.paid_at.get().max(begun.checked_sub(SAVED).unwrap_or(begun)) + price;
        self.paid_at.set(paid_at);
        while !self.is_stopped() {
            let left = paid_at.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            std::thread::sleep(left.min(NAP));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A run takes at least as long as the limit requires, for any sizes of reads, and never waits if there is no
    /// limit.
    #[test]
    fn bytes_take_their_time() {
        let pace = RateLimiter::new(Arc::default(), 1_000_000);
        pace.paid_at.set(Instant::now());
        let begun = Instant::now();
        (0..20).for_each(|_| pace.spend(10_000));
        assert!(begun.elapsed() >= Duration::from_millis(200), "{:?}", begun.elapsed());
        let free = RateLimiter::new(Arc::default(), u64::MAX);
        free.spend(u64::MAX);
        assert!(free.paid_at.get() <= Instant::now() + Duration::from_secs(1));
    }

    /// A cancelled run does not wait.
    #[test]
    fn a_stop_ends_the_wait() {
        let stop = Arc::new(AtomicBool::new(false));
        let pace = RateLimiter::new(Arc::clone(&stop), 1);
        let waiting = std::thread::spawn(move || pace.spend(1_000_000));
        stop.store(true, Ordering::Relaxed);
        waiting.join().unwrap();
    }
}
