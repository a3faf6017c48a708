//! The retry policy of pushes: what a response means for its records, and when the next request may start. This module
//! reads no clock and does no I/O.
//!
//! | response | record | other records |
//! |---|---|---|
//! | 2xx | acknowledged | |
//! | 400, 413, 422 | counts a failure | |
//! | with `Tidegate-Retry: never` | dead-lettered | |
//! | another status, a timeout | counts a failure if the endpoint accepts others, and is otherwise postponed | |
//! | another status with `Retry-After` | postponed | |
//! | 503 | postponed | the window halves |
//! | 429, 503 with `Retry-After` | postponed | wait for `Retry-After` or a second; the window halves |
//! | no connection | released | wait for a second, doubling up to a minute |
//! | 410 | released | the queue is paused |
//!
//! A run of bad records looks like an outage until a good record is tried. Failures that could be a record's fault
//! therefore never slow down first attempts. They slow down only retries, which get at most half of the window, and
//! one request per second while the circuit breaker is open.

use std::time::Duration;

use tidegate_model::queues::{AckType, Attempt};
use tidegate_types::Timestamp;
use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
/// The circuit breaker opens when all requests have failed for this long.
const BREAKER_DELAY: Duration = Duration::from_secs(10);
/// An endpoint no longer counts as failing when the queue has had nothing to send for this long.
const IDLE_TIME: Duration = Duration::from_mins(5);

/// The classification of an endpoint's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseKind {
    Delivered,
    /// The endpoint has examined the record and found it invalid.
    Invalid {
        retry_after: Option<Duration>,
    },
    Refused,
    /// The cause may be the record or an outage.
    Failed {
        retry_after: Option<Duration>,
    },
    Throttled {
        retry_after: Option<Duration>,
    },
    Unreachable,
    Gone,
}

impl ResponseKind {
    pub(super) fn of(status: u16, retry_after: Option<Duration>, wants_no_retry: bool) -> Self {
        let retry_after = retry_after.map(|time| time.clamp(PAUSE_MIN, RETRY_AFTER_MAX));
        match status {
            200..300 => Self::Delivered,
            _ if wants_no_retry => Self::Refused,
            400 | 413 | 422 => Self::Invalid { retry_after },
            410 => Self::Gone,
            429 => Self::Throttled { retry_after: retry_after.or(Some(PAUSE_MIN)) },
            503 => Self::Throttled { retry_after },
            _ => Self::Failed { retry_after },
        }
    }

    /// The label value for metrics.
    pub(super) const fn outcome(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Invalid { .. } | Self::Refused | Self::Failed { .. } | Self::Gone => "failed",
            Self::Throttled { .. } => "throttled",
            Self::Unreachable => "unreachable",
        }
    }
}

/// What the policy needs to know about a request. A retry has only one record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Request {
    pub(super) started: Timestamp,
    pub(super) records: usize,
    /// When the record's previous attempt ended; `None` for a first attempt.
    pub(super) tried_at: Option<Timestamp>,
    pub(super) postponements: u32,
    /// The longest time that the record waits for its next attempt if this one counts as a failure.
    pub(super) backoff: Duration,
}

impl Request {
    fn attempt(&self) -> Attempt {
        if self.tried_at.is_some() { Attempt::Retry } else { Attempt::First }
    }
}

/// An unbroken series of unsuccessful requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Failures {
    /// When the first of the requests started.
    pub(super) since: Timestamp,
    first: Instant,
    last: Instant,
}

#[derive(Debug)]
pub(super) struct FlowControl {
    concurrency: u32,
    /// The current limit on concurrent requests.
    pub(super) window: u32,
    pub(super) requests: u32,
    /// How many of the running `requests` are retries.
    retries: u32,
    /// No request may start before this time.
    not_before: Instant,
    /// No retry may start before this time.
    next_retry: Instant,
    /// The last pause after a connection failure; `None` once the endpoint has been reached.
    connect_pause: Option<Duration>,
    pub(super) failures: Option<Failures>,
    /// When the latest request that the endpoint has accepted was started.
    accepted_at: Option<Timestamp>,
    /// When the latest first attempt that suggests an outage was started.
    first_attempt_failed_at: Option<Timestamp>,
    /// When the last request ended, or the latest time at which a failed record is due again.
    last_activity: Instant,
}

