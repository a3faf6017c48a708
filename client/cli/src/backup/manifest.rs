//! The manifest of a backup: topics with their configs and groups, and the files of each partition and of the accounts.
//!
//! The format never changes without a new version, so no program restores a backup without a part that it does not
//! know.
//!
//! `xxh3` is XXH3-64 as 16 hex digits: of a file's bytes, and of the text of `backup`, so that a damaged manifest is
//! noticed too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidegate_client::backup::TopicHistory;
use tidegate_client::queue::{QueueSettings, QueueSnapshot};
use tidegate_transfer::checksum::Checksum;
use tidegate_types::{Offset, TopicName};

const FORMAT: &str = "tidegate-backup";
/// The lower versions were those of development builds.
const VERSION: u32 = 5;

/// The manifest with its version and hash.
#[derive(Serialize, Deserialize)]
struct Envelope<'t> {
    format: String,
    version: u32,
    xxh3: String,
    #[serde(borrow)]
    backup: &'t RawValue,
}

/// The fields that every version has.
#[derive(Deserialize)]
struct Head {
    format: String,
    version: u32,
}

/// The content of a backup.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Backup {
    /// The cluster that the last run has read.
    pub(super) cluster_id: String,
    /// When the last run began, as RFC 3339.
    pub(super) started_at: String,
    /// When the run ended; `None` for an unfinished run.
    pub(super) finished_at: Option<String>,
    /// The topics by name.
    pub(super) topics: BTreeMap<String, TopicBackup>,
    /// Whom the cluster has served; `None` until the first run has asked it.
    pub(super) access: Option<AccessMode>,
    /// The configs that are set on the cluster.
    pub(super) cluster_config: BTreeMap<String, String>,
    /// The accounts of the last run that had a key.
    pub(super) accounts: Option<AccountsFile>,
    /// What the last run could not save, each with its reason.
    pub(super) left_out: Vec<String>,
    /// The queues that read its topics, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) queues: BTreeMap<String, QueueBackup>,
}

/// One queue.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct QueueBackup {
    /// A queue of this name with another time was created later.
    pub(super) created_at: i64,
    pub(super) settings: QueueSettings,
    /// Whether its dead letters and pushes had stopped, because their credential had ended.
    pub(super) credential_ended: bool,
    /// Its state before the ends of the partitions were fixed. Further snapshots are from earlier runs, and have as
    /// sources only the topics that were deleted since.
    pub(super) snapshots: Vec<QueueSnapshot>,
}

/// Whom a cluster has served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AccessMode {
    /// Everybody. It had no accounts.
    Open,
    /// It had accounts, but the node of the backup needed no credential.
    OpenWithAccounts,
    /// Only callers with a credential.
    Closed,
}

/// The file with the encrypted accounts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AccountsFile {
    /// The cluster that had them.
    pub(super) cluster_id: String,
    /// When the run began that has saved them, as RFC 3339.
    pub(super) saved_at: String,
    /// It is also in the name of the file.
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

/// One topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TopicBackup {
    /// The topic's id in the cluster. Another id means that the topic was deleted and created again.
    pub(super) topic_id: String,
    /// The configs that the topic itself sets.
    pub(super) config: BTreeMap<String, String>,
    /// The partitions by index.
    pub(super) partitions: Vec<PartitionBackup>,
    /// The number of replicas, unless it was the cluster's default.
    pub(super) replication_factor: Option<u16>,
    /// The offsets that groups had before the ends of the partitions were fixed.
    pub(super) groups: GroupOffsets,
    /// The history as the node has returned it after the records.
    pub(super) history: TopicHistory,
}

impl TopicBackup {
    pub(super) fn is_compacted(&self) -> bool {
        self.config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }
}

/// One partition: `[start_offset, end_offset)`. Offsets that no file has are without records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartitionBackup {
    /// The earliest offset at the first copy. The first batch may begin before it.
    pub(super) start_offset: u64,
    /// The last stable offset when the last run began.
    pub(super) end_offset: u64,
    /// The files by offset.
    pub(super) files: Vec<BatchFile>,
}

/// One file of stored batches.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BatchFile {
    /// The file's name: the first offset with 20 digits, and `.batches`.
    pub(super) name: String,
    /// The first offset of the first batch.
    pub(super) base_offset: u64,
    /// The offset behind the last batch.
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

/// Returns an unused name for a file that begins with offset `base`.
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
    /// None in practice.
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

    /// Parses a manifest. It must be complete, unchanged and consistent.
    ///
    /// # Errors
    /// The problem.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let head: Head =
            serde_json::from_str(text).map_err(|error| format!("it is not a backup's manifest: {error}"))?;
        if head.format != FORMAT {
            return Err("it is not a backup's manifest".to_owned());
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
        let envelope: Envelope<'_> = serde_json::from_str(text).map_err(|error| format!("it is damaged: {error}"))?;
        if envelope.xxh3 != hex(Checksum::of(envelope.backup.get().as_bytes())) {
            return Err("it is damaged: its checksum does not match".to_owned());
        }
        let backup: Self =
            serde_json::from_str(envelope.backup.get()).map_err(|error| format!("it is damaged: {error}"))?;
        if backup.accounts.as_ref().is_some_and(|file| !file.xxh3.bytes().all(|byte| byte.is_ascii_hexdigit())) {
            return Err("it names an invalid file of accounts".to_owned());
        }
        for (name, topic) in &backup.topics {
            TopicName::new(name).map_err(|error| format!("it names a topic '{name}': {error}"))?;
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
    /// Returns an empty copy of a partition that begins at `start`.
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
                return Err(format!("no backup names a file '{}'", file.name));
            }
            if file.base_offset < end || file.end_offset <= file.base_offset || file.end_offset > self.end_offset {
                return Err(format!("the offsets of {} contradict the others", file.name));
            }
            end = file.end_offset;
        }
        if self.start_offset > self.end_offset || self.end_offset > Offset::MAX.get() {
            return Err(format!("there are no offsets from {} to {}", self.start_offset, self.end_offset));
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

    /// The backup of a development build or of a later release is refused, and the message says which it is.
    #[test]
    fn other_versions_are_refused() {
        let text = backup().to_text().unwrap();
        for (version, says) in [(1, "development build"), (3, "development build"), (6, "has format version 6")] {
            let other = text.replace("\"version\": 5", &format!("\"version\": {version}"));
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
