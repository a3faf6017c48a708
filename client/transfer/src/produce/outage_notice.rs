//! Detects when the node stops responding to the producer, and when it responds again.

use std::time::Duration;

use tidegate_client::ProducerMetrics;

/// How long the node must be unresponsive before an outage is reported.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The start or the end of a node outage, which `produce` reports to the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notice {
    Started,
    Ended,
}

/// Detects outages by comparing the producer's counters between checks.
#[derive(Debug, Default)]
pub(super) struct OutageNotice {
    /// The producer's count of acknowledged batches when the node last responded.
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
            // Requests in flight have no response yet.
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

    /// Each outage has one notice at its start and one at its end. No outage is reported while no requests are sent.
    #[test]
    fn an_outage_is_reported_once() {
        let mut outage = OutageNotice::default();
        let mut check = |second, requests, batches, requests_in_flight| {
            let metrics = ProducerMetrics { requests, batches, requests_in_flight, ..ProducerMetrics::default() };
            outage.check(Duration::from_secs(second), &metrics)
        };
        assert_eq!(check(100, 0, 0, 0), None, "no request");
        assert_eq!(check(101, 1, 0, 1), None);
        assert_eq!(check(102, 4, 3, 1), None, "responses");
        assert_eq!(check(103, 4, 3, 1), None);
        assert_eq!(check(104, 6, 3, 0), Some(Notice::Started), "requests without a response");
        assert_eq!(check(110, 20, 3, 0), None);
        assert_eq!(check(111, 21, 4, 0), Some(Notice::Ended));
        assert_eq!(check(200, 21, 4, 0), None);
        assert_eq!(check(201, 22, 5, 0), None);
    }
}
