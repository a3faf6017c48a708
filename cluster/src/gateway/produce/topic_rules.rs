//! The rules that a topic and the node have for records. No other file checks them.

use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;

use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::record::set::RecordError as LimitExceeded;
use tidegate_types::record::{Header, Record};
use tidegate_types::topic_config::TimestampType;
use tidegate_types::{Encoding, Limits, Offset, PartitionIndex, Timestamp, TopicConfig};

/// Errors that are kept for one request; further ones are only counted.
const ERRORS_MAX: usize = 1_000;

/// A record as a request has it: borrowed, and not validated yet.
#[derive(Debug, Clone, Copy)]
pub struct NewRecord<'r> {
    /// The partition, if the client chose one.
    pub partition: Option<PartitionIndex>,
    /// The key. An empty key is a key.
    pub key: Option<&'r [u8]>,
    /// The form in which readers get the value back.
    pub encoding: Encoding,
    /// The value; `None` for a tombstone.
    pub value: Option<&'r [u8]>,
    /// The headers, in order. Names may repeat.
    pub headers: &'r [Header<'r>],
    /// Milliseconds since 1970-01-01 UTC; `None` for the time at which the request is read.
    pub timestamp: Option<i64>,
}

impl NewRecord<'_> {
    /// Bytes of key, value and headers.
    fn content_bytes(&self) -> usize {
        let headers: usize =
            self.headers.iter().map(|header| header.name.len() + header.value.map_or(0, <[u8]>::len)).sum();
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len) + headers
    }

    /// The largest number of bytes that the record adds to a batch: 36 bytes hold its length, attributes, deltas, the
    /// lengths of key and value and the number of headers; 10 bytes hold the two lengths of a header.
    pub(super) fn encoded_bytes_max(&self) -> usize {
        36 + 10 * self.headers.len() + self.content_bytes()
    }
}

/// The part of a record that breaks a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordField {
    /// The record as a whole.
    Record,
    /// The key.
    Key,
    /// All headers together.
    Headers,
    /// The header at this index.
    Header(usize),
    /// The timestamp.
    Timestamp,
    /// The partition.
    Partition,
}

/// A rule for records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordRule {
    /// Compacted topics need keys.
    KeyRequired,
    /// The topic accepts timestamps within a range around the current time.
    TimestampOutOfRange,
    /// No topic accepts the timestamp: it is negative, or larger than a number in JSON can be.
    TimestampInvalid,
    /// The part of a value that is to be the timestamp is not a time.
    InvalidTimestamp,
    /// The part of a value that is to be the key is an object or an array.
    InvalidKey,
    /// [`Limits::key_bytes`].
    KeyTooLong,
    /// [`Limits::headers_per_record`].
    TooManyHeaders,
    /// [`Limits::header_bytes_per_record`].
    HeadersTooLong,
    /// The record and the request name different partitions.
    PartitionDiffers,
    /// Fields exclude each other, and one of them is needed.
    ExactlyOneOf,
    /// Fields exclude each other.
    AtMostOneOf,
    /// The value is marked as JSON and is none.
    NotJson,
    /// A stored record has attributes or a timestamp that no record has.
    InvalidRecord,
    /// A delay, an expiry or a priority is outside its range.
    OutOfRange,
    /// The delay is longer than `queue.hold.ms`.
    DelayTooLong,
}

impl RecordRule {
    /// The name that clients see, in kebab-case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::KeyRequired => "key-required",
            Self::TimestampOutOfRange | Self::TimestampInvalid => "timestamp-out-of-range",
            Self::InvalidTimestamp => "invalid-timestamp",
            Self::InvalidKey => "invalid-key",
            Self::KeyTooLong => "key-too-long",
            Self::TooManyHeaders => "too-many-headers",
            Self::HeadersTooLong => "headers-too-long",
            Self::PartitionDiffers => "partition-differs",
            Self::ExactlyOneOf => "exactly-one-of",
            Self::AtMostOneOf => "at-most-one-of",
            Self::NotJson => "not-json",
            Self::InvalidRecord => "invalid-record",
            Self::OutOfRange => "out-of-range",
            Self::DelayTooLong => "delay-too-long",
        }
    }

    /// Whether a record that breaks the rule now may have been valid earlier: the topic's configuration or the time has
    /// changed.
    pub(super) const fn depends_on_topic(self) -> bool {
        matches!(self, Self::KeyRequired | Self::TimestampOutOfRange | Self::DelayTooLong)
    }
}

