//! Topic configs, with Kafka's names where Kafka has them. One table defines the accepted values, the defaults and the
//! documentation.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::compression::Codec;
use crate::limits;
use crate::record::Encoding;
use crate::time::Timestamp;

/// The topic config `durability`, which decides whether a record must be synced to disk before it counts as written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Durability {
    /// A record counts as written once it has been synced to disk with `fdatasync`.
    Fsync,
    /// A record counts as written once it is in the page cache of all in-sync replicas, as in Kafka.
    Replicated,
}

impl Durability {
    /// Returns the weaker of the two guarantees.
    #[must_use]
    pub fn weaker(self, other: Self) -> Self {
        if self == Self::Fsync { other } else { self }
    }
}

/// The source of a record's timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's timestamp.
    CreateTime,
    /// The time at which the leader appended the record to the log.
    LogAppendTime,
}

/// The topic config `cleanup.policy`: whether old records are deleted by retention, compacted, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are deleted.
    pub delete: bool,
    /// The latest record of each key is kept.
    pub compact: bool,
}

/// The topic config `key.index`: whether records can be read by their key, and what a tombstone means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyIndexMode {
    None,
    /// Keys are indexed. Retention and compaction remove records as in any other topic.
    Lookup,
    /// Keys are indexed, and a record stays until its key is deleted or expires.
    History,
    /// As `History`, but each key is a stream, which only the Durable Streams protocol writes.
    Streams,
}

impl KeyIndexMode {
    /// Whether a record stays until its key is deleted, and a tombstone hides the key's earlier records.
    pub const fn keeps_history(self) -> bool {
        matches!(self, Self::History | Self::Streams)
    }
}

/// The type of a config's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigType {
    /// An integer. Both bounds are included.
    Integer {
        /// The smallest value.
        min: i64,
        /// The largest value.
        max: i64,
    },
    /// A number from 0 to 1.
    Ratio,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Any number of these words, separated by commas.
    ListOf(&'static [&'static str]),
    /// `true` or `false`.
    Boolean,
    /// Any number of IP networks, separated by commas.
    Networks,
    /// `*`, or any number of pairs `PARTITION:NODE`, separated by commas.
    Replicas,
    /// This value and no other.
    Only(&'static str),
}

/// Maximum size of a [`ConfigType::Replicas`] value, which is the limit for a string in the Kafka protocol.
const REPLICAS_BYTES_MAX: usize = 32_767;

impl fmt::Display for ConfigType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer { min: i64::MIN, max: i64::MAX } => f.write_str("a whole number"),
            Self::Integer { min, max: i64::MAX } => write!(f, "a whole number from {min}"),
            Self::Integer { min, max } => write!(f, "a whole number from {min} to {max}"),
            Self::Ratio => f.write_str("a number from 0 to 1"),
            Self::OneOf(words) => write!(f, "one of {}", words.join(", ")),
            Self::ListOf(words) => write!(f, "some of {}, separated by commas", words.join(", ")),
            Self::Boolean => f.write_str("true or false"),
            Self::Networks => f.write_str("networks such as 10.0.0.0/8 or fd00::/8, separated by commas"),
            Self::Replicas => f.write_str("* or pairs of a partition and a node such as 0:1, separated by commas"),
            Self::Only(value) => write!(f, "{value} (other values are not supported)"),
        }
    }
}

impl ConfigType {
    pub(crate) fn accepts(self, value: &str) -> bool {
        match self {
            Self::Integer { min, max } => value.parse().is_ok_and(|n: i64| (min..=max).contains(&n)),
            Self::Ratio => value.parse().is_ok_and(|n: f64| (0.0..=1.0).contains(&n)),
            Self::OneOf(words) => words.contains(&value),
            Self::ListOf(words) => value.is_empty() || value.split(',').all(|word| words.contains(&word.trim())),
            Self::Boolean => matches!(value, "true" | "false"),
            Self::Networks => networks(value).is_some(),
            Self::Replicas => {
                let is_number = |text: &str| text.trim().parse::<u32>().is_ok();
                let is_pair = |pair: &str| pair.split_once(':').is_some_and(|(a, b)| is_number(a) && is_number(b));
                matches!(value, "" | "*") || (value.len() <= REPLICAS_BYTES_MAX && value.split(',').all(is_pair))
            }
            Self::Only(only) => value == only,
        }
    }
}

/// Parses a comma-separated list of IP networks, the value of a [`ConfigType::Networks`] config.
pub(crate) fn networks(value: &str) -> Option<Vec<IpNet>> {
    value.split(',').map(str::trim).filter(|text| !text.is_empty()).map(|text| text.parse().ok()).collect()
}