impl FlowControl {
    pub(super) fn new(concurrency: u32, now: Instant) -> Self {
        Self {
            concurrency,
            window: concurrency,
            requests: 0,
            retries: 0,
            not_before: now,
            next_retry: now,
            connect_pause: None,
            failures: None,
            accepted_at: None,
            first_attempt_failed_at: None,
            last_activity: now,
        }
    }

    pub(super) fn is_breaker_open(&self) -> bool {
        self.failures.is_some_and(|failures| failures.last - failures.first >= BREAKER_DELAY)
    }

    /// When the current failures began, if they have lasted for `duration`. They last while a failed record waits for
    /// its backoff to end.
    pub(super) fn failing_since(&self, duration: Duration, now: Instant) -> Option<Timestamp> {
        let failures = self.failures?;
        (self.last_activity.min(now).saturating_duration_since(failures.first) >= duration).then_some(failures.since)
    }

    /// Whether the endpoint's `Retry-After` asks for a longer pause than any failure causes.
    pub(super) fn has_long_pause(&self, now: Instant) -> bool {
        self.not_before > now + PAUSE_MAX
    }

    /// Whether the endpoint has ever accepted a request, or the queue has had nothing to send for a long time. Either
    /// ends a series of failures that began before this flow control was created.
    pub(super) fn has_recovered(&self, now: Instant) -> bool {
        self.accepted_at.is_some() || self.is_idle(now)
    }

    fn is_idle(&self, now: Instant) -> bool {
        self.requests == 0 && now >= self.last_activity.max(self.not_before) + IDLE_TIME
    }

    /// Forgets the failures if their records are gone, so that a later failure does not continue the series.
    pub(super) fn expire(&mut self, now: Instant) {
        if self.is_idle(now) {
            self.failures = None;
        }
    }

    /// How many more requests of this kind may start now.
    pub(super) fn room(&self, attempt: Attempt, now: Instant) -> u32 {
        let free = if now < self.not_before { 0 } else { self.window.saturating_sub(self.requests) };
        let for_retries = if now < self.next_retry { 0 } else { (self.window / 2).max(1).saturating_sub(self.retries) };
        match attempt {
            Attempt::First => free,
            Attempt::Retry if self.is_breaker_open() => free.min(for_retries).min(1),
            Attempt::Retry => free.min(for_retries),
        }
    }

    /// The next time at which [`FlowControl::room`] can grow although no request has ended.
    pub(super) fn next_change(&self, now: Instant) -> Option<Instant> {
        [self.next_retry, self.not_before].into_iter().filter(|time| *time > now).min()
    }

    pub(super) fn begin(&mut self, request: &Request, now: Instant) {
        self.requests += 1;
        if request.attempt() == Attempt::Retry {
            self.retries += 1;
            self.next_retry = if self.is_breaker_open() { now + PAUSE_MIN } else { now };
        }
    }

    /// Notes the response to a request, and returns how to acknowledge the request's records.
    pub(super) fn end(&mut self, request: &Request, response: ResponseKind, now: Instant) -> AckType {
        self.requests -= 1;
        self.retries -= u32::from(request.attempt() == Attempt::Retry);
        self.last_activity = self.last_activity.max(now);
        self.adjust_pace(request, response, now);

        if response == ResponseKind::Delivered {
            self.failures = None;
            self.last_activity = now;
            self.accepted_at = self.accepted_at.max(Some(request.started));
            return AckType::Ack;
        }

        self.failures.get_or_insert(Failures { since: request.started, first: now, last: now }).last = now;
        let may_be_outage = !matches!(response, ResponseKind::Invalid { .. } | ResponseKind::Refused);
        if may_be_outage && request.attempt() == Attempt::First {
            self.first_attempt_failed_at = self.first_attempt_failed_at.max(Some(request.started));
        }

        let ack_type = self.ack_type(request, response);
        if let AckType::Nack { delay_ms } = ack_type {
            self.last_activity = self.last_activity.max(now + delay_ms.map_or(request.backoff, Duration::from_millis));
        }
        ack_type
    }

