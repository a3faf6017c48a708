//! Removes the files of logs that are no longer used. A disk that discards freed blocks delays all syncs meanwhile.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::tasks::spawn;
use tidegate_storage::RetiredLog;
use tidegate_types::TopicId;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use crate::stored::blocking;

/// Readers close their files in this time. Otherwise the last one would free the blocks, and block the runtime.
const READERS_TIME: Duration = Duration::from_secs(1);
/// The pause after a slow removal is so many times as long as the removal.
const PAUSE_FACTOR: u32 = 4;

/// The deleted topics whose files are being removed. Changes of leaders do not wait for that.
#[derive(Debug, Default)]
pub(crate) struct Deletions {
    topics: watch::Sender<HashSet<TopicId>>,
    /// One topic is removed at a time, so that syncs pass in the pauses of a removal.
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

    /// Returns at once if the removal has not begun.
    pub(crate) async fn until_ended(&self, topic: TopicId) {
        // An error is impossible: the sender belongs to `self`.
        let _ = self.topics.subscribe().wait_for(|topics| !topics.contains(&topic)).await;
    }
}

/// For deleted topics, whose space may be needed at once.
pub(super) async fn remove_now(logs: impl IntoIterator<Item = RetiredLog, IntoIter: Send>) {
    for log in logs {
        if let Err(error) = blocking(move || log.remove()).await {
            tracing::warn!(%error, "the files of a log were not removed; the next start removes them");
        }
    }
}

/// For moved replicas. `mutex` lets a node remove one log at a time.
pub(super) async fn remove_slowly(logs: Vec<RetiredLog>, mutex: Arc<Mutex<()>>) {
    sleep(READERS_TIME).await;
    let _guard = mutex.lock().await;
    for log in logs {
        let begun = Instant::now();
        remove_now([log]).await;
        sleep(PAUSE_FACTOR * begun.elapsed()).await;
    }
}