/// Whether this version of Tidegate implements a config fully, partly or not at all. The config is validated and stored
/// in every case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigEffect {
    /// The config is fully implemented.
    Full,
    /// The config is only partly implemented. The text says which part.
    Part(&'static str),
    /// The config is accepted and stored, but has no effect yet.
    None,
}

impl ConfigEffect {
    /// Whether the config has an effect, as a machine-readable word: `yes`, `part` or `no`.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Full => "yes",
            Self::Part(_) => "part",
            Self::None => "no",
        }
    }
}

/// Describes whether the config has an effect, for the guide.
impl fmt::Display for ConfigEffect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "yes",
            Self::Part(part) => part,
            Self::None => "not yet",
        })
    }
}

/// The name, type, default value and description of a config.
#[derive(Debug, Clone, Copy)]
pub struct ConfigDefinition {
    /// Kafka's name for the config, or a name in the same style if Kafka has no such config.
    pub name: &'static str,
    /// The type of the value.
    pub kind: ConfigType,
    /// The default value.
    pub default: &'static str,
    /// A short description of the config, for the documentation.
    pub description: &'static str,
    /// Whether this version of Tidegate implements the config fully, partly or not at all.
    pub effect: ConfigEffect,
}

const fn at_least(min: i64) -> ConfigType {
    ConfigType::Integer { min, max: i64::MAX }
}

impl ConfigDefinition {
    /// The default for a topic with this replication factor. It differs from `default` only for `min.insync.replicas`,
    /// which defaults to a majority of the replicas.
    pub fn default_with(&self, replication_factor: u16) -> String {
        if self.name == "min.insync.replicas" {
            (replication_factor / 2 + 1).to_string()
        } else {
            self.default.to_owned()
        }
    }
}

pub(crate) const fn define(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    description: &'static str,
) -> ConfigDefinition {
    ConfigDefinition { name, kind, default, description, effect: ConfigEffect::Full }
}

/// Defines one of Kafka's configs that is stored but has no effect.
pub(crate) const fn without_effect(name: &'static str, kind: ConfigType, default: &'static str) -> ConfigDefinition {
    let description = "A Kafka config that is stored, but has no effect.";
    ConfigDefinition { name, kind, default, description, effect: ConfigEffect::None }
}

const fn only_default(name: &'static str, default: &'static str) -> ConfigDefinition {
    without_effect(name, ConfigType::Only(default), default)
}

/// The largest `long`, which means "never" in Kafka.
const NEVER: &str = "9223372036854775807";
/// A smaller `segment.index.bytes` acts as this value.
const INDEX_BYTES_MIN: u64 = 1024;

/// The name of the config for the default encoding of record values: JSON, text or bytes. HTTP readers receive a value
/// in this encoding if the value's producer did not specify one.
pub const VALUE_ENCODING: &str = "value.encoding";
/// The name of the config that limits how long queues can keep records past their retention.
pub const QUEUE_HOLD: &str = "queue.hold.ms";
/// The name of the config that gives a topic a key index. It has no cluster-wide default.
pub const KEY_INDEX: &str = "key.index";
/// The name of the config with the time after which an idle key expires. It has no cluster-wide default.
pub const KEY_IDLE: &str = "key.idle.ms";

