//! Configs of the cluster: the defaults for topic configs, with the names that Kafka's brokers use.
//!
//! Each config is stored under one name and in one unit, so that setting `log.retention.hours` replaces an earlier
//! `log.retention.ms`. Kafka stores both and then ignores the hours. If several units are given at once, the smallest
//! wins, as in Kafka.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::limits;
use crate::topic_config::{self, ConfigDefinition, ConfigEffect, ConfigType, without_effect};

/// The definition of a cluster-wide config, which corresponds to a broker config in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterConfigDefinition {
    /// Kafka's name for the config, or a name in the same style if Kafka has no such config.
    pub name: &'static str,
    /// The name of the topic config whose default value this cluster config sets; `None` if this config applies to the
    /// cluster itself.
    pub topic_config: Option<&'static str>,
}

const PARTITIONS: &str = "num.partitions";
const RETENTION: &str = "log.retention.ms";
const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const AUTO_REBALANCE: &str = "auto.leader.rebalance.enable";
const HEARTBEAT_INTERVAL: &str = "broker.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "broker.session.timeout.ms";
const LEARNER_TIMEOUT: &str = "controller.learner.timeout.ms";
const REBALANCE_INTERVAL: &str = "leader.imbalance.check.interval.seconds";
const MEMBER_HEARTBEAT: &str = "group.consumer.heartbeat.interval.ms";
const MEMBER_TIMEOUT: &str = "group.consumer.session.timeout.ms";
const REPLICA_LAG: &str = "replica.lag.time.max.ms";
const TRANSACTION_TIMEOUT: &str = "transaction.max.timeout.ms";
/// The name of the config that lets Kafka's clients create topics by requesting their metadata.
pub const AUTO_CREATE_TOPICS: &str = "auto.create.topics.enable";
/// The name of the config with the default throttle of reassignments.
pub const REASSIGNMENT_THROTTLE: &str = "follower.replication.throttled.rate";
const INITIAL_REBALANCE_DELAY: &str = "group.initial.rebalance.delay.ms";
/// The name of the config that lists the private networks to which queues may push records over HTTP.
pub const PUSH_NETWORKS: &str = "push.allowed.networks";
const SHARE_OFFSET_RESET: &str = "group.share.auto.offset.reset";
const SHARE_DELIVERIES: &str = "group.share.delivery.count.limit";
const SHARE_HEARTBEAT: &str = "group.share.heartbeat.interval.ms";
const SHARE_LEASE: &str = "group.share.record.lock.duration.ms";
const SHARE_TIMEOUT: &str = "group.share.session.timeout.ms";
/// The name of the config that sets the number of voters in the metadata quorum.
pub const QUORUM_SIZE: &str = "controller.quorum.size";

const fn from(min: i64) -> ConfigType {
    ConfigType::Integer { min, max: i32::MAX as i64 }
}

