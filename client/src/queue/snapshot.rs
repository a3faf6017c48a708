//! Requests that export a queue's state for a backup and import it during a restore.

use std::hash::{BuildHasher as _, RandomState};

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// A queue's delivery state at one moment, exported for a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSnapshot {
    /// The partitions that the snapshot covers.
    pub sources: Vec<SnapshotSource>,
    /// The encoded state, as opaque strings.
    pub parts: Vec<String>,
}

/// A partition in a [`QueueSnapshot`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSource {
    /// The number by which the snapshot's encoded data refers to this partition.
    pub index: u32,
    pub topic: String,
    pub partition: u32,
    /// Whether the queue writes its dead letters to this partition, or has done so earlier.
    pub dead_letters: bool,
    /// The lowest offset in this partition that the queue still has to read or finish processing.
    pub first_unfinished_offset: Option<u64>,
}

impl Client {
    /// Takes a snapshot of a queue.
    ///
    /// # Errors
    /// Same as [`Client::describe_queue`]. After a retryable error, repeat the export.
    pub async fn export_queue(&self, name: &str) -> Result<QueueSnapshot, Error> {
        #[derive(Deserialize)]
        struct Part {
            snapshot_id: u64,
            part_count: u16,
            sources: Vec<SnapshotSource>,
            data: String,
        }

        let call = || Call::new(Method::GET, ["queues", name, "snapshot"]);
        let first: Part = self.send(&call()).await?.json()?;
        let mut parts = vec![first.data];
        for index in 1..first.part_count {
            let call = call().query("part", &index).query("snapshot_id", &first.snapshot_id);
            parts.push(self.send(&call).await?.json::<Part>()?.data);
        }
        Ok(QueueSnapshot { sources: first.sources, parts })
    }

    /// Restores a queue's state for the partitions in `sources` from a snapshot. Either the queue must be paused, or a
    /// restore of those partitions' topics must be in progress.
    ///
    /// # Errors
    /// Same as [`Client::export_queue`].
    pub async fn import_queue(&self, name: &str, sources: &[&SnapshotSource], parts: &[String]) -> Result<(), Error> {
        let import_id = RandomState::new().hash_one(name) >> 16;
        let sources = sources.iter().map(|it| json!({"index": it.index, "topic": it.topic, "partition": it.partition}));
        let sources = Vec::from_iter(sources);
        for (index, data) in parts.iter().enumerate() {
            let body = json!({"import_id": import_id, "part": index, "sources": sources, "data": data});
            self.send(&Call::new(Method::PUT, ["queues", name, "snapshot"]).json(&body)?).await?;
        }
        Ok(())
    }
}