    fn adjust_pace(&mut self, request: &Request, response: ResponseKind, now: Instant) {
        // Requests that were already running when a pause began do not slow the queue down further.
        let is_paused = now < self.not_before;
        let pause = match response {
            ResponseKind::Unreachable | ResponseKind::Gone if is_paused => return,
            ResponseKind::Unreachable | ResponseKind::Gone => {
                self.window = 1;
                *self.connect_pause.insert(self.connect_pause.map_or(PAUSE_MIN, |last| PAUSE_MAX.min(2 * last)))
            }
            // Some records may always get this response, so a retry that gets it slows down only the other retries,
            // unless the endpoint has asked for a pause and accepts nothing.
            ResponseKind::Throttled { retry_after }
                if request.attempt() == Attempt::Retry && (retry_after.is_none() || self.accepts_others(request)) =>
            {
                self.next_retry = self.next_retry.max(now + retry_after.unwrap_or(PAUSE_MIN));
                self.last_activity = self.last_activity.max(self.next_retry);
                return;
            }
            ResponseKind::Throttled { retry_after } => {
                self.connect_pause = None;
                self.window = if is_paused { self.window } else { (self.window / 2).max(1) };
                retry_after.unwrap_or_default()
            }
            _ => {
                self.connect_pause = None;
                self.window = self.concurrency.min(self.window + u32::from(!is_paused));
                return;
            }
        };
        self.not_before = self.not_before.max(now + pause);
    }

    fn ack_type(&self, request: &Request, response: ResponseKind) -> AckType {
        let is_batch = request.records > 1;
        let own_pause = PAUSE_MAX.min(PAUSE_MIN * 2_u32.pow(request.postponements.min(6)));
        match response {
            ResponseKind::Delivered => AckType::Ack,
            ResponseKind::Unreachable | ResponseKind::Gone => AckType::Release,
            // A rate limit must not turn one batch into many requests.
            ResponseKind::Throttled { retry_after: Some(_) } if is_batch => AckType::Release,
            // The records of a failed batch are retried individually, to find the bad one.
            _ if is_batch => AckType::Postpone { delay_ms: 0 },
            ResponseKind::Refused => AckType::Reject,
            ResponseKind::Invalid { retry_after } => nack(retry_after),
            ResponseKind::Failed { retry_after: None } if self.accepts_others(request) => nack(None),
            ResponseKind::Failed { retry_after } => postpone(retry_after.unwrap_or(own_pause).min(PAUSE_MAX)),
            ResponseKind::Throttled { .. } => postpone(own_pause),
        }
    }

    /// Whether the endpoint has accepted a request since this record's previous attempt, and no outage has begun since.
    fn accepts_others(&self, request: &Request) -> bool {
        request.tried_at.is_some_and(|tried_at| self.accepted_at > Some(tried_at))
            && self.accepted_at >= self.first_attempt_failed_at
    }
}

fn nack(retry_after: Option<Duration>) -> AckType {
    AckType::Nack { delay_ms: retry_after.map(|time| millis(time).into()) }
}