/// All topic configs, ordered by name.
#[rustfmt::skip]
pub const DEFINITIONS: &[ConfigDefinition] = &[
    define("cleanup.policy", ConfigType::ListOf(&["delete", "compact"]), "delete", "How old records are removed: 'delete' deletes old segments; 'compact' keeps only the latest record of each key and requires keys. An empty list keeps all records."),
    define("compression.type", ConfigType::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]), "producer", "Compression of batches on disk; 'producer' keeps the producer's compression."),
    define("delete.retention.ms", at_least(0), "86400000", "How long a compacted topic keeps tombstones after their first compaction, in ms."),
    define("durability", ConfigType::OneOf(&["fsync", "replicated"]), "fsync", "When a record counts as written: 'fsync' when it is synced to disk, 'replicated' when the operating system has it on every in-sync replica."),
    define("file.delete.delay.ms", at_least(0), "60000", "How long a segment's files stay on disk after retention deletes the segment, in ms. A trim deletes files immediately."),
    define("flush.messages", at_least(1), NEVER, "Number of records between syncs with durability=replicated."),
    define("flush.ms", at_least(0), NEVER, "Time between syncs with durability=replicated, in ms."),
    define("idempotency.window.entries", ConfigType::Integer { min: 1, max: 2_000_000 }, "1000000", "Maximum number of Idempotency-Keys that a partition stores. When it is exceeded, the oldest keys are removed."),
    define("idempotency.window.ms", ConfigType::Integer { min: 1_000, max: 604_800_000 }, "600000", "How long a partition stores an Idempotency-Key after its records were written, in ms."),
    define("index.interval.bytes", ConfigType::Integer { min: 0, max: i32::MAX as i64 }, "4096", "Size of the log between two entries of the offset index, in bytes."),
    define(KEY_IDLE, at_least(-1), "-1", "How long after its last record a key is deleted, in ms; -1 means never, and other values must be at least 1000. A topic with key.index=history must set it. With key.index=streams, it is the default and maximum TTL of a stream. Other topics cannot set it."),
    define(KEY_INDEX, ConfigType::OneOf(&["none", "lookup", "history", "streams"]), "none", "Whether records can be read by key. 'lookup' adds an index to any topic. 'history' also keeps every record until its key is deleted or expires, and 'streams' is a history that only the Durable Streams protocol writes; these two can be chosen only when the topic is created. All three require keys and a fixed number of partitions."),
    define("max.compaction.lag.ms", at_least(1), NEVER, "Maximum time between writing a record and compacting it, in ms."),
    define("max.message.bytes", ConfigType::Integer { min: 0, max: i32::MAX as i64 }, "1048588", "Maximum size of a stored batch, in bytes. A value above 32 MiB acts as 32 MiB."),
    define("message.timestamp.after.max.ms", at_least(0), "3600000", "Maximum time by which a record's timestamp can be later than the node's clock, in ms."),
    define("message.timestamp.before.max.ms", at_least(0), NEVER, "Maximum time by which a record's timestamp can be earlier than the node's clock, in ms."),
    define("message.timestamp.type", ConfigType::OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime", "Source of records' timestamps: the producer (CreateTime) or the leader's clock at the time of writing (LogAppendTime)."),
    define("min.cleanable.dirty.ratio", ConfigType::Ratio, "0.5", "Fraction of a log's bytes that must be uncompacted before the log is compacted."),
    define("min.compaction.lag.ms", at_least(0), "0", "Minimum time between writing a record and compacting it, in ms."),
    define("min.insync.replicas", ConfigType::Integer { min: 1, max: i32::MAX as i64 }, "1", "Minimum number of in-sync replicas for a write with acks=all to be accepted. Unlike in Kafka, the default is a majority of the partition's replicas: 1 of 1, 2 of 2 or 3, and 3 of 4 or 5."),
    define(QUEUE_HOLD, at_least(0), "2592000000", "How long past retention.ms a record is kept if a queue has not finished it, in ms. It is also the maximum delivery delay of a record."),
    define("retention.bytes", at_least(i64::MIN), "-1", "Maximum size of a partition in bytes. When it is exceeded, the oldest segments are deleted; a negative value means no limit."),
    define("retention.ms", at_least(-1), "604800000", "How long records are kept after they were written, in ms. Record timestamps are ignored; -1 means no limit."),
    define("segment.bytes", ConfigType::Integer { min: limits::SEGMENT_BYTES_MIN as i64, max: limits::SEGMENT_BYTES_MAX as i64 }, "1073741824", "Maximum size of a segment in bytes. When it is reached, a new segment starts."),
    define("segment.index.bytes", ConfigType::Integer { min: 4, max: i32::MAX as i64 }, "10485760", "Maximum size of a segment's index in bytes. When it is reached, a new segment starts. A value below 1024 acts as 1024."),
    define("segment.ms", at_least(1), "604800000", "Maximum time for which a segment is written, in ms. When it is reached, a new segment starts. Record timestamps are ignored."),
    define("unclean.leader.election.enable", ConfigType::Boolean, "false", "Whether an out-of-sync replica can become the leader if no other replica can, which may lose acknowledged records. Even if false, the longest log is elected uncleanly when all replicas have reported their logs and none is intact, unless the eligible replicas are all empty, unreadable or older copies."),
    define(VALUE_ENCODING, ConfigType::OneOf(&["unknown", "json", "text", "bytes"]), "unknown", "Encoding in which HTTP readers receive values that were written without an encoding, for example by Kafka clients. The stored bytes do not change."),
];

