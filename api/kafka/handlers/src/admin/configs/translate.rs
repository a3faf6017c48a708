//! Translates between Kafka's configs and Tidegate's: names that only one of them has, and the spelling of values.

use kafka_protocol::ResponseError;
use tidegate_cluster::Error;
use tidegate_types::topic_config::{self, ConfigType};
use tidegate_types::{cluster_config, group_config};

use crate::admin::items::Status;

/// Maximum size of a config value, because the metadata stores values verbatim.
const VALUE_BYTES_MAX: usize = 256;

/// Whether this topic config exists in Tidegate but not in Kafka.
pub(super) fn is_unknown_to_kafka(name: &str) -> bool {
    matches!(name, "durability" | "key.idle.ms" | "key.index" | "queue.hold.ms" | "value.encoding")
        || name.starts_with("idempotency.")
}

/// Returns the value to store for a topic config from a Kafka client.
pub(in crate::admin) fn topic_value(name: &str, value: &str) -> Result<String, Status> {
    let definition = topic_config::definition(name).ok_or_else(|| Error::UnknownConfig(name.to_owned()))?;
    spell(name, definition.kind, value)
}

/// Returns the value to store for a cluster config from a Kafka client. A name with another unit, such as
/// `log.retention.hours`, is refused, because the client would not find that name when it reads the configs back.
pub(super) fn cluster_value(name: &str, value: &str) -> Result<String, Status> {
    let definition = cluster_config::definition(name).ok_or_else(|| Error::UnknownClusterConfig(name.to_owned()))?;
    if definition.name != name {
        return Err(refuse(format!("{name} cannot be set with the Kafka protocol; set {}", definition.name)));
    }
    spell(name, definition.kind(), value)
}

/// Returns the value to store for a group config from a Kafka client.
pub(super) fn group_value(name: &str, value: &str) -> Result<String, Status> {
    spell(name, group_config::definition(name).map_err(refuse)?.kind(), value)
}

/// Splits the value of a list config into its elements.
pub(super) fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Removes the differences of spelling that Kafka ignores: spaces, and the case of booleans.
fn spell(name: &str, kind: ConfigType, value: &str) -> Result<String, Status> {
    // A list of replicas grows with the topic, and has a limit of its own.
    if value.len() > VALUE_BYTES_MAX && kind != ConfigType::Replicas {
        return Err(refuse(format!("the value of {name} has more than {VALUE_BYTES_MAX} bytes")));
    }

    let value = value.trim();
    Ok(match kind {
        ConfigType::Boolean | ConfigType::Only(_) => value.to_ascii_lowercase(),
        ConfigType::ListOf(_) | ConfigType::Replicas => Vec::from_iter(words(value)).join(","),
        _ => value.to_owned(),
    })
}

pub(super) fn refuse(message: impl std::fmt::Display) -> Status {
    Status::new(ResponseError::InvalidConfig, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka 4.4 has 37 topic configs. A new Tidegate config must either be removed from `WITHOUT_EFFECT` or be added
    /// to `is_unknown_to_kafka`.
    #[test]
    fn each_config_of_kafka_is_known_once() {
        let shared = topic_config::DEFINITIONS.iter().filter(|definition| !is_unknown_to_kafka(definition.name));
        assert_eq!(shared.count() + topic_config::WITHOUT_EFFECT.len(), 37);
        assert!(topic_config::WITHOUT_EFFECT.iter().all(|definition| !topic_config::acts(definition.name)));
    }
}
