//! Writes to the active segment, which is the last segment of a log, and maintains its indexes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use tidegate_types::{BatchHeader, Offset, SequencedBatch};

use super::active_file::ActiveFile;
use super::arrivals::{ArrivalHints, Arrivals, SharedArrivals};
use super::cache::OpenSegment;
use super::disk::Disk;
use super::index::{IndexEntry, IndexRule, OffsetIndex};
use super::index_files::IndexFiles;
use super::manifest::{IndexChecksums, ManifestEntry};
use super::sync_gate::SyncGate;
use super::time_index::{TimeEntry, TimeIndex};
use super::{Body, Sealed, Segment};
use crate::Error;
use crate::error::is_full;
use crate::files::segment_files::file_name;
use crate::io::{File, Io};

/// The active segment of a log.
#[derive(Debug)]
pub(crate) struct ActiveSegment {
    shared: Arc<Segment>,
    file: Arc<ActiveFile>,
    /// `None` while the file is closed. All of its content is synced then.
    opened: Option<Arc<OpenSegment>>,
    gate: Arc<SyncGate>,
    rule: IndexRule,
    /// The largest record timestamp in the segment so far, and the first batch that has this timestamp.
    latest: Option<TimeEntry>,
    /// The largest timestamp of the first batch.
    first_timestamp: Option<i64>,
    /// The position up to which the file may be preallocated with zeros.
    prepared: u64,
    /// Whether the file was truncated since the last sync.
    cut_unsynced: bool,
}

/// How many zero bytes a small append writes after its batches, to preallocate space for the next appends. On ext4, a
/// sync takes nearly twice as long if the write before it had to extend the file.
pub(crate) const PREPARE_BYTES: u64 = 256 << 10;
/// Appends of up to this size also preallocate space by writing zeros after their batches. For larger appends, the
/// zeros would double the amount written.
const PREPARED_WRITE_BYTES_MAX: u64 = 64 << 10;

/// Returns the file's length, including preallocated zeros, after a write of `[begin, end)`. `prepared` is where the
/// preallocated zeros ended before the write.
pub(crate) fn prepare_to(begin: u64, end: u64, prepared: u64, segment_bytes: u64) -> u64 {
    if end <= prepared || end - begin > PREPARED_WRITE_BYTES_MAX {
        return end;
    }
    // At most as many zeros as the file has bytes, so that small partitions stay small.
    (end + begin.min(PREPARE_BYTES)).min(segment_bytes).max(end)
}

