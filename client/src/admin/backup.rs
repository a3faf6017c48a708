//! Requests that export and import the metadata of a backup: topic histories, committed offsets and accounts.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::topics::NewTopic;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, ResponseLimit};

/// The maximum size of an account export.
const EXPORT_BYTES_MAX: usize = 1 << 30;

/// The metadata that a backup saves so that consumers' cursors (saved read positions) stay valid after a restore: the
/// topic's leader epochs and missing offset ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicHistory {
    /// The incarnations of the topic (called logs here) that have held its records. The first is the current topic.
    ///
    /// If it was restored from a backup, the remaining entries are the earlier topics that the records came from.
    pub logs: Vec<HistoryLog>,
    /// The partitions that lack records within their offset range, because compaction removed tombstones or a backup
    /// missed records.
    pub removed: Vec<RemovedRecords>,
    /// The partition counts that the topic had before partitions were added, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_partition_counts: Vec<EarlierPartitionCount>,
}

/// A partition count that a topic had until partitions were added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierPartitionCount {
    pub partitions: u32,
    /// When partitions were added, in ms since 1970.
    pub until: i64,
    /// The end offset of each partition shortly before that time. It is 0 or missing if it is not known.
    pub end_offsets: Vec<u64>,
}

/// The saved history of one incarnation of a topic, which is called a log here. Deleting a topic and creating it again
/// starts a new log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLog {
    /// The id of the topic's log, which changes when the topic is deleted and created again. Files and cursors
    /// (consumers' saved read positions) refer to the log by this id.
    pub log_id: String,
    /// The partitions by index.
    pub partitions: Vec<HistoryPartition>,
}

/// The end offset and leader epochs of one partition. The partition belongs either to the current topic or, after a
/// restore, to the earlier topic that was backed up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPartition {
    /// The offset up to which the partition described by this entry has the same records as the current topic's
    /// partition.
    ///
    /// For example, if offsets 0 to 99 of a deleted topic were restored from a backup, this is 100 in the entry for the
    /// deleted topic.
    pub end_offset: u64,
    /// The leader epochs that have ended, ascending.
    pub epochs: Vec<HistoryEpoch>,
}

/// A past leader epoch and the offset at which it ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEpoch {
    pub leader_epoch: i32,
    /// The offset at which the leader epoch ended. A consumer's position from this epoch or an earlier one is valid
    /// only up to this offset.
    pub end_offset: u64,
}

/// The records that are missing between a partition's start and end offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedRecords {
    pub partition: u32,
    /// The offset after the last tombstone that compaction has removed.
    pub tombstone_horizon: u64,
    /// Ranges of records that were deleted before a backup could copy them, in ascending order.
    pub holes: Vec<HistoryHole>,
}

/// A range of offsets whose records were deleted before a backup could copy them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HistoryHole {
    /// The first missing offset.
    pub from_offset: u64,
    /// The offset after the last missing offset.
    pub to_offset: u64,
}

/// A committed offset with its metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffset {
    pub topic: String,
    pub partition: u32,
    /// The offset of the next record to read.
    pub next_offset: u64,
    /// The string that the consumer committed with the offset.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
}

/// A snapshot of all accounts (users, keys, tokens, ACLs and quotas), for a backup.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountExport {
    /// Identifies this export, which may take several requests to import.
    pub export_id: String,
    /// The accounts as opaque strings. They contain password hashes.
    pub entries: Vec<String>,
}

impl std::fmt::Debug for AccountExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccountExport").field("export_id", &self.export_id).finish_non_exhaustive()
    }
}

impl Client {
    /// Returns a topic's leader epochs and missing offset ranges, which a backup saves with the records.
    ///
    /// # Errors
    /// Fails with `topic-not-found`, `topic-restoring` or `leader-unavailable`. The common request errors also apply.
    pub async fn topic_history(&self, topic: &str) -> Result<TopicHistory, Error> {
        self.send(&Call::new(Method::GET, ["topics", topic, "history"])).await?.json()
    }

    /// Starts a restore: creates the topic if it does not exist, and makes it unavailable to clients. `topic` must
    /// specify the number of partitions. Safe to retry.
    ///
    /// # Errors
    /// Same as [`Client::create_topic`].
    pub async fn begin_restore(&self, name: &str, topic_id: &str, topic: &NewTopic) -> Result<(), Error> {
        let mut body = json!(topic);
        body["topic_id"] = topic_id.into();
        self.send(&Call::new(Method::PUT, ["topics", name, "restore"]).json(&body)?).await.map(drop)
    }

    /// Makes a restored topic available to clients. Safe to retry.
    ///
    /// # Errors
    /// Fails with `topic-not-found` or `validation-failed`. The common request errors also apply.
    pub async fn finish_restore(&self, name: &str, history: &TopicHistory) -> Result<(), Error> {
        let body = json!({"history": json!(history).to_string()});
        self.send(&Call::new(Method::POST, ["topics", name, "restore", "finish"]).json(&body)?).await.map(drop)
    }

    /// Returns the offsets from which a group would resume reading.
    ///
    /// # Errors
    /// Fails with `group-not-found`. The common request errors also apply.
    pub async fn export_offsets(&self, group: &str) -> Result<Vec<SavedOffset>, Error> {
        #[derive(Deserialize)]
        struct Offsets {
            offsets: Vec<SavedOffset>,
        }
        Ok(self.send(&Call::new(Method::GET, ["groups", group, "offsets"])).await?.json::<Offsets>()?.offsets)
    }

    /// Like [`Client::commit_offsets`], but also sets each offset's metadata. Offsets of topics that are being restored
    /// are accepted even if the group has members.
    ///
    /// # Errors
    /// Fails with `group-not-empty`. The common request errors also apply.
    pub async fn import_offsets(&self, group: &str, offsets: &[SavedOffset]) -> Result<(), Error> {
        self.send(&Call::new(Method::PUT, ["groups", group, "offsets"]).json(&json!({"offsets": offsets}))?)
            .await
            .map(drop)
    }

    /// Exports all users, keys, tokens, ACLs and quotas for a backup.
    ///
    /// # Errors
    /// Fails with `forbidden` unless the caller is an administrator. The common request errors also apply.
    pub async fn export_accounts(&self) -> Result<AccountExport, Error> {
        self.send(&Call::new(Method::POST, ["security", "export"]).bounded(ResponseLimit::Bytes(EXPORT_BYTES_MAX)))
            .await?
            .json()
    }

    /// Imports as many of the export's account entries as fit in one request, starting at index `first`. Returns the
    /// index of the next entry to import. Safe to retry.
    ///
    /// # Errors
    /// Fails with `cluster-change-refused` or `validation-failed`. The common request errors also apply.
    pub async fn import_accounts(&self, export: &AccountExport, first: usize) -> Result<usize, Error> {
        const PART_BYTES: usize = 128 << 10;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in export.entries.iter().skip(first) {
            entries.push(entry);
            bytes += entry.len();
            if bytes >= PART_BYTES {
                break;
            }
        }

        let next = first + entries.len();
        let body = json!({"export_id": export.export_id, "first": first, "last": next >= export.entries.len(), "entries": entries});
        self.send(&Call::new(Method::POST, ["security", "import"]).json(&body)?).await?;
        Ok(next)
    }
}
