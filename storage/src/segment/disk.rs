//! The resources that all logs in a data directory share: the file system, the segment cache, the free space and the
//! journal.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::cache::SegmentCache;
use super::file_limit::FileLimit;
use crate::Error;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::{DiskSpace, Io};
use crate::journal::Journal;

/// The resources shared by all logs in a data directory. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    pub(crate) io: Arc<dyn Io>,
    pub(crate) cache: Arc<SegmentCache>,
    pub(crate) open_files: Arc<FileLimit>,
    pub(crate) free_space: Arc<FreeSpaceGuard>,
    /// Bytes read by recovery.
    pub(crate) recovered: Arc<AtomicU64>,
    /// Logs whose last segment must be written again after a failed sync.
    pub(crate) suspects: Arc<SuspectSegments>,
    pub(crate) journal: Arc<Journal>,
}

/// Rejects new records before they fill the disk completely. Some space must stay free, because retention and the
/// deletion of records or topics have to write a little data before they can free any.
#[derive(Debug)]
pub(crate) struct FreeSpaceGuard {
    io: Arc<dyn Io>,
    root: PathBuf,
    kept: u64,
    /// Bytes that may be written before the free space is measured again.
    until_measure: AtomicU64,
    /// Whether records are rejected because the disk is full.
    is_full: AtomicBool,
    /// If records are rejected: the free bytes that are needed before they are accepted again.
    wanted: AtomicU64,
    /// Whether a write failed for lack of space although the file system reported free space, as happens with a disk
    /// quota. Only a successful write clears this flag.
    is_refused_by_system: AtomicBool,
}

/// At most 1/`KEPT_PART` of the disk is reserved for deletions and metadata changes. Records cannot use the reserved
/// space.
const KEPT_PART: u64 = 16;
/// The free space is measured again after at most this many bytes, because other programs may also write to the disk.
const MEASURE_BYTES: u64 = 1 << 20;
/// The minimum free space, in bytes, that counts as enough to write a record.
const SMALLEST_BYTES: u64 = 4 << 10;

impl FreeSpaceGuard {
    /// Reserves `kept` bytes, or a sixteenth of the disk if that is less, on the disk that holds `root`. Records cannot
    /// use the reserved space.
    pub(crate) fn new(io: Arc<dyn Io>, root: &Path, kept: u64) -> Self {
        let until_measure = AtomicU64::new(0);
        let wanted = AtomicU64::new(0);
        let is_full = AtomicBool::new(false);
        let is_refused_by_system = AtomicBool::new(false);
        Self { io, root: root.to_owned(), kept, until_measure, is_full, wanted, is_refused_by_system }
    }

    /// Claims disk space for `bytes` bytes of records.
    ///
    /// # Errors
    /// [`Error::Io`] with [`std::io::ErrorKind::StorageFull`] if only the reserved space would be left.
    pub(crate) fn take(&self, bytes: u64) -> Result<(), Error> {
        if self.has(bytes)? {
            return Ok(());
        }
        self.note_full(true);
        let text = format!(
            "only reserved space is left (log.min.free.bytes: {} bytes, at most a sixteenth of the disk)",
            self.kept
        );
        let source = std::io::Error::new(std::io::ErrorKind::StorageFull, text);
        Err(Error::Io { action: "write to", path: self.root.clone(), source })
    }

