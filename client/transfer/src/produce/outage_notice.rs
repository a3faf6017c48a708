//! Detects when the node stops answering the producer, and when it answers again.

use std::time::Duration;

use tidegate_client::ProducerMetrics;

/// A shorter silence is no outage.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// A change that the user should see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notice {
    Started,
    Ended,
}

/// The state of the last check. It compares the producer's counters.
#[derive(Debug, Default)]
pub(super) struct OutageNotice {
    /// Acknowledged batches and answered requests at the last answer.
    batches: u64,
    requests: u64,
    last_answer: Duration,
    is_reported: bool,
}

impl OutageNotice {
    /// Returns a notice if an outage has started or ended since the last check.
    pub(crate) fn check(&mut self, now: Duration, metrics: &ProducerMetrics) -> Option<Notice> {
        let is_answered = metrics.batches != self.batches;
        if is_answered || metrics.requests == self.requests {
            self.batches = metrics.batches;
            self.requests = metrics.requests;
            self.last_answer = now;
            // Requests in flight have no answer yet.
            self.requests -= u64::try_from(metrics.requests_in_flight).unwrap_or(u64::MAX).min(self.requests);
            return (is_answered && std::mem::take(&mut self.is_reported)).then_some(Notice::Ended);
        }
        if self.is_reported || now.saturating_sub(self.last_answer) < SILENCE_MAX {
            return None;
        }
        self.is_reported = true;
        Some(Notice::Started)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each outage has one notice at its start and one at its end. A node without requests has no outage.
    #[test]
    fn an_outage_is_reported_once() {
        let mut outage = OutageNotice::default();
        let mut check = |second, requests, batches, requests_in_flight| {
            let metrics = ProducerMetrics { requests, batches, requests_in_flight, ..ProducerMetrics::default() };
            outage.check(Duration::from_secs(second), &metrics)
        };
        assert_eq!(check(100, 0, 0, 0), None, "no request");
        assert_eq!(check(101, 1, 0, 1), None);
        assert_eq!(check(102, 4, 3, 1), None, "answers");
        assert_eq!(check(103, 4, 3, 1), None);
        assert_eq!(check(104, 6, 3, 0), Some(Notice::Started), "requests without an answer");
        assert_eq!(check(110, 20, 3, 0), None);
        assert_eq!(check(111, 21, 4, 0), Some(Notice::Ended));
        assert_eq!(check(200, 21, 4, 0), None);
        assert_eq!(check(201, 22, 5, 0), None);
    }
}
