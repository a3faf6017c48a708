//! The file of an active segment, which the log's writer keeps open only within the node's limit on open files.
//!
//! While the writer has closed the file, readers open it through the [cache](super::cache), like a sealed segment. The
//! indexes always stay in memory.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;

use super::cache::{CacheKey, OpenSegment};
use super::disk::Disk;
use super::index::OffsetIndex;
use super::time_index::TimeIndex;
use crate::Error;

#[derive(Debug)]
pub(super) struct ActiveFile {
    pub(super) index: Arc<OffsetIndex>,
    pub(super) times: Arc<TimeIndex>,
    /// The file, while the writer keeps it open.
    held: ArcSwapOption<OpenSegment>,
    /// Where readers find the file. Set when the writer first closes it.
    cached: OnceLock<(Disk, CacheKey)>,
    /// Whether the writer has given up the segment. Its path may then belong to another file, even of another topic.
    is_retired: AtomicBool,
}

impl ActiveFile {
    pub(super) fn new(opened: Arc<OpenSegment>) -> Self {
        Self {
            index: Arc::clone(&opened.index),
            times: Arc::clone(&opened.times),
            held: ArcSwapOption::new(Some(opened)),
            cached: OnceLock::new(),
            is_retired: AtomicBool::new(false),
        }
    }

    /// Whether the writer keeps the file open.
    pub(super) fn is_held(&self) -> bool {
        self.held.load().is_some()
    }

    pub(super) fn if_open(&self) -> Option<Arc<OpenSegment>> {
        self.held.load_full().or_else(|| self.cached.get().and_then(|(disk, key)| disk.cache.get(*key)))
    }

    /// Opens the file, which must have at least `bytes` bytes.
    pub(super) fn open(&self, path: &Path, bytes: u64) -> Result<Arc<OpenSegment>, Error> {
        let Some((disk, key)) = self.cached.get() else { return self.held.load_full().ok_or(Error::Closed) };

        let found = disk.io.open(path).and_then(|file| Ok((file.len()?, file)));
        // The writer opens the file before it truncates or replaces it.
        if let Some(held) = self.held.load_full() {
            return Ok(held);
        }
        if self.is_retired.load(Ordering::SeqCst) {
            return Err(Error::Closed);
        }

        let (length, file) = found.map_err(Error::io("open", path))?;
        if length < bytes {
            let reason = format!("the file ends here, but had {bytes} bytes when it was closed");
            return Err(Error::Corrupt { path: path.to_owned(), position: length, reason });
        }

        let opened = Arc::new(OpenSegment::new(file, Arc::clone(&self.index), Arc::clone(&self.times)));
        disk.cache.put(*key, Arc::clone(&opened));
        Ok(opened)
    }

    pub(super) fn hold(&self, opened: Arc<OpenSegment>) {
        self.held.store(Some(opened));
        self.leave_cache();
    }

    pub(super) fn release(&self, disk: &Disk) {
        self.cached.get_or_init(|| (disk.clone(), disk.cache.new_key()));
        self.held.store(None);
    }

    pub(super) fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
    }

    pub(super) fn leave_cache(&self) {
        if let Some((disk, key)) = self.cached.get() {
            disk.cache.clear(*key);
        }
    }
}
