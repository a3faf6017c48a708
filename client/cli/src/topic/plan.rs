//! Computes the plan for a change: the old and new value of each setting, and which records the change can delete. This
//! module sends no requests.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::HumanCount;
use serde::Serialize;
use serde_json::{Value, json};
use tidegate_client::{ConfigEntry, NewTopic, TopicDescription};
use tidegate_transfer::syntax::setting::{name, value};
use tidegate_transfer::terminal::output::{CellColor, Field, OutputStyle, paint, styled_table};
use tidegate_types::{amount, cluster_config, topic_config};

/// The effect of a change on one topic or on the cluster.
#[derive(Debug, Serialize)]
pub(crate) struct Plan {
    /// The name of the topic to change; empty if the plan changes cluster configs.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) topic: String,
    /// What the plan does: `create`, `change`, `delete`, or `none` if nothing would change.
    pub(super) action: &'static str,
    pub(super) changes: Vec<Change>,
    /// Whether the change was made.
    pub(super) applied: bool,
}

/// A planned change to one setting, with its old and new value.
#[derive(Debug, Serialize, PartialEq)]
pub(super) struct Change {
    /// The setting that changes, as a JSON pointer such as `/partitions` or `/config/retention.ms`.
    pointer: String,
    /// The old value, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<Value>,
    /// The source of a config's old value: `topic`, `cluster` or `default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    before_source: Option<String>,
    /// The new value, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<Value>,
    /// The source of a config's new value.
    #[serde(skip_serializing_if = "Option::is_none")]
    after_source: Option<String>,
    /// A description of the records that the change can delete; `None` if it deletes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    destroys: Option<String>,
}

impl Change {
    fn new(pointer: &str, before: Option<Value>, after: Option<Value>) -> Self {
        Self { pointer: pointer.to_owned(), before, before_source: None, after, after_source: None, destroys: None }
    }
}

