//! Raises a health fault when a partition's log stops accepting writes, and schedules automatic repair attempts.

use std::time::Duration;

use tidegate_storage::PartitionLog;
use tokio::time::Instant;

use crate::faults::{FaultKind, Reporter};

/// Tracks a log's failed or stalled disk writes, reports them as health faults, and schedules repair attempts.
#[derive(Debug)]
pub(super) struct DiskFaults {
    reporter: Reporter,
    backoff: Duration,
    has_failed: bool,
    /// The number of consecutive failed writes and failed repair attempts.
    failures: u32,
    last_failure: Option<Instant>,
    repair_at: Option<Instant>,
    /// The time after which the running disk operation counts as stalled; `None` until [`DiskFaults::stall_at`] has
    /// computed it.
    stall_at: Option<Instant>,
    is_stalled: bool,
}

/// The longest pause before an automatic repair attempt, as a multiple of the base backoff.
const BACKOFFS_MAX: u32 = 10;

/// The pause before the next repair attempt after `failures` consecutive failures. With a `backoff` of 30 s, the pauses
/// are 1 s, 30 s, 60 s, 120 s, 240 s, and then 300 s. The first is short because most faults are transient.
fn pause(backoff: Duration, failures: u32) -> Duration {
    match failures {
        0 | 1 => backoff / 30,
        more => backoff * 1_u32.checked_shl(more - 2).unwrap_or(BACKOFFS_MAX).min(BACKOFFS_MAX),
    }
}

impl DiskFaults {
    pub(super) fn new(reporter: Reporter, backoff: Duration) -> Self {
        Self {
            reporter,
            backoff,
            has_failed: false,
            failures: 0,
            last_failure: None,
            repair_at: None,
            stall_at: None,
            is_stalled: false,
        }
    }

    /// The time after which the running disk operation counts as stalled; `None` if a disk problem is already reported
    /// for this log.
    pub(super) fn stall_at(&mut self, limit: impl FnOnce() -> Instant) -> Option<Instant> {
        (!self.is_stalled && !self.has_failed).then(|| *self.stall_at.get_or_insert_with(limit))
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Raises a health fault because the running disk operation has taken too long.
    pub(super) fn stalled(&mut self) {
        self.is_stalled = true;
        self.reporter.raise(
            FaultKind::DiskStalled,
            "the disk has not finished a write within replica.lag.time.max.ms".to_owned(),
        );
    }

    /// Reports a health problem if the log no longer accepts writes. Call this after each disk operation, before any
    /// client learns that a write has failed.
    pub(super) fn check(&mut self, log: &PartitionLog) {
        self.stall_at = None;
        if std::mem::take(&mut self.is_stalled) {
            self.reporter.clear(FaultKind::DiskStalled);
        }
        if let Some(failure) = log.failure().filter(|_| !self.has_failed) {
            self.has_failed = true;
            self.reporter.raise(FaultKind::PartitionReadOnly, failure.to_owned());
            self.schedule();
        }
    }

    /// When the next attempt to repair the log is due; `None` if no attempt is scheduled.
    pub(super) fn repair_at(&self) -> Option<Instant> {
        self.repair_at
    }

    /// Cancels the scheduled repair, because an attempt has started or the log is gone.
    pub(super) fn clear_schedule(&mut self) {
        self.repair_at = None;
    }

    /// Records the result of a repair attempt.
    pub(super) fn repaired(&mut self, log: &PartitionLog, result: &Result<(), tidegate_storage::Error>) {
        match result {
            Ok(()) => {
                self.has_failed = false;
                self.reporter.clear(FaultKind::PartitionReadOnly);
            }
            Err(error) => {
                let first = log.failure().unwrap_or_default();
                self.reporter.raise(
                    FaultKind::PartitionReadOnly,
                    format!("{first}; its last segment could not be rewritten: {error}"),
                );
                self.schedule();
            }
        }
    }

    fn schedule(&mut self) {
        let now = Instant::now();
        // The backoff resets only after a long time without failures, so a log that keeps failing is repaired less and
        // less often.
        if self.last_failure.is_some_and(|last| now.duration_since(last) > 2 * BACKOFFS_MAX * self.backoff) {
            self.failures = 0;
        }
        self.failures = self.failures.saturating_add(1);
        self.last_failure = Some(now);
        self.repair_at = now.checked_add(pause(self.backoff, self.failures));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first attempt comes after about a second, the next ones after half a minute and more, up to five minutes.
    #[test]
    fn attempts_become_rare() {
        let pauses: Vec<_> =
            [1, 2, 3, 4, 5, 6, 40, u32::MAX].map(|failures| pause(Duration::from_secs(30), failures).as_secs()).into();
        assert_eq!(pauses, [1, 30, 60, 120, 240, 300, 300, 300]);
    }
}
