//! Tests that verification does not report the concurrent changes of a running node as damage.

use parking_lot::Mutex;

use super::*;
use crate::io::{DirEntry, DiskSpace, File, Io, Lock};

type Happens = Box<dyn FnOnce(&Faulty) + Send>;

/// A disk that calls a function when a file is opened.
struct Busy {
    disk: Faulty,
    at: PathBuf,
    happens: Mutex<Option<Happens>>,
}

impl std::fmt::Debug for Busy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.disk.fmt(f)
    }
}

impl Io for Busy {
    fn open(&self, path: &Path) -> std::io::Result<Arc<dyn File>> {
        if path == self.at
            && let Some(happens) = self.happens.lock().take()
        {
            happens(&self.disk);
        }
        self.disk.open(path)
    }
    fn open_files_max(&self) -> usize {
        self.disk.open_files_max()
    }
    fn create_dir_all(&self, path: &Path) -> std::io::Result<()> {
        self.disk.create_dir_all(path)
    }
    fn list(&self, path: &Path) -> std::io::Result<Vec<DirEntry>> {
        self.disk.list(path)
    }
    fn sync_dir(&self, path: &Path) -> std::io::Result<()> {
        self.disk.sync_dir(path)
    }
    fn file_system(&self, path: &Path) -> std::io::Result<Box<dyn crate::io::FileSystem>> {
        self.disk.file_system(path)
    }
    fn create(&self, path: &Path) -> std::io::Result<Arc<dyn File>> {
        self.disk.create(path)
    }
    fn length(&self, path: &Path) -> std::io::Result<u64> {
        self.disk.length(path)
    }
    fn modified(&self, path: &Path) -> std::io::Result<i64> {
        self.disk.modified(path)
    }
    fn mode(&self, path: &Path) -> std::io::Result<u32> {
        self.disk.mode(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> std::io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> std::io::Result<()> {
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> std::io::Result<()> {
        self.disk.remove_dir_all(path)
    }
    fn room(&self, path: &Path) -> std::io::Result<DiskSpace> {
        self.disk.room(path)
    }
    fn boot_id(&self) -> Option<String> {
        self.disk.boot_id()
    }
    fn lock(&self, path: &Path) -> std::io::Result<Box<dyn Lock>> {
        self.disk.lock(path)
    }
}

/// A segment that is trimmed or rolled during the check is not reported, and neither is a partition that is deleted.
#[test]
fn files_removed_during_a_check_are_no_damage() {
    let cases: [(u64, Happens, u64); 3] = [
        (
            10,
            Box::new(|disk| {
                let (mut log, _) = open(disk).unwrap();
                log.trim_to(at(21)).unwrap().remove().unwrap();
            }),
            13,
        ),
        (
            30,
            Box::new(|disk| {
                let (mut log, _) = open(disk).unwrap();
                append(&mut log, 8, 2);
            }),
            47,
        ),
        (0, Box::new(|disk| disk.remove_dir_all(&directory()).unwrap()), 0),
    ];
    for (base, happens, records) in cases {
        let busy = Busy { disk: stopped(), at: log_file(base), happens: Mutex::new(Some(happens)) };
        let report = verify_all(&busy, Path::new(ROOT), &mut |attempts| attempts < 3).unwrap();
        let said: Vec<_> =
            report.partitions.iter().flat_map(|p| p.summary.findings.iter().chain(&p.summary.notes)).collect();
        assert_eq!(said, Vec::<&Finding>::new(), "at {base}");
        assert!(busy.happens.lock().is_none());
        let seen: u64 = report.partitions.iter().map(|p| p.summary.records).sum();
        assert_eq!(seen, records, "at {base}");
    }
}

/// Damage that the second check no longer finds is not reported. Damage that all three checks find is reported as the
/// last one has found it.
#[test]
fn a_batch_written_during_a_check_is_no_damage() {
    let disk = stopped();
    let file = disk.open(&log_file(30)).unwrap();
    let end = file.len().unwrap();
    let batch = batch(at(34), 2).parts().concat();
    file.write_all_at(&[&batch[..70]], end).unwrap();
    let mut attempts = Vec::new();
    let report = verify_all(&disk, Path::new(ROOT), &mut |attempt| {
        attempts.push(attempt);
        file.write_all_at(&[&batch], end).unwrap();
        true
    });
    let report = report.unwrap();
    assert_eq!(
        (attempts, &report.partitions[0].summary.findings, &report.partitions[0].summary.notes),
        (vec![1], &vec![], &vec![])
    );
    disk.flip_bit(&log_file(30), 80, 1).unwrap();
    let mut attempts = 0;
    let report = verify_all(&disk, Path::new(ROOT), &mut |attempt| {
        attempts = attempt;
        attempt < 3
    });
    assert_eq!((attempts, report.unwrap().partitions[0].summary.findings.len()), (3, 1));
}
