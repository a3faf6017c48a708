//! Segments are the files that hold a log's batches. The writer appends to the [`ActiveSegment`]. When the log rolls,
//! that segment is sealed and never written again. Readers access both kinds through a shared [`Segment`], and see only
//! complete batches.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use tidegate_types::Offset;

use self::active_file::ActiveFile;
use self::arrivals::SharedArrivals;
use self::cache::{CacheKey, OpenSegment};
use self::disk::Disk;
use self::manifest::{IndexChecksums, ManifestEntry};
use crate::Error;

mod active;
mod active_file;
pub(crate) mod arrivals;
pub(crate) mod batch_scan;
pub(crate) mod cache;
pub(crate) mod disk;
pub(crate) mod file_limit;
pub mod index;
mod index_files;
pub(crate) mod list;
pub(crate) mod manifest;
pub(crate) mod order;
mod sync_gate;
pub mod time_index;
pub(crate) mod torn_tail;

pub(crate) use active::ActiveSegment;
#[cfg(test)]
pub(crate) use active::prepare_to;
pub(crate) use index_files::{IndexFiles, read_indexes};
use index_files::{SegmentExtent, rebuild_indexes};
pub(crate) use sync_gate::{SegmentEnd, SyncGate};

/// A log segment, active or sealed, as its readers see it.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base: Offset,
    pub(crate) path: PathBuf,
    /// The size of the complete batches. Set after each write.
    bytes: AtomicU64,
    /// The largest timestamp of the batches; `i64::MIN` without a batch.
    max_timestamp: AtomicI64,
    /// The offset from which the segment is known to have a record at every offset, with no gaps from compaction. This
    /// is known only for batches that this process has written, or has scanned during recovery.
    dense_from: AtomicU64,
    /// The times of the segment's first and last append, which retention uses. Only the log's writer changes them.
    pub(crate) arrivals: SharedArrivals,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Active(Arc<ActiveFile>),
    Sealed(Sealed),
}

/// A sealed segment, that is, one that was rolled and receives no more appends. Its file is opened when it is read.
#[derive(Debug)]
struct Sealed {
    disk: Disk,
    end: Offset,
    sums: Option<IndexChecksums>,
    may_have_gaps: bool,
    key: CacheKey,
    /// Keeps the segment's old file open while compaction replaces that file, because opening the segment by name could
    /// return the new file.
    pinned: ArcSwapOption<OpenSegment>,
}

impl Segment {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    pub(crate) fn max_timestamp(&self) -> i64 {
        self.max_timestamp.load(Ordering::Acquire)
    }

    /// The offset after the last batch; `None` for the active segment.
    pub(crate) fn end(&self) -> Option<Offset> {
        match &self.body {
            Body::Active(_) => None,
            Body::Sealed(sealed) => Some(sealed.end),
        }
    }

    /// The segment's offset range. For the active segment, it includes future offsets.
    pub(crate) fn offsets(&self) -> std::ops::Range<Offset> {
        self.base..self.end().unwrap_or(Offset::MAX)
    }

    /// Whether offsets may be missing, because the segment was compacted.
    pub(crate) fn may_have_gaps(&self) -> bool {
        matches!(&self.body, Body::Sealed(sealed) if sealed.may_have_gaps)
    }

    /// Whether each offset from `start` on is known to have a record.
    pub(crate) fn is_dense_from(&self, start: Offset) -> bool {
        !self.may_have_gaps() && self.dense_from.load(Ordering::Acquire) <= start.get()
    }

    /// Keeps the segment's file open, so that it stays readable even if another file is renamed over it.
    pub(crate) fn pin(&self, opened: Arc<OpenSegment>) {
        if let Body::Sealed(sealed) = &self.body {
            sealed.pinned.store(Some(opened));
        }
    }

    /// Undoes `pin`: the file may be closed, and later reopened by its path.
    pub(crate) fn unpin(&self) {
        if let Body::Sealed(sealed) = &self.body
            && let Some(opened) = sealed.pinned.load_full()
        {
            sealed.disk.cache.put(sealed.key, opened);
            sealed.pinned.store(None);
        }
    }

