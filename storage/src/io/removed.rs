//! Frees the disk blocks of large deleted files gradually, so that a deletion does not stall syncs.
//!
//! A file system frees a file when its last name and its last handle are gone. If freed blocks are discarded (TRIM),
//! all syncs wait until the discard is done. Truncating the file in steps does the same work, but lets syncs run
//! between the steps.
//!
//! Every handle that [`super::RealIo`] opens holds a shared lock, so a handle that can take the exclusive lock is the
//! file's last handle.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{LazyLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// A large deleted file is freed gradually, by truncating this many pages at a time. The number matches the largest
/// unit (folio) of Linux's page cache, because truncating within a unit would zero bytes that `sendfile` has yet to
/// send.
const STEP_PAGES: u64 = 2_048;
/// The pause after each step of gradually truncating a deleted file, as a multiple of the time that the step took.
const PAUSE_FACTOR: u32 = 2;
/// The longest pause between the steps of gradually truncating a deleted file. A pause is proportional to the time that
/// the preceding step took, so without this limit a step that a slow sync has delayed would cause a long pause.
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// The maximum number of deleted files that may wait for their disk space to be freed gradually in the background. If
/// the queue is full, a further file's space is freed in one step.
const WAITING_MAX: usize = 32;

/// An open file. Dropping the last handle of a large deleted file frees the file's blocks in the background.
#[derive(Debug)]
pub(super) struct Handle {
    pub(super) file: File,
    /// Whether the file's link count was above 0 when it was opened. Some file systems always report a link count of 0,
    /// so a count of 0 shows that the file was deleted only if this flag is set.
    had_link: bool,
}

impl Handle {
    pub(super) fn new(file: File) -> Self {
        // Failure is safe: a file system without locks does not grant the exclusive lock either.
        let _ = file.try_lock_shared();
        let had_link = file.metadata().is_ok_and(|found| found.nlink() > 0);
        Self { file, had_link }
    }

    /// Opens an existing file for reading and writing. Even if the file is deleted, it stays readable until the handle
    /// is closed.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let open = || OpenOptions::new().read(true).write(true).open(path).map(Self::new);
        let handle = open()?;
        // The file may have been removed or replaced before the lock was taken.
        if handle.had_link { Ok(handle) } else { open() }
    }

    /// Whether this is the last handle of a deleted file that is large enough to be freed gradually (more than
    /// `STEP_PAGES` pages). The check may release the handle's shared lock.
    fn is_unused(&self) -> bool {
        let is_removed = self.file.metadata().is_ok_and(|found| found.nlink() == 0 && found.len() > step_bytes());
        self.had_link && is_removed && self.file.try_lock().is_ok()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        static WAITING: LazyLock<mpsc::SyncSender<File>> = LazyLock::new(|| {
            let (sender, files) = mpsc::sync_channel(WAITING_MAX);
            let free = move || files.into_iter().for_each(|file| shrink(&file));
            // If the thread cannot start, sending to the channel fails and files are freed at once.
            let _ = thread::Builder::new().name("removed-files".to_owned()).spawn(free);
            sender
        });

        if self.is_unused()
            && let Ok(file) = self.file.try_clone()
        {
            let _ = WAITING.try_send(file);
        }
    }
}

/// Removes a file, and frees its disk space before returning. If the file is still open, the space is freed after its
/// last handle is closed.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let is_large = std::fs::metadata(path).is_ok_and(|found| found.len() > step_bytes());
    let handle = is_large.then(|| Handle::open(path).ok()).flatten();
    std::fs::remove_file(path)?;

    if let Some(handle) = handle.filter(Handle::is_unused) {
        shrink(&handle.file);
    }
    Ok(())
}

/// Truncates a deleted file a little at a time, so that freeing its blocks does not stall syncs. If a step fails,
/// closing the file frees the remaining blocks.
fn shrink(file: &File) {
    let steps = file.metadata().map_or(0, |found| found.len().div_ceil(step_bytes()));
    for left in (0..steps).rev() {
        let begun = Instant::now();
        if file.set_len(left * step_bytes()).is_err() {
            return;
        }
        if let Ok(disk) = rustix::fs::fstatvfs(file) {
            thread::sleep(pause_after(begun.elapsed(), disk.f_bavail, disk.f_blocks));
        }
    }
}

/// Returns how long to pause after freeing part of a deleted file. If less than a tenth of the disk is free, there is
/// no pause, because writes may be waiting for the space.
fn pause_after(step: Duration, free_blocks: u64, total_blocks: u64) -> Duration {
    if free_blocks < total_blocks / 10 { Duration::ZERO } else { PAUSE_MAX.min(PAUSE_FACTOR * step) }
}

fn step_bytes() -> u64 {
    STEP_PAGES * rustix::param::page_size() as u64
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;

    use super::*;
    use crate::io::{Io, RealIo};

    /// Creates a large file. The returned handle holds no lock, so it does not keep the file from shrinking.
    fn observed(path: &Path) -> File {
        let file = File::create_new(path).unwrap();
        file.set_len(3 * step_bytes()).unwrap();
        file
    }

    fn length(file: &File) -> u64 {
        file.metadata().unwrap().len()
    }

    #[test]
    fn a_removed_file_is_freed_before_the_call_returns() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("segment");
        let file = observed(&path);

        RealIo.remove_file(&path).unwrap();
        assert_eq!(length(&file), 0);
    }

    #[test]
    fn a_file_with_another_name_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("segment");
        let file = observed(&path);
        std::fs::hard_link(&path, directory.path().join("copy")).unwrap();

        RealIo.remove_file(&path).unwrap();
        assert_eq!(length(&file), 3 * step_bytes());
    }

    #[test]
    fn a_file_stays_until_its_last_handle_is_closed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("segment");
        let created = RealIo.create(&path).unwrap();
        created.set_len(3 * step_bytes()).unwrap();
        let opened = RealIo.open(&path).unwrap();
        let file = File::open(&path).unwrap();
        RealIo.remove_file(&path).unwrap();
        drop(opened);

        free_a_later_file();
        assert_eq!(length(&file), 3 * step_bytes());

        drop(created);
        wait_until_empty(&file);
    }

    /// A file without a name stands in for a file system that counts no links.
    #[test]
    fn a_file_that_never_had_a_link_stays() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(3 * step_bytes()).unwrap();
        drop(RealIo.open(&Path::new("/proc/self/fd").join(file.as_raw_fd().to_string())).unwrap());

        free_a_later_file();
        assert_eq!(length(&file), 3 * step_bytes());
    }

    #[test]
    fn pauses_are_short_and_end_on_a_nearly_full_disk() {
        let pause_ms = |step_ms, free| pause_after(Duration::from_millis(step_ms), free, 100).as_millis();
        assert_eq!([pause_ms(1, 10), pause_ms(900, 10), pause_ms(1, 9)], [2, 10, 0]);
    }

    /// Files are freed in the order in which they were closed.
    fn free_a_later_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("later");
        let file = observed(&path);
        let handle = RealIo.open(&path).unwrap();
        RealIo.remove_file(&path).unwrap();
        assert_eq!(length(&file), 3 * step_bytes());

        drop(handle);
        wait_until_empty(&file);
    }

    fn wait_until_empty(file: &File) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while length(file) > 0 {
            assert!(Instant::now() < deadline, "the file keeps {} bytes", length(file));
            thread::yield_now();
        }
    }
}
