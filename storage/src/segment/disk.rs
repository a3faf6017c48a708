//! What the logs of a data directory share: the file system, the open segments, the free space, and the journal.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::cache::SegmentCache;
use crate::Error;
use crate::files::suspect_segments::SuspectSegments;
use crate::io::{DiskSpace, Io};
use crate::journal::Journal;

/// Shared by all logs of a data directory. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    pub(crate) io: Arc<dyn Io>,
    pub(crate) cache: Arc<SegmentCache>,
    pub(crate) free_space: Arc<FreeSpaceGuard>,
    /// Bytes read by recovery.
    pub(crate) recovered: Arc<AtomicU64>,
    /// Logs whose last segment must be written again after a failed sync.
    pub(crate) suspects: Arc<SuspectSegments>,
    pub(crate) journal: Arc<Journal>,
}

/// Reserves the last free space of a disk for everything but records. Trims, retention, deleting topics and the
/// metadata have to write a little before they can free space. If records could fill the disk, no space could be freed.
#[derive(Debug)]
pub(crate) struct FreeSpaceGuard {
    io: Arc<dyn Io>,
    root: PathBuf,
    kept: u64,
    /// Bytes that may be written before the free space is measured again.
    until_measure: AtomicU64,
    /// Whether records are refused because the disk is full.
    is_full: AtomicBool,
    /// If records are refused: the free bytes that are needed before they are accepted again.
    wanted: AtomicU64,
    /// Whether the system refused a write although it reported free space, as with a quota. Only a successful write
    /// ends this state.
    is_refused_by_system: AtomicBool,
}

/// At most this fraction of the disk is reserved.
const KEPT_PART: u64 = 16;
/// Bytes that are written between two measurements. Other programs may write to the disk too.
const MEASURE_BYTES: u64 = 1 << 20;
/// The smallest free space in which a record fits.
const SMALLEST_BYTES: u64 = 4 << 10;

impl FreeSpaceGuard {
    /// Reserves `kept` bytes of the disk that has `root`, or a sixteenth of the disk if that is less.
    pub(crate) fn new(io: Arc<dyn Io>, root: &Path, kept: u64) -> Self {
        let until_measure = AtomicU64::new(0);
        let wanted = AtomicU64::new(0);
        let is_full = AtomicBool::new(false);
        let is_refused_by_system = AtomicBool::new(false);
        Self { io, root: root.to_owned(), kept, until_measure, is_full, wanted, is_refused_by_system }
    }

    /// Takes space for `bytes` bytes of records.
    ///
    /// # Errors
    /// [`Error::Io`] with [`std::io::ErrorKind::StorageFull`] if only the reserved space would be left.
    pub(crate) fn take(&self, bytes: u64) -> Result<(), Error> {
        if self.has(bytes)? {
            return Ok(());
        }
        self.note_full(true);
        let text = format!(
            "records may not take the last {} bytes of the disk, at most a sixteenth of it (log.min.free.bytes)",
            self.kept
        );
        let source = std::io::Error::new(std::io::ErrorKind::StorageFull, text);
        Err(Error::Io { action: "write to", path: self.root.clone(), source })
    }

    /// Checks that a file of the journal leaves as much space to records as it takes.
    ///
    /// # Errors
    /// [`Error::Io`], with [`std::io::ErrorKind::StorageFull`] if it does not.
    pub(crate) fn check_spare(&self, bytes: u64) -> Result<(), Error> {
        let found = self.io.room(&self.root).map_err(Error::io("read the free room of", &self.root))?;
        if found.total > 0 && self.left_of(found) / 2 < bytes {
            return Err(Error::io("add a file to the journal of", &self.root)(std::io::ErrorKind::StorageFull.into()));
        }
        self.until_measure.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// Whether there is space for `bytes` more bytes. If so, they count as written.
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

    /// Notes that the system has refused a write because the disk is full.
    pub(crate) fn was_full(&self) {
        self.until_measure.store(0, Ordering::Relaxed);
        let free = self.io.room(&self.root).map_or(0, |found| found.free);
        self.wanted.store(free.saturating_add(MEASURE_BYTES), Ordering::Relaxed);
        self.is_refused_by_system.store(true, Ordering::Relaxed);
        self.note_full(true);
    }

    /// Notes a successful write.
    pub(crate) fn was_written(&self) {
        if self.is_refused_by_system.load(Ordering::Relaxed) {
            self.note_full(false);
        }
    }

    /// Why records are refused; `None` if the disk is not full.
    pub(crate) fn why_full(&self) -> Option<String> {
        let root = self.root.display();
        let kept = self.kept;
        self.is_full.load(Ordering::Relaxed).then(|| {
            format!("{root}: the disk has no room for records; its last {kept} bytes, at most a sixteenth of it, are kept from them (log.min.free.bytes)")
        })
    }

    /// Measures the free space and updates whether records are accepted, without a write.
    ///
    /// # Errors
    /// [`Error::Io`] if the free space cannot be measured.
    pub(crate) fn check(&self) -> Result<DiskSpace, Error> {
        let found = self.io.room(&self.root).map_err(Error::io("read the free room of", &self.root))?;
        if found.total > 0 && self.left_of(found) < SMALLEST_BYTES {
            let kept = found.free.max(self.kept.min(found.total / KEPT_PART));
            self.wanted.store(kept.saturating_add(MEASURE_BYTES), Ordering::Relaxed);
            self.note_full(true);
        } else {
            self.note_room(found.free);
        }
        Ok(found)
    }

    /// Free bytes without the reserved ones.
    fn left_of(&self, found: DiskSpace) -> u64 {
        found.free.saturating_sub(self.kept.min(found.total / KEPT_PART))
    }

    /// Accepts records again if there are enough free bytes.
    fn note_room(&self, free: u64) {
        if free >= self.wanted.load(Ordering::Relaxed) {
            self.note_full(false);
        }
    }

    /// Changes whether records are refused, and logs each change once.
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
            tracing::error!(%data_dir, kept, "the disk is full: records are refused until there is room again (retention, trim, or delete topics)");
        } else {
            tracing::info!(%data_dir, "the disk has room again: records are taken");
        }
    }

    #[cold]
    fn measure(&self, bytes: u64) -> Result<bool, Error> {
        let found = self.io.room(&self.root).map_err(Error::io("read the free room of", &self.root))?;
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

    /// Records are refused exactly when only the reserved space would be left, and accepted as soon as there is space.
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
