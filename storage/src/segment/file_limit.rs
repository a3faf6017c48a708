//! Limits the number of logs that keep their active segment open between writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Debug)]
pub(crate) struct FileLimit {
    pub(crate) max: usize,
    used: AtomicUsize,
}

/// The right to keep one file open.
#[derive(Debug)]
pub(crate) struct FilePermit(Arc<FileLimit>);

impl FileLimit {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, used: AtomicUsize::new(0) })
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn try_acquire(self: &Arc<Self>) -> Option<FilePermit> {
        let add = |used: usize| (used < self.max).then(|| used + 1);
        self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok().map(|_| FilePermit(Arc::clone(self)))
    }
}

impl Drop for FilePermit {
    fn drop(&mut self) {
        let Self(limit) = self;
        limit.used.fetch_sub(1, Ordering::Relaxed);
    }
}
