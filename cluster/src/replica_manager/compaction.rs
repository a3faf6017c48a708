//! Selects the logs to compact and compacts them one at a time, starting with the highest uncompacted ratio.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_model::metadata::image::Topic;
use tidegate_storage::{CompactionPolicy, CompactionResult, CompactionRun, DirtyRatio, Removal};
use tidegate_types::Moment;
use tidegate_types::time::TimeBounds;
use tidegate_types::{Offset, PartitionIndex, TopicId};
use uuid::Uuid;

use super::key_indexes::compactable_end;
use super::registry::PartitionRegistry;
use crate::faults::FaultKind;
use crate::partition::{CompactionFailure, Partition};

/// A log that may be compacted.
pub(crate) struct Candidate {
    pub(crate) topic: Arc<Topic>,
    pub(crate) partition: Arc<Partition>,
}

impl Candidate {
    fn id(&self) -> (TopicId, PartitionIndex) {
        (self.topic.id, self.partition.id().partition)
    }
}

impl PartitionRegistry {
    /// Rolls the active segments that have reached `max.compaction.lag.ms`, so that they can be compacted. This is
    /// needed for idle partitions, where no append triggers the roll.
    pub(crate) async fn seal_overdue_segments(&self) {
        for (topic, partition) in self.all_open() {
            if topic.config.cleanup_policy.compact
                && !topic.history.is_restoring
                && partition.compactor().is_active_overdue(&(&topic.config).into(), self.context.clock.moment())
                && let Ok(Err(error)) = partition.with_log(|log| log.seal_active()).await
            {
                tracing::warn!(partition = %partition.id(), %error, "a segment was not sealed for its compaction");
            }
        }
    }

    /// The logs that are due for compaction according to their topics' configs. Logs that have reached
    /// `max.compaction.lag.ms`, or are due only for their expired tombstones, come first. The rest are ordered by their
    /// uncompacted ratio, highest first.
    pub(crate) fn compaction_candidates(&self) -> Vec<Candidate> {
        // Skip topics that are being restored, because a resumed restore compares the log's last batch with the backup.
        let compacted = self
            .all_open()
            .into_iter()
            .filter(|(topic, _)| topic.config.cleanup_policy.compact && !topic.history.is_restoring);
        let candidates: Vec<_> = compacted.map(|(topic, partition)| Candidate { topic, partition }).collect();
        let ids: BTreeSet<_> = candidates.iter().map(Candidate::id).collect();
        let failed = self.faults.retain(FaultKind::CompactionFailed, &ids);
        metrics::gauge!("tidegate_compaction_uncleanable_partitions").set(failed as f64);
        let now = Moment { wall: self.context.clock.bounds().earliest, ..self.context.clock.moment() };
        let dirty_ratio = |candidate: Candidate| {
            let (topic, partition) = candidate.id();
            if self.faults.has(FaultKind::CompactionFailed, topic, partition) {
                return None;
            }
            let policy = CompactionPolicy::from(&candidate.topic.config);
            let ratio = candidate.partition.compactor().compaction_due(
                &policy,
                compactable_end(&candidate.topic, &candidate.partition),
                now,
            )?;
            Some((ratio, candidate))
        };
        let mut dirty: Vec<(DirtyRatio, Candidate)> = candidates.into_iter().filter_map(dirty_ratio).collect();
        dirty.sort_by(|(a, _), (b, _)| b.is_overdue.cmp(&a.is_overdue).then(b.ratio.total_cmp(&a.ratio)));
        dirty.into_iter().map(|(_, candidate)| candidate).collect()
    }

    /// Compacts one log, keeping the tombstones at or after the offset `tombstones_from`. `announce` is called before
    /// other tombstones are removed, and can cancel the compaction; see [`Partition::compact`].
    pub(crate) async fn compact<F: Future<Output = bool>>(
        &self,
        candidate: &Candidate,
        tombstones_from: Offset,
        announce: impl Fn(Removal) -> F + Send + 'static,
    ) {
        // The topic may have been altered or deleted while other logs were compacted.
        let image = Arc::clone(&self.metadata.borrow().image);
        let topic = image.topic(candidate.topic.name.as_str());
        let Some(topic) = topic.filter(|topic| topic.id == candidate.topic.id && topic.config.cleanup_policy.compact)
        else {
            return;
        };

        // If the time is uncertain, a tombstone's retention starts at the upper bound, and its expiry is checked
        // against the lower bound.
        let TimeBounds { earliest, latest } = self.context.clock.bounds();
        let delete_retention_ms = topic.config.delete_retention_ms.saturating_add(latest.millis() - earliest.millis());
        let run = CompactionRun {
            policy: CompactionPolicy { tombstones_from, delete_retention_ms, ..CompactionPolicy::from(&topic.config) },
            high_watermark: compactable_end(topic, &candidate.partition),
            now: Moment { wall: earliest, ..self.context.clock.moment() },
            map_bytes: self.config.compaction_memory,
            io_bytes_per_second: self.config.compaction_bytes_per_second,
            seed: Uuid::new_v4().into_bytes(),
            stop: candidate.partition.stop_compaction(),
        };
        let partition = candidate.partition.id();
        let start = std::time::Instant::now();
        match candidate.partition.compact(run, announce).await {
            Ok(CompactionResult::Done(report)) => {
                let seconds = start.elapsed();
                metrics::counter!("tidegate_compaction_rounds_total").increment(1);
                metrics::counter!("tidegate_compaction_read_bytes_total").increment(report.bytes_in);
                metrics::counter!("tidegate_compaction_written_bytes_total").increment(report.bytes_out);
                metrics::histogram!("tidegate_compaction_seconds").record(seconds);
                if report.segments_in > 0 {
                    let bytes_in = report.bytes_in;
                    let bytes_out = report.bytes_out;
                    let first_dirty = report.first_dirty.get();
                    let segments_in = report.segments_in;
                    let segments_out = report.segments_out;
                    tracing::info!(%partition, bytes_in, bytes_out, segments_in, segments_out, first_dirty, ?seconds, "compacted");
                }
            }
            Ok(CompactionResult::Cancelled) => tracing::debug!(%partition, "the compaction was cancelled"),
            Err(CompactionFailure { error, is_transient: true }) => {
                tracing::warn!(%partition, %error, "compaction failed; it will be retried")
            }
            Err(CompactionFailure { error, is_transient: false }) => {
                tracing::error!(%partition, %error, "compaction failed and is disabled until the node restarts");
                self.faults.reporter(topic.id, partition.clone()).raise(FaultKind::CompactionFailed, error.to_string());
                if !candidate.partition.offsets().is_sole_replica() {
                    candidate.partition.note_damage(&error.into());
                }
            }
        }
    }
}