impl Plan {
    fn of(topic: &str, action: &'static str, changes: Vec<Change>) -> Self {
        Self {
            topic: topic.to_owned(),
            action: if changes.is_empty() { "none" } else { action },
            changes,
            applied: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Whether the change can delete records, so that it needs `--yes`.
    pub(crate) fn destroys(&self) -> bool {
        self.changes.iter().any(|change| change.destroys.is_some())
    }

    /// The keys of the configs that the change sets.
    pub(super) fn set_keys(&self) -> impl Iterator<Item = &str> {
        let is_set = |change: &&Change| {
            change.after.is_some() && change.after_source.as_deref().is_none_or(|source| source == "topic")
        };
        self.changes.iter().filter(is_set).filter_map(|change| change.pointer.strip_prefix("/config/"))
    }

    /// Marks the change as made.
    pub(crate) fn done(self) -> Self {
        Self { applied: true, ..self }
    }

    pub(crate) fn text(&self, style: OutputStyle) -> String {
        let subject = if self.topic.is_empty() { "cluster".to_owned() } else { format!("topic {}", self.topic) };
        let (would, did) = match self.action {
            "create" => ("would be created", "created"),
            "delete" => ("would be deleted", "deleted"),
            "none" => return format!("{subject}: nothing to change"),
            _ => ("would be changed", "changed"),
        };
        let head = format!("{subject} {}:", if self.applied { did } else { would });
        let has_warnings = self.destroys() && !self.applied;
        let head = paint(style.colour, if has_warnings { CellColor::Bad } else { CellColor::Plain }, &head);
        let row = |change: &Change| {
            let mut row = vec![
                Field::from(name(&change.pointer)),
                value(name(&change.pointer), change.before.as_ref(), change.before_source.as_deref()).into(),
                "→".into(),
                value(name(&change.pointer), change.after.as_ref(), change.after_source.as_deref()).into(),
            ];
            if has_warnings {
                row.push(Field::new(CellColor::Bad, change.destroys.clone().unwrap_or_default()));
            }
            row
        };
        let titles = ["KEY", "BEFORE", "", "AFTER", "LOSES"];
        let titles = if has_warnings { &titles[..] } else { &titles[..4] };
        format!("{head}\n{}", styled_table(style, titles, self.changes.iter().map(row)))
    }
}

/// Returns what `topic create` would change. If the topic already exists (`live`), the plan lists the settings in which
/// it differs from `wanted`.
pub(super) fn create(name: &str, wanted: &NewTopic, live: Option<&TopicDescription>) -> Plan {
    let mut changes = Vec::new();
    let mut compare = |pointer: &str, wanted: Option<Value>, actual: Option<Value>| {
        if wanted.is_some() && wanted != actual {
            changes.push(Change::new(pointer, actual, wanted));
        }
    };
    let default = || live.is_none().then(|| json!("the cluster's default"));
    compare(
        "/partitions",
        wanted.partitions.map(Value::from).or_else(default),
        live.map(|t| t.partitions.len().into()),
    );
    compare(
        "/replication_factor",
        wanted.replication_factor.map(Value::from).or_else(default),
        live.map(|t| t.replication_factor.into()),
    );
    for (key, value) in &wanted.config {
        let actual = live.and_then(|t| t.config.get(key)).map(|entry| entry.value.clone().into());
        compare(&format!("/config/{key}"), Some(value.clone().into()), actual);
    }
    Plan::of(name, if live.is_some() { "change" } else { "create" }, changes)
}

/// Plans a change to a topic's configs. A value of `None` resets that config. `defaults` are the cluster-wide values
/// that the topic inherits.
pub(super) fn config(
    live: &TopicDescription,
    defaults: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, Option<String>>,
) -> Plan {
    config_where(topic_config::acts, live, defaults, wanted)
}

/// Plans a change to a topic's configs like [`config`]. The predicate `acts` says whether this Tidegate release
/// implements a config key. Changing a key that the release ignores is never reported as deleting records.
fn config_where(
    acts: impl Fn(&str) -> bool,
    live: &TopicDescription,
    defaults: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, Option<String>>,
) -> Plan {
    let mut changes = Vec::new();
    for (key, value) in wanted {
        let before = live.config.get(key);
        let after = value.clone().or_else(|| defaults.get(key).cloned()).or_else(|| default_of(live, key));
        let is_set = before.is_some_and(|entry| entry.source == "topic");
        // Setting a config to its default is a change: the topic keeps the value when the default changes.
        let same = if value.is_some() { is_set && before.map(|entry| &entry.value) == after.as_ref() } else { !is_set };
        if same {
            continue;
        }
        let pointer = format!("/config/{key}");
        let mut change =
            Change::new(&pointer, before.map(|entry| entry.value.clone().into()), after.clone().map(Value::from));
        change.before_source = before.map(|entry| entry.source.clone());
        let after_source = match value {
            Some(_) => "topic",
            None if defaults.contains_key(key) => "cluster",
            None => "default",
        };
        change.after_source = Some(after_source.to_owned());
        change.destroys = before.zip(after.as_ref()).and_then(|(before, after)| loss(&acts, key, &before.value, after));
        changes.push(change);
    }
    Plan::of(&live.name, "change", changes)
}

/// Plans a change to the cluster's configs, which affects every topic that does not override them.
pub(crate) fn cluster(live: &BTreeMap<String, ConfigEntry>, wanted: &BTreeMap<String, Option<String>>) -> Plan {
    let given = wanted.iter().filter_map(|(name, value)| cluster_config::resolve(name, value.as_deref()?).ok());
    let set = cluster_config::settle(given);
    let named: BTreeSet<_> =
        wanted.keys().filter_map(|name| cluster_config::definition(name)).map(|definition| definition.name).collect();
    let mut changes = Vec::new();
    for definition in named.into_iter().filter_map(cluster_config::definition) {
        let before = live.get(definition.name);
        let value = set.get(definition.name);
        let after = value.cloned().unwrap_or_else(|| definition.default().to_owned());
        let after_source = if value.is_some() { "cluster" } else { "default" };
        let is_unset = before.is_none_or(|before| before.source == "default");
        let is_same = before.is_some_and(|before| before.source == after_source && before.value == after);
        if is_same || (is_unset && value.is_none()) {
            continue;
        }
        let pointer = format!("/config/{}", definition.name);
        let mut change =
            Change::new(&pointer, before.map(|entry| entry.value.clone().into()), Some(after.clone().into()));
        change.before_source = before.map(|entry| entry.source.clone());
        change.after_source = Some(after_source.to_owned());
        change.destroys = before
            .zip(definition.topic_config)
            .and_then(|(before, key)| loss(&topic_config::acts, key, &before.value, &after));
        changes.push(change);
    }
    Plan::of("", "change", changes)
}

/// Plans changing a topic's partition count to `total`.
pub(super) fn partitions(live: &TopicDescription, total: u32) -> Plan {
    let count = live.partitions.len();
    let change = (count != total as usize).then(|| Change::new("/partitions", Some(count.into()), Some(total.into())));
    Plan::of(&live.name, "change", change.into_iter().collect())
}

/// Plans the deletion of a topic.
pub(super) fn delete(live: &TopicDescription) -> Plan {
    let count = records(live);
    let mut change = Change::new("/partitions", Some(live.partitions.len().into()), None);
    // An empty topic needs `--yes`, too: it may get records before the deletion.
    change.destroys = Some(match count {
        _ if has_unknown_end(live) => "an unknown number of records".to_owned(),
        0 => "the topic; it has no records".to_owned(),
        1 => "up to 1 record".to_owned(),
        count => format!("up to {} records", HumanCount(count)),
    });
    Plan::of(&live.name, "delete", vec![change])
}

/// Returns an upper bound on the number of records in the topic: the high watermark minus the log start offset, summed
/// over the partitions. Partitions whose offsets are unknown are not counted.
pub(super) fn records(topic: &TopicDescription) -> u64 {
    topic.partitions.iter().filter_map(|p| Some(p.latest_offset?.saturating_sub(p.earliest_offset?))).sum()
}

/// Whether the end offset of any partition is unknown, in which case the count from [`records`] is incomplete.
pub(super) fn has_unknown_end(topic: &TopicDescription) -> bool {
    topic.partitions.iter().any(|partition| partition.latest_offset.is_none())
}

/// The default of a config.
fn default_of(topic: &TopicDescription, key: &str) -> Option<String> {
    if key == "min.insync.replicas" {
        return Some((topic.replication_factor / 2 + 1).to_string());
    }
    // A config that is not set has its default value.
    let unset =
        topic.config.get(key).filter(|entry: &&ConfigEntry| entry.source != "topic").map(|entry| entry.value.clone());
    unset.or_else(|| topic_config::definition(key).map(|definition| definition.default.to_owned()))
}

/// If the change to the config `key` lowers a retention or idle limit or adds a cleanup policy, describes the records
/// that can be deleted as a result. Returns `None` for any other change.
fn loss(acts: &impl Fn(&str) -> bool, key: &str, before: &str, after: &str) -> Option<String> {
    // -1 means no limit.
    let bound = |text: &str| text.trim().parse().ok().map(|n: i64| if n < 0 { i64::MAX } else { n });
    let shrinks = || bound(before).zip(bound(after)).is_some_and(|(before, after)| after < before);
    let turns_on = |word: &str| {
        let has = |list: &str| list.split(',').any(|item| item.trim() == word);
        has(after) && !has(before)
    };
    match key {
        _ if !acts(key) => None,
        "retention.ms" if shrinks() => Some(format!("records written more than {} ago", amount::millis(bound(after)?))),
        "retention.bytes" if shrinks() => {
            Some(format!("records beyond {} in each partition", amount::bytes(bound(after)?)))
        }
        "key.idle.ms" if shrinks() => {
            Some(format!("keys last written more than {} ago", amount::millis(bound(after)?)))
        }
        // A policy only matters if the version implements it.
        "cleanup.policy" if turns_on("compact") && acts("min.cleanable.dirty.ratio") => {
            Some("all but the latest record of each key".to_owned())
        }
        "cleanup.policy" if turns_on("delete") && acts("retention.ms") => {
            Some("records beyond the retention".to_owned())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster that overrides no defaults.
    const NONE: BTreeMap<String, String> = BTreeMap::new();

    fn topic(configs: &[(&str, &str)]) -> TopicDescription {
        let mut config: BTreeMap<String, ConfigEntry> = topic_config::DEFINITIONS
            .iter()
            .map(|d| (d.name.to_owned(), ConfigEntry { value: d.default.to_owned(), source: "default".to_owned() }))
            .collect();
        for (key, value) in configs {
            config.insert((*key).to_owned(), ConfigEntry { value: (*value).to_owned(), source: "topic".to_owned() });
        }
        let partition = tidegate_client::PartitionDescription {
            partition: 0,
            leader: Some(1),
            leader_epoch: 0,
            replicas: vec![1],
            in_sync_replicas: vec![1],
            earliest_offset: Some(5),
            latest_offset: Some(12),
            last_stable_offset: Some(12),
            size_bytes: Some(1),
            state: "online".to_owned(),
        };
        TopicDescription {
            name: "t".to_owned(),
            topic_id: String::new(),
            restoring: false,
            owner: None,
            partitions: vec![partition],
            replication_factor: 1,
            config,
            internal: false,
            health: tidegate_client::Health::default(),
        }
    }

    fn set(pairs: &[(&str, Option<&str>)]) -> BTreeMap<String, Option<String>> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), value.map(str::to_owned))).collect()
    }

