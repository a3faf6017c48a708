//! Publishes how far each log is written and synced, so that the node's checkpoints never get ahead of a log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::{Offset, TopicPartition};

/// The written and synced end offsets of one log. They remain available after the log is closed.
///
/// Offsets are capped at these values just before they are written to a checkpoint file. This prevents a concurrent
/// truncation from leaving a recovery point beyond the log's end, a state that recovery would reject.
#[derive(Debug, Default)]
pub(crate) struct LogEnds {
    written: AtomicU64,
    synced: AtomicU64,
}

impl LogEnds {
    pub(crate) fn set(&self, written: Offset, synced: Offset) {
        self.written.store(written.get(), Ordering::Release);
        self.synced.store(synced.get(), Ordering::Release);
    }

    /// The log end offset, including records that are not synced.
    pub(crate) fn written(&self) -> Offset {
        Offset::new(self.written.load(Ordering::Acquire)).unwrap_or(Offset::MAX)
    }

    pub(crate) fn synced(&self) -> Offset {
        Offset::new(self.synced.load(Ordering::Acquire)).unwrap_or(Offset::MAX)
    }
}

/// The end offsets of all logs that the node has opened.
#[derive(Debug, Default)]
pub(crate) struct AllLogEnds(Mutex<BTreeMap<TopicPartition, Arc<LogEnds>>>);

impl AllLogEnds {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Arc<LogEnds>>> {
        self.0.lock()
    }

    pub(crate) fn insert(&self, tp: &TopicPartition, ends: &Arc<LogEnds>) {
        self.lock().insert(tp.clone(), Arc::clone(ends));
    }

    pub(crate) fn retain(&self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.lock().retain(|tp, _| is_kept(tp));
    }

    /// Caps each offset at its log's current end just before the offset is checkpointed, in case the log has been
    /// truncated since the offset was collected. `end` chooses between the log's written end and its synced end.
    pub(crate) fn bounded<'a>(
        &self,
        offsets: &'a BTreeMap<TopicPartition, Offset>,
        end: fn(&LogEnds) -> Offset,
    ) -> impl Iterator<Item = (TopicPartition, Offset)> + use<'a> {
        let ends = self.lock().clone();
        offsets
            .iter()
            .map(move |(tp, offset)| (tp.clone(), ends.get(tp).map_or(*offset, |ends| end(ends).min(*offset))))
    }
}
