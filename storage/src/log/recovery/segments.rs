//! Recovers a log's segments one by one, oldest first.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tidegate_types::{BatchHeader, Offset, limits};

use crate::Error;
use crate::files::leader_epochs::LeaderEpochs;
use crate::files::segment_files::file_name;
use crate::io::File;
use crate::log::config::LogConfig;
use crate::segment::batch_scan::{Damage, check_next, scan, written_behind};
use crate::segment::disk::Disk;
use crate::segment::manifest::ManifestEntry;
use crate::segment::order::{check_segment_start, check_synced_bytes, check_synced_records};
use crate::segment::torn_tail::{RecoveryBounds, why_refused};
use crate::segment::{ActiveSegment, Segment, read_indexes};

/// The result of opening a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of segments.
    pub segments: usize,
    /// The number of segment bytes that recovery read and checked.
    pub scanned_bytes: u64,
    /// The size of the incomplete write that recovery truncated. These bytes were never acknowledged.
    pub cut_bytes: u64,
    /// Why the truncated bytes were not a valid batch.
    pub cut_reason: Option<String>,
    /// The number of previously readable offsets that now lie beyond the log end. Only a topic that does not sync each
    /// write can lose records this way, when its machine goes down.
    pub lost_records: u64,
    /// Whether the leader epoch list may be inaccurate. This happens when the list was lost and had to be rebuilt from
    /// a compacted log: epochs may then be missing or start too late.
    pub has_unsure_epochs: bool,
    /// The log start offset after recovery.
    pub log_start: Offset,
    /// The log end offset after recovery.
    pub log_end: Offset,
}

/// The inputs for recovering one log.
pub(super) struct RecoveryScope<'a> {
    pub(super) disk: &'a Disk,
    pub(super) directory: &'a Path,
    pub(super) config: LogConfig,
    pub(super) bounds: RecoveryBounds,
    /// The entries of `segment-checkpoint`, which describe synced data that recovery need not scan.
    pub(super) manifest: &'a [ManifestEntry],
    /// Segments that have both index files.
    pub(super) indexed: HashSet<Offset>,
    /// Whether offsets may be missing in sealed segments. Compaction never changes the last segment.
    pub(super) was_compacted: bool,
    /// The current wall-clock time, in ms.
    pub(super) now: i64,
}

/// The recovery of a log, segment by segment.
pub(super) struct SegmentRecovery<'a> {
    scope: RecoveryScope<'a>,
    /// The time of the latest append to the segments recovered so far.
    last_arrival: i64,
    /// The end offset of the segments recovered so far.
    pub(super) log_end: Offset,
    /// Leader epochs of the batches that were read.
    pub(super) epochs: LeaderEpochs,
    scanned_bytes: u64,
    /// The incomplete write that was truncated.
    cut: Option<Damage>,
}

impl<'a> SegmentRecovery<'a> {
    /// Starts the recovery of a log whose first segment has base offset `first`.
    pub(super) fn new(scope: RecoveryScope<'a>, first: Offset) -> Self {
        Self {
            scope,
            last_arrival: i64::MIN,
            log_end: first,
            epochs: LeaderEpochs::default(),
            scanned_bytes: 0,
            cut: None,
        }
    }

    pub(super) fn into_report(self, segments: usize, log_start: Offset) -> RecoveryReport {
        let (cut_bytes, cut_reason) = self.cut.map_or((0, None), |cut| (cut.bytes, Some(cut.reason)));
        RecoveryReport {
            segments,
            scanned_bytes: self.scanned_bytes,
            cut_bytes,
            cut_reason,
            lost_records: 0,
            has_unsure_epochs: false,
            log_start,
            log_end: self.log_end,
        }
    }