/// The cluster's own configs, as opposed to the defaults for topic configs.
#[rustfmt::skip] // One config per line.
const OWN: &[ConfigDefinition] = &[
    topic_config::define(AUTO_CREATE_TOPICS, ConfigType::Boolean, "false", "Whether a missing topic is created when a Kafka client requests its metadata. The client needs permission to create the topic. HTTP requests are not affected. The default is true on a node that listens only on loopback and requires no credentials."),
    topic_config::define(AUTO_REBALANCE, ConfigType::Boolean, "true", "Whether the controller automatically moves leadership back to each partition's preferred leader."),
    topic_config::define(HEARTBEAT_INTERVAL, from(10), "300", "Interval between a node's heartbeats to the controller, in ms; capped at a third of broker.session.timeout.ms."),
    topic_config::define(SESSION_TIMEOUT, from(500), "2000", "Time without a heartbeat after which the controller fences a node, in ms."),
    topic_config::define(LEARNER_TIMEOUT, from(1_000), "3600000", "Time without a heartbeat after which the controller stops sending metadata to a node that does not vote, in ms."),
    topic_config::define(QUORUM_SIZE, ConfigType::OneOf(&["1", "3", "5"]), "3", "Number of voters in the metadata quorum, provided that enough nodes have the controller role."),
    topic_config::define(REASSIGNMENT_THROTTLE, ConfigType::Integer { min: 1, max: i64::MAX }, "9223372036854775807", "Replication throttle for each reassignment that does not set its own, in bytes per second for each receiving node."),
    topic_config::define(MEMBER_HEARTBEAT, ConfigType::Integer { min: 100, max: 60_000 }, "5000", "Heartbeat interval of a Kafka client with group.protocol=consumer, in ms; capped at a third of its session timeout."),
    topic_config::define(MEMBER_TIMEOUT, ConfigType::Integer { min: 1_000, max: 1_800_000 }, "45000", "Time without a heartbeat after which a Kafka client with group.protocol=consumer is removed from its group, in ms."),
    topic_config::define(INITIAL_REBALANCE_DELAY, from(0), "3000", "How long an empty group waits for more classic Kafka members before its first rebalance, in ms."),
    topic_config::define(SHARE_OFFSET_RESET, ConfigType::OneOf(&["earliest", "latest"]), "latest", "Where a queue starts reading a topic that a Kafka share consumer adds to it."),
    topic_config::define(SHARE_DELIVERIES, from(1), "5", "The max_deliveries of a queue that a Kafka share consumer creates."),
    topic_config::define(SHARE_HEARTBEAT, ConfigType::Integer { min: 100, max: 60_000 }, "5000", "Heartbeat interval of a Kafka share consumer, in ms; capped at a third of its session timeout."),
    topic_config::define(SHARE_LEASE, ConfigType::Integer { min: 100, max: 43_200_000 }, "30000", "The lease_ms of a queue that a Kafka share consumer creates."),
    topic_config::define(SHARE_TIMEOUT, ConfigType::Integer { min: 1_000, max: 1_800_000 }, "45000", "Time without a heartbeat after which a Kafka share consumer is no longer listed as a member, in ms."),
    topic_config::define(REBALANCE_INTERVAL, from(1), "300", "Interval between checks for partitions that are not led by their preferred leader, in seconds."),
    topic_config::define(PARTITIONS, ConfigType::Integer { min: 1, max: limits::PARTITIONS_PER_TOPIC_MAX as i64 }, "1", "Number of partitions of a new topic, if the request does not set it."),
    topic_config::define(OFFSETS_RETENTION, from(1), "10080", "How long an empty consumer group and its offsets are kept, in minutes. It also applies to a group's offsets in a topic that its members no longer read."),
    topic_config::define(PUSH_NETWORKS, ConfigType::Networks, "", "Private networks to which queues may push, with http or https. Other pushes go only to public addresses, with https."),
    topic_config::define(REPLICA_LAG, from(100), "10000", "Time after which a follower that has not replicated a record is removed from the in-sync replicas, in ms."),
    topic_config::define(TRANSACTION_TIMEOUT, ConfigType::Integer { min: 1, max: 900_000 }, "900000", "Maximum timeout that a transaction can request, in ms."),
];

/// Configs of Kafka's brokers for components that Tidegate does not have, with the defaults of Kafka 4.4. They are
/// stored for the same reason as [`topic_config::WITHOUT_EFFECT`].
const OF_KAFKA: [ConfigDefinition; 10] = [
    without_effect("background.threads", from(1), "10"),
    without_effect("leader.replication.throttled.rate", ANY_COUNT, "9223372036854775807"),
    without_effect("log.cleaner.threads", from(0), "1"),
    without_effect("num.io.threads", from(1), "8"),
    without_effect("num.network.threads", from(1), "3"),
    without_effect("num.replica.fetchers", from(1), "1"),
    without_effect("replica.alter.log.dirs.io.max.bytes.per.second", ANY_COUNT, "9223372036854775807"),
    without_effect("sasl.kerberos.min.time.before.relogin", ANY_COUNT, "60000"),
    without_effect("sasl.kerberos.ticket.renew.jitter", ConfigType::Ratio, "0.05"),
    without_effect("sasl.kerberos.ticket.renew.window.factor", ConfigType::Ratio, "0.8"),
];
const ANY_COUNT: ConfigType = ConfigType::Integer { min: 0, max: i64::MAX };

const fn own(name: &'static str) -> ClusterConfigDefinition {
    ClusterConfigDefinition { name, topic_config: None }
}

const fn define(name: &'static str, topic_config: &'static str) -> ClusterConfigDefinition {
    ClusterConfigDefinition { name, topic_config: Some(topic_config) }
}

