//! A machine's disk: the storage crate's faulty file system with latency added, and a key-value engine in memory.
//!
//! Operations block the calling thread in simulated time, so a node can be killed between any two of them, and a lock
//! that is held across a stalled operation blocks the other threads as it would in production.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Result};
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread::sleep;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_storage::Error;
use tidegate_storage::io::{
    Crash, DirEntry, DiskSpace, Failure, FaultPlan, Faulty, File, FileSystem, Io, Lock, read_small,
};
use tidegate_storage::kv::{KvChange, KvEngine, SyncMode, Visitor, WriteBatch};
use tokio::sync::Notify;

use crate::{os, random};

pub const DATA_DIRECTORY: &str = "/data";

/// One directory of this topic is slow to create, so that a few partitions keep a node as busy as thousands would.
pub const LARGE_TOPIC: &str = "scratch-large";

#[derive(Debug, Clone)]
pub struct Disk {
    /// The files, without any latency.
    pub files: Faulty,
    pub behaviour: Arc<Mutex<Behaviour>>,
    /// Notified before a file is created, renamed, shortened or removed.
    pub restructured: Arc<Notify>,
    metadata: Arc<Mutex<Metadata>>,
    error_rules: Arc<Mutex<Vec<Weak<ErrorRule>>>>,
}

/// A kind of operation on a file or a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Opens, reads or lists.
    Read,
    Create,
    /// Writes or changes the length.
    Write,
    Sync,
    Rename,
    Remove,
    SetModified,
    MeasureSpace,
}

/// Returns the error with which an operation on a path fails, if any.
type ErrorRule = dyn Fn(Access, &Path) -> Option<ErrorKind> + Send + Sync;

/// Operations fail until this is dropped, also after a restart.
#[must_use]
pub struct FileErrors {
    _rule: Arc<ErrorRule>,
}

#[derive(Debug, Clone, Copy)]
pub struct Behaviour {
    pub sync: Duration,
    /// The time to create, rename, shorten or remove a file.
    pub restructure: Duration,
    /// All operations take this many times as long.
    pub slowdown: u32,
    /// No operation on files completes before this time.
    pub stalled_until: Duration,
    /// Whether a stall also affects the metadata store.
    pub stalls_metadata: bool,
    /// One in this many operations on files fails, also after a restart.
    pub failure_odds: Option<u64>,
}

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug, Clone, Default)]
struct Metadata {
    current: Map,
    synced: Map,
    unsynced: Vec<WriteBatch>,
    writes_until_failure: Option<u64>,
    failures: u64,
}

impl Metadata {
    fn sync(&mut self) {
        self.unsynced.drain(..).for_each(|batch| apply(&mut self.synced, batch));
    }
}

fn apply(map: &mut Map, WriteBatch(changes): WriteBatch) {
    for change in changes {
        match change {
            KvChange::Put { key, value } => _ = map.insert(key, value),
            KvChange::Delete(key) => _ = map.remove(&key),
            KvChange::DeleteRange(keys) => map.retain(|key, _| !keys.contains(key)),
        }
    }
}

impl Disk {
    pub fn empty() -> Self {
        let behaviour = Behaviour {
            sync: Duration::from_micros(random::pick(&[200, 2_000, 10_000])),
            restructure: Duration::from_micros(random::pick(&[100, 500, 4_000])),
            slowdown: 1,
            stalled_until: Duration::ZERO,
            stalls_metadata: false,
            failure_odds: None,
        };
        Self {
            files: Faulty::new(),
            behaviour: Arc::new(behaviour.into()),
            restructured: Arc::default(),
            metadata: Arc::default(),
            error_rules: Arc::default(),
        }
    }

    /// Returns a copy with what the next process would find after the crash.
    pub fn after(&self, crash: Crash) -> Self {
        let mut metadata = Metadata { failures: 0, ..self.metadata.lock().clone() };
        if crash != Crash::Kill {
            metadata.unsynced.truncate(random::number(..=metadata.unsynced.len() as u64) as usize);
            metadata.sync();
            metadata.current = metadata.synced.clone();
        }
        Self { files: self.files.after_crash(crash), metadata: Arc::new(metadata.into()), ..self.clone() }
    }

    pub fn speed_up(&self) {
        let mut behaviour = self.behaviour.lock();
        behaviour.sync = Duration::from_micros(200);
        behaviour.restructure = Duration::from_micros(100);
    }

