//! Tells queues which of their unread offsets have no record, before a trim or retention deletes them.
//!
//! A queue counts each unread offset that is deleted as a lost record. Afterwards, nobody can tell which of these
//! offsets belonged to aborted transactions, to transaction markers or to compacted records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tidegate_machines::queues::calls::{QueueCall, Summary};
use tidegate_model::log_state::PartitionRef;
use tidegate_types::Offset;
use tokio::time::timeout;

use super::read::{ONLY_SOURCE, only_source};
use crate::gateway::Gateway;

/// The limits on the search for gaps. Gaps beyond them count as lost records.
const BYTES_MAX: usize = 64 << 20;
const GAPS_MAX: usize = 10_000;
/// How long a trim waits for the search, and then for the queues' coordinators.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

impl Gateway {
    /// Makes retention report gaps through this gateway, until the last reference to it is dropped.
    pub(super) fn report_gaps_before_retention(self: &Arc<Self>) {
        // A weak reference avoids a cycle, because the gateway holds the partitions.
        let weak = Arc::downgrade(self);
        self.broker.partitions().announce_losses(Box::new(move |of, start| {
            let node = weak.upgrade();
            let report = async move {
                if let Some(node) = node {
                    node.report_gaps(&of, start.get()).await;
                }
            };
            report.boxed()
        }));
    }

    /// Reports the gaps below `before` to the queues that have not read that far. Errors are ignored, because they
    /// only make a queue count too many records as lost, and must not prevent the trim.
    pub(in crate::gateway) async fn report_gaps(&self, of: &PartitionRef, before: u64) {
        let image = self.metadata().image;
        let readers =
            Vec::from_iter(image.queues.values().filter(|it| it.settings.topics.contains(&of.topic)).cloned());
        let summaries = self.queue_summaries(&readers).await;
        let behind = readers.iter().filter_map(|queue| {
            Some((queue, first_unread(summaries.get(&queue.id)?, of).filter(|first| first.get() < before)?))
        });
        let behind = Vec::from_iter(behind);
        let Some(first) = behind.iter().map(|(_, first)| *first).min() else { return };

        let look_up = async { self.source_log(&*self.topic_of(of)?, of.partition, false).await };
        let Ok(Ok(log)) = timeout(STEP_TIMEOUT, look_up).await else { return };
        // A trim beyond the high watermark is rejected.
        let Some(before) = Offset::new(before).filter(|before| *before <= log.state.high_watermark) else { return };
        let offsets = first.max(log.state.log_start)..before.min(log.state.last_stable);

        let mut gaps = Vec::<Range<Offset>>::new();
        if !offsets.is_empty() {
            let source = &only_source(&log)[&ONLY_SOURCE];
            let _ = timeout(STEP_TIMEOUT, self.find_gaps(source, offsets, (BYTES_MAX, GAPS_MAX), &mut gaps)).await;
        }
        if gaps.is_empty() {
            return;
        }

        let report = || QueueCall::SkipGaps { log: log.clone(), gaps: gaps.clone() };
        let calls = Vec::from_iter(behind.iter().map(|(queue, _)| self.call_queue(queue, report())));
        let _ = timeout(STEP_TIMEOUT, join_all(calls)).await;
    }
}

fn first_unread(summary: &Summary, of: &PartitionRef) -> Option<Offset> {
    let (index, _) = summary.sources.iter().find(|(_, source)| source.of == *of && !source.has_dead_letters)?;
    let (offsets, _) = summary.marks.get(index)?.iter().find(|(_, is_unread)| *is_unread)?;
    Some(offsets.start)
}