/// All configs of the cluster, ordered by name.
pub const DEFINITIONS: &[ClusterConfigDefinition] = &[
    own(AUTO_CREATE_TOPICS),
    own(AUTO_REBALANCE),
    own(HEARTBEAT_INTERVAL),
    own(SESSION_TIMEOUT),
    define("compression.type", "compression.type"),
    own(LEARNER_TIMEOUT),
    own(QUORUM_SIZE),
    define("durability", "durability"),
    own(REASSIGNMENT_THROTTLE),
    own(MEMBER_HEARTBEAT),
    own(MEMBER_TIMEOUT),
    own(INITIAL_REBALANCE_DELAY),
    own(SHARE_OFFSET_RESET),
    own(SHARE_DELIVERIES),
    own(SHARE_HEARTBEAT),
    own(SHARE_LEASE),
    own(SHARE_TIMEOUT),
    define("idempotency.window.entries", "idempotency.window.entries"),
    define("idempotency.window.ms", "idempotency.window.ms"),
    own(REBALANCE_INTERVAL),
    define("log.cleaner.delete.retention.ms", "delete.retention.ms"),
    define("log.cleaner.max.compaction.lag.ms", "max.compaction.lag.ms"),
    define("log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio"),
    define("log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms"),
    define("log.cleanup.policy", "cleanup.policy"),
    define("log.flush.interval.messages", "flush.messages"),
    define("log.flush.interval.ms", "flush.ms"),
    define("log.index.interval.bytes", "index.interval.bytes"),
    define("log.index.size.max.bytes", "segment.index.bytes"),
    define("log.message.timestamp.after.max.ms", "message.timestamp.after.max.ms"),
    define("log.message.timestamp.before.max.ms", "message.timestamp.before.max.ms"),
    define("log.message.timestamp.type", "message.timestamp.type"),
    define("log.retention.bytes", "retention.bytes"),
    define(RETENTION, "retention.ms"),
    define("log.roll.ms", "segment.ms"),
    define("log.segment.bytes", "segment.bytes"),
    define("log.segment.delete.delay.ms", "file.delete.delay.ms"),
    define("message.max.bytes", "max.message.bytes"),
    define("min.insync.replicas", "min.insync.replicas"),
    own(PARTITIONS),
    own(OFFSETS_RETENTION),
    own(PUSH_NETWORKS),
    define(topic_config::QUEUE_HOLD, topic_config::QUEUE_HOLD),
    own(REPLICA_LAG),
    own(TRANSACTION_TIMEOUT),
    define("unclean.leader.election.enable", "unclean.leader.election.enable"),
    define(topic_config::VALUE_ENCODING, topic_config::VALUE_ENCODING),
];

/// An alternative name for a config that uses a larger unit, such as `log.retention.hours` for `log.retention.ms`.
struct Alias {
    name: &'static str,
    stored_as: &'static str,
    unit_ms: i64,
}

const ALIASES: &[Alias] = &[
    Alias { name: "log.retention.hours", stored_as: RETENTION, unit_ms: 3_600_000 },
    Alias { name: "log.retention.minutes", stored_as: RETENTION, unit_ms: 60_000 },
    Alias { name: "log.roll.hours", stored_as: "log.roll.ms", unit_ms: 3_600_000 },
];

impl ClusterConfigDefinition {
    fn topic(self) -> Option<&'static ConfigDefinition> {
        topic_config::definition(self.topic_config?)
    }

    /// Returns the definition that holds the config's type, default value and description.
    fn details(self) -> Option<&'static ConfigDefinition> {
        self.topic().or_else(|| OWN.iter().chain(&OF_KAFKA).find(|own| own.name == self.name))
    }

    /// The type of the value.
    pub fn kind(self) -> ConfigType {
        self.details().map_or(ConfigType::Boolean, |details| details.kind)
    }

    /// Describes the values that the config accepts, for messages and documentation.
    pub fn valid_values(self) -> String {
        if self.name == RETENTION {
            "-1 (no bound) or a whole number from 1".to_owned()
        } else {
            self.kind().to_string()
        }
    }

    /// The default value.
    pub fn default(self) -> &'static str {
        self.details().map_or("", |details| details.default)
    }

    /// The default value for topics with this replication factor.
    pub fn default_with(self, replication_factor: u16) -> String {
        self.topic().map_or_else(|| self.default().to_owned(), |topic| topic.default_with(replication_factor))
    }

    /// A short description of the config, for the documentation.
    pub fn description(self) -> &'static str {
        self.details().map_or("", |details| details.description)
    }

    /// Whether this version of Tidegate implements the config fully, partly or not at all.
    pub fn effect(self) -> ConfigEffect {
        self.details().map_or(ConfigEffect::Full, |details| details.effect)
    }

    fn accepts(self, value: &str) -> bool {
        // 0 would delete the records of all topics. Kafka refuses it on brokers, too.
        self.kind().accepts(value) && !(self.name == RETENTION && value.parse() == Ok(0))
    }
}

