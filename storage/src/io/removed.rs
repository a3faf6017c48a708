//! Frees the blocks of large removed files in steps.
//!
//! A file system frees a file when its last name and its last handle are gone. If the disk discards freed blocks, all
//! syncs wait until that is done. The steps do the same work, and let syncs pass between them.
//!
//! Each handle of [`super::RealIo`] has a shared lock. So the one that gets the exclusive lock is the last one.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{LazyLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The largest folio of Linux's page cache. A cut within a folio would zero bytes that `sendfile` has yet to send.
const STEP_PAGES: u64 = 2_048;
/// The pause after a step is so many times as long as the step.
const PAUSE_FACTOR: u32 = 2;
/// A step that has waited behind a slow sync does not lengthen the pause beyond this.
const PAUSE_MAX: Duration = Duration::from_millis(10);
/// The most closed files that wait for their steps. Further ones are freed at once.
const WAITING_MAX: usize = 32;

/// Opens an existing file for reading and writing. Its content stays until the handle is closed.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    share(&file);
    if file.metadata()?.nlink() > 0 {
        return Ok(file);
    }

    // The file was removed or replaced before it had the lock.
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    share(&file);
    Ok(file)
}

/// Takes the shared lock. A file system without locks also gives no exclusive one.
pub(super) fn share(file: &File) {
    let _ = file.try_lock_shared();
}

/// Removes a file. Its space is free on return, unless it is still open.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let is_large = std::fs::metadata(path).is_ok_and(|found| found.len() > step_bytes());
    let file = is_large.then(|| open(path).ok()).flatten();
    std::fs::remove_file(path)?;

    if let Some(file) = file.filter(is_unused) {
        shrink(&file);
    }
    Ok(())
}

/// Call this before a handle is closed. It does not block.
pub(super) fn before_closing(file: &File) {
    static WAITING: LazyLock<mpsc::SyncSender<File>> = LazyLock::new(|| {
        let (sender, files) = mpsc::sync_channel(WAITING_MAX);
        let free = move || files.into_iter().for_each(|file| shrink(&file));
        // Without the thread, the channel refuses all files.
        let _ = thread::Builder::new().name("removed-files".to_owned()).spawn(free);
        sender
    });

    if is_unused(file)
        && let Ok(file) = file.try_clone()
    {
        let _ = WAITING.try_send(file);
    }
}

/// Whether a large file has no name and no other handle. The handle may lose its lock.
fn is_unused(file: &File) -> bool {
    file.metadata().is_ok_and(|found| found.nlink() == 0 && found.len() > step_bytes()) && file.try_lock().is_ok()
}

/// After an error, closing the file frees the rest.
fn shrink(file: &File) {
    let steps = file.metadata().map_or(0, |found| found.len().div_ceil(step_bytes()));
    for left in (0..steps).rev() {
        let begun = Instant::now();
        if file.set_len(left * step_bytes()).is_err() {
            return;
        }
        if rustix::fs::fstatvfs(file).is_ok_and(|disk| !is_nearly_full(disk.f_bavail, disk.f_blocks)) {
            thread::sleep(PAUSE_MAX.min(PAUSE_FACTOR * begun.elapsed()));
        }
    }
}

/// Writes may be waiting for the space then, so the steps have no pauses.
fn is_nearly_full(free: u64, total: u64) -> bool {
    free < total / 10
}

fn step_bytes() -> u64 {
    STEP_PAGES * rustix::param::page_size() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{Io, RealIo};

    /// Creates a large file. The handle has no lock, so it sees the steps.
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

        // Files are freed in the order in which they were closed.
        let later_path = directory.path().join("later");
        let later = observed(&later_path);
        let handle = RealIo.open(&later_path).unwrap();
        RealIo.remove_file(&later_path).unwrap();
        assert_eq!(length(&later), 3 * step_bytes());
        drop(handle);
        wait_until_empty(&later);
        assert_eq!(length(&file), 3 * step_bytes());

        drop(created);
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
