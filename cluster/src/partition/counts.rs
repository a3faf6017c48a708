//! Counts the records that are written and read, for the node's log metrics and for per-topic traffic.
//!
//! Metric handles are looked up once, when the broker starts. Per-topic traffic is counted here instead of in the
//! metrics recorder, because the recorder cannot remove the series of a deleted topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use metrics::Histogram;
use parking_lot::Mutex;
use tidegate_types::{SequencedBatch, TopicName};

/// The records and bytes written to and read from one topic since the node started or the topic was created.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) records_in: AtomicU64,
    pub(crate) bytes_in: AtomicU64,
    pub(crate) records_out: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
}

#[derive(Debug)]
struct Node {
    append_seconds: Histogram,
    fsync_seconds: Histogram,
    batch_records: Histogram,
    topics: Mutex<BTreeMap<TopicName, Arc<Traffic>>>,
}

/// The metric handles with which one partition counts its writes, reads and syncs. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Counts {
    node: Arc<Node>,
    topic: Arc<Traffic>,
}

impl Counts {
    /// Creates the node-wide metric handles, which are not yet tied to a topic.
    pub(crate) fn new() -> Self {
        let node = Node {
            append_seconds: metrics::histogram!("tidegate_log_append_seconds"),
            fsync_seconds: metrics::histogram!("tidegate_log_fsync_seconds"),
            batch_records: metrics::histogram!("tidegate_batch_records"),
            topics: Mutex::default(),
        };
        Self { node: Arc::new(node), topic: Arc::default() }
    }

    /// The counters for a partition of `topic`. All partitions of a topic share the topic's traffic counters, which
    /// keep their values if a partition is closed and opened again.
    pub(crate) fn of_topic(&self, topic: &TopicName) -> Self {
        let mut topics = self.node.topics.lock();
        let traffic = topics.entry(topic.clone()).or_default();
        Self { node: Arc::clone(&self.node), topic: Arc::clone(traffic) }
    }

    /// Removes the traffic counters of a deleted topic. A new topic of the same name begins at 0.
    pub(crate) fn forget(&self, topic: &TopicName) {
        self.node.topics.lock().remove(topic);
    }

    pub(crate) fn traffic(&self) -> &Traffic {
        &self.topic
    }

    /// Records in the metrics one write of `batches` that took `time`.
    pub(crate) fn appended(&self, batches: &[SequencedBatch], time: Duration) {
        self.node.append_seconds.record(time);
        let mut records = 0;
        let mut bytes = 0;
        for batch in batches {
            if !batch.header.is_control() {
                self.node.batch_records.record(f64::from(batch.header.record_count));
                records += u64::try_from(batch.header.record_count).unwrap_or(0);
            }
            bytes += batch.len() as u64;
        }
        self.topic.records_in.fetch_add(records, Ordering::Relaxed);
        self.topic.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records in the metrics one disk sync that took `time`.
    pub(crate) fn synced(&self, time: Duration) {
        self.node.fsync_seconds.record(time);
    }

    /// Counts records that were sent to a reader.
    pub(crate) fn read(&self, records: u64, bytes: u64) {
        self.topic.records_out.fetch_add(records, Ordering::Relaxed);
        self.topic.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }
}
