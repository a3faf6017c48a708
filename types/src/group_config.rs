//! Configs of consumer groups, with Kafka's names. They apply to members with `group.protocol=consumer` and to share
//! consumers, which cannot set their own session timeout or heartbeat interval.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster_config::{self, ClusterConfigDefinition};

const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
const SHARE_OFFSET_RESET: &str = "share.auto.offset.reset";
/// The name of the config for a share group's delivery limit.
pub const SHARE_DELIVERIES: &str = "share.delivery.count.limit";
const SHARE_HEARTBEAT: &str = "share.heartbeat.interval.ms";
/// The name of the config for how long a share group locks a delivered record.
pub const SHARE_LEASE: &str = "share.record.lock.duration.ms";
const SHARE_TIMEOUT: &str = "share.session.timeout.ms";

/// The names of all configs of a group.
pub const NAMES: [&str; 7] = [
    HEARTBEAT_INTERVAL,
    SESSION_TIMEOUT,
    SHARE_OFFSET_RESET,
    SHARE_DELIVERIES,
    SHARE_HEARTBEAT,
    SHARE_LEASE,
    SHARE_TIMEOUT,
];

/// Returns the cluster config that defines the type and default value of the group config `name`.
///
/// # Errors
/// Returns a message if the config does not exist.
pub fn definition(name: &str) -> Result<&'static ClusterConfigDefinition, String> {
    let found = cluster_config::DEFINITIONS.iter().find(|default| default.name.strip_prefix("group.") == Some(name));
    found.filter(|_| NAMES.contains(&name)).ok_or_else(|| format!("there is no group config '{name}'"))
}

/// Checks that `name` is a group config and that `value` is valid for it.
///
/// # Errors
/// Returns a message if the config does not exist or does not accept the value.
pub fn check(name: &str, value: &str) -> Result<(), String> {
    let kind = definition(name)?.kind();
    if kind.accepts(value) { Ok(()) } else { Err(format!("{name} must be {kind}, not '{value}'")) }
}

/// The parsed values of a consumer group's configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupConfig {
    /// A member is removed from its consumer group if it sends no heartbeat to the group coordinator for this long
    /// (`consumer.session.timeout.ms`).
    pub session_timeout: Duration,
    /// `consumer.heartbeat.interval.ms`, but at most a third of the session timeout.
    pub heartbeat_interval: Duration,
}

/// The parsed values of a share group's configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareConfig {
    /// The members' session timeout and heartbeat interval (`share.session.timeout.ms` and
    /// `share.heartbeat.interval.ms`).
    pub times: GroupConfig,
    /// Whether `share.auto.offset.reset` is `earliest`.
    pub begins_at_earliest: bool,
    /// The maximum number of deliveries of a record (`share.delivery.count.limit`).
    pub max_deliveries: u32,
    /// How long a delivered record stays locked for its consumer (`share.record.lock.duration.ms`).
    pub lease_ms: u32,
}

/// The configs of one group and those of its cluster.
#[derive(Clone, Copy)]
struct Values<'c> {
    own: Option<&'c BTreeMap<String, String>>,
    cluster: Option<&'c BTreeMap<String, String>>,
}

impl<'c> Values<'c> {
    fn text(self, name: &str) -> &'c str {
        let default = definition(name).map_or("", |default| cluster_config::accepted(self.cluster, default.name));
        let value = self.own.and_then(|own| own.get(name)).filter(|value| check(name, value).is_ok());
        value.map_or(default, String::as_str)
    }

    fn number(self, name: &str) -> u32 {
        self.text(name).parse().unwrap_or_default()
    }

    fn times(self, timeout: &str, interval: &str) -> GroupConfig {
        let millis = |name| Duration::from_millis(self.number(name).into());
        GroupConfig { session_timeout: millis(timeout), heartbeat_interval: millis(interval).min(millis(timeout) / 3) }
    }
}

impl GroupConfig {
    /// Reads a group's configs, falling back to the cluster's values and then to the defaults.
    pub fn of(own: Option<&BTreeMap<String, String>>, cluster: Option<&BTreeMap<String, String>>) -> Self {
        Values { own, cluster }.times(SESSION_TIMEOUT, HEARTBEAT_INTERVAL)
    }
}

impl ShareConfig {
    /// Reads a share group's configs, falling back to the cluster's values and then to the defaults.
    pub fn of(own: Option<&BTreeMap<String, String>>, cluster: Option<&BTreeMap<String, String>>) -> Self {
        let values = Values { own, cluster };
        Self {
            times: values.times(SHARE_TIMEOUT, SHARE_HEARTBEAT),
            begins_at_earliest: values.text(SHARE_OFFSET_RESET) == "earliest",
            max_deliveries: values.number(SHARE_DELIVERIES),
            lease_ms: values.number(SHARE_LEASE),
        }
    }
}
