//! Measures how long a request waits for new records. The client asked for that wait, so the wait is excluded from the
//! node's latency.

use std::cell::Cell;
use std::time::Duration;

use futures_util::FutureExt;
use metrics::Gauge;
use tokio::time::Instant;

tokio::task_local! {
    static WAITED: Cell<Duration>;
}

/// Runs a request, and returns its response together with the time that it spent waiting for new records.
pub fn measured<T>(request: impl Future<Output = T>) -> impl Future<Output = (T, Duration)> {
    WAITED.scope(Cell::default(), request.map(|response| (response, WAITED.with(Cell::get))))
}

/// A guard that measures how long a request waits for new records, so that latency metrics can exclude that time.
pub(crate) struct FetchWait {
    waiting: Gauge,
    since: Instant,
}

impl FetchWait {
    pub(crate) fn begin() -> Self {
        let waiting = metrics::gauge!("tidegate_waiting_requests", "api" => "fetch");
        waiting.increment(1.0);
        Self { waiting, since: Instant::now() }
    }
}

impl Drop for FetchWait {
    fn drop(&mut self) {
        self.waiting.decrement(1.0);
        add(self.since.elapsed());
    }
}

/// Adds to the waiting time of this task's request; does nothing outside of [`measured`].
fn add(time: Duration) {
    let _ = WAITED.try_with(|waited| waited.set(waited.get().saturating_add(time)));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each request gets the sum of its own waits, and no waits of other requests.
    #[tokio::test]
    async fn waits_belong_to_their_request() {
        let second = Duration::from_secs(1);
        add(second);
        let request = |waits: u32| async move {
            for _ in 0..waits {
                add(second);
                tokio::task::yield_now().await;
            }
            waits
        };
        let (two, three, none) = tokio::join!(measured(request(2)), measured(request(3)), measured(request(0)));
        assert_eq!([two, three, none], [(2, 2 * second), (3, 3 * second), (0, Duration::ZERO)]);
    }
}
