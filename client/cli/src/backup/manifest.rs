//! Defines a backup's manifest, which lists the topics with their configs and group offsets, each partition's files,
//! and the accounts file.
//!
//! Every change to the format requires a new version. This keeps an older program from restoring a backup while
//! silently skipping a part that it does not understand.
//!
//! The `xxh3` fields are XXH3-64 hashes, written as 16 hex digits. Each file has a hash, and so does the text of the
//! `backup` field, so that damage to the manifest itself is detected too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidegate_client::TopicDescription;
use tidegate_client::backup::TopicHistory;
use tidegate_client::queue::{QueueSettings, QueueSnapshot};
use tidegate_transfer::checksum::Checksum;
use tidegate_types::topic_config::KEY_INDEX;
use tidegate_types::{Offset, TopicName};

const FORMAT: &str = "tidegate-backup";
/// The version of the backup format. Lower versions were written only by development builds.
const VERSION: u32 = 6;

/// The manifest with its version and hash.
#[derive(Serialize, Deserialize)]
struct Envelope<'t> {
    format: String,
    version: u32,
    xxh3: String,
    #[serde(borrow)]
    backup: &'t RawValue,
}

/// The manifest fields that exist in every format version. They are parsed first, to check the version.
#[derive(Deserialize)]
struct Head {
    format: String,
    version: u32,
}

/// A backup's manifest, which describes everything that the backup contains.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Backup {
    /// The id of the cluster that was last backed up to this directory.
    pub(super) cluster_id: String,
    /// When the last backup run started, in RFC 3339 format.
    pub(super) started_at: String,
    /// When the backup run finished; `None` if it is unfinished.
    pub(super) finished_at: Option<String>,
    /// The topics by name.
    pub(super) topics: BTreeMap<String, TopicBackup>,
    /// Whether the backed-up cluster required credentials; `None` until the first backup run has determined this.
    pub(super) access: Option<AccessMode>,
    /// The configs that are set on the cluster.
    pub(super) cluster_config: BTreeMap<String, String>,
    /// The accounts saved by the most recent run with `--key-file`.
    pub(super) accounts: Option<AccountsFile>,
    /// The items that the last run could not save, each with the reason.
    pub(super) left_out: Vec<String>,
    /// The queues that read the backed-up topics, keyed by queue name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) queues: BTreeMap<String, QueueBackup>,
}

/// A queue's saved settings and state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct QueueBackup {
    /// The queue's creation time, which distinguishes it from a later queue with the same name.
    pub(super) created_at: i64,
    pub(super) settings: QueueSettings,
    /// Whether the queue had stopped dead-lettering and pushing because its credential was no longer valid.
    pub(super) credential_ended: bool,
    /// Snapshots of the queue's delivery state. The first is the most recent, taken just before the topics' records
    /// were copied. Older snapshots are kept only for topics that have since been deleted.
    pub(super) snapshots: Vec<QueueSnapshot>,
}

/// Whether the backed-up cluster required credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AccessMode {
    /// The cluster had no accounts, and served every client.
    Open,
    /// The cluster had accounts, but the node that the backup was read from required no credentials.
    OpenWithAccounts,
    /// The cluster required credentials.
    Closed,
}

/// The file with the encrypted accounts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AccountsFile {
    /// The cluster that the accounts came from.
    pub(super) cluster_id: String,
    /// The start time of the run that saved the accounts, in RFC 3339 format.
    pub(super) saved_at: String,
    /// The file's hash, which is also part of its name.
    pub(super) xxh3: String,
}

/// The offsets of groups in one topic, by group.
pub(super) type GroupOffsets = BTreeMap<String, Vec<OffsetBackup>>;

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OffsetBackup {
    pub(super) partition: u32,
    pub(super) next_offset: u64,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) metadata: String,
}

/// A topic's entry in the manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TopicBackup {
    /// The topic's id in the cluster. If the id changes, the topic was deleted and recreated.
    pub(super) topic_id: String,
    /// The configs that were set on the topic or inherited from the cluster. Built-in defaults are omitted.
    pub(super) config: BTreeMap<String, String>,
    /// The partitions by index.
    pub(super) partitions: Vec<PartitionBackup>,
    /// The number of replicas, unless it was the cluster's default.
    pub(super) replication_factor: Option<u16>,
    /// The consumer groups' committed offsets in this topic. They are read before the topic's records are copied.
    pub(super) groups: GroupOffsets,
    /// The topic's log ids, leader epochs and missing offset ranges, fetched after the records were copied.
    pub(super) history: TopicHistory,
}

impl TopicBackup {
    /// Whether the cleaner removes records from the middle of the topic's log.
    pub(super) fn is_compacted(&self) -> bool {
        self.config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
            || self.config.get(KEY_INDEX).is_some_and(|index| keeps_history(index))
    }
}

/// Whether a topic with this `key.index` keeps each record until its key is deleted.
pub(super) fn keeps_history(key_index: &str) -> bool {
    matches!(key_index, "history" | "streams")
}

