//! The JSON request and response types for topics.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize};
use tidegate_api::error::ApiError;
use tidegate_api::schemas::health::Health;
use tidegate_cluster::{NewTopic, PartitionAvailability, Topic, TopicChange, TopicDescription};
use tidegate_types::{TopicName, topic_config};
use utoipa::{IntoParams, ToSchema};

/// Deserializes an optional field and rejects `null`, because `null` could mean either "use the default" or "no
/// change".
fn not_null<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// The topic to create.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"name": "flights", "partitions": 4, "replication_factor": 1, "config": {"retention.ms": "604800000"}}))]
pub(crate) struct CreateTopic {
    /// The topic's name: 1 to 249 of the characters `a-z A-Z 0-9 . _ -`.
    #[schema(min_length = 1, max_length = 249, pattern = "^[a-zA-Z0-9._-]+$")]
    name: String,
    /// Number of partitions. The default is the cluster's `num.partitions`.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false, minimum = 1, maximum = 10_000)]
    partitions: Option<u32>,
    /// Number of replicas of each partition. The default is 3, or the number of nodes if there are fewer.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false, minimum = 1)]
    replication_factor: Option<u16>,
    /// Configs to set, with their values as strings.
    #[serde(default)]
    #[schema(required = false)]
    config: BTreeMap<String, String>,
}

/// The settings with which to create the topic. If the topic already exists, it must match the settings that are given.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"partitions": 4, "replication_factor": 1, "config": {"retention.ms": "604800000"}}))]
pub(crate) struct EnsureTopic {
    /// Number of partitions. If it is omitted and the topic is created, the cluster's `num.partitions` applies.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false, minimum = 1, maximum = 10_000)]
    partitions: Option<u32>,
    /// Number of replicas of each partition.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false, minimum = 1)]
    replication_factor: Option<u16>,
    /// Configs to set, with their values as strings.
    #[serde(default)]
    #[schema(required = false)]
    config: BTreeMap<String, String>,
}

/// A change to a topic.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"partitions": 8, "config": {"retention.ms": "1000"}, "reset": ["cleanup.policy"]}))]
pub(crate) struct AlterTopic {
    /// The new number of partitions. Partitions cannot be removed.
    #[serde(default, deserialize_with = "not_null")]
    #[schema(nullable = false, minimum = 1, maximum = 10_000)]
    partitions: Option<u32>,
    /// Configs to set, with their values as strings. `null` resets a config to its default.
    #[serde(default)]
    #[schema(required = false)]
    config: BTreeMap<String, Option<String>>,
    /// Names of configs to reset to their defaults, for clients that cannot send `null`.
    #[serde(default)]
    #[schema(required = false)]
    reset: Vec<String>,
}

/// Options for changing a topic.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct AlterQuery {
    /// If `true`, the change is validated but not applied. The response shows the configs as they would be after the
    /// change, and everything else as it is now.
    #[param(required = false, default = false)]
    pub(crate) dry_run: bool,
}

impl TryFrom<CreateTopic> for NewTopic {
    type Error = ApiError;

    fn try_from(topic: CreateTopic) -> Result<Self, ApiError> {
        let name =
            TopicName::new(&topic.name).map_err(|why| ApiError::invalid("/name", "invalid-name", why.to_string()))?;
        Ok(Self {
            name,
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            config: topic.config,
        })
    }
}

impl EnsureTopic {
    /// Combines these settings with `name` into a topic to create.
    pub(crate) fn named(self, name: TopicName) -> NewTopic {
        NewTopic { name, partitions: self.partitions, replication_factor: self.replication_factor, config: self.config }
    }
}

impl TryFrom<AlterTopic> for TopicChange {
    type Error = ApiError;

    fn try_from(change: AlterTopic) -> Result<Self, ApiError> {
        Ok(Self { partitions: change.partitions, config: config_change(change.config, change.reset)? })
    }
}

/// Merges the names in `reset` into `config`, where `None` means that the config is reset.
///
/// # Errors
/// 422 `validation-failed` if a config is in both.
pub(crate) fn config_change(
    mut config: BTreeMap<String, Option<String>>,
    reset: Vec<String>,
) -> Result<BTreeMap<String, Option<String>>, ApiError> {
    for (index, name) in reset.into_iter().enumerate() {
        if config.get(&name).is_some_and(Option::is_some) {
            let detail = format!("'{name}' is set in `config` and reset in `reset`; remove it from one of them");
            return Err(ApiError::invalid(format!("/reset/{index}"), "contradiction", detail));
        }
        config.insert(name, None);
    }
    Ok(config)
}

