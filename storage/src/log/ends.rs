//! Publishes how far each log is written and synced, so that the node's checkpoints never get ahead of a log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::{Offset, TopicPartition};

/// The written and synced end offsets of one log. The log updates them, and they remain available after it is closed.
///
/// The node first collects the offsets for its checkpoints and writes them later, and the log may be truncated in
/// between. The old offset must not be written then, because recovery rejects a log that ends before its recovery
/// point. Each offset is therefore capped by these values when it is written.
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

    /// Caps each offset that is about to be checkpointed at its log's current end, as `end` returns it, because the log
    /// may have been truncated meanwhile. The end is read only when the iterator yields the offset.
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
