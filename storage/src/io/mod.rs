//! The interface to the file system. All files except those of RocksDB are accessed through [`Io`] and [`File`]. Tests
//! use `Faulty`, a simulated disk that injects faults (cargo feature `faulty-disk`).

use std::fmt::Debug;
use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

#[cfg(any(test, feature = "faulty-disk"))]
mod faulty;
mod file_system;
mod removed;

#[cfg(test)]
pub(crate) use faulty::SplitMix;
#[cfg(any(test, feature = "faulty-disk"))]
pub use faulty::{Crash, Failure, FaultPlan, Faulty, Operation};
pub use file_system::FileSystem;
use file_system::RealFileSystem;
use removed::Handle;

/// The file system operations that the storage layer uses. Tests substitute a simulated disk that injects faults.
pub trait Io: Send + Sync + Debug {
    /// Creates a directory and its parents; succeeds if it already exists. The new directory is durable only after its
    /// parent has been synced.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The entries of a directory, in no particular order.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Makes a directory's entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns a handle for syncing the whole file system that holds `path`. Fails with [`io::ErrorKind::Unsupported`]
    /// if such a sync is not reliable there.
    fn file_system(&self, path: &Path) -> io::Result<Box<dyn FileSystem>>;
    /// Creates a file for reading and writing. Fails if it exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// A file's length in bytes. Fails with [`io::ErrorKind::NotFound`] if there is no such file.
    fn length(&self, path: &Path) -> io::Result<u64>;
    /// The time of a file's last change, in ms since 1970.
    fn modified(&self, path: &Path) -> io::Result<i64>;
    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;
    /// The permissions of a file or directory: the lowest nine bits of its mode.
    fn mode(&self, path: &Path) -> io::Result<u32>;
    /// Renames a file within one file system. An existing file with the new name is replaced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with its content.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Returns the free and total space of the disk that holds `path`.
    fn room(&self, path: &Path) -> io::Result<DiskSpace>;
    /// An id of this boot of the machine; `None` if the system has none.
    fn boot_id(&self) -> Option<String>;
    /// Takes the exclusive lock on a file, and creates the file if it does not exist. Fails with
    /// [`io::ErrorKind::WouldBlock`] if another process has the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
    /// How many files the process may have open.
    fn open_files_max(&self) -> usize;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    /// The name of the file or subdirectory. Entries whose names are not UTF-8 are left out, since Tidegate creates
    /// none.
    pub name: String,
    pub is_dir: bool,
}

/// The free and total space of a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// The free space that this process may use.
    pub free: u64,
    /// The size of the disk.
    pub total: u64,
}

/// A lock on a file. Dropping it releases the lock.
pub trait Lock: Send + Sync + Debug {}

/// An open file. Each read and write has its own position, so readers and the writer can share one handle.
pub trait File: Send + Sync + Debug {
    /// Reads up to `buf.len()` bytes. Returns 0 only at the end of the file.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Like [`File::read_at`], but returns `None` if the read would have to wait for the disk.
    fn try_read_at(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>>;
    /// Writes the buffers in `parts` consecutively, starting at byte `position` of the file.
    fn write_all_at(&self, parts: &[&[u8]], position: u64) -> io::Result<()>;
    /// Makes the content and the length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, bytes: u64) -> io::Result<()>;
    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Sets the time of the last change, in ms since 1970. The next sync makes it durable.
    fn set_modified(&self, millis: i64) -> io::Result<()>;
    /// The file descriptor, for system calls that copy data within the kernel; `None` for a simulated file.
    fn handle(&self) -> Option<BorrowedFd<'_>> {
        None
    }
    /// Tells the system that a range will be read soon. Errors are ignored.
    fn will_need(&self, _position: u64, _bytes: u64) {}
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// The largest file that [`read_small`] reads. Checkpoints are much smaller.
const SMALL_FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads a whole small file; `None` if it does not exist.
///
/// # Errors
/// Any I/O error, or [`io::ErrorKind::InvalidData`] if the file is larger than 64 MiB.
pub fn read_small(io: &dyn Io, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match io.open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let bytes = file.len()?;
    if bytes > SMALL_FILE_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the file is too large ({bytes} bytes)")));
    }
    let mut buf = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
    read_exact_at(file.as_ref(), &mut buf, 0)?;
    Ok(Some(buf))
}