/// A topic, its partitions and all its configs.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "flights", "topic_id": "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60",
    "partitions": [{"partition": 0, "leader": 1, "leader_epoch": 0, "replicas": [1], "in_sync_replicas": [1],
        "earliest_offset": 0, "latest_offset": 336_776, "size_bytes": 104_857_600, "state": "online"}],
    "replication_factor": 1, "config": {"retention.ms": {"value": "604800000", "source": "topic"}}, "internal": false,
    "health": {"status": "healthy", "faults": [], "fault_count": 0}
}))]
pub(crate) struct TopicDetail {
    /// The topic's name.
    name: String,
    /// The topic's id. A topic that is deleted and created again gets a new id. A topic that is restored from a backup
    /// keeps its id, unless another topic has that id.
    topic_id: uuid::Uuid,
    /// The partitions, ordered by number.
    partitions: Vec<PartitionDetail>,
    /// Number of replicas of each partition.
    replication_factor: u16,
    /// All configs, by name.
    config: BTreeMap<String, ConfigValue>,
    /// Whether the topic is for Tidegate's internal use.
    internal: bool,
    /// `true` while the topic is being restored; otherwise absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    restoring: bool,
    /// The user who owns the topic, and whose resource limits it counts against. Absent if the topic has no owner, or
    /// if the caller may not describe the cluster.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    /// The topic's health report, which lists current problems such as offline partitions and a full disk.
    health: Health,
}

/// A partition of a topic.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"partition": 0, "leader": 1, "leader_epoch": 0, "replicas": [1], "in_sync_replicas": [1],
    "earliest_offset": 0, "latest_offset": 336_776, "size_bytes": 104_857_600, "state": "online"}))]
pub(crate) struct PartitionDetail {
    /// The partition's number, counted from 0.
    partition: u32,
    /// The id of the leader, which accepts writes. Absent while there is no leader.
    #[schema(nullable = false, value_type = Option<u32>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u64>,
    /// The partition's leader epoch.
    leader_epoch: i32,
    /// The ids of the nodes with a replica, in order of preference.
    #[schema(value_type = Vec<u32>)]
    replicas: Vec<u64>,
    /// The ids of the nodes whose replicas are in sync.
    #[schema(value_type = Vec<u32>)]
    in_sync_replicas: Vec<u64>,
    /// The earliest offset. Absent until the leader has opened the partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    earliest_offset: Option<u64>,
    /// The high watermark: all acknowledged records are below it. Absent until the leader has opened the partition, and
    /// after a leader change until enough replicas are available to establish the high watermark.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    latest_offset: Option<u64>,
    /// The last stable offset, below which committed records can be read. If it is less than `latest_offset`, an open
    /// transaction begins there. Absent if `latest_offset` is absent.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    last_stable_offset: Option<u64>,
    /// The offset after the last readable record, ignoring transaction markers and aborted records. Absent if
    /// `latest_offset` is absent.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    records_end: Option<u64>,
    /// The size of the partition's segments in bytes. Absent until the leader has opened the partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    /// `online`, `read-only` (after a failed write or sync) or `offline` (neither readable nor writable). Later
    /// versions may add states.
    #[schema(value_type = String)]
    state: &'static str,
}

/// A config's value and its source.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"value": "604800000", "source": "topic"}))]
pub(crate) struct ConfigValue {
    /// The value, as a string.
    pub(crate) value: String,
    /// Where the value is set: `topic` (on this topic), `cluster` (for all topics) or `default` (nowhere).
    #[schema(value_type = String)]
    pub(crate) source: &'static str,
}

impl From<&TopicDescription> for TopicDetail {
    fn from(description: &TopicDescription) -> Self {
        let topic = &description.topic;
        let numbers = |place: usize| description.partitions.get(place).copied();
        let partitions = topic.partitions.iter().enumerate().map(|(place, state)| PartitionDetail {
            partition: u32::try_from(place).unwrap_or(u32::MAX),
            leader: state.leader.map(|node| node.get()),
            leader_epoch: state.leader_epoch.get(),
            replicas: state.replicas.iter().map(|node| node.get()).collect(),
            in_sync_replicas: state.in_sync.iter().map(|node| node.get()).collect(),
            earliest_offset: numbers(place).and_then(|numbers| numbers.earliest).map(|offset| offset.get()),
            latest_offset: numbers(place).and_then(|numbers| numbers.latest).map(|offset| offset.get()),
            last_stable_offset: numbers(place).and_then(|numbers| numbers.last_stable).map(|offset| offset.get()),
            records_end: numbers(place).and_then(|numbers| numbers.records_end).map(|offset| offset.get()),
            size_bytes: numbers(place).and_then(|numbers| numbers.size_bytes),
            state: numbers(place).map_or(PartitionAvailability::Offline, |numbers| numbers.availability).as_str(),
        });
        Self {
            name: topic.name.to_string(),
            topic_id: topic.public_id().get(),
            partitions: partitions.collect(),
            replication_factor: topic.replication_factor,
            config: configs(topic, &description.defaults),
            internal: topic.name.is_internal(),
            restoring: topic.history.is_restoring,
            owner: description.owner.as_ref().map(ToString::to_string),
            health: Health::from(&description.health),
        }
    }
}

