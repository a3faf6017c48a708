//! Converts a new record's delay, expiry and priority into record headers.
//!
//! The hash by which a retry is recognised is computed from the request, not from these headers. A retry with the same
//! `Idempotency-Key` is therefore recognised even though its computed due time is later.

use tidegate_types::Offset;
use tidegate_types::record::Header;
use tidegate_types::record::schedule::{DELIVER_AT, EXPIRES_AT, PRIORITY, PRIORITY_MAX};
use tidegate_types::time::TimeBounds;

use super::Produce;
use super::error::ProduceError;
use super::topic_rules::{NewRecord, RecordError, RecordField, RecordRule};

/// A record's delay, expiry and priority, which apply in the queues that read it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// How long from now queues wait before they deliver the record.
    pub delay_ms: Option<i64>,
    /// The earliest time at which queues deliver the record, in ms since 1970-01-01 UTC.
    pub deliver_at: Option<i64>,
    /// How long after becoming deliverable the record expires.
    pub ttl_ms: Option<i64>,
    /// The record's delivery priority in queues, from 0 to 9.
    pub priority: Option<i64>,
}

impl Timing {
    /// Converts the delay, expiry and priority to record headers. If the current time is known only as a range, the
    /// expiry is computed from its upper bound.
    fn headers(self, time: TimeBounds, hold_ms: i64) -> Result<Vec<(&'static str, String)>, RecordError> {
        let broken = |rule, detail: String| Err(RecordError::new(RecordField::Record, rule, detail));
        let largest = Offset::MAX.to_i64();
        if self.delay_ms.is_some() && self.deliver_at.is_some() {
            return broken(RecordRule::AtMostOneOf, "a record can have only one of delay_ms and deliver_at".to_owned());
        }
        for (name, value, least, most) in [
            ("delay_ms", self.delay_ms, 0, largest),
            ("deliver_at", self.deliver_at, 0, largest),
            ("ttl_ms", self.ttl_ms, 1, largest),
            ("priority", self.priority, 0, PRIORITY_MAX.into()),
        ] {
            if let Some(value) = value.filter(|value| !(least..=most).contains(value)) {
                return broken(RecordRule::OutOfRange, format!("{name} must be from {least} to {most}, not {value}"));
            }
        }

        let now = time.earliest.millis();
        let due = self.deliver_at.or(self.delay_ms.map(|delay| now + delay));
        if let Some(delay) =
            self.delay_ms.or(self.deliver_at.map(|due| due - time.latest.millis())).filter(|delay| *delay > hold_ms)
        {
            let detail = format!(
                "a delay of {delay} ms is longer than the topic's queue.hold.ms = {hold_ms}; shorten the record's \
                 delay, or raise that config"
            );
            return broken(RecordRule::DelayTooLong, detail);
        }
        let expiry =
            self.ttl_ms.map(|ttl| self.deliver_at.unwrap_or(time.latest.millis() + self.delay_ms.unwrap_or(0)) + ttl);
        let values = [(DELIVER_AT, due), (EXPIRES_AT, expiry), (PRIORITY, self.priority)];
        Ok(values.into_iter().filter_map(|(name, value)| Some((name, value?.to_string()))).collect())
    }
}

impl Produce<'_> {
    /// As [`Produce::push`], with the headers of `timing` after the record's own.
    ///
    /// # Errors
    /// As [`Produce::push`].
    #[inline]
    pub fn push_scheduled(&mut self, record: &NewRecord<'_>, timing: Timing) -> Result<(), ProduceError> {
        if timing == Timing::default() { self.push(record) } else { self.push_with_headers(record, timing) }
    }

    fn push_with_headers(&mut self, record: &NewRecord<'_>, timing: Timing) -> Result<(), ProduceError> {
        let added = timing.headers(self.gateway.clock().bounds(), self.topic.config.queue_hold_ms);
        // An invalid record is still counted, because the request may be a retry of a successful one.
        let added = added.map_err(|error| self.note(error)).unwrap_or_default();

        let added = added.iter().map(|(name, value)| Header { name, value: Some(value.as_bytes()) });
        let headers = Vec::from_iter(record.headers.iter().copied().chain(added));
        self.push(&NewRecord { headers: &headers, ..*record })
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::time::{Clock as _, ManualClock, Timestamp};

    use super::*;

    /// It is 1,000 ms after 1970, and the topic holds records for 500 ms.
    #[test]
    fn timings_become_headers() {
        let none = Timing::default();
        for (timing, expected) in [
            (Timing { delay_ms: Some(500), ttl_ms: Some(7), ..none }, Ok("tg-deliver-at=1500 tg-expires-at=1507")),
            (Timing { deliver_at: Some(3), ..none }, Ok("tg-deliver-at=3")),
            (Timing { ttl_ms: Some(7), priority: Some(0), ..none }, Ok("tg-expires-at=1007 tg-priority=0")),
            (Timing { delay_ms: Some(501), ..none }, Err(RecordRule::DelayTooLong)),
            (Timing { deliver_at: Some(1_501), ..none }, Err(RecordRule::DelayTooLong)),
            (Timing { delay_ms: Some(1), deliver_at: Some(1), ..none }, Err(RecordRule::AtMostOneOf)),
            (Timing { delay_ms: Some(i64::MAX), ..none }, Err(RecordRule::OutOfRange)),
            (Timing { ttl_ms: Some(0), ..none }, Err(RecordRule::OutOfRange)),
            (Timing { priority: Some(10), ..none }, Err(RecordRule::OutOfRange)),
        ] {
            let text = |headers: Vec<_>| Vec::from_iter(headers.iter().map(|(name, value)| format!("{name}={value}")));
            let got = timing
                .headers(ManualClock::at(Timestamp::from_millis(1_000)).bounds(), 500)
                .map(|headers| text(headers).join(" "))
                .map_err(|error| error.rule);
            assert_eq!(got, expected.map(str::to_owned), "{timing:?}");
        }
    }
}