    /// Every change that can delete records is found, and no other.
    #[test]
    fn deletions_are_found() {
        for (now, then, destroys) in [
            (&[][..], ("retention.ms", Some("1000")), true),
            (&[], ("retention.ms", Some("-1")), false),
            (&[], ("retention.ms", Some("604800001")), false),
            (&[("retention.ms", "-1")], ("retention.ms", None), true),
            (&[("retention.ms", "1")], ("retention.ms", None), false),
            (&[], ("retention.bytes", Some("0")), true),
            (&[("retention.bytes", "10")], ("retention.bytes", Some("-1")), false),
            (&[], ("cleanup.policy", Some("compact")), true),
            (&[], ("cleanup.policy", Some("delete, compact")), true),
            (&[("cleanup.policy", "compact")], ("cleanup.policy", None), true),
            (&[("cleanup.policy", "compact,delete")], ("cleanup.policy", Some("compact")), false),
            (&[], ("segment.ms", Some("1")), false),
            (&[], ("key.index", Some("lookup")), false),
            (&[("key.idle.ms", "-1")], ("key.idle.ms", Some("60000")), true),
            (&[("key.idle.ms", "60000")], ("key.idle.ms", Some("-1")), false),
        ] {
            let plan = config_where(|_| true, &topic(now), &NONE, &set(&[then]));
            assert!(!plan.is_empty(), "{then:?}");
            assert_eq!(plan.destroys(), destroys, "{now:?} {then:?}");
            assert!(
                !config_where(|_| false, &topic(now), &NONE, &set(&[then])).destroys(),
                "what does not act costs nothing: {then:?}"
            );
        }
    }