/// Why a config was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The config does not exist.
    #[error("there is no cluster config '{0}'")]
    Unknown(String),
    /// The value is not accepted.
    #[error("{name} must be {valid_values}, not '{value}'")]
    Value {
        /// The config's name, as the user gave it.
        name: &'static str,
        /// The accepted values.
        valid_values: String,
        /// The rejected value, as the user gave it.
        value: String,
    },
}

/// A validated config setting, converted to the name and unit under which it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolved {
    /// The config name that the user gave. It may be an alias with a larger unit, such as `log.retention.hours`.
    pub given: &'static str,
    /// The definition of the config that the given name refers to.
    pub definition: ClusterConfigDefinition,
    /// The factor from the given unit to the stored unit.
    pub unit: i64,
    /// The config's value, converted to the unit in which it is stored.
    pub value: String,
}

/// Looks up a cluster config by its name, or by an alias such as `log.retention.hours`.
pub fn definition(name: &str) -> Option<ClusterConfigDefinition> {
    let stored_as = ALIASES.iter().find(|alias| alias.name == name).map_or(name, |alias| alias.stored_as);
    all().find(|definition| definition.name == stored_as)
}

fn all() -> impl Iterator<Item = ClusterConfigDefinition> {
    DEFINITIONS.iter().copied().chain(OF_KAFKA.map(|details| own(details.name)))
}

/// The configs to show for a cluster that has set `config`. A config without an effect is shown only if it is set.
pub fn listed(config: Option<&BTreeMap<String, String>>) -> impl Iterator<Item = ClusterConfigDefinition> {
    let is_set = move |name| config.is_some_and(|config| config.contains_key(name));
    all().filter(move |definition| definition.effect() != ConfigEffect::None || is_set(definition.name))
}

/// Checks a name and a value, and converts the value to the stored unit.
///
/// # Errors
/// [`ConfigError`] if the config does not exist or does not accept the value.
pub fn resolve(name: &str, value: &str) -> Result<Resolved, ConfigError> {
    let definition = definition(name).ok_or_else(|| ConfigError::Unknown(name.to_owned()))?;
    let (given, unit) = ALIASES
        .iter()
        .find(|alias| alias.name == name)
        .map_or((definition.name, 1), |alias| (alias.name, alias.unit_ms));
    let kept = match unit {
        1 => Some(value.to_owned()),
        // -1 means "no limit" in every unit.
        _ => value
            .parse()
            .ok()
            .and_then(|number: i64| if number < 0 { Some(number) } else { number.checked_mul(unit) })
            .map(|n| n.to_string()),
    };
    match kept.filter(|kept| definition.accepts(kept)) {
        Some(value) => Ok(Resolved { given, definition, unit, value }),
        None => {
            let is_bounded = unit == 1 || definition.name == RETENTION;
            let valid_values = if is_bounded { definition.valid_values() } else { "a whole number from 1".to_owned() };
            Err(ConfigError::Value { name: given, valid_values, value: value.to_owned() })
        }
    }
}

/// Returns the config values to store, by name. If a config is given in several units, the smallest unit wins: for
/// example, `log.retention.ms` overrides `log.retention.hours`.
pub fn settle(given: impl IntoIterator<Item = Resolved>) -> BTreeMap<String, String> {
    let mut kept = BTreeMap::<&str, Resolved>::new();
    for config in given {
        let is_finer = kept.get(config.definition.name).is_none_or(|other| config.unit <= other.unit);
        if is_finer {
            kept.insert(config.definition.name, config);
        }
    }
    kept.into_iter().map(|(name, config)| (name.to_owned(), config.value)).collect()
}

