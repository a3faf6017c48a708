//! `config options`: lists the keys of topics, of the cluster and of nodes.

use std::collections::BTreeSet;
use std::ffi::OsStr;

use clap_complete::{ArgValueCompleter, CompletionCandidate};
use serde_json::{Value, json};
use tidegate_cli::Failure;
use tidegate_cli::completion::candidates;
use tidegate_cli::syntax::config_keys::unknown_key;
use tidegate_transfer::terminal::output::{Output, OutputStyle, styled_table};
use tidegate_types::{amount, cluster_config, topic_config};

use crate::config::{DEFINITIONS, Definition, ISSUER_DEFINITIONS, Kind};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate config options\n  tidegate config options retention.ms\n  tidegate config options --of topic -o json"
)]
pub(crate) struct OptionsArguments {
    /// Show only this config
    #[arg(value_name = "KEY", add = ArgValueCompleter::new(complete_key))]
    key: Option<String>,
    /// Show only topic, cluster or node configs
    #[arg(long, value_enum)]
    of: Option<Scope>,
}

/// Whether a config applies to a topic, the cluster or a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Scope {
    Topic,
    Cluster,
    Node,
}

/// The description of one topic, cluster or node config.
struct Entry {
    key: &'static str,
    scope: Scope,
    default: &'static str,
    valid_values: String,
    description: &'static str,
    acts: topic_config::ConfigEffect,
    /// The config's allowed values as JSON: its `type`, with `min` and `max` or `values` if the type has them.
    bounds: Value,
}

impl Entry {
    fn json(&self) -> Value {
        let mut value = json!({
            "key": self.key, "scope": self.scope(), "default": self.default, "valid_values": self.valid_values, "description": self.description,
            "effect": self.acts.word(),
        });
        if let (Some(fields), Value::Object(bounds)) = (value.as_object_mut(), &self.bounds) {
            fields.extend(bounds.clone());
            if self.scope == Scope::Node {
                fields.insert("environment".to_owned(), variable(self.key).into());
            }
        }
        value
    }

    fn scope(&self) -> &'static str {
        match self.scope {
            Scope::Topic => "topic",
            Scope::Cluster => "cluster",
            Scope::Node => "node",
        }
    }

    /// Formats the config's default value, adding a human-readable form if there is one.
    fn default(&self) -> String {
        match (self.default, amount::readable(self.key, self.default)) {
            ("", _) => "(empty)".to_owned(),
            (text, None) => text.to_owned(),
            (text, Some(means)) => format!("{text} ({means})"),
        }
    }

    /// The full description as text.
    fn text(&self) -> String {
        let how = match self.scope {
            Scope::Topic => format!("tidegate topic config set TOPIC {}=VALUE", self.key),
            Scope::Cluster => format!("tidegate cluster config set {}=VALUE", self.key),
            Scope::Node => format!(
                "{}, or tidegate serve --set {}=VALUE, or a line in the node's file",
                variable(self.key),
                self.key
            ),
        };
        let default = self.default();
        format!(
            "{}\n  {}\n  scope       {}\n  values      {}\n  default     {default}\n  \
             has effect  {}\n  set by      {how}",
            self.key,
            self.description,
            self.scope(),
            self.valid_values,
            match self.acts {
                topic_config::ConfigEffect::Part(part) => format!("in part: {part}"),
                acts => acts.to_string(),
            }
        )
    }
}

fn variable(key: &str) -> String {
    format!("TIDEGATE_{}", key.replace('.', "_").to_ascii_uppercase())
}

fn bounds_of(kind: topic_config::ConfigType) -> Value {
    use topic_config::ConfigType;
    match kind {
        ConfigType::Integer { min, max: i64::MAX } => json!({"type": "integer", "min": min}),
        ConfigType::Integer { min, max } => json!({"type": "integer", "min": min, "max": max}),
        ConfigType::Ratio => json!({"type": "number", "min": 0, "max": 1}),
        ConfigType::OneOf(words) => json!({"type": "string", "values": words}),
        ConfigType::ListOf(words) => json!({"type": "list", "values": words}),
        ConfigType::Networks | ConfigType::Replicas => json!({"type": "list"}),
        ConfigType::Only(value) => json!({"type": "string", "values": [value]}),
        ConfigType::Boolean => json!({"type": "boolean"}),
    }
}