    /// Recovers a sealed segment whose successor starts at `next`. Also returns the segment's entry for
    /// `segment-checkpoint`, or `None` if the segment's indexes cannot be written. The entry lets the next recovery
    /// skip the segment.
    pub(super) fn sealed(
        &mut self,
        base: Offset,
        next: Offset,
    ) -> Result<(Arc<Segment>, Option<ManifestEntry>), Error> {
        let path = self.scope.directory.join(file_name(base, "log"));
        self.check_start(&path, base)?;
        let known = self.known(base);
        if let Some(known) = known.filter(|known| known.end == next) {
            let length = self.scope.disk.io.length(&path).map_err(Error::io("read the length of", &path))?;
            if length == known.bytes && self.scope.indexed.contains(&base) {
                self.log_end = known.end;
                self.last_arrival = self.last_arrival.max(known.arrivals.last);
                let segment =
                    Segment::sealed(self.scope.disk.clone(), path, &known, Some(known.sums), self.scope.was_compacted);
                return Ok((Arc::new(segment), Some(known)));
            }
        }
        let (segment, _) = self.read(base, &path, known, false)?;
        let written = segment.write_indexes(self.scope.disk.io.as_ref(), self.log_end);
        if let Err(error) = &written {
            tracing::warn!(%error, "could not write a segment's indexes; they will be rebuilt when needed");
        }
        let entry = written.ok();
        Ok((segment.seal(self.scope.disk, self.log_end, entry.as_ref(), self.scope.was_compacted), entry))
    }

    /// Recovers the last segment. Also returns its entry in `segment-checkpoint`, if that entry is still accurate.
    pub(super) fn active(&mut self, base: Offset) -> Result<(ActiveSegment, Option<ManifestEntry>), Error> {
        let path = self.scope.directory.join(file_name(base, "log"));
        self.check_start(&path, base)?;
        let known = self.known(base);
        let (segment, is_resumed) = self.read(base, &path, known, true)?;
        Ok((segment, known.filter(|_| is_resumed)))
    }

    fn known(&self, base: Offset) -> Option<ManifestEntry> {
        self.scope.manifest.iter().find(|known| known.base == base).copied()
    }

    fn check_start(&self, path: &Path, base: Offset) -> Result<(), Error> {
        check_segment_start(base, self.log_end).map_err(|reason| Error::Corrupt {
            path: path.to_owned(),
            position: 0,
            reason,
        })
    }

    /// Sets the first and last append times of a scanned segment. They are estimated for data that `segment-checkpoint`
    /// does not describe.
    fn set_arrivals(&mut self, segment: &ActiveSegment, known: Option<ManifestEntry>, modified: Option<i64>) {
        let arrivals = &segment.shared().arrivals;
        if let Some(known) = known {
            arrivals.set(known.arrivals);
        }
        if !known.is_some_and(|known| known.arrivals.is_known() && known.bytes == segment.bytes()) {
            segment.estimate_arrivals(modified, self.last_arrival, self.scope.now);
        }
        self.last_arrival = self.last_arrival.max(arrivals.get().last);
    }

    /// Scans a segment, skipping the part that `segment-checkpoint` lists as synced. Also returns whether any part was
    /// skipped.
    fn read(
        &mut self,
        base: Offset,
        path: &Path,
        known: Option<ManifestEntry>,
        is_last: bool,
    ) -> Result<(ActiveSegment, bool), Error> {
        // Read the modification time first, because truncating the file would change it.
        let modified = self.scope.disk.io.modified(path).ok();
        let file = self.scope.disk.io.open(path).map_err(Error::io("open", path))?;
        let resumed = self.resume(path, &file, known)?;
        let is_resumed = resumed.is_some();
        let new =
            || ActiveSegment::over(base, path.to_owned(), Arc::clone(&file), self.scope.config.index_interval_bytes);
        let mut segment = resumed.unwrap_or_else(new);
        self.log_end = known.filter(|_| is_resumed).map_or(base, |known| known.end);
        let damage = self.scan(&mut segment, file.as_ref(), self.scope.was_compacted && !is_last)?;
        self.set_arrivals(&segment, known, modified);
        if let Some(damage) = damage {
            self.cut_or_refuse(&mut segment, damage, is_last, known)?;
        }
        if let Some(known) = known {
            check_synced_records(self.log_end, &known).map_err(|reason| {
                let position = segment.bytes();
                Error::Corrupt { path: path.to_owned(), position, reason }
            })?;
        }
        Ok((segment, is_resumed))
    }

