//! The state of a topic's key index in the metadata, and the configs that an indexed topic may have.
//!
//! The metadata holds no keys. It only records whether the records that are older than the index have been checked,
//! because a read by key searches one partition and would miss a record in another.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_types::topic_config::{KEY_IDLE, KEY_INDEX, KeyIndexMode, TimestampType};
use tidegate_types::{Offset, PartitionIndex, TopicConfig};

/// For each partition, the offset of its last record whose key belongs to another partition, if it has one.
pub type MisplacedRecords = BTreeMap<PartitionIndex, Option<Offset>>;

const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPACTION_LAG: &str = "max.compaction.lag.ms";
/// The default `max.compaction.lag.ms` of a history, which bounds how long a deleted key's records stay on disk.
const HISTORY_LAG_MS: &str = "86400000";
/// A history gets these configs, because it would otherwise show defaults that do not apply to it.
const KEEP_ALL: [(&str, &str); 3] = [(CLEANUP_POLICY, ""), ("retention.bytes", "-1"), ("retention.ms", "-1")];
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The defaults of a topic with streams. An append must fit into one batch, in which each JSON value repeats the name.
const OF_STREAMS: [(&str, &str); 3] =
    [(KEY_IDLE, "-1"), ("max.message.bytes", "8388608"), (TIMESTAMP_TYPE, "CreateTime")];
const IDLE_MS_MIN: i64 = 1_000;

/// Which partitions keep a topic's key index from being used.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyIndexState {
    /// The number of times that the topic has been given an index.
    pub generation: u32,
    /// The partitions that have a misplaced record, or `None` for those that their leaders have yet to check.
    pub unchecked: MisplacedRecords,
}

impl KeyIndexState {
    pub(super) fn is_initial(&self) -> bool {
        *self == Self::default()
    }

    /// Makes the index unusable until every leader has checked its partition.
    pub fn check_again(&mut self, partition_count: u32) {
        self.unchecked = (0..partition_count).map(|partition| (PartitionIndex::new(partition), None)).collect();
    }

    /// Applies what leaders have found in their partitions.
    pub fn note_checks(&mut self, generation: u32, found: &MisplacedRecords) {
        for (partition, misplaced) in found.iter().filter(|_| generation == self.generation) {
            if self.unchecked.remove(partition).is_some() && misplaced.is_some() {
                self.unchecked.insert(*partition, *misplaced);
            }
        }
    }
}

/// A topic's configs, or the change of its partitions, conflict with its key index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct KeyIndexConflict {
    /// A JSON pointer into the request.
    pub pointer: String,
    pub detail: String,
}

/// Checks the configs that are set on a topic against its `key.index`, and adds those that a history implies. `before`
/// is `None` for a new topic. Each value must be valid by itself.
///
/// # Errors
/// [`KeyIndexConflict`].
pub fn settle_configs(
    overrides: &mut BTreeMap<String, String>,
    before: Option<KeyIndexMode>,
    adds_partitions: bool,
) -> Result<(), KeyIndexConflict> {
    let conflict = |name: &str, detail: &str| {
        Err(KeyIndexConflict { pointer: format!("/config/{name}"), detail: detail.to_owned() })
    };
    let config = TopicConfig::from_overrides(overrides).unwrap_or_default();
    let is_history = config.key_index.keeps_history();
    if adds_partitions && config.key_index != KeyIndexMode::None {
        let detail = "partitions cannot be added to a topic with a key index, because keys would change partitions";
        return Err(KeyIndexConflict { pointer: "/partitions".to_owned(), detail: detail.to_owned() });
    }
    if before.is_some_and(|before| before != config.key_index && (before.keeps_history() || is_history)) {
        let detail = "key.index=history and streams can be chosen only when a topic is created, and never change";
        return conflict(KEY_INDEX, detail);
    }
    if !is_history {
        let detail = "key.idle.ms needs key.index=history or streams";
        return config.key_idle_ms.map_or(Ok(()), |_| conflict(KEY_IDLE, detail));
    }

    if config.key_index == KeyIndexMode::Streams {
        if config.timestamp_type == TimestampType::LogAppendTime {
            return conflict(TIMESTAMP_TYPE, "key.index=streams needs CreateTime; the node sets each timestamp itself");
        }
        for (name, value) in OF_STREAMS {
            overrides.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
    }

    if !overrides.contains_key(KEY_IDLE) || config.key_idle_ms.is_some_and(|ms| ms < IDLE_MS_MIN) {
        let detail = "the topic needs key.idle.ms: -1 to keep keys until they are deleted, or at least 1000";
        return conflict(KEY_IDLE, detail);
    }
    let limits = |name: &&str| overrides.get(*name).is_some_and(|value| !value.is_empty() && !value.starts_with('-'));
    if let Some(name) = KEEP_ALL.map(|(name, _)| name).into_iter().find(limits) {
        let detail = format!(
            "{name} cannot be set with key.index=history or streams, which remove records only when their key is \
             deleted or expires; use key.idle.ms"
        );
        return conflict(name, &detail);
    }

    for (name, value) in KEEP_ALL.into_iter().chain([(COMPACTION_LAG, HISTORY_LAG_MS)]) {
        overrides.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_agree_with_the_index() {
        use KeyIndexMode::{History, Lookup};
        for (configs, before, adds_partitions, pointer) in [
            ("key.index=lookup cleanup.policy=compact", None, false, ""),
            ("key.index=lookup", Some(KeyIndexMode::None), true, "/partitions"),
            ("key.index=none", Some(Lookup), true, ""),
            ("key.index=lookup key.idle.ms=5000", None, false, "/config/key.idle.ms"),
            ("key.index=history", None, false, "/config/key.idle.ms"),
            ("key.index=history key.idle.ms=999", None, false, "/config/key.idle.ms"),
            ("key.index=history key.idle.ms=-1 retention.ms=-1 cleanup.policy=", Some(History), false, ""),
            ("key.index=history key.idle.ms=-1", Some(Lookup), false, "/config/key.index"),
            ("key.index=lookup", Some(History), false, "/config/key.index"),
            ("key.index=streams", None, false, ""),
            ("key.index=streams", Some(History), false, "/config/key.index"),
            ("key.index=streams message.timestamp.type=LogAppendTime", None, false, "/config/message.timestamp.type"),
            ("key.index=history key.idle.ms=-1 retention.bytes=0", None, false, "/config/retention.bytes"),
            ("key.index=history key.idle.ms=-1 cleanup.policy=compact", None, false, "/config/cleanup.policy"),
        ] {
            let pairs = configs.split(' ').filter_map(|pair| pair.split_once('='));
            let mut overrides = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            let conflict = settle_configs(&mut overrides, before, adds_partitions).err();
            assert_eq!(conflict.map(|conflict| conflict.pointer).unwrap_or_default(), pointer, "{configs}");
        }
    }

    /// A delayed report must neither finish a later check, nor reopen a finished one.
    #[test]
    fn outdated_checks_are_ignored() {
        let report = |misplaced| MisplacedRecords::from([(PartitionIndex::new(0), misplaced)]);
        let mut state = KeyIndexState { generation: 2, ..KeyIndexState::default() };
        state.check_again(1);

        state.note_checks(1, &report(None));
        assert_eq!(state.unchecked, report(None));
        state.note_checks(2, &report(Some(Offset::ZERO)));
        assert_eq!(state.unchecked, report(Some(Offset::ZERO)));
        state.note_checks(2, &report(None));
        state.note_checks(2, &report(Some(Offset::ZERO)));
        assert!(state.unchecked.is_empty());
    }
}
