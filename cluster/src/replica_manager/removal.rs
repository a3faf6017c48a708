//! Removes the files of logs that are no longer used. Removals are paced, because all syncs are delayed while the disk
//! discards freed blocks.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::tasks::spawn;
use tidegate_storage::RetiredLog;
use tidegate_types::TopicId;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use crate::stored::blocking;

/// How long a removal waits for readers to close the log's files. If a file is deleted while it is open, its disk
/// blocks are freed when the last reader closes the file, and freeing them blocks the async runtime.
const READERS_TIME: Duration = Duration::from_secs(1);
/// The pause after each log in `remove_slowly`, as a multiple of the time that the removal took.
const PAUSE_FACTOR: u32 = 4;

/// Tracks the deleted topics whose files are being removed in the background, so that the removal cannot delay leader
/// changes.
#[derive(Debug, Default)]
pub(crate) struct Deletions {
    topics: watch::Sender<HashSet<TopicId>>,
    /// Only one topic is removed at a time, so that syncs can complete in the pauses of a removal.
    mutex: Arc<Mutex<()>>,
}

impl Deletions {
    pub(super) fn begin(&self, topic: TopicId, logs: Vec<RetiredLog>) {
        let topics = self.topics.clone();
        let mutex = Arc::clone(&self.mutex);
        topics.send_if_modified(|topics| topics.insert(topic));
        spawn(async move {
            let _guard = mutex.lock().await;
            remove_now(logs).await;
            topics.send_if_modified(|topics| topics.remove(&topic));
        });
    }

    /// Waits until a topic's files are removed. Returns immediately if the removal has not started.
    pub(crate) async fn until_ended(&self, topic: TopicId) {
        // This cannot fail, because the sender is owned by `self`.
        let _ = self.topics.subscribe().wait_for(|topics| !topics.contains(&topic)).await;
    }
}

/// Removes the logs of deleted topics promptly, because their disk space may be needed.
pub(super) async fn remove_now(logs: impl IntoIterator<Item = RetiredLog, IntoIter: Send>) {
    for log in logs {
        if let Err(error) = blocking(move || log.remove()).await {
            tracing::warn!(%error, "the files of a log were not removed; the next start removes them");
        }
    }
}

/// Removes the logs of reassigned replicas gradually, with a pause after each log. `mutex` is held throughout, so that
/// calls that share it remove only one log at a time.
pub(super) async fn remove_slowly(logs: Vec<RetiredLog>, mutex: Arc<Mutex<()>>) {
    sleep(READERS_TIME).await;
    let _guard = mutex.lock().await;
    for log in logs {
        let begun = Instant::now();
        remove_now([log]).await;
        sleep(PAUSE_FACTOR * begun.elapsed()).await;
    }
}