    /// Checks that a new journal file of `bytes` bytes would use at most half of the space available for records.
    ///
    /// # Errors
    /// [`Error::Io`], with [`std::io::ErrorKind::StorageFull`] if the file would use more.
    pub(crate) fn check_spare(&self, bytes: u64) -> Result<(), Error> {
        let found = self.io.room(&self.root).map_err(Error::io("read the free space of", &self.root))?;
        if found.total > 0 && self.left_of(found) / 2 < bytes {
            return Err(Error::io("add a file to the journal of", &self.root)(std::io::ErrorKind::StorageFull.into()));
        }
        self.until_measure.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Whether the disk has space for `bytes` more bytes of records. If so, `bytes` is deducted from the estimated free
    /// space.
    ///
    /// # Errors
    /// [`Error::Io`] if the free space cannot be measured.
    pub(crate) fn has(&self, bytes: u64) -> Result<bool, Error> {
        if self.kept == 0 || bytes == 0 {
            return Ok(true);
        }
        let spend = |left: u64| left.checked_sub(bytes);
        if self.until_measure.fetch_update(Ordering::Relaxed, Ordering::Relaxed, spend).is_ok() {
            return Ok(true);
        }
        self.measure(bytes)
    }

    /// Records that the system has rejected a write because the disk is full.
    pub(crate) fn was_full(&self) {
        self.until_measure.store(0, Ordering::Relaxed);
        let free = self.io.room(&self.root).map_or(0, |found| found.free);
        self.wanted.store(free.saturating_add(MEASURE_BYTES), Ordering::Relaxed);
        self.is_refused_by_system.store(true, Ordering::Relaxed);
        self.note_full(true);
    }

    /// Records that a write succeeded, which shows that the operating system no longer rejects writes for lack of
    /// space.
    pub(crate) fn was_written(&self) {
        if self.is_refused_by_system.load(Ordering::Relaxed) {
            self.note_full(false);
        }
    }

    /// Returns a message for the operator if records are being rejected because the disk is full.
    pub(crate) fn why_full(&self) -> Option<String> {
        let root = self.root.display();
        let kept = self.kept;
        self.is_full.load(Ordering::Relaxed).then(|| {
            format!(
                "{root}: the disk has no room for records, because its last {kept} bytes (at most a sixteenth of the \
                 disk) are reserved (log.min.free.bytes)"
            )
        })
    }

    /// Measures the free disk space, and updates from it whether new records are accepted. This lets the state change
    /// even if no write is attempted.
    ///
    /// # Errors
    /// [`Error::Io`] if the free space cannot be measured.
    pub(crate) fn check(&self) -> Result<DiskSpace, Error> {
        let found = self.io.room(&self.root).map_err(Error::io("read the free space of", &self.root))?;
        if found.total > 0 && self.left_of(found) < SMALLEST_BYTES {
            let kept = found.free.max(self.kept.min(found.total / KEPT_PART));
            self.wanted.store(kept.saturating_add(MEASURE_BYTES), Ordering::Relaxed);
            self.note_full(true);
        } else {
            self.note_room(found.free);
        }
        Ok(found)
    }

    /// The free space available for records, which excludes the reserved space.
    fn left_of(&self, found: DiskSpace) -> u64 {
        found.free.saturating_sub(self.kept.min(found.total / KEPT_PART))
    }

    /// Accepts records again after the disk was full, once `free` reaches the threshold in `wanted`.
    fn note_room(&self, free: u64) {
        if free >= self.wanted.load(Ordering::Relaxed) {
            self.note_full(false);
        }
    }

    /// Changes whether records are rejected because the disk is full, and logs each change once.
    fn note_full(&self, is_full: bool) {
        if self.is_full.load(Ordering::Relaxed) == is_full || self.is_full.swap(is_full, Ordering::Relaxed) == is_full {
            return;
        }
        let data_dir = self.root.display();
        let kept = self.kept;
        if !is_full {
            self.is_refused_by_system.store(false, Ordering::Relaxed);
        }
        if is_full {
            tracing::error!(
                %data_dir, kept,
                "the disk is full: records are rejected until space is freed; lower the retention limits, trim \
                 partitions or delete topics"
            );
        } else {
            tracing::info!(%data_dir, "the disk has room again: records are accepted");
        }
    }

    #[cold]
    fn measure(&self, bytes: u64) -> Result<bool, Error> {
        let found = self.io.room(&self.root).map_err(Error::io("read the free space of", &self.root))?;
        if found.total == 0 {
            // This file system does not report its size.
            return Ok(true);
        }
        let left = self.left_of(found);
        if left < bytes {
            self.wanted
                .store((found.free - left).saturating_add(bytes).saturating_add(MEASURE_BYTES), Ordering::Relaxed);
            self.until_measure.store(0, Ordering::Relaxed);
            return Ok(false);
        }
        self.note_room(found.free);
        // Only half of the free space, because writers on other threads may measure at the same time.
        self.until_measure.store(((left - bytes) / 2).min(MEASURE_BYTES), Ordering::Relaxed);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{FaultPlan, Faulty};

    /// Records are rejected exactly when only the reserved space would be left, and accepted as soon as there is space.
    #[test]
    fn the_last_space_is_reserved() {
        let disk = Faulty::new();
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let root = Path::new("/data");
        let capacity = |capacity| disk.set_plan(FaultPlan { capacity: Some(capacity), ..FaultPlan::default() });
        let refuses = |room: &FreeSpaceGuard, bytes| {
            room.take(bytes).is_err_and(|error| error.code() == tidegate_types::ErrorCode::StorageFull)
        };
        capacity(1_000_000);
        let room = FreeSpaceGuard::new(Arc::clone(&io), root, 10_000);
        assert!(refuses(&room, 990_001));
        room.take(990_000).unwrap();
        assert!(
            room.take(400_000).is_ok() && room.take(90_000).is_ok(),
            "half of the free space is taken without a measurement"
        );
        let room = FreeSpaceGuard::new(Arc::clone(&io), root, 10_000);
        capacity(9_999);
        assert!(refuses(&room, 9_999), "a sixteenth is kept of a small disk");
        assert!(!refuses(&room, 9_999 - 9_999 / 16));
        capacity(100);
        let room = FreeSpaceGuard::new(Arc::clone(&io), root, 0);
        assert!(room.take(u64::MAX).is_ok(), "nothing is reserved, so nothing is measured");
    }

    /// A full disk is detected without a failed write, and so is free space. After a refusal by a quota, the disk
    /// counts as full until a write succeeds.
    #[test]
    fn a_full_disk_is_detected_without_a_write() {
        let disk = Faulty::new();
        let capacity = |capacity| disk.set_plan(FaultPlan { capacity: Some(capacity), ..FaultPlan::default() });
        let room = FreeSpaceGuard::new(Arc::new(disk.clone()), Path::new("/data"), 1 << 20);
        let is_full_with = |free| {
            capacity(free);
            room.check().unwrap();
            room.why_full().is_some()
        };
        assert!(!is_full_with(64 << 20));
        assert!(is_full_with(1 << 10));
        assert!(!is_full_with(64 << 20));
        assert!(room.take(65 << 20).is_err() && is_full_with(64 << 20), "the refused record does not fit yet");
        assert!(!is_full_with(80 << 20));
        room.was_full();
        assert!(is_full_with(80 << 20), "the system has refused a write, whatever free space it reports");
        room.was_written();
        assert!(!is_full_with(80 << 20));
    }

    /// Space that other programs take is detected after at most 1 MiB of records.
    #[test]
    fn writes_of_other_programs_are_detected() {
        let disk = Faulty::new();
        let capacity = |capacity| disk.set_plan(FaultPlan { capacity: Some(capacity), ..FaultPlan::default() });
        capacity(1 << 40);
        let room = FreeSpaceGuard::new(Arc::new(disk.clone()), Path::new("/data"), 1 << 20);
        room.take(1).unwrap();
        capacity(1);
        let taken = std::iter::repeat_with(|| room.take(1 << 10)).take_while(Result::is_ok).count() as u64;
        assert_eq!(taken << 10, MEASURE_BYTES);
    }
}