/// Whether `topic` ignores the cluster's default for the config `name`, and rejects that value as its own. Retention
/// does not apply to a topic with `key.index=history` or `streams`.
pub(super) fn ignores_default(topic: &TopicDescription, name: &str) -> bool {
    keeps_history(topic.key_index()) && matches!(name, "retention.ms" | "retention.bytes")
}

/// The copy of a partition's offsets `[start_offset, end_offset)`. Offsets that no file covers have no records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionBackup {
    /// The partition's earliest offset when it was first backed up. The first saved batch may begin before this offset.
    pub(super) start_offset: u64,
    /// The offset at which the partition's backup ends: the partition's last stable offset, as read by the most recent
    /// backup run that copied it.
    pub(super) end_offset: u64,
    /// The partition's backup files, in offset order.
    pub(super) files: Vec<BatchFile>,
}

/// The manifest's entry for one backup file, which contains record batches of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BatchFile {
    /// The file's name: the first offset with 20 digits, and `.batches`.
    pub(super) name: String,
    /// The first offset of the first batch.
    pub(super) base_offset: u64,
    /// The offset after the last record batch in this backup file.
    pub(super) end_offset: u64,
    pub(super) batches: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) xxh3: String,
}

/// Formats a hash as 16 hex digits.
pub(super) fn hex(hash: u64) -> String {
    format!("{hash:016x}")
}

/// The name of a partition's folder.
pub(super) fn partition_name(topic: &str, partition: usize) -> String {
    format!("{topic}-{partition}")
}

/// Returns an unused name for a backup file whose first record batch starts at offset `base`.
pub(super) fn file_name(base: u64, is_in_use: impl Fn(&str) -> bool) -> String {
    let numbered = (1_u32..).map(|n| format!("{base:020}-{n}.batches"));
    std::iter::once(format!("{base:020}.batches")).chain(numbered).find(|name| !is_in_use(name)).unwrap_or_default()
}

/// Whether `name` is a valid name of a file with batches.
pub(super) fn is_file_name(name: &str) -> bool {
    let Some(stem) = name.strip_suffix(".batches") else { return false };
    let (base, number) = stem.split_once('-').unwrap_or((stem, "1"));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    base.len() == 20 && is_number(base) && is_number(number)
}

impl Backup {
    /// Returns the text of the manifest.
    ///
    /// # Errors
    /// Returns an error if serializing the manifest to JSON fails, which is not expected to happen.
    pub(super) fn to_text(&self) -> serde_json::Result<String> {
        let backup = RawValue::from_string(serde_json::to_string_pretty(self)?)?;
        let xxh3 = hex(Checksum::of(backup.get().as_bytes()));
        let mut text = serde_json::to_string_pretty(&Envelope {
            format: FORMAT.to_owned(),
            version: VERSION,
            xxh3,
            backup: &backup,
        })?;
        text.push('\n');
        Ok(text)
    }

    /// Parses a manifest.
    ///
    /// # Errors
    /// A message if the manifest is incomplete, modified or inconsistent, or has an unsupported version.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let head: Head =
            serde_json::from_str(text).map_err(|error| format!("the file is not a backup's manifest: {error}"))?;
        if head.format != FORMAT {
            return Err("the file is not a backup's manifest".to_owned());
        }
        let version = head.version;
        if version < VERSION {
            return Err(format!(
                "the backup was made by a development build (format version {version}), and this program cannot read \
                 it: restore it with that build, or make a new backup in another folder"
            ));
        }
        if version > VERSION {
            return Err(format!("the backup has format version {version}, and this program reads version {VERSION}"));
        }
        let envelope: Envelope<'_> =
            serde_json::from_str(text).map_err(|error| format!("the manifest is damaged: {error}"))?;
        if envelope.xxh3 != hex(Checksum::of(envelope.backup.get().as_bytes())) {
            return Err("the manifest is damaged: its checksum does not match".to_owned());
        }
        let backup: Self =
            serde_json::from_str(envelope.backup.get()).map_err(|error| format!("the manifest is damaged: {error}"))?;
        if backup.accounts.as_ref().is_some_and(|file| !file.xxh3.bytes().all(|byte| byte.is_ascii_hexdigit())) {
            return Err("the name of the accounts file in the backup's manifest is invalid".to_owned());
        }
        for (name, topic) in &backup.topics {
            TopicName::new(name)
                .map_err(|error| format!("the manifest contains the invalid topic name '{name}': {error}"))?;
            for (partition, found) in topic.partitions.iter().enumerate() {
                found.check().map_err(|reason| format!("{}: {reason}", partition_name(name, partition)))?;
            }
        }
        Ok(backup)
    }

    /// Returns all partitions with the names of their folders.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (String, &PartitionBackup)> {
        let of_topic = |(name, topic): (&String, &'_ TopicBackup)| (name.clone(), topic.partitions.len());
        let places = self
            .topics
            .iter()
            .map(of_topic)
            .flat_map(|(name, count)| (0..count).map(move |partition| (name.clone(), partition)));
        places.filter_map(|(name, partition)| {
            Some((partition_name(&name, partition), self.topics.get(&name)?.partitions.get(partition)?))
        })
    }
}

