//! Lets one task wait for a change in any of many partitions, without polling the unchanged partitions.

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::watch;

use crate::forward::Log;
use crate::partition::PartitionOffsets;

/// A partition that has changed since it was last reported, or has been closed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    /// The index under which the partition was registered with [`PartitionChanges::add`].
    pub(super) index: usize,
    pub(super) is_closed: bool,
}

#[derive(Debug)]
struct Watcher {
    index: usize,
    offsets: watch::Receiver<PartitionOffsets>,
}

/// Reports which of many partitions have new offsets, including a new log start offset.
#[derive(Debug, Default)]
pub(super) struct PartitionChanges {
    /// Watchers that have not been added to `watched` yet. Adding them is deferred until a fetch has to wait.
    idle: Vec<Watcher>,
    watched: Option<FuturesUnordered<BoxFuture<'static, (Watcher, bool)>>>,
}

impl PartitionChanges {
    /// Reports changes of `partition` from now on. Read the partition's offsets after this call, or a change in between
    /// is missed.
    pub(super) fn add(&mut self, index: usize, partition: &Log) {
        self.add_channel(index, partition.watch());
    }

    /// As [`PartitionChanges::add`], for a channel that reports only some of a partition's changes.
    pub(super) fn add_channel(&mut self, index: usize, mut offsets: watch::Receiver<PartitionOffsets>) {
        offsets.mark_unchanged();
        self.idle.push(Watcher { index, offsets });
    }

    /// Waits for the next change. Cancel safe. A closed partition is reported only once. If no partitions are being
    /// watched, the call never returns.
    pub(super) async fn next(&mut self) -> Change {
        let watched = self.watched.get_or_insert_default();
        watched.extend(self.idle.drain(..).map(|mut watcher| {
            let changed = async move {
                let is_closed = watcher.offsets.changed().await.is_err();
                (watcher, is_closed)
            };
            changed.boxed()
        }));
        let Some((watcher, is_closed)) = watched.next().await else { return std::future::pending().await };
        let index = watcher.index;
        if !is_closed {
            self.idle.push(watcher);
        }
        Change { index, is_closed }
    }

    /// The next change if there is one now.
    pub(super) fn next_now(&mut self) -> Option<Change> {
        tokio::task::unconstrained(self.next()).now_or_never()
    }
}
