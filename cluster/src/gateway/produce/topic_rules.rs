//! Validates records against the topic's config and the node's limits. No other file checks these rules.

use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;

use tidegate_model::metadata::image::Topic;
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::record::set::RecordError as LimitExceeded;
use tidegate_types::record::{Header, Record};
use tidegate_types::time::TimeBounds;
use tidegate_types::topic_config::{KeyIndexMode, TimestampType};
use tidegate_types::{Encoding, InvalidKey, Key, Limits, Offset, PartitionIndex, Timestamp, TopicConfig, partitioner};

/// The maximum number of record errors listed for one request. Further errors are only counted.
const ERRORS_MAX: usize = 1_000;

/// A record from a request, borrowed and not yet validated.
#[derive(Debug, Clone, Copy)]
pub struct NewRecord<'r> {
    /// The partition, if the client chose one.
    pub partition: Option<PartitionIndex>,
    /// The key. An empty key is distinct from no key.
    pub key: Option<&'r [u8]>,
    /// The value's encoding, such as JSON or text, which determines how it is returned to readers.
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
    Key,
    /// All headers together.
    Headers,
    /// The header at this index.
    Header(usize),
    Timestamp,
    Partition,
}

/// The validation rule that a rejected record violates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordRule {
    /// The record has no key, but the topic is compacted or has a key index. A key index also rejects an empty key.
    KeyRequired,
    /// The key is too long for the topic's key index.
    KeyTooLongForIndex,
    /// The topic has a key index, and the record is not in the partition that its key hashes to.
    KeyMisplaced,
    /// The topic holds streams, which only the Durable Streams protocol writes.
    StreamsOnly,
    /// The timestamp is further from the current time than the topic allows.
    TimestampOutOfRange,
    /// The timestamp is invalid under any topic config: it is negative, or too large to be represented exactly as a
    /// JSON number.
    TimestampInvalid,
    /// The request takes the timestamp from a field of the JSON value, and that field is not a valid time.
    InvalidTimestamp,
    /// The request takes the key from a field of the JSON value, and that field is an object or an array.
    InvalidKey,
    /// The key is longer than [`Limits::key_bytes`].
    KeyTooLong,
    /// The record has more headers than [`Limits::headers_per_record`].
    TooManyHeaders,
    /// The headers together exceed [`Limits::header_bytes_per_record`].
    HeadersTooLong,
    /// The record and the request name different partitions.
    PartitionDiffers,
    /// The record must set exactly one of several alternative fields, but sets none or several.
    ExactlyOneOf,
    /// The record sets several fields that are mutually exclusive.
    AtMostOneOf,
    /// The value is marked as JSON but is not valid JSON.
    NotJson,
    /// A record in a client-encoded batch has invalid attributes or an invalid timestamp.
    InvalidRecord,
    /// A delay, an expiry or a priority is outside its range.
    OutOfRange,
    /// The delivery delay is longer than the topic's `queue.hold.ms` allows.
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
            Self::KeyTooLong | Self::KeyTooLongForIndex => "key-too-long",
            Self::KeyMisplaced => "key-misplaced",
            Self::StreamsOnly => "streams-only",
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

    /// Whether this rule depends on the topic's config or the current time. If so, a request that violates it now may
    /// be a retry of a write that was accepted earlier.
    pub(super) const fn depends_on_topic(self) -> bool {
        matches!(
            self,
            Self::KeyRequired
                | Self::KeyTooLongForIndex
                | Self::KeyMisplaced
                | Self::TimestampOutOfRange
                | Self::DelayTooLong
        )
    }
}

/// The validation error of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// The record's index in the request, or in its client-encoded batch.
    pub index: usize,
    /// The part that breaks the rule.
    pub field: RecordField,
    pub rule: RecordRule,
    /// The message for the client, which states the violated rule and its limits.
    pub detail: Cow<'static, str>,
}

impl RecordError {
    /// Creates an error for the current record. [`Produce`](crate::gateway::Produce) fills in the index.
    pub fn new(field: RecordField, rule: RecordRule, detail: impl Into<Cow<'static, str>>) -> Self {
        Self { index: 0, field, rule, detail: detail.into() }
    }
}

/// The validation errors of the records in one request or one client-encoded batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordErrors {
    /// The first 1,000 errors, in record order.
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
        let first = self.listed.first().map_or("a record is invalid", |error| error.detail.as_ref());
        if self.count > 1 {
            write!(f, "{} records are invalid; the first error: {first}", self.count)
        } else {
            f.write_str(first)
        }
    }
}

/// The checks that records must pass, derived from a topic's current config and the current time.
#[derive(Debug)]
pub(super) struct TopicRules<'l> {
    pub(super) limits: &'l Limits,
    now: Timestamp,
    /// The accepted timestamps, in milliseconds.
    timestamps: RangeInclusive<i64>,
    replaces_timestamps: bool,
    requires_keys: bool,
    /// The topic's number of partitions, if it has a key index.
    indexed_partitions: Option<u32>,
    has_streams: bool,
    /// The topic's maximum batch size, `max.message.bytes`.
    pub(super) batch_bytes_max: usize,
}