    /// A cleanup policy can delete records only if this release implements the policy. The text names what is deleted.
    #[test]
    fn text_of_deletions() {
        let live = topic(&[]);
        let only = |acting: &'static str| move |key: &str| key == acting || key == "cleanup.policy";
        let policy = set(&[("cleanup.policy", Some("compact"))]);
        assert!(!config_where(only("retention.ms"), &live, &NONE, &policy).destroys());
        assert!(config_where(only("min.cleanable.dirty.ratio"), &live, &NONE, &policy).destroys());
        let plan = config_where(only("retention.ms"), &live, &NONE, &set(&[("retention.ms", Some("86400000"))]));
        let text = plan.text(OutputStyle { wide: false, colour: false, width: None });
        assert!(text.contains("604800000 (7 days, default)") && text.contains("86400000 (1 day)"), "{text}");
        assert!(text.contains("records written more than 1 day ago"), "{text}");
        let coloured = OutputStyle { wide: false, colour: true, width: None };
        assert!(plan.text(coloured).starts_with('\x1b'), "what would lose records is red");
        assert!(plan.done().text(coloured).starts_with("topic t changed"), "what is done is not");
    }

    /// A reset config gets the cluster's value, which can delete records. So can a change of the cluster's configs.
    #[test]
    fn cluster_defaults() {
        let hour = BTreeMap::from([("retention.ms".to_owned(), "3600000".to_owned())]);
        let plan =
            config_where(|_| true, &topic(&[("retention.ms", "604800000")]), &hour, &set(&[("retention.ms", None)]));
        assert!(plan.destroys() && plan.changes[0].after_source.as_deref() == Some("cluster"), "{plan:?}");
        let live = |value: &str, source: &str| {
            BTreeMap::from([(
                "log.retention.ms".to_owned(),
                ConfigEntry { value: value.to_owned(), source: source.to_owned() },
            )])
        };
        let hours = cluster(&live("604800000", "default"), &set(&[("log.retention.hours", Some("24"))]));
        let text = hours.text(OutputStyle { wide: false, colour: false, width: None });
        assert!(
            hours.destroys()
                && text.contains("cluster would be changed:")
                && text.contains("records written more than 1 day ago"),
            "{text}"
        );
        assert!(cluster(&live("86400000", "cluster"), &set(&[("log.retention.hours", Some("24"))])).is_empty());
        assert!(!cluster(&live("86400000", "cluster"), &set(&[("log.retention.ms", None)])).destroys());
        assert!(cluster(&live("-1", "cluster"), &set(&[("log.retention.minutes", None)])).destroys());
    }