/// Reads a file that an operator has configured, such as a certificate. Unlike [`read_small`], this does not need write
/// permission.
///
/// # Errors
/// Any I/O error, or [`io::ErrorKind::InvalidData`] if the file is larger than 1 MiB.
pub fn read_config_file(path: &Path) -> io::Result<Vec<u8>> {
    const BYTES_MAX: u64 = 1 << 20;
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut io::Read::take(fs::File::open(path)?, BYTES_MAX + 1), &mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is larger than 1 MiB"));
    }
    Ok(bytes)
}

/// Fills `buf` from `position` on.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] if the file ends first.
pub fn read_exact_at(file: &dyn File, mut buf: &mut [u8], mut position: u64) -> io::Result<()> {
    while !buf.is_empty() {
        let n = file.read_at(buf, position)?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        buf = &mut buf[n..];
        position += n as u64;
    }
    Ok(())
}

/// Replaces a file atomically: writes a temporary file, syncs it, renames it, and syncs the directory. After a crash,
/// the old or the new file exists completely.
///
/// # Errors
/// Any I/O error. Either the old or the new file then exists.
pub fn write_atomically(io: &dyn Io, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = &temporary_of(path);
    match io.remove_file(temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let write = || {
        let file = io.create(temporary)?;
        file.write_all_at(&[bytes], 0)?;
        file.sync_data()?;
        io.rename(temporary, path)?;
        io.sync_dir(path.parent().unwrap_or(Path::new("/")))
    };
    write().inspect_err(|_| {
        // On a full disk an incomplete file would waste space. If it cannot be removed, the next call replaces it.
        let _ = io.remove_file(temporary);
    })
}

/// The temporary name under which [`write_atomically`] writes a file. A leftover file with this name is replaced.
pub(crate) fn temporary_of(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

/// The machine's file system. Only the process's own user can access the files that it creates.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealIo;

#[derive(Debug)]
struct RealLock(#[expect(dead_code, reason = "the lock lives as long as the open file")] fs::File);

impl Lock for RealLock {}

impl Io for RealIo {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry { name, is_dir: entry.file_type()?.is_dir() });
            }
        }
        Ok(entries)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn file_system(&self, path: &Path) -> io::Result<Box<dyn FileSystem>> {
        Ok(Box::new(RealFileSystem::of(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        Ok(Arc::new(Handle::new(file)))
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn modified(&self, path: &Path) -> io::Result<i64> {
        let found = fs::metadata(path)?;
        Ok(found.mtime().saturating_mul(1_000).saturating_add(found.mtime_nsec() / 1_000_000))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Handle::open(path)?))
    }

    fn mode(&self, path: &Path) -> io::Result<u32> {
        Ok(fs::metadata(path)?.mode() & 0o777)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        removed::remove(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn room(&self, path: &Path) -> io::Result<DiskSpace> {
        let found = rustix::fs::statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(DiskSpace { free: bytes(found.f_bavail), total: bytes(found.f_blocks) })
    }

    fn open_files_max(&self) -> usize {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
    }

    fn boot_id(&self) -> Option<String> {
        // Linux creates a new id at each boot.
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(id.trim().to_owned())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let file = fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(RealLock(file))),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }
}

impl File for Handle {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(buf, position) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => return done,
            }
        }
    }

    fn try_read_at(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        // Linux reads only from the page cache with this flag. If the file system does not support it, the caller reads
        // on another thread.
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        match rustix::io::preadv2(&self.file, &mut [IoSliceMut::new(buf)], position, flags) {
            Ok(n) => Ok(Some(n)),
            Err(
                rustix::io::Errno::AGAIN
                | rustix::io::Errno::OPNOTSUPP
                | rustix::io::Errno::NOSYS
                | rustix::io::Errno::INTR,
            ) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn write_all_at(&self, parts: &[&[u8]], mut position: u64) -> io::Result<()> {
        let mut slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let mut rest = slices.as_mut_slice();
        while !rest.is_empty() {
            // Linux takes at most 1,024 slices in one call.
            let now = &rest[..rest.len().min(1024)];
            let n = match rustix::io::pwritev(&self.file, now, position) {
                Ok(0) if now.iter().any(|slice| !slice.is_empty()) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => n,
                Err(rustix::io::Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            };
            position += n as u64;
            IoSlice::advance_slices(&mut rest, n);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_modified(&self, millis: i64) -> io::Result<()> {
        self.file.set_modified(UNIX_EPOCH + Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
    }

    fn handle(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }

    fn will_need(&self, position: u64, bytes: u64) {
        let _ = rustix::fs::fadvise(&self.file, position, NonZeroU64::new(bytes), rustix::fs::Advice::WillNeed);
    }
}
