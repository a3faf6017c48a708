//! Translates between Kafka's configs and Tidegate's: names that only one of them has, and the spelling of values.

use kafka_protocol::ResponseError;
use tidegate_cluster::Error;
use tidegate_types::topic_config::{self, ConfigType};
use tidegate_types::{cluster_config, group_config};

use crate::admin::items::Status;

/// Maximum size of a config value, because the metadata stores values verbatim.
const VALUE_BYTES_MAX: usize = 256;

/// The topic configs of Kafka 4.4 that Tidegate does not implement, with their Kafka defaults.
pub(super) const ONLY_IN_KAFKA: [(&str, &str); 16] = [
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.zstd.level", "3"),
    ("errors.deadletterqueue.group.enable", "false"),
    ("follower.replication.throttled.replicas", ""),
    ("leader.replication.throttled.replicas", ""),
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.decompressed.message.bytes", "2147483639"),
    ("preallocate", "false"),
    ("remote.copy.lag.bytes", "-1"),
    ("remote.copy.lag.ms", "0"),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
    ("segment.jitter.ms", "0"),
];

/// Kafka broker configs for components that Tidegate does not have. Any value is accepted and ignored.
const WITHOUT_EFFECT: [&str; 10] = [
    "background.threads",
    "leader.replication.throttled.rate",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "sasl.kerberos.min.time.before.relogin",
    "sasl.kerberos.ticket.renew.jitter",
    "sasl.kerberos.ticket.renew.window.factor",
];

/// Whether this topic config exists in Tidegate but not in Kafka.
pub(super) fn is_unknown_to_kafka(name: &str) -> bool {
    matches!(name, "durability" | "queue.hold.ms" | "value.encoding") || name.starts_with("idempotency.")
}

/// Validates a topic config from a Kafka client, and returns the value to store. Returns `None` for a Kafka-only config
/// that can be ignored: one that is set to Kafka's default, or a `*.throttled.replicas` list.
pub(in crate::admin) fn topic_value(name: &str, value: &str) -> Result<Option<String>, Status> {
    if let Some(definition) = topic_config::definition(name) {
        return spell(name, definition.kind, value).map(Some);
    }
    let Some((_, default)) = ONLY_IN_KAFKA.iter().find(|(other, _)| *other == name) else {
        return Err(Error::UnknownConfig(name.to_owned()).into());
    };
    // The throttle applies to all replicas that a reassignment adds, so it needs no list.
    if name.ends_with(".throttled.replicas") || value.trim().eq_ignore_ascii_case(default) {
        return Ok(None);
    }
    Err(refuse(format!("{name} is not supported; only its default '{default}' is accepted")))
}

/// Validates a cluster config from a Kafka client, and returns the value to store; `None` if the config is ignored.
pub(super) fn cluster_value(name: &str, value: &str) -> Result<Option<String>, Status> {
    match cluster_config::definition(name) {
        Some(definition) => spell(definition.topic_config.unwrap_or(name), definition.kind(), value).map(Some),
        None if WITHOUT_EFFECT.contains(&name) => Ok(None),
        None => Err(Error::UnknownClusterConfig(name.to_owned()).into()),
    }
}

/// Validates a group config from a Kafka client, and returns the value to store.
pub(super) fn group_value(name: &str, value: &str) -> Result<Option<String>, Status> {
    spell(name, group_config::definition(name).map_err(refuse)?.kind(), value).map(Some)
}

/// Splits the value of a list config into its elements.
pub(super) fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Converts a config value from the format that Kafka accepts to the format that Tidegate accepts. Kafka allows a wider
/// range for `max.message.bytes`, `retention.bytes` and `segment.index.bytes`, so their values are clamped to
/// Tidegate's limits.
fn spell(name: &str, kind: ConfigType, value: &str) -> Result<String, Status> {
    if value.len() > VALUE_BYTES_MAX {
        return Err(refuse(format!("the value of {name} has more than {VALUE_BYTES_MAX} bytes")));
    }

    let value = value.trim();
    Ok(match (kind, name, value.parse::<i64>()) {
        (ConfigType::Boolean, ..) => value.to_ascii_lowercase(),
        (ConfigType::ListOf(_), ..) => Vec::from_iter(words(value)).join(","),
        (ConfigType::Integer { max, .. }, "max.message.bytes", Ok(number)) => number.min(max).to_string(),
        (ConfigType::Integer { min, .. }, "retention.bytes", Ok(number))
        | (ConfigType::Integer { min, .. }, "segment.index.bytes", Ok(number @ 4..)) => number.max(min).to_string(),
        _ => value.to_owned(),
    })
}

pub(super) fn refuse(message: impl std::fmt::Display) -> Status {
    Status::new(ResponseError::InvalidConfig, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka 4.4 has 37 topic configs. A new Tidegate config must either be removed from `ONLY_IN_KAFKA` or be added to
    /// `is_unknown_to_kafka`.
    #[test]
    fn each_config_of_kafka_is_known_once() {
        let shared = topic_config::DEFINITIONS.iter().filter(|definition| !is_unknown_to_kafka(definition.name));
        assert_eq!(shared.count() + ONLY_IN_KAFKA.len(), 37);
        assert!(ONLY_IN_KAFKA.iter().all(|(name, _)| topic_config::definition(name).is_none()));
    }
}
