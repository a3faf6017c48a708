//! How far a log is written and synced, for the node's checkpoints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tidegate_types::{Offset, TopicPartition};

/// The ends of one log. The log updates them; they outlive it.
///
/// The node collects the offsets for its checkpoints first and writes them later. In between the log may be truncated.
/// The checkpoint must not get the old offset then, since the next start would refuse a log that ends before its
/// recovery point. So each offset is bounded by these ends at the moment of writing.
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

    /// The log's end, without a sync.
    pub(crate) fn written(&self) -> Offset {
        Offset::new(self.written.load(Ordering::Acquire)).unwrap_or(Offset::MAX)
    }

    pub(crate) fn synced(&self) -> Offset {
        Offset::new(self.synced.load(Ordering::Acquire)).unwrap_or(Offset::MAX)
    }
}

/// The ends of all logs that the node has opened.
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

    /// The given offsets, none above the `end` of its log at the moment when the iterator returns it.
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
