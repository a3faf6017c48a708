//! Configs of consumer groups, with Kafka's names. They apply to members with `group.protocol=consumer`, which cannot
//! choose their own times.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster_config::{self, ClusterConfigDefinition};

const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

/// The names of all configs of a group.
pub const NAMES: [&str; 2] = [HEARTBEAT_INTERVAL, SESSION_TIMEOUT];

/// The config of the cluster that has the type and the default of a group's config.
///
/// # Errors
/// A sentence, if the config does not exist.
pub fn definition(name: &str) -> Result<&'static ClusterConfigDefinition, String> {
    let found = cluster_config::DEFINITIONS.iter().find(|default| default.name.strip_prefix("group.") == Some(name));
    found.filter(|_| NAMES.contains(&name)).ok_or_else(|| format!("there is no group config '{name}'"))
}

/// Checks a name and a value.
///
/// # Errors
/// A sentence, if the config does not exist or does not accept the value.
pub fn check(name: &str, value: &str) -> Result<(), String> {
    let kind = definition(name)?.kind();
    if kind.accepts(value) { Ok(()) } else { Err(format!("{name} must be {kind}, not '{value}'")) }
}

/// The configs of a group, with their types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupConfig {
    /// `consumer.session.timeout.ms`
    pub session_timeout: Duration,
    /// `consumer.heartbeat.interval.ms`, but at most a third of the session timeout.
    pub heartbeat_interval: Duration,
}

impl GroupConfig {
    /// The group's own values, else those of the cluster, else the defaults.
    pub fn of(own: Option<&BTreeMap<String, String>>, cluster: Option<&BTreeMap<String, String>>) -> Self {
        let millis = |name: &str| {
            let default = definition(name).map_or("", |default| cluster_config::accepted(cluster, default.name));
            let value = own.and_then(|own| own.get(name)).filter(|value| check(name, value).is_ok());
            Duration::from_millis(value.map_or(default, String::as_str).parse().unwrap_or_default())
        };
        let session_timeout = millis(SESSION_TIMEOUT);
        Self { session_timeout, heartbeat_interval: millis(HEARTBEAT_INTERVAL).min(session_timeout / 3) }
    }
}