fn postpone(delay: Duration) -> AckType {
    AckType::Postpone { delay_ms: millis(delay) }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILED: ResponseKind = ResponseKind::Failed { retry_after: None };
    const UNAVAILABLE: ResponseKind = ResponseKind::Throttled { retry_after: None };
    const LIMITED: ResponseKind = ResponseKind::Throttled { retry_after: Some(PAUSE_MIN) };

    /// Sends one request at a time, as early as the flow control allows. Each takes 10 ms.
    struct Sender {
        flow: FlowControl,
        start: Instant,
        now: Instant,
    }

    impl Sender {
        fn new() -> Self {
            let now = Instant::now();
            Self { flow: FlowControl::new(16, now), start: now, now }
        }

        fn wall(&self) -> Timestamp {
            Timestamp::from_millis(0).after(self.now - self.start)
        }

        /// Sends `record`, and updates it as the queue would.
        fn send(&mut self, record: &mut Request, response: ResponseKind) -> AckType {
            while self.flow.room(record.attempt(), self.now) == 0 {
                self.now = self.flow.next_change(self.now).unwrap();
            }
            self.now += Duration::from_millis(5);
            record.started = self.wall();
            self.flow.begin(record, self.now);

            self.now += Duration::from_millis(5);
            let ack_type = self.flow.end(record, response, self.now);
            if matches!(ack_type, AckType::Postpone { .. } | AckType::Nack { .. }) {
                record.tried_at = Some(self.wall());
                record.postponements += u32::from(matches!(ack_type, AckType::Postpone { .. }));
            }
            ack_type
        }

        fn send_new(&mut self, response: ResponseKind) -> AckType {
            self.send(&mut new_record(), response)
        }
    }

    fn new_record() -> Request {
        Request {
            started: Timestamp::from_millis(0),
            records: 1,
            tried_at: None,
            postponements: 0,
            backoff: Duration::ZERO,
        }
    }

    fn is_free(ack_type: AckType) -> bool {
        matches!(ack_type, AckType::Release | AckType::Postpone { delay_ms: 1_000..=60_000 })
    }

    #[test]
    fn statuses_have_their_kinds() {
        let seconds = |count| Some(Duration::from_secs(count));
        for (status, retry_after, wants_no_retry, kind) in [
            (204, None, true, ResponseKind::Delivered),
            (422, seconds(0), false, ResponseKind::Invalid { retry_after: seconds(1) }),
            (404, None, true, ResponseKind::Refused),
            (410, None, false, ResponseKind::Gone),
            (429, seconds(9_999), false, ResponseKind::Throttled { retry_after: seconds(3_600) }),
            (429, None, false, LIMITED),
            (503, None, false, UNAVAILABLE),
            (302, None, false, FAILED),
            (500, None, false, FAILED),
        ] {
            assert_eq!(ResponseKind::of(status, retry_after, wants_no_retry), kind, "{status}");
        }
    }

    #[test]
    fn an_outage_costs_no_delivery_and_gets_few_retries() {
        for response in [ResponseKind::Unreachable, FAILED, UNAVAILABLE, LIMITED] {
            for count in [1, 3, 100] {
                let mut sender = Sender::new();
                sender.send_new(ResponseKind::Delivered);
                let mut records = vec![new_record(); count];
                for attempt in 0..4_000 {
                    let ack_type = sender.send(&mut records[attempt % count], response);
                    assert!(is_free(ack_type), "{response:?}: {ack_type:?}");
                }
                assert!(sender.flow.is_breaker_open() && sender.now - sender.start > Duration::from_secs(2_900));

                sender.send(&mut records[0], ResponseKind::Delivered);
                assert!(!sender.flow.is_breaker_open());
            }
        }
    }

    #[test]
    fn a_failure_counts_only_while_the_endpoint_accepts_other_records() {
        for (response, counts) in
            [(FAILED, true), (UNAVAILABLE, false), (LIMITED, false), (ResponseKind::Unreachable, false)]
        {
            let mut sender = Sender::new();
            let mut bad = new_record();
            sender.send_new(ResponseKind::Delivered);
            assert!(is_free(sender.send(&mut bad, response)));
            sender.send_new(ResponseKind::Delivered);
            assert_eq!(!is_free(sender.send(&mut bad, response)), counts, "{response:?}");
            assert!(is_free(sender.send(&mut bad, response)));

            // An outage begins after the accepted record.
            sender.send_new(ResponseKind::Delivered);
            sender.send_new(FAILED);
            assert!(is_free(sender.send(&mut bad, response)), "{response:?}");
        }
    }

    #[test]
    fn no_record_fails_with_its_batch() {
        let invalid = ResponseKind::Invalid { retry_after: None };
        let at_once = AckType::Postpone { delay_ms: 0 };
        for (response, ack_type) in [
            (invalid, at_once),
            (ResponseKind::Refused, at_once),
            (FAILED, at_once),
            (UNAVAILABLE, at_once),
            (LIMITED, AckType::Release),
        ] {
            assert_eq!(Sender::new().send(&mut Request { records: 2, ..new_record() }, response), ack_type);
        }
    }

    #[test]
    fn bad_records_leave_room_for_first_attempts() {
        let mut sender = Sender::new();
        let mut records = vec![new_record(); 5_000];
        records.iter_mut().for_each(|record| _ = sender.send(record, FAILED));
        assert_eq!(sender.now - sender.start, Duration::from_secs(50));
        assert_eq!([Attempt::First, Attempt::Retry].map(|it| sender.flow.room(it, sender.now)), [16, 1]);

        sender.send_new(ResponseKind::Delivered);
        records[..8].iter().for_each(|record| sender.flow.begin(record, sender.now));
        assert_eq!([Attempt::First, Attempt::Retry].map(|it| sender.flow.room(it, sender.now)), [8, 0]);
    }

    #[test]
    fn status_503_alone_pauses_no_first_attempt() {
        let mut sender = Sender::new();
        (0..200).for_each(|_| _ = sender.send_new(UNAVAILABLE));
        assert_eq!((sender.now - sender.start, sender.flow.window), (Duration::from_secs(2), 1));
    }

    #[test]
    fn a_rate_limit_pauses_the_queue_and_halves_the_window_once() {
        let Sender { mut flow, now, .. } = Sender::new();
        (0..4).for_each(|_| flow.begin(&new_record(), now));
        for _ in 0..4 {
            let ack_type = flow.end(&new_record(), ResponseKind::Throttled { retry_after: Some(RETRY_AFTER_MAX) }, now);
            assert_eq!(ack_type, AckType::Postpone { delay_ms: 1_000 });
        }
        let end = now + RETRY_AFTER_MAX;
        assert_eq!([end - PAUSE_MIN, end].map(|time| flow.room(Attempt::First, time)), [0, 8]);
    }

    #[test]
    fn a_record_that_is_always_throttled_slows_only_retries() {
        for response in [UNAVAILABLE, LIMITED] {
            let mut sender = Sender::new();
            let mut bad = new_record();
            sender.send(&mut bad, response);
            sender.send_new(ResponseKind::Delivered);
            sender.send(&mut bad, response);
            assert_eq!([Attempt::First, Attempt::Retry].map(|it| sender.flow.room(it, sender.now)), [9, 0]);
        }
    }

    #[test]
    fn failures_are_remembered_during_a_long_backoff() {
        let mut sender = Sender::new();
        let mut record = Request { backoff: 4 * IDLE_TIME, ..new_record() };
        sender.send(&mut record, ResponseKind::Invalid { retry_after: None });
        sender.flow.expire(sender.now + record.backoff);
        assert!(sender.flow.failures.is_some());
    }

    #[test]
    fn a_single_failure_lasts_until_its_backoff_ends() {
        let mut sender = Sender::new();
        let mut record = Request { backoff: 2 * PAUSE_MAX, ..new_record() };
        sender.send(&mut record, ResponseKind::Invalid { retry_after: None });

        assert_eq!(sender.flow.failing_since(PAUSE_MAX, sender.now), None);
        assert_eq!(sender.flow.failing_since(PAUSE_MAX, sender.now + PAUSE_MAX), Some(record.started));
    }

    #[test]
    fn failures_are_forgotten_when_nothing_is_left_to_send() {
        let mut sender = Sender::new();
        sender.send_new(ResponseKind::Throttled { retry_after: Some(RETRY_AFTER_MAX) });
        for (waited, is_failing) in [(RETRY_AFTER_MAX, true), (RETRY_AFTER_MAX + IDLE_TIME, false)] {
            sender.flow.expire(sender.now + waited);
            assert_eq!(sender.flow.failures.is_some(), is_failing);
            assert_eq!(sender.flow.has_recovered(sender.now + waited), !is_failing);
        }
    }
}