/// All of a topic's configs, including those that are not set. A config without an effect is shown only if it is set.
fn configs(topic: &Topic, defaults: &BTreeMap<String, String>) -> BTreeMap<String, ConfigValue> {
    let one = |definition: &topic_config::ConfigDefinition| {
        let value = match (topic.overrides.get(definition.name), defaults.get(definition.name)) {
            (Some(value), _) => ConfigValue { value: value.clone(), source: "topic" },
            (None, Some(value)) => ConfigValue { value: value.clone(), source: "cluster" },
            (None, None) => ConfigValue { value: definition.default_with(topic.replication_factor), source: "default" },
        };
        (definition.name.to_owned(), value)
    };
    let stored = topic_config::WITHOUT_EFFECT.iter().filter(|it| topic.overrides.contains_key(it.name));
    topic_config::DEFINITIONS.iter().chain(stored).map(one).collect()
}

/// Which topics to list.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct ListTopicsQuery {
    /// List only topics whose names begin with this text.
    pub(crate) prefix: String,
    /// Maximum number of topics in the page.
    #[param(minimum = 1, maximum = 1000, default = 100)]
    pub(crate) limit: u32,
    /// The `next_page_token` of the previous page.
    #[param(nullable = false)]
    pub(crate) page_token: Option<String>,
}

impl Default for ListTopicsQuery {
    fn default() -> Self {
        Self { prefix: String::new(), limit: 100, page_token: None }
    }
}

/// A page of topics, ordered by name.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"items": [{"name": "flights", "partition_count": 4, "replication_factor": 1, "internal": false}]}))]
pub(crate) struct TopicPage {
    /// The topics of this page.
    pub(crate) items: Vec<TopicSummary>,
    /// The token for the next page. Absent on the last page.
    #[schema(nullable = false)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_page_token: Option<String>,
}

/// A topic in a list.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({"name": "flights", "partition_count": 4, "replication_factor": 1, "internal": false}))]
pub(crate) struct TopicSummary {
    /// The topic's name.
    pub(crate) name: String,
    /// Number of partitions.
    partition_count: u32,
    /// Number of replicas of each partition.
    replication_factor: u16,
    /// Whether the topic is for Tidegate's internal use.
    internal: bool,
}

impl From<&Topic> for TopicSummary {
    fn from(topic: &Topic) -> Self {
        Self {
            name: topic.name.to_string(),
            partition_count: topic.partition_count(),
            replication_factor: topic.replication_factor,
            internal: topic.name.is_internal(),
        }
    }
}

/// The token for the page that starts after the topic `last`.
pub(crate) fn page_token(last: &str) -> String {
    URL_SAFE_NO_PAD.encode(last)
}

/// Decodes a page token into the name of the previous page's last topic.
///
/// # Errors
/// 400 `malformed-parameter` if the token is invalid.
pub(crate) fn read_page_token(token: &str) -> Result<String, ApiError> {
    let name = URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    name.ok_or_else(|| {
        ApiError::malformed_parameter(
            "page_token",
            "it is not a token of an earlier page; pass that page's `next_page_token`",
        )
    })
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;
    use tidegate_api::request::parse_json;

    /// Invalid names are errors with a pointer, `null` resets a config, and values of configs are strings.
    #[test]
    fn requests_are_read() {
        let new: CreateTopic = parse_json(br#"{"name":"a","config":{"retention.ms":"1"}}"#).unwrap();
        let new = NewTopic::try_from(new).unwrap();
        assert_eq!((new.name.as_str(), new.partitions, new.config["retention.ms"].as_str()), ("a", None, "1"));
        let bad: CreateTopic = parse_json(br#"{"name":"a/b"}"#).unwrap();
        let error = NewTopic::try_from(bad).unwrap_err();
        assert_eq!(
            (error.code(), &error.extras()["errors"][0]["pointer"]),
            (ErrorCode::ValidationFailed, &"/name".into())
        );
        let change: AlterTopic = parse_json(br#"{"config":{"a":null,"b":"x"},"reset":["a","c"]}"#).unwrap();
        let change = TopicChange::try_from(change).unwrap();
        let expected = [("a", None), ("b", Some("x")), ("c", None)]
            .map(|(name, value)| (name.to_owned(), value.map(str::to_owned)));
        assert_eq!((change.partitions, change.config), (None, BTreeMap::from(expected)));
        let both: AlterTopic = parse_json(br#"{"config":{"b":"x"},"reset":["a","b"]}"#).unwrap();
        assert_eq!(TopicChange::try_from(both).unwrap_err().extras()["errors"][0]["pointer"], "/reset/1");
        for malformed in [
            &br#"{"name":"a","partitions":-1}"#[..],
            br#"{"name":"a","config":{"a":1}}"#,
            br#"{"name":"a","partitions":4294967296}"#,
        ] {
            assert_eq!(parse_json::<CreateTopic>(malformed).unwrap_err().code(), ErrorCode::MalformedBody);
        }
        assert_eq!(parse_json::<EnsureTopic>(br#"{"name":"a"}"#).unwrap_err().code(), ErrorCode::UnknownField);
    }

    /// A page token is read back as the name in it. Other texts are refused.
    #[test]
    fn page_tokens_round_trip() {
        assert_eq!(read_page_token(&page_token("flights-2")).unwrap(), "flights-2");
        for wrong in ["=", "Zg==", "_w", "é"] {
            assert_eq!(read_page_token(wrong).unwrap_err().code(), ErrorCode::MalformedParameter, "{wrong}");
        }
    }
}