    /// Closes a sealed segment's file by evicting it from the cache of open segments.
    #[cfg(test)]
    pub(crate) fn close(&self) {
        if let Body::Sealed(sealed) = &self.body {
            sealed.disk.cache.clear(sealed.key);
        }
    }

    /// Creates a sealed segment from `known`, its entry in `segment-checkpoint`. `sums` are the checksums of its index
    /// files, if they were written.
    pub(crate) fn sealed(
        disk: Disk,
        path: PathBuf,
        known: &ManifestEntry,
        sums: Option<IndexChecksums>,
        may_have_gaps: bool,
    ) -> Self {
        let key = disk.cache.new_key();
        Self {
            base: known.base,
            path,
            bytes: AtomicU64::new(known.bytes),
            max_timestamp: AtomicI64::new(known.max_timestamp),
            dense_from: AtomicU64::new(u64::MAX),
            arrivals: SharedArrivals::new(known.arrivals),
            body: Body::Sealed(Sealed {
                disk,
                end: known.end,
                sums,
                may_have_gaps,
                key,
                pinned: ArcSwapOption::empty(),
            }),
        }
    }

    /// Whether this is an active segment whose file the log's writer keeps open.
    pub(crate) fn is_held_open(&self) -> bool {
        matches!(&self.body, Body::Active(file) if file.is_held())
    }

    /// The offset index, unless it has to be read from the disk.
    pub(crate) fn index_in_memory(&self) -> Option<Arc<index::OffsetIndex>> {
        match &self.body {
            Body::Active(file) => Some(Arc::clone(&file.index)),
            Body::Sealed(_) => self.if_open().map(|opened| Arc::clone(&opened.index)),
        }
    }

    /// Returns the file and its indexes if they are already open. Otherwise use [`Segment::open`], which may block.
    pub(crate) fn if_open(&self) -> Option<Arc<OpenSegment>> {
        match &self.body {
            Body::Active(file) => file.if_open(),
            Body::Sealed(sealed) => sealed.pinned.load_full().or_else(|| sealed.disk.cache.get(sealed.key)),
        }
    }

    /// The open file with its indexes. May wait for the disk.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Corrupt`] if the indexes are lost and the log is damaged.
    pub(crate) fn open(&self) -> Result<Arc<OpenSegment>, Error> {
        if let Some(opened) = self.if_open() {
            return Ok(opened);
        }
        let sealed = match &self.body {
            Body::Active(file) => return file.open(&self.path, self.bytes()),
            Body::Sealed(sealed) => sealed,
        };
        let opened = self.open_by_name(sealed);
        if let Some(pinned) = sealed.pinned.load_full() {
            // The name may already belong to the file that replaces this one.
            return Ok(pinned);
        }
        let opened = opened?;
        sealed.disk.cache.put(sealed.key, Arc::clone(&opened));
        Ok(opened)
    }

    fn open_by_name(&self, sealed: &Sealed) -> Result<Arc<OpenSegment>, Error> {
        let file = sealed.disk.io.open(&self.path).map_err(Error::io("open", &self.path))?;
        let indexes = match sealed.sums {
            Some(sums) => read_indexes(sealed.disk.io.as_ref(), &self.path, sums)?,
            None => None,
        };
        let (index, times) = match indexes {
            Some(indexes) => indexes,
            None => {
                let bytes = self.bytes();
                let may_have_gaps = sealed.may_have_gaps;
                rebuild_indexes(
                    &self.path,
                    file.as_ref(),
                    &SegmentExtent { base: self.base, end: sealed.end, bytes, may_have_gaps },
                )?
            }
        };
        Ok(Arc::new(OpenSegment::new(file, index, times)))
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        match &self.body {
            Body::Active(file) => file.leave_cache(),
            Body::Sealed(sealed) => sealed.disk.cache.clear(sealed.key),
        }
    }
}
