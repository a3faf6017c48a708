//! Rewrites a group of adjacent segments as one segment that contains only the records that compaction keeps.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidegate_types::batch::Retained;
use tidegate_types::{BatchError, LeaderEpoch, Offset, Record, StoredBatch, Timestamp};

use super::keep_rule::KeepRule;
use super::rate_limiter::RateLimiter;
use crate::Error;
use crate::files::segment_files::{CLEANED, file_name, remove_if_there};
use crate::io::File;
use crate::segment::arrivals::Arrivals;
use crate::segment::batch_scan::scan;
use crate::segment::cache::OpenSegment;
use crate::segment::disk::{Disk, FreeSpaceGuard};
use crate::segment::manifest::ManifestEntry;
use crate::segment::{ActiveSegment, IndexFiles, Segment};
use crate::transactions::{AbortedBatches, AbortedList};

/// How many bytes of compacted batches are buffered before they are written to the file.
const WRITE_BYTES: usize = 1 << 20;
/// Bytes that are written between two syncs. Syncing a gigabyte at once would delay the syncs of other logs.
const SYNC_BYTES: u64 = 32 << 20;

/// A compacted segment that is synced and not yet a part of the log.
#[derive(Debug)]
pub struct Compacted {
    pub(crate) replaces: Vec<Arc<Segment>>,
    pub(crate) segment: Arc<Segment>,
    pub(crate) manifest_entry: ManifestEntry,
    pub(crate) indexes: IndexFiles,
    /// The file's temporary path, which it has until it replaces the old segments.
    pub(crate) path: PathBuf,
    /// After this compaction, no batch below this offset is transactional. Compaction removes aborted batches, and
    /// turns committed batches into ordinary ones.
    pub(crate) cleaned_end: Offset,
    /// The last tombstone or keyless record that this compaction removed. Unlike other removed records, these were not
    /// superseded by a later record.
    pub last_removal: Option<Removal>,
}

/// A tombstone, or a record without a key, that compaction has removed.
#[derive(Debug, Clone, Copy)]
pub struct Removal {
    /// The leader epoch in which the record was written.
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

impl Compacted {
    /// The total size of the segments that this segment replaces, in bytes.
    pub fn bytes_in(&self) -> u64 {
        self.replaces.iter().map(|segment| segment.bytes()).sum()
    }