impl ActiveSegment {
    /// Creates the file and syncs its directory entry. Leaves no file if the disk is full.
    pub(crate) fn create(
        io: &dyn Io,
        directory: &Path,
        base: Offset,
        index_interval_bytes: u64,
    ) -> Result<Self, Error> {
        let path = directory.join(file_name(base, "log"));
        // A full disk can leave an empty file.
        match io.remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(Error::io("remove", &path)(error));
            }
            _ => {}
        }
        let file = io.create(&path).map_err(Error::io("create", &path))?;
        if let Err(source) = io.sync_dir(directory) {
            // The log may continue past this base offset without the segment, so the file must not come back after a
            // crash.
            let undone = io.remove_file(&path).and_then(|()| io.sync_dir(directory));
            let source = match undone {
                Ok(()) => source,
                Err(undo) => std::io::Error::other(format!("{source}; then {undo}")),
            };
            return Err(Error::Io { action: "sync directory", path: directory.to_owned(), source });
        }
        Ok(Self::over(base, path, file, index_interval_bytes))
    }

    /// Wraps an open file as an empty segment. The caller then registers the file's batches by calling `note` for each.
    pub(crate) fn over(base: Offset, path: PathBuf, file: Arc<dyn File>, index_interval_bytes: u64) -> Self {
        Self::with_indexes(base, path, file, OffsetIndex::default(), TimeIndex::default(), index_interval_bytes)
    }

    fn with_indexes(
        base: Offset,
        path: PathBuf,
        file: Arc<dyn File>,
        index: OffsetIndex,
        times: TimeIndex,
        index_interval_bytes: u64,
    ) -> Self {
        let opened = Arc::new(OpenSegment::new(file, index, times));
        let bytes = AtomicU64::new(0);
        let max_timestamp = AtomicI64::new(i64::MIN);
        let file = Arc::new(ActiveFile::new(Arc::clone(&opened)));
        let body = Body::Active(Arc::clone(&file));
        let arrivals = SharedArrivals::new(Arrivals::NONE);
        let dense_from = AtomicU64::new(base.get());
        let shared = Arc::new(Segment { base, path, bytes, max_timestamp, dense_from, arrivals, body });
        let rule = IndexRule::new(index_interval_bytes);
        Self {
            shared,
            file,
            opened: Some(opened),
            gate: Arc::default(),
            rule,
            latest: None,
            first_timestamp: None,
            prepared: 0,
            cut_unsynced: false,
        }
    }

    /// Reopens a segment during recovery without scanning the part that was already synced. `known` and the given
    /// indexes describe that part. The caller must then register each later batch with `note`.
    ///
    /// `first` is the header of the segment's first batch. It is used only to estimate unknown append times.
    pub(crate) fn resumed(
        known: &ManifestEntry,
        path: PathBuf,
        file: Arc<dyn File>,
        (index, times): (OffsetIndex, TimeIndex),
        first: Option<&BatchHeader>,
        index_interval_bytes: u64,
    ) -> Self {
        let last_indexed = index.last();
        let latest = times.last();
        let mut segment = Self::with_indexes(known.base, path, file, index, times, index_interval_bytes);
        segment.rule.resume(known.bytes - last_indexed.map_or(0, |entry| u64::from(entry.position)).min(known.bytes));
        segment.latest = latest;
        segment.first_timestamp = first.map(|header| header.max_timestamp);
        segment.shared.max_timestamp.store(known.max_timestamp, Ordering::Release);
        segment.shared.dense_from.store(known.end.get(), Ordering::Release);
        segment.shared.arrivals.set(known.arrivals);
        segment.shared.bytes.store(known.bytes, Ordering::Release);
        segment
    }

    pub(crate) fn shared(&self) -> &Arc<Segment> {
        &self.shared
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.shared.bytes()
    }

    pub(crate) fn set_index_interval(&mut self, bytes: u64) {
        self.rule.set_interval(bytes);
    }

    /// Updates the segment's size and indexes for the next batch in the file.
    pub(crate) fn note(&mut self, header: &BatchHeader) {
        let position = self.bytes();
        // The log rolls before a relative offset overflows.
        let relative = u32::try_from(header.last_offset().since(self.shared.base)).unwrap_or(u32::MAX);
        self.shared.max_timestamp.fetch_max(header.max_timestamp, Ordering::AcqRel);
        // A batch without records keeps its timestamp, but a search for a timestamp must not find it.
        if header.record_count > 0 && self.latest.is_none_or(|latest| latest.timestamp < header.max_timestamp) {
            self.latest = Some(TimeEntry { timestamp: header.max_timestamp, relative });
        }
        if header.record_count <= header.last_offset_delta {
            self.shared.dense_from.store(header.last_offset().next().get(), Ordering::Release);
        }
        self.first_timestamp.get_or_insert(header.max_timestamp);
        if let Some(entry) = self.rule.batch(self.shared.base, header, position) {
            self.file.index.push(entry);
            self.note_latest();
        }
        self.shared.bytes.store(position + header.total_bytes() as u64, Ordering::Release);
    }

    /// Adds the segment's largest timestamp to the time index, unless the index already has it.
    fn note_latest(&self) {
        if let Some(latest) = self.latest {
            self.file.times.push(latest);
        }
    }

    /// The time since the first append, in ms.
    pub(crate) fn age_at(&self, now: i64) -> u64 {
        let first = Some(self.shared.arrivals.get())
            .filter(|arrivals| arrivals.is_known())
            .map_or(now, |arrivals| arrivals.first);
        u64::try_from(now.saturating_sub(first)).unwrap_or(0)
    }

    /// Estimates when the segment's first and last append arrived, if these times are unknown. `modified` is the file's
    /// modification time, and `before` is the last arrival time in the previous segment.
    pub(crate) fn estimate_arrivals(&self, modified: Option<i64>, before: i64, now: i64) {
        if self.bytes() > 0 {
            let known = self.shared.arrivals.get();
            let max_timestamp = self.shared.max_timestamp();
            let traces = ArrivalHints { known, modified, first_timestamp: self.first_timestamp, max_timestamp, before };
            self.shared.arrivals.set(traces.arrivals(now));
        }
    }

    /// Sets the file's modification time to the time of the last append, because recovery may estimate the records' age
    /// from it. A failure is harmless: the records can only appear younger, and be retained longer.
    pub(crate) fn date_file(&self) {
        let last = self.shared.arrivals.get().last;
        let path = &self.shared.path;
        let date = |opened: Arc<OpenSegment>| opened.file.set_modified(last).map_err(Error::io("date", path));
        if last > i64::MIN
            && let Err(error) = self.shared.open().and_then(date)
        {
            tracing::debug!(%error, "could not set the modification time");
        }
    }

    /// Whether the offset index or the time index has reached the size limit `bytes`, so that the log must roll. The
    /// time index's size includes the final entry that is added at the roll.
    pub(crate) fn has_full_index(&self, bytes: u64) -> bool {
        let offsets = self.file.index.len() as u64;
        let times = self.file.times.len() as u64;
        offsets >= bytes / IndexEntry::BYTES as u64 || times + 1 >= bytes / TimeEntry::BYTES as u64
    }

    /// The number of zero bytes that a write of `bytes` bytes would preallocate.
    pub(crate) fn prepared_by(&self, bytes: u64, segment_bytes: u64) -> u64 {
        let begin = self.bytes();
        let end = self.bytes() + bytes;
        prepare_to(begin, end, self.prepared, segment_bytes) - end
    }

    /// Appends the batches in one write and makes them visible to readers. If `segment_bytes` is given, the write may
    /// also preallocate zeros, up to that file size.
    pub(crate) fn write(&mut self, batches: &[SequencedBatch], segment_bytes: Option<u64>) -> std::io::Result<()> {
        let mut parts: Vec<_> = batches.iter().flat_map(SequencedBatch::parts).collect();
        let begin = self.bytes();
        let end = begin + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        let prepared = segment_bytes.map_or(end, |most| prepare_to(begin, end, self.prepared, most));
        let zeros = zeros(prepared - end);
        parts.push(zeros);
        let mut written = self.file().write_all_at(&parts, begin);
        self.prepared = self.prepared.max(prepared);
        if !zeros.is_empty() && written.as_ref().is_err_and(is_full) {
            // The batches may fit without the zeros.
            parts.pop();
            written = self.file().write_all_at(&parts, begin);
        }
        written?;
        for batch in batches {
            self.note(&batch.header);
        }
        Ok(())
    }

    /// The file, which must be open.
    pub(crate) fn file(&self) -> &dyn File {
        self.opened().file.as_ref()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.opened.is_some()
    }

    /// Opens the file if it is closed.
    pub(crate) fn open(&mut self) -> Result<(), Error> {
        if self.opened.is_none() {
            let opened = self.shared.open()?;
            self.file.hold(Arc::clone(&opened));
            self.opened = Some(opened);
        }
        Ok(())
    }

    /// Closes the file for good. Readers can outlive a log by any time, and would otherwise keep its file open outside
    /// the limit on open files.
    pub(crate) fn abandon(self, disk: &Disk) {
        self.file.retire();
        self.file.release(disk);
        self.file.leave_cache();
    }

    /// Closes the file, which must be synced and end with its last batch.
    pub(crate) fn close(&mut self, disk: &Disk) {
        assert!(!self.is_prepared() && !self.cut_unsynced, "a closed file has no pending changes");
        self.file.release(disk);
        self.opened = None;
    }

    /// Writes `.index` and `.timeindex`. Returns the `segment-checkpoint` entry that describes the segment up to offset
    /// `end`. The segment must be synced up to that offset.
    pub(crate) fn write_indexes(&self, io: &dyn Io, end: Offset) -> Result<ManifestEntry, Error> {
        let (entry, indexes) = self.indexes(end);
        indexes.write(io, &self.shared.path)?;
        Ok(entry)
    }

    /// Builds the `segment-checkpoint` entry that describes the segment up to offset `end`, and the contents of its
    /// index files.
    pub(crate) fn indexes(&self, end: Offset) -> (ManifestEntry, IndexFiles) {
        let files =
            IndexFiles { index: self.file.index.to_bytes(), times: self.file.times.to_bytes_closed_by(self.latest) };
        let sums = IndexChecksums { index: crc32c::crc32c(&files.index), times: crc32c::crc32c(&files.times) };
        (ManifestEntry { sums, ..self.entry_without_checksums(end) }, files)
    }

    /// The file, which must be open, with its indexes.
    pub(crate) fn opened(&self) -> &Arc<OpenSegment> {
        let Some(opened) = &self.opened else { unreachable!("the log opens its active segment before it changes it") };
        opened
    }

    /// Builds the segment's entry for `segment-checkpoint`, without the checksums of its index files.
    pub(crate) fn entry_without_checksums(&self, end: Offset) -> ManifestEntry {
        ManifestEntry {
            base: self.shared.base,
            end,
            bytes: self.bytes(),
            max_timestamp: self.shared.max_timestamp(),
            sums: IndexChecksums::NONE,
            arrivals: self.shared.arrivals.get(),
        }
    }

    /// Returns a sealed version of this segment that ends at `end`. `entry` is its entry in `segment-checkpoint` if the
    /// indexes were written.
    pub(crate) fn seal(
        &self,
        disk: &Disk,
        end: Offset,
        entry: Option<&ManifestEntry>,
        may_have_gaps: bool,
    ) -> Arc<Segment> {
        self.note_latest();
        let path = self.shared.path.clone();
        let sums = entry.map(|entry| entry.sums);
        let sealed = Segment::sealed(disk.clone(), path, &self.entry_without_checksums(end), sums, may_have_gaps);
        sealed.dense_from.store(self.shared.dense_from.load(Ordering::Acquire), Ordering::Release);
        if let Body::Sealed(Sealed { key, .. }) = &sealed.body {
            // Keep the file open, because readers near the end of the log still use it.
            disk.cache.put(*key, Arc::clone(self.opened()));
        }
        Arc::new(sealed)
    }

    /// Syncs the file, which also makes an earlier truncation durable.
    pub(crate) fn sync(&mut self) -> std::io::Result<()> {
        self.gate.sync(self.file())?;
        self.cut_unsynced = false;
        Ok(())
    }

    pub(crate) fn gate(&self) -> &Arc<SyncGate> {
        &self.gate
    }

    /// Whether the file was truncated since the last sync, so that a power cut could bring the removed bytes back.
    pub(crate) fn has_unsynced_cut(&self) -> bool {
        self.cut_unsynced
    }

    /// Whether the file may have preallocated zeros after its batches.
    pub(crate) fn is_prepared(&self) -> bool {
        self.prepared > self.bytes()
    }

    /// Truncates the file after its last batch, removing preallocated zeros and the remains of a failed write.
    pub(crate) fn cut_to_end(&mut self) -> std::io::Result<()> {
        self.file().set_len(self.bytes())?;
        self.date_file();
        self.prepared = 0;
        self.cut_unsynced = true;
        Ok(())
    }
}

impl Drop for ActiveSegment {
    fn drop(&mut self) {
        self.file.retire();
    }
}

/// `count` zeros, at most [`PREPARE_BYTES`].
fn zeros(count: u64) -> &'static [u8] {
    static ZEROS: [u8; 256 << 10] = [0; 256 << 10];
    const _: () = assert!(ZEROS.len() as u64 == PREPARE_BYTES, "there are as many as may be asked for");
    &ZEROS[..usize::try_from(count).unwrap_or(0).min(ZEROS.len())]
}
