//! Flow control for pushes: decides how many concurrent requests an endpoint gets (the window), when the circuit
//! breaker opens, and what each response means for its records. This module reads no clock and does no I/O.
//!
//! | response | record | endpoint |
//! |---|---|---|
//! | 2xx | acknowledged | window grows by one |
//! | 400, 413, 422, 500 | counts a failure | unchanged, because bad records must not slow down good ones |
//! | with `Tidegate-Retry: never` | dead-lettered | unchanged |
//! | 410 | released | the queue is paused |
//! | 429, 503 | postponed | window halves; all requests wait for `Retry-After` |
//! | another status, a timeout | postponed | window halves; five in a row for different records open the breaker |
//! | no connection | postponed | window halves; five in a row open the breaker |
//!
//! Postponing a record counts as a failed delivery only if the record was postponed before and the endpoint has
//! accepted other records since. An outage therefore uses up no delivery attempts, however long it lasts. A connection
//! error never counts against a record.

use std::collections::HashMap;
use std::time::Duration;

use tidegate_model::queues::AckType;
use tokio::time::Instant;

/// The number of consecutive failed requests that opens the circuit breaker.
const BREAKER_THRESHOLD: usize = 5;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
/// The maximum number of failed records whose retry state is tracked.
const WAITING_MAX: usize = 10_000;
/// The maximum number of candidate records for a probe, the trial request sent while the circuit breaker is open.
const PROBE_CHOICE_MAX: usize = 1_000;

/// The classification of an endpoint's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseKind {
    Delivered,
    Failed { retry_after: Option<Duration> },
    Refused,
    Gone,
    Throttled { retry_after: Option<Duration> },
    Broken,
    Unreachable,
}

impl ResponseKind {
    pub(super) fn of(status: u16, retry_after: Option<Duration>, wants_no_retry: bool) -> Self {
        let retry_after = retry_after.map(|time| time.clamp(PAUSE_MIN, RETRY_AFTER_MAX));
        match status {
            200..300 => Self::Delivered,
            _ if wants_no_retry => Self::Refused,
            400 | 413 | 422 | 500 => Self::Failed { retry_after },
            410 => Self::Gone,
            429 | 503 => Self::Throttled { retry_after },
            _ => Self::Broken,
        }
    }

    /// The label value for metrics.
    pub(super) const fn outcome(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Failed { .. } | Self::Refused | Self::Gone | Self::Broken => "failed",
            Self::Throttled { .. } => "throttled",
            Self::Unreachable => "unreachable",
        }
    }
}

#[derive(Debug)]
pub(super) struct FlowControl {
    concurrency: u32,
    pub(super) window: u32,
    under_way: u32,
    /// No request may start before this time.
    pub(super) not_before: Instant,
    /// For each consecutive failed push request, the id of its first record. The circuit breaker opens when there are
    /// `BREAKER_THRESHOLD` entries.
    failed_ids: Vec<String>,
    /// The interval between trial requests while the circuit breaker is open.
    probe_pause: Option<Duration>,
    successes: u64,
    waiting: HashMap<String, RetryState>,
}

#[derive(Debug, Clone, Copy)]
struct RetryState {
    /// How many requests to the webhook endpoint had succeeded when this record last failed. If more have succeeded by
    /// its next failure, the endpoint works and the record is the problem.
    successes: u64,
    since: Instant,
    pause: Duration,
}

impl FlowControl {
    pub(super) fn new(concurrency: u32, now: Instant) -> Self {
        Self {
            concurrency,
            window: 1,
            under_way: 0,
            not_before: now,
            failed_ids: Vec::new(),
            probe_pause: None,
            successes: 0,
            waiting: HashMap::new(),
        }
    }

    pub(super) fn is_breaker_open(&self) -> bool {
        self.probe_pause.is_some()
    }

    /// Whether the endpoint's `Retry-After` asks for a longer pause than the circuit breaker would ever impose.
    pub(super) fn has_long_pause(&self, now: Instant) -> bool {
        self.not_before > now + PAUSE_MAX
    }

    /// How many records to fetch in order to choose one for the circuit breaker's next trial request; `None` if the
    /// breaker is closed.
    ///
    /// The trial should use an untried record, because the endpoint may reject only certain records. The queue returns
    /// failed records first, so this is the number of failed records plus one, up to `PROBE_CHOICE_MAX`.
    pub(super) fn probe_choice(&self) -> Option<usize> {
        self.probe_pause.map(|_| PROBE_CHOICE_MAX.min(self.waiting.len() + 1))
    }