/// The topic configs of Kafka 4.4 that Tidegate does not implement, with Kafka's defaults. They are stored anyway,
/// because tools such as Terraform repeat a change until they read back what they wrote.
pub const WITHOUT_EFFECT: &[ConfigDefinition] = &[
    only_default("compression.gzip.level", "-1"),
    only_default("compression.lz4.level", "9"),
    only_default("compression.zstd.level", "3"),
    only_default("errors.deadletterqueue.group.enable", "false"),
    // The throttle applies to all replicas that a reassignment adds, so it needs no list.
    without_effect("follower.replication.throttled.replicas", ConfigType::Replicas, ""),
    without_effect("leader.replication.throttled.replicas", ConfigType::Replicas, ""),
    only_default("local.retention.bytes", "-2"),
    only_default("local.retention.ms", "-2"),
    only_default("max.decompressed.message.bytes", "2147483639"),
    only_default("preallocate", "false"),
    only_default("remote.copy.lag.bytes", "-1"),
    only_default("remote.copy.lag.ms", "0"),
    only_default("remote.log.copy.disable", "false"),
    only_default("remote.log.delete.on.disable", "false"),
    only_default("remote.storage.enable", "false"),
    only_default("segment.jitter.ms", "0"),
];

/// Why a config was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The config does not exist.
    #[error("there is no topic config '{0}'")]
    Unknown(String),
    /// The value is not accepted.
    #[error("{name} must be {kind}, not '{value}'")]
    Value {
        name: &'static str,
        /// The type of value that the config requires.
        kind: ConfigType,
        /// The value that was given.
        value: String,
    },
}

/// Looks up the definition of the topic config `name`.
pub fn definition(name: &str) -> Option<&'static ConfigDefinition> {
    DEFINITIONS.iter().chain(WITHOUT_EFFECT).find(|d| d.name == name)
}

/// Whether setting the topic config `name` has an effect in this version.
///
/// Returns true for an unknown name, because the caller may be a client that is older than the node and does not know
/// all of the node's configs.
pub fn acts(name: &str) -> bool {
    definition(name).is_none_or(|definition| definition.effect != ConfigEffect::None)
}

/// A warning for a config that has no effect, or only a partial one.
pub fn caution(name: &str) -> Option<String> {
    match definition(name)?.effect {
        ConfigEffect::Full => None,
        ConfigEffect::Part(part) => Some(format!("{name} has only a partial effect in this version: {part}")),
        ConfigEffect::None => Some(format!("{name} is stored, but has no effect in this version")),
    }
}

/// Checks that `name` is a topic config and that `value` is valid for it.
///
/// # Errors
/// [`ConfigError`] if the config does not exist or does not accept the value.
pub fn check(name: &str, value: &str) -> Result<(), ConfigError> {
    let definition = definition(name).ok_or_else(|| ConfigError::Unknown(name.to_owned()))?;
    if definition.kind.accepts(value) {
        return Ok(());
    }
    Err(ConfigError::Value { name: definition.name, kind: definition.kind, value: value.to_owned() })
}