    /// The cluster lists a config without an effect only if it is set, and a default can depend on the node.
    #[test]
    fn resetting_an_unset_cluster_config_changes_nothing() {
        let entry = ConfigEntry { value: "true".to_owned(), source: "default".to_owned() };
        let live = BTreeMap::from([("auto.create.topics.enable".to_owned(), entry)]);
        for name in ["num.io.threads", "auto.create.topics.enable"] {
            let plan = cluster(&live, &set(&[(name, None)]));
            assert!(plan.is_empty(), "{plan:?}");
        }
        assert!(!cluster(&live, &set(&[("num.io.threads", Some("9"))])).is_empty());
    }

    /// A plan lists only differences. Explicitly setting a config to its default counts as a difference.
    #[test]
    fn differences_only() {
        let live = topic(&[("segment.ms", "5")]);
        assert!(config(&live, &NONE, &set(&[("segment.ms", Some("5")), ("flush.ms", None)])).is_empty());
        let pinned = config(&live, &NONE, &set(&[("durability", Some("fsync"))]));
        let change = &pinned.changes[0];
        assert_eq!((change.before.clone(), change.before_source.as_deref()), (Some(json!("fsync")), Some("default")));
        assert_eq!((change.after.clone(), change.after_source.as_deref()), (Some(json!("fsync")), Some("topic")));
        assert!(partitions(&live, 1).is_empty() && !partitions(&live, 2).is_empty());
        assert!(delete(&live).destroys());
        assert_eq!(records(&live), 7);
        let wanted = NewTopic {
            partitions: Some(1),
            replication_factor: None,
            config: BTreeMap::from([("segment.ms".into(), "6".into())]),
        };
        let plan = create("t", &wanted, Some(&live));
        assert_eq!(plan.changes, [Change::new("/config/segment.ms", Some(json!("5")), Some(json!("6")))]);
        assert_eq!(create("t", &NewTopic::default(), None).action, "create");
        assert_eq!(create("t", &NewTopic::default(), Some(&live)).action, "none");
    }
}