    /// The time of the last failed attempt to push this record; `None` if no failure is recorded. For its next trial
    /// request, the circuit breaker prefers a record without a recorded failure, and otherwise the record that failed
    /// longest ago.
    pub(super) fn waits_since(&self, id: &str) -> Option<Instant> {
        self.waiting.get(id).map(|waited| waited.since)
    }

    /// How many more push requests may start now.
    pub(super) fn room(&self, now: Instant) -> u32 {
        if now < self.not_before { 0 } else { self.window.saturating_sub(self.under_way) }
    }

    pub(super) fn begin(&mut self) {
        self.under_way += 1;
    }

    /// Updates the flow control state with the webhook's response for the records `ids`. Returns how to acknowledge
    /// each record to the queue.
    pub(super) fn end(&mut self, ids: &[&str], response: ResponseKind, now: Instant) -> Vec<AckType> {
        self.under_way -= 1;
        let ack_type = match response {
            ResponseKind::Delivered => AckType::Ack,
            ResponseKind::Failed { retry_after } => {
                AckType::Nack { delay_ms: retry_after.map(|time| millis(time).into()) }
            }
            ResponseKind::Refused => AckType::Reject,
            ResponseKind::Gone => {
                self.not_before = now + PAUSE_MIN;
                return vec![AckType::Release; ids.len()];
            }
            ResponseKind::Throttled { .. } | ResponseKind::Broken | ResponseKind::Unreachable => {
                return self.slow_down(ids, response, now);
            }
        };

        if response == ResponseKind::Delivered {
            self.successes += 1;
            self.window = self.concurrency.min(self.window + 1);
            ids.iter().for_each(|id| _ = self.waiting.remove(*id));
        }
        self.failed_ids.clear();
        if self.probe_pause.take().is_some() {
            self.not_before = now;
        }
        vec![ack_type; ids.len()]
    }

    fn slow_down(&mut self, ids: &[&str], response: ResponseKind, now: Instant) -> Vec<AckType> {
        self.window = (self.window / 2).max(1);
        let first = ids.first().copied().unwrap_or_default();
        if self.failed_ids.len() < BREAKER_THRESHOLD
            && (response != ResponseKind::Broken || !self.failed_ids.iter().any(|id| id == first))
        {
            self.failed_ids.push(first.to_owned());
        }

        // Requests that were already in flight when the pause started do not extend it.
        let asked = if let ResponseKind::Throttled { retry_after } = response { Some(retry_after) } else { None };
        if self.failed_ids.len() == BREAKER_THRESHOLD && asked.flatten().is_none() && now >= self.not_before {
            self.window = 1;
            self.probe_pause = Some(self.probe_pause.map_or(PAUSE_MIN, doubled));
            self.not_before = now + self.probe_pause.unwrap_or_default();
        }
        self.not_before = self.not_before.max(now + asked.map_or(Duration::ZERO, |time| time.unwrap_or(PAUSE_MIN)));

        if self.waiting.len() >= WAITING_MAX {
            self.waiting.clear();
        }
        ids.iter().map(|id| self.wait(id, response, now)).collect()
    }

    fn wait(&mut self, id: &str, response: ResponseKind, now: Instant) -> AckType {
        let before = self.waiting.get(id).copied();
        let pause = before.map_or(PAUSE_MIN, |before| doubled(before.pause));
        self.waiting.insert(id.to_owned(), RetryState { successes: self.successes, since: now, pause });

        if response != ResponseKind::Unreachable && before.is_some_and(|before| before.successes < self.successes) {
            return AckType::Nack { delay_ms: None };
        }
        // Make the record due just after the endpoint's pause, so that the next request tries a different record. The
        // delay is capped, because it would still apply if the queue got a new endpoint.
        let own = if self.not_before > now { PAUSE_MAX.min(self.not_before - now) + PAUSE_MIN } else { pause };
        AckType::Postpone { delay_ms: millis(own) }
    }
}