fn of_topic(definition: &'static topic_config::ConfigDefinition) -> Entry {
    let key = definition.name;
    let default = definition.default;
    let description = definition.description;
    let valid_values = definition.kind.to_string();
    let bounds = bounds_of(definition.kind);
    Entry { key, scope: Scope::Topic, default, valid_values, description, acts: definition.effect, bounds }
}

fn of_cluster(definition: &'static cluster_config::ClusterConfigDefinition) -> Entry {
    let key = definition.name;
    let default = definition.default();
    let description = definition.description();
    let valid_values = definition.valid_values();
    let bounds = bounds_of(definition.kind());
    Entry { key, scope: Scope::Cluster, default, valid_values, description, acts: definition.effect(), bounds }
}

fn of_node(definition: &'static Definition) -> Entry {
    let bounds = match definition.kind {
        Kind::Integer { min, max } => json!({"type": "integer", "min": min, "max": max}),
        Kind::Boolean => json!({"type": "boolean"}),
        Kind::OneOf(words) => json!({"type": "string", "values": words}),
        Kind::Text | Kind::LogFilter => json!({"type": "string"}),
        Kind::List | Kind::Origins | Kind::Hosts => json!({"type": "list"}),
    };
    let key = definition.name;
    let default = definition.default;
    let description = definition.description;
    // All keys of nodes have an effect.
    let acts = topic_config::ConfigEffect::Full;
    Entry { key, scope: Scope::Node, default, valid_values: definition.kind.to_string(), description, acts, bounds }
}

fn entries() -> impl Iterator<Item = Entry> {
    let cluster = cluster_config::DEFINITIONS.iter().map(of_cluster);
    topic_config::DEFINITIONS
        .iter()
        .map(of_topic)
        .chain(cluster)
        .chain(DEFINITIONS.iter().chain(ISSUER_DEFINITIONS).map(of_node))
}

fn keys() -> impl Iterator<Item = &'static str> {
    entries().map(|entry| entry.key)
}

/// Offers the names of all topic, cluster and node configs for shell completion.
fn complete_key(current: &OsStr) -> Vec<CompletionCandidate> {
    // Some names are both a topic's config and its default in the cluster.
    let keys: BTreeSet<_> = keys().collect();
    candidates(keys.into_iter().map(str::to_owned), current)
}

pub(super) fn run(arguments: &OptionsArguments, output: &Output) -> Result<(), Failure> {
    let of_scope = |entry: &Entry| arguments.of.is_none_or(|scope| scope == entry.scope);
    let entries: Vec<Entry> =
        entries().filter(of_scope).filter(|e| arguments.key.as_ref().is_none_or(|key| key == e.key)).collect();
    match &arguments.key {
        Some(key) if entries.is_empty() => Err(unknown_key(key, keys())),
        Some(key) => {
            let text = |_: OutputStyle| entries.iter().map(Entry::text).collect::<Vec<_>>().join("\n\n");
            match entries.as_slice() {
                [one] => output.named(key, &one.json(), text),
                several => output.list(&several.iter().map(Entry::json).collect::<Vec<_>>(), |_| key.clone(), text),
            }
        }
        None => {
            let values: Vec<Value> = entries.iter().map(Entry::json).collect();
            output.list(
                &values,
                |value| value["key"].as_str().unwrap_or_default().to_owned(),
                |style| {
                    let head = ["KEY", "SCOPE", "DEFAULT", "HAS EFFECT", "VALUES", "MEANING"];
                    let row = |entry: &Entry| {
                        let mut row = vec![
                            entry.key.into(),
                            entry.scope().into(),
                            entry.default().into(),
                            entry.acts.word().into(),
                        ];
                        if style.wide {
                            row.push(entry.valid_values.as_str().into());
                        }
                        row.push(entry.description.into());
                        row
                    };
                    let short = ["KEY", "SCOPE", "DEFAULT", "HAS EFFECT", "MEANING"];
                    styled_table(style, if style.wide { &head } else { &short }, entries.iter().map(row))
                },
            )
        }
    }
}