/// Extracts the defaults for topic configs from the cluster's configs, keyed by topic config name.
pub fn topic_defaults(config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let one = |definition: &ClusterConfigDefinition| {
        Some((definition.topic_config?.to_owned(), config.get(definition.name)?.clone()))
    };
    DEFINITIONS.iter().filter_map(one).collect()
}

/// The default number of partitions for a new topic.
pub fn partitions(config: &BTreeMap<String, String>) -> u32 {
    // The value may come from a version with other limits.
    let known = config.get(PARTITIONS).and_then(|text| text.parse().ok());
    known.filter(|partitions| (1..=limits::PARTITIONS_PER_TOPIC_MAX).contains(partitions)).unwrap_or(1)
}

/// The time until a group without members is deleted.
pub fn offsets_retention(config: Option<&BTreeMap<String, String>>) -> Duration {
    let minutes = config.and_then(|config| config.get(OFFSETS_RETENTION)?.parse().ok());
    Duration::from_secs(60 * u64::from(minutes.unwrap_or(10_080_u32)))
}

/// How long an empty consumer group waits for more members before its first rebalance, in Kafka's classic group
/// protocol.
pub fn initial_rebalance_delay(config: Option<&BTreeMap<String, String>>) -> Duration {
    Duration::from_millis(accepted(config, INITIAL_REBALANCE_DELAY).parse().unwrap_or_default())
}

/// The largest transaction timeout that a producer may request.
pub fn transaction_timeout_max(config: Option<&BTreeMap<String, String>>) -> Duration {
    let text = accepted(config, TRANSACTION_TIMEOUT);
    Duration::from_millis(text.parse().unwrap_or_default())
}

/// The private networks to which queues may push records over HTTP.
pub fn push_networks(config: Option<&BTreeMap<String, String>>) -> Vec<ipnet::IpNet> {
    topic_config::networks(accepted(config, PUSH_NETWORKS)).unwrap_or_default()
}

/// Whether a Kafka client creates a topic by asking for its metadata; `None` if the config is not set.
pub fn auto_creates_topics(config: Option<&BTreeMap<String, String>>) -> Option<bool> {
    config?.get(AUTO_CREATE_TOPICS)?.parse().ok()
}

/// The throttle of reassignments that do not set their own throttle, in bytes per second.
pub fn reassignment_throttle(config: Option<&BTreeMap<String, String>>) -> Option<u64> {
    config?.get(REASSIGNMENT_THROTTLE)?.parse().ok()
}

/// Returns the value of a cluster-wide config, or its default if the config is unset or its value is invalid in this
/// version.
pub(crate) fn accepted<'a>(config: Option<&'a BTreeMap<String, String>>, name: &'static str) -> &'a str {
    let value = config.and_then(|config| config.get(name)).filter(|value| own(name).accepts(value));
    value.map_or(own(name).default(), String::as_str)
}

/// The parsed values of the cluster configs for the controller and for replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ControllerConfig {
    /// The interval between a node's heartbeats to the controller (`broker.heartbeat.interval.ms`), capped at a third
    /// of the session timeout.
    pub heartbeat_interval: Duration,
    /// The time without a heartbeat after which the controller fences a node (`broker.session.timeout.ms`).
    pub session_timeout: Duration,
    /// A non-voting node stops receiving metadata if it sends no heartbeat to the controller for this long
    /// (`controller.learner.timeout.ms`).
    pub learner_timeout: Duration,
    /// The desired number of voters in the metadata quorum (`controller.quorum.size`).
    pub quorum_size: usize,
    /// How often leadership is moved back to preferred leaders: `leader.imbalance.check.interval.seconds`; `None` if
    /// `auto.leader.rebalance.enable` is false.
    pub rebalance_interval: Option<Duration>,
    /// How long a follower may lag before it is removed from the in-sync replicas (`replica.lag.time.max.ms`).
    pub replica_lag_max: Duration,
}

