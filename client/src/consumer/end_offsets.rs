//! Polls topic descriptions to discover new partitions. A consumer with more than 256 partitions cannot long-poll each
//! one, so it also polls their end offsets to find out which have new records.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::context::FetcherContext;
use crate::admin::description::TopicDescription;
use crate::transport::backoff::backoff;
use crate::transport::routing::TopicRoute;

/// The minimum pause between two polls of the partitions' end offsets.
const PAUSE: Duration = Duration::from_millis(100);
/// The pause after a poll of the end offsets is at least the poll's duration multiplied by this factor.
const PAUSE_FACTOR: u32 = 4;

/// A partition's end offset, according to the most recent poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EndOffset {
    /// The end offset has not been polled yet.
    NotPolled,
    /// The offset after the last record at the last poll.
    End(u64),
    /// The last poll did not return this partition's end offset, so only a fetch can show whether there are new
    /// records.
    Unknown,
}

impl EndOffset {
    /// Whether the partition may have records to fetch at `position`. True if its polled end offset differs from
    /// `position`, or is `Unknown`.
    pub(super) fn may_have_more(self, position: u64) -> bool {
        match self {
            Self::NotPolled => false,
            Self::End(end) => end != position,
            Self::Unknown => true,
        }
    }
}

/// The most recently polled end offsets, by topic and partition.
#[derive(Debug, Default)]
pub(super) struct EndOffsets(Mutex<HashMap<Arc<str>, ByPartition>>);

type ByPartition = HashMap<u32, watch::Sender<EndOffset>>;

impl EndOffsets {
    /// Starts polling a partition's end offset, and returns a receiver for its updates.
    pub(super) fn watch(&self, topic: &Arc<str>, partition: u32) -> watch::Receiver<EndOffset> {
        let (sender, receiver) = watch::channel(EndOffset::NotPolled);
        self.0.lock().entry(Arc::clone(topic)).or_default().insert(partition, sender);
        receiver
    }

    fn topics(&self) -> Vec<Arc<str>> {
        self.0.lock().keys().cloned().collect()
    }

    /// Stores the end offsets from a topic's description, and wakes the fetcher task of each partition whose end offset
    /// has changed. If `described` is `None`, all of the topic's end offsets become unknown.
    fn set(&self, topic: &Arc<str>, described: Option<&TopicDescription>) {
        let ends: HashMap<u32, Option<u64>> = described
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| (partition.partition, partition.readable_end()))
            .collect();
        let senders = self.0.lock();
        for (partition, sender) in senders.get(topic).into_iter().flatten() {
            let end = ends.get(partition).copied().flatten().map_or(EndOffset::Unknown, EndOffset::End);
            sender.send_if_modified(|old| std::mem::replace(old, end) != end);
        }
    }
}

/// Polls the end offsets of all watched partitions, with one request for each topic.
pub(super) async fn poll_end_offsets(context: Arc<FetcherContext>, end_offsets: Arc<EndOffsets>) {
    let mut failures = 0;
    loop {
        let start = Instant::now();
        let mut has_failed = false;
        let mut retry_after = Duration::ZERO;
        for topic in end_offsets.topics() {
            match context.client.describe_topic(&topic).await {
                Ok(described) => end_offsets.set(&topic, Some(&described)),
                // The last known ends stay until the next poll.
                Err(error) if error.is_transient() => {
                    context.record_retry(&error);
                    has_failed = true;
                    retry_after = retry_after.max(error.retry_after());
                }
                // The fetchers get the error from their own requests.
                Err(_) => end_offsets.set(&topic, None),
            }
        }
        failures = if has_failed { failures + 1 } else { 0 };
        let config = &context.config;
        let wait = match failures {
            0 => PAUSE.max(start.elapsed().saturating_mul(PAUSE_FACTOR)),
            _ => backoff(config.retry_backoff, config.retry_backoff_max, failures - 1, fastrand::f64()),
        };
        tokio::time::sleep(wait.max(retry_after)).await;
    }
}

/// Polls each topic's partition count, and sends the consumer the topic's new metadata when the count grows.
pub(super) async fn poll_partitions(
    context: Arc<FetcherContext>,
    mut routes: Vec<Arc<TopicRoute>>,
    sender: mpsc::Sender<Arc<TopicRoute>>,
) {
    loop {
        tokio::time::sleep(context.config.metadata_max_age).await;
        for route in &mut routes {
            // After an error the next poll asks again.
            let Ok(learned) = context.client.router().refresh(&route.name, Some(route)).await else { continue };
            let has_more = learned.partitions() > route.partitions();
            *route = learned;
            if has_more && sender.send(Arc::clone(route)).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fetcher sleeps only at the partition's end.
    #[test]
    fn fetchers_sleep_at_the_end() {
        assert!(!EndOffset::NotPolled.may_have_more(0));
        assert!(!EndOffset::End(7).may_have_more(7));
        assert!(
            EndOffset::End(8).may_have_more(7)
                && EndOffset::End(6).may_have_more(7)
                && EndOffset::Unknown.may_have_more(7)
        );
    }
}