/// The parsed values of a topic's configs.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicConfig {
    /// Whether old records are deleted, compacted or both (`cleanup.policy`).
    pub cleanup_policy: CleanupPolicy,
    /// The codec for stored batches (`compression.type`); `None` keeps the producer's compression.
    pub compression: Option<Codec>,
    /// The maximum time before a record is compacted (`max.compaction.lag.ms`).
    pub compaction_lag_ms_max: i64,
    /// The minimum time before a record is compacted (`min.compaction.lag.ms`).
    pub compaction_lag_ms_min: i64,
    /// How long compaction keeps tombstones (`delete.retention.ms`).
    pub delete_retention_ms: i64,
    /// The uncompacted fraction of the log that triggers compaction (`min.cleanable.dirty.ratio`).
    pub dirty_ratio_min: f64,
    /// Whether a record must be synced to disk before it counts as written (`durability`).
    pub durability: Durability,
    /// The number of records between syncs with `durability=replicated` (`flush.messages`).
    pub flush_records: u64,
    /// The time between syncs with `durability=replicated` (`flush.ms`); `None` disables timed syncs.
    pub flush_interval: Option<Duration>,
    /// The maximum number of idempotency keys that a partition remembers (`idempotency.window.entries`).
    pub key_window_entries: usize,
    /// How long a partition remembers an idempotency key (`idempotency.window.ms`).
    pub key_window_ms: i64,
    /// The bytes of log data between two entries of the offset index (`index.interval.bytes`).
    pub index_interval_bytes: u64,
    /// Whether records can be read by their key (`key.index`).
    pub key_index: KeyIndexMode,
    /// How long after its last record a key of a history is deleted (`key.idle.ms`); `None` means never.
    pub key_idle_ms: Option<i64>,
    /// The maximum size of a stored batch (`max.message.bytes`).
    pub batch_bytes_max: usize,
    /// Whether the producer or the leader sets record timestamps (`message.timestamp.type`).
    pub timestamp_type: TimestampType,
    /// How far a record's timestamp may lie in the past (`message.timestamp.before.max.ms`).
    pub timestamp_before_max_ms: i64,
    /// How far a record's timestamp may lie in the future (`message.timestamp.after.max.ms`).
    pub timestamp_after_max_ms: i64,
    /// The number of in-sync replicas that a write requires (`min.insync.replicas`); `None` means a majority of the
    /// partition's replicas.
    pub in_sync_min: Option<usize>,
    /// Whether an out-of-sync replica may become the leader (`unclean.leader.election.enable`).
    pub unclean_election: bool,
    /// How long records are kept (`retention.ms`); `None` means no limit.
    pub retention_ms: Option<i64>,
    /// The partition size above which old segments are deleted (`retention.bytes`); `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// How long a segment's files stay on disk after retention deletes it (`file.delete.delay.ms`).
    pub file_delete_delay_ms: u64,
    /// The segment size at which the log rolls (`segment.bytes`).
    pub segment_bytes: u64,
    /// The index size at which the log rolls (`segment.index.bytes`).
    pub segment_index_bytes: u64,
    /// How long past `retention.ms` a record is kept if a queue's workers have not finished processing it
    /// (`queue.hold.ms`).
    pub queue_hold_ms: i64,
    /// The segment age at which the log rolls (`segment.ms`).
    pub segment_ms: u64,
    /// The encoding in which HTTP readers receive values that were written without one (`value.encoding`).
    pub value_encoding: Encoding,
}