    /// Fails one kind of operation on the files whose paths end in `suffix`, and within such directories. A failed
    /// operation has no effect.
    pub fn fail(&self, failing: Access, suffix: &str, kind: ErrorKind) -> FileErrors {
        let suffix = suffix.to_owned();
        self.fail_when(move |access, path| {
            // A file that is replaced atomically is written under a temporary name.
            let path = path.to_str()?;
            let path = if access == Access::Remove { path } else { path.trim_end_matches(".tmp") };
            (access == failing && (path.ends_with(&suffix) || path.contains(&format!("{suffix}/")))).then_some(kind)
        })
    }

    pub fn fail_when(&self, rule: impl Fn(Access, &Path) -> Option<ErrorKind> + Send + Sync + 'static) -> FileErrors {
        let rule: Arc<ErrorRule> = Arc::new(rule);
        self.error_rules.lock().push(Arc::downgrade(&rule));
        FileErrors { _rule: rule }
    }

    fn check(&self, access: Access, path: &Path) -> Result<()> {
        let rules = Vec::from_iter(self.error_rules.lock().iter().filter_map(Weak::upgrade));
        rules.iter().find_map(|rule| rule(access, path)).map_or(Ok(()), |kind| Err(kind.into()))
    }

    /// Changes the last digit of an offset checkpoint's checksum. A checkpoint without entries has no checksum, and is
    /// left intact.
    pub fn damage_checksum(&self, path: &Path) -> Option<()> {
        let bytes = read_small(&self.files, path).ok()??;
        memchr::memmem::find(&bytes, b"__checksum")?;
        self.files.flip_bit(path, bytes.iter().rposition(u8::is_ascii_digit)? as u64, 0).ok()
    }

    pub fn fail_metadata_write_after(&self, successful_writes: Option<u64>) {
        self.metadata.lock().writes_until_failure = successful_writes;
    }

    pub fn metadata_failures(&self) -> u64 {
        self.metadata.lock().failures
    }

    /// The paths of a directory's files, sorted by name.
    pub fn paths(&self, directory: &str) -> Vec<PathBuf> {
        let directory = Path::new(DATA_DIRECTORY).join(directory);
        let entries = self.files.list(&directory).unwrap_or_default();
        let mut paths = Vec::from_iter(entries.iter().map(|entry| directory.join(&entry.name)));
        paths.sort();
        paths
    }

    fn wait(&self, is_metadata: bool, mean: impl Fn(&Behaviour) -> Duration) {
        let behaviour = *self.behaviour.lock();
        let mut time = mean(&behaviour) * behaviour.slowdown * random::number(1..200) as u32 / 100;
        if !is_metadata || behaviour.stalls_metadata {
            time += behaviour.stalled_until.saturating_sub(os::now());
        }
        if !time.is_zero() {
            sleep(time);
        }

        if !is_metadata && behaviour.failure_odds.is_some_and(random::one_in) {
            let kind = random::pick(&[ErrorKind::Other, ErrorKind::StorageFull]);
            let failures = vec![Failure { on: None, skip: 0, times: 1, kind }];
            self.files.set_plan(FaultPlan { failures, seed: random::number(1..), ..FaultPlan::default() });
        }
        self.files.set_time(tidegate_types::Clock::wall(&tidegate_types::time::SystemClock::new()).millis());
    }

    fn wait_for_sync(&self) {
        self.wait(false, |behaviour| behaviour.sync);
    }

    /// Most reads and writes only touch the page cache, and return without letting another thread run.
    fn wait_for_cache(&self) {
        self.wait(false, |behaviour| if random::one_in(8) { behaviour.sync / 8 } else { Duration::ZERO });
    }

    fn wait_to_restructure(&self) {
        self.restructured.notify_waiters();
        self.wait(false, |behaviour| behaviour.restructure);
    }

    fn wrap(&self, path: &Path, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(SlowFile { disk: self.clone(), path: path.to_owned(), file })
    }
}

impl KvEngine for Disk {
    fn get(&self, key: &[u8]) -> std::result::Result<Option<Vec<u8>>, Error> {
        Ok(self.metadata.lock().current.get(key).cloned())
    }

    fn write(&self, batch: WriteBatch, sync: SyncMode) -> std::result::Result<(), Error> {
        let wait = || self.wait(true, |behaviour| if sync == SyncMode::Wait { behaviour.sync } else { Duration::ZERO });

        // A write can be on the disk long before the process learns of it, or only just before.
        let waits_first = random::one_in(2);
        if waits_first {
            wait();
        }

        let mut metadata = self.metadata.lock();
        let fails = metadata.writes_until_failure == Some(0);
        metadata.writes_until_failure = metadata.writes_until_failure.and_then(|writes| writes.checked_sub(1));
        if fails {
            metadata.failures += 1;
            drop(metadata);
            sleep(random::millis(..30));
            return Err(Error::Kv("injected failure".to_owned()));
        }
        apply(&mut metadata.current, batch.clone());
        metadata.unsynced.push(batch);
        if sync == SyncMode::Wait {
            metadata.sync();
        }
        drop(metadata);

        if !waits_first {
            wait();
        }
        Ok(())
    }