/// A record that breaks a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// Its index in the request, or in its stored batch.
    pub index: usize,
    /// The part that breaks the rule.
    pub field: RecordField,
    /// The rule.
    pub rule: RecordRule,
    /// The rule as a sentence, with its bounds.
    pub detail: Cow<'static, str>,
}

impl RecordError {
    /// The error of the record that is read now: [`Produce`](crate::gateway::Produce) sets its index.
    pub fn new(field: RecordField, rule: RecordRule, detail: impl Into<Cow<'static, str>>) -> Self {
        Self { index: 0, field, rule, detail: detail.into() }
    }
}

/// The records of one request, or of one stored batch, that break rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordErrors {
    /// The first 1,000, in order.
    pub listed: Vec<RecordError>,
    /// The number of records that break a rule.
    pub count: usize,
}

impl RecordErrors {
    pub(super) fn push(&mut self, error: RecordError) {
        self.count += 1;
        if self.listed.len() < ERRORS_MAX {
            self.listed.push(error);
        }
    }
}

impl fmt::Display for RecordErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.listed.first().map_or("a record breaks a rule", |error| error.detail.as_ref());
        if self.count > 1 {
            write!(f, "{} records break rules; the first: {first}", self.count)
        } else {
            f.write_str(first)
        }
    }
}

/// The rules of one topic at one moment.
#[derive(Debug)]
pub(super) struct TopicRules<'l> {
    pub(super) limits: &'l Limits,
    now: Timestamp,
    /// In milliseconds.
    timestamps: RangeInclusive<i64>,
    replaces_timestamps: bool,
    requires_keys: bool,
    /// `max.message.bytes`.
    pub(super) batch_bytes_max: usize,
}

impl<'l> TopicRules<'l> {
    pub(super) fn new(config: &TopicConfig, limits: &'l Limits, now: Timestamp) -> Self {
        let replaces_timestamps = config.timestamp_type == TimestampType::LogAppendTime;
        // A timestamp is never negative, and never larger than a number in JSON can be.
        let largest = Offset::MAX.to_i64();
        let (earliest, latest) = if replaces_timestamps { (0, largest) } else { config.timestamp_range(now) };
        Self {
            limits,
            now,
            timestamps: earliest..=latest.min(largest),
            replaces_timestamps,
            requires_keys: config.cleanup_policy.compact,
            batch_bytes_max: config.batch_bytes_max,
        }
    }

    /// The size of the smallest batch that can hold the record, if that is more than the topic accepts.
    pub(super) fn excess_bytes(&self, record: &NewRecord<'_>) -> Option<usize> {
        Some(BATCH_HEADER_BYTES + record.content_bytes()).filter(|bytes| *bytes > self.batch_bytes_max)
    }

    /// Checks a record and returns the timestamp that it gets. [`limit_error`] covers the sizes of key and headers,
    /// which are known when the record has been encoded.
    pub(super) fn check(&self, has_key: bool, timestamp: Option<i64>) -> Result<Timestamp, RecordError> {
        let timestamp = timestamp.unwrap_or(self.now.millis());
        if !self.timestamps.contains(&timestamp) {
            let earliest = self.timestamps.start();
            let latest = self.timestamps.end();
            let detail = format!("the topic accepts timestamps from {earliest} to {latest} ms now");
            let is_possible = (0..=Offset::MAX.to_i64()).contains(&timestamp);
            let rule = if is_possible { RecordRule::TimestampOutOfRange } else { RecordRule::TimestampInvalid };
            return Err(RecordError::new(RecordField::Timestamp, rule, detail));
        }
        if self.requires_keys && !has_key {
            let detail = "the topic is compacted, so every record needs a key";
            return Err(RecordError::new(RecordField::Key, RecordRule::KeyRequired, detail));
        }
        Ok(if self.replaces_timestamps { self.now } else { Timestamp::from_millis(timestamp) })
    }

