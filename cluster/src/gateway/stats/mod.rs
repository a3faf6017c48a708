//! Per-topic statistics for the metrics. The statistics are read when `/metrics` is requested, so that a deleted topic
//! disappears from the metrics immediately.

pub(super) mod overview;
mod sampling;

use std::sync::atomic::Ordering;

use tidegate_model::metadata::image::Topic;
use tidegate_types::{Offset, PartitionIndex, TopicId, TopicName};

use super::Gateway;

/// A topic's traffic and size on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicStats {
    pub id: TopicId,
    pub topic: TopicName,
    /// Records written since the node started.
    pub records_in: u64,
    /// Bytes written since the node started, in their stored size.
    pub bytes_in: u64,
    /// Records sent to readers since the node started.
    pub records_out: u64,
    /// Bytes sent to readers since the node started, in their stored size.
    pub bytes_out: u64,
    /// The total size of the topic's segments on this node.
    pub size_bytes: u64,
    /// The topic's partitions that are open on this node, ordered by index.
    pub partitions: Vec<PartitionStats>,
}

/// The start and end offsets of a partition's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionStats {
    pub partition: PartitionIndex,
    /// The earliest offset.
    pub log_start: Offset,
    /// The offset that the next record gets.
    pub log_end: Offset,
}

impl Gateway {
    /// Returns statistics for every topic that has an open partition or readers on this node. The oldest topic comes
    /// first, so that creating a topic does not change the positions of the others.
    pub fn topic_stats(&self) -> Vec<TopicStats> {
        let mut topics = self.broker.partitions().map_topics(|topic, counts, mut partitions| {
            partitions.sort_unstable_by_key(|partition| partition.id().partition);
            let traffic = counts.traffic();
            let stats = partitions.iter().map(|partition| PartitionStats {
                partition: partition.id().partition,
                log_start: partition.reader().log_start(),
                log_end: partition.offsets().log_end,
            });
            TopicStats {
                id: topic.id,
                topic: topic.name.clone(),
                records_in: traffic.records_in.load(Ordering::Relaxed),
                bytes_in: traffic.bytes_in.load(Ordering::Relaxed),
                records_out: traffic.records_out.load(Ordering::Relaxed),
                bytes_out: traffic.bytes_out.load(Ordering::Relaxed),
                size_bytes: partitions.iter().map(|partition| partition.reader().size_bytes()).sum(),
                partitions: stats.collect(),
            }
        });
        topics.retain(|topic| !topic.partitions.is_empty() || topic.records_out > 0);
        topics
    }

    /// Counts what was sent to a reader of a topic: records, and bytes as they are stored.
    pub fn count_read(&self, topic: &Topic, records: u64, bytes: u64) {
        self.broker.partitions().count_read(topic.id, records, bytes);
    }
}