impl TopicConfig {
    /// Builds a topic's config by applying `overrides` to the defaults.
    ///
    /// # Errors
    /// As [`check`].
    pub fn from_overrides(overrides: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        for (name, value) in overrides {
            check(name, value)?;
        }
        let get = |name: &str| match overrides.get(name) {
            Some(value) => value.as_str(),
            None => definition(name).map_or("", |d| d.default),
        };
        // All values were checked, so they can be parsed. A test checks the defaults.
        let integer = |name: &str| get(name).parse::<i64>().unwrap_or_default();
        let unsigned = |name: &str| u64::try_from(integer(name)).unwrap_or_default();
        let bounded = |name: &str| (integer(name) >= 0).then(|| integer(name));
        let policies: Vec<_> = get("cleanup.policy").split(',').map(str::trim).collect();
        let key_index = match get(KEY_INDEX) {
            "lookup" => KeyIndexMode::Lookup,
            "history" => KeyIndexMode::History,
            "streams" => KeyIndexMode::Streams,
            _ => KeyIndexMode::None,
        };
        Ok(Self {
            // Compaction is what removes the deleted keys of a history.
            cleanup_policy: CleanupPolicy {
                delete: policies.contains(&"delete"),
                compact: policies.contains(&"compact") || key_index.keeps_history(),
            },
            key_index,
            key_idle_ms: bounded(KEY_IDLE),
            compression: Codec::ALL.into_iter().find(|codec| codec.name() == get("compression.type")),
            compaction_lag_ms_max: integer("max.compaction.lag.ms"),
            compaction_lag_ms_min: integer("min.compaction.lag.ms"),
            delete_retention_ms: integer("delete.retention.ms"),
            in_sync_min: overrides.get("min.insync.replicas").and_then(|value| value.parse().ok()),
            unclean_election: get("unclean.leader.election.enable") == "true",
            dirty_ratio_min: get("min.cleanable.dirty.ratio").parse().unwrap_or_default(),
            durability: if get("durability") == "fsync" { Durability::Fsync } else { Durability::Replicated },
            flush_records: unsigned("flush.messages"),
            flush_interval: Some(unsigned("flush.ms")).filter(|_| get("flush.ms") != NEVER).map(Duration::from_millis),
            key_window_entries: usize::try_from(integer("idempotency.window.entries")).unwrap_or_default(),
            key_window_ms: integer("idempotency.window.ms"),
            index_interval_bytes: unsigned("index.interval.bytes"),
            batch_bytes_max: usize::try_from(integer("max.message.bytes"))
                .unwrap_or_default()
                .min(limits::BATCH_BYTES_MAX),
            timestamp_type: match get("message.timestamp.type") {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max_ms: integer("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: integer("message.timestamp.after.max.ms"),
            retention_ms: bounded("retention.ms"),
            retention_bytes: bounded("retention.bytes").map(i64::unsigned_abs),
            file_delete_delay_ms: unsigned("file.delete.delay.ms"),
            segment_bytes: unsigned("segment.bytes"),
            segment_index_bytes: unsigned("segment.index.bytes").max(INDEX_BYTES_MIN),
            queue_hold_ms: integer(QUEUE_HOLD),
            segment_ms: unsigned("segment.ms"),
            value_encoding: Encoding::from_config(get(VALUE_ENCODING)),
        })
    }

    /// The earliest and the latest timestamp, in ms, that a record may have at the time `now`. Never negative.
    pub fn timestamp_range(&self, now: Timestamp) -> (i64, i64) {
        let now = now.millis();
        (now.saturating_sub(self.timestamp_before_max_ms).max(0), now.saturating_add(self.timestamp_after_max_ms))
    }
}

impl Default for TopicConfig {
    fn default() -> Self {
        match Self::from_overrides(&BTreeMap::new()) {
            Ok(config) => config,
            Err(error) => unreachable!("no overrides, no error: {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every default is accepted by its own config. Names are ordered and distinct.
    #[test]
    fn defaults_are_valid() {
        for d in DEFINITIONS.iter().chain(WITHOUT_EFFECT) {
            assert_eq!(check(d.name, d.default), Ok(()), "{}", d.name);
        }
        assert!(DEFINITIONS.is_sorted_by(|a, b| a.name < b.name));
        let config = TopicConfig::default();
        assert_eq!((config.segment_bytes, config.batch_bytes_max), (1 << 30, limits::BATCH_BYTES_DEFAULT));
        assert_eq!((config.durability, config.compression), (Durability::Fsync, None));
        assert_eq!((config.retention_ms, config.retention_bytes), (Some(604_800_000), None));
        assert!(config.cleanup_policy.delete && !config.cleanup_policy.compact);
    }

    /// There is a warning for a config exactly if it has no effect or only a partial one.
    #[test]
    fn configs_without_effect_have_a_warning() {
        for definition in DEFINITIONS.iter().chain(WITHOUT_EFFECT) {
            let said = caution(definition.name);
            match definition.effect {
                ConfigEffect::Full => assert_eq!(said, None),
                ConfigEffect::Part(part) => {
                    assert!(acts(definition.name) && said.is_some_and(|said| said.contains(part)))
                }
                ConfigEffect::None => {
                    assert!(!acts(definition.name) && said.is_some_and(|said| said.contains("has no effect")))
                }
            }
        }
        assert!(acts("a.newer.key") && caution("a.newer.key").is_none());
    }

    /// A value that only Kafka can honour is accepted, and acts as the nearest value that Tidegate supports.
    #[test]
    fn kafkas_wider_ranges_are_limited() {
        let given = [("max.message.bytes", "52428800"), ("segment.index.bytes", "4"), ("retention.bytes", "-2")];
        let overrides = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let config = TopicConfig::from_overrides(&overrides).unwrap();
        assert_eq!(
            (config.batch_bytes_max, config.segment_index_bytes, config.retention_bytes),
            (32 << 20, 1024, None)
        );
    }

    /// A value outside the bounds is refused, and the error has the bounds.
    #[test]
    fn values_out_of_bounds_are_refused() {
        for (name, bad) in [
            ("segment.bytes", "1"),
            ("segment.bytes", "1GiB"),
            ("retention.ms", "-2"),
            ("retention.ms", "9223372036854775808"),
            ("cleanup.policy", ","),
            ("cleanup.policy", "compact,purge"),
            ("durability", "none"),
            ("preallocate", "true"),
            ("leader.replication.throttled.replicas", "0:1,2"),
            ("min.cleanable.dirty.ratio", "NaN"),
            ("unclean.leader.election.enable", "yes"),
        ] {
            assert!(matches!(check(name, bad), Err(ConfigError::Value { .. })), "{name}={bad}");
        }
        assert_eq!(check("retention.hours", "1"), Err(ConfigError::Unknown("retention.hours".into())));
        let policy = BTreeMap::from([("cleanup.policy".to_owned(), "compact, delete".to_owned())]);
        let parsed = TopicConfig::from_overrides(&policy).unwrap();
        assert!(parsed.cleanup_policy.delete && parsed.cleanup_policy.compact);
    }
}