    /// Checks a record of a Kafka client. It may lack a timestamp, and only the size of its batch limits its key and
    /// headers.
    #[inline]
    pub(super) fn check_from_kafka(&self, record: &Record<'_>) -> Result<(), RecordError> {
        // Nothing checks the value against such a mark, and a restore would refuse a wrong one.
        if record.encoding != Encoding::Unknown {
            return Err(RecordError::new(RecordField::Record, RecordRule::InvalidRecord, "its attributes are not 0"));
        }
        let timestamp = Some(record.timestamp.millis()).filter(|millis| *millis != -1);
        self.check(record.key.is_some(), timestamp).map(drop)
    }

    /// Checks a record of a stored batch.
    pub(super) fn check_stored(&self, record: &Record<'_>) -> Result<(), RecordError> {
        self.check(record.key.is_some(), Some(record.timestamp.millis()))?;
        check_limits(record, self.limits)
    }
}

/// Checks the node's limits for a stored record.
fn check_limits(record: &Record<'_>, limits: &Limits) -> Result<(), RecordError> {
    let key_bytes = record.key.map_or(0, <[u8]>::len);
    let headers = record.headers.len();
    let header_bytes = record.headers.encoded_len();
    let exceeded = if key_bytes > limits.key_bytes {
        LimitExceeded::KeyTooLong { actual: key_bytes, limit: limits.key_bytes }
    } else if headers > limits.headers_per_record {
        LimitExceeded::TooManyHeaders { actual: headers, limit: limits.headers_per_record }
    } else if header_bytes > limits.header_bytes_per_record {
        LimitExceeded::HeadersTooLong { actual: header_bytes, limit: limits.header_bytes_per_record }
    } else {
        return Ok(());
    };
    Err(limit_error(&exceeded))
}

/// The error for a record that exceeds a limit of the node.
pub(super) fn limit_error(exceeded: &LimitExceeded) -> RecordError {
    let (field, rule) = match exceeded {
        LimitExceeded::KeyTooLong { .. } => (RecordField::Key, RecordRule::KeyTooLong),
        LimitExceeded::TooManyHeaders { .. } => (RecordField::Headers, RecordRule::TooManyHeaders),
        LimitExceeded::HeadersTooLong { .. } => (RecordField::Headers, RecordRule::HeadersTooLong),
    };
    RecordError::new(field, rule, exceeded.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const NOW: i64 = 1_000_000_000;

    fn check(config: &[(&str, &str)], has_key: bool, timestamp: Option<i64>) -> Result<i64, RecordRule> {
        let overrides: BTreeMap<_, _> =
            config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let config = TopicConfig::from_overrides(&overrides).unwrap();
        let limits = Limits::default();
        let rules = TopicRules::new(&config, &limits, Timestamp::from_millis(NOW));
        rules.check(has_key, timestamp).map(Timestamp::millis).map_err(|error| error.rule)
    }

    /// Timestamps lie in the topic's range and fit a number in JSON. A topic that stamps records itself accepts any
    /// such timestamp and replaces it.
    #[test]
    fn timestamps_are_bounded() {
        let outside = Err(RecordRule::TimestampOutOfRange);
        let invalid = Err(RecordRule::TimestampInvalid);
        let narrow = [("message.timestamp.before.max.ms", "1"), ("message.timestamp.after.max.ms", "2")];
        assert_eq!(
            [-2, -1, 2, 3].map(|shift| check(&narrow, false, Some(NOW + shift))),
            [outside, Ok(NOW - 1), Ok(NOW + 2), outside]
        );
        assert_eq!(check(&narrow, false, None), Ok(NOW));
        let never = i64::MAX.to_string();
        let wide = [("message.timestamp.before.max.ms", never.as_str()), ("message.timestamp.after.max.ms", &never)];
        let own = [("message.timestamp.type", "LogAppendTime")];
        let last = (1 << 53) - 1;
        assert_eq!(
            [-1, 0, last, last + 1].map(|at| check(&wide, false, Some(at))),
            [invalid, Ok(0), Ok(last), invalid]
        );
        assert_eq!(
            [-1, 0, last, last + 1].map(|at| check(&own, false, Some(at))),
            [invalid, Ok(NOW), Ok(NOW), invalid]
        );
    }

    /// Only compacted topics need keys.
    #[test]
    fn compacted_topics_need_keys() {
        let compacted = [("cleanup.policy", "compact")];
        assert_eq!(check(&compacted, false, None), Err(RecordRule::KeyRequired));
        assert_eq!([check(&compacted, true, None), check(&[], false, None)], [Ok(NOW); 2]);
    }
}