impl<'l> TopicRules<'l> {
    /// Derives the rules from a topic's config. `bounds` is the range in which the current time lies, for a node that
    /// is unsure of its clock. A record's timestamp is accepted if it would be valid at any time in that range.
    pub(super) fn new(config: &TopicConfig, limits: &'l Limits, now: Timestamp, bounds: TimeBounds) -> Self {
        let replaces_timestamps = config.timestamp_type == TimestampType::LogAppendTime;
        // A timestamp is never negative, and never larger than a number in JSON can be.
        let largest = Offset::MAX.to_i64();
        let (earliest, _) = config.timestamp_range(bounds.earliest.min(now));
        let (_, latest) = config.timestamp_range(bounds.latest.max(now));
        Self {
            limits,
            now,
            timestamps: if replaces_timestamps { 0..=largest } else { earliest..=latest.min(largest) },
            replaces_timestamps,
            requires_keys: config.cleanup_policy.compact,
            indexed_partitions: None,
            has_streams: config.key_index == KeyIndexMode::Streams,
            batch_bytes_max: config.batch_bytes_max,
        }
    }

    /// Adds the rules of the topic's key index, if it has one.
    pub(super) fn with_index(self, topic: &Topic) -> Self {
        Self { indexed_partitions: topic.key_index_generation().map(|_| topic.partition_count()), ..self }
    }

    /// Checks that the topic's key index, if it has one, can find a record with this key in `partition`.
    #[inline]
    pub(super) fn check_key(&self, key: Option<&[u8]>, partition: PartitionIndex) -> Result<(), RecordError> {
        let Some(partition_count) = self.indexed_partitions else { return Ok(()) };
        if self.has_streams {
            let detail = "the topic has key.index=streams, so it is written only through /v1/topics/TOPIC/streams/NAME";
            return Err(RecordError::new(RecordField::Record, RecordRule::StreamsOnly, detail));
        }

        let key = key.unwrap_or_default();
        if key.is_empty() {
            let detail = "the topic has a key index, so every record needs a key that is not empty";
            return Err(RecordError::new(RecordField::Key, RecordRule::KeyRequired, detail));
        }
        if !Key::is_valid(key) {
            let detail = format!("the topic has a key index, so {}", InvalidKey(key.len()));
            return Err(RecordError::new(RecordField::Key, RecordRule::KeyTooLongForIndex, detail));
        }

        let own = partitioner::partition_for_key(key, partition_count);
        if own == partition {
            return Ok(());
        }
        let detail = format!(
            "the topic has a key index, so this key belongs in partition {own}, not {partition}; name no partition, \
             or use Kafka's default partitioner (with librdkafka, set partitioner=murmur2_random)"
        );
        Err(RecordError::new(RecordField::Key, RecordRule::KeyMisplaced, detail))
    }

    /// If the record alone would exceed `max.message.bytes`, returns the size of the smallest batch that could hold it.
    pub(super) fn excess_bytes(&self, record: &NewRecord<'_>) -> Option<usize> {
        Some(BATCH_HEADER_BYTES + record.content_bytes()).filter(|bytes| *bytes > self.batch_bytes_max)
    }

    /// Checks a record's timestamp, and that it has a key if the topic requires one. Returns the timestamp to store.
    /// Key and header sizes are checked later, during encoding.
    pub(super) fn check(&self, has_key: bool, timestamp: Option<i64>) -> Result<Timestamp, RecordError> {
        let timestamp = timestamp.unwrap_or(self.now.millis());
        if !self.timestamps.contains(&timestamp) {
            let earliest = self.timestamps.start();
            let latest = self.timestamps.end();
            let detail =
                format!("timestamp out of range: the topic accepts timestamps from {earliest} to {latest} ms now");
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

    /// Validates a record from a Kafka client. Such a record may lack a timestamp, and is exempt from the node's size
    /// limits on keys and headers.
    #[inline]
    pub(super) fn check_from_kafka(&self, record: &Record<'_>) -> Result<(), RecordError> {
        // Reject an encoding mark, because this path does not check the value against it and a restore would reject a
        // mismatch.
        if record.encoding != Encoding::Unknown {
            return Err(RecordError::new(
                RecordField::Record,
                RecordRule::InvalidRecord,
                "record attributes must be 0",
            ));
        }
        let timestamp = Some(record.timestamp.millis()).filter(|millis| *millis != -1);
        self.check(record.key.is_some(), timestamp).map(drop)
    }

    /// Validates a record in a batch that the client encoded itself.
    pub(super) fn check_stored(&self, record: &Record<'_>) -> Result<(), RecordError> {
        self.check(record.key.is_some(), Some(record.timestamp.millis()))?;
        check_limits(record, self.limits)
    }
}

/// Checks an already encoded record against the node's limits on keys and headers.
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
        let now = Timestamp::from_millis(NOW);
        let rules = TopicRules::new(&config, &limits, now, TimeBounds { earliest: now, latest: now });
        rules.check(has_key, timestamp).map(Timestamp::millis).map_err(|error| error.rule)
    }

    /// Timestamps must be in the topic's range and fit a JSON number. A topic that uses log append time accepts any
    /// timestamp that fits, and replaces it.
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