impl PartitionBackup {
    /// Returns the manifest entry for a partition that starts at offset `start` and has no backup files yet.
    pub(super) fn from(start: u64) -> Self {
        Self { start_offset: start, end_offset: start, files: Vec::new() }
    }

    pub(super) fn records(&self) -> u64 {
        self.files.iter().map(|file| file.records).sum()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    fn check(&self) -> Result<(), String> {
        let mut end = 0;
        for file in &self.files {
            if !is_file_name(&file.name) {
                return Err(format!("'{}' is not a valid name for a backup file", file.name));
            }
            if file.base_offset < end || file.end_offset <= file.base_offset || file.end_offset > self.end_offset {
                return Err(format!("the offsets of {} are inconsistent with the rest of the manifest", file.name));
            }
            end = file.end_offset;
        }
        if self.start_offset > self.end_offset || self.end_offset > Offset::MAX.get() {
            return Err(format!("the manifest's offset range {} to {} is invalid", self.start_offset, self.end_offset));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup() -> Backup {
        let file = |base: u64, end: u64| BatchFile {
            name: file_name(base, |_| false),
            base_offset: base,
            end_offset: end,
            batches: 1,
            records: end - base,
            bytes: 100,
            xxh3: hex(base),
        };
        let partition = PartitionBackup { start_offset: 5, end_offset: 60, files: vec![file(3, 10), file(20, 60)] };
        let topic = TopicBackup {
            topic_id: "x".to_owned(),
            config: BTreeMap::from([("retention.ms".to_owned(), "-1".to_owned())]),
            partitions: vec![partition, PartitionBackup::from(7)],
            ..TopicBackup::default()
        };
        let topics = BTreeMap::from([("orders".to_owned(), topic)]);
        Backup {
            cluster_id: "c".to_owned(),
            started_at: "then".to_owned(),
            finished_at: None,
            topics,
            ..Backup::default()
        }
    }

    /// A manifest is the same after writing and reading. Any changed character is found.
    #[test]
    fn damage_is_noticed() {
        let text = backup().to_text().unwrap();
        let backup = backup();
        assert_eq!(Backup::read(&text), Ok(backup));
        for (at, letter) in text.char_indices().filter(|(_, letter)| letter.is_ascii_alphanumeric()) {
            let other = if letter == '7' { "8" } else { "7" };
            let mut changed = text.clone();
            changed.replace_range(at..=at, other);
            assert!(Backup::read(&changed).is_err(), "byte {at}: {changed}");
        }
        for end in [0, 1, text.len() / 2, text.len() - 3] {
            assert!(Backup::read(&text[..end]).is_err(), "cut at {end}");
        }
    }

    /// A backup written by a development build or by a later release is refused, and the message names the case.
    #[test]
    fn other_versions_are_refused() {
        let text = backup().to_text().unwrap();
        for (version, says) in [(1, "development build"), (5, "development build"), (7, "has format version 7")] {
            let other = text.replace("\"version\": 6", &format!("\"version\": {version}"));
            let error = Backup::read(&other).unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }

    /// A manifest cannot contradict itself or name files outside its folder.
    #[test]
    fn invalid_manifests() {
        type Change = fn(&mut PartitionBackup);
        let changes: [Change; 6] = [
            |partition| partition.files[0].name = "../../orders-0/00000000000000000003.batches".to_owned(),
            |partition| partition.files.swap(0, 1),
            |partition| partition.files[1].end_offset = 61,
            |partition| partition.files[0].end_offset = 3,
            |partition| partition.start_offset = 61,
            |partition| partition.end_offset = u64::MAX,
        ];
        for (place, change) in changes.into_iter().enumerate() {
            let mut backup = backup();
            change(&mut backup.topics.get_mut("orders").unwrap().partitions[0]);
            assert!(Backup::read(&backup.to_text().unwrap()).is_err(), "{place}");
        }
        let mut backup = backup();
        let topic = backup.topics.remove("orders").unwrap();
        backup.topics.insert("../orders".to_owned(), topic);
        assert!(Backup::read(&backup.to_text().unwrap()).is_err());
    }

    /// Names of new files are unused.
    #[test]
    fn unused_names() {
        let first = file_name(42, |_| false);
        let second = file_name(42, |name| name == first);
        assert_eq!(
            (first.as_str(), second.as_str()),
            ("00000000000000000042.batches", "00000000000000000042-1.batches")
        );
        assert!([&first, &second].into_iter().all(|name| is_file_name(name)));
        for other in [
            "42.batches",
            "00000000000000000042.log",
            "00000000000000000042-.batches",
            "0000000000000000004x.batches",
            "",
        ] {
            assert!(!is_file_name(other), "{other}");
        }
    }
}
