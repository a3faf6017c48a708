//! Removes the files of logs that are no longer used. A disk that discards freed blocks delays all syncs meanwhile.

use std::sync::Arc;
use std::time::Duration;

use tidegate_storage::RetiredLog;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::stored::blocking;

/// Readers close their files in this time. Otherwise the last one would free the blocks, and block the runtime.
const READERS_TIME: Duration = Duration::from_secs(1);
/// The pause after a slow removal is so many times as long as the removal.
const PAUSE_FACTOR: u32 = 4;

/// For deleted topics, whose space may be needed at once.
pub(super) async fn remove_now(logs: impl IntoIterator<Item = RetiredLog, IntoIter: Send>) {
    for log in logs {
        if let Err(error) = blocking(move || log.remove()).await {
            tracing::warn!(%error, "the files of a log were not removed; the next start removes them");
        }
    }
}

/// For moved replicas. `turn` lets a node remove one log at a time.
pub(super) async fn remove_slowly(logs: Vec<RetiredLog>, turn: Arc<Mutex<()>>) {
    sleep(READERS_TIME).await;
    let _turn = turn.lock().await;
    for log in logs {
        let begun = Instant::now();
        remove_now([log]).await;
        sleep(PAUSE_FACTOR * begun.elapsed()).await;
    }
}