    /// The size of the compacted segment, in bytes.
    pub fn bytes_out(&self) -> u64 {
        self.segment.bytes()
    }
}

/// Merges the first and last append times of `segments`, for the compacted segment that replaces them.
pub(crate) fn arrivals_of(segments: &[Arc<Segment>]) -> Arrivals {
    segments.iter().fold(Arrivals::NONE, |arrivals, segment| arrivals.join(segment.arrivals.get()))
}

/// The directory of a log, and its disk.
#[derive(Debug, Clone)]
pub(crate) struct LogDirectory {
    pub(crate) disk: Disk,
    pub(crate) directory: PathBuf,
}

/// The result of rewriting a group of segments.
pub(crate) enum RewriteResult {
    Compacted(Compacted),
    /// The segments stay unchanged, because none of their records can be removed.
    Same,
    /// The compaction run was cancelled.
    Stopped,
}

/// Compacts the adjacent segments in `group` into one segment. A failed attempt leaves a temporary file behind. The
/// next attempt or the next startup removes it.
pub(crate) fn rewrite(
    LogDirectory { disk, directory }: &LogDirectory,
    group: &[Arc<Segment>],
    rule: &KeepRule,
    aborted: &AbortedList,
    horizon: Timestamp,
    index_interval_bytes: u64,
    pace: &RateLimiter,
) -> Result<RewriteResult, Error> {
    let base = group[0].base;
    let path = directory.join(file_name(base, CLEANED));
    remove_if_there(disk.io.as_ref(), &path)?;
    let file = disk.io.create(&path).map_err(Error::io("create", &path))?;
    let place = directory.join(file_name(base, "log"));
    let segment = ActiveSegment::over(base, place.clone(), Arc::clone(&file), index_interval_bytes);
    segment.shared().arrivals.set(arrivals_of(group));
    let mut writer =
        Writer { path, file, room: &disk.free_space, pace, segment, buffer: Vec::new(), written: 0, synced: 0 };
    let mut is_changed = group.len() > 1;
    // The last removed batch, if none was kept after it.
    let mut dropped: Option<StoredBatch> = None;
    let mut last_removal = None;
    let mut pins = Vec::with_capacity(group.len());
    for segment in group {
        let opened = segment.open()?;
        pins.push(Arc::clone(&opened));
        let aborted = aborted.batches_in(segment.offsets());
        let went_through = each_batch(segment, &opened, pace, &mut |batch| {
            let left = retained(batch, rule, &aborted, horizon, &mut last_removal).map_err(ScanError::Batch)?;
            // This batch follows the dropped batch, so the dropped batch is not the last of the group and can be
            // removed, even if it was already empty.
            is_changed |= dropped.is_some();
            match left {
                Retained::Whole => {
                    dropped = None;
                    writer.put(batch)?;
                }
                Retained::Rewritten(batch) => {
                    dropped = None;
                    is_changed = true;
                    writer.put(&batch)?;
                }
                Retained::Nothing => {
                    is_changed |= batch.header.record_count > 0;
                    dropped = Some(batch.clone());
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if went_through == ScanEnd::Stopped {
            return Ok(RewriteResult::Stopped);
        }
    }
    if !is_changed {
        return Ok(RewriteResult::Same);
    }
    if let Some(last) = dropped {
        writer.put(&last.emptied()).map_err(|stop| stop.into_error(&place, 0))?;
    }
    let Writer { path, segment, .. } = writer.finish()?;
    let end = group.last().and_then(|last| last.end()).unwrap_or(base);
    let (manifest_entry, indexes) = segment.indexes(end);
    let sealed = segment.seal(disk, end, Some(&manifest_entry), true);
    // Keep the files open, because from now on their paths may refer to other files.
    sealed.pin(Arc::clone(segment.opened()));
    for (old, opened) in group.iter().zip(pins) {
        old.pin(opened);
    }
    Ok(RewriteResult::Compacted(Compacted {
        replaces: group.to_vec(),
        segment: sealed,
        manifest_entry,
        indexes,
        path,
        cleaned_end: end.min(rule.end),
        last_removal,
    }))
}

/// Returns the part of a batch that compaction keeps. If it removes a tombstone or a keyless record, stores that
/// record's offset and leader epoch in `last_removal`. Records of aborted transactions never change `last_removal`.
fn retained(
    batch: &StoredBatch,
    rule: &KeepRule,
    aborted: &AbortedBatches,
    horizon: Timestamp,
    last_removal: &mut Option<Removal>,
) -> Result<Retained, BatchError> {
    let header = &batch.header;
    if header.first_offset() >= rule.end || header.is_control() && !header.is_marker() {
        return Ok(Retained::Whole);
    }
    if aborted.hides(header) {
        return Ok(Retained::Nothing);
    }

    let keeps = |record: &Record<'_>| {
        let stays = rule.keeps(record, header.delete_horizon());
        if !stays && (record.key.is_none() || rule.is_latest(record)) {
            *last_removal = Some(Removal { epoch: LeaderEpoch::new(header.leader_epoch), offset: record.offset });
        }
        stays
    };
    Ok(match batch.retain(horizon, keeps)? {
        Retained::Whole if header.is_transactional() => Retained::Rewritten(batch.without_transaction()),
        Retained::Rewritten(rest) => Retained::Rewritten(rest.without_transaction()),
        left => left,
    })
}

struct Writer<'a> {
    path: PathBuf,
    file: Arc<dyn File>,
    room: &'a FreeSpaceGuard,
    pace: &'a RateLimiter,
    /// Tracks the size and indexes of the batches, including those that are still buffered.
    segment: ActiveSegment,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
}

impl Writer<'_> {
    fn put(&mut self, batch: &StoredBatch) -> Result<(), ScanError> {
        self.segment.note(&batch.header);
        self.buffer.extend_from_slice(batch.bytes());
        if self.buffer.len() >= WRITE_BYTES { self.write().map_err(ScanError::Error) } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), Error> {
        let bytes = self.buffer.len() as u64;
        self.room.take(bytes)?;
        self.pace.spend(bytes);
        self.file.write_all_at(&[&self.buffer], self.written).map_err(Error::io("write", &self.path))?;
        self.written += bytes;
        self.buffer.clear();
        if self.written - self.synced >= SYNC_BYTES { self.sync() } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), Error> {
        self.file.sync_data().map_err(Error::io("sync", &self.path))?;
        self.synced = self.written;
        Ok(())
    }

    fn finish(mut self) -> Result<Self, Error> {
        self.write()?;
        // If recovery has to finish this compaction, it estimates arrival times from the file's modification time.
        self.segment.date_file();
        self.sync()?;
        Ok(self)
    }
}

/// Why reading through a segment's batches ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanEnd {
    Ended,
    /// The callback stopped the scan early, because it needed no more batches.
    Broken,
    /// The compaction run was cancelled.
    Stopped,
}

/// An error from the callback that receives each batch of a segment.
pub(crate) enum ScanError {
    Batch(BatchError),
    Error(Error),
}

impl ScanError {
    pub(crate) fn into_error(self, path: &Path, position: u64) -> Error {
        match self {
            Self::Batch(error) => Error::Corrupt { path: path.to_owned(), position, reason: error.to_string() },
            Self::Error(error) => error,
        }
    }
}

/// Passes every batch of a sealed segment to `visit`, after a check of its CRC.
pub(crate) fn each_batch(
    segment: &Segment,
    opened: &OpenSegment,
    pace: &RateLimiter,
    visit: &mut dyn FnMut(&StoredBatch) -> Result<ControlFlow<()>, ScanError>,
) -> Result<ScanEnd, Error> {
    let mut walk = ScanEnd::Ended;
    let mut failed = None;
    let mut end = 0;
    let damage = scan(opened.file.as_ref(), 0, &mut |position, batch| {
        end = position + batch.bytes().len() as u64;
        pace.spend(batch.bytes().len() as u64);
        if pace.is_stopped() {
            walk = ScanEnd::Stopped;
            return Err(String::new());
        }
        match visit(batch) {
            Ok(ControlFlow::Continue(())) => Ok(()),
            Ok(ControlFlow::Break(())) => {
                walk = ScanEnd::Broken;
                Err(String::new())
            }
            Err(stop) => {
                failed = Some(stop.into_error(&segment.path, position));
                Err(String::new())
            }
        }
    });
    let damage = damage.map_err(Error::io("read", &segment.path))?;
    match (failed, damage) {
        (Some(error), _) => Err(error),
        (None, Some(reason)) if walk == ScanEnd::Ended => {
            Err(Error::Corrupt { path: segment.path.clone(), position: end, reason })
        }
        _ => Ok(walk),
    }
}