impl ControllerConfig {
    /// Reads the configs of a cluster. A value that this version does not accept counts as not set.
    pub fn of(config: &BTreeMap<String, String>) -> Self {
        let text = |name: &'static str| accepted(Some(config), name);
        let number = |name: &'static str| text(name).parse::<u64>().unwrap_or_default();
        let millis = |name: &'static str| Duration::from_millis(number(name));
        Self {
            heartbeat_interval: millis(HEARTBEAT_INTERVAL).min(millis(SESSION_TIMEOUT) / 3),
            session_timeout: millis(SESSION_TIMEOUT),
            learner_timeout: millis(LEARNER_TIMEOUT),
            quorum_size: text(QUORUM_SIZE).parse().unwrap_or(1),
            rebalance_interval: (text(AUTO_REBALANCE) == "true")
                .then(|| Duration::from_secs(number(REBALANCE_INTERVAL))),
            replica_lag_max: millis(REPLICA_LAG),
        }
    }
}

impl Default for ControllerConfig {
    fn default() -> Self {
        Self::of(&BTreeMap::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(given: &[(&str, &str)]) -> Vec<(String, String)> {
        settle(given.iter().map(|(name, value)| resolve(name, value).unwrap())).into_iter().collect()
    }

    fn pair(name: &str, value: &str) -> (String, String) {
        (name.to_owned(), value.to_owned())
    }

    /// Every topic config has one default in the cluster's configs, and the names are ordered.
    #[test]
    fn every_topic_config_has_its_default() {
        let mut of: Vec<_> = DEFINITIONS.iter().filter_map(|d| d.topic_config).collect();
        // A default would change existing topics, and could index the internal ones.
        of.extend([topic_config::KEY_IDLE, topic_config::KEY_INDEX]);
        of.sort_unstable();
        assert_eq!(of, topic_config::DEFINITIONS.iter().map(|d| d.name).collect::<Vec<_>>());
        assert!(DEFINITIONS.is_sorted_by(|a, b| a.name < b.name));
        for definition in DEFINITIONS {
            assert_eq!(resolve(definition.name, definition.default()).unwrap().value, definition.default());
        }
    }

    /// Hours and minutes are converted as in Kafka. If several units are given at once, the smallest wins in any order.
    #[test]
    fn units_are_kafkas() {
        assert_eq!(kept(&[("log.retention.hours", "24")]), [pair("log.retention.ms", "86400000")]);
        assert_eq!(
            kept(&[("log.retention.hours", "-1"), ("log.roll.hours", "2")]),
            [pair("log.retention.ms", "-1"), pair("log.roll.ms", "7200000")]
        );
        let mut all = [("log.retention.ms", "5"), ("log.retention.minutes", "1"), ("log.retention.hours", "1")];
        for _ in 0..3 {
            all.rotate_left(1);
            assert_eq!(kept(&all), [pair("log.retention.ms", "5")], "{all:?}");
        }
        assert_eq!(
            kept(&all.into_iter().filter(|(name, _)| *name != "log.retention.ms").collect::<Vec<_>>()),
            [pair("log.retention.ms", "60000")]
        );
        assert_eq!(topic_defaults(&kept(&all).into_iter().collect()), BTreeMap::from([pair("retention.ms", "5")]));
    }

    /// Unknown configs and invalid values are refused with the name that was given.
    #[test]
    fn nonsense_is_refused() {
        assert_eq!(resolve("log.retention.days", "1"), Err(ConfigError::Unknown("log.retention.days".to_owned())));
        for (name, value) in [
            ("log.retention.hours", "0"),
            ("log.retention.ms", "0"),
            ("log.retention.ms", "-2"),
            ("log.retention.hours", "9223372036854775807"),
            ("log.retention.minutes", "1.5"),
            ("log.roll.hours", "-1"),
            ("log.segment.bytes", "1"),
            ("num.partitions", "0"),
            ("offsets.retention.minutes", "0"),
            ("transaction.max.timeout.ms", "900001"),
            ("log.cleanup.policy", "purge"),
        ] {
            let text = resolve(name, value).unwrap_err().to_string();
            assert!(
                text.starts_with(&format!("{name} must be ")) && text.ends_with(&format!("not '{value}'")),
                "{text}"
            );
        }
        assert_eq!(
            (partitions(&BTreeMap::new()), partitions(&kept(&[("num.partitions", "7")]).into_iter().collect())),
            (1, 7)
        );
    }
}