fn doubled(pause: Duration) -> Duration {
    PAUSE_MAX.min(2 * pause)
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(flow: &mut FlowControl, id: &str, response: ResponseKind) -> AckType {
        let now = flow.not_before;
        assert!(flow.room(now) > 0);
        flow.begin();
        flow.end(&[id], response, now)[0]
    }

    #[test]
    fn statuses_have_their_answers() {
        let seconds = |count| Some(Duration::from_secs(count));
        for (status, retry_after, wants_no_retry, answer) in [
            (204, None, true, ResponseKind::Delivered),
            (500, seconds(0), false, ResponseKind::Failed { retry_after: seconds(1) }),
            (422, None, true, ResponseKind::Refused),
            (410, None, false, ResponseKind::Gone),
            (429, seconds(9_999), false, ResponseKind::Throttled { retry_after: seconds(3_600) }),
            (302, None, false, ResponseKind::Broken),
            (502, seconds(5), false, ResponseKind::Broken),
        ] {
            assert_eq!(ResponseKind::of(status, retry_after, wants_no_retry), answer, "{status}");
        }
    }

    /// An hour-long endpoint outage of any kind uses up no delivery attempts, with one record or with many.
    #[test]
    fn an_outage_costs_no_failure() {
        for response in [ResponseKind::Unreachable, ResponseKind::Broken, ResponseKind::Throttled { retry_after: None }]
        {
            for records in [1, 3, 1_000] {
                let start = Instant::now();
                let mut flow = FlowControl::new(16, start);
                (0..20).for_each(|_| assert_eq!(send(&mut flow, "good", ResponseKind::Delivered), AckType::Ack));
                assert_eq!(flow.window, 16);

                for attempt in 0..70 {
                    let ack_type = send(&mut flow, &(attempt % records).to_string(), response);
                    assert!(
                        matches!(ack_type, AckType::Postpone { delay_ms: 1_000..=61_000 }),
                        "{response:?}: {ack_type:?}"
                    );
                }
                let is_open = response != ResponseKind::Broken || records >= BREAKER_THRESHOLD;
                assert_eq!((flow.is_breaker_open(), flow.window), (is_open, 1), "{response:?}");
                assert_eq!(flow.not_before - start > Duration::from_secs(3_600), is_open);

                send(&mut flow, "0", ResponseKind::Delivered);
                assert_eq!((flow.is_breaker_open(), flow.window), (false, 2));
            }
        }
    }

    #[test]
    fn a_record_does_not_wait_for_a_long_pause() {
        let throttled = ResponseKind::Throttled { retry_after: Some(RETRY_AFTER_MAX) };
        let ack_type = send(&mut FlowControl::new(16, Instant::now()), "any", throttled);
        assert_eq!(ack_type, AckType::Postpone { delay_ms: 61_000 });
    }

    #[test]
    fn a_record_fails_only_while_others_succeed() {
        for (answer, fails) in [
            (ResponseKind::Broken, true),
            (ResponseKind::Throttled { retry_after: None }, true),
            (ResponseKind::Unreachable, false),
        ] {
            let mut flow = FlowControl::new(16, Instant::now());
            assert!(matches!(send(&mut flow, "bad", answer), AckType::Postpone { .. }));
            send(&mut flow, "good", ResponseKind::Delivered);
            assert_eq!(send(&mut flow, "bad", answer) == AckType::Nack { delay_ms: None }, fails, "{answer:?}");
        }
    }

    #[test]
    fn a_record_does_not_fail_with_its_batch() {
        let mut flow = FlowControl::new(16, Instant::now());
        send(&mut flow, "bad", ResponseKind::Broken);
        send(&mut flow, "good", ResponseKind::Delivered);
        flow.begin();
        let ack_types = flow.end(&["bad", "new"], ResponseKind::Broken, flow.not_before);
        assert!(matches!(ack_types[..], [AckType::Nack { .. }, AckType::Postpone { .. }]), "{ack_types:?}");
    }

    #[test]
    fn bad_records_do_not_slow_good_ones() {
        let start = Instant::now();
        let mut flow = FlowControl::new(4, start);
        (0..4).for_each(|_| _ = send(&mut flow, "good", ResponseKind::Delivered));
        for id in 0..20 {
            let ack_type = send(&mut flow, &id.to_string(), ResponseKind::Failed { retry_after: Some(PAUSE_MAX) });
            assert_eq!(ack_type, AckType::Nack { delay_ms: Some(60_000) });
        }
        assert_eq!(flow.room(start), 4);

        send(&mut flow, "any", ResponseKind::Throttled { retry_after: Some(PAUSE_MAX) });
        assert_eq!([flow.room(start + PAUSE_MAX - PAUSE_MIN), flow.room(start + PAUSE_MAX)], [0, 2]);
    }
}