    fn scan(&self, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> std::result::Result<(), Error> {
        for (key, value) in self.metadata.lock().current.range::<[u8], _>(bounds(keys)) {
            if !visit(key, value)? {
                break;
            }
        }
        Ok(())
    }

    fn last(&self, keys: Range<&[u8]>, visit: &mut Visitor<'_>) -> std::result::Result<(), Error> {
        if let Some((key, value)) = self.metadata.lock().current.range::<[u8], _>(bounds(keys)).next_back() {
            visit(key, value)?;
        }
        Ok(())
    }
}

fn bounds(keys: Range<&[u8]>) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Included(keys.start), Bound::Excluded(keys.end))
}

impl FileSystem for Disk {
    fn sync(&self) -> Result<()> {
        self.wait_for_sync();
        self.files.sync()
    }
}

#[derive(Debug)]
struct SlowFile {
    disk: Disk,
    /// The path under which the file was opened.
    path: PathBuf,
    file: Arc<dyn File>,
}

impl Io for Disk {
    fn create_dir_all(&self, path: &Path) -> Result<()> {
        if path.ends_with(format!("{LARGE_TOPIC}-0")) {
            sleep(Duration::from_secs(9));
        }
        self.wait_to_restructure();
        self.check(Access::Create, path)?;
        self.files.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> Result<Vec<DirEntry>> {
        self.wait_for_cache();
        self.check(Access::Read, path)?;
        self.files.list(path)
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        self.wait_for_sync();
        self.check(Access::Sync, path)?;
        self.files.sync_dir(path)
    }

    fn file_system(&self, _: &Path) -> Result<Box<dyn FileSystem>> {
        Ok(Box::new(self.clone()))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.wait_to_restructure();
        self.check(Access::Create, path)?;
        Ok(self.wrap(path, self.files.create(path)?))
    }

    fn length(&self, path: &Path) -> Result<u64> {
        self.files.length(path)
    }

    fn modified(&self, path: &Path) -> Result<i64> {
        self.files.modified(path)
    }

    fn open(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.wait_for_cache();
        self.check(Access::Read, path)?;
        Ok(self.wrap(path, self.files.open(path)?))
    }

    fn mode(&self, path: &Path) -> Result<u32> {
        self.files.mode(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.wait_to_restructure();
        self.check(Access::Rename, from)?;
        self.files.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.wait_to_restructure();
        self.check(Access::Remove, path)?;
        self.files.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> Result<()> {
        self.wait_to_restructure();
        self.check(Access::Remove, path)?;
        self.files.remove_dir_all(path)
    }

    fn room(&self, path: &Path) -> Result<DiskSpace> {
        self.check(Access::MeasureSpace, path)?;
        self.files.room(path)
    }

    fn open_files_max(&self) -> usize {
        32
    }

    fn boot_id(&self) -> Option<String> {
        self.files.boot_id()
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>> {
        self.files.lock(path)
    }
}

impl File for SlowFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        self.disk.wait_for_cache();
        self.disk.check(Access::Read, &self.path)?;
        self.file.read_at(buf, position)
    }

    fn try_read_at(&self, buf: &mut [u8], position: u64) -> Result<Option<usize>> {
        self.disk.check(Access::Read, &self.path)?;
        if random::one_in(16) { Ok(None) } else { self.file.try_read_at(buf, position) }
    }

    fn write_all_at(&self, parts: &[&[u8]], position: u64) -> Result<()> {
        self.disk.wait_for_cache();
        self.disk.check(Access::Write, &self.path)?;
        self.file.write_all_at(parts, position)
    }

    fn sync_data(&self) -> Result<()> {
        self.disk.wait_for_sync();
        self.disk.check(Access::Sync, &self.path)?;
        self.file.sync_data()
    }

    fn set_len(&self, bytes: u64) -> Result<()> {
        self.disk.wait_to_restructure();
        self.disk.check(Access::Write, &self.path)?;
        self.file.set_len(bytes)
    }

    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn set_modified(&self, millis: i64) -> Result<()> {
        self.disk.check(Access::SetModified, &self.path)?;
        self.file.set_modified(millis)
    }
}
