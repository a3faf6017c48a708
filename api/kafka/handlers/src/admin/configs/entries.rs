//! Lists a resource's configs, each with the sources of its value.

use std::collections::BTreeMap;

use tidegate_cluster::{Gateway, MetadataImage};
use tidegate_types::cluster_config::{self, ClusterConfigDefinition};
use tidegate_types::topic_config::{self, ConfigDefinition, ConfigType};
use tidegate_types::{GroupId, NodeId, group_config};

use super::translate::is_unknown_to_kafka;

/// Where a config's value comes from. The discriminants are Kafka's `ConfigSource` codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Topic = 1,
    Cluster = 3,
    /// A static value that no request can change.
    Fixed = 4,
    Default = 5,
    Group = 8,
}

/// A config's name and value at one level, such as the topic or the cluster. Kafka calls this a synonym.
#[derive(Debug)]
pub(crate) struct Setting {
    pub(crate) name: &'static str,
    pub(crate) value: String,
    pub(crate) source: Source,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) name: &'static str,
    pub(crate) kind: ConfigType,
    pub(crate) description: &'static str,
    /// Whether the config is returned even if the client does not request it by name.
    pub(crate) is_listed: bool,
    /// Whether the config is reported as read-only.
    pub(crate) is_read_only: bool,
    /// The values that override the default, highest priority first.
    pub(crate) overrides: Vec<Setting>,
    pub(crate) default: Setting,
}

impl Entry {
    fn new(name: &'static str, kind: ConfigType, description: &'static str, default: String) -> Self {
        let default = Setting { name, value: default, source: Source::Default };
        Self { name, kind, description, is_listed: true, is_read_only: false, overrides: Vec::new(), default }
    }

    /// Builds the entry of a read-only config, inferring its type from its value.
    fn constant(name: &'static str, value: String) -> Self {
        let kind = match value.as_str() {
            "true" | "false" => ConfigType::Boolean,
            number if number.parse::<i64>().is_ok() => ConfigType::Integer { min: i64::MIN, max: i64::MAX },
            _ => ConfigType::OneOf(&[]),
        };
        let mut entry = Self::new(name, kind, "The value cannot be changed.", value);
        entry.default.source = Source::Fixed;
        Self { is_read_only: true, ..entry }
    }

    /// Looks up `name` in `values` and, if it is set, records the value as an override of this config at the level
    /// `source`. Overrides that were added earlier take precedence.
    fn or_from(mut self, source: Source, values: Option<&BTreeMap<String, String>>, name: &'static str) -> Self {
        let value = values.and_then(|values| values.get(name)).cloned();
        self.overrides.extend(value.map(|value| Setting { name, value, source }));
        self
    }

    /// The config's effective value: its highest-priority override, or else its default.
    pub(crate) fn current(&self) -> &Setting {
        self.overrides.first().unwrap_or(&self.default)
    }
}

pub(crate) fn of_topic(
    image: &MetadataImage,
    overrides: &BTreeMap<String, String>,
    replication_factor: u16,
) -> Vec<Entry> {
    let entry = |definition: &ConfigDefinition| {
        let name = definition.name;
        let of_cluster = cluster_config::DEFINITIONS.iter().find(|default| default.topic_config == Some(name));
        let cluster_name = of_cluster.map_or(name, |default| default.name);
        let default = definition.default_with(replication_factor);
        let entry = Entry::new(cluster_name, definition.kind, definition.description, default)
            .or_from(Source::Topic, Some(overrides), name)
            .or_from(Source::Cluster, image.config.as_ref(), cluster_name);
        // Kafka rejects a topic with a config that it does not know. MirrorMaker copies no read-only config
        // (`MirrorSourceConnector.targetConfig`), whereas Terraform reads such a config back like any other.
        let is_own = is_unknown_to_kafka(name);
        Entry { name, is_listed: !is_own || overrides.contains_key(name), is_read_only: is_own, ..entry }
    };
    topic_config::DEFINITIONS.iter().chain(topic_config::WITHOUT_EFFECT).map(entry).collect()
}

/// Builds the entries of all cluster-wide configs. As in Kafka, only configs that were set explicitly are marked to be
/// listed; a client must request the others by name.
pub(super) fn of_cluster(gateway: &Gateway, image: &MetadataImage) -> Vec<Entry> {
    let entry = |definition: ClusterConfigDefinition| {
        let default = gateway.cluster_default(definition);
        let entry = Entry::new(definition.name, definition.kind(), definition.description(), default);
        let entry = entry.or_from(Source::Cluster, image.config.as_ref(), definition.name);
        Entry { is_listed: !entry.overrides.is_empty(), ..entry }
    };
    cluster_config::listed(image.config.as_ref()).map(entry).collect()
}

/// All cluster configs, plus the read-only broker configs that connectors and admin consoles look for.
pub(super) fn of_node(gateway: &Gateway, image: &MetadataImage, node: NodeId) -> Vec<Entry> {
    let facts = [
        ("broker.id", node.to_string()),
        ("default.replication.factor", image.default_replication_factor().to_string()),
        ("delete.topic.enable", true.to_string()),
        ("inter.broker.protocol.version", tidegate_kafka::RELEASE.to_owned()),
        ("node.id", node.to_string()),
    ];
    let facts = facts.map(|(name, value)| Entry::constant(name, value));
    of_cluster(gateway, image).into_iter().map(|entry| Entry { is_listed: true, ..entry }).chain(facts).collect()
}

pub(super) fn of_group(image: &MetadataImage, group: &GroupId) -> Vec<Entry> {
    let overrides = image.group_configs.get(group.as_str());
    let entry = |name| {
        let default = group_config::definition(name).ok()?;
        let entry = Entry::new(default.name, default.kind(), default.description(), default.default().to_owned())
            .or_from(Source::Group, overrides, name)
            .or_from(Source::Cluster, image.config.as_ref(), default.name);
        Some(Entry { name, ..entry })
    };
    group_config::NAMES.into_iter().filter_map(entry).collect()
}