    /// Reads the batches that follow those already in `segment`. Returns any damage after the last valid batch.
    fn scan(
        &mut self,
        segment: &mut ActiveSegment,
        file: &dyn File,
        may_have_gaps: bool,
    ) -> Result<Option<Damage>, Error> {
        let path = segment.shared().path.clone();
        let begin = segment.bytes();
        let reason = scan(file, begin, &mut |_, batch| {
            check_next(&batch.header, self.log_end, may_have_gaps)?;
            self.log_end = batch.header.last_offset().next();
            segment.note(&batch.header);
            self.scope.disk.recovered.fetch_add(batch.bytes().len() as u64, Ordering::Relaxed);
            self.epochs.note(&batch.header);
            Ok(())
        })
        .map_err(Error::io("read", &path))?;
        self.scanned_bytes += segment.bytes() - begin;
        let Some(reason) = reason else { return Ok(None) };
        let bytes = written_behind(file, segment.bytes()).map_err(Error::io("read", &path))?;
        Ok(Some(Damage { bytes, reason }))
    }

    /// Restores the part of a segment that `segment-checkpoint` lists as synced, without scanning it. Returns `None` if
    /// there is no such part or an index is lost.
    fn resume(
        &self,
        path: &Path,
        file: &Arc<dyn File>,
        known: Option<ManifestEntry>,
    ) -> Result<Option<ActiveSegment>, Error> {
        let Some(known) = known.filter(|known| known.bytes > 0) else { return Ok(None) };
        let corrupt = |position, reason| Error::Corrupt { path: path.to_owned(), position, reason };
        let length = file.len().map_err(Error::io("read the length of", path))?;
        check_synced_bytes(length, &known).map_err(|reason| corrupt(length, reason))?;
        if !known.has_indexes() {
            return Ok(None);
        }

        let Some(indexes) = read_indexes(self.scope.disk.io.as_ref(), path, known.sums)? else { return Ok(None) };
        let mut head = [0; limits::BATCH_HEADER_BYTES];
        crate::io::read_exact_at(file.as_ref(), &mut head, 0).map_err(Error::io("read", path))?;
        let first = BatchHeader::parse(&head).map_err(|error| corrupt(0, error.to_string()))?;
        let interval = self.scope.config.index_interval_bytes;
        Ok(Some(ActiveSegment::resumed(&known, path.to_owned(), Arc::clone(file), indexes, Some(&first), interval)))
    }

    /// Truncates the damaged end of a segment if it is an incomplete write, and returns an error otherwise.
    fn cut_or_refuse(
        &mut self,
        segment: &mut ActiveSegment,
        damage: Damage,
        is_last: bool,
        known: Option<ManifestEntry>,
    ) -> Result<(), Error> {
        // Bytes that the manifest covers were synced, whatever the recovery point is.
        let recovery_point = known.map_or(Offset::ZERO, |known| known.end).max(self.scope.bounds.recovery_point);
        let bounds = RecoveryBounds { recovery_point, ..self.scope.bounds };
        let path = segment.shared().path.clone();
        let position = segment.bytes();
        let why = why_refused(segment.file(), position, &damage, is_last, self.log_end, bounds)
            .map_err(Error::io("read", &path))?;
        if let Some(why) = why {
            return Err(Error::Corrupt { path, position, reason: format!("{}; {why}", damage.reason) });
        }
        segment.cut_to_end().map_err(Error::io("truncate", &path))?;
        tracing::warn!(
            path = %path.display(), position, cut_bytes = damage.bytes, reason = %damage.reason,
            "truncated an incomplete write at the end of the log"
        );
        self.cut = Some(damage);
        Ok(())
    }
}
