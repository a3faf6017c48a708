//! Polls until a condition holds, for states that no event announces.

use std::time::{Duration, Instant};

/// The longest wait before a test fails. With a longer one, a node that ignores `file.delete.delay.ms` would pass.
pub const TIMEOUT: Duration = Duration::from_secs(60);

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// Calls `probe` until it finds something. Returns `None` after `timeout`.
pub fn poll<T>(timeout: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let begun = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        let found = probe();
        if found.is_some() || begun.elapsed() >= timeout {
            return found;
        }

        std::thread::sleep(pause);
        pause = PAUSE_MAX.min(2 * pause);
    }
}

/// Waits until a state is reached.
///
/// # Panics
/// After [`TIMEOUT`].
#[track_caller]
pub fn until(what: &str, mut is_reached: impl FnMut() -> bool) {
    assert!(poll(TIMEOUT, || is_reached().then_some(())).is_some(), "waited in vain until {what}");
}

/// As [`until`], in a task. The pause stays short, because callers interrupt work that is under way.
///
/// # Panics
/// After [`TIMEOUT`].
pub async fn until_async(what: &str, mut is_reached: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !is_reached().await {
        assert!(begun.elapsed() < TIMEOUT, "waited in vain until {what}");
        tokio::time::sleep(PAUSE_MIN).await;
    }
}
