//! Segments: files of batches. The log's writer appends to the [`ActiveSegment`]; when the log rolls, it is sealed and
//! never written again. Readers share the [`Segment`] of either kind, and see only complete batches.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use tidegate_types::Offset;

use self::arrivals::SharedArrivals;
use self::cache::{CacheKey, OpenSegment};
use self::disk::Disk;
use self::manifest::{IndexChecksums, ManifestEntry};
use crate::Error;

mod active;
pub(crate) mod arrivals;
pub(crate) mod batch_scan;
pub(crate) mod cache;
pub(crate) mod disk;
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

/// The part of a segment that readers share.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base: Offset,
    pub(crate) path: PathBuf,
    /// The size of the complete batches. Set after each write.
    bytes: AtomicU64,
    /// The largest timestamp of the batches; `i64::MIN` without a batch.
    max_timestamp: AtomicI64,
    /// From this offset on, each batch is known to have a record for each of its offsets. Only the batches that this
    /// process has written or recovered are known.
    dense_from: AtomicU64,
    /// Changed only by the log's writer.
    pub(crate) arrivals: SharedArrivals,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Active(Arc<OpenSegment>),
    Sealed(Sealed),
}

/// A sealed segment. Its file is opened when it is read.
#[derive(Debug)]
struct Sealed {
    disk: Disk,
    end: Offset,
    sums: Option<IndexChecksums>,
    may_have_gaps: bool,
    key: CacheKey,
    /// The open file of a segment that compaction is replacing. Opening it by name could return the new file.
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

    /// The offsets that the segment has or may get.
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

    /// Keeps this file open, whatever file gets its name.
    pub(crate) fn pin(&self, opened: Arc<OpenSegment>) {
        if let Body::Sealed(sealed) = &self.body {
            sealed.pinned.store(Some(opened));
        }
    }

    /// Lets the file be closed and opened by its name again.
    pub(crate) fn unpin(&self) {
        if let Body::Sealed(sealed) = &self.body
            && let Some(opened) = sealed.pinned.load_full()
        {
            sealed.disk.cache.put(sealed.key, opened);
            sealed.pinned.store(None);
        }
    }

    /// Closes the file, as the cache does when it is full.
    #[cfg(test)]
    pub(crate) fn close(&self) {
        if let Body::Sealed(sealed) = &self.body {
            sealed.disk.cache.clear(sealed.key);
        }
    }

    /// A sealed segment as `known` describes it. `sums` are the checksums of its indexes, if they were written.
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

    pub(crate) fn is_sealed(&self) -> bool {
        matches!(self.body, Body::Sealed(_))
    }

    /// The open file with its indexes, if it is open. Otherwise [`Segment::open`] has to wait for the disk.
    pub(crate) fn if_open(&self) -> Option<Arc<OpenSegment>> {
        match &self.body {
            Body::Active(opened) => Some(Arc::clone(opened)),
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
        let Body::Sealed(sealed) = &self.body else { unreachable!("an active segment is at hand") };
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
        if let Body::Sealed(sealed) = &self.body {
            sealed.disk.cache.clear(sealed.key);
        }
    }
}
