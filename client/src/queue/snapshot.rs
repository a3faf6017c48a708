//! The state of a queue for a backup, and from one.

use std::hash::{BuildHasher as _, RandomState};

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The state of a queue at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueSnapshot {
    /// Its partitions.
    pub sources: Vec<SnapshotSource>,
    /// Opaque texts.
    pub parts: Vec<String>,
}

/// A partition in a [`QueueSnapshot`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSource {
    /// Identifies the partition in the snapshot.
    pub index: u32,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Whether the queue writes its dead letters to this partition, or has done so earlier.
    pub dead_letters: bool,
    /// The lowest offset that is open or unread.
    pub first_unfinished_offset: Option<u64>,
}

impl Client {
    /// Takes a snapshot of a queue.
    ///
    /// # Errors
    /// As [`Client::describe_queue`]. After a retryable error, call it again.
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

    /// Replaces the state of a queue in some partitions of a snapshot. The queue must be paused, unless their topics
    /// are being restored.
    ///
    /// # Errors
    /// As [`Client::export_queue`].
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
