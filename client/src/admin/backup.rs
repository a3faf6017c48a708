//! The calls of a backup and a restore, besides those for records.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::topics::NewTopic;
use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, ResponseLimit};

/// The largest export of accounts.
const EXPORT_BYTES_MAX: usize = 1 << 30;

/// What a restore needs so that the cursors of a topic go on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicHistory {
    /// The topic's own log, then those from which it was restored.
    pub logs: Vec<HistoryLog>,
    /// The partitions that lack records.
    pub removed: Vec<RemovedRecords>,
}

/// The records that a topic had between its creation and its deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLog {
    /// The id in its cursors and files.
    pub log_id: String,
    /// The partitions by index.
    pub partitions: Vec<HistoryPartition>,
}

/// One partition of a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPartition {
    /// The topic has the records of this log below this offset.
    pub end_offset: u64,
    /// The leader epochs that have ended, ascending.
    pub epochs: Vec<HistoryEpoch>,
}

/// The end of a leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEpoch {
    /// The epoch.
    pub leader_epoch: i32,
    /// A position of this epoch, or of an earlier one, is valid up to this offset.
    pub end_offset: u64,
}

/// The records that a partition lacks between its start and its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedRecords {
    /// The partition.
    pub partition: u32,
    /// The offset after the last tombstone that compaction has removed.
    pub tombstone_horizon: u64,
    /// Records that were deleted before a backup has copied them, ascending.
    pub holes: Vec<HistoryHole>,
}

/// Offsets whose records are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HistoryHole {
    /// The first offset.
    pub from_offset: u64,
    /// The offset after the last one.
    pub to_offset: u64,
}

/// A committed offset with its text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset of the next record to read.
    pub next_offset: u64,
    /// The text that was committed with it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
}

/// All accounts at one moment.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountExport {
    /// The id of these entries.
    pub export_id: String,
    /// Opaque texts. They have the hashes of passwords.
    pub entries: Vec<String>,
}

impl std::fmt::Debug for AccountExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccountExport").field("export_id", &self.export_id).finish_non_exhaustive()
    }
}

impl Client {
    /// Returns the history of a topic.
    ///
    /// # Errors
    /// A problem `topic-not-found`, `topic-restoring` or `leader-unavailable`; else as any call.
    pub async fn topic_history(&self, topic: &str) -> Result<TopicHistory, Error> {
        self.send(&Call::new(Method::GET, ["topics", topic, "history"])).await?.json()
    }

    /// Creates a topic if it is missing, and closes it for clients. `topic` needs its number of partitions. The call
    /// can be repeated.
    ///
    /// # Errors
    /// As [`Client::create_topic`].
    pub async fn begin_restore(&self, name: &str, topic_id: &str, topic: &NewTopic) -> Result<(), Error> {
        let mut body = json!(topic);
        body["topic_id"] = topic_id.into();
        self.send(&Call::new(Method::PUT, ["topics", name, "restore"]).json(&body)?).await.map(drop)
    }

    /// Opens a restored topic for clients. The call can be repeated.
    ///
    /// # Errors
    /// A problem `topic-not-found` or `validation-failed`; else as any call.
    pub async fn finish_restore(&self, name: &str, history: &TopicHistory) -> Result<(), Error> {
        let body = json!({"history": json!(history).to_string()});
        self.send(&Call::new(Method::POST, ["topics", name, "restore", "finish"]).json(&body)?).await.map(drop)
    }

    /// Returns the offsets at which a group continues.
    ///
    /// # Errors
    /// A problem `group-not-found`; else as any call.
    pub async fn export_offsets(&self, group: &str) -> Result<Vec<SavedOffset>, Error> {
        #[derive(Deserialize)]
        struct Offsets {
            offsets: Vec<SavedOffset>,
        }
        Ok(self.send(&Call::new(Method::GET, ["groups", group, "offsets"])).await?.json::<Offsets>()?.offsets)
    }

    /// As [`Client::commit_offsets`], with the texts. A group with members takes offsets of topics that are being
    /// restored.
    ///
    /// # Errors
    /// A problem `group-not-empty`; else as any call.
    pub async fn import_offsets(&self, group: &str, offsets: &[SavedOffset]) -> Result<(), Error> {
        self.send(&Call::new(Method::PUT, ["groups", group, "offsets"]).json(&json!({"offsets": offsets}))?)
            .await
            .map(drop)
    }

    /// Returns all accounts.
    ///
    /// # Errors
    /// A problem `forbidden` unless the caller is an administrator; else as any call.
    pub async fn export_accounts(&self) -> Result<AccountExport, Error> {
        self.send(&Call::new(Method::POST, ["security", "export"]).bounded(ResponseLimit::Bytes(EXPORT_BYTES_MAX)))
            .await?
            .json()
    }

    /// Adds the entries of an export from `first` on, as many as fit into a request. Returns the place of the next
    /// entry. The call can be repeated.
    ///
    /// # Errors
    /// A problem `cluster-change-refused` or `validation-failed`; else as any call.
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
