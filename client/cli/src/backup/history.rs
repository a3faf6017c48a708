//! Builds the history (log ids, leader epochs and missing offset ranges) that a restored topic receives. It is the
//! history that the node reported, limited to the records in the backup.

use tidegate_client::Client;
use tidegate_client::backup::{HistoryHole, HistoryLog, HistoryPartition, RemovedRecords, TopicHistory};
use tidegate_transfer::failure::Failure;

use super::manifest::{PartitionBackup, TopicBackup};
use super::retry::RetryLimit;

/// The maximum number of holes in a topic's backup. A hole is a range of offsets whose records were deleted before they
/// could be copied. The node's limit for a restore is twice as high, which leaves room for holes that appear during a
/// backup run.
const HOLES_MAX: usize = 20_000;

/// Fetches a topic's history (log ids, leader epochs and missing offset ranges) from the node.
pub(super) async fn read(client: &Client, retry: RetryLimit<'_>, topic: &str) -> Result<TopicHistory, Failure> {
    retry.call(async || client.topic_history(topic).await).await
}

/// Returns the id of the topic's current log, which is the first log in `history`. A topic that is deleted and
/// recreated has a new log id. If `history` is empty, as it is after an interrupted backup run, returns `topic_id`
/// instead.
pub(super) fn log_id<'h>(history: &'h TopicHistory, topic_id: &'h str) -> &'h str {
    history.logs.first().map_or(topic_id, |log| &log.log_id)
}

/// Returns the history (log ids, leader epochs and missing offset ranges) to give the topic when it is restored.
pub(super) fn of(topic: &TopicBackup) -> TopicHistory {
    let mut logs = topic.history.logs.clone();
    if logs.is_empty() {
        let partitions =
            topic.partitions.iter().map(|copy| HistoryPartition { end_offset: copy.end_offset, epochs: Vec::new() });
        logs.push(HistoryLog { log_id: topic.topic_id.clone(), partitions: partitions.collect() });
    }
    for log in &mut logs {
        log.partitions.truncate(topic.partitions.len());
        for (partition, copy) in log.partitions.iter_mut().zip(&topic.partitions) {
            partition.end_offset = partition.end_offset.min(copy.end_offset);
        }
    }

    let mut removed = Vec::new();
    for (partition, copy) in (0..).zip(&topic.partitions) {
        let known = topic.history.removed.iter().find(|known| known.partition == partition);
        let mut holes = known.map(|known| known.holes.clone()).unwrap_or_default();
        if !topic.is_compacted() {
            holes.extend(between_files(copy));
        }

        let tombstone_horizon = known.map_or(0, |known| known.tombstone_horizon);
        if tombstone_horizon > 0 || !holes.is_empty() {
            removed.push(RemovedRecords { partition, tombstone_horizon, holes: joined(holes) });
        }
    }

    // Partitions may have been added after the records were copied.
    let mut earlier_partition_counts = topic.history.earlier_partition_counts.clone();
    earlier_partition_counts.retain(|earlier| (earlier.partitions as usize) < topic.partitions.len());
    TopicHistory { logs, removed, earlier_partition_counts }
}

/// Returns the offset ranges that are missing between the partition's files.
pub(super) fn between_files(copy: &PartitionBackup) -> impl Iterator<Item = HistoryHole> {
    let starts = [copy.start_offset].into_iter().chain(copy.files.iter().map(|file| file.end_offset));
    let ends = copy.files.iter().map(|file| file.base_offset).chain([copy.end_offset]);
    starts
        .zip(ends)
        .filter(|(start, end)| start < end)
        .map(|(from_offset, to_offset)| HistoryHole { from_offset, to_offset })
}

fn joined(mut holes: Vec<HistoryHole>) -> Vec<HistoryHole> {
    holes.sort_unstable();
    holes.dedup_by(|next, kept| {
        let touches = next.from_offset <= kept.to_offset;
        if touches {
            kept.to_offset = kept.to_offset.max(next.to_offset);
        }
        touches
    });
    holes
}

/// Describes a missing offset range for a warning.
pub(super) fn describe(partition: &str, hole: HistoryHole) -> String {
    format!(
        "the offsets {} to {} of {partition}, which were deleted before a backup copied them",
        hole.from_offset,
        hole.to_offset - 1
    )
}

/// Whether the topic's backup would stay within the limit on missing offset ranges, even if this backup run added a
/// range to each partition.
pub(super) fn has_room(topic: &TopicBackup) -> bool {
    let holes: usize = of(topic).removed.iter().map(|removed| removed.holes.len()).sum();
    holes + topic.partitions.len() <= HOLES_MAX
}

#[cfg(test)]
mod tests {
    use super::super::manifest::BatchFile;
    use super::*;

    /// Every backup run has missed one record in each of 1,000 partitions.
    #[test]
    fn holes_are_limited() {
        let after = |runs: u64| {
            let files = (0..runs).map(|run| BatchFile {
                base_offset: 2 * run + 1,
                end_offset: 2 * run + 2,
                ..BatchFile::default()
            });
            let partition = PartitionBackup { start_offset: 0, end_offset: 2 * runs, files: files.collect() };
            has_room(&TopicBackup { partitions: vec![partition; 1_000], ..TopicBackup::default() })
        };
        assert_eq!([19, 20].map(after), [true, false]);
    }
}
